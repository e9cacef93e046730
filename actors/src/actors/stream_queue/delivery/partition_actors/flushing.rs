//! Drives the actor of one partition: delivers its records through a [`PartitionHost`], and flushes it
//! between two of them.

use std::any::{Any, TypeId};
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context as Task, Poll, Waker, ready};
use std::time::Duration;

use actix::prelude::*;
use tokio::time::{Sleep, sleep};

use super::host::{EndOfCall, PartitionHost};
use super::loading::StartActor;
use crate::actors::stream_queue::delivery::handler::answer::{Answer, Later};
use crate::actors::stream_queue::delivery::handler::{Call, Decoding, start_actor};
use crate::actors::stream_queue::delivery::parts::DriverParts;
use crate::actors::stream_queue::delivery::sequential::Flow;
use crate::actors::stream_queue::delivery::sequential::callee::ChunkCallee;
use crate::actors::stream_queue::turns::gate_guard::{Delay, while_fenced};
use crate::actors::stream_queue::{Flush, Mode, PartitionClaim};
use crate::base::failure_log::log_failure;
use crate::base::occupancy::Stay;
use crate::data::record::decoder::Decoder;
use crate::data::record::{HandlerResult, Record};
use crate::data::registry::{ActorStep, Gate, OwnedPartition};

/// The default age at which a deferred record causes a flush.
const DEFAULT_FLUSH_AFTER: Duration = Duration::from_secs(60);

/// What a driver must know about the actor of its partition.
struct ActorFacts {
    /// The actor's `Addr`.
    address: Arc<dyn Any + Send + Sync>,
    /// The actor answers a record with an `AtomicResponse`.
    answers_atomically: bool,
}

/// Hides the types of a loaded actor and its decoder.
pub(crate) fn starter<D: Decoder, H>(actor: H, decoder: Arc<D>) -> StartActor
where
    H: Actor<Context = Context<H>>
        + Handler<Record<D::Output>, Result: 'static>
        + Handler<Flush, Result: 'static>,
{
    Box::new(move |parts, claim, handle| {
        let ctx = Context::<H>::new();
        let response = TypeId::of::<<H as Handler<Record<D::Output>>>::Result>();
        let facts = ActorFacts {
            address: Arc::new(ctx.address()),
            answers_atomically: response == TypeId::of::<AtomicResponse<H, HandlerResult>>(),
        };
        let mut driver = PartitionDriver::new(parts, claim, handle, facts);

        start_actor(
            ctx,
            || actor,
            driver.host.deadline(),
            move |handler, task| driver.poll(&mut Decoding { decoder: &*decoder, handler }, task),
        );
    })
}

/// The running actor of a partition, with its decoder.
trait PartitionCallee: ChunkCallee {
    /// Begins a flush.
    fn flush(&mut self, flush: Flush) -> Answer;
}

impl<D: Decoder, H: Call<Record<D::Output>> + Call<Flush>> PartitionCallee for Decoding<'_, &D, H> {
    fn flush(&mut self, flush: Flush) -> Answer {
        self.handler.call(flush)
    }
}

/// A flush that the actor has not answered yet.
struct RunningFlush {
    answer: Later,
    flush: Flush,
}

/// How the attempt to flush an actor has ended.
enum FlushOutcome {
    Answered {
        result: HandlerResult,
        flush: Flush,
    },
    /// The actor must end without a flush.
    Abandoned,
}

/// The driver of one partition's actor, which flushes the actor between its records.
struct PartitionDriver {
    host: PartitionHost,
    /// The application's view of the claim, through which the actor defers and emits.
    handle: PartitionClaim,
    flush_after: Duration,
    /// Runs from the first deferred record until the flush is due.
    flush_timer: Option<Pin<Box<Sleep>>>,
    /// Wakes the actor when the output of other partitions leaves no room for that of its deferred records.
    out_of_room: Option<Delay>,
    /// The flush's wait for the lease or for output.
    delay: Option<Delay>,
    /// The flush in progress. It holds the gate, and if it fails, until this driver is dropped.
    flushing: Option<RunningFlush>,
    /// Counts the handler as busy during a flush.
    busy: Option<Stay>,
    /// The actor answers a record with an `AtomicResponse`.
    answers_atomically: bool,
}

impl PartitionDriver {
    fn new(
        parts: DriverParts,
        claim: Arc<OwnedPartition>,
        handle: PartitionClaim,
        actor: ActorFacts,
    ) -> Self {
        handle.set_running(Arc::downgrade(&claim));

        let flush_after = match parts.handling.mode {
            Mode::PerPartition { flush_after: Some(age) } => age,
            _ => DEFAULT_FLUSH_AFTER,
        };

        let host = PartitionHost::new(parts, claim, actor.address);
        host.claim.actor.set_unflushed(true);

        Self {
            host,
            handle,
            flush_after,
            flush_timer: None,
            out_of_room: None,
            delay: None,
            flushing: None,
            busy: None,
            answers_atomically: actor.answers_atomically,
        }
    }

