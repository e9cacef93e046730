//! The shared clusters, and the prelude of all tests.

mod kafka;
mod program;

pub use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::{Mutex, MutexGuard, OnceLock};

pub use serde_json::{Value, json};
pub use troupe_cluster::KafkaVersion::{self, *};
pub use troupe_cluster::{Cluster, JavaRecord, PATIENCE, Process, ProduceRecord, Signal, until};

pub use crate::support::Znodes;
pub use kafka::*;
pub use program::*;

/// The chroot of [`on_1_1_1`].
pub const CHROOT: &str = "/kafka/a";

macro_rules! clusters {
    ($($(#[$doc:meta])* $name:ident: $builder:expr;)+) => {$(
        $(#[$doc])*
        pub fn $name() -> &'static Cluster {
            static CLUSTER: OnceLock<Cluster> = OnceLock::new();
            CLUSTER.get_or_init(|| $builder.start().unwrap())
        }
    )+};
}

clusters! {
    on_0_8_2_2: builder(V0_8_2_2, "").brokers(2);
    on_0_10_2_2: builder(V0_10_2_2, "offsets.topic.num.partitions=50");
    /// The last release with the Scala consumer and its tools.
    on_1_1_1: builder(V1_1_1, "offsets.topic.num.partitions=50").chroot(CHROOT);
    /// The last release with ZooKeeper.
    on_3_9_1: builder(V3_9_1, "");
    /// Has an authorizer, and a second listener with SASL.
    secured: builder(V1_1_1, SECURED).listeners(["INSIDE", "OUTSIDE"]);
}

/// KRaft, with a ZooKeeper that Kafka does not use.
pub fn on_4_1_1() -> &'static Cluster {
    Cluster::shared(V4_1_1)
}

pub fn on_4_4_0() -> &'static Cluster {
    Cluster::shared(V4_4_0)
}

const SECURED: &str = "authorizer.class.name=kafka.security.auth.SimpleAclAuthorizer
    allow.everyone.if.no.acl.found=true
    listener.security.protocol.map=INSIDE:PLAINTEXT,OUTSIDE:SASL_PLAINTEXT
    sasl.enabled.mechanisms=PLAIN
    listener.name.outside.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required;";

fn builder(version: KafkaVersion, properties: &str) -> troupe_cluster::ClusterBuilder {
    // the long session keeps a shared broker registered on a loaded machine
    let builder = Cluster::builder().kafka(version).broker_property("zookeeper.session.timeout.ms", "30000");
    let properties = properties.lines().map(|line| line.trim().split_once('=').unwrap());
    properties.fold(builder, |builder, (key, value)| builder.broker_property(key, value))
}

/// Locks a cluster that has no `__consumer_offsets`, and whose broker is behind a proxy.
pub fn exclusive() -> (&'static Cluster, MutexGuard<'static, ()>) {
    clusters! { cluster: builder(V1_1_1, "").proxied_brokers(); }
    static LOCK: Mutex<()> = Mutex::new(());
    let lock = LOCK.lock().unwrap_or_else(|poisoned| {
        // a test that has failed may have left the proxy frozen
        cluster().broker(0).proxy().unwrap().heal();
        poisoned.into_inner()
    });
    (cluster(), lock)
}

#[track_caller]
pub fn assert_no_offsets_topic(cluster: &Cluster) {
    assert!(!cluster.client().topics().unwrap().contains(&"__consumer_offsets".to_owned()));
}

/// Runs `troupe` on the [`exclusive`] cluster, and calls `meanwhile` between its reads of ZooKeeper and the broker's
/// first response.
pub fn interleave(cluster: &Cluster, line: &str, meanwhile: impl FnOnce()) -> Ended {
    let (broker, zookeeper) = (cluster.broker(0).proxy().unwrap(), cluster.zookeeper_connect());
    until_eq(1, || broker.connections()); // only the controller is connected
    broker.freeze();
    let troupe = Troupe::start(&words(&format!("{line} --zookeeper {zookeeper}")));
    until("a connection to the broker", || broker.connections() > 1);
    meanwhile();
    broker.heal();
    troupe.end()
}

/// Declares a test of a scenario for each cluster. The clusters after `; long` are left to the long run.
macro_rules! test_on {
    ($scenario:ident: $($cluster:ident)+ $(; long $($long:ident)+)?) => {
        mod $scenario {
            $(#[test] fn $cluster() { super::$scenario($crate::tools::support::$cluster()); })*
            $($(#[test] #[ignore = "long run: more versions"] fn $long() { super::$scenario($crate::tools::support::$long()); })+)?
        }
    };
}
pub(crate) use test_on;

pub fn version_of(cluster: &Cluster) -> KafkaVersion {
    cluster.oldest().unwrap()
}

/// Creates a topic, and spreads the values `record 0`, `record 1` and so on evenly over its partitions.
pub fn topic(cluster: &Cluster, name: &str, partitions: i32, records: usize) {
    cluster.create_topic(name, partitions, 1).unwrap();
    cluster.produce(name, (0..records).map(|n| format!("record {n}").into())).unwrap();
}

/// Writes a file in the cluster's folder, and returns its path.
pub fn write_file(cluster: &Cluster, name: &str, text: &str) -> String {
    let path = cluster.folder().join(name);
    std::fs::write(&path, text).unwrap();
    path.display().to_string()
}

/// A local address that is reserved for this process and refuses connections.
pub fn closed_port() -> String {
    format!("127.0.0.1:{}", troupe_cluster::free_port().unwrap())
}

/// Flags for a ZooKeeper that refuses connections, with a short timeout.
pub fn closed_zookeeper(address: &str) -> String {
    let file = write_file(on_1_1_1(), address, "zookeeper.connection.timeout.ms=500");
    format!("--zookeeper {address} --command-config {file}")
}

#[track_caller]
pub fn until_eq<T: Debug + PartialEq>(expected: T, mut poll: impl FnMut() -> T) {
    until(&format!("{expected:?}"), || match poll() {
        seen if seen == expected => Ok(()),
        seen => Err(format!("{seen:?}")),
    });
}

pub fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

pub fn sorted(mut lines: Vec<String>) -> Vec<String> {
    lines.sort_unstable();
    lines
}
