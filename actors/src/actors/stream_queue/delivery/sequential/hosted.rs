//! Drives the actor of one partition: delivers its records through a [`Driver`], and flushes it between two of them.

use std::any::{Any, TypeId};
use std::future::Future;
use std::mem::replace;
use std::pin::Pin;
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context as Task, Poll, Wake, Waker, ready};
use std::time::Duration;

use actix::prelude::*;
use futures_util::FutureExt as _;
use futures_util::future::{Fuse, LocalBoxFuture};
use kafka_troupe_proto::kafka::compression::Decompressor;
use tokio::time::{Sleep, sleep};

use super::feed::{Feed, Unit};
use super::{Driver, DriverParts, State};
use crate::actors::stream_queue::delivery::answer::{Answer, Later};
use crate::actors::stream_queue::delivery::gate_guard::{Delay, while_fenced};
use crate::actors::stream_queue::delivery::handler::{Call, Decoding, start_actor};
use crate::actors::stream_queue::{Flush, Mode, PartitionClaim};
use crate::base::failure_log::log_failure;
use crate::base::occupancy::Stay;
use crate::base::sync::lock;
use crate::data::record::decoder::Decoder;
use crate::data::record::{HandlerResult, Record};
use crate::data::registry::{ActorStep, Gate, OwnedPartition};

/// The default age at which a deferred record causes a flush.
const FLUSH_AFTER: Duration = Duration::from_secs(60);

/// The buffers that the actors of a stream use in turn, so that their memory does not grow with the partitions.
pub(crate) type SharedDecompressor = Arc<Mutex<Option<Decompressor>>>;

/// Starts an actor that has been loaded, with the driver that its argument creates.
pub(crate) type StartActor = Box<dyn FnOnce(Box<dyn FnOnce(ActorFacts) -> Hosted>)>;

/// What a driver must know about the actor of its partition.
pub(crate) struct ActorFacts {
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
    Box::new(move |new_driver| {
        let ctx = Context::<H>::new();
        let response = TypeId::of::<<H as Handler<Record<D::Output>>>::Result>();
        let mut driver = new_driver(ActorFacts {
            address: Arc::new(ctx.address()),
            answers_atomically: response == TypeId::of::<AtomicResponse<H, HandlerResult>>(),
        });

        start_actor(
            ctx,
            || actor,
            move |handler, task| driver.poll(&mut Decoding { decoder: &*decoder, handler }, task),
        );
    })
}

/// The running actor of a partition, with its decoder.
trait PartitionCallee: Feed {
    /// Begins a flush.
    fn flush(&mut self, flush: Flush) -> Answer;
}

impl<D: Decoder, H: Call<Record<D::Output>> + Call<Flush>> PartitionCallee for Decoding<'_, &D, H> {
    fn flush(&mut self, flush: Flush) -> Answer {
        self.handler.call(flush)
    }
}

pub(crate) struct Hosted {
    claim: Arc<OwnedPartition>,
    handle: PartitionClaim,
    driver: Driver,
    decompressor: SharedDecompressor,
    /// Wakes the actor when its gate closes.
    closed: Fuse<LocalBoxFuture<'static, ()>>,
    /// Ends the actor when its claim is lost, or its drain is cut off.
    ended: LocalBoxFuture<'static, ()>,
    flush_after: Duration,
    /// Runs from the first deferred record until the flush is due.
    age: Option<Pin<Box<Sleep>>>,
    /// Wakes the actor when the output of other partitions leaves no room for that of its deferred records.
    crowded: Option<Delay>,
    /// The flush's wait for the lease or for output.
    delay: Option<Delay>,
    /// The flush in progress. It holds the gate.
    flushing: Option<(Later, Flush)>,
    holds_gate: bool,
    /// Counts the handler as busy during a flush.
    busy: Option<Stay>,
    answers_atomically: bool,
}

impl Hosted {
    pub(crate) fn new(
        parts: DriverParts,
        claim: Arc<OwnedPartition>,
        handle: PartitionClaim,
        actor: ActorFacts,
    ) -> Self {
        handle.set_running(Arc::downgrade(&claim));
        claim.gate.set_buffered(true);
        claim.actor.set_unflushed(true);
        claim.actor.set_address(Some(actor.address));
        let (closing, ending) = (Arc::clone(&claim), Arc::clone(&claim));
        Self {
            claim,
            handle,
            flush_after: match parts.handling.mode {
                Mode::PerPartition { flush_after: Some(age) } => age,
                _ => FLUSH_AFTER,
            },
            decompressor: Arc::clone(&parts.decompressor),
            driver: Driver::new(parts, Unit::Record),
            closed: async move { closing.gate.closed().await }.boxed_local().fuse(),
            ended: Box::pin(async move { ending.gate.drain_ended().await }),
            age: None,
            crowded: None,
            delay: None,
            flushing: None,
            holds_gate: false,
            busy: None,
            answers_atomically: actor.answers_atomically,
        }
    }

