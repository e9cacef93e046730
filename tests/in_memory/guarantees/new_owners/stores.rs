//! Offsets in the other store, and commits that the application did not ask for.

use kafka_troupe_actors::testkit::OffsetsFault;

use super::*;

fn in_kafka(cluster: &TestCluster) -> Option<i64> {
    cluster.brokers().stored_offset("g", &orders(0))
}

#[test]
fn a_member_that_stores_only_in_kafka_uses_an_offset_that_only_zookeeper_has() {
    for setup in [ZooKeeper(InKafka), ZooKeeper(BootstrapInKafka)] {
        setup.run(async |cluster| {
            let ((log, _logged), seen) = (Log::begin(), Recorder::default());
            let values = write(cluster, 0, "x", 10);
            cluster.zookeeper().put(OFFSET, b"4");
            let handle = member(cluster, "a", &[], &seen).await;
            assert_eq!(seen.settled().await, values[4..]);
            assert!(has_warned(&log, &["orders-0", "ZooKeeper"]));
            handle.shutdown().await;
            assert_eq!(in_kafka(cluster), Some(10));
            assert_eq!(cluster.zookeeper().node(OFFSET).unwrap().data, b"4");
        });
    }
}

#[test]
fn an_old_offset_in_zookeeper_does_not_replace_a_later_commit_that_kafka_has_lost() {
    ZooKeeper(InKafka).run(async |cluster| {
        let seen = Recorder::default();
        let values = write(cluster, 0, "x", 10);
        cluster.zookeeper().put(OFFSET, b"4");
        let handle = member(cluster, "a", &[], &seen).await;
        assert_eq!(seen.settled().await, values[4..]);
        handle.commit().await.unwrap().all().unwrap();
        cluster.brokers().store_offset("g", &orders(0), -1);
        cluster.expire_session(&handle).await;
        let later = write(cluster, 0, "later", 1);
        assert_eq!(seen.next().await, later[0]);
        handle.shutdown().await;
        assert_eq!(in_kafka(cluster), Some(11));
    });
}

#[test]
fn dual_commit_copies_the_offset_of_a_quiet_partition_without_automatic_commits() {
    ZooKeeper(Dual).run(async |cluster| {
        write(cluster, 0, "x", 10);
        cluster.zookeeper().put(OFFSET, b"4");
        let handle = member(cluster, "a", &[NO_AUTO_COMMIT], &Recorder::default()).await;
        until_promptly("Kafka has an offset", || in_kafka(cluster).is_some()).await;
        assert_eq!(in_kafka(cluster), Some(4));
        handle.shutdown().await;
    });
}

#[test]
fn a_zookeeper_group_whose_offsets_are_all_in_kafka_is_told_both_ways_out() {
    for setup in [ZooKeeper(Plain), ZooKeeper(Bootstrap)] {
        setup.run(async |cluster| {
            let ((log, _logged), seen) = (Log::begin(), Recorder::default());
            cluster.create_topic("__consumer_offsets", 1);
            write(cluster, 0, "x", 10);
            cluster.brokers().store_offset("g", &orders(0), 4);
            let handle = member(cluster, "a", &[], &seen).await;
            assert_eq!(seen.settled().await, [""; 0], "the configuration keeps its meaning");
            assert!(has_warned(&log, &["troupe.coordination=kafka", "troupe offsets copy"]));
            assert_eq!(skipped_by_reset(&handle).await, 10);
            handle.shutdown().await;
        });
    }
}

#[test]
fn a_broker_group_without_automatic_commits_writes_offsets_only_where_they_would_expire() {
    for (generation, is_refreshed) in [(Generation::Latest, false), (Generation::Kafka1_1, true)] {
        Other(Group::Cooperative).run(async |cluster| {
            let seen = Recorder::default();
            cluster.brokers().set_generation(0, generation);
            having_read_ten(cluster, &seen).await.shutdown().await;
            let metadata = cluster.brokers().stored_metadata("g", &orders(0)).unwrap();
            cluster.create_topic("orders", 2);
            let commits = requests(cluster, ApiKey::OffsetCommit);
            let handle = member(cluster, "b", &[NO_AUTO_COMMIT], &seen).await;
            sleep(secs(100)).await;
            handle.shutdown().await;
            assert_eq!(commits.count() > 0, is_refreshed, "{generation:?}");
            assert_eq!(cluster.brokers().stored_metadata("g", &orders(0)), Some(metadata));
        });
    }
}

