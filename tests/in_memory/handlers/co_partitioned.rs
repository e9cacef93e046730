//! Topics that are joined by key.

use crate::harness::*;

const BOTH: [&str; 2] = ["orders", "payments"];
const STRATEGY: &str = "partition.assignment.strategy";
const KIP_848: Property = ("group.protocol", "consumer");
const ZOOKEEPER: Property = ("zookeeper.connect", "zookeeper:2181");

/// The kinds of group that can keep topics together. The start refuses a bridge.
fn joining_groups() -> impl Iterator<Item = Group> {
    owning_groups().filter(has_default_assignor).filter(|kind| *kind != Group::Bridge)
}

/// Runs a test in each of these kinds of group, with five partitions in both topics.
fn with_both_topics(kinds: impl IntoIterator<Item = Group>, test: impl AsyncFn(&TestCluster)) {
    for kind in kinds {
        run_on(
            || bootstrapped(kind, 1),
            async |cluster| {
                BOTH.iter().for_each(|topic| cluster.create_topic(topic, 5));
                test(cluster).await;
            },
        );
    }
}

fn reading(cluster: &TestCluster, id: &str, properties: &[Property]) -> Builder {
    builder(cluster, id, properties).subscription(Subscription::topics(BOTH).streams(2).handle(recording().1))
}

async fn joining(cluster: &TestCluster, id: &str) -> ConsumerHandle {
    reading(cluster, id, &[]).co_partitioned(BOTH).start().await.unwrap()
}

/// The health after any rebalance and the grace period.
async fn health(member: &ConsumerHandle) -> String {
    sleep(secs(40)).await;
    format!("{:?}", member.health().await)
}

#[test]
fn partitions_with_the_same_number_share_a_member_and_a_stream() {
    with_both_topics(joining_groups().chain([Group::None]), async |cluster| {
        let mut members = Vec::new();
        for id in ["a", "b", "c"] {
            members.push(joining(cluster, id).await);
            assert_eq!(health(&members[0]).await, "Healthy");
            for member in &members {
                let owned = status(member).await.partitions;
                let [orders, payments] = BOTH.map(|topic| {
                    Vec::from_iter(
                        owned.iter().filter(|it| it.topic == topic).map(|it| (it.partition, &it.thread)),
                    )
                });
                assert!(orders == payments && !orders.is_empty(), "{orders:?} {payments:?}");
            }
        }
    });
}

#[test]
fn unequal_partition_counts_are_reported_until_they_are_equal() {
    with_both_topics(joining_groups(), async |cluster| {
        let (log, _logged) = Log::begin();
        cluster.create_topic("retries", 5);
        let retrying =
            topic().on_failure(retry(0).retry_topics([("retries", secs(1))])).handle(recording().1);
        let member = builder(cluster, "a", &[])
            .subscription(retrying)
            .subscription(Subscription::topic("payments").pull());
        let member = member.co_partitioned(BOTH).start().await.unwrap();
        for (grown, expected) in [
            ("orders", "orders has 6, payments has 5"),
            ("payments", "retries has 5"),
            ("retries", "Healthy"),
        ] {
            cluster.create_topic(grown, 6);
            assert_mentions(&health(&member).await, &[expected]);
        }
        assert_mentions(&log.warnings().concat(), &["orders has 6, payments has 5"]);
    });
}

#[test]
fn a_peer_that_reads_only_one_topic_is_reported_until_it_reads_both() {
    with_both_topics(joining_groups(), async |cluster| {
        let member = joining(cluster, "a").await;
        let (peer, _stream) = pull_from(builder(cluster, "b", &[(STRATEGY, "range")]), "orders").await;
        assert_mentions(&health(&member).await, &["reads payments-", "but not orders-", "subscribe to all"]);
        assert_kinds(&member, &[FaultKind::SeparatedTopics]).await;
        peer.shutdown().await;
        reading(cluster, "b", &[(STRATEGY, "range")]).start().await.unwrap();
        assert_eq!(health(&member).await, "Healthy");
    });
}

#[test]
fn a_group_with_the_default_assignor_is_reported_until_all_members_offer_range() {
    with_both_topics([Group::Cooperative], async |cluster| {
        let old = reading(cluster, "a", &[]).start().await.unwrap();
        let member = joining(cluster, "b").await;
        assert_mentions(&health(&member).await, &["list range first"]);
        reading(cluster, "c", &[(STRATEGY, "range,cooperative-sticky")]).start().await.unwrap();
        old.shutdown().await;
        assert_eq!(health(&member).await, "Healthy");
    });
}

#[test]
fn the_start_refuses_what_would_separate_the_topics() {
    with_both_topics([Group::Cooperative], async |cluster| {
        let with = |properties| reading(cluster, "a", properties);
        for (member, why) in [
            (with(&[(STRATEGY, "cooperative-sticky,range")]), "list range first"),
            (with(&[KIP_848, ("group.remote.assignor", "uniform")]), "remove group.remote.assignor"),
            (with(&[ZOOKEEPER, (STRATEGY, "roundrobin")]), "strategy=range"),
            (with(&[ZOOKEEPER, ("troupe.coordination", "bridge")]), "a bridge"),
            (
                with(&[ZOOKEEPER])
                    .subscription(Subscription::topic("more").pull())
                    .co_partitioned(["orders", "more"]),
                "same number of streams",
            ),
            (with(&[]).co_partitioned(["orders", "more"]), "subscribe to more by name"),
            (with(&[]).co_partitioned(["orders", "orders"]), "at least two"),
        ] {
            assert_mentions(&member.co_partitioned(BOTH).start().await.unwrap_err().to_string(), &[why]);
        }
    });
}
