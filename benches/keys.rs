//! How well `InFlight::by_key` and `by_partition` use their places when calls are slow, and what a hot key costs the other keys.
//!
//! `cargo bench --bench keys` runs a whole member with default settings against a real broker, for about 90 s. It prints
//! Markdown tables. Results are kept in `benches/RESULTS.md`.

#[path = "consume/link.rs"]
mod link;
#[path = "consume/produce_request.rs"]
mod produce_request;

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use clap::Parser;
use kafka_troupe::{ConsumerConfig, ConsumerHandle, ConsumerSystem, InFlight, Record, Subscription};
use kafka_troupe_proto::kafka::records::{NewRecord, RecordBatchWriter};
use link::Link;
use produce_request::{VERSION, confirm, send};
use tokio::time::sleep;
use troupe_cluster::{Cluster, KafkaVersion, ProduceRecord};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const CALL: Duration = Duration::from_millis(50);
const WARM_UP: Duration = Duration::from_millis(500);

/// A topic, and the handlers that read it. The last of them is the fastest.
struct Backlog {
    partitions: i32,
    value_bytes: usize,
    handlers: &'static [SlowHandler],
}

#[derive(Clone, Copy)]
struct SlowHandler {
    limit: InFlight,
    call: Duration,
}

const BACKLOGS: [Backlog; 3] = [
    Backlog {
        partitions: 8,
        value_bytes: 100,
        handlers: &[by_key(16), by_key(256), by_key(2_048), by_key(10_000)],
    },
    Backlog { partitions: 1, value_bytes: 1_000, handlers: &[by_key(2_048)] },
    Backlog {
        partitions: 64,
        value_bytes: 1_000,
        handlers: &[SlowHandler { limit: InFlight::by_partition(64), call: Duration::from_millis(10) }],
    },
];

const fn by_key(calls: usize) -> SlowHandler {
    SlowHandler { limit: InFlight::by_key(calls), call: CALL }
}

#[derive(Parser)]
struct Arguments {
    /// How long each rate is measured, in ms; waits are measured five times as long
    #[arg(long, default_value_t = 4_000)]
    millis: u64,
    /// What `cargo bench` adds
    #[arg(long, hide = true)]
    bench: bool,
}

fn main() -> Result {
    if !std::env::args().any(|argument| argument == "--bench") {
        println!("nothing to test: this is run by `cargo bench --bench keys`");
        return Ok(());
    }
    let time = Duration::from_millis(Arguments::parse().millis);
    let cluster = Cluster::start(KafkaVersion::V3_9_1, 1)?;
    let system = actix::System::new();
    println!(
        "| Partitions | Value bytes | Order | Calls | ms | Records/s | Of the ideal rate | Of the timer's rate |"
    );
    println!("|---|---|---|---|---|---|---|---|");
    for Backlog { partitions, value_bytes, handlers } in BACKLOGS {
        let topic = format!("backlog-{partitions}");
        let needed = handlers[handlers.len() - 1].ideal_rate() * (time + WARM_UP * 4).as_secs_f64();
        cluster.create_topic(&topic, partitions, 1)?;
        let record = |key: u64| ProduceRecord {
            key: Some(key.to_string().into()),
            ..ProduceRecord::value(vec![b'x'; value_bytes])
        };
        cluster.produce(&topic, (0..needed as u64).map(record))?;

        for &handler in handlers {
            let rate = system.block_on(rate(&cluster, &topic, handler, time))?;
            let of_ideal = 100.0 * rate / handler.ideal_rate();
            let of_timer = 100.0 * rate / system.block_on(handler.rate_of_timer());

            let order = if handler.limit.is_by_key() { "key" } else { "partition" };
            let (calls, millis) = (handler.limit.most(), handler.call.as_millis());
            println!(
                "| {partitions} | {value_bytes} | {order} | {calls} | {millis} | {rate:.0} | {of_ideal:.1}% | {of_timer:.1}% |"
            );
        }
    }
    println!("\n| Wait of the other keys, ms | Median | 99th percentile | Longest |\n|---|---|---|---|");
    for (title, is_hot) in [("No hot key", false), ("One key has 5% of 2,000 records/s", true)] {
        let waits = system.block_on(waits(&cluster, is_hot, time * 5))?;
        let at = |percent: usize| waits[(waits.len() - 1) * percent / 100].as_secs_f64() * 1e3;
        println!("| {title} | {:.1} | {:.1} | {:.1} |", at(50), at(99), at(100));
    }
    Ok(())
}

impl SlowHandler {
    fn ideal_rate(self) -> f64 {
        self.limit.most() as f64 / self.call.as_secs_f64()
    }

