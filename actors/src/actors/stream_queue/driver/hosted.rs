//! Drives the actor of one partition: delivers its records through a [`Driver`], and flushes it between two of them.

use std::future::Future;
use std::mem::replace;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context as Task, Poll, ready};
use std::time::Duration;

use actix::fut::ActorFuture;
use actix::prelude::*;
use futures_util::FutureExt as _;
use futures_util::future::{Fuse, LocalBoxFuture};
use kafka_troupe_proto::kafka::compression::Decompressor;
use tokio::time::{Sleep, sleep};

use super::feed::Feed;
use super::{Driver, DriverParts, State};
use crate::actors::stream_queue::Flush;
use crate::actors::stream_queue::answer::{Answer, Later};
use crate::actors::stream_queue::hold::{Delay, while_fenced};
use crate::base::sync::lock;
use crate::data::record::HandlerResult;
use crate::data::registry::{ActorStep, Gate, OwnedPartition};

/// The default age at which a deferred record causes a flush.
const FLUSH_AFTER: Duration = Duration::from_secs(60);

/// The buffers that the actors of a stream use in turn, so that their memory does not grow with the partitions.
pub(in super::super) type SharedDecompressor = Arc<Mutex<Option<Decompressor>>>;

pub(super) struct Hosted<H: Actor, F: Feed> {
    claim: Arc<OwnedPartition>,
    driver: Driver<H, F>,
    decompressor: SharedDecompressor,
    /// Wakes the actor when its gate closes.
    closed: Fuse<LocalBoxFuture<'static, ()>>,
    /// Ends the actor when its claim is lost, or its drain is cut off.
    ended: LocalBoxFuture<'static, ()>,
    /// Runs from the first deferred record until the flush is due.
    age: Option<Pin<Box<Sleep>>>,
    /// The flush's wait for the lease or for output.
    delay: Option<Delay>,
    /// The flush in progress, and whether it is the final one. It holds the gate.
    flushing: Option<(Later<H>, bool)>,
    holds_gate: bool,
}

