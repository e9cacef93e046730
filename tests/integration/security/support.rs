//! Members that are configured by the text of a client file.

use futures_util::{StreamExt, TryStreamExt};
use kafka_troupe::error::StartError;
use kafka_troupe::{ConsumerConfig, ConsumerHandle, ConsumerSystem, Subscription};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use troupe_cluster::{Cluster, PATIENCE, ProduceRecord, until_async};

/// The number of records that [`topic`] produces.
pub const RECORDS: usize = 100;
/// The check of the security settings gives up on a slower broker, so an attempt that takes this long is repeated.
pub const CHECK_LIMIT: Duration = Duration::from_millis(3500);

/// Values are long enough for a fetch response to span several TLS records.
fn values() -> impl Iterator<Item = String> {
    (0..RECORDS).map(|number| format!("{number:01000}"))
}

/// Creates a topic with one partition and [`RECORDS`] records, and returns its name.
pub fn topic<'a>(cluster: &Cluster, name: &'a str) -> &'a str {
    cluster.create_topic(name, 1, 1).unwrap();
    cluster.produce(name, values().map(ProduceRecord::value)).unwrap();
    name
}

/// Configures a member that reads from the beginning. The lines of `file` override all other settings.
pub fn config(cluster: &Cluster, group: &str, file: &str) -> ConsumerConfig {
    let zookeeper = cluster.zookeeper_connect();
    let text = format!(
        "zookeeper.connect={zookeeper}\nzookeeper.session.timeout.ms=30000\ngroup.id={group}\n\
         auto.offset.reset=smallest\n{file}"
    );
    ConsumerConfig::from_properties(&text).unwrap().config
}

/// Starts a member that pulls `topic`, in a new group unless `file` sets `group.id`.
pub async fn start(cluster: &Cluster, topic: &str, file: &str) -> Result<ConsumerHandle, StartError> {
    static GROUPS: AtomicUsize = AtomicUsize::new(0);
    let group = format!("{topic}-{}", GROUPS.fetch_add(1, Ordering::Relaxed));
    ConsumerSystem::builder(config(cluster, &group, file))
        .subscription(Subscription::topic(topic).pull())
        .start()
        .await
}

/// Asserts that a new member receives all records of a [`topic`].
pub async fn read_all(cluster: &Cluster, topic: &str, file: &str) {
    let member = start(cluster, topic, file).await.unwrap_or_else(|error| panic!("{error}\n{file}"));
    let texts = member.streams(topic).remove(0).take(RECORDS).map_ok(|record| record.text().to_string());
    let read = tokio::time::timeout(PATIENCE, texts.try_collect::<Vec<_>>()).await;
    assert!(read.expect(file).unwrap().into_iter().eq(values()), "{file}");
    member.shutdown().await;
}

/// Returns the error with which a member fails to start.
pub async fn refusal(cluster: &Cluster, file: &str) -> String {
    until_async("a refusal", async || {
        let begun = Instant::now();
        match start(cluster, "refused", file).await {
            Err(error) => Ok(error.to_string()),
            Ok(member) => {
                assert!(begun.elapsed() >= CHECK_LIMIT, "the member started with\n{file}");
                member.shutdown().await;
                Err(file)
            }
        }
    })
    .await
}
