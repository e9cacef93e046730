//! Produces numbered records at a steady rate, so that rebalances happen under load.

use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use troupe_cluster::ClusterError;

pub const PARTITIONS: i32 = 8;
/// The size of a value, which is the record's number with leading zeros.
const VALUE_SIZE: usize = 100;
/// How long producing takes.
const DURATION: Duration = Duration::from_secs(18);
/// The number of batches in which the records are produced.
const BATCHES: u64 = 180;

/// The number of the record at an offset: record `n` goes to partition `n % 8`, at offset `n / 8`.
pub fn sequence_at(partition: i32, offset: i64) -> i64 {
    offset * i64::from(PARTITIONS) + i64::from(partition)
}

/// How many of the first `records` records go to `partition`.
pub fn records_in_partition(records: u64, partition: i32) -> i64 {
    let rest = i64::try_from(records).unwrap_or(i64::MAX) - i64::from(partition);
    (rest + i64::from(PARTITIONS) - 1) / i64::from(PARTITIONS)
}

pub struct NumberedRecord {
    pub partition: i32,
    pub value: String,
}

impl NumberedRecord {
    fn new(number: u64) -> Self {
        let partition = (number % PARTITIONS as u64) as i32;

        // `format!` would pad one character at a time
        let digits = number.to_string();
        let value = "0".repeat(VALUE_SIZE - digits.len()) + &digits;

        Self { partition, value }
    }
}

type Batch = Vec<NumberedRecord>;

pub struct Producing {
    produced: Arc<AtomicU64>,
    thread: Option<JoinHandle<Result<(), ClusterError>>>,
}

impl Producing {
    pub fn start(records: u64, send: impl Fn(Batch) -> Result<(), ClusterError> + Send + 'static) -> Self {
        let produced = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&produced);
        let thread = thread::spawn(move || produce(send, records, &counter));
        Self { produced, thread: Some(thread) }
    }

    /// Records that the broker has acknowledged.
    pub fn produced(&self) -> u64 {
        self.produced.load(Ordering::Relaxed)
    }

    /// Returns the error that stopped the producer, if any.
    pub fn check(&mut self) -> Result<(), Box<dyn Error>> {
        let Some(finished) = self.thread.take_if(|thread| thread.is_finished()) else { return Ok(()) };

        match finished.join() {
            Ok(result) => Ok(result?),
            Err(_) => Err("the producer panicked".into()),
        }
    }
}

fn produce(
    send: impl Fn(Batch) -> Result<(), ClusterError>,
    records: u64,
    produced: &AtomicU64,
) -> Result<(), ClusterError> {
    let begun = Instant::now();

    for batch in 0..BATCHES {
        let first = records * batch / BATCHES;
        let end = records * (batch + 1) / BATCHES;
        send((first..end).map(NumberedRecord::new).collect())?;
        produced.store(end, Ordering::Relaxed);

        let next_due = DURATION.mul_f64((batch + 1) as f64 / BATCHES as f64);
        thread::sleep(next_due.saturating_sub(begun.elapsed()));
    }

    Ok(())
}
