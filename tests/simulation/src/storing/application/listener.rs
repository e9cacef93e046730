//! A rebalance listener that starts each partition at the offset in the store.

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_actors::rebalance_listener::{
    BeforeReleasingPartitions, BeforeStartingPartitions, OwnershipLost,
};
use tokio::time::{Instant, sleep};

use super::process::Process;
use crate::storing::plan::Feature;
use crate::worker::INJECTED_PANIC;

const RETRY_DELAY: Duration = Duration::from_secs(1);

pub struct SeekingListener {
    process: Arc<Process>,
}

impl SeekingListener {
    pub fn new(process: &Arc<Process>) -> Self {
        Self { process: Arc::clone(process) }
    }
}

impl Actor for SeekingListener {
    type Context = Context<Self>;
}

impl Handler<BeforeStartingPartitions> for SeekingListener {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, starting: BeforeStartingPartitions, _: &mut Context<Self>) -> Self::Result {
        let scene = &self.process.scene;
        if scene.strikes(Feature::PanickingListener, 3) {
            scene.count("panics of listeners");
            scene.trace.log(format_args!("the listener of {} panics", self.process.name));
            panic!("{INJECTED_PANIC}");
        }

        Box::pin(seek_to_stored_offsets(Arc::clone(&self.process), starting))
    }
}

/// Asks the store until it answers, however long the member is willing to wait.
async fn seek_to_stored_offsets(process: Arc<Process>, starting: BeforeStartingPartitions) {
    let scene = &process.scene;
    let asked_at = Instant::now();

    let positions = loop {
        match process.transact(|tables| tables.positions.clone()).await {
            Ok(positions) => break positions,
            Err(_) => sleep(RETRY_DELAY).await,
        }
    };
    if asked_at.elapsed() > starting.answer_within {
        scene.count("late listeners");
    }

    for partition in starting.partitions.keys() {
        let offset = positions.get(partition).copied().unwrap_or(0);

        // the seek is refused if the partition has moved on, or has started at its committed offset
        let outcome = starting.seek(partition, offset);
        scene.count(if outcome.is_ok() { "seeks of listeners" } else { "refused seeks" });
        scene
            .trace
            .log(format_args!("the listener of {} seeks {partition} to {offset}: {outcome:?}", process.name));
    }
}

/// The handler has stored every result already, so there is nothing to flush.
impl Handler<BeforeReleasingPartitions> for SeekingListener {
    type Result = ();

    fn handle(&mut self, _: BeforeReleasingPartitions, _: &mut Context<Self>) {}
}

impl Handler<OwnershipLost> for SeekingListener {
    type Result = ();

    fn handle(&mut self, _: OwnershipLost, _: &mut Context<Self>) {}
}
