//! The stored format, and changelogs that do not match their group.

use kafka_troupe::admin::{KafkaAdmin, PartitionReadOptions, ReadUntil, StartAt};
use kafka_troupe::error::CatchUpError;
use kafka_troupe::producer::{Outgoing, Producer};
use kafka_troupe::testkit::TestRecord;
use kafka_troupe_actors::consumer_system::actions::Action;
use kafka_troupe_actors::testkit::TopicAccess;

use super::*;

/// Starts a member, asserts that its partition stops without having handled anything, and returns the member and its report.
async fn stopped(cluster: &TestCluster) -> (ConsumerHandle, String) {
    produce(cluster, &["add a; emit handled"]);
    let member = keeper(cluster, "a").await;

    let why = failure(&member, FaultKind::StateUnusable).await;
    assert!(output(cluster).is_empty());
    (member, why)
}

/// Follows the advice to rebuild the state: stops the group, resets it, and names a new changelog.
async fn assert_rebuilds(cluster: &TestCluster, member: ConsumerHandle, expected: &str) {
    member.shutdown().await;
    group(cluster).commit("orders", 0, 0);
    cluster.clone().compacted_topic("new-state", 1);

    let subscribed = Style::Sync.subscribe(topic(), Changelog::topic("new-state"), &Switch::default());
    assert_eq!(counts(&start(cluster, &[ON], subscribed).await, 0).await, expected);
}

#[test]
fn format_1_is_read_and_written_as_the_manual_specifies() {
    // Format 1, seal 7, next offset 2, group "g", topic "orders", 1 partition, 3 entries.
    const MARK: &[u8] = b"\x08\x01\x10\x07\x18\x02\x22\x01g\x2a\x06orders\x38\x01\x40\x03";
    const LONG_AGO: [u8; 8] = 1_000_i64.to_be_bytes();

    run_with_state(async |cluster| {
        let records = [
            TestRecord::value("5").key(*b"\x01\x06countsa"),
            TestRecord::value("1").key(*b"\x01\x06countsdeleted"),
            TestRecord::value("1").key(*b"\x01\x06countsexpired").header("troupe_expires", LONG_AGO),
            TestRecord::value(LONG_AGO).key(*b"\x02\x05alarmx"),
            TestRecord::tombstone(*b"\x01\x06countsdeleted"),
            TestRecord::value(MARK).key([0]),
        ];
        records.into_iter().for_each(|record| _ = cluster.produce(CHANGELOG, record));
        produce(cluster, &["add old", "add old", "add a; keep k 1000; wake w 1000"]);

        let member = keeper(cluster, "a").await;
        until("the timer", || output(cluster) == ["x"]).await;
        assert_eq!(counts(&member, 0).await, "a=6 k=1 rang-x=1");

        cluster.compact(CHANGELOG);
        let records = cluster.records(CHANGELOG);
        let of = |key: &[u8]| records.iter().find(|record| record.key.as_deref() == Some(key)).unwrap();

        assert_eq!(of(b"\x01\x06countsk").header("troupe_expires").map(<[u8]>::len), Some(8));
        assert_eq!(of(b"\x02\x05alarmw").value.as_deref(), of(b"\x01\x06countsk").header("troupe_expires"));
        assert_eq!(of(b"\x02\x05alarmx").value, None);

        let [0x08, 1, 0x10, seal, 0x18, 3, ..] = of(&[0]).value.as_deref().unwrap() else {
            panic!("{:?}", of(&[0]))
        };
        assert_mentions(
            &cluster.brokers().stored_metadata("g", &orders(0)).unwrap(),
            &[&format!("state={seal}")],
        );
    });
}