impl<H, F: Feed> Hosted<H, F>
where
    H: Actor<Context = Context<H>> + Handler<F::Message> + Handler<Flush>,
    <H as Handler<F::Message>>::Result: 'static,
    <H as Handler<Flush>>::Result: 'static,
{
    pub(super) fn new(parts: DriverParts, feed: F, claim: Arc<OwnedPartition>, address: Addr<H>) -> Self {
        claim.gate.set_buffered(true);
        claim.actor.set_unflushed(true);
        claim.actor.set_address(Some(Arc::new(address)));
        let (closing, ending) = (Arc::clone(&claim), Arc::clone(&claim));
        Self {
            claim,
            decompressor: Arc::clone(&parts.decompressor),
            driver: Driver::new(parts, feed),
            closed: async move { closing.gate.closed().await }.boxed_local().fuse(),
            ended: Box::pin(async move { ending.gate.drain_ended().await }),
            age: None,
            delay: None,
            flushing: None,
            holds_gate: false,
        }
    }

    fn is_flush_due(&mut self, task: &mut Task<'_>) -> bool {
        let _ = self.closed.poll_unpin(task);
        if !self.claim.positions.is_deferring() {
            self.age = None;
        } else if self.age.is_none() {
            self.age = Some(Box::pin(sleep(self.driver.handling.flush_after.unwrap_or(FLUSH_AFTER))));
        }
        // a transaction takes no output of deferred records, so only a flush makes room
        let outbox = self.claim.outbox();
        let is_stuck = self.age.is_some() && outbox.is_transactional() && outbox.is_full();
        self.claim.gate.is_closed()
            || is_stuck
            || self.age.as_mut().is_some_and(|age| age.as_mut().poll(task).is_ready())
    }

    /// Lets the running call and any dead letter finish, and starts neither.
    fn finish_record(&mut self, act: &mut H, ctx: &mut Context<H>, task: &mut Task<'_>) -> Poll<()> {
        if matches!(self.driver.state, State::Handling(_)) {
            let _ = Driver::wait(&mut self.driver, act, ctx, task);
        }
        let _ = self.driver.rest(task);
        if self.claim.gate.is_held() { Poll::Pending } else { Poll::Ready(()) }
    }

    /// Calls the actor once the lease is live. Returns the result and whether the flush is the final one.
    fn flush(
        &mut self,
        act: &mut H,
        ctx: &mut Context<H>,
        task: &mut Task<'_>,
    ) -> Poll<(HandlerResult, bool)> {
        loop {
            if let Some((later, is_final)) = &mut self.flushing {
                return later.poll(act, ctx, task).map(|result| (result, *is_final));
            }
            if let Some(delay) = &mut self.delay {
                ready!(delay.as_mut().poll(task));
                self.delay = None;
            }
            ready!(self.finish_record(act, ctx, task));
            if ctx.waiting() {
                // actix polls this future again when the wait is over, unless the actor is stopping
                task.waker().wake_by_ref();
                return Poll::Pending;
            }
            // an offset that the actor stores must not pass unstored output either
            if self.claim.has_unstored_output() {
                let claim = Arc::clone(&self.claim);
                self.delay =
                    Some(Box::pin(async move { claim.outbox().until(|it| it.holds().is_none()).await }));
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
            let is_final = self.claim.gate.is_closed();
            match Answer::of::<Flush>(act.handle(Flush { is_final }, ctx), ctx) {
                Answer::Now(result) => return Poll::Ready((result, is_final)),
                Answer::Later(later) => {
                    self.flushing = Some((later.within(self.driver.handling.timeout), is_final));
                }
            }
        }
    }

    /// Applies the result of a flush; returns whether the actor continues.
    fn flushed(&mut self, result: HandlerResult, is_final: bool) -> bool {
        let OwnedPartition { actor, gate, positions, topic_partition: partition, .. } = &*self.claim;
        (self.flushing, self.age) = (None, None);
        if let Err(error) = result {
            let (offset, why) = (positions.settled(), format!("the flush failed: {error:#}"));
            tracing::error!(%partition, offset, why, "the partition's actor is dropped, and its uncommitted records will be redelivered");
            actor.failed(ActorStep::Flush, offset, why);
            return false;
        }
        positions.settle_all();
        actor.succeeded(ActorStep::Flush);
        actor.set_unflushed(!is_final);
        self.holds_gate = false;
        gate.leave();
        !is_final
    }

    fn run(&mut self, act: &mut H, ctx: &mut Context<H>, task: &mut Task<'_>) -> Poll<()> {
        if self.ended.as_mut().poll(task).is_ready() {
            return Poll::Ready(());
        }
        if self.flushing.is_none() && !self.is_flush_due(task) {
            let delivered = Pin::new(&mut self.driver).poll(act, ctx, task);
            // the stream also ends the driver's request when the gate closes
            if !self.is_flush_due(task) || (delivered.is_ready() && !self.claim.gate.is_closed()) {
                return delivered;
            }
        }
        let (result, is_final) = ready!(self.flush(act, ctx, task));
        if !self.flushed(result, is_final) {
            return Poll::Ready(());
        }
        task.waker().wake_by_ref();
        Poll::Pending
    }
}

impl<H, F: Feed> ActorFuture<H> for Hosted<H, F>
where
    H: Actor<Context = Context<H>> + Handler<F::Message> + Handler<Flush>,
    <H as Handler<F::Message>>::Result: 'static,
    <H as Handler<Flush>>::Result: 'static,
{
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, act: &mut H, ctx: &mut Context<H>, task: &mut Task<'_>) -> Poll<()> {
        let shared = lock(&self.decompressor).take().unwrap_or_else(|| self.driver.options.decompressor());
        let unused = replace(&mut self.driver.decompressor, shared);
        let polled = self.run(act, ctx, task);
        let shared = replace(&mut self.driver.decompressor, unused);
        *lock(&self.decompressor) = Some(shared);
        self.claim.actor.changed.notify_waiters();
        polled
    }
}

/// The driver is dropped after this, and reports the actor's end to the stream.
impl<H: Actor, F: Feed> Drop for Hosted<H, F> {
    fn drop(&mut self) {
        let OwnedPartition { actor, gate, positions, .. } = &*self.claim;
        self.flushing = None;
        actor.set_address(None);
        // under a closed gate, the final commit or the seek must see what was not flushed
        if !gate.is_closed() {
            positions.forget_deferred();
            actor.set_unflushed(false);
        }
        gate.set_buffered(false);
        if self.holds_gate {
            gate.leave();
        }
    }
}
