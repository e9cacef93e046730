//! A member's view of its whole group.

mod partial;

use futures_util::StreamExt as _;
use kafka_troupe_actors::Subscription;
use kafka_troupe_actors::chaos::CrashChild;
use kafka_troupe_proto::schemas::group::v1::{GroupMember, GroupPartition, GroupView};
use kafka_troupe_proto::zk::topic_filter::TopicFilter;

use super::*;

const READS_ORDERS: &str = r#"{"version":1,"subscription":{"orders":1},"pattern":"static","timestamp":"1"}"#;

struct World {
    zookeeper: MemoryZooKeeper,
    brokers: MemoryBrokers,
    properties: Vec<(&'static str, &'static str)>,
}

fn world(partitions: usize) -> World {
    let (zookeeper, brokers) = (MemoryZooKeeper::default(), MemoryBrokers::new(2));
    brokers.register(&zookeeper);
    brokers.create_topic("orders", partitions);
    World { zookeeper, brokers, properties: vec![("auto.offset.reset", "smallest")] }
}

impl World {
    fn builder(&self, id: &str) -> kafka_troupe_actors::consumer_system::Builder {
        let config =
            ConsumerConfig::builder().property("zookeeper.connect", "memory").property("group.id", "g");
        let config = config.property("consumer.id", id);
        let config = self.properties.iter().fold(config, |config, (key, value)| config.property(key, value));
        ConsumerSystem::builder(config.build().expect("a configuration"))
            .connector(Arc::new(self.zookeeper.connector(id)))
            .in_memory(self.brokers.clone())
    }

    async fn member(&self, id: &str, streams: u32) -> ConsumerHandle {
        self.builder(id)
            .subscription(Subscription::topic("orders").streams(streams).pull())
            .start()
            .await
            .unwrap()
    }

    fn put_member(&self, id: &str, record: &str, session: i64) {
        self.zookeeper.put_ephemeral(&format!("/consumers/g/ids/{id}"), record.as_bytes(), session);
    }

    fn put_owner(&self, topic: &str, partition: i32, thread: &str, session: i64) {
        let parent = format!("/consumers/g/owners/{topic}");
        self.zookeeper.put(&parent, b"");
        self.zookeeper.put_ephemeral(&format!("{parent}/{partition}"), thread.as_bytes(), session);
    }
}

async fn view_with(handle: &ConsumerHandle, is_it: impl Fn(&GroupView) -> bool) -> GroupView {
    let poll = async || {
        let view = handle.group().await.unwrap();
        if is_it(&view) { Ok(view) } else { Err(format!("{:?}, {:?}", view.members, view.errors)) }
    };
    until_async("the expected view", poll).await
}

fn member<'a>(view: &'a GroupView, id: &str) -> &'a GroupMember {
    view.members.iter().find(|it| it.id == id).unwrap_or_else(|| panic!("no {id} in {view:#?}"))
}

fn partition<'a>(view: &'a GroupView, topic: &str, number: i32) -> &'a GroupPartition {
    let found = view.partitions.iter().find(|it| it.topic == topic && it.partition == number);
    found.unwrap_or_else(|| panic!("no {topic}-{number} in {view:#?}"))
}

fn owned_by<'a>(id: &'a str, count: usize) -> impl Fn(&GroupView) -> bool + 'a {
    move |view| view.partitions.iter().filter(|it| it.owner_member == id).count() == count
}

#[actix_macros::test(system = "Paused")]
async fn the_view_shows_members_owners_and_log_ends() {
    let world = world(4);
    for number in 0..4 {
        world.brokers.append(&key("orders", number), &["a", "b", "c"]);
    }
    let one = world.member("a", 1).await;
    view_with(&one, owned_by("g_a", 4)).await;
    sleep(Duration::from_secs(100)).await;
    let two = world.member("b", 2).await;
    let view = view_with(&two, owned_by("g_b", 2)).await;
    assert_eq!((view.group.as_str(), view.consumer_id.as_str(), view.errors.len()), ("g", "g_b", 0));
    let ids: Vec<_> = view.members.iter().map(|it| (it.id.as_str(), it.is_own, it.owned)).collect();
    assert_eq!(ids, [("g_a", false, 2), ("g_b", true, 2)]);
    let (a, b) = (member(&view, "g_a"), member(&view, "g_b"));
    assert_eq!((a.pattern.as_str(), a.subscription.as_str(), a.streams), ("static", "orders (1)", 1));
    assert_eq!((b.subscription.as_str(), b.streams, b.topics[0].streams), ("orders (2)", 2, 2));
    assert!(b.since_ms - a.since_ms >= 100_000, "{} and {}", a.since_ms, b.since_ms);
    assert!(a.session_id != 0 && a.session_id != b.session_id);
    for it in &view.partitions {
        let owner = member(&view, &it.owner_member);
        assert_eq!((it.session_id, it.is_own), (owner.session_id, owner.is_own));
        assert!(it.owner_thread.as_deref().is_some_and(|thread| thread.starts_with(&owner.id)));
        assert!(it.exists == Some(true) && it.error.is_empty());
        assert!(!it.owner_is_missing && !it.session_differs);
        assert!(it.since_ms.is_some_and(|since| since >= owner.since_ms));
        assert_eq!((it.log_end, it.committed_kafka), (Some(3), None));
    }
    one.shutdown().await;
    two.shutdown().await;
}

