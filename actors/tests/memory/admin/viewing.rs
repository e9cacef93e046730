//! The view of a group from outside.

use kafka_troupe_actors::admin::KafkaAdmin;
use kafka_troupe_proto::schemas::group::v1::{GroupPartition, GroupView};
use kafka_troupe_proto::zk::broker::SecurityProtocol;

use super::*;

struct World {
    zookeeper: MemoryZooKeeper,
    brokers: MemoryBrokers,
    admin: ZooKeeperAdmin,
    kafka: KafkaAdmin,
}

/// Topic `orders` has two partitions, with three records in the first. Group `g` has offsets for it and for `gone`.
async fn world() -> World {
    let (zookeeper, brokers) = (MemoryZooKeeper::default(), MemoryBrokers::new(2));
    brokers.register(&zookeeper);
    brokers.create_topic("orders", 2);
    brokers.append(&key("orders", 0), &["a", "b", "c"]);
    for (node, offset) in [("orders/0", "1"), ("gone/0", "5")] {
        zookeeper.put(&format!("/consumers/g/offsets/{node}"), offset.as_bytes());
    }
    let admin = admin(&zookeeper).await;
    let (known, warnings) = admin.brokers(SecurityProtocol::Plaintext).await.expect("they are registered");
    assert!(warnings.is_empty(), "{warnings:?}");
    let kafka = KafkaAdmin::from_brokers(known, brokers.options());
    World { zookeeper, brokers, admin, kafka }
}

impl World {
    async fn view(&self) -> GroupView {
        self.admin.view("g", Some(&self.kafka)).await.unwrap()
    }

