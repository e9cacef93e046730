//! A rebalance listener, as an actor or a closure, that starts each partition at the offset in the store.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_actors::HandlerError;
use kafka_troupe_actors::rebalance_listener::{AssignedPartitions, BeforeStartingPartitions};
use kafka_troupe_proto::TopicPartition;
use tokio::time::{Instant, sleep};
use troupe_ways::Listener;

use super::process::Process;
use crate::INJECTED_PANIC;
use crate::storing::plan::Feature;

const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The handler stores every result at once, so the listener has nothing to flush.
pub fn start_seeking(process: &Arc<Process>) -> Addr<Listener> {
    let process = Arc::clone(process);
    let seek = move |starting| {
        die_sometimes(&process);
        Response::fut(seek_to_stored_offsets(Arc::clone(&process), starting))
    };

    Listener { starting: Box::new(seek), ..Listener::default() }.start()
}

/// A panic in the listener's handler closes its mailbox and so ends the member, unlike one in its future.
fn die_sometimes(process: &Process) {
    let scene = &process.scene;
    let may_exit = scene.journal().has_had_fault;

    if may_exit && scene.strikes(Feature::PanickingListener, 3, &process.chance) {
        scene.count("dead listeners");
        scene.journal().departing.insert(process.name().to_owned());
        panic!("{INJECTED_PANIC}");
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

    let offsets =
        process.transact("load", move |tables| tables.ledger.start_offsets(&assigned.partitions)).await;
    let offsets = offsets.inspect_err(|_| scene.count("failures of on_assigned"))?;

    scene.count("start offsets of on_assigned");
    scene.trace.log(format_args!("on_assigned of {} returns {offsets:?}", process.name()));
    Ok(offsets)
}

/// Asks the store until it answers.
async fn seek_to_stored_offsets(process: Arc<Process>, starting: BeforeStartingPartitions) {
    let scene = &process.scene;
    panic_sometimes(&process);
    let asked_at = Instant::now();

    let offsets = loop {
        let partitions = starting.partitions.clone();
        match process.transact("load", move |tables| tables.ledger.start_offsets(&partitions)).await {
            Ok(offsets) => break offsets,
            Err(_) => sleep(RETRY_DELAY).await,
        }
    };
    if asked_at.elapsed() > starting.answer_within {
        scene.count("late listeners");
    }

    for (partition, offset) in offsets {
        // the seek is refused if the partition has moved on
        let outcome = starting.seek(&partition, offset);
        scene.count(if outcome.is_ok() { "seeks of listeners" } else { "refused seeks" });
        scene.trace.log(format_args!(
            "the listener of {} seeks {partition} to {offset}: {outcome:?}",
            process.name()
        ));
    }
}