#[test]
fn a_refresh_keeps_the_metadata_of_another_client() {
    ZooKeeper(InKafka).run(async |cluster| {
        write(cluster, 0, "x", 10);
        let bridge = [("troupe.coordination", "bridge"), ("bootstrap.servers", "broker-0:9092")];
        let other = member(cluster, "a", &bridge, &Recorder::default()).await;
        until_promptly("Kafka has an offset", || in_kafka(cluster).is_some()).await;
        other.shutdown().await;
        let handle = member(cluster, "b", &[NO_AUTO_COMMIT], &Recorder::default()).await;
        let (writes, sink) = Recorder::pair();
        cluster.brokers().observe_offsets(move |it| sink.push((it.offset, it.metadata.clone())));
        assert_eq!(writes.next().await, (10, "troupe-bridge".to_owned()));
        handle.shutdown().await;
    });
}

#[test]
fn a_broker_that_allows_no_metadata_gets_commits_without_a_stamp() {
    Other(Group::Cooperative).run(async |cluster| {
        let ((log, _logged), seen) = (Log::begin(), Recorder::default());
        let too_large = ErrorCode::OffsetMetadataTooLarge.code();
        cluster.brokers().spoil_offsets(OffsetsFault::CommitRefused(orders(0), too_large));
        having_read_ten(cluster, &seen).await.shutdown().await;
        assert_eq!(in_kafka(cluster), Some(10));
        assert_eq!(cluster.brokers().stored_metadata("g", &orders(0)).as_deref(), Some(""));
        assert!(has_warned(&log, &["offset.metadata.max.bytes"]));
    });
}

#[test]
fn failing_commits_do_not_keep_a_new_partition_from_starting() {
    ZooKeeper(InKafka).run(async |cluster| {
        let seen = Recorder::default();
        let handle = member(cluster, "a", &[("auto.commit.interval.ms", "100")], &seen).await;
        sleep(secs(5)).await;
        cluster.brokers().set_script(|request| match request.api == ApiKey::OffsetCommit.code() {
            true => Fate::Refuse(ErrorCode::CoordinatorNotAvailable.code()),
            false => Fate::Respond,
        });
        sleep(secs(2)).await;
        let began = Instant::now();
        cluster.create_topic("orders", 2);
        let added = write(cluster, 1, "added", 1);
        cluster.brokers().store_offset("g", &orders(1), 0);
        assert_eq!(seen.take(1).await, added);
        assert!(began.elapsed() < secs(3), "{:?}", began.elapsed());
        handle.shutdown().await;
    });
}

/// The broker stores the reset, and the member stops before it learns of that.
#[test]
fn a_reset_whose_response_is_lost_is_reported_all_the_same() {
    ZooKeeper(InKafka).run(async |cluster| {
        let ((log, _logged), seen) = (Log::begin(), Recorder::default());
        write(cluster, 0, "x", 10);
        cluster.brokers().store_offset("g", &orders(0), 2);
        cluster.brokers().delete_before(&orders(0), 5);
        cluster.brokers().spoil_offsets(OffsetsFault::CommitUnanswered);
        let handle = member(cluster, "a", &[], &seen).await;
        until("the reset is stored", || in_kafka(cluster) == Some(10)).await;
        handle.shutdown().await;
        assert!(has_warned(&log, &["orders-0", "skipped=8"]));
    });
}

#[test]
fn an_offset_that_was_copied_with_the_epoch_of_another_cluster_is_used() {
    for (setup, changes_owner) in Setup::stamping().flat_map(|it| [(it, false), (it, true)]) {
        setup.run(async |cluster| {
            let ((log, _logged), seen) = (Log::begin(), Recorder::default());
            cluster.brokers().set_leader_epoch(&orders(0), 0);
            let values = write(cluster, 0, "mirrored", 10);
            cluster.brokers().store_offset_with_epoch("g", &orders(0), 6, 9);
            if changes_owner {
                // this owner commits before it has judged the epoch
                let first = member(cluster, "first", &[], &seen).await;
                group(cluster).until_owned("orders").await;
                first.shutdown().await;
            }
            let handle = member(cluster, "a", &[], &seen).await;
            assert_eq!(seen.settled().await, values[6..]);
            assert!(has_warned(&log, &["a copy between clusters", "offset=6"]));
            assert_eq!(shut_down(cluster, &handle).await, Some(10));
        });
    }
}