    /// The rate if each call took as long as tokio's `sleep` does in a plain loop. The timer rounds up to a millisecond.
    async fn rate_of_timer(self) -> f64 {
        const SLEEPS: u32 = 20;

        let began = Instant::now();
        for _ in 0..SLEEPS {
            sleep(self.call).await;
        }
        self.limit.most() as f64 / (began.elapsed() / SLEEPS).as_secs_f64()
    }
}

/// Starts a member of a new group, whose handler passes each record to `begin` and then sleeps.
async fn member(
    cluster: &Cluster,
    topic: &str,
    handler: SlowHandler,
    begin: impl Fn(&Record) + Send + Sync + 'static,
) -> Result<ConsumerHandle> {
    let config = ConsumerConfig::builder()
        .zookeeper_connect(cluster.zookeeper_connect())
        .group_id(format!("{topic}-{}", handler.limit.most()))
        .property("auto.offset.reset", "smallest");
    let subscription = Subscription::topic(topic).in_flight(handler.limit);
    let subscribed = subscription.handle_async(async move |record| {
        begin(&record);
        sleep(handler.call).await;
        anyhow::Ok(())
    });
    Ok(ConsumerSystem::builder(config.build()?).subscription(subscribed).start().await?)
}

/// The calls per second on a backlog.
async fn rate(cluster: &Cluster, topic: &str, handler: SlowHandler, time: Duration) -> Result<f64> {
    let begun = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&begun);
    let member = member(cluster, topic, handler, move |_| _ = counter.fetch_add(1, Relaxed)).await?;
    let started = Instant::now();
    while begun.load(Relaxed) == 0 {
        assert!(started.elapsed().as_secs() < 30, "no record of {topic} has arrived");
        sleep(CALL / 10).await;
    }
    // calls start in waves, so both readings are taken between two waves as far as possible
    sleep(WARM_UP + handler.call / 2).await;
    let (before, began) = (begun.load(Relaxed), Instant::now());
    sleep(time).await;
    let rate = (begun.load(Relaxed) - before) as f64 / began.elapsed().as_secs_f64();
    member.shutdown().await;
    Ok(rate)
}

/// Produces 2,000 records a second to four partitions. Returns, in ascending order, how long each record that is not of
/// the hot key took from its producer to its call.
async fn waits(cluster: &Cluster, is_hot: bool, time: Duration) -> Result<Vec<Duration>> {
    const TICK: Duration = Duration::from_millis(10);
    let (topic, epoch) = (format!("hot-{is_hot}"), Instant::now());
    cluster.create_topic(&topic, 4, 1)?;
    // a broker lists itself as the leader before it accepts records
    cluster.log_end_offsets(&topic)?;
    let waits = Arc::new(Mutex::new(Vec::new()));
    let noted = Arc::clone(&waits);
    let note = move |record: &Record| {
        if record.key() != Some(b"hot") {
            let sent = Duration::from_micros(record.text().parse().expect("the value is a time"));
            noted.lock().expect("no call panics").push(epoch.elapsed() - sent);
        }
    };
    let member = member(cluster, &topic, by_key(256), note).await?;
    sleep(WARM_UP).await;
    let (mut link, began, mut others) = (Link::connect(cluster.broker(0).port())?, Instant::now(), 0);
    for tick in 0..time.div_duration_f64(TICK) as u32 {
        sleep((TICK * tick).saturating_sub(began.elapsed())).await;
        let (sent, mut batches) = (epoch.elapsed().as_micros().to_string(), Vec::new());
        for partition in 0..4 {
            let mut writer = RecordBatchWriter::new(0);
            for number in 0..5 {
                let key = if is_hot && (partition, number) == (0, 0) {
                    "hot".to_owned()
                } else {
                    format!("{tick}.{number}")
                };
                others += usize::from(key != "hot");
                writer.push(&NewRecord {
                    key: Some(key.as_bytes()),
                    value: Some(sent.as_bytes()),
                    timestamp: -1,
                    ..NewRecord::default()
                });
            }
            batches.push((partition, writer.finish()?));
        }
        send(&mut link, &topic, batches, VERSION)?;
        confirm(&mut link, VERSION)?;
    }
    let took = began.elapsed();
    if took > time.mul_f64(1.05) {
        eprintln!("the producer fell behind: it took {took:.1?} instead of {time:?}");
    }
    while waits.lock().expect("no call panics").len() < others {
        assert!(began.elapsed() < time * 4 + CALL * 100, "the other keys are far behind");
        sleep(CALL).await;
    }
    member.shutdown().await;
    let mut waits = std::mem::take(&mut *waits.lock().expect("no call panics"));
    waits.sort_unstable();
    Ok(waits)
}
