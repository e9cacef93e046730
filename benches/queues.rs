//! How evenly a share group divides slow jobs among quick ones, and how long `enqueue` takes while records expire.
//!
//! `cargo bench --bench queues` runs against a real broker for about twelve minutes, and prints Markdown tables. Results are
//! kept in `benches/RESULTS.md`.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use futures_util::future::{join_all, try_join_all};
use kafka_troupe::config::{Coordination, ProducerConfigBuilder};
use kafka_troupe::producer::{Outgoing, Producer};
use kafka_troupe::{ConsumerConfig, ConsumerHandle, ConsumerSystem, Record, Subscription};
use tokio::time::{interval, sleep};
use troupe_cluster::{Cluster, KafkaVersion};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

/// The values of `troupe.share.max.records` that are compared. The default begins at 8.
const LIMITS: [Option<u32>; 3] = [None, Some(8), Some(100_000)];
const WORKERS: usize = 3;

/// The runs of the queue whose result depends on which member fetches first.
const REPEATS: usize = 10;
/// Those runs overlap, because they mostly sleep. They begin this far apart, so that their quick jobs do not.
const STAGGER: Duration = Duration::from_secs(12);

const VALUE: [u8; 100] = [b'x'; 100];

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

/// The jobs of a topic.
struct Queue {
    title: &'static str,
    /// The seconds that each job takes, by partition.
    partitions: Vec<Vec<u8>>,
}

impl Queue {
    fn slow_after_instant(title: &'static str, instant: usize) -> Self {
        Self { title, partitions: vec![[vec![0; instant], vec![1; 45]].concat()] }
    }

    fn rare_slow_jobs() -> Self {
        let mut jobs = vec![0; 100_000];
        jobs[..50].fill(2);
        fastrand::Rng::with_seed(1).shuffle(&mut jobs);

        Self { title: "100,000 jobs, of which 50 at random take 2 s", partitions: vec![jobs] }
    }

    /// Has the slow jobs in the middle of one partition, so that the members are quick when they meet them.
    fn slow_beside_instant() -> Self {
        let mut partitions = vec![vec![0; 200_000]; 8];
        partitions[0].splice(100_000..100_000, [1; 300]);

        Self { title: "300 of 1 s, beside 1.6 million instant jobs", partitions }
    }

    fn jobs(&self) -> usize {
        self.partitions.iter().map(Vec::len).sum()
    }

    /// The seconds that the workers need if they divide the slow jobs evenly.
    fn ideal_seconds(&self) -> f64 {
        let seconds: f64 = self.partitions.iter().flatten().copied().map(f64::from).sum();
        seconds / WORKERS as f64
    }

    /// Writes the jobs in the batches that Java's producer makes by default. A job's first byte is its time.
    async fn write(&self, cluster: &Cluster, topic: &str) -> Result {
        let config = ProducerConfigBuilder::new().bootstrap_servers(cluster.bootstrap());
        let producer = Producer::start(config.property("troupe.output.batch.max.bytes", "16384")).await?;

        for (partition, jobs) in (0..).zip(&self.partitions) {
            for seconds in jobs {
                let mut value = VALUE.to_vec();
                value[0] = *seconds;
                drop(producer.enqueue(Outgoing::to(topic).partition(partition).value(value)).await?);
            }
        }

        Ok(producer.close(Duration::from_secs(60)).await?)
    }
}

/// What the workers needed for a queue.
struct Outcome {
    seconds: f64,
    returned_percent: f64,
}

async fn compare_limits() -> Result {
    let cluster = Cluster::start(KafkaVersion::V4_4_0, 1)?;
    let warm_up = Queue { title: "", partitions: vec![vec![0; 300_000]] };
    work_through(&cluster, "warm-up", &warm_up, Some(50)).await?;

    let queues = [
        Queue::slow_after_instant("1,000 instant jobs, then 45 of 1 s", 1_000),
        Queue::slow_after_instant("100,000 instant jobs, then 45 of 1 s", 100_000),
        Queue::rare_slow_jobs(),
    ];
    println!(
        "| Seconds (% of the jobs returned) | Ideal | Default | Limit 8 | Limit 100,000 |\n|---|---|---|---|---|"
    );
    for (number, queue) in queues.iter().enumerate() {
        let mut row = format!("| {} | {:.1} |", queue.title, queue.ideal_seconds());

        for limit in LIMITS {
            let name = format!("queue-{number}-{}", limit.unwrap_or_default());
            let Outcome { seconds, returned_percent } = work_through(&cluster, &name, queue, limit).await?;
            row += &format!(" {seconds:.1} ({returned_percent:.2}) |");
        }
        println!("{row}");
    }

    repeat_with_defaults(&cluster, &Queue::slow_beside_instant()).await
}

