//! A rebalance listener, as an actor or a closure, that starts each partition at the offset in the store.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_actors::HandlerError;
use kafka_troupe_actors::rebalance_listener::{
    AssignedPartitions, BeforeReleasingPartitions, BeforeStartingPartitions, OwnershipLost,
};
use kafka_troupe_proto::TopicPartition;
use tokio::time::{Instant, sleep};

use super::process::Process;
use crate::INJECTED_PANIC;
use crate::storing::plan::Feature;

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
        let process = Arc::clone(&self.process);
        let scene = &process.scene;

        // a panic here closes the mailbox and so ends the member, which one in the future does not
        let may_exit = scene.journal().has_had_fault;
        if may_exit && scene.strikes(Feature::PanickingListener, 3, &process.chance) {
            scene.count("dead listeners");
            scene.journal().departing.insert(process.name().to_owned());
            panic!("{INJECTED_PANIC}");
        }

        Box::pin(async move {
            panic_sometimes(&process);
            seek_to_stored_offsets(process, starting).await;
        })
    }
}

fn panic_sometimes(process: &Process) {
    let scene = &process.scene;
    if scene.strikes(Feature::PanickingListener, 3, &process.chance) {
        scene.count("panics of listeners");
        scene.trace.log(format_args!("the listener of {} panics", process.name()));
        panic!("{INJECTED_PANIC}");
    }
}

/// The closure of `on_assigned`. It asks the store once, and leaves the retries to the member.
pub async fn stored_offsets(
    process: &Process,
    assigned: AssignedPartitions,
) -> Result<BTreeMap<TopicPartition, i64>, HandlerError> {
    let scene = &process.scene;
    if assigned.is_fenced() {
        scene.violated(format!(
            "on_assigned runs without its partitions: {} has {assigned:?}",
            process.name()
        ));
    }
    panic_sometimes(process);

    let positions = process.transact("load", |tables| tables.positions.clone()).await;
    let positions = positions.inspect_err(|_| scene.count("failures of on_assigned"))?;

    let mut offsets = BTreeMap::new();
    for partition in assigned.partitions.into_keys() {
        let offset = positions.get(&partition).copied().unwrap_or(0);
        offsets.insert(partition, offset);
    }

    scene.count("start offsets of on_assigned");
    scene.trace.log(format_args!("on_assigned of {} returns {offsets:?}", process.name()));
    Ok(offsets)
}

/// Asks the store until it answers.
async fn seek_to_stored_offsets(process: Arc<Process>, starting: BeforeStartingPartitions) {
    let scene = &process.scene;
    let asked_at = Instant::now();

    let positions = loop {
        match process.transact("load", |tables| tables.positions.clone()).await {
            Ok(positions) => break positions,
            Err(_) => sleep(RETRY_DELAY).await,
        }
    };
    if asked_at.elapsed() > starting.answer_within {
        scene.count("late listeners");
    }

    for partition in starting.partitions.keys() {
        let offset = positions.get(partition).copied().unwrap_or(0);

        // the seek is refused if the partition has moved on
        let outcome = starting.seek(partition, offset);
        scene.count(if outcome.is_ok() { "seeks of listeners" } else { "refused seeks" });
        scene.trace.log(format_args!(
            "the listener of {} seeks {partition} to {offset}: {outcome:?}",
            process.name()
        ));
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
