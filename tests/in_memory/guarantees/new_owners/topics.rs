//! Added partitions, recreated topics and truncated logs.

use kafka_troupe_actors::testkit::OffsetsFault;

use super::*;

fn recreate(cluster: &TestCluster, partitions: usize) {
    cluster.delete_topic("orders");
    cluster.create_topic("orders", partitions);
}

#[test]
fn a_member_that_starts_after_a_partition_was_added_reads_it_from_its_beginning() {
    for (setup, is_restart) in Setup::all().flat_map(|it| [(it, false), (it, true)]) {
        setup.run(async |cluster| {
            let seen = Recorder::default();
            let first = having_read_ten(cluster, &seen).await;
            if is_restart {
                first.shutdown().await;
            }
            cluster.create_topic("orders", 2);
            let added = write(cluster, 1, "added", 5);
            let second = member(cluster, "b", &[], &seen).await;
            assert_eq!(seen.settled().await, added, "restart: {is_restart}");
            second.shutdown().await;
            first.shutdown().await;
        });
    }
}

/// The only evidence of the added partition is the offset of the other one, which the first member keeps.
#[test]
fn an_offset_that_is_listed_with_an_error_does_not_count_as_missing() {
    for setup in [Other(Group::Cooperative), Other(Group::Consumer)] {
        setup.run(async |cluster| {
            let seen = Recorder::default();
            let first = having_read_ten(cluster, &seen).await;
            cluster.create_topic("orders", 2);
            let added = write(cluster, 1, "added", 5);
            let unknown_topic_or_partition = OffsetsFault::FetchRefused(orders(0), 3);
            cluster.brokers().spoil_offsets(unknown_topic_or_partition);
            let second = member(cluster, "b", &[], &seen).await;
            assert_eq!(seen.settled().await, added);
            second.shutdown().await;
            first.shutdown().await;
        });
    }
}

/// The first owner of the added partition stores nothing for it, and commits the other one.
#[test]
fn later_commits_keep_the_evidence_of_an_added_partition() {
    for setup in Setup::all() {
        setup.run(async |cluster| {
            let seen = Recorder::default();
            having_read_ten(cluster, &seen).await.shutdown().await;
            cluster.create_topic("orders", 2);
            let added = write(cluster, 1, "added", 5);
            cluster.brokers().set_leader(&orders(1), None);
            let more = write(cluster, 0, "more", 1);
            let second = member(cluster, "b", &[], &seen).await;
            assert_eq!(seen.settled().await, more);
            second.shutdown().await;
            cluster.brokers().elect();
            let third = member(cluster, "c", &[], &seen).await;
            assert_eq!(seen.settled().await, added);
            third.shutdown().await;
        });
    }
}

#[test]
fn a_new_group_starts_at_the_end_although_it_has_offsets_for_other_partitions() {
    for setup in Setup::all() {
        setup.run(async |cluster| {
            let ((log, _logged), seen) = (Log::begin(), Recorder::default());
            cluster.create_topic("orders", 2);
            write(cluster, 0, "history", 3);
            write(cluster, 1, "history", 5);
            cluster.brokers().set_leader(&orders(1), None);
            let first = member(cluster, "a", &[], &seen).await;
            assert_eq!(seen.settled().await, [""; 0]);
            assert_eq!(skipped_by_reset(&first).await, 0, "the start of a new group");
            assert!(!has_warned(&log, &["position reset"]));
            first.shutdown().await;
            cluster.brokers().elect();
            let second = member(cluster, "b", &[], &seen).await;
            assert_eq!(seen.settled().await, [""; 0]);
            assert_eq!(skipped_by_reset(&second).await, 5);
            assert!(has_warned(&log, &["orders-1", "skipped=5"]));
            second.shutdown().await;
        });
    }
}

/// The member's commit of the old topic reaches the broker after the recreation.
#[test]
fn an_offset_of_a_deleted_topic_is_not_applied_to_its_successor() {
    for (setup, is_killed) in Setup::stamping().flat_map(|it| [(it, false), (it, true)]) {
        setup.run(async |cluster| {
            let seen = Recorder::default();
            let first = having_read_ten(cluster, &seen).await;
            cluster.brokers().spoil_offsets(OffsetsFault::CommitLate(secs(1)));
            let committing = first.clone();
            actix::spawn(async move { committing.commit().await });
            sleep(millis(100)).await;
            match is_killed {
                true => cluster.kill(&first).await,
                false => drop(actix::spawn(async move { first.shutdown().await })),
            }
            sleep(millis(100)).await;
            recreate(cluster, 2);
            let mut new = [write(cluster, 0, "new", 20), write(cluster, 1, "other", 5)].concat();
            sleep(secs(60)).await;
            let second = member(cluster, "b", &[], &seen).await;
            let mut handled = seen.settled().await;
            handled.sort();
            new.sort();
            assert_eq!(handled, new, "killed: {is_killed}");
            second.shutdown().await;
        });
    }
}