    /// Whether a flush is due. Also starts or stops the flush timer, and makes `task` wake when a flush
    /// becomes due.
    fn poll_flush_due(&mut self, task: &mut Task<'_>) -> bool {
        self.host.wake_on_close(task);

        let is_deferring = self.host.claim.positions.progress(|progress| progress.is_deferring());
        if !is_deferring {
            self.flush_timer = None;
        } else if self.flush_timer.is_none() {
            self.flush_timer = Some(Box::pin(sleep(self.flush_after)));
        }

        // A transaction takes no output of deferred records, and no letter after them. If record 3 is
        // deferred and the output from 3 on fills the outbox, no commit makes room, and no record is
        // delivered. Only a flush helps.
        let is_stuck = is_deferring && self.host.claim.is_transactional() && self.poll_out_of_room(task);
        if self.host.claim.gate.is_closed() || is_stuck {
            return true;
        }

        match &mut self.flush_timer {
            Some(timer) => timer.as_mut().poll(task).is_ready(),
            None => false,
        }
    }

    /// Whether the outbox has no room, or an awaited letter follows the deferred records.
    fn poll_out_of_room(&mut self, task: &mut Task<'_>) -> bool {
        let out_of_room = self.out_of_room.get_or_insert_with(|| {
            let claim = Arc::clone(&self.host.claim);
            Box::pin(async move {
                let positions = &claim.positions;
                positions.until(|_| positions.is_out_of_room() || positions.letter_needs_flush()).await;
            })
        });

        let is_full = out_of_room.as_mut().poll(task).is_ready();
        if is_full {
            self.out_of_room = None;
        }
        is_full
    }

    /// Lets the running call finish, and starts no other. Ready when nothing else holds the gate either, such
    /// as a letter that is being written.
    fn finish_record(&mut self, callee: &mut dyn PartitionCallee, task: &mut Task<'_>) -> Poll<()> {
        let _ = self.host.driver.finish_record(callee, task);

        if self.host.claim.gate.is_held() { Poll::Pending } else { Poll::Ready(()) }
    }

    /// Flushes the actor once its running call has finished, its output is stored and the lease is live.
    fn poll_flush(&mut self, callee: &mut dyn PartitionCallee, task: &mut Task<'_>) -> Poll<FlushOutcome> {
        loop {
            if let Some(RunningFlush { answer, flush }) = &mut self.flushing {
                let result = ready!(answer.poll(callee, task));
                return Poll::Ready(FlushOutcome::Answered { result, flush: flush.clone() });
            }

            if is_drain_blocked(&self.host.claim) {
                ready!(self.finish_record(callee, task));
                return Poll::Ready(FlushOutcome::Abandoned);
            }

            if let Some(delay) = &mut self.delay {
                ready!(delay.as_mut().poll(task));
                self.delay = None;
            }

            ready!(self.finish_record(callee, task));
            if self.host.driver.is_actor_invalid() {
                return Poll::Ready(FlushOutcome::Abandoned);
            }
            if callee.is_waiting() {
                // Actix polls this future again when the wait is over, unless the actor is stopping.
                task.waker().wake_by_ref();
                return Poll::Pending;
            }

            // Like a commit, an offset that the actor stores must not pass unstored output. If it stored
            // offset 10 before the output of record 7 is written, its successor would start at 10 after a
            // crash, without that output.
            if self.host.claim.has_unstored_output() {
                self.delay = Some(Box::pin(output_stored(Arc::clone(&self.host.claim))));
                continue;
            }

            match self.host.claim.gate.enter_to_finish() {
                Gate::Open => self.host.keep_gate(),
                Gate::Fenced => {
                    self.delay = Some(while_fenced(&self.host.claim));
                    continue;
                }
                // `ended` is about to wake the actor.
                Gate::Closed | Gate::Halted => return Poll::Pending,
            }

            let is_final = self.host.claim.gate.is_closed();
            let is_forced = self.host.claim.forces_flush().is_some();
            let flush = Flush::new(is_final, is_forced);

            self.busy = Some(self.host.driver.handling().meter.actor().begin_work());
            self.host.claim.actor.set_running_step(Some(ActorStep::Flush));
            match callee.flush(flush.clone()) {
                Answer::Now(result) => return Poll::Ready(FlushOutcome::Answered { result, flush }),
                Answer::Later(later) => {
                    let answer = later.within(self.host.driver.handling().timeout);
                    self.flushing = Some(RunningFlush { answer, flush });
                }
            }
        }
    }