async fn repeat_with_defaults(cluster: &Cluster, queue: &Queue) -> Result {
    let run = async |number: usize| {
        sleep(STAGGER * number as u32).await;
        work_through(cluster, &format!("repeat-{number}"), queue, None).await
    };
    let mut outcomes = try_join_all((0..REPEATS).map(run)).await?;
    outcomes.sort_by(|one, other| one.seconds.total_cmp(&other.seconds));

    println!("\n{}, whose ideal is {:.0} s:", queue.title, queue.ideal_seconds());
    for Outcome { seconds, returned_percent } in outcomes {
        println!("- {seconds:.0} s, with {returned_percent:.2}% returned");
    }
    Ok(())
}

/// Starts a member with one place, which counts its finished jobs.
async fn worker(
    cluster: &Cluster,
    name: &str,
    limit: Option<u32>,
    finished: &Arc<AtomicUsize>,
) -> Result<ConsumerHandle> {
    let mut config = ConsumerConfig::builder()
        .bootstrap_servers(cluster.bootstrap())
        .group_id(name)
        .coordination(Coordination::Share);
    if let Some(limit) = limit {
        config = config.share_max_records(limit);
    }

    let finished = Arc::clone(finished);
    let jobs = Subscription::topic(name).handle_async(async move |job: Record| {
        if let Some(seconds @ 1..) = job.value().map(|value| value[0]) {
            sleep(Duration::from_secs(seconds.into())).await;
        }
        finished.fetch_add(1, Relaxed);
        anyhow::Ok(())
    });
    Ok(ConsumerSystem::builder(config.build()?).subscription(jobs).start().await?)
}

/// Lets all workers begin a full queue at the same moment. `name` is that of a new topic and its group.
async fn work_through(cluster: &Cluster, name: &str, queue: &Queue, limit: Option<u32>) -> Result<Outcome> {
    cluster.create_topic(name, queue.partitions.len().try_into()?, 1)?;
    cluster.set_group_config(name, &[("share.auto.offset.reset", "earliest")])?;

    let finished = Arc::default();
    let workers = try_join_all((0..WORKERS).map(|_| worker(cluster, name, limit, &finished))).await?;
    try_join_all(workers.iter().map(|worker| worker.pause_topic(name))).await?;

    // each worker has its assignment by then
    sleep(Duration::from_secs(3)).await;
    queue.write(cluster, name).await?;

    let began = Instant::now();
    try_join_all(workers.iter().map(|worker| worker.resume_topic(name))).await?;
    while finished.load(Relaxed) < queue.jobs() {
        sleep(Duration::from_millis(10)).await;
    }
    let seconds = began.elapsed().as_secs_f64();

    let mut returned = 0;
    for worker in &workers {
        let share = worker.status().await?.share.ok_or("the status has no share group")?;
        returned += share.partitions.values().map(|partition| partition.returned).sum::<u64>();
    }

    join_all(workers.iter().map(ConsumerHandle::shutdown)).await;
    Ok(Outcome { seconds, returned_percent: 100.0 * returned as f64 / queue.jobs() as f64 })
}

/// Enqueues records while the broker hangs, and compares the calls just before the first expiry with those after it.
async fn measure_expiry() -> Result {
    let cluster = Cluster::builder().kafka(KafkaVersion::V4_4_0).zookeepers(0).proxied_brokers().start()?;
    cluster.create_topic("hung", 8, 1)?;

    let config = ProducerConfigBuilder::new().bootstrap_servers(cluster.bootstrap());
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