#[test]
fn a_missing_changelog_stops_the_partition_until_it_is_created() {
    run_in(Group::Consumer, async |cluster| {
        cluster.create_topic(OUT, 1);
        let (member, why) = stopped(cluster).await;
        assert_mentions(
            &why,
            &[
                "troupe topics create --bootstrap-server broker-0:9092 --topic orders-state --partitions 1 --config cleanup.policy=compact",
            ],
        );

        create_topics(cluster, 1);
        commit(cluster, &[]).await;
        assert_eq!(stored(cluster, 0), "a=1");
        until_healthy(&member).await;
    });
}

#[test]
fn a_changelog_whose_retention_deletes_stops_the_partition_until_it_is_corrected() {
    for policy in ["compact,delete", "delete"] {
        run_with_state(async |cluster| {
            cluster.brokers().set_cleanup_policy(CHANGELOG, policy);
            let (_member, why) = stopped(cluster).await;
            assert_mentions(
                &why,
                &[&format!("has cleanup.policy={policy}"), "--add-config cleanup.policy=compact"],
            );

            cluster.brokers().set_cleanup_policy(CHANGELOG, "compact");
            commit(cluster, &[]).await;
            assert_eq!(stored(cluster, 0), "a=1");
        });
    }
}

#[test]
fn expired_offsets_do_not_repeat_the_input() {
    for reset in ["smallest", "largest"] {
        run_with_state(async |cluster| {
            prepare(cluster, &["add a", "add a"]).await;
            cluster.brokers().store_offset("g", &orders(0), -1);
            produce(cluster, &["add a"]);

            let member = start(cluster, &[ON, ("auto.offset.reset", reset)], keeping()).await;
            commit(cluster, &[]).await;
            assert_eq!(counts(&member, 0).await, "a=3", "{reset}");
        });
    }
}

#[test]
fn expired_offsets_do_not_repeat_the_input_if_the_factory_fails_at_first() {
    run_with_state(async |cluster| {
        prepare(cluster, &["add a", "add a"]).await;
        cluster.brokers().store_offset("g", &orders(0), -1);

        let has_failed = AtomicBool::new(false);
        let load = async move |state| {
            anyhow::ensure!(has_failed.swap(true, SeqCst), "not yet");
            Keeper::new(state, &Switch::default())
        };
        let member = start(cluster, &[ON], topic().handle_state(Changelog::topic(CHANGELOG), load)).await;

        commit(cluster, &["add a"]).await;
        assert_eq!(counts(&member, 0).await, "a=3");
    });
}

#[test]
fn a_group_that_was_reset_stops_and_each_advised_step_works() {
    for step in ["resume", "resume on the dashboard", "retry on the dashboard", "reset again", "rebuild"] {
        run_with_state(async |cluster| {
            prepare(cluster, &["add a", "add a"]).await;
            group(cluster).commit("orders", 0, 1);

            let (member, why) = stopped(cluster).await;
            assert_mentions(&why, &["was reset to 1", "--group g --topic orders:0 --to-offset 2 --execute"]);

            match step {
                "resume" => {
                    member.resume([orders(0)]).await.unwrap();
                    assert_eq!(counts(&member, 0).await, "a=4");
                }
                "resume on the dashboard" | "retry on the dashboard" => {
                    let action = if step.starts_with("resume") { Action::Resume } else { Action::Retry(1) };
                    member.act(orders(0), action).await.unwrap();
                    assert_eq!(counts(&member, 0).await, "a=4");
                }
                "reset again" => {
                    member.shutdown().await;
                    group(cluster).commit("orders", 0, 2);
                    assert_eq!(counts(&keeper(cluster, "b").await, 0).await, "a=3");
                }
                _ => assert_rebuilds(cluster, member, "a=3").await,
            }
        });
    }
}

