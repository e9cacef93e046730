//! A handler that only fills a buffer, and the listener that writes it to the store and then commits its offsets.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_actors::consumer_system::Subscribed;
use kafka_troupe_actors::rebalance_listener::BeforeReleasingPartitions;
use kafka_troupe_actors::{HandlerResult, Record, Subscription};
use kafka_troupe_proto::TopicPartition;
use tokio::time::{sleep, timeout};
use troupe_ways::{Listener, next_offsets};

use super::process::Process;
use super::sink::upsert;

pub const FLUSH_INTERVAL: Duration = Duration::from_secs(3);

/// The records of one process that are acknowledged but not stored yet. Clones share them.
#[derive(Clone)]
pub struct Buffer {
    process: Arc<Process>,
    records: Arc<Mutex<Vec<Record>>>,
    /// The offset after the last stored record of each partition. A flush holds the lock, so flushes take turns.
    stored_offsets: Arc<tokio::sync::Mutex<BTreeMap<TopicPartition, i64>>>,
}

impl Buffer {
    /// Creates a buffer, and starts the timer that flushes it.
    pub fn start(process: &Arc<Process>) -> Self {
        let buffer =
            Self { process: Arc::clone(process), records: Arc::default(), stored_offsets: Arc::default() };

        actix::spawn(buffer.clone().flush_regularly());
        buffer
    }

    pub fn subscribe(&self, orders: Subscription) -> Subscribed {
        let buffer = self.clone();

        orders.handle_async(async move |record| {
            buffer.process.validate(&record)?;
            buffer.process.emit(&record)?;
            buffer.records().push(record);
            HandlerResult::Ok(())
        })
    }

    fn records(&self) -> MutexGuard<'_, Vec<Record>> {
        self.records.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The closure of `on_revoked`.
    pub async fn flush_before_release(&self) -> HandlerResult {
        self.process.scene.count("calls of on_revoked");
        self.flush().await.inspect_err(|_| self.process.scene.count("failures of on_revoked"))
    }

    /// The listener loads nothing, because a partition starts at its committed offset. It leaves the records
    /// of a lost partition in the buffer, because their rows can be written twice.
    pub fn start_listener(self) -> Addr<Listener> {
        let flush = move |releasing| Response::fut(self.clone().flush_in_time(releasing));
        Listener { releasing: Box::new(flush), ..Listener::default() }.start()
    }

    async fn flush_in_time(self, releasing: BeforeReleasingPartitions) {
        let outcome = timeout(releasing.answer_within / 2, self.flush()).await;
        if matches!(outcome, Ok(Ok(()))) {
            self.process.scene.count("flushes before a release");
        } else {
            self.process.scene.count("failed flushes");
            releasing.fail("the buffer is not stored");
        }
    }

    async fn flush_regularly(self) {
        loop {
            sleep(FLUSH_INTERVAL).await;
            if self.flush().await.is_err() {
                self.process.scene.count("failed flushes");
            }
        }
    }

    /// Stores the buffered records, and commits all that are stored. Records stay in the buffer if the store fails.
    async fn flush(&self) -> HandlerResult {
        let mut stored_offsets = self.stored_offsets.lock().await;

        let records = self.records().clone();
        if !records.is_empty() {
            upsert(&self.process, &records).await?;
            self.records().drain(..records.len());
            stored_offsets.extend(next_offsets(&records));
        }

        // this also repeats a commit that has failed
        self.process.commit_offsets(stored_offsets.clone()).await;
        Ok(())
    }
}
