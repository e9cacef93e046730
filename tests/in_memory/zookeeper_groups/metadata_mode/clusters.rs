//! A group belongs to one Kafka cluster, and members refuse brokers of any other.

use kafka_troupe::testkit::MemoryBrokers;

use super::*;

const CLUSTER: &str = "/consumers/g/cluster";
const TOPIC_IDS: &str = "/consumers/g/topics/orders";

/// Runs a test with a stopped group at offset 5 of cluster `home`, and a cluster `away` with a topic of the same name.
fn two_clusters(test: impl AsyncFnOnce(&TestCluster, &MemoryBrokers)) {
    run_on_kraft(async |home| {
        let away = &MemoryBrokers::new(2);
        // topic ids are counted per cluster
        away.create_topic("unrelated", 1);
        away.create_topic("orders", 1);
        away.append(&orders(0), &["foreign"]);
        name(home.brokers(), "home");
        name(away, "away");
        consume(home, 5).await;
        assert_eq!(committed(home, 0), Some(5));
        test(home, away).await;
    });
}

fn name(brokers: &MemoryBrokers, id: &str) {
    brokers.up().into_iter().for_each(|broker| brokers.set_cluster_id(broker, id));
}

/// A member of the group in `home` that connects to other brokers.
fn stray(home: &TestCluster, brokers: &MemoryBrokers) -> Builder {
    builder(home, "b", &[]).in_memory(brokers.clone())
}

/// Runs a member, which must receive exactly the `count` records that are produced for it.
async fn consume(cluster: &TestCluster, count: usize) {
    let (handle, mut stream) = pull(cluster, &[]).await;
    for number in 0..count {
        let value = format!("{number} of {count}");
        produce(cluster, &[&value]);
        assert_eq!(next(&mut stream).await, value);
    }
    stream.ack();
    handle.shutdown().await;
}

/// The data of the group's persistent nodes.
fn nodes(cluster: &TestCluster) -> [Option<Vec<u8>>; 3] {
    [CLUSTER, TOPIC_IDS, "/consumers/g/offsets/orders/0"]
        .map(|path| Some(cluster.zookeeper().node(path)?.data))
}

/// Why a member does not start; it must not have changed the group.
async fn refusal(cluster: &TestCluster, member: Builder) -> String {
    let before = nodes(cluster);
    let Err(error) = member.subscription(Subscription::topic("orders").pull()).start().await else {
        panic!("it started")
    };
    assert_eq!(nodes(cluster), before);
    assert!(error.to_string().contains("troupe groups set-cluster"), "{error}");
    error.to_string()
}

#[test]
fn a_member_of_another_cluster_does_not_start() {
    two_clusters(async |home, away| {
        let why = refusal(home, stray(home, away)).await;
        assert!(why.contains("\"home\"") && why.contains("\"away\""), "{why}");
        // nor without bootstrap.servers, where the group's ZooKeeper is that of the other cluster
        away.register(home.zookeeper());
        home.zookeeper().put("/cluster/id", br#"{"version":"1","id":"away"}"#);
        let config = kafka_troupe::ConsumerConfig::builder().zookeeper_connect("zk").group_id("g");
        let member = home.builder(config.build().unwrap()).in_memory(away.clone());
        assert_eq!(refusal(home, member).await, why);
        consume(home, 1).await;
    });
}

#[test]
fn a_group_without_a_cluster_id_is_not_taken_over_by_another_cluster() {
    two_clusters(async |home, away| {
        home.zookeeper().remove(CLUSTER);
        assert!(refusal(home, stray(home, away)).await.contains("topic id"));
        // brokers before 2.8 leave no topic ids
        home.zookeeper().remove(TOPIC_IDS);
        assert!(refusal(home, stray(home, away)).await.contains("offset 5"));
        away.append(&orders(0), &["foreign"; 10]);
        home.brokers().register(home.zookeeper());
        home.zookeeper().put("/cluster/id", br#"{"version":"1","id":"home"}"#);
        assert!(refusal(home, stray(home, away)).await.contains("\"home\""));
        consume(home, 1).await;
        assert_eq!(nodes(home)[0].as_deref(), Some(&b"home"[..]));
    });
}

#[test]
fn a_group_without_a_cluster_id_adopts_only_a_cluster_that_has_its_topics() {
    two_clusters(async |home, away| {
        home.zookeeper().remove(CLUSTER);
        // the group is merely coordinated in the ZooKeeper of the other cluster
        away.register(home.zookeeper());
        home.zookeeper().put("/cluster/id", br#"{"version":"1","id":"away"}"#);
        away.delete_topic("orders");
        let (handle, mut stream) = pull_from(stray(home, away), "orders").await;
        assert!(timeout(PATIENCE, stream.next()).await.is_err());
        handle.shutdown().await;
        away.create_topic("orders", 1);
        consume(home, 1).await;
        assert_eq!(nodes(home)[0].as_deref(), Some(&b"home"[..]));
    });
}

#[test]
fn a_group_without_any_ids_resumes_in_a_zookeeper_shared_with_another_cluster() {
    two_clusters(async |home, away| {
        home.brokers()
            .up()
            .into_iter()
            .for_each(|it| home.brokers().set_generation(it, Generation::Kafka2_3));
        home.zookeeper().remove(CLUSTER);
        home.zookeeper().remove(TOPIC_IDS);
        away.register(home.zookeeper());
        home.zookeeper().put("/cluster/id", br#"{"version":"1","id":"away"}"#);
        consume(home, 1).await;
    });
}

#[test]
fn brokers_without_a_cluster_id_are_refused_where_the_group_contradicts_them() {
    two_clusters(async |home, _| {
        let old = MemoryBrokers::new(1);
        old.create_topic("unrelated", 1);
        old.create_topic("orders", 1);
        assert!(refusal(home, stray(home, &old)).await.contains("without a cluster id"));
    });
}

#[test]
fn another_cluster_that_answers_only_after_the_start_is_not_read() {
    two_clusters(async |home, away| {
        let before = nodes(home);
        away.stop(0);
        let (handle, mut stream) = pull_from(stray(home, away), "orders").await;
        away.start(0);
        away.elect();
        assert!(timeout(PATIENCE, stream.next()).await.is_err());
        let status = handle.status().await.unwrap();
        assert!(status.failing.contains("\"away\""), "{status:?}");
        handle.shutdown().await;
        assert_eq!(nodes(home), before);
    });
}

#[test]
fn a_running_member_refuses_another_cluster_and_recovers() {
    for bootstrap in [true, false] {
        run(async |cluster| {
            name(cluster.brokers(), "home");
            cluster.zookeeper().put("/cluster/id", br#"{"version":"1","id":"home"}"#);
            let properties = [&[("offsets.storage", "kafka")], discovery(bootstrap)].concat();
            let (handle, mut stream) = pull(cluster, &properties).await;
            assert_delivered(cluster, &mut stream, "one").await;
            name(cluster.brokers(), "away");
            produce(cluster, &["two"]);
            assert!(timeout(secs(70), stream.next()).await.is_err());
            assert_eq!(cluster.brokers().stored_offset("g", &orders(0)), Some(0));
            let health = format!("{:?}", handle.health().await);
            assert!(health.contains("away") && health.contains("groups set-cluster"), "{health}");
            name(cluster.brokers(), "home");
            assert_eq!(next(&mut stream).await, "two");
            handle.shutdown().await;
        });
    }
}
