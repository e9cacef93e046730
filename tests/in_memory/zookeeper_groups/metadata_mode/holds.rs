//! The group lists the id of a running member's topic as superseded, although the topic was never recreated.

use super::*;

const TOPIC_IDS: &str = "/consumers/g/topics/orders";

/// Starts a member that commits offset 1. Then records another id, as a member with stale metadata does.
async fn member_on_hold(cluster: &TestCluster) -> (ConsumerHandle, KafkaStream) {
    cluster.brokers().set_leader(&orders(0), Some(0));
    let (handle, mut stream) = pull(cluster, &[("auto.commit.interval.ms", "100")]).await;
    assert_delivered(cluster, &mut stream, "one").await;
    stream.ack();
    until("the record is committed", || committed(cluster, 0) == Some(1)).await;

    let present = cluster.zookeeper().node(TOPIC_IDS).unwrap().data;
    let superseded = ["ab".repeat(16).as_bytes(), b"\n", &present].concat();
    cluster.zookeeper().put(TOPIC_IDS, &superseded);
    sleep(secs(5)).await;

    (handle, stream)
}

#[test]
fn commits_resume_at_the_position_when_a_hold_ends_with_the_same_id() {
    run_on_kraft(async |cluster| {
        let (handle, mut stream) = member_on_hold(cluster).await;
        assert_delivered(cluster, &mut stream, "two").await;
        stream.ack();
        sleep(secs(5)).await;
        assert_eq!(committed(cluster, 0), Some(1), "commits are on hold");

        // The warning advises this.
        cluster.zookeeper().remove(TOPIC_IDS);
        sleep(secs(5)).await;
        assert_eq!(committed(cluster, 0), Some(2));

        cluster.brokers().set_leader(&orders(0), Some(1));
        sleep(secs(5)).await;
        assert_delivered(cluster, &mut stream, "three").await;
        stream.ack();
        assert_eq!(shut_down(cluster, &handle).await, Some(3));
    });
}

#[test]
fn a_new_leader_during_a_hold_repeats_nothing() {
    run_on_kraft(async |cluster| {
        let (handle, mut stream) = member_on_hold(cluster).await;

        cluster.brokers().set_leader(&orders(0), Some(1));
        sleep(secs(5)).await;

        assert_delivered(cluster, &mut stream, "two").await;
        stream.ack();
        assert_eq!(shut_down(cluster, &handle).await, Some(1), "commits are on hold");
    });
}

/// The result of the reset would be attributed to the topic with the newer id.
#[test]
fn an_offset_reset_waits_for_the_end_of_a_hold() {
    run_on_kraft(async |cluster| {
        let (handle, mut stream) = member_on_hold(cluster).await;

        produce_to(cluster, 0, &["deleted", "kept"]);
        cluster.brokers().delete_before(&orders(0), 2);
        assert!(timeout(secs(10), stream.next()).await.is_err());
        assert_eq!(committed(cluster, 0), Some(1));

        cluster.zookeeper().remove(TOPIC_IDS);
        assert_eq!(next(&mut stream).await, "kept");
        stream.ack();
        assert_eq!(shut_down(cluster, &handle).await, Some(3));
    });
}

/// The member has lost its position, and the stored offset looks like one of a deleted topic.
#[test]
fn a_session_that_expires_during_a_hold_repeats_nothing() {
    for is_node_deleted in [true, false] {
        run_on_kraft(async |cluster| {
            let (handle, mut stream) = member_on_hold(cluster).await;
            cluster.expire_session(&handle).await;
            sleep(secs(20)).await;
            fault_with(&handle, "on hold").await;

            if is_node_deleted {
                cluster.zookeeper().remove(TOPIC_IDS);
            }
            sleep(secs(60)).await;

            assert_delivered(cluster, &mut stream, "two").await;
            stream.ack();
            assert_eq!(shut_down(cluster, &handle).await, Some(2), "{is_node_deleted}");
        });
    }
}