/// The member has read the offset of the old topic, and the listener may seek to the same offset from its own store.
#[test]
fn a_topic_that_is_recreated_while_the_listener_prepares_is_read_from_its_beginning() {
    for (setup, seeks) in Setup::all().flat_map(|it| [(it, false), (it, true)]) {
        setup.run(async |cluster| {
            having_read_ten(cluster, &Recorder::default()).await.shutdown().await;
            let (calls, called) = Recorder::pair();
            let preparing = listener(move |notice| {
                let Notice::Start(starting) = notice else { return sleep(Duration::ZERO) };
                if seeks {
                    starting.seek(&orders(0), 10).unwrap();
                }
                called.push(());
                sleep(secs(3))
            });
            let script = Script::default();
            let builder =
                builder(cluster, "b", &[("metadata.max.age.ms", "500")]).rebalance_listener(preparing);
            let second = builder
                .subscription(Subscription::topic("orders").handle(script.factory()))
                .start()
                .await
                .unwrap();
            calls.next().await;
            recreate(cluster, 1);
            let new = write(cluster, 0, "new", 20);
            assert_eq!(script.done.settled().await, new, "seeks: {seeks}");
            assert_eq!(shut_down(cluster, &second).await, Some(20));
        });
    }
}

/// Each request takes 10 ms, so the recreation falls before, between and after the reads of the group and the offset.
#[test]
fn a_topic_that_is_recreated_during_a_start_is_read_from_its_beginning() {
    let setups = [ZooKeeper(Plain), ZooKeeper(Dual), ZooKeeper(InKafka), Other(Group::Consumer)];

    for setup in one_of(setups, ZooKeeper(Dual)) {
        for delay in (5..400).step_by(20).map(millis) {
            setup.run(async |cluster| {
                let seen = Recorder::default();
                having_read_ten(cluster, &seen).await.shutdown().await;
                cluster.zookeeper().set_pace(Arc::new(|| millis(10)));
                cluster.brokers().set_pace(Arc::new(|| millis(10)));
                let recreating = async {
                    sleep(delay).await;
                    // like Kafka 0.9, a group coordinator that is moving keeps the offsets of a deleted topic
                    cluster.brokers().set_generation(0, Generation::Kafka0_9);
                    recreate(cluster, 1);
                    cluster.brokers().set_generation(0, Generation::Latest);
                    write(cluster, 0, "new", 20)
                };
                let (second, new) = tokio::join!(biased; member(cluster, "b", &[], &seen), recreating);
                let handled = seen.settled().await;
                assert!(handled.ends_with(&new), "after {delay:?}: {handled:?}");
                assert_eq!(shut_down(cluster, &second).await, Some(20), "after {delay:?}");
            });
        }
    }
}

#[test]
#[ignore = "long run: more groups"]
fn a_topic_that_is_recreated_during_a_start_is_read_from_its_beginning_in_more_groups() {
    in_more_groups(a_topic_that_is_recreated_during_a_start_is_read_from_its_beginning);
}

/// Other clients cannot tell such an offset from a valid one.
#[test]
fn a_final_commit_for_a_deleted_topic_is_not_retried_until_its_successor_accepts_it() {
    for setup in protocols().map(Other) {
        setup.run(async |cluster| {
            let first = having_read_ten(cluster, &Recorder::default()).await;
            cluster.delete_topic("orders");
            let stopped = actix::spawn(async move { first.shutdown().await });
            sleep(secs(2)).await;
            cluster.create_topic("orders", 1);
            stopped.await.unwrap();
            assert_eq!(committed(cluster, 0), None);
        });
    }
}

#[test]
fn a_recreation_is_noticed_while_the_removal_of_another_topic_is_unconfirmed() {
    // a KIP-848 member also waits for its next heartbeat
    for setup in [Other(Group::Eager), Other(Group::Cooperative)] {
        setup.run(async |cluster| {
            let seen = Recorder::default();
            cluster.create_topic("other", 1);
            let first = having_read_ten(cluster, &seen).await;
            cluster.delete_topic("other");
            recreate(cluster, 1);
            let (new, began) = (write(cluster, 0, "new", 5), Instant::now());
            assert_eq!(seen.take(5).await, new);
            assert!(began.elapsed() < secs(4), "{:?}", began.elapsed());
            first.shutdown().await;
        });
    }
}