#[actix_macros::test(system = "Paused")]
async fn the_view_shows_lag_and_unowned_partitions() {
    let world = world(2);
    world.brokers.append(&key("orders", 0), &["a", "b", "c"]);
    world.zookeeper.put("/consumers/g/offsets/orders/1", b"not a number");
    let handle = world.builder("a").subscription(Subscription::topic("orders").pull()).start().await.unwrap();
    let mut stream = handle.streams("orders").remove(0);
    for _ in 0..2 {
        timeout(PATIENCE, stream.next()).await.expect("in time").unwrap().expect("a record");
    }
    assert!(handle.commit().await.unwrap().all().is_ok());
    let view = view_with(&handle, |view| partition(view, "orders", 0).committed_zookeeper == Some(1)).await;
    let (first, second) = (partition(&view, "orders", 0), partition(&view, "orders", 1));
    assert_eq!((first.log_end, first.lag), (Some(3), Some(2)));
    assert_eq!((second.committed_zookeeper, second.lag, second.log_end), (None, None, Some(0)));
    assert!(second.error.contains("/consumers/g/offsets/orders/1 holds"), "{}", second.error);
    handle.shutdown().await;

    // the only running member reads another topic
    world.brokers.create_topic("returns", 1);
    let other = world.builder("b").subscription(Subscription::topic("returns").pull()).start().await.unwrap();
    world.put_member("x", READS_ORDERS, 7);
    let view = view_with(&other, |view| view.partitions.len() == 3).await;
    let nobodys = partition(&view, "orders", 0);
    assert_eq!((nobodys.owner_thread.as_deref(), nobodys.since_ms, nobodys.session_id), (None, None, 0));
    assert!(nobodys.owner_member.is_empty() && !nobodys.owner_is_missing && nobodys.exists == Some(true));
    other.shutdown().await;
}

#[actix_macros::test(system = "Paused")]
async fn foreign_names_are_preserved_and_inconsistencies_are_flagged() {
    let world = world(4);
    let handle =
        world.builder("a").subscription(Subscription::topic("returns").pull()).start().await.unwrap();
    let subscription = r#"{"version":1,"subscription":{"orders":2},"pattern":"static","timestamp":"1"}"#;
    let scripted = "g_<script>alert(1)<\u{301}script> \u{202e}-1";
    world.put_member(scripted, subscription, 77);
    world.put_member("unreadable", "{", 78);
    world.put_owner("orders", 0, &format!("{scripted}-0"), 77);
    world.put_owner("orders", 1, &format!("{scripted}-1"), 76);
    world.put_owner("orders", 2, "g_gone-0", 75);
    world.put_owner("orders", 3, "what is this", 0);
    world.put_owner("deleted", 9, "unreadable-0", 78);
    let view = view_with(&handle, |view| view.partitions.len() == 5).await;
    let shown = member(&view, scripted);
    assert_eq!((shown.session_id, shown.owned, shown.is_own), (77, 2, false));
    let unreadable = member(&view, "unreadable");
    assert!(unreadable.error.contains("ids/unreadable") && unreadable.pattern.is_empty(), "{unreadable:?}");
    let flags = |topic, number| {
        let it = partition(&view, topic, number);
        (it.owner_thread.as_deref().expect("an owner"), it.owner_is_missing, it.session_differs, it.exists)
    };
    assert_eq!(flags("orders", 0), (format!("{scripted}-0").as_str(), false, false, Some(true)));
    assert_eq!(flags("orders", 1), (format!("{scripted}-1").as_str(), false, true, Some(true)));
    assert_eq!(flags("orders", 2), ("g_gone-0", true, false, Some(true)));
    assert_eq!(flags("orders", 3), ("what is this", true, false, Some(true)));
    assert_eq!(flags("deleted", 9), ("unreadable-0", false, false, Some(false)));
    handle.shutdown().await;
}

#[actix_macros::test(system = "Paused")]
async fn filters_are_expanded_and_added_subscriptions_are_marked_as_ours() {
    let world = world(2);
    world.brokers.create_topic("order-returns", 1);
    world.brokers.create_topic("__consumer_offsets", 1);
    let filter = TopicFilter::white_list("order.*").expect("a filter");
    let handle = world
        .builder("a")
        .subscription(Subscription::matching(filter).streams(2).pull())
        .start()
        .await
        .unwrap();
    let added = handle.subscribe().subscription(Subscription::topic("orders").pull()).start().await.unwrap();
    let view = view_with(&handle, |view| view.partitions.iter().all(|it| it.is_own)).await;
    let topics: Vec<_> = view.partitions.iter().map(|it| (it.topic.as_str(), it.partition)).collect();
    assert_eq!(topics, [("order-returns", 0), ("orders", 0), ("orders", 1)]);
    let filtered = member(&view, "g_a");
    assert_eq!((filtered.pattern.as_str(), filtered.subscription.as_str()), ("white_list", "order.*"));
    assert!(filtered.topics.is_empty() && filtered.streams == 2);
    assert!(member(&view, "g_a.1").is_own);
    added.shutdown().await;
    handle.shutdown().await;
}

