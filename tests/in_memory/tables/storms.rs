//! Seeded sequences of writes and faults, after any of which a table that has caught up must equal its topic, and
//! so must one that starts anew with the same settings.

use std::collections::BTreeMap;

use kafka_troupe_actors::testkit::StoredRecord;
use kafka_troupe_proto::kafka::records::NewRecord;

use super::*;

const CHILDREN: [&str; 5] = [
    "rebalance-coordinator",
    "offset-committer",
    "fetcher-manager",
    "topic-metadata",
    "stream-queue/orders-0",
];

/// Room for the 13 keys that can be live at once, and for none of the short-lived ones.
const MAX_BYTES: usize = 1_100;

/// Properties of a group's member, which a table inherits with its configuration.
const INHERITED: [&[Property]; 14] = [
    &[("troupe.allow.missing.topics", "true")],
    &[("auto.offset.reset", "none")],
    &[("troupe.new.partitions.reset", "largest")],
    &[("troupe.queued.max.bytes", "1048576")],
    &[("enable.auto.commit", "false")],
    &[("enable.auto.offset.store", "false")],
    &[("troupe.exactly.once", "true")],
    &[("group.instance.id", "static"), ("group.protocol", "consumer")],
    &[("consumer.timeout.ms", "1")],
    &[("fetch.min.bytes", "1000000"), ("fetch.wait.max.ms", "20000")],
    &[("fetch.message.max.bytes", "1000"), ("queued.max.message.chunks", "1")],
    &[("metadata.max.age.ms", "30000")],
    &[("num.consumer.fetchers", "3")],
    &[("troupe.handler.stuck.ms", "0")],
];

struct Storm<'a> {
    cluster: &'a TestCluster,
    rng: fastrand::Rng,
    partitions: i32,
    /// Counts the writes, as their timestamps and values.
    clock: i64,
}

impl Storm<'_> {
    fn grow(&mut self) {
        self.cluster.create_topic("orders", self.partitions as usize + 1);
        self.cluster.brokers().set_leader_epoch(&orders(self.partitions), 0);
        self.partitions += 1;
    }

    fn write(&mut self) {
        self.clock += 1;
        let (number, value) = (self.rng.i32(0..12), self.clock.to_string());
        let (partition, key) = (orders(number % self.partitions), number.to_string());
        let value = (self.rng.u8(..3) > 0).then_some(value.as_bytes());
        let record = NewRecord { timestamp: self.clock, key: Some(key.as_bytes()), value, headers: &[] };
        if self.rng.u8(..4) == 0 {
            self.cluster.brokers().append_in_transaction(&partition, &record);
            self.cluster.brokers().append_marker(&partition, self.rng.bool());
        } else {
            self.cluster.brokers().append_record(&partition, &record);
        }
    }

    /// Writes keys and deletes each at once, which a running table never holds together.
    fn churn(&mut self) {
        for _ in 0..20 {
            self.clock += 2;
            let partition = self.rng.i32(0..self.partitions);
            let key = format!("brief{}", self.clock);

            write_at(self.cluster, partition, self.clock - 1, &format!("{key}=1"));
            write_at(self.cluster, partition, self.clock, &key);
        }
    }

    /// The last committed record of each key.
    fn latest(&self) -> BTreeMap<String, StoredRecord> {
        let mut records = self.cluster.records("orders");
        records.sort_by_key(|record| record.timestamp);
        records
            .into_iter()
            .map(|it| (String::from_utf8_lossy(it.key.as_ref().unwrap()).into_owned(), it))
            .collect()
    }

    fn expected(&self) -> String {
        let live = self.latest().into_iter().filter(|(_, record)| record.value.is_some());
        let mut rows = Vec::from_iter(live.map(|(key, record)| format!("{key}={}", record.text())));
        rows.sort();
        rows.join(" ")
    }

    /// An outage, in which the cleaner removes all replaced records and all tombstones.
    async fn outlast_tombstones(&mut self) {
        self.cluster.stop_broker(0);
        (0..5).for_each(|_| self.write());
        sleep(RETENTION + secs(1)).await;
        let latest = self.latest();
        for record in self.cluster.records("orders") {
            if record.value.is_none() || latest.values().all(|it| it.timestamp != record.timestamp) {
                self.cluster.brokers().clean(&orders(record.partition), [record.offset]);
            }
        }
        self.cluster.start_broker(0);
    }

    /// Appends records that the table may read, and replaces them in an unclean leader election.
    async fn truncate(&mut self) {
        let partition = orders(self.rng.i32(0..self.partitions));
        write_at(self.cluster, partition.partition, self.clock + 1, "kept=1");
        let (_, end) = self.cluster.brokers().range(&partition).unwrap();
        write_at(self.cluster, partition.partition, self.clock + 2, "lost=1 kept");
        self.clock += 2;
        sleep(millis(self.rng.u64(..200))).await;
        self.cluster.brokers().truncate(&partition, end);
    }

    async fn disturb(&mut self, table: &Texts) {
        let fault = self.rng.u8(..12);
        tracing::info!(fault, "the storm continues");
        match fault {
            0 => self.grow(),
            1 => {
                self.cluster.delete_topic("orders");
                self.partitions = 0;
                (0..self.rng.u8(1..4)).for_each(|_| self.grow());
            }
            2 => self.outlast_tombstones().await,
            3 | 4 => self.truncate().await,
            5 | 6 => crash(table.member(), self.rng.choice(CHILDREN).unwrap()),
            7 => self.cluster.fail_fetches(
                "orders",
                self.rng.i32(0..self.partitions),
                ErrorCode::NotLeaderOrFollower,
                3,
            ),
            8 => self.churn(),
            _ => {}
        }
    }
}