/// The broker has deleted the offsets, and the first member has not stored a position in the new topic.
#[test]
fn a_member_that_has_noticed_a_recreation_leaves_evidence_for_its_successor() {
    for setup in
        [ZooKeeper(InKafka), ZooKeeper(BootstrapInKafka), Other(Group::Eager), Other(Group::Cooperative)]
    {
        setup.run(async |cluster| {
            let seen = Recorder::default();
            let first = having_read_ten(cluster, &seen).await;
            recreate(cluster, 1);
            let new = write(cluster, 0, "new", 20);
            cluster.brokers().set_leader(&orders(0), None);
            sleep(secs(15)).await;
            first.shutdown().await;
            cluster.brokers().elect();
            let second = member(cluster, "b", &[], &seen).await;
            assert_eq!(seen.settled().await, new);
            second.shutdown().await;
        });
    }
}

#[test]
fn records_of_a_recreated_topic_are_read_or_reported_after_the_broker_has_deleted_the_offsets() {
    for setup in Setup::all() {
        setup.run(async |cluster| {
            let ((log, _logged), seen) = (Log::begin(), Recorder::default());
            cluster.kill(&having_read_ten(cluster, &seen).await).await;
            recreate(cluster, 1);
            let new = write(cluster, 0, "new", 20);
            let second = member(cluster, "b", &[], &seen).await;
            sleep(secs(60)).await;
            if matches!(
                setup,
                ZooKeeper(Plain) | ZooKeeper(Bootstrap) | ZooKeeper(Dual) | Other(Group::Bridge)
            ) {
                assert_eq!(seen.settled().await, new);
            } else {
                assert_eq!(skipped_by_reset(&second).await, 20);
                assert!(has_warned(&log, &["orders-0", "skipped=20"]));
            }
            second.shutdown().await;
        });
    }
}

/// The new leader's records take the offsets 6 to 25.
fn truncate(cluster: &TestCluster) -> Vec<String> {
    cluster.brokers().truncate(&orders(0), 6);
    write(cluster, 0, "new", 20)
}

#[test]
fn a_new_claim_resumes_where_the_log_was_truncated() {
    for (setup, has_read) in
        Setup::stamping().chain([Other(Group::Bridge)]).flat_map(|it| [(it, true), (it, false)])
    {
        setup.run(async |cluster| {
            let ((log, _logged), seen) = (Log::begin(), Recorder::default());
            cluster.brokers().set_leader_epoch(&orders(0), 0);
            let first = if has_read {
                having_read_ten(cluster, &seen).await
            } else {
                write(cluster, 0, "history", 10);
                member(cluster, "a", &[], &seen).await
            };
            until("the end is committed", || committed(cluster, 0) == Some(10)).await;
            first.shutdown().await;
            let new = truncate(cluster);
            let second = member(cluster, "b", &[], &seen).await;
            assert_eq!(seen.settled().await, new, "has read: {has_read}");
            assert!(has_warned(&log, &["orders-0", "truncated at 6"]));
            second.shutdown().await;
        });
    }
}

#[test]
fn a_truncation_is_detected_although_zookeeper_is_ahead_of_the_offset_with_the_epoch() {
    for is_truncated in [true, false] {
        ZooKeeper(Dual).run(async |cluster| {
            let seen = Recorder::default();
            cluster.brokers().set_leader_epoch(&orders(0), 0);
            having_read_ten(cluster, &seen).await.shutdown().await;
            cluster.brokers().set_leader_epoch(&orders(0), 1);
            let later = write(cluster, 0, "later", 5);
            cluster.zookeeper().put(OFFSET, b"13");
            let expected = if is_truncated { truncate(cluster) } else { later[3..].to_vec() };
            let second = member(cluster, "b", &[], &seen).await;
            assert_eq!(seen.settled().await, expected);
            second.shutdown().await;
        });
    }
}

/// One chunk holds the records of both leaders.
#[test]
fn a_commit_names_the_epoch_of_its_last_record() {
    Other(Group::Cooperative).run(async |cluster| {
        for epoch in [3, 4] {
            cluster.brokers().set_leader_epoch(&orders(0), epoch);
            write(cluster, 0, "x", 2);
        }
        let (commits, sink) = Recorder::pair();
        cluster.brokers().observe_offsets(move |it| sink.push((it.offset, it.leader_epoch)));
        let (handle, mut stream) = pull(cluster, &[NO_AUTO_COMMIT, ("auto.offset.reset", "smallest")]).await;
        for _ in 0..4 {
            next(&mut stream).await;
            stream.ack();
            handle.commit().await.unwrap().all().unwrap();
        }
        assert_eq!(commits.all(), [(1, 3), (2, 3), (3, 4), (4, 4)]);
        handle.shutdown().await;
    });
}