    /// Applies the result of a flush, and returns whether the actor continues.
    fn apply_flush_result(&mut self, mut result: HandlerResult, flush: &Flush) -> Flow {
        let OwnedPartition { actor, positions, topic_partition: partition, .. } = &*self.host.claim;
        self.flushing = None;
        self.flush_timer = None;
        self.busy = None;
        actor.set_running_step(None);

        // The partition cannot continue if a forced flush leaves records deferred, so that counts as a
        // failure.
        let keeps_open = flush.is_kept_open();
        if result.is_ok()
            && keeps_open
            && flush.is_forced
            && positions.finished() < positions.acked()
            && let Some(why) = self.host.claim.forces_flush()
        {
            let error = format!("the actor kept records open, but {why}; finish them if Flush::is_forced");
            result = Err(error.into());
        }

        if let Err(error) = result {
            let offset = positions.settled();
            let why = format!("the flush failed: {error:#}");
            let message = "the partition's actor is dropped, and its uncommitted records will be redelivered";
            log_failure!(
                self.host.driver.handling().log,
                error,
                message,
                &why,
                %partition,
                offset,
                why
            );
            actor.failed(ActorStep::Flush, offset, why);
            return Flow::End;
        }

        self.host.claim.flushed(keeps_open);
        actor.set_unflushed(!flush.is_final);

        self.host.leave_gate();
        if flush.is_final { Flow::End } else { Flow::Continue }
    }

    /// Whether the running call is an `AtomicResponse`, which actix polls outside this future and before
    /// anything else. If so, this makes the call note its own end through an [`EndOfCall`].
    fn watch_atomic_call(&mut self, callee: &dyn PartitionCallee) -> bool {
        let Some(later) = self.host.driver.pending_call() else { return false };
        if !self.answers_atomically || !callee.is_waiting() {
            return false;
        }

        let end_of_call = Arc::new(EndOfCall(Arc::clone(&self.host.claim)));
        later.wake_on_answer(&Waker::from(end_of_call))
    }

    fn deliver_and_flush(&mut self, callee: &mut dyn PartitionCallee, task: &mut Task<'_>) -> Poll<()> {
        if self.host.poll_ended(task).is_ready() {
            return Poll::Ready(());
        }

        if self.flushing.is_none() && !self.poll_flush_due(task) {
            let delivered = self.host.driver.poll(callee, task);
            if self.host.driver.is_actor_invalid() {
                return Poll::Ready(());
            }
            if !self.poll_flush_due(task) {
                return delivered;
            }

            // The stream also ends the driver's request when the gate closes. In that case the final flush
            // must follow.
            if delivered.is_ready() && !self.host.claim.gate.is_closed() {
                return delivered;
            }
        }

        let flow = match ready!(self.poll_flush(callee, task)) {
            FlushOutcome::Answered { result, flush } => self.apply_flush_result(result, &flush),
            FlushOutcome::Abandoned => Flow::End,
        };
        match flow {
            Flow::End => Poll::Ready(()),
            Flow::Continue => {
                task.waker().wake_by_ref();
                Poll::Pending
            }
        }
    }

    /// Delivers records and flushes until the driver has to wait. Ready when the actor must end.
    fn poll(&mut self, callee: &mut dyn PartitionCallee, task: &mut Task<'_>) -> Poll<()> {
        let unused = self.host.borrow_buffers();

        // While this is set, what this thread emits, defers or acknowledges for the partition belongs to the
        // running call.
        self.host.claim.actor.set_calling(true);
        let polled = self.deliver_and_flush(callee, task);
        let is_calling = self.flushing.is_some() || self.watch_atomic_call(callee);
        self.host.claim.actor.set_calling(is_calling);

        self.host.return_buffers(unused);
        self.host.claim.actor.changed.notify_waiters();
        polled
    }
}

/// Waits until the claim's released output is stored, or is blocked during a drain.
async fn output_stored(claim: Arc<OwnedPartition>) {
    claim.positions.until(|positions| positions.held_by_output().is_none() || is_drain_blocked(&claim)).await;
}

/// Whether the claim is closed while its output is blocked. Only an operator could help, and a drain does not
/// wait for one.
fn is_drain_blocked(claim: &OwnedPartition) -> bool {
    claim.gate.is_closed() && claim.positions.with(|outbox| outbox.is_blocked())
}

/// The host is dropped after this, which lets a drain finish.
impl Drop for PartitionDriver {
    fn drop(&mut self) {
        self.flushing = None;
        self.handle.set_running(Weak::new());

        let has_rewound = self.host.retire_actor();
        if has_rewound {
            self.host.claim.actor.set_unflushed(false);
        }
        self.host.claim.actor.set_calling(false);
    }
}