fn storm(seed: u64) {
    with_topic(async |cluster| {
        let (log, _guard) = Log::begin();
        let network = std::sync::Mutex::new(fastrand::Rng::with_seed(seed));
        cluster.brokers().set_pace(Arc::new(move || millis(network.lock().unwrap().u64(..20))));
        let mut storm = Storm { cluster, rng: fastrand::Rng::with_seed(seed), partitions: 0, clock: 0 };
        storm.grow();

        // these have a generator of their own, so that a seed keeps its faults when the list grows
        let mut choices = fastrand::Rng::with_seed(!seed);
        let inherited = INHERITED.into_iter().filter(|_| choices.u8(..3) == 0).collect::<Vec<_>>().concat();
        let configured =
            inherited.iter().fold(cluster.clone(), |cluster, (key, value)| cluster.property(key, value));
        let start = async || timeout(PATIENCE * 2, table(&configured).max_bytes(MAX_BYTES).start()).await;

        let table = start().await.unwrap().unwrap();
        for _ in 0..6 {
            for _ in 0..storm.rng.u8(1..5) {
                let longest = storm.rng.choice([50, 500, 3_000]).unwrap();
                sleep(millis(storm.rng.u64(..longest))).await;
                storm.disturb(&table).await;
                (0..storm.rng.u8(..8)).for_each(|_| storm.write());
            }
            let outcome = timeout(PATIENCE * 2, table.caught_up()).await.map(|it| it.map(|()| rows(&table)));
            let (expected, status) = (storm.expected(), table.status());
            assert!(
                matches!(&outcome, Ok(Ok(rows)) if *rows == expected),
                "{}\nseed {seed}: {outcome:?} is not {expected:?}; {status:?}; {inherited:?}",
                Vec::from_iter(log.lines()).join("\n")
            );

            let anew = start().await.map(|started| started.map(|table| rows(&table)));
            assert!(
                matches!(&anew, Ok(Ok(rows)) if *rows == expected),
                "seed {seed}: a new table has {anew:?}, and not {expected:?}; {inherited:?}"
            );
        }
    });
}

#[test]
fn a_table_equals_its_topic_after_any_faults() {
    (0..5).for_each(storm);

    // An outage begins just after a recreation, and the cleaner empties a partition.
    storm(309_108_712);
    // A fetch response of the former leader arrives after a truncation.
    storm(20_270_333);
}

#[test]
#[ignore = "long run: more seeds"]
fn a_table_equals_its_topic_in_many_more_storms() {
    (5..20).for_each(storm);
    (troupe_audit::seed(20)..).take(500).for_each(storm);
}