    fn join(&self, id: &str, topic: &str) {
        let record =
            format!(r#"{{"version":1,"subscription":{{"{topic}":1}},"pattern":"static","timestamp":"1"}}"#);
        self.zookeeper.put("/consumers/g/ids", b"");
        self.zookeeper.put_ephemeral(&format!("/consumers/g/ids/{id}"), record.as_bytes(), 7);
    }
}

fn named(view: &GroupView) -> Vec<String> {
    view.partitions.iter().map(|it| format!("{}-{}", it.topic, it.partition)).collect()
}

fn figures(shown: &GroupPartition) -> (Option<i64>, Option<i64>, Option<i64>, Option<bool>) {
    (shown.committed_zookeeper, shown.log_end, shown.lag, shown.exists)
}

#[actix_macros::test(system = "Paused")]
async fn an_empty_group_shows_its_offsets_even_for_a_deleted_topic() {
    let world = world().await;
    let view = world.view().await;
    assert_eq!((named(&view), view.members.len()), (vec!["gone-0".to_owned(), "orders-0".to_owned()], 0));
    assert_eq!(figures(&view.partitions[0]), (Some(5), None, None, Some(false)));
    assert_eq!(figures(&view.partitions[1]), (Some(1), Some(3), Some(2), Some(true)));
    assert!(view.errors.is_empty() && view.partitions.iter().all(|it| !it.is_subscribed), "{view:#?}");
    assert!(!world.brokers.topics().contains_key("gone"), "a view creates no topic");
}

#[actix_macros::test(system = "Paused")]
async fn idle_members_are_shown_and_lag_is_never_guessed_or_negative() {
    let world = world().await;
    world.join("g_a", "orders");
    world.join("g_spare", "orders");
    world.zookeeper.put("/consumers/g/owners/orders", b"");
    world.zookeeper.put_ephemeral("/consumers/g/owners/orders/0", b"g_a-0", 7);
    world.zookeeper.put("/consumers/g/offsets/orders/0", b"9");
    // the Scala consumer's "no offset"
    world.zookeeper.put("/consumers/g/offsets/orders/1", b"-1");
    let view = world.view().await;
    let members: Vec<_> = view.members.iter().map(|it| (it.id.as_str(), it.owned)).collect();
    assert_eq!(members, [("g_a", 1), ("g_spare", 0)]);
    assert_eq!(named(&view), ["gone-0", "orders-0", "orders-1"]);
    assert_eq!(figures(&view.partitions[1]), (Some(9), Some(3), Some(0), Some(true)));
    assert_eq!(figures(&view.partitions[2]), (None, Some(0), None, Some(true)));
    assert!(view.partitions[2].is_subscribed && !view.partitions[0].is_subscribed);
}

#[actix_macros::test(system = "Paused")]
async fn kafka_offsets_are_read_only_if_the_offsets_topic_exists() {
    let world = world().await;
    world.brokers.store_offset("g", &key("orders", 1), 4);
    let view = world.view().await;
    assert_eq!(named(&view), ["gone-0", "orders-0"], "a lookup would create the topic");
    world.brokers.create_topic("__consumer_offsets", 1);
    let view = world.view().await;
    assert_eq!(named(&view), ["gone-0", "orders-0", "orders-1"]);
    let shown = &view.partitions[2];
    assert_eq!((shown.committed_kafka, shown.committed_zookeeper, shown.lag), (Some(4), None, Some(0)));
}

#[actix_macros::test(system = "Paused")]
async fn a_partition_without_an_offset_shows_its_log_start() {
    let world = world().await;
    world.join("g_a", "orders");
    world.zookeeper.remove("/consumers/g/offsets/orders/0");
    world.brokers.delete_before(&key("orders", 0), 3);
    let view = world.view().await;
    let reported: Vec<_> = view.partitions.iter().map(|it| (it.log_start, it.log_end)).collect();
    assert_eq!(reported, [(None, None), (Some(3), Some(3)), (Some(0), Some(0))]);
}

#[actix_macros::test(system = "Paused")]
async fn topics_come_from_the_brokers_when_kafka_has_no_zookeeper() {
    let world = world().await;
    // stale nodes from before a migration to KRaft
    world.zookeeper.remove("/brokers/topics/orders");
    world.zookeeper.put("/brokers/topics/gone", br#"{"version":1,"partitions":{"0":[0]}}"#);
    for broker in world.zookeeper.children("/brokers/ids") {
        world.zookeeper.remove(&format!("/brokers/ids/{broker}"));
    }
    world.join("g_a", "orders");
    let view = world.view().await;
    let exist: Vec<_> = view.partitions.iter().map(|it| it.exists).collect();
    assert_eq!((named(&view).len(), exist), (3, vec![Some(false), Some(true), Some(true)]));
    assert_eq!(view.partitions[1].log_end, Some(3));
}

#[actix_macros::test(system = "Paused")]
async fn unreachable_brokers_give_a_partial_view_with_one_error() {
    let world = world().await;
    world.join("g_a", "orders");
    world.brokers.stop(0);
    world.brokers.stop(1);
    let view = world.view().await;
    assert_eq!(view.errors.len(), 1, "{:?}", view.errors);
    assert!(view.errors[0].starts_with("topics: timed out"), "{:?}", view.errors);
    assert_eq!(figures(&view.partitions[1]), (Some(1), None, None, Some(true)));
}

/// A partial view would look like a smaller group.
#[actix_macros::test(system = "Paused")]
async fn a_view_fails_if_zookeeper_disconnects_midway() {
    for reads in 0..8 {
        let world = world().await;
        world.join("g_a", "orders");
        world.zookeeper.set_pace(Arc::new(|| Duration::from_millis(10)));
        let session = world.zookeeper.sessions()[0];
        let going = async {
            sleep(Duration::from_millis(10 * reads + 5)).await;
            world.zookeeper.suspend(session);
        };
        let (view, ()) = tokio::join!(world.admin.view("g", Some(&world.kafka)), going);
        assert!(view.is_err(), "gone after {reads} reads: {view:?}");
    }
}

#[actix_macros::test(system = "Paused")]
async fn a_zookeeper_outage_does_not_cost_one_timeout_per_partition() {
    let world = world().await;
    (0..400).for_each(|it| world.zookeeper.put(&format!("/consumers/g/owners/orders/{it}"), b"g_a-0"));
    world.join("g_a", "orders");
    world.zookeeper.set_pace(Arc::new(|| Duration::from_millis(10)));
    let session = world.zookeeper.sessions()[0];
    let going = async {
        sleep(Duration::from_millis(200)).await;
        world.zookeeper.suspend(session);
    };
    let begun = Instant::now();
    let (view, ()) = tokio::join!(world.admin.view("g", Some(&world.kafka)), going);
    assert!(view.is_err() && begun.elapsed() < 4 * PATIENCE, "{:?}", begun.elapsed());
}

#[actix_macros::test(system = "Paused")]
async fn a_zookeeper_that_no_broker_uses_does_not_know_whether_a_partition_exists() {
    let zookeeper = MemoryZooKeeper::default();
    zookeeper.put("/consumers/g/offsets/orders/0", b"7");
    let admin = admin(&zookeeper).await;

    let view = admin.view("g", None).await.unwrap();
    assert_eq!(view.partitions[0].exists, None);

    zookeeper.put("/brokers/topics", b"");
    let view = admin.view("g", None).await.unwrap();
    assert_eq!(view.partitions[0].exists, Some(false));
}