#[test]
fn a_changelog_that_has_lost_records_stops_the_partition_even_after_a_resume() {
    for loses_all in [true, false] {
        run_with_state(async |cluster| {
            prepare(cluster, &["add first"]).await;
            let (_, middle) = cluster.brokers().range(&changelog(0)).unwrap();
            prepare(cluster, &["add second"]).await;
            cluster.brokers().delete_before(&changelog(0), if loses_all { i64::MAX } else { middle });
            // A copy would still have the lost records.
            cluster.disk().erase();

            let (member, why) = stopped(cluster).await;
            assert_mentions(&why, &["has lost data", "--to-earliest --execute`, and name a new changelog"]);

            member.resume([orders(0)]).await.unwrap();
            sleep(secs(10)).await;
            failure(&member, FaultKind::StateUnusable).await;
            assert_rebuilds(cluster, member, "a=1 first=1 second=1").await;
        });
    }
}

#[test]
fn the_changelog_of_another_group_is_refused_unless_that_is_a_former_name() {
    run_with_state(async |cluster| {
        let config = cluster.config("other").exactly_once(true).build().unwrap();
        let other = cluster.builder(config).subscription(keeping()).start().await.unwrap();
        produce(cluster, &["add a"]);
        cluster.group("other").until_committed("orders").await;
        other.shutdown().await;

        let (member, why) = stopped(cluster).await;
        assert_mentions(&why, &["belongs to group \"other\"", "troupe.former.group.ids"]);
        member.shutdown().await;

        let renamed = start(cluster, &[ON, ("troupe.former.group.ids", "other")], keeping()).await;
        assert_eq!(counts(&renamed, 0).await, "a=2");
    });
}

#[test]
fn another_topics_records_and_a_later_format_are_named() {
    let cases = [
        (TestRecord::value("1").key("price"), "its key is not in the format of a changelog"),
        (TestRecord::value(*b"\x08\x02").key([0]), "it has format 2"),
    ];

    for (record, cause) in cases {
        run_with_state(async |cluster| {
            cluster.produce(CHANGELOG, record.clone());

            let (_member, why) = stopped(cluster).await;
            assert_mentions(&why, &[cause, "troupe changelog --bootstrap-server"]);
        });
    }
}

#[test]
fn added_partitions_stop_the_topic_until_the_changelog_has_grown_and_the_topic_is_resumed() {
    run_with_state(async |cluster| {
        let member = start(cluster, &[ON, ("metadata.max.age.ms", "5000")], keeping()).await;
        commit(cluster, &["add a"]).await;

        let until_both_report = async |cause: &str| {
            let has_cause = |fault: &&kafka_troupe::status::Fault| fault.cause.contains(cause);
            until_async(cause, async || {
                member.status().await.unwrap().faults.iter().filter(has_cause).count() == 2
            })
            .await;
        };

        cluster.create_topic("orders", 2);
        until_both_report("--alter --partitions 2").await;
        (0..2).for_each(|partition| produce_to(cluster, partition, &["add a"]));

        cluster.create_topic(CHANGELOG, 2);
        until_both_report("keys have moved").await;
        assert_eq!((stored(cluster, 0), stored(cluster, 1)), ("a=1".to_owned(), String::new()));

        member.resume_topic("orders").await.unwrap();
        commit(cluster, &[]).await;
        member.shutdown().await;

        let successor = keeper(cluster, "b").await;
        assert_eq!(
            (counts(&successor, 0).await, counts(&successor, 1).await),
            ("a=2".to_owned(), "a=1".to_owned())
        );
    });
}

#[test]
fn an_input_that_is_created_after_the_start_has_no_added_partitions() {
    in_each(protocols(), async |cluster| {
        create_topics(cluster, 3);
        cluster.delete_topic("orders");

        let member = start(cluster, &[ON, ("metadata.max.age.ms", "5000")], keeping()).await;
        sleep(secs(10)).await;
        cluster.create_topic("orders", 3);
        (0..3).for_each(|partition| produce_to(cluster, partition, &["emit handled"]));

        sleep(secs(30)).await;
        assert_eq!(member.status().await.unwrap().faults, []);
        assert_eq!(output(cluster), ["handled"; 3]);
    });
}

