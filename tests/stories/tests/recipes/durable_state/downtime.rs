//! durable-state.md: with record time, a member that ran all day, one that was down, and a rebuild give the same results.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_troupe::ConsumerHandle;
use kafka_troupe::state::Changelog;
use kafka_troupe::testkit::{StoredRecord, TestCluster, TestRecord, run};
use tokio::time::{Instant, sleep};

use super::Storage;
use super::timed_jobs::{Job, PARTITIONS, sorted_output};

const GRACE: Duration = Duration::from_secs(2);
/// Together these are less than the grace. In milliseconds.
const MOST_LATENESS: i64 = 1_500;
const MOST_LEAD: i64 = 400;
const INPUTS: u64 = 80;

/// One group, whose name is also that of its output.
#[derive(Clone, Copy)]
struct Deployment<'a> {
    cluster: &'a TestCluster,
    job: Job,
    name: &'static str,
    storage: &'a Storage,
}

impl Deployment<'_> {
    fn changelog(self) -> String {
        format!("{}-state", self.name)
    }

    async fn start(self) -> ConsumerHandle {
        self.cluster.clone().topic(self.name, PARTITIONS).compacted_topic(&self.changelog(), PARTITIONS);

        let config = self.cluster.config(self.name).exactly_once(true).property("fetch.wait.max.ms", "500");
        let config = config.property("session.timeout.ms", "6000").property("heartbeat.interval.ms", "2000");
        let changelog = Changelog::topic(self.changelog()).record_time(GRACE);
        let changelog = self.storage.for_next_process(changelog);

        let builder = self.cluster.builder(config.build().unwrap());
        builder.subscription(self.job.subscribe(changelog, self.name, None)).start().await.unwrap()
    }

    /// Runs members for random times, which end by a shutdown or a kill and are followed by downtime.
    async fn run_with_downtime(self, random: &mut fastrand::Rng) {
        for _ in 0..5 {
            let member = self.start().await;
            sleep(Duration::from_millis(random.u64(0..8_000))).await;

            if random.bool() {
                self.cluster.kill(&member).await;
            } else {
                member.shutdown().await;
            }
            sleep(Duration::from_millis(random.u64(0..20_000))).await;
        }
    }

    /// Runs a last member as a job, which also commits the due timers.
    async fn finish(self) {
        self.start().await.run_to_end().await.unwrap();
    }

    /// The output of each partition in its order.
    fn output(self) -> Vec<(i32, String)> {
        let mut lines =
            Vec::from_iter(self.cluster.records(self.name).iter().map(|line| (line.partition, line.text())));
        lines.sort_by_key(|(partition, _)| *partition);
        lines
    }

    /// The values and timers that the changelog has, with their expiries.
    fn state(self) -> BTreeMap<(i32, Vec<u8>), String> {
        let mut entries = BTreeMap::new();

        for record in self.cluster.records(&self.changelog()) {
            let StoredRecord { partition, key, value, headers, .. } = record;
            let key = (partition, key.unwrap().to_vec());

            match value {
                Some(value) if key.1 != [0] => entries.insert(key, format!("{value:?} {headers:?}")),
                _ => entries.remove(&key),
            };
        }
        entries
    }
}

/// Writes bursts and pauses of records that are late or ahead. At `began`, the test's clock showed one second.
async fn produce(cluster: &TestCluster, began: Instant, random: &mut fastrand::Rng) {
    sleep(GRACE).await;

    for _ in 0..INPUTS {
        let longest_pause = if random.u8(..10) == 0 { 12_000 } else { 700 };
        sleep(Duration::from_millis(random.u64(..longest_pause))).await;

        // Whole tenths of a second make records meet deadlines exactly.
        let timestamp = 1_000 + began.elapsed().as_millis() as i64 + random.i64(-MOST_LATENESS..MOST_LEAD);
        let key = format!("key-{}", random.u64(..4) + began.elapsed().as_secs() / 10);
        cluster.produce(
            "orders",
            TestRecord::value(random.u8(..).to_string()).key(key).timestamp(timestamp / 100 * 100),
        );
    }
}

fn check(job: Job, seed: u64) {
    run(async {
        let began = Instant::now();
        let cluster = &TestCluster::without_zookeeper(1).topic("orders", PARTITIONS);
        let storage = &Storage::default();
        let [live, interrupted, rebuilt] =
            ["live", "interrupted", "rebuilt"].map(|name| Deployment { cluster, job, name, storage });

        let mut random = fastrand::Rng::with_seed(seed);
        let mut of_downtime = random.fork();

        let live_member = live.start().await;
        tokio::join!(produce(cluster, began, &mut random), interrupted.run_with_downtime(&mut of_downtime));

        sleep(Duration::from_secs(10)).await;
        live_member.shutdown().await;
        interrupted.finish().await;
        rebuilt.finish().await;

        assert_eq!(
            sorted_output(cluster, "live"),
            job.expected(&cluster.records("orders")),
            "{job:?}, seed {seed}"
        );
        for other in [interrupted, rebuilt] {
            assert_eq!(other.output(), live.output(), "{job:?}, seed {seed}, {}", other.name);
            assert_eq!(other.state(), live.state(), "{job:?}, seed {seed}, {}", other.name);
        }
    });
}

#[test]
fn results_do_not_depend_on_downtime() {
    for job in Job::ALL {
        (0..2).for_each(|seed| check(job, seed));
    }
}

#[test]
#[ignore = "long run: more seeds"]
fn results_do_not_depend_on_downtime_for_many_more_seeds() {
    for job in Job::ALL {
        (troupe_audit::seed(100)..).take(100).for_each(|seed| check(job, seed));
    }
}
