//! A compacted topic, and the tables, jobs and caches that must have read all of it.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use kafka_troupe::decoder::Utf8;
use kafka_troupe::testkit::Run;
use kafka_troupe::testkit::internals::Chance;
use kafka_troupe::{HandlerError, Subscribed, Subscription, Table};
use kafka_troupe_proto::TopicPartition;
use tokio::time::{sleep, timeout};

use super::PATIENCE;
use super::scene::Scene;

const TOPIC: &str = "prices";
const EMPTY_TOPIC: &str = "empty";
const PARTITIONS: usize = 12;
/// The size of the record with which each partition begins.
const FIRST_RECORD_BYTES: usize = 7_000;

pub fn add(run: &Run, scene: &Rc<Scene>) {
    scene.brokers().set_cleanup_policy(TOPIC, "compact");
    scene.add_partitions(TOPIC, PARTITIONS);
    for partition in 0..PARTITIONS as i32 {
        write(scene, &TopicPartition::new(TOPIC, partition), &".".repeat(FIRST_RECORD_BYTES));
    }

    scene.repeat(run, "price", Duration::from_millis(700), async |scene, chance| {
        write(scene, &scene.any_partition(TOPIC, &chance), "1");
    });
    scene.repeat(run, "growth", Duration::from_secs(20), async |scene, _| grow(scene));
    scene.repeat(run, "cleaner", Duration::from_secs(20), async |scene, chance| leave_gap(scene, &chance));

    scene.repeat(run, "table", Duration::from_secs(12), async |scene, chance| {
        judge(scene, "table", use_table(scene, &chance)).await;
    });
    scene.repeat(run, "job", Duration::from_secs(12), async |scene, _| {
        judge(scene, "job", run_job(scene)).await;
    });

    scene.add_partitions(EMPTY_TOPIC, 1);
    scene.repeat(run, "cache", Duration::from_secs(20), async |scene, _| {
        judge(scene, "cache", fill_cache(scene)).await;
    });
}

/// Writes the next key. The keys are the numbers from 1 on.
fn write(scene: &Scene, partition: &TopicPartition, value: &str) {
    let key = scene.note("prices", format_args!("{partition} gets a price"));
    scene.brokers().append_keyed(partition, &[(Some(&key.to_string()), value)]);
}

fn grow(scene: &Scene) {
    let added = TopicPartition::new(TOPIC, scene.partition_count(TOPIC) as i32);

    scene.note("new partitions", format_args!("{added} is created"));
    scene.add_partitions(TOPIC, 1);
    write(scene, &added, "1");
}

/// Makes a log end in an offset that has no batch.
fn leave_gap(scene: &Scene, chance: &Chance) {
    let partition = scene.any_partition(TOPIC, chance);
    let end = scene.brokers().append_keyed(&partition, &[(Some("removed"), "")]);

    scene.note("gaps", format_args!("{partition} ends in a gap before {end}"));
    scene.brokers().clean(&partition, [end - 1]);
}

async fn judge(scene: &Scene, reader: &str, reading: impl Future<Output = Result<(), String>>) {
    match timeout(PATIENCE, reading).await {
        Ok(Ok(())) => {}
        Ok(Err(violation)) => scene.violated(violation),
        Err(_) => scene.violated(format!("endless {reader}: it has waited for {PATIENCE:?}")),
    }
}

/// Starts a table, and later lets it catch up.
async fn use_table(scene: &Scene, chance: &Chance) -> Result<(), String> {
    let failed = |error| format!("failed table: {error}");
    // The name is also the client id, so each table has its own quota.
    let name = format!("table-{}", scene.note("tables", format_args!("a table starts")));
    let config = scene.cluster.config(&name).build().expect("the configuration is valid");

    let written = scene.count("prices");
    let builder = scene.cluster.table(Table::builder(config, TOPIC, (Utf8, Utf8)));
    let table: Table<String, String> = builder.start().await.map_err(failed)?;
    let has_key = |key: &str| table.get(key).is_ok_and(|price| price.is_some());

    scene.note("loaded tables", format_args!("a table has started"));
    check_keys("incomplete table", written, has_key)?;
    sleep(chance.millis(0, 10_000)).await;

    let written = scene.count("prices");
    table.caught_up().await.map_err(failed)?;
    check_keys("stale table", written, has_key)
}

/// Reads the topic to its end in a new group.
async fn run_job(scene: &Scene) -> Result<(), String> {
    let number = scene.note("jobs", format_args!("a job starts"));
    let config = scene.cluster.config(&format!("job-{number}")).build().expect("the configuration is valid");

    let keys = HandledKeys::default();
    let written = scene.count("prices");
    let spawned = scene.cluster.builder(config).subscription(keys.subscribe(TOPIC)).spawn().await;
    let member = spawned.map_err(|error| format!("failed job: {error}"))?;
    member.run_to_end().await.map_err(|error| format!("failed job: {error}"))?;

    check_keys("early end of a job", written, |key| keys.contains(key))
}

/// Adds the topic to a member that has just started, so that its assignment is the group's second.
async fn fill_cache(scene: &Scene) -> Result<(), String> {
    let number = scene.note("caches", format_args!("a cache starts"));
    let config =
        scene.cluster.config(&format!("cache-{number}")).build().expect("the configuration is valid");

    let keys = HandledKeys::default();
    let written = scene.count("prices");
    let spawned = scene.cluster.builder(config).subscription(keys.subscribe(EMPTY_TOPIC)).spawn().await;
    let member = spawned.map_err(|error| format!("failed cache: {error}"))?;

    let added = member.subscribe().subscription(keys.subscribe(TOPIC)).spawn().await;
    added.map_err(|error| format!("failed cache: {error}"))?;
    member.caught_up().await.map_err(|error| format!("failed cache: {error}"))?;

    let outcome = check_keys("incomplete cache", written, |key| keys.contains(key));
    member.shutdown().await;
    outcome
}

#[derive(Clone, Default)]
struct HandledKeys(Arc<Mutex<BTreeSet<Vec<u8>>>>);

impl HandledKeys {
    fn subscribe(&self, topic: &str) -> Subscribed {
        let keys = self.clone();

        Subscription::topic(topic).handle_async(async move |record| {
            keys.0.lock().unwrap_or_else(PoisonError::into_inner).extend(record.key().map(<[u8]>::to_vec));
            Ok::<_, HandlerError>(())
        })
    }

    fn contains(&self, key: &str) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).contains(key.as_bytes())
    }
}

fn check_keys(check: &str, written: u64, has_key: impl Fn(&str) -> bool) -> Result<(), String> {
    let missing = Vec::from_iter((1..=written).filter(|key| !has_key(&key.to_string())));
    if missing.is_empty() { Ok(()) } else { Err(format!("{check}: of {written} keys, it lacks {missing:?}")) }
}