#[test]
fn a_partition_that_was_added_during_downtime_stops_although_no_stamp_shows_that() {
    for is_created_late in [false, true] {
        run_with_state(async |cluster| {
            if is_created_late {
                cluster.delete_topic("orders");
            }
            let first = start(cluster, &[ON, ("metadata.max.age.ms", "5000")], keeping()).await;
            cluster.create_topic("orders", 1);
            produce(cluster, &["add a; emit before"]);
            until("the first output", || output(cluster).len() == 1).await;
            first.shutdown().await;

            cluster.create_topic("orders", 2);
            cluster.create_topic(CHANGELOG, 2);
            produce_to(cluster, 1, &["add a; emit after"]);

            // With `earliest`, a member reads no other stamp. Otherwise it reads that of the late topic, which counts 0.
            let policy = if is_created_late { LARGEST } else { ("auto.offset.reset", "earliest") };
            let second = builder(cluster, "b", &[ON, policy]).subscription(keeping()).start().await.unwrap();
            sleep(secs(20)).await;
            let faults = second.status().await.unwrap().faults;
            assert_eq!(faults.iter().filter(|fault| fault.cause.contains("keys have moved")).count(), 2);
            assert_eq!(output(cluster), ["before"]);

            second.resume_topic("orders").await.unwrap();
            until("the second output", || output(cluster).len() == 2).await;
        });
    }
}

#[test]
fn a_job_that_may_not_read_its_changelog_ends() {
    for (access, acl) in [(TopicAccess::Describe, "grant Read"), (TopicAccess::Nothing, "grant Describe")] {
        run_with_state(async |cluster| {
            produce(cluster, &["add a"]);
            keeper(cluster, "earlier").await.run_to_end().await.unwrap();
            produce(cluster, &["add a"]);
            cluster.brokers().set_topic_access(CHANGELOG, access);

            let result = timeout(secs(60), keeper(cluster, "a").await.run_to_end()).await;
            let Ok(Err(CatchUpError::Blocked { why, .. })) = result else { panic!("{result:?}") };
            assert_mentions(&why, &[acl, CHANGELOG]);
        });
    }
}

#[test]
fn a_recreated_input_is_read_from_its_beginning_with_the_state_that_there_is() {
    run_with_state(async |cluster| {
        let member = keeper(cluster, "a").await;
        commit(cluster, &["add a", "add a", "add a"]).await;
        member.shutdown().await;

        cluster.delete_topic("orders");
        cluster.create_topic("orders", 1);
        let (member, why) = stopped(cluster).await;
        assert_mentions(&why, &["was written for an earlier topic orders", "resume the partition"]);

        member.resume([orders(0)]).await.unwrap();
        commit(cluster, &[]).await;
        member.shutdown().await;
        assert_eq!(counts(&keeper(cluster, "b").await, 0).await, "a=4");
    });
}

#[test]
fn a_replica_that_has_missed_a_deletion_is_named_and_another_leader_is_read() {
    run_on(
        || with_long_poll(TestCluster::without_zookeeper(2)),
        async |cluster| {
            create_topics(cluster, 1);
            cluster.brokers().set_leader(&changelog(0), Some(0));
            prepare(cluster, &["add a"]).await;
            cluster.produce(CHANGELOG, TestRecord::value("1").key(*b"\x01\x06countsdeleted"));

            let (member, why) = stopped(cluster).await;
            assert_mentions(
                &why,
                &["the replica on broker 0 may have missed deletions", "another replica the leader"],
            );

            // The brokers in memory share one log, which now becomes that of the whole replica.
            cluster.produce(CHANGELOG, TestRecord::tombstone(*b"\x01\x06countsdeleted"));
            sleep(secs(20)).await;
            failure(&member, FaultKind::StateUnusable).await;

            cluster.brokers().set_leader(&changelog(0), Some(1));
            commit(cluster, &[]).await;
            assert_eq!(stored(cluster, 0), "a=2");
        },
    );
}

