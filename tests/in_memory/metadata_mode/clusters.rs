//! A group belongs to one Kafka cluster, and members refuse brokers of any other.

use kafka_troupe_actors::testkit::Generation;

use super::*;

const CLUSTER: &str = "/consumers/g/cluster";
const TOPIC_IDS: &str = "/consumers/g/topics/orders";

/// Runs a test with a stopped group at offset 5 of cluster `home`, and a cluster `away` with a topic of the same name.
fn two_clusters(test: impl AsyncFnOnce(World, World)) {
    by_bootstrap_servers(async |home| {
        let away =
            World { zookeeper: home.zookeeper.clone(), brokers: MemoryBrokers::new(2), bootstrap: true };
        // topic ids are counted per cluster
        away.brokers.create_topic("unrelated", 1);
        away.brokers.create_topic("orders", 1);
        away.produce("foreign");
        name(&home, "home");
        name(&away, "away");
        consume(&home, 5).await;
        assert_eq!(home.stored().as_deref(), Some("5"));
        test(home, away).await;
    });
}

fn name(world: &World, id: &str) {
    world.brokers.up().into_iter().for_each(|broker| world.brokers.set_cluster_id(broker, id));
}

/// Runs a member, which must receive exactly the `count` records that are produced for it.
async fn consume(world: &World, count: usize) {
    let (handle, mut stream) = world.pulling().await;
    for number in 0..count {
        let value = format!("{number} of {count}");
        world.produce(&value);
        assert_eq!(next(&mut stream).await, value);
    }
    stream.ack();
    handle.shutdown().await;
}

/// The data of the group's persistent nodes.
fn nodes(world: &World) -> [Option<Vec<u8>>; 3] {
    [CLUSTER, TOPIC_IDS, "/consumers/g/offsets/orders/0"].map(|path| Some(world.zookeeper.node(path)?.data))
}

/// Why a member does not start; it must not have changed the group.
async fn refusal(world: &World) -> String {
    let before = nodes(world);
    let Err(error) = world.builder("b").pull("orders", 1).start().await else { panic!("it started") };
    assert_eq!(nodes(world), before);
    assert!(error.to_string().contains("troupe groups set-cluster"), "{error}");
    error.to_string()
}

#[test]
fn a_member_of_another_cluster_does_not_start() {
    two_clusters(async |home, away| {
        let why = refusal(&away).await;
        assert!(why.contains("\"home\"") && why.contains("\"away\""), "{why}");
        // nor without bootstrap.servers, where the group's ZooKeeper is that of the other cluster
        away.brokers.register(&away.zookeeper);
        away.zookeeper.put("/cluster/id", br#"{"version":"1","id":"away"}"#);
        assert_eq!(refusal(&World { bootstrap: false, ..away }).await, why);
        consume(&home, 1).await;
    });
}

#[test]
fn a_group_without_a_cluster_id_is_not_taken_over_by_the_first_member_of_another_cluster() {
    two_clusters(async |home, away| {
        home.zookeeper.remove(CLUSTER);
        assert!(refusal(&away).await.contains("topic id"));
        // brokers before 2.8 leave no topic ids
        home.zookeeper.remove(TOPIC_IDS);
        assert!(refusal(&away).await.contains("offset 5"));
        (0..10).for_each(|_| away.produce("foreign"));
        home.brokers.register(&home.zookeeper);
        home.zookeeper.put("/cluster/id", br#"{"version":"1","id":"home"}"#);
        assert!(refusal(&away).await.contains("\"home\""));
        consume(&home, 1).await;
        assert_eq!(nodes(&home)[0].as_deref(), Some(&b"home"[..]));
    });
}

#[test]
fn a_group_without_a_cluster_id_resumes_and_records_only_a_cluster_that_has_its_topics() {
    two_clusters(async |home, away| {
        home.zookeeper.remove(CLUSTER);
        // the group is merely coordinated in the ZooKeeper of the other cluster
        away.brokers.register(&away.zookeeper);
        away.zookeeper.put("/cluster/id", br#"{"version":"1","id":"away"}"#);
        away.brokers.delete_topic("orders");
        let (handle, mut stream) = away.pulling().await;
        assert!(timeout(PATIENCE, stream.next()).await.is_err());
        handle.shutdown().await;
        away.brokers.create_topic("orders", 1);
        consume(&home, 1).await;
        assert_eq!(nodes(&home)[0].as_deref(), Some(&b"home"[..]));
    });
}

#[test]
fn a_group_without_any_ids_resumes_in_a_zookeeper_that_it_shares_with_another_cluster() {
    two_clusters(async |home, away| {
        home.brokers.up().into_iter().for_each(|it| home.brokers.set_generation(it, Generation::Kafka2_3));
        home.zookeeper.remove(CLUSTER);
        home.zookeeper.remove(TOPIC_IDS);
        away.brokers.register(&away.zookeeper);
        away.zookeeper.put("/cluster/id", br#"{"version":"1","id":"away"}"#);
        consume(&home, 1).await;
    });
}

#[test]
fn brokers_without_a_cluster_id_are_refused_where_the_group_contradicts_them() {
    two_clusters(async |_, away| {
        let old = World { brokers: MemoryBrokers::new(1), ..away };
        old.brokers.create_topic("unrelated", 1);
        old.brokers.create_topic("orders", 1);
        assert!(refusal(&old).await.contains("without a cluster id"));
    });
}

#[test]
fn another_cluster_that_answers_only_after_the_start_is_not_read() {
    two_clusters(async |_, away| {
        let before = nodes(&away);
        away.brokers.stop(0);
        let (handle, mut stream) = away.pulling().await;
        away.brokers.start(0);
        away.brokers.elect();
        assert!(timeout(PATIENCE, stream.next()).await.is_err());
        let status = handle.address().send(Metrics).await.expect("it runs");
        assert!(status.failing.contains("\"away\""), "{status:?}");
        handle.shutdown().await;
        assert_eq!(nodes(&away), before);
    });
}

#[test]
fn a_running_member_neither_fetches_from_nor_commits_to_another_cluster_and_recovers() {
    for bootstrap in [true, false] {
        on_paused_clock(async |world| {
            let world = World { bootstrap, ..world };
            name(&world, "home");
            world.zookeeper.put("/cluster/id", br#"{"version":"1","id":"home"}"#);
            let properties = [("offsets.storage", "kafka"), ("auto.offset.reset", "smallest")];
            let handle =
                world.builder_of("a", &properties).pull("orders", 1).start().await.expect("it starts");
            let mut stream = handle.streams("orders").remove(0);
            world.produce("one");
            assert_eq!(next(&mut stream).await, "one");
            name(&world, "away");
            world.produce("two");
            assert!(timeout(PATIENCE * 2, stream.next()).await.is_err());
            assert_eq!(world.brokers.stored_offset("g", &TopicPartition::new("orders", 0)), Some(0));
            let health = format!("{:?}", handle.health().await);
            assert!(health.contains("away") && health.contains("groups set-cluster"), "{health}");
            name(&world, "home");
            assert_eq!(next(&mut stream).await, "two");
            handle.shutdown().await;
        });
    }
}
