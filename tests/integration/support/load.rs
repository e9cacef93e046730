//! Produces records, once or continuously.

use std::sync::mpsc::{RecvTimeoutError, Sender};
use std::thread::JoinHandle;

use troupe_cluster::JavaProducer;

use super::*;

fn numbered(count: u64) -> impl Iterator<Item = ProduceRecord> {
    (0..count).map(|number| ProduceRecord::value(number.to_string()))
}

/// `count` records for each partition of a topic with these end offsets. Each value is its own `partition:offset`.
fn placed(ends: Vec<i64>, count: i64) -> impl Iterator<Item = ProduceRecord> {
    (0..).zip(ends).flat_map(move |(partition, end)| {
        (end..end + count).map(move |offset| ProduceRecord {
            partition: Some(partition),
            ..ProduceRecord::value(format!("{partition}:{offset}"))
        })
    })
}

/// A producer thread, which ends when the sender is dropped.
pub struct Load(Sender<()>, JoinHandle<u64>);

impl Group<'_> {
    /// Produces numbered records, spread evenly over the partitions.
    pub fn produce(&self, count: u64) {
        self.cluster.produce(&self.topic, numbered(count)).unwrap();
    }

    pub fn produce_to(&self, partition: i32, count: u64) {
        let records = numbered(count).map(|record| ProduceRecord { partition: Some(partition), ..record });
        self.cluster.produce(&self.topic, records).unwrap();
    }

    /// Produces one round of [`placed`] records.
    pub fn produce_placed(&self) {
        self.cluster.produce(&self.topic, placed(self.ends().into_values().collect(), 10)).unwrap();
    }

    /// Sends values to partition 0 with the Java producer, and waits for their acknowledgement.
    pub fn send(&self, producer: &mut JavaProducer, values: &[impl AsRef<[u8]>]) {
        for value in values {
            let record = JavaRecord { value: Some(value.as_ref().to_vec()), ..JavaRecord::default() };
            producer.send(&self.topic, &record).unwrap();
        }
        assert_eq!(producer.flush().unwrap(), values.len() as u64);
    }

    pub fn with_records(self, count: u64) -> Self {
        self.produce(count);
        self
    }

    pub fn with_load(self) -> Self {
        self.start_load();
        self
    }

    /// Produces a round of [`placed`] records every 50 ms, to the partitions that the topic has now.
    pub fn start_load(&self) {
        self.start_load_every(Duration::from_millis(50), 10);
    }

    /// Like [`Self::start_load`], with `count` records per partition in each round.
    pub fn start_load_every(&self, interval: Duration, count: i64) {
        self.stop_load();
        let (client, topic) = (self.cluster.client(), self.topic.clone());
        let mut ends: Vec<i64> = self.ends().into_values().collect();
        let (stop, stopped) = mpsc::channel();
        let thread = std::thread::spawn(move || {
            let mut produced = 0;
            while stopped.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
                produced += client.produce(&topic, placed(ends.clone(), count)).unwrap();
                ends.iter_mut().for_each(|end| *end += count);
            }
            produced
        });
        self.load.replace(Some(Load(stop, thread)));
    }

    /// Returns the number of records that the load has produced.
    pub fn stop_load(&self) -> u64 {
        let Some(Load(stop, thread)) = self.load.take() else { return 0 };
        drop(stop);
        thread.join().unwrap()
    }

    /// Runs a load until 200 more records have been delivered.
    #[track_caller]
    pub fn run_load(&self) {
        self.start_load();
        self.wait_for_more(200);
        self.stop_load();
    }
}
