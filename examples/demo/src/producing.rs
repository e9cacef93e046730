//! Produces numbered records at a steady rate, so that rebalances happen under load.

use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use troupe_cluster::ClusterError;

pub const PARTITIONS: i32 = 8;
/// The size of a value, which is the record's number with leading zeros.
const SIZE: usize = 100;
/// How long producing takes.
const DURATION: Duration = Duration::from_secs(18);
/// The number of batches in which the records are produced.
const SLICES: u64 = 180;

/// The number of the record at an offset: record `n` goes to partition `n % 8`, at offset `n / 8`.
pub fn sequence_at(partition: i32, offset: i64) -> i64 {
    offset * i64::from(PARTITIONS) + i64::from(partition)
}

/// How many of the first `records` records go to `partition`.
pub fn share(records: u64, partition: i32) -> i64 {
    let rest = i64::try_from(records).unwrap_or(i64::MAX) - i64::from(partition);
    (rest + i64::from(PARTITIONS) - 1) / i64::from(PARTITIONS)
}

/// The partition and value of each record.
type Batch = Vec<(i32, String)>;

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
        match self.thread.take_if(|thread| thread.is_finished()) {
            Some(thread) => Ok(thread.join().map_err(|_| "the producer panicked")??),
            None => Ok(()),
        }
    }
}

fn produce(
    send: impl Fn(Batch) -> Result<(), ClusterError>,
    records: u64,
    produced: &AtomicU64,
) -> Result<(), ClusterError> {
    let begun = Instant::now();
    for slice in 0..SLICES {
        let bounds = (records * slice / SLICES, records * (slice + 1) / SLICES);
        send((bounds.0..bounds.1).map(numbered).collect())?;
        produced.store(bounds.1, Ordering::Relaxed);
        let due = DURATION.mul_f64((slice + 1) as f64 / SLICES as f64);
        thread::sleep(due.saturating_sub(begun.elapsed()));
    }
    Ok(())
}

fn numbered(number: u64) -> (i32, String) {
    let digits = number.to_string();
    // `format!` would pad one character at a time
    ((number % PARTITIONS as u64) as i32, "0".repeat(SIZE - digits.len()) + &digits)
}
