//! The calls that rule a mistake out, in the cases that no recipe reaches.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join;
use kafka_troupe::testkit::{self, TestCluster, TestRecord, until};
use kafka_troupe::{
    Builder, ConsumerHandle, FailurePolicy, Gather, HandlerResult, InFlight, Record, RecordId, Subscribed,
    Subscription,
};
use tokio::time::sleep;
use troupe_stories::Store;
use troupe_ways::Group;

const SECOND: Duration = Duration::from_secs(1);

fn cluster(group: Group) -> TestCluster {
    group.cluster(1).topic("orders", 1).topic("orders.retry", 1).topic("refunds", 1)
}

fn ignoring(orders: Subscription) -> Subscribed {
    orders.handle_async(async |_| anyhow::Ok(()))
}

fn with_retry_topic() -> Subscription {
    let policy = FailurePolicy::retry(0).retry_topics([("orders.retry", SECOND)]).allow_reordering();
    Subscription::topic("orders").on_failure(policy)
}

#[test]
fn an_id_is_the_same_in_a_retry_topic_and_ignores_copied_headers() {
    testkit::run(async {
        let cluster = cluster(Group::Cooperative);
        let deliveries = Store::<Vec<Record>>::default();

        // a service upstream has copied the headers of its own input to both
        for value in ["first", "second"] {
            let order = TestRecord::value(value)
                .header("kafka_dlt-original-topic", "carts")
                .header("kafka_dlt-original-partition", 0_i32.to_be_bytes())
                .header("kafka_dlt-original-offset", 7_i64.to_be_bytes());
            cluster.produce("orders", order);
        }

        let seen = deliveries.clone();
        let orders = with_retry_topic().handle_async(async move |order: Record| {
            let fails = order.topic() == "orders" && order.text() == "second";
            seen.tables().push(order);
            anyhow::ensure!(!fails, "too early");
            Ok(())
        });
        cluster.builder(cluster.config("g").build().unwrap()).subscription(orders).start().await.unwrap();
        until("the retry", || deliveries.tables().len() == 3).await;

        let deliveries = deliveries.tables();
        let ids: Vec<_> = deliveries.iter().map(|record| record.id().to_string()).collect();
        assert_eq!(ids, ["orders-0@0", "orders-0@1", "orders-0@1"]);
        assert_ne!(deliveries[1].origin(), deliveries[2].origin());
    });
}

#[test]
fn ids_differ_by_topic_partition_and_offset_and_follow_the_offsets() {
    let id =
        |topic, partition, offset| TestRecord::value("").partition(partition).into_record(topic, offset).id();

    assert_eq!(id("a", 1, 9), RecordId::new("a", 1, 9));
    assert_eq!(BTreeSet::from([id("a", 1, 9), id("b", 1, 9), id("a", 2, 9), id("a", 1, 10)]).len(), 4);
    assert!(id("a", 1, 9) < id("a", 1, 10));
}

#[test]
fn stored_offsets_refuse_whatever_lets_a_record_overtake_another() {
    let orders = || Subscription::topic("orders");
    let reordered = Gather::records(5).in_flight(2).allow_reordering();

    let refuses = |group, declare: fn(Builder) -> Builder, subscribed, complaint| {
        testkit::run(async {
            let cluster = cluster(group);
            let builder = declare(cluster.builder(cluster.config("g").build().unwrap()));

            let error = builder.subscription(subscribed).start().await.unwrap_err();
            assert!(error.to_string().contains(complaint), "{error}");
        });
    };
    let loading = |builder: Builder| builder.on_assigned(async |_| anyhow::Ok(Vec::new()));

    refuses(Group::Share, Builder::stores_offsets, ignoring(orders()), "a share group keeps no order");
    for declare in [Builder::stores_offsets, loading] {
        let by_key = ignoring(orders().in_flight(InFlight::by_key(4)));
        let gathered = orders().handle_gathered_async(reordered, async |_| anyhow::Ok(()));

        refuses(Group::ZooKeeper, declare, ignoring(with_retry_topic()), "topic orders has retry topics");
        refuses(Group::Cooperative, declare, by_key, "has InFlight::by_key");
        refuses(Group::Cooperative, declare, gathered, "has Gather::allow_reordering");
    }
}

/// Starts a member with manual commits, which has handled two orders.
async fn start_buffering(cluster: &TestCluster) -> ConsumerHandle {
    let builder =
        cluster.builder(cluster.config("g").property("enable.auto.commit", "false").build().unwrap());
    let member = builder.subscription(ignoring(Subscription::topic("orders"))).start().await.unwrap();

    produce_and_wait(cluster, "orders").await;
    produce_and_wait(cluster, "orders").await;
    member
}

async fn produce_and_wait(cluster: &TestCluster, topic: &str) {
    cluster.produce(topic, "a record");
    cluster.group("g").until_handled(topic).await;
}

#[test]
fn a_flush_commits_what_preceded_it_also_for_an_added_member() {
    for group in [Group::Consumer, Group::ZooKeeper] {
        testkit::run(async {
            let cluster = cluster(group);
            let member = start_buffering(&cluster).await;
            member.subscribe().subscription(ignoring(Subscription::topic("refunds"))).start().await.unwrap();
            produce_and_wait(&cluster, "refunds").await;
            sleep(10 * SECOND).await;

            let flush = || async {
                produce_and_wait(&cluster, "orders").await;
                anyhow::Ok(())
            };
            member.offsets().flush_and_commit(flush).await.unwrap().all().unwrap();

            let committed = ["orders", "refunds"].map(|topic| cluster.group("g").committed(topic, 0));
            assert_eq!(committed, [Some(2), Some(1)], "{group:?}");
        });
    }
}

#[test]
fn a_failed_flush_commits_nothing_and_that_of_another_member_waits_for_it() {
    testkit::run(async {
        let cluster = cluster(Group::Cooperative);
        let member = start_buffering(&cluster).await;
        let added = member.subscribe().subscription(ignoring(Subscription::topic("refunds")));
        let offsets = added.start().await.unwrap().offsets();
        sleep(10 * SECOND).await;
        produce_and_wait(&cluster, "orders").await;
        let committed = || cluster.group("g").committed("orders", 0);

        let slow = offsets.flush_and_commit(|| async {
            sleep(5 * SECOND).await;
            assert_eq!(committed(), None, "the second flush has overtaken the first");
            HandlerResult::Err("the store is down".into())
        });
        let other = member.offsets();
        let quick = other.flush_and_commit(|| async {
            assert_eq!(committed(), None, "the failed flush has committed");
            anyhow::Ok(())
        });

        let (slow, quick) = join(slow, quick).await;
        assert_eq!(slow.unwrap_err().to_string(), "the store is down");
        quick.unwrap().all().unwrap();
        assert_eq!(committed(), Some(3));
    });
}

#[test]
fn a_flush_does_not_commit_a_partition_whose_log_was_replaced_meanwhile() {
    testkit::run(async {
        let cluster = cluster(Group::Cooperative);
        let member = start_buffering(&cluster).await;

        // the new log reaches the same offset with records that the flush has not seen
        let flush = || async {
            cluster.delete_topic("orders");
            cluster.create_topic("orders", 1);
            sleep(60 * SECOND).await;

            produce_and_wait(&cluster, "orders").await;
            produce_and_wait(&cluster, "orders").await;
            anyhow::Ok(())
        };

        assert_eq!(member.offsets().flush_and_commit(flush).await.unwrap().all(), Ok(0));
        assert!(cluster.group("g").committed("orders", 0) <= Some(0));
    });
}
