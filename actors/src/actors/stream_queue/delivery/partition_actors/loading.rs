//! Runs the application's factory for one claim, and starts the actor that it returns.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use actix::Message;
use futures_util::FutureExt as _;
use futures_util::future::LocalBoxFuture;
use kafka_troupe_proto::TopicPartition;
use tokio::time::sleep;

use super::PartitionClaim;
use crate::actors::stream_queue::delivery::parts::DriverParts;
use crate::actors::stream_queue::turns::gate_guard::{GateGuard, while_fenced};
use crate::actors::stream_queue::{HandlerGone, KnownFailures};
use crate::base::failure_log::{FailureLog, log_failure};
use crate::base::panics::message_of;
use crate::data::record::HandlerError;
use crate::data::registry::{ActorStep, OwnedPartition};
use crate::data::start_offset::{Source, Start};

/// A load that lasts longer enters its partition's gate, so that it can be reported as stuck. Entering
/// earlier would make the offset reset of a new partition fail its first attempt.
const SLOW_LOAD: Duration = Duration::from_secs(1);

/// The application's factory, whose actor is hidden in the function that starts it.
type Load<'a> = dyn Fn(PartitionClaim) -> LocalBoxFuture<'static, Result<StartActor, HandlerError>> + 'a;
/// A factory that the streams of a subscription share.
pub(crate) type SharedLoad =
    dyn Fn(PartitionClaim) -> LocalBoxFuture<'static, Result<StartActor, HandlerError>> + Send + Sync;

/// Starts an actor that has been loaded, with a driver for the claim under which the stream has admitted it.
pub(crate) type StartActor = Box<dyn FnOnce(DriverParts, Arc<OwnedPartition>, PartitionClaim)>;

/// An actor has loaded its state. The reply is `None` if the actor must be dropped.
#[derive(Message)]
#[rtype(result = "Option<Admission>")]
pub(crate) struct Loaded {
    pub(crate) partition: TopicPartition,
    pub(crate) instance: u64,
    /// The offset at which the actor wants to start.
    pub(crate) start: Option<i64>,
}

/// The stream's permission to run an actor that has loaded.
pub(crate) struct Admission {
    /// The claim to run it under.
    pub(crate) claim: Arc<OwnedPartition>,
    /// The failures of its records under earlier actors.
    pub(crate) known: KnownFailures,
}

/// An actor that its factory has returned.
struct LoadedActor {
    start_actor: StartActor,
    handle: PartitionClaim,
    /// The start offset that the factory has chosen, unless a seek overrules that.
    start: Option<i64>,
}

/// Loads an actor, and runs it with its driver. The end of the claim cancels the load.
pub(crate) async fn load_and_run(mut parts: DriverParts, load: &Load<'_>) {
    let Some(claim) = parts.claim.clone() else { return };
    let instance = parts.instance;

    let loaded = tokio::select! {
        biased;
        () = claim.gate.closed() => return,
        loaded = load_actor(&claim, load) => loaded,
    };
    let LoadedActor { start_actor, handle, start } = match loaded {
        Ok(loaded) => loaded,
        Err(why) => {
            report_failed_start(&parts.handling.log, &claim, why);
            parts.queue.do_send(HandlerGone::new(instance, Vec::new()));
            return;
        }
    };

    // The stream may answer with another claim, because committing a start offset replaces the claim.
    let loaded = Loaded { partition: claim.topic_partition.clone(), instance, start };
    let Ok(Some(Admission { claim, known })) = parts.queue.send(loaded).await else { return };
    claim.actor.succeeded(ActorStep::Load);

    parts.claim = Some(Arc::clone(&claim));
    parts.known_failures = known;
    start_actor(parts, claim, handle);
}

/// Runs the application's factory under the lease, and checks the start offset that it has chosen.
async fn load_actor(claim: &Arc<OwnedPartition>, load: &Load<'_>) -> Result<LoadedActor, String> {
    // A factory may write to its store, for example to fence the former owner.
    while !claim.gate.is_leased() {
        while_fenced(claim).await;
    }

    let handle = PartitionClaim::new(claim);
    let enter_gate_if_slow = async {
        sleep(SLOW_LOAD).await;
        let mut guard = GateGuard::new(Arc::clone(claim), claim.gate.round());
        guard.open();
        std::future::pending().await
    };

    claim.actor.set_running_step(Some(ActorStep::Load));
    let loaded = tokio::select! {
        biased;
        loaded = AssertUnwindSafe(async { load(handle.clone()).await }).catch_unwind() => loaded,
        never = enter_gate_if_slow => never,
    };
    claim.actor.set_running_step(None);

    let start_actor = match loaded {
        Ok(Ok(start_actor)) => start_actor,
        Ok(Err(error)) => return Err(format!("{error:#}")),
        Err(panic) => {
            let message = message_of(&*panic);
            claim.credit.handler_meter.count_panic(message.clone());
            return Err(format!("the factory panicked: {message}"));
        }
    };

    let start = match handle.chosen_start() {
        Some(offset) if offset < 0 => {
            return Err(format!("invalid start offset {offset}; pass 0 or higher to start_at"));
        }
        // The factory was told that its offset has no effect, even if an offset reset has undone the seek
        // since.
        Some(offset) if !handle.is_sought() => {
            // Without transactions, another start offset ends the claim, and with it the last actor's
            // unstored output. If the output of record 7 is unstored, a start at 10 would lose it. A start at
            // 7 or earlier produces it again.
            if !claim.is_transactional() && claim.decide_start(offset, Source::Actor) == Start::Move {
                claim
                    .positions
                    .until(|positions| positions.held_by_output().is_none_or(|held| offset <= held))
                    .await;
            }
            Some(offset)
        }
        _ => None,
    };

    Ok(LoadedActor { start_actor, handle, start })
}

/// Reports in the log and the status that the claim's actor did not start.
pub(crate) fn report_failed_start(log: &FailureLog, claim: &OwnedPartition, why: String) {
    let message = "the partition's actor did not start; retrying";
    log_failure!(log, error, message, &why, partition = %claim.topic_partition, why);

    let why = format!("the partition's actor did not start: {why}");
    claim.actor.failed(ActorStep::Load, claim.positions.settled(), why);
}
