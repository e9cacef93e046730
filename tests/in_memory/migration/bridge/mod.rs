//! Bridges move a running group between ZooKeeper and the brokers.

mod faults;
mod fixture;

use std::collections::BTreeSet;

use self::fixture::*;
use crate::harness::*;

#[test]
fn a_balanced_group_switches_both_ways_without_moving_or_pausing_a_partition() {
    moving(async |it| {
        let (pair, c) = (it.pair().await, it.start("c", "bridge").await);
        let all = ["a", "b", "c"];
        it.read_by(&all).await;
        assert!(it.cluster.brokers().group("g").members.is_empty());
        let since = Instant::now();
        for _ in 0..2 {
            it.to_kafka(&all).await;
            sleep(SESSION * 2).await;
            assert_eq!(it.cluster.brokers().group("g").members.len(), 3);
            it.to_zookeeper().await;
            sleep(SESSION * 2).await;
            assert_eq!(all.map(|id| it.acknowledged(id)), [None; 3]);
        }
        it.read_by(&all).await;
        it.assert_no_repeats();
        it.assert_each("moved or paused", |one, next| {
            one.at < since || (one.member == next.member && next.at - one.at < HANDLER + millis(5))
        });
        for member in pair.iter().chain([&c]) {
            assert_eq!(status(member).await.failing, "");
        }
    });
}

#[test]
fn rolling_restarts_to_the_brokers_and_back_repeat_nothing() {
    moving(async |it| {
        let ids = ["a", "b"];
        let mut members = [it.start("a", "zookeeper").await, it.start("b", "zookeeper").await];
        let mut restart_as = async |coordination, properties: &[Property]| {
            for (member, id) in members.iter_mut().zip(ids) {
                it.read_by(&ids).await;
                member.shutdown().await;
                sleep(secs(4)).await;
                *member = it.member(id, coordination, properties).start().await.unwrap();
            }
            it.read_by(&ids).await;
        };
        restart_as("bridge", &[]).await;
        it.until_tagged().await;
        it.to_kafka(&ids).await;
        restart_as("kafka", &[]).await;
        assert!(it.cluster.zookeeper().sessions().is_empty());
        restart_as("bridge", &[]).await;
        it.to_zookeeper().await;
        restart_as("zookeeper", &[("offsets.storage", "kafka"), ("dual.commit.enabled", "true")]).await;
        it.assert_no_repeats();
    });
}

#[test]
fn a_bridge_leaves_both_groups_when_it_shuts_down() {
    moving(async |it| {
        let [a, b, _x] = it.mixed().await;
        a.shutdown().await;
        assert_eq!(it.cluster.brokers().group("g").members.len(), 2);
        assert_eq!(it.cluster.zookeeper().children("/consumers/g/bridges"), ["g_b"]);
        it.read_by(&["b", "x"]).await;
        it.assert_no_repeats();
        sleep(secs(30)).await;
        let status = status(&b).await;
        assert_eq!((&*status.failing, status.peers.len()), ("", 0));
    });
}

#[test]
fn a_bridge_without_automatic_commits_moves_and_commits_no_progress() {
    moving(async |it| {
        for partition in 0..PARTITIONS {
            it.cluster.zookeeper().put(&format!("/consumers/g/offsets/orders/{partition}"), b"0");
        }
        let _a = it.member("a", "bridge", &[NO_AUTO_COMMIT]).start().await.unwrap();
        it.until_tagged().await;
        it.to_kafka(&["a"]).await;
        sleep(SESSION).await;
        it.read_by(&["a"]).await;
        it.assert_no_repeats();
        assert_eq!(committed(&it.cluster, 0), Some(0));
    });
}

#[test]
fn a_moved_bridge_with_a_filter_reads_a_new_topic() {
    moving(async |it| {
        it.mark();
        let (seen, handler) = recording();
        let properties =
            [("troupe.coordination", "bridge"), ("zookeeper.connect", "zookeeper:2181"), LONG_POLL];
        let filter = Subscription::matching(TopicFilter::white_list("new.*").unwrap());
        let _a = start(&it.cluster, &properties, filter.handle(handler)).await;
        it.to_kafka(&["a"]).await;
        it.cluster.create_topic("news", 1);
        it.cluster.produce("news", "first");
        assert_eq!(seen.next().await, "first");
    });
}

#[test]
fn a_zookeeper_member_refuses_to_start_in_a_moved_group() {
    moving(async |it| {
        it.mark();
        let Err(error) = it.member("a", "zookeeper", &[]).start().await else { panic!("the member started") };
        assert_mentions(&error.to_string(), &[MARKER, "troupe.coordination", "--to zookeeper"]);
        assert_eq!(it.cluster.zookeeper().children("/consumers/g/ids"), ["moved-to-kafka"]);
    });
}

#[test]
fn a_running_zookeeper_member_claims_nothing_under_the_marker() {
    moving(async |it| {
        let (a, b) = (it.start("a", "zookeeper").await, it.start("b", "bridge").await);
        it.read_by(&["a", "b"]).await;
        it.to_kafka(&["b"]).await;
        it.read_by(&["a", "b"]).await;
        b.shutdown().await;
        fails_with(&a, "troupe.coordination").await;
        assert_eq!(owner(&it.cluster, PARTITIONS - 1), None);
        it.cluster.zookeeper().remove(MARKER);
        it.read_by(&["a"]).await;
        stops_failing(&a).await;
        it.assert_no_repeats();
    });
}

#[test]
fn an_outsiders_lower_offset_overrules_zookeeper() {
    moving(async |it| {
        let a = it.start("a", "bridge").await;
        it.to_kafka(&["a"]).await;
        until_promptly("progress is committed", || committed(&it.cluster, 0) > Some(50)).await;
        a.shutdown().await;
        it.cluster.brokers().store_offset("g", &orders(0), 5);
        let since = Instant::now();
        // the second bridge finds the offset tagged, and uses the larger of both
        for id in ["b", "c"] {
            let bridge = it.start(id, "bridge").await;
            it.read_by(&[id]).await;
            bridge.shutdown().await;
        }
        it.assert_each("wrong position", |one, next| {
            let is_first = next.partition == 0 && one.at < since && since < next.at;
            next.offset == if is_first { 5 } else { one.offset + 1 }
        });
    });
}