    fn is_flush_due(&mut self, task: &mut Task<'_>) -> bool {
        let _ = self.closed.poll_unpin(task);
        if !self.claim.positions.progress(|it| it.is_deferring()) {
            self.age = None;
        } else if self.age.is_none() {
            self.age = Some(Box::pin(sleep(self.flush_after)));
        }
        // a transaction takes no output of deferred records and no letter after them, so only a flush helps
        let is_stuck = self.age.is_some() && self.claim.is_transactional() && self.poll_full(task);
        self.claim.gate.is_closed()
            || is_stuck
            || self.age.as_mut().is_some_and(|age| age.as_mut().poll(task).is_ready())
    }

    fn poll_full(&mut self, task: &mut Task<'_>) -> bool {
        let crowded = self.crowded.get_or_insert_with(|| {
            let claim = Arc::clone(&self.claim);
            Box::pin(async move {
                let positions = &claim.positions;
                positions.until(|_| positions.is_out_of_room() || positions.letter_needs_flush()).await;
            })
        });
        let is_full = crowded.as_mut().poll(task).is_ready();
        self.crowded.take_if(|_| is_full);
        is_full
    }

    /// Whether the actor must end without a flush, because its state lacks records that are still deferred.
    fn is_void(&self) -> bool {
        matches!(self.driver.state, State::Void)
    }

    /// Lets the running call finish, and starts no other.
    fn finish_record(&mut self, callee: &mut dyn PartitionCallee, task: &mut Task<'_>) -> Poll<()> {
        let _ = self.driver.poll_call(callee, task);
        let _ = self.driver.rest(task);
        if self.claim.gate.is_held() { Poll::Pending } else { Poll::Ready(()) }
    }

    /// Calls the actor once the lease is live. Returns `None` if the actor must end without a flush.
    fn flush(
        &mut self,
        callee: &mut dyn PartitionCallee,
        task: &mut Task<'_>,
    ) -> Poll<Option<(HandlerResult, Flush)>> {
        loop {
            if let Some((later, flush)) = &mut self.flushing {
                return later.poll(callee, task).map(|result| Some((result, flush.clone())));
            }
            // a drain does not wait for an operator
            if self.claim.gate.is_closed() && self.claim.positions.with(|it| it.is_blocked()) {
                return self.finish_record(callee, task).map(|()| None);
            }
            if let Some(delay) = &mut self.delay {
                ready!(delay.as_mut().poll(task));
                self.delay = None;
            }
            ready!(self.finish_record(callee, task));
            if self.is_void() {
                return Poll::Ready(None);
            }
            if callee.is_waiting() {
                // actix polls this future again when the wait is over, unless the actor is stopping
                task.waker().wake_by_ref();
                return Poll::Pending;
            }
            // an offset that the actor stores must not pass unstored output either
            if self.claim.has_unstored_output() {
                self.delay = Some(Box::pin(output_stored(Arc::clone(&self.claim))));
                continue;
            }
            match self.claim.gate.enter_to_finish() {
                Gate::Open => self.holds_gate = true,
                Gate::Fenced => {
                    self.delay = Some(while_fenced(&self.claim));
                    continue;
                }
                // `ended` is about to wake the actor
                Gate::Closed | Gate::Halted => return Poll::Pending,
            }
            let flush = Flush::new(self.claim.gate.is_closed(), self.claim.forces_flush().is_some());
            self.busy = Some(self.driver.handling.meter.actor().begin_work());
            self.claim.actor.set_running_step(Some(ActorStep::Flush));
            match callee.flush(flush.clone()) {
                Answer::Now(result) => return Poll::Ready(Some((result, flush))),
                Answer::Later(later) => {
                    self.flushing = Some((later.within(self.driver.handling.timeout), flush));
                }
            }
        }
    }

