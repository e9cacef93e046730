//! The admin clients.

mod deleting;
mod kafka;
mod offsets;
mod viewing;

use kafka_troupe_proto::zk::broker::SecurityProtocol;

use super::*;

const PATIENCE: Duration = Duration::from_secs(30);

async fn admin(zookeeper: &MemoryZooKeeper) -> ZooKeeperAdmin {
    let servers = "memory".parse().expect("a connect string");
    ZooKeeperAdmin::over(zookeeper, servers, PATIENCE).await.unwrap()
}

#[actix_macros::test(system = "Paused")]
async fn a_missing_chroot_is_reported_and_not_created() {
    let zookeeper = MemoryZooKeeper::default();
    let servers = "memory/nowhere".parse().expect("a connect string");
    let refused = ZooKeeperAdmin::over(&zookeeper, servers, PATIENCE).await.map(drop).unwrap_err();
    assert!(refused.to_string().contains("the chroot /nowhere does not exist"), "{refused}");
    assert!(zookeeper.children("/").is_empty());
}

#[actix_macros::test(system = "Paused")]
async fn groups_and_members_are_listed_in_order() {
    let zookeeper = MemoryZooKeeper::default();
    let admin = admin(&zookeeper).await;
    assert_eq!(admin.groups().await.unwrap(), Vec::<String>::new());
    for node in ["b/ids/m2", "b/ids/m1", "a/offsets", "b c"] {
        zookeeper.put(&format!("/consumers/{node}"), b"");
    }
    assert_eq!(admin.groups().await.unwrap(), ["a", "b", "b c"]);
    assert_eq!(admin.members("b").await.unwrap(), ["m1", "m2"]);
    assert_eq!(admin.members("a").await.unwrap(), Vec::<String>::new());
    assert!(admin.group_exists("b c").await.unwrap() && !admin.group_exists("c").await.unwrap());
    admin.close().await;
    assert!(zookeeper.sessions().is_empty(), "the session is closed");
}

#[actix_macros::test(system = "Paused")]
async fn a_name_that_resolves_to_another_node_is_rejected() {
    let zookeeper = MemoryZooKeeper::default();
    zookeeper.put("/consumers/a/offsets/t/0", b"1");
    let admin = admin(&zookeeper).await;
    for group in ["a/offsets", "..", ".", "", "a\n"] {
        let refused = admin.delete_group(group).await.unwrap_err();
        assert!(matches!(refused, AdminError::Name { what: "group", .. }), "{refused}");
    }
    let refused = admin.put_offset("a", &key("t/0", 0), 1).await.unwrap_err();
    assert!(matches!(refused, AdminError::Name { what: "topic", .. }), "{refused}");
    assert!(zookeeper.node("/consumers/a/offsets/t/0").is_some());
}

#[actix_macros::test(system = "Paused")]
async fn an_unusable_broker_is_skipped_with_a_warning() {
    let zookeeper = MemoryZooKeeper::default();
    let admin = admin(&zookeeper).await;
    let none = admin.brokers(SecurityProtocol::Plaintext).await.unwrap_err();
    assert!(none.to_string().contains("none is registered in /brokers/ids"), "{none}");
    zookeeper
        .put("/brokers/ids/2", br#"{"version":4,"host":null,"port":-1,"endpoints":["SASL_SSL://two:9093"]}"#);
    zookeeper.put("/brokers/ids/1", b"creator:host:9092");
    let none = admin.brokers(SecurityProtocol::Plaintext).await.unwrap_err();
    assert!(none.to_string().contains("it offers SASL_SSL://two:9093"), "{none}");
    assert!(none.to_string().contains("/brokers/ids/1 cannot be read"), "{none}");
    zookeeper.put("/brokers/ids/10", br#"{"version":4,"endpoints":["PLAINTEXT://[2001:db8::1]:9092"]}"#);
    let (brokers, warnings) = admin.brokers(SecurityProtocol::Plaintext).await.unwrap();
    let [broker] = &brokers[..] else { panic!("{brokers:?}") };
    assert_eq!((broker.id, broker.host.as_str(), broker.port), (10, "2001:db8::1", 9092));
    assert_eq!(warnings.len(), 2, "{warnings:?}");
}

#[actix_macros::test(system = "Paused")]
async fn partitions_are_listed_in_order() {
    let zookeeper = MemoryZooKeeper::default();
    zookeeper.put("/brokers/topics/t", br#"{"version":1,"partitions":{"10":[0],"2":[0]}}"#);
    zookeeper.put("/brokers/topics/bad", b"{");
    let admin = admin(&zookeeper).await;
    assert_eq!(admin.partitions("t").await.unwrap(), Some(vec![2, 10]));
    assert_eq!(admin.partitions("none").await.unwrap(), None);
    let bad = admin.partitions("bad").await.unwrap_err();
    assert!(bad.to_string().contains("/brokers/topics/bad"), "{bad}");
}

#[actix_macros::test(system = "Paused")]
async fn without_a_registered_broker_the_advice_is_not_about_the_protocol() {
    let zookeeper = MemoryZooKeeper::default();
    let admin = admin(&zookeeper).await;

    let error = admin.brokers(SecurityProtocol::Plaintext).await.unwrap_err().to_string();
    assert!(error.contains("start a broker") && !error.contains("security.protocol"), "{error}");

    zookeeper.put("/brokers/ids/1", br#"{"version":4,"endpoints":["SASL_SSL://one:9093"]}"#);
    let error = admin.brokers(SecurityProtocol::Plaintext).await.unwrap_err().to_string();
    assert!(error.ends_with("check security.protocol"), "{error}");
}