/// The manual's recipe.
async fn copy(
    admin: &KafkaAdmin,
    producer: &Producer,
    from: &str,
    partitions: i32,
    to: &str,
) -> anyhow::Result<()> {
    let mut options = PartitionReadOptions::default();
    options.until = ReadUntil::HighWatermark;
    options.read.read_committed = true;

    // The next record of each partition, with its reader.
    let mut heads = Vec::new();
    for partition in 0..partitions {
        let start = (TopicPartition::new(from, partition), StartAt::Earliest);
        let mut reader = admin.read_partitions([start], options.clone()).await;
        heads.extend(reader.next().await.transpose()?.map(|record| (record, reader)));
    }

    while let Some(oldest) = (0..heads.len()).min_by_key(|index| heads[*index].0.timestamp()) {
        let (record, mut reader) = heads.remove(oldest);
        let copy = Outgoing::to(to).key(record.key()).value(record.value()).timestamp(record.timestamp());
        drop(producer.enqueue(copy.headers(record.headers())).await?);

        heads.extend(reader.next().await.transpose()?.map(|record| (record, reader)));
    }
    Ok(producer.flush().await?)
}

#[test]
fn the_advised_copy_of_a_grown_input_reunites_each_key_in_its_order() {
    run_with_state(async |cluster| {
        let produce_keys = |second: i64, command: &str| {
            for key in (0..12).map(|number| format!("k{number}")) {
                let input = TestRecord::value(command.replace("KEY", &key)).key(key);
                cluster.produce("orders", input.timestamp(second * 1_000));
            }
        };

        create_topics(cluster, 2);
        produce_keys(1, "delete KEY; add KEY");
        prepare(cluster, &[]).await;

        create_topics(cluster, 3);
        produce_keys(2, "add KEY");
        let (member, why) = (keeper(cluster, "a").await, "copy orders into a new topic with 3 partitions");
        fault_with(&member, why).await;
        member.shutdown().await;

        cluster.clone().topic("copied", 3).compacted_topic("copied-state", 3);
        copy(&cluster.admin().await, &cluster.producer().await, "orders", 3, "copied").await.unwrap();

        let subscribed = Style::Sync.subscribe(
            Subscription::topic("copied"),
            Changelog::topic("copied-state"),
            &Switch::default(),
        );
        let builder = cluster.builder(cluster.config("new").exactly_once(true).build().unwrap());
        let member = builder.subscription(subscribed).start().await.unwrap();
        cluster.group("new").until_committed("copied").await;

        let mut all_counts = Vec::new();
        for partition in 0..3 {
            let counts = member.ask_partition::<Keeper>("copied", partition).send(Counts).await.unwrap();
            all_counts.extend(counts.split_whitespace().map(str::to_owned));
        }
        assert!(
            all_counts.len() == 12 && all_counts.iter().all(|count| count.ends_with("=2")),
            "{all_counts:?}"
        );
    });
}

#[test]
fn a_changelog_that_is_deleted_under_traffic_is_reported_as_lost() {
    run_with_state(async |cluster| {
        let member = keeper(cluster, "a").await;
        commit(cluster, &["add a"]).await;

        cluster.brokers().delete_topic(CHANGELOG);
        produce(cluster, &["add a"]);

        let why = fault_with(&member, "was deleted").await;
        assert_mentions(&why, &["to rebuild the state"]);
        assert!(state_status(&member, 0).await.unwrap().is_changelog_lost);
    });
}

#[test]
fn the_growth_of_the_input_is_no_crash_of_a_handler() {
    run_with_state(async |cluster| {
        let (log, _guard) = Log::begin();
        create_topics(cluster, 2);
        let member = keeper(cluster, "a").await;
        commit(cluster, &["add a"]).await;

        create_topics(cluster, 3);
        sleep(secs(25)).await;
        assert_kinds(&member, &[FaultKind::StateUnusable]).await;

        member.resume_topic("orders").await.unwrap();
        sleep(secs(3)).await;
        assert!(member.health().await.is_ready());
        assert_eq!(log.count("restarting the handler"), 0);
    });
}