    /// Applies the result of a flush; returns whether the actor continues.
    fn flushed(&mut self, mut result: HandlerResult, flush: &Flush) -> bool {
        let OwnedPartition { actor, gate, positions, topic_partition: partition, .. } = &*self.claim;
        (self.flushing, self.age) = (None, None);
        self.busy = None;
        actor.set_running_step(None);
        let (is_final, keeps_open) = (flush.is_final, flush.is_kept_open());
        if result.is_ok()
            && keeps_open
            && flush.is_forced
            && positions.finished() < positions.acked()
            && let Some(why) = self.claim.forces_flush()
        {
            result = Err(
                format!("the actor kept records open, but {why}; finish them if Flush::is_forced").into()
            );
        }
        if let Err(error) = result {
            let (offset, why) = (positions.settled(), format!("the flush failed: {error:#}"));
            let message = "the partition's actor is dropped, and its uncommitted records will be redelivered";
            log_failure!(self.driver.handling.log, error, message, &why, %partition, offset, why);
            actor.failed(ActorStep::Flush, offset, why);
            return false;
        }
        self.claim.flushed(keeps_open);
        actor.set_unflushed(!is_final);
        self.holds_gate = false;
        gate.leave();
        !is_final
    }

    /// Whether the running call is an `AtomicResponse`, which actix polls outside this future and before anything else.
    fn runs_atomically(&mut self, callee: &dyn PartitionCallee) -> bool {
        let State::Handling(later) = &mut self.driver.state else { return false };
        self.answers_atomically
            && callee.is_waiting()
            && later.wake_on_answer(&Waker::from(Arc::new(EndOfCall(Arc::clone(&self.claim)))))
    }

    fn run(&mut self, callee: &mut dyn PartitionCallee, task: &mut Task<'_>) -> Poll<()> {
        if self.ended.as_mut().poll(task).is_ready() {
            return Poll::Ready(());
        }
        if self.flushing.is_none() && !self.is_flush_due(task) {
            let delivered = self.driver.poll(callee, task);
            if self.is_void() {
                return Poll::Ready(());
            }
            // the stream also ends the driver's request when the gate closes
            if !self.is_flush_due(task) || (delivered.is_ready() && !self.claim.gate.is_closed()) {
                return delivered;
            }
        }
        let answer = ready!(self.flush(callee, task));
        if !answer.is_some_and(|(result, flush)| self.flushed(result, &flush)) {
            return Poll::Ready(());
        }
        task.waker().wake_by_ref();
        Poll::Pending
    }

    /// Delivers records and flushes until the driver has to wait. Ready when the actor must end.
    fn poll(&mut self, callee: &mut dyn PartitionCallee, task: &mut Task<'_>) -> Poll<()> {
        let shared = lock(&self.decompressor).take().unwrap_or_else(|| self.driver.options.decompressor());
        let unused = replace(&mut self.driver.decompressor, shared);
        self.claim.actor.set_calling(true);
        let polled = self.run(callee, task);
        let is_calling = self.flushing.is_some() || self.runs_atomically(callee);
        self.claim.actor.set_calling(is_calling);
        let shared = replace(&mut self.driver.decompressor, unused);
        *lock(&self.decompressor) = Some(shared);
        self.claim.actor.changed.notify_waiters();
        polled
    }
}

/// Notes the end of a call, before the actor's mailbox is served.
struct EndOfCall(Arc<OwnedPartition>);

impl Wake for EndOfCall {
    fn wake(self: Arc<Self>) {
        self.0.actor.set_calling(false);
    }
}

/// Waits until the claim's released output is stored, or is blocked during a drain.
async fn output_stored(claim: Arc<OwnedPartition>) {
    let is_blocked = || claim.gate.is_closed() && claim.positions.with(|it| it.is_blocked());
    claim.positions.until(|it| it.held_by_output().is_none() || is_blocked()).await;
}

/// The driver is dropped after this, and reports the actor's end to the stream.
impl Drop for Hosted {
    fn drop(&mut self) {
        let OwnedPartition { actor, gate, positions, .. } = &*self.claim;
        self.flushing = None;
        self.handle.set_running(Weak::new());
        actor.set_address(None);
        // under a closed gate, the final commit or the seek must see what was not flushed
        if gate.is_closed() {
            positions.progress(|it| it.fail(i64::MIN..i64::MAX));
        } else {
            positions.actor_ended();
            actor.set_unflushed(false);
        }
        actor.set_calling(false);
        gate.set_buffered(false);
        if self.holds_gate {
            gate.leave();
        }
    }
}