#[actix_macros::test(system = "Paused")]
async fn a_view_is_read_on_demand_and_cached_for_a_second() {
    let world = world(1);
    let handle = world.member("a", 1).await;
    view_with(&handle, owned_by("g_a", 1)).await;
    sleep(Duration::from_secs(1)).await;
    let before = handle.group().await.unwrap();
    world.put_member("x", "{}", 7);
    sleep(Duration::from_millis(990)).await;
    assert_eq!(handle.group().await.as_ref(), Ok(&before));
    sleep(Duration::from_millis(20)).await;
    assert_eq!(handle.group().await.unwrap().members.len(), 2);
    handle.shutdown().await;
    let error = handle.group().await.expect_err("it has shut down");
    assert!(error.to_string().contains("group g") && error.to_string().contains("shut down"), "{error}");
}

#[actix_macros::test(system = "Paused")]
async fn the_reader_is_restarted_after_a_panic() {
    let world = world(1);
    let handle = world.member("a", 1).await;
    view_with(&handle, owned_by("g_a", 1)).await;
    handle.address().do_send(CrashChild("group-reader".to_owned()));
    let asked = handle.group().await;
    assert!(asked.as_ref().is_err_and(|error| error.to_string().contains("restarted")), "{asked:?}");
    sleep(Duration::from_secs(1)).await;
    view_with(&handle, owned_by("g_a", 1)).await;
    let status = handle.status().await.expect("a status");
    let reader = status.actors.iter().find(|it| it.name == "group-reader").expect("it is shown");
    assert_eq!(reader.restarts, 1);
    handle.shutdown().await;
}

#[actix_macros::test(system = "Paused")]
async fn viewing_a_thousand_partitions_does_not_delay_a_commit() {
    let world = world(1000);
    let one = world.member("a", 1).await;
    view_with(&one, owned_by("g_a", 1000)).await;
    world.zookeeper.set_pace(Arc::new(|| Duration::from_millis(5)));
    sleep(Duration::from_secs(1)).await;
    let reader = one.clone();
    let reading = tokio::task::spawn_local(async move { reader.group().await.unwrap() });
    sleep(Duration::from_millis(200)).await;
    let asked = Instant::now();
    assert!(one.commit().await.unwrap().all().is_ok());
    assert!(asked.elapsed() < Duration::from_millis(100), "a commit took {:?}", asked.elapsed());
    let view = reading.await.unwrap();
    assert!(view.took_ms >= 1000, "so many reads are not all under way at once: {} ms", view.took_ms);
    assert_eq!((view.partitions.len(), member(&view, "g_a").owned), (1000, 1000));
    one.shutdown().await;
}

#[actix_macros::test(system = "Paused")]
async fn the_view_uses_broker_metadata_and_kafka_offsets_when_configured() {
    let mut world = world(2);
    world.properties.extend([("bootstrap.servers", "broker-0:9092"), ("offsets.storage", "kafka")]);
    world.properties.push(("dual.commit.enabled", "false"));
    world.brokers.append(&key("orders", 0), &["a", "b", "c"]);
    let handle = world.member("a", 1).await;
    let mut stream = handle.streams("orders").remove(0);
    for _ in 0..3 {
        timeout(PATIENCE, stream.next()).await.expect("in time").unwrap().expect("a record");
    }
    assert!(handle.commit().await.unwrap().all().is_ok());
    let view = view_with(&handle, |view| partition(view, "orders", 0).committed_kafka == Some(2)).await;
    let first = partition(&view, "orders", 0);
    assert_eq!((first.committed_zookeeper, first.log_end, first.lag), (None, Some(3), Some(1)));
    assert!(partition(&view, "orders", 1).exists == Some(true) && view.errors.is_empty());
    handle.shutdown().await;
}

#[actix_macros::test(system = "Paused")]
async fn an_unavailable_log_end_is_omitted_and_reported() {
    let world = world(2);
    let handle = world.member("a", 1).await;
    view_with(&handle, |view| view.partitions.iter().all(|it| it.log_end == Some(0))).await;
    world.brokers.stop(1);
    sleep(Duration::from_secs(1)).await;
    let view = handle.group().await.unwrap();
    let ends: Vec<_> = view.partitions.iter().map(|it| it.log_end).collect();
    assert!(ends.contains(&None) && ends.contains(&Some(0)), "{ends:?}");
    assert!(view.errors.len() == 1 && view.errors[0].contains("orders-1"), "{:?}", view.errors);
    handle.shutdown().await;
}