#[test]
fn an_offset_without_an_epoch_gets_one_from_the_leader_that_accepts_it() {
    for setup in [ZooKeeper(Plain), Other(Group::Cooperative)] {
        setup.run(async |cluster| {
            let seen = Recorder::default();
            cluster.brokers().set_leader_epoch(&orders(0), 0);
            write(cluster, 0, "old", 10);
            group(cluster).commit("orders", 0, 10);
            let mut handle = member(cluster, "a", &[], &seen).await;
            assert_eq!(seen.settled().await, [""; 0]);
            // only Kafka can pass the epoch on
            if setup == Other(Group::Cooperative) {
                handle.shutdown().await;
            }
            let new = truncate(cluster);
            if setup == Other(Group::Cooperative) {
                handle = member(cluster, "b", &[], &seen).await;
            }
            assert_eq!(seen.settled().await, new);
            handle.shutdown().await;
        });
    }
}

#[test]
fn an_offset_without_an_epoch_gets_one_although_its_record_keeps_failing() {
    for setup in [ZooKeeper(Dual), Other(Group::Cooperative)] {
        setup.run(async |cluster| {
            let seen = Recorder::default();
            cluster.brokers().set_leader_epoch(&orders(0), 0);
            write(cluster, 0, "old", 11);
            group(cluster).commit("orders", 0, 10);
            let failing = topic().handle_async(async |_| Err(HandlerError::transient("an outage")));
            let first = start(cluster, &[], failing).await;
            sleep(secs(20)).await;
            cluster.kill(&first).await;
            let new = truncate(cluster);
            sleep(secs(60)).await;
            let second = member(cluster, "b", &[], &seen).await;
            assert_eq!(seen.settled().await, new);
            second.shutdown().await;
        });
    }
}

/// The group coordinator may already have assigned the new topic to another member.
#[test]
fn a_kip_848_claim_does_not_extend_to_a_recreated_topic() {
    Other(Group::Consumer).run(async |cluster| {
        let seen = Recorder::default();
        let handle = having_read_ten(cluster, &seen).await;
        let until = Instant::now() + secs(8);
        cluster.brokers().set_script(move |request| {
            match request.api == ApiKey::ConsumerGroupHeartbeat.code() {
                true => Fate::ApplyLate(until.saturating_duration_since(Instant::now())),
                false => Fate::Respond,
            }
        });
        recreate(cluster, 1);
        let new = write(cluster, 0, "new", 5);
        tokio::time::sleep_until(until).await;
        assert_eq!(seen.unread(), [""; 0]);
        assert_eq!(seen.settled().await, new);
        handle.shutdown().await;
    });
}

/// The handler panics on offset 10 of a topic that is deleted before the record can be fetched again.
#[test]
fn a_failure_in_a_deleted_topic_does_not_count_against_the_same_offset_of_its_successor() {
    for in_flight in [InFlight::one(), InFlight::by_key(4)] {
        Other(Group::Cooperative).run(async |cluster| {
            let ((seen, sink), servers) = (Recorder::pair(), cluster.clone());
            let handler = sync(move |record: Record, _| {
                if record.text() == "old 10" {
                    recreate(&servers, 1);
                    panic!("the last record of the old topic");
                }
                sink.push(record.text().into_owned());
                Ok(())
            });
            let subscribed =
                topic().in_flight(in_flight).on_failure(FailurePolicy::retry(0).then(Then::Skip));
            let handle = start(cluster, &[], subscribed.handle(handler)).await;
            sleep(secs(5)).await;
            let old = write(cluster, 0, "old", 11);
            assert_eq!(seen.settled().await, old[..10]);
            let new = write(cluster, 0, "new", 12);
            assert_eq!(seen.settled().await, new, "{in_flight:?}");
            handle.shutdown().await;
        });
    }
}

#[test]
fn the_policy_for_new_partitions_applies_to_an_added_partition_and_to_a_recreated_topic() {
    for (partition, reason) in [(1, "troupe.new.partitions.reset=largest"), (0, "old=10")] {
        ZooKeeper(Plain).run(async |cluster| {
            let ((log, _logged), seen) = (Log::begin(), Recorder::default());
            having_read_ten(cluster, &seen).await.shutdown().await;
            assert!(log.lines().any(|line| line.contains("no offset: auto.offset.reset=largest")));
            match partition {
                0 => recreate(cluster, 1),
                _ => cluster.create_topic("orders", 2),
            }
            write(cluster, partition, "skipped", 20);
            let second = member(cluster, "b", &[("troupe.new.partitions.reset", "largest")], &seen).await;
            assert_eq!(seen.settled().await, [""; 0]);
            let name = format!("partition=orders-{partition} ");
            assert!(has_warned(&log, &["position reset", &name, "new=20", "skipped=20", reason]));
            let later = write(cluster, partition, "later", 3);
            assert_eq!(seen.settled().await, later);
            second.shutdown().await;
        });
    }
}
