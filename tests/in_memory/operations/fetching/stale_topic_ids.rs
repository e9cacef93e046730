//! Broker 1 has missed a recreation of the topic, and broker 0, which leads the new topic, is down for a while.

use crate::harness::*;

const PROPERTIES: [Property; 3] =
    [("auto.offset.reset", "earliest"), QUICK_COMMIT, ("bootstrap.servers", "broker-0:9092,broker-1:9092")];

fn in_each_kind(test: impl AsyncFn(&TestCluster)) {
    for kind in owning_groups() {
        run_on(
            || with_long_poll(bootstrapped(kind, 2)),
            async |cluster| {
                // The group stays intact, so its rebalances see the stale id. But a coordinator of KIP-848 grants topic ids, so
                // with a stale one no member would ever read the new topic.
                if kind != Group::Consumer {
                    cluster.brokers().set_coordinator(Some(1), Duration::ZERO);
                }
                test(cluster).await;
            },
        );
    }
}

async fn join(cluster: &TestCluster, id: &str, values: &Script) -> ConsumerHandle {
    let subscribed = topic().handle(values.factory());
    builder(cluster, id, &PROPERTIES).subscription(subscribed).start().await.unwrap()
}

fn recreate_unknown_to_broker_1(cluster: &TestCluster) {
    cluster.brokers().set_leader(&orders(0), Some(0));
    cluster.brokers().freeze_metadata(1);

    cluster.delete_topic("orders");
    cluster.create_topic("orders", 1);
    cluster.brokers().set_leader(&orders(0), Some(0));
    produce(cluster, &["a", "b", "c"]);
}

/// Lets the member read the new topic, although it may have asked the stale broker first.
async fn read_the_new_topic(cluster: &TestCluster, script: &Script) {
    assert_eq!(script.done.take(3).await, ["a", "b", "c"]);
    sleep(secs(1)).await;
    cluster.stop_broker(0);
}

async fn assert_continues(cluster: &TestCluster, member: &ConsumerHandle, script: &Script) {
    cluster.start_broker(0);
    cluster.brokers().set_leader(&orders(0), Some(0));
    sleep(secs(30)).await;
    cluster.brokers().thaw(1);
    produce(cluster, &["d"]);

    assert_eq!(script.done.next().await, "d");
    recovers(member).await;
    assert_eq!(script.done.settled().await, [""; 0]);
}

#[test]
fn an_id_that_returns_holds_the_topic_and_repeats_nothing() {
    in_each_kind(async |cluster| {
        let script = Script::default();
        let member = join(cluster, "a", &script).await;
        produce(cluster, &["old"]);
        script.done.take(1).await;
        sleep(secs(1)).await;

        recreate_unknown_to_broker_1(cluster);
        read_the_new_topic(cluster, &script).await;

        sleep(secs(40)).await;
        let faults = faults(&member).await;
        assert_continues(cluster, &member, &script).await;
        assert_mentions(&faults, &["topic orders, which is on hold"]);
    });
}

/// To this member, the deleted topic's id looks like that of a new topic.
#[test]
fn an_old_id_that_the_member_has_never_seen_repeats_nothing() {
    in_each_kind(async |cluster| {
        recreate_unknown_to_broker_1(cluster);
        let script = Script::default();
        let member = join(cluster, "a", &script).await;
        read_the_new_topic(cluster, &script).await;

        sleep(secs(40)).await;
        assert_continues(cluster, &member, &script).await;
    });
}
