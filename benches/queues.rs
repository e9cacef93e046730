//! How evenly a share group divides slow jobs, what that costs quick ones, and how long `enqueue` takes while records expire.
//!
//! `cargo bench --bench queues` runs against a real broker for about four minutes, and prints Markdown tables. Results are
//! kept in `benches/RESULTS.md`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use futures_util::future::{join_all, try_join_all};
use kafka_troupe::{
    ConsumerConfig, ConsumerHandle, ConsumerSystem, Coordination, Outgoing, Producer, ProducerConfig, Record,
    Subscription,
};
use tokio::time::{interval, sleep};
use troupe_cluster::{Cluster, KafkaVersion, ProduceRecord};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

/// The values of `troupe.share.max.records` that are compared.
const LIMITS: [Option<u32>; 3] = [None, Some(500), Some(100_000)];

const WORKERS: u64 = 3;
const INSTANT_JOBS: usize = 1_000;
const SLOW_JOBS: usize = 45;
const SLOW_JOB: Duration = Duration::from_secs(1);

const BACKLOG: &str = "backlog";
const BACKLOG_RECORDS: u64 = 8_000_000;
const VALUE: [u8; 100] = [b'x'; 100];
const RATE_TIME: Duration = Duration::from_secs(3);

/// With `RECORDS_PER_MS`, this keeps 120,000 records waiting, as the default timeout does at 1,000 records/s.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(20);
const RECORDS_PER_MS: usize = 6;

fn main() -> Result {
    if !std::env::args().any(|argument| argument == "--bench") {
        println!("nothing to test: this is run by `cargo bench --bench queues`");
        return Ok(());
    }

    actix::System::new().block_on(async {
        compare_limits().await?;
        measure_expiry().await
    })
}

async fn compare_limits() -> Result {
    let cluster = Cluster::start(KafkaVersion::V4_4_0, 1)?;
    fill_backlog(&cluster).await?;
    // warms the broker up
    instant_rate(&cluster, "warm-up", Some(500)).await?;

    println!("| `troupe.share.max.records` | Slow jobs, of the ideal time | Instant jobs/s |\n|---|---|---|");
    for limit in LIMITS {
        let name = limit.map_or("default".to_owned(), |limit| limit.to_string());
        let ratio = slow_jobs_ratio(&cluster, &format!("uneven-{name}"), limit).await?;
        let rate = instant_rate(&cluster, &format!("rate-{name}"), limit).await?;

        println!("| {name} | {ratio:.2} | {rate:.0} |");
    }
    Ok(())
}

/// Writes the backlog in the batches that Java's producer makes by default.
async fn fill_backlog(cluster: &Cluster) -> Result {
    cluster.create_topic(BACKLOG, 8, 1)?;

    let config = ProducerConfig::builder().bootstrap_servers(cluster.bootstrap());
    let producer = Producer::start(config.property("troupe.output.batch.max.bytes", "16384")).await?;
    for _ in 0..BACKLOG_RECORDS {
        drop(producer.enqueue(Outgoing::to(BACKLOG).value(&VALUE[..])).await?);
    }
    Ok(producer.close(Duration::from_secs(60)).await?)
}

/// Starts a member with one place, which counts its finished jobs. A job with the value `slow` takes [`SLOW_JOB`].
async fn worker(
    cluster: &Cluster,
    topic: &str,
    group: &str,
    limit: Option<u32>,
    finished: &Arc<AtomicU64>,
) -> Result<ConsumerHandle> {
    let mut config = ConsumerConfig::builder()
        .bootstrap_servers(cluster.bootstrap())
        .group_id(group)
        .coordination(Coordination::Share);
    if let Some(limit) = limit {
        config = config.share_max_records(limit);
    }

    let finished = Arc::clone(finished);
    let jobs = Subscription::topic(topic).handle_async(async move |job: Record| {
        if job.value() == Some(b"slow") {
            sleep(SLOW_JOB).await;
        }
        finished.fetch_add(1, Relaxed);
        anyhow::Ok(())
    });
    Ok(ConsumerSystem::builder(config.build()?).subscription(jobs).start().await?)
}

async fn reached(finished: &AtomicU64, count: usize) {
    while finished.load(Relaxed) < count as u64 {
        sleep(Duration::from_millis(2)).await;
    }
}

