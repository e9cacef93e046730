//! A handler that only fills a buffer, and the listener that writes it to the store and then commits its offsets.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_actors::consumer_system::Subscribed;
use kafka_troupe_actors::rebalance_listener::{
    BeforeReleasingPartitions, BeforeStartingPartitions, OwnershipLost,
};
use kafka_troupe_actors::{HandlerResult, Record, Subscription};
use kafka_troupe_proto::TopicPartition;
use tokio::time::{sleep, timeout};

use super::process::Process;
use super::sink::{next_offsets, upsert};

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
    pub fn new(process: &Arc<Process>) -> Self {
        Self { process: Arc::clone(process), records: Arc::default(), stored_offsets: Arc::default() }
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

impl Actor for Buffer {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        let buffer = self.clone();
        let flush_regularly = async move {
            loop {
                sleep(FLUSH_INTERVAL).await;
                if buffer.flush().await.is_err() {
                    buffer.process.scene.count("failed flushes");
                }
            }
        };

        ctx.spawn(flush_regularly.into_actor(self));
    }
}

impl Handler<BeforeReleasingPartitions> for Buffer {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, releasing: BeforeReleasingPartitions, _: &mut Context<Self>) -> Self::Result {
        let buffer = self.clone();

        Box::pin(async move {
            let outcome = timeout(releasing.answer_within / 2, buffer.flush()).await;
            if matches!(outcome, Ok(Ok(()))) {
                buffer.process.scene.count("flushes before a release");
            } else {
                buffer.process.scene.count("failed flushes");
                releasing.fail("the buffer is not stored");
            }
        })
    }
}

/// A partition starts at its committed offset, so there is nothing to load.
impl Handler<BeforeStartingPartitions> for Buffer {
    type Result = ();

    fn handle(&mut self, _: BeforeStartingPartitions, _: &mut Context<Self>) {}
}

/// The records of a lost partition stay in the buffer, because their rows can be written twice.
impl Handler<OwnershipLost> for Buffer {
    type Result = ();

    fn handle(&mut self, _: OwnershipLost, _: &mut Context<Self>) {}
}
