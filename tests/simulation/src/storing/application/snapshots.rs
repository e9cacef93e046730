//! A partition's actor that stores its state with its offset, and restores both with `start_at`.

use std::sync::Arc;

use actix::prelude::*;
use kafka_troupe_actors::consumer_system::Subscribed;
use kafka_troupe_actors::{
    Flush, HandlerError, HandlerResult, PartitionClaim, Receipt, Record, Subscription,
};
use kafka_troupe_proto::TopicPartition;

use super::process::Process;
use crate::storing::input::{INPUT, Input};
use crate::storing::plan::Feature;
use crate::storing::store::Snapshot;

/// With checkpoints, the number of deferred records after which the next call stores a snapshot.
const CHECKPOINT_INTERVAL: usize = 4;

pub fn subscribe(process: &Arc<Process>, orders: Subscription) -> Subscribed {
    let process = Arc::clone(process);
    let flush_after = process.chance.millis(500, 8_000);

    orders.flush_after(flush_after).handle_partitions(async move |claim| Counter::load(&process, claim).await)
}

struct Counter {
    process: Arc<Process>,
    claim: PartitionClaim,
    state: Snapshot,
    /// The receipts of the records since the last snapshot.
    receipts: Vec<Receipt>,
}

impl Counter {
    async fn load(process: &Arc<Process>, claim: PartitionClaim) -> Result<Self, HandlerError> {
        let partition = claim.partition();
        let stored =
            process.transact("load", move |tables| tables.snapshots.get(&partition).cloned()).await?;
        let state = stored.unwrap_or_default();

        process.scene.trace.log(format_args!(
            "{} starts partition {partition} at {}",
            process.name(),
            state.next
        ));
        claim.start_at(state.next);

        let scene = &process.scene;
        let has_progress =
            scene.committed(&TopicPartition::new(INPUT, partition)).is_some_and(|offset| offset > 0);
        if scene.plan.has(Feature::Recreation) && state.next > 0 && !has_progress {
            scene.journal().distrusted.insert(partition);
        }

        Ok(Self { process: Arc::clone(process), claim, state, receipts: Vec::new() })
    }

    /// Stores the current state, unless another owner has stored a later one.
    fn save(&self) -> impl Future<Output = HandlerResult> + use<> {
        let process = Arc::clone(&self.process);
        let partition = self.claim.partition();
        let state = self.state.clone();

        async move {
            process.scene.trace.log(format_args!(
                "{} saves partition {partition} at {}",
                process.name(),
                state.next
            ));
            let saving = process.transact("save", move |tables| {
                let stored = tables.snapshots.entry(partition).or_default();
                if stored.next < state.next {
                    *stored = state;
                }
            });
            saving.await
        }
    }

    fn count(&mut self, record: &Record) -> HandlerResult {
        // with transactions `start_at` cannot go forward, so the actor gets records that its snapshot already has
        if record.offset() < self.state.next && self.process.scene.plan.has(Feature::Transactions) {
            self.process.scene.count("ignored repeats");

            let has_result = self.state.counted.contains(&Input::of(record));
            return if has_result { self.process.emit(record) } else { Ok(()) };
        }

        self.process.validate(record)?;
        self.process.emit(record)?;
        self.state.counted.push(Input::of(record));
        self.state.next = record.offset() + 1;
        self.receipts.push(self.claim.defer(record));
        Ok(())
    }
}

impl Actor for Counter {
    type Context = Context<Self>;
}

impl Handler<Record> for Counter {
    type Result = ResponseActFuture<Self, HandlerResult>;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> Self::Result {
        let has_checkpoints = self.process.scene.plan.has(Feature::Checkpoints);
        if !has_checkpoints || self.receipts.len() < CHECKPOINT_INTERVAL {
            return Box::pin(fut::ready(self.count(&record)));
        }

        Box::pin(self.save().into_actor(self).map(move |saved, counter, _| {
            saved?;
            counter.process.scene.count("checkpoints");
            for receipt in counter.receipts.drain(..) {
                receipt.acknowledge();
            }

            counter.process.continue_after_receipt(&record)?;
            counter.count(&record)
        }))
    }
}

impl Handler<Flush> for Counter {
    type Result = ResponseActFuture<Self, HandlerResult>;

    fn handle(&mut self, _: Flush, _: &mut Context<Self>) -> Self::Result {
        Box::pin(self.save().into_actor(self).map(|saved, counter, _| {
            saved?;
            counter.process.scene.count("flushed snapshots");
            counter.receipts.clear();
            Ok(())
        }))
    }
}
