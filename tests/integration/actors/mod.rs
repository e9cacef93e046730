//! Single actors on real servers. A test starts servers of its own only to stop or reconfigure them.

/// Runs `$test` once per server version. The versions after the semicolon belong to the long run.
macro_rules! on_versions {
    ($test:ident: $($version:ident)+; $($long:ident)*) => {
        #[allow(non_snake_case, unused_imports, reason = "tests are named after either kind of version")]
        mod $test {
            mod version {
                pub use troupe_cluster::{KafkaVersion::*, ZooKeeperVersion::*};
            }
            $(#[actix::test] pub async fn $version() { super::$test(version::$version).await })*
            $(#[actix::test] #[ignore = "long run: more versions"] pub async fn $long() { super::$test(version::$long).await })*
        }
    };
}

/// Repeats tests on the ZooKeeper client for TLS and SASL. The tests after the semicolon belong to the long run.
macro_rules! also_secured {
    ($($test:ident $(::$version:ident)?)*; $($long:ident $(::$long_version:ident)?)*) => {
        #[cfg(feature = "zookeeper-secure")]
        mod secured {
            use crate::actors::support::secured;
            $(#[test] fn $test() { secured(super::$test $(::$version)?) })*
            $(#[test] #[ignore = "long run: more versions"] fn $long() { secured(super::$long $(::$long_version)?) })*
        }
    };
}

mod conformance;
mod dead_letters;
mod fetching;
mod member;
mod positions;
mod session;
#[path = "../../../actors/tests/support/mod.rs"]
mod support;

use std::sync::OnceLock;

use support::*;

/// Like [`Cluster::shared`], but with topic auto-creation, so that tests can show that we never trigger it.
fn auto_creating(version: KafkaVersion) -> &'static Cluster {
    static ALL: [OnceLock<Cluster>; KafkaVersion::ALL.len()] =
        [const { OnceLock::new() }; KafkaVersion::ALL.len()];
    // the conformance test needs a broker that is not the leader
    let cluster = Cluster::like_shared(version).brokers(if version == KafkaVersion::V3_9_1 { 2 } else { 1 });
    let cluster = cluster.broker_property("auto.create.topics.enable", "true");
    ALL[version as usize]
        .get_or_init(|| cluster.broker_property("zookeeper.session.timeout.ms", "30000").start().unwrap())
}

/// Two brokers whose sessions outlast the stalls of a loaded machine, so that only the test moves leaders.
fn two_brokers(version: KafkaVersion) -> troupe_cluster::ClusterBuilder {
    Cluster::builder().kafka(version).brokers(2).broker_property("zookeeper.session.timeout.ms", "10000")
}

/// Returns the connect string of a new, empty chroot in a shared ZooKeeper.
async fn chroot() -> String {
    static SERVERS: [OnceLock<Cluster>; 2] = [const { OnceLock::new() }; 2];
    static COUNT: AtomicUsize = AtomicUsize::new(0);
    let connect = SERVERS[usize::from(is_secured())].get_or_init(own_zookeeper).zookeeper_connect();
    let path = format!("/test-{}", COUNT.fetch_add(1, Ordering::Relaxed));
    let client = Client::open(&ZooKeeperAsync, &connect).await.client;
    client.create(&path, Vec::new(), NodeMode::Persistent).await.unwrap();
    client.end();
    connect + &path
}

/// Records for these offsets of each partition, with the values `<partition>:<offset>`.
fn numbered(partitions: i32, range: Range<i64>) -> impl Iterator<Item = ProduceRecord> {
    range.flat_map(move |number| {
        (0..partitions).map(move |partition| ProduceRecord {
            partition: Some(partition),
            key: None,
            value: format!("{partition}:{number}").into_bytes(),
        })
    })
}
