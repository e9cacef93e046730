//! What a member reads if its program sets nothing but the servers and the group.

use kafka_troupe::admin::{PartitionReadOptions, ReadUntil, StartAt};
use kafka_troupe::error::CatchUpError;
use kafka_troupe::metrics;

use crate::harness::*;

fn consumer_groups() -> impl Iterator<Item = Group> {
    owning_groups().filter(|kind| *kind != Group::None && has_default_assignor(kind))
}

/// Stores an offset without evidence of its log, as other clients do.
fn store(cluster: &TestCluster, kind: Group, offset: i64) {
    if kind.is_broker_group() {
        cluster.brokers().store_offset("g", &orders(0), offset);
    } else {
        cluster.zookeeper().put(OFFSET, offset.to_string().as_bytes());
    }
}

#[test]
fn a_new_group_reads_the_records_that_exist_and_logs_their_number() {
    in_each(consumer_groups(), async |cluster| {
        let (log, _logged) = Log::begin();
        produce(cluster, &["a", "b", "c"]);

        let (_member, mut stream) = pull(cluster, &[]).await;
        assert_eq!(take(&mut stream, 3).await, ["a", "b", "c"]);
        assert!(log.lines().any(|line| line.contains("backlog=3")));
        assert_eq!(log.count("no offset"), 0, "{:#?}", log.warnings());
    });
}

#[test]
fn after_retention_has_passed_the_offset_the_remaining_records_are_read() {
    for kind in consumer_groups() {
        run_in(kind, async |cluster| {
            produce(cluster, &["a", "b", "c", "d"]);
            store(cluster, kind, 1);
            cluster.brokers().delete_before(&orders(0), 2);

            let (member, mut stream) = pull(cluster, &[]).await;
            assert_eq!(take(&mut stream, 2).await, ["c", "d"]);
            assert_eq!(member.status().await.unwrap().records_skipped_by_reset, 1);
        });
    }
}

#[test]
fn a_group_that_has_lost_one_of_its_offsets_warns_of_the_repeat() {
    in_each(protocols(), async |cluster| {
        let (log, _logged) = Log::begin();
        cluster.create_topic("orders", 2);
        produce(cluster, &["a", "b"]);
        cluster.brokers().store_offset("g", &orders(1), 0);

        let (_member, mut stream) = pull(cluster, &[]).await;
        assert_eq!(next(&mut stream).await, "a");
        assert_eq!(log.count("has no offset here"), 1, "{:#?}", log.warnings());
    });
}

#[test]
fn an_offset_beyond_the_end_stops_its_partition_until_a_seek() {
    for kind in consumer_groups() {
        run_in(kind, async |cluster| {
            produce(cluster, &["a", "b", "c"]);
            store(cluster, kind, 5);

            let (member, mut stream) = pull(cluster, &[]).await;
            assert_mentions(&fault_with(&member, "beyond").await, &["offset 5", "end 3", "seek to 3"]);

            // The log now has the offset, but with other records before it.
            produce(cluster, &["d", "e", "f"]);
            assert!(timeout(secs(20), stream.next()).await.is_err());
            assert_eq!(committed(cluster, 0), Some(5));

            member.seek("orders", 0, 3).await.unwrap();
            assert_eq!(take(&mut stream, 3).await, ["d", "e", "f"]);
        });
    }
}

#[test]
fn a_chosen_policy_resets_an_offset_beyond_the_end() {
    run(async |cluster| {
        produce(cluster, &["a", "b", "c"]);
        store(cluster, Group::ZooKeeper, 5);

        let (_member, mut stream) = pull(cluster, &[EARLIEST]).await;
        assert_eq!(next(&mut stream).await, "a");
    });
}

#[test]
fn without_a_group_a_member_starts_at_the_end_and_a_job_needs_a_start() {
    let cluster = || TestCluster::without_zookeeper(1).property("troupe.coordination", "none");

    run_on(cluster, async |cluster| {
        produce(cluster, &["old"]);
        let (member, mut stream) = pull(cluster, &[]).await;
        assert_eq!(member.run_to_end().await, Err(CatchUpError::NoStart));

        sleep(secs(5)).await;
        assert_delivered(cluster, &mut stream, "new").await;
    });
}

#[test]
fn aborted_records_are_not_delivered() {
    in_each(owning_groups().filter(has_default_assignor), async |cluster| {
        let (_member, mut stream) = pull(cluster, &[]).await;
        sleep(secs(5)).await;

        transact(cluster, "k", "aborted");
        cluster.brokers().append_marker(&orders(0), false);
        assert_delivered(cluster, &mut stream, "written again").await;
    });
}

