//! A bridge's commits to both stores.

use kafka_troupe_proto::group::bridge::{MARKER, MARKER_DATA, TAG};

use super::*;

fn bridged(test: impl AsyncFnOnce(&TestCluster)) {
    run_in(Group::Bridge, async |cluster| {
        produce(cluster, &["a", "b", "c"]);
        cluster.zookeeper().put(OFFSET, b"2");
        test(cluster).await;
    });
}

fn in_zookeeper(cluster: &TestCluster) -> i64 {
    String::from_utf8_lossy(&cluster.zookeeper().node(OFFSET).unwrap().data).parse().unwrap()
}

/// Records the offsets of Kafka and ZooKeeper at each commit to Kafka, and whether the commit is tagged.
fn commits(cluster: &TestCluster) -> Recorder<(i64, i64, bool)> {
    let ((commits, sink), same) = (Recorder::pair(), cluster.clone());
    cluster
        .brokers()
        .observe_offsets(move |it| sink.push((it.offset, in_zookeeper(&same), it.metadata == TAG)));
    commits
}

#[test]
fn a_claim_tags_the_larger_offset_unless_an_outsider_committed_under_the_marker() {
    for (has_moved, start, first) in [(false, 2, "c"), (true, 1, "b")] {
        for automatic in ["true", "false"] {
            bridged(async |cluster| {
                cluster.brokers().store_offset("g", &orders(0), 1);
                if has_moved {
                    cluster.zookeeper().put(&format!("/consumers/g/ids/{MARKER}"), MARKER_DATA.as_bytes());
                }
                let commits = commits(cluster);
                let (_a, seen) = join(cluster, "a", &[("auto.commit.enable", automatic)]).await;
                assert_eq!(seen.next().await, first);
                let mut commits = commits.settled().await;
                commits.dedup();
                assert_eq!(commits, [(start, start, true)]);
            });
        }
    }
}

#[test]
fn zookeeper_carries_the_offsets_while_the_broker_group_refuses_them() {
    bridged(async |cluster| {
        cluster.brokers().set_active_group("g", Some(25));
        let commits = commits(cluster);
        let (a, seen) = join(cluster, "a", &[]).await;
        assert_eq!(seen.next().await, "c");
        assert_eq!((commit(&a).await, in_zookeeper(cluster), commits.count()), (Ok(1), 3, 0));
        cluster.brokers().set_active_group("g", None);
        assert_eq!(commits.settled().await, [(3, 3, true)]);

        // a lower offset counts only once both stores have it
        script(cluster, ApiKey::OffsetCommit, &[Fate::Refuse(25); 2]);
        a.seek("orders", 0, 1).await.unwrap();
        assert_eq!(commits.unread(), [(1, 1, true)]);
    });
}