/// Returns the time from the last instant job to the last slow one, as a multiple of the ideal time.
async fn slow_jobs_ratio(cluster: &Cluster, name: &str, limit: Option<u32>) -> Result<f64> {
    cluster.create_topic(name, 1, 1)?;
    cluster.set_group_config(name, &[("share.auto.offset.reset", "earliest")])?;

    let finished = Arc::default();
    let workers = try_join_all((0..WORKERS).map(|_| worker(cluster, name, name, limit, &finished))).await?;
    // each worker has its assignment by then
    sleep(Duration::from_secs(3)).await;

    let jobs = [vec!["instant"; INSTANT_JOBS], vec!["slow"; SLOW_JOBS]].concat();
    cluster.produce(name, jobs.into_iter().map(ProduceRecord::value))?;
    reached(&finished, INSTANT_JOBS).await;

    let began = Instant::now();
    reached(&finished, INSTANT_JOBS + SLOW_JOBS).await;
    let took = began.elapsed();

    join_all(workers.iter().map(ConsumerHandle::shutdown)).await;
    let ideal = SLOW_JOB.as_secs_f64() * SLOW_JOBS as f64 / WORKERS as f64;
    Ok(took.as_secs_f64() / ideal)
}

/// Returns the jobs per second that one member takes from the backlog.
async fn instant_rate(cluster: &Cluster, group: &str, limit: Option<u32>) -> Result<f64> {
    cluster.set_group_config(group, &[("share.auto.offset.reset", "earliest")])?;

    let finished = Arc::default();
    let member = worker(cluster, BACKLOG, group, limit, &finished).await?;
    reached(&finished, 1).await;
    sleep(RATE_TIME / 3).await;

    let before = finished.load(Relaxed);
    let began = Instant::now();
    sleep(RATE_TIME).await;
    let after = finished.load(Relaxed);
    let took = began.elapsed();

    member.shutdown().await;
    if after >= BACKLOG_RECORDS {
        return Err("the backlog is too short for this machine; raise BACKLOG_RECORDS".into());
    }
    Ok((after - before) as f64 / took.as_secs_f64())
}

/// Enqueues records while the broker hangs, and compares the calls just before the first expiry with those after it.
async fn measure_expiry() -> Result {
    let cluster = Cluster::builder().kafka(KafkaVersion::V4_4_0).zookeepers(0).proxied_brokers().start()?;
    cluster.create_topic("hung", 8, 1)?;

    let config = ProducerConfig::builder().bootstrap_servers(cluster.bootstrap());
    let timeout_ms = DELIVERY_TIMEOUT.as_millis().to_string();
    let producer = Producer::start(config.property("delivery.timeout.ms", &timeout_ms)).await?;
    producer.send(Outgoing::to("hung")).await?;
    cluster.broker(0).proxy().ok_or("the broker has no proxy")?.freeze();

    let before = enqueue_times(&producer, DELIVERY_TIMEOUT).await?;
    let during = enqueue_times(&producer, DELIVERY_TIMEOUT).await?;

    let status = producer.status();
    if status.not_stored + status.in_doubt < before.len() as u64 / 2 {
        return Err(format!("too few records have expired: {status:?}").into());
    }

    println!(
        "\n| A call of `enqueue`, µs | Mean | 99th percentile | 99.9th percentile | Longest |\n|---|---|---|---|---|"
    );
    for (title, times) in [("Before records expire", before), ("While they expire", during)] {
        let micros = |time: Duration| time.as_secs_f64() * 1e6;
        let at = |per_mille: usize| micros(times[(times.len() - 1) * per_mille / 1_000]);
        let mean = micros(times.iter().sum()) / times.len() as f64;

        println!("| {title} | {mean:.2} | {:.1} | {:.1} | {:.0} |", at(990), at(999), at(1_000));
    }
    Ok(())
}

/// Enqueues at a steady rate for `time`, and returns how long each call took, in ascending order.
async fn enqueue_times(producer: &Producer, time: Duration) -> Result<Vec<Duration>> {
    let mut ticks = interval(Duration::from_millis(1));
    let mut times = Vec::with_capacity(time.as_millis() as usize * RECORDS_PER_MS);

    for _ in 0..time.as_millis() {
        ticks.tick().await;

        for _ in 0..RECORDS_PER_MS {
            let began = Instant::now();
            let delivery = producer.enqueue(Outgoing::to("hung").value(&VALUE[..])).await?;
            times.push(began.elapsed());
            drop(delivery);
        }
    }

    times.sort();
    Ok(times)
}