#[test]
fn an_open_transaction_shows_as_the_cause_of_a_lag_and_leaves_the_member_ready() {
    on_brokers(async |cluster| {
        let (log, _logged) = Log::begin();
        let script = Script::default();
        let member = start(cluster, &[], topic().handle(script.factory())).await;

        produce(cluster, &["a"]);
        transact(cluster, "k", "open");
        produce(cluster, &["b", "c"]);
        sleep(secs(200)).await;

        let status = member.status().await.unwrap();
        assert_eq!((status.partitions[0].lag, status.partitions[0].high_watermark), (Some(3), Some(4)));
        assert!(status.open_transactions[&orders(0)] > secs(190));
        assert_eq!(status.health(), Health::Healthy);
        assert_eq!(log.count("an open transaction"), 1, "{:#?}", log.warnings());

        // A paused partition is not fetched, and its lag still counts to the high watermark.
        member.pause([orders(0)]).await.unwrap();
        sleep(secs(5)).await;
        produce(cluster, &["d"]);
        sleep(secs(10)).await;
        assert_eq!(member.status().await.unwrap().partitions[0].lag, Some(4));
        member.resume([orders(0)]).await.unwrap();

        cluster.brokers().append_marker(&orders(0), true);
        group(cluster).until_committed("orders").await;
        assert!(member.status().await.unwrap().open_transactions.is_empty());
    });
}

#[test]
fn the_admin_omits_aborted_records_of_a_topic_but_does_not_wait_at_a_log_end() {
    on_brokers(async |cluster| {
        transact(cluster, "k", "aborted");
        cluster.brokers().append_marker(&orders(0), false);
        produce(cluster, &["a"]);

        let admin = cluster.admin().await;
        let mut reader = admin.read_topic("orders").await.unwrap();
        assert_eq!(reader.next().await.unwrap().unwrap().text(), "a");

        transact(cluster, "k", "open");
        let mut options = PartitionReadOptions::default();
        options.until = ReadUntil::LogEnd;

        let mut reader = admin.read_partitions([(orders(0), StartAt::Earliest)], options).await;
        assert_eq!(reader.next().await.unwrap().unwrap().text(), "a");
        assert!(timeout(secs(5), reader.next()).await.unwrap().is_none());
    });
}

/// KIP-848 counts an offset's retention from its last commit.
#[test]
fn under_kip_848_the_offsets_of_quiet_partitions_are_rewritten_at_the_start_and_regularly() {
    for property in [NO_AUTO_COMMIT, EXACTLY_ONCE] {
        run_in(Group::Consumer, async |cluster| {
            cluster.create_topic("orders", 3);
            for partition in 0..3 {
                produce_to(cluster, partition, &["a"]);
                cluster.brokers().store_offset("g", &orders(partition), 1);
            }
            let (stored, sink) = Recorder::pair();
            cluster.brokers().observe_offsets(move |it| sink.push((it.partition.partition, it.offset)));

            let _member = start(cluster, &[property], topic().handle(Script::default().factory())).await;
            for wait in [secs(10), secs(40)] {
                sleep(wait).await;

                let mut rewritten = stored.unread();
                rewritten.sort_unstable();
                rewritten.dedup();
                assert_eq!(rewritten, [(0, 1), (1, 1), (2, 1)], "{property:?}");
            }
        });
    }
}

#[test]
fn a_member_that_never_commits_says_so_and_stays_ready() {
    on_brokers(async |cluster| {
        let (log, _logged) = Log::begin();
        let member = start(cluster, &[NO_AUTO_COMMIT], topic().handle(Script::default().factory())).await;
        produce(cluster, &["a"]);

        sleep(secs(290)).await;
        assert_eq!(member.status().await.unwrap().never_committed, None);
        sleep(secs(30)).await;
        assert!(metrics::scrape([&member]).await.contains("troupe_never_committed_seconds{"));
        assert_eq!((member.health().await, log.count("never committed")), (Health::Healthy, 1));

        assert!(member.shutdown().await.into_result().is_ok());
        assert_eq!(log.count("never committed"), 2);
    });
}

#[test]
fn a_member_that_has_committed_once_or_stores_its_offsets_is_not_reported() {
    for stores_offsets in [false, true] {
        on_brokers(async |cluster| {
            let (log, _logged) = Log::begin();
            produce(cluster, &["a", "b"]);

            let mut builder = builder(cluster, "a", &[NO_AUTO_COMMIT]);
            if stores_offsets {
                builder = builder.on_assigned(async |_| anyhow::Ok(vec![(orders(0), 1)]));
            }
            let member =
                builder.subscription(topic().handle(Script::default().factory())).start().await.unwrap();

            sleep(secs(20)).await;
            if !stores_offsets {
                member.commit().await.unwrap().all().unwrap();
            }
            member.shutdown().await;
            assert_eq!(log.count("never committed"), 0);
        });
    }
}
