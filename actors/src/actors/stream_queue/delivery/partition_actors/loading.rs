//! Runs the application's factory for one claim, and starts the actor that it returns.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::LocalBoxFuture;
use tokio::time::sleep;

use super::{Loaded, PartitionClaim};
use crate::actors::stream_queue::HandlerGone;
use crate::actors::stream_queue::delivery::factory::DriverParts;
use crate::actors::stream_queue::delivery::gate_guard::{GateGuard, while_fenced};
use crate::actors::stream_queue::delivery::sequential::hosted::{Hosted, StartActor};
use crate::base::failure_log::{FailureLog, log_failure};
use crate::base::panics::message_of;
use crate::data::record::HandlerError;
use crate::data::registry::{ActorStep, OwnedPartition};

/// A load that lasts longer holds its partition, so that it can be reported as stuck. An earlier hold would make the
/// offset reset of a new partition fail its first attempt.
const QUICK: Duration = Duration::from_secs(1);

/// The application's factory, whose actor is hidden in the function that starts it.
pub(crate) type Load =
    dyn Fn(PartitionClaim) -> LocalBoxFuture<'static, Result<StartActor, HandlerError>> + Send + Sync;

/// Loads an actor, and runs it with its driver. The end of the claim cancels the load.
pub(crate) async fn load_and_run(mut parts: DriverParts, load: Arc<Load>) {
    let (Some(claim), life) = (parts.claim.clone(), parts.life) else { return };
    let loaded = tokio::select! {
        biased;
        () = claim.gate.closed() => return,
        loaded = loaded(&claim, &*load) => loaded,
    };
    let (start_actor, handle, start) = match loaded {
        Ok(loaded) => loaded,
        Err(why) => {
            report(&parts.handling.log, &claim, why);
            return parts.queue.do_send(HandlerGone::new(life, Vec::new()));
        }
    };
    let loaded = Loaded { partition: claim.topic_partition.clone(), life, start };
    let Ok(Some((claim, known))) = parts.queue.send(loaded).await else { return };
    claim.actor.succeeded(ActorStep::Load);
    (parts.claim, parts.known) = (Some(Arc::clone(&claim)), known);
    start_actor(Box::new(move |actor| Hosted::new(parts, claim, handle, actor)));
}

/// Returns the actor, its handle, and the start offset that applies to it.
async fn loaded(
    claim: &Arc<OwnedPartition>,
    load: &Load,
) -> Result<(StartActor, PartitionClaim, Option<i64>), String> {
    // a factory may write to its store, for example to fence the former owner
    while !claim.gate.is_leased() {
        while_fenced(claim).await;
    }
    let handle = PartitionClaim::new(claim);
    let hold_if_slow = async {
        sleep(QUICK).await;
        let mut hold = GateGuard::new(Arc::clone(claim), claim.gate.round());
        hold.open();
        std::future::pending().await
    };

    claim.actor.set_running_step(Some(ActorStep::Load));
    let loaded = tokio::select! {
        biased;
        loaded = AssertUnwindSafe(async { load(handle.clone()).await }).catch_unwind() => loaded,
        never = hold_if_slow => never,
    };
    claim.actor.set_running_step(None);

    let loaded = loaded.map_err(|panic| {
        let message = message_of(&*panic);
        claim.credit.handler_meter.count_panic(message.clone());
        format!("the factory panicked: {message}")
    })?;
    let actor = loaded.map_err(|error| format!("{error:#}"))?;
    match handle.chosen_start() {
        Some(offset) if offset < 0 => {
            Err(format!("invalid start offset {offset}; pass 0 or higher to start_at"))
        }
        Some(offset) if claim.may_be_of_old_log(offset) => {
            tracing::warn!(partition = %claim.topic_partition, offset, why = "the topic was recreated", "ignored the start offset of the partition's actor");
            Ok((actor, handle, None))
        }
        Some(offset) if !handle.is_sought() => {
            // without transactions another start offset ends the claim, and with it the last actor's unstored output
            if !claim.is_transactional() && offset != claim.positions.acked() {
                claim.positions.until(|it| it.held_by_output().is_none_or(|held| offset <= held)).await;
            }
            Ok((actor, handle, Some(offset)))
        }
        _ => Ok((actor, handle, None)),
    }
}

pub(super) fn report(log: &FailureLog, claim: &OwnedPartition, why: String) {
    let message = "the partition's actor did not start; retrying";
    log_failure!(log, error, message, &why, partition = %claim.topic_partition, why);
    let why = format!("the partition's actor did not start: {why}");
    claim.actor.failed(ActorStep::Load, claim.positions.settled(), why);
}
