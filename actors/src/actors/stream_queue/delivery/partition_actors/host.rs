//! The life of a partition's actor under its claim, which is the same with and without durable state.

use std::any::Any;
use std::sync::Arc;
use std::task::{Context as Task, Poll, Wake};

use futures_util::FutureExt as _;
use futures_util::future::{Fuse, LocalBoxFuture};
use kafka_troupe_proto::kafka::compression::Decompressor;
use tokio::time::sleep;

use crate::actors::stream_queue::delivery::ALL_OFFSETS;
use crate::actors::stream_queue::delivery::parts::{DriverParts, SharedDecompressor};
use crate::actors::stream_queue::delivery::sequential::Driver;
use crate::data::registry::OwnedPartition;

/// Ties a running actor to its claim. While the host lives, a drain of the partition waits.
///
/// Its owner adds the work between records, and calls [`retire_actor`](Self::retire_actor) when it is
/// dropped.
pub(super) struct PartitionHost {
    pub(super) claim: Arc<OwnedPartition>,
    /// Delivers the partition's records.
    pub(super) driver: Driver,
    decompressor: SharedDecompressor,
    /// Wakes the actor when its gate closes.
    closed: Fuse<LocalBoxFuture<'static, ()>>,
    /// Ends the actor when its claim is lost, or its drain is cut off.
    ended: LocalBoxFuture<'static, ()>,
    /// A flush or a burst of timers has entered the gate.
    holds_gate: bool,
}

impl PartitionHost {
    /// Publishes `address`, which is the actor's `Addr`, and asks for the first turn.
    pub(super) fn new(
        parts: DriverParts,
        claim: Arc<OwnedPartition>,
        address: Arc<dyn Any + Send + Sync>,
    ) -> Self {
        // A drain must wait for the final flush or the last seal, and not just for the running call.
        claim.gate.set_buffered(true);
        claim.actor.set_address(Some(address));

        let closing = Arc::clone(&claim);
        let ending = Arc::clone(&claim);

        Self {
            claim,
            decompressor: Arc::clone(&parts.decompressor),
            driver: Driver::new(parts),
            closed: async move { closing.gate.closed().await }.boxed_local().fuse(),
            ended: Box::pin(async move { ending.gate.drain_ended().await }),
            holds_gate: false,
        }
    }

    /// Ends when the actor must be terminated: one drain timeout after its claim has ended. Until then it may
    /// refuse to stop, or hang in `ctx.wait`. Its partition's release waits for neither.
    pub(super) fn deadline(&self) -> LocalBoxFuture<'static, ()> {
        let claim = Arc::clone(&self.claim);
        let limit = self.driver.handling().settings.drain_timeout;

        Box::pin(async move {
            claim.gate.drain_ended().await;
            sleep(limit).await;

            tracing::warn!(
                partition = %claim.topic_partition,
                ?limit,
                why = "troupe.drain.timeout.ms",
                "terminating an actor that has outlived its partition; let Actor::stopping return \
                 Running::Stop, and limit the time of each ctx.wait"
            );
        })
    }

    /// Ready when the actor must end at once, because its claim is lost or its drain is cut off.
    pub(super) fn poll_ended(&mut self, task: &mut Task<'_>) -> Poll<()> {
        self.ended.as_mut().poll(task)
    }

    /// Makes `task` wake when the gate closes.
    pub(super) fn wake_on_close(&mut self, task: &mut Task<'_>) {
        let _ = self.closed.poll_unpin(task);
    }

    /// Takes the stream's buffers for one poll. Pass the result to [`Self::return_buffers`].
    pub(super) fn borrow_buffers(&mut self) -> Decompressor {
        self.driver.borrow_buffers(&self.decompressor)
    }

    pub(super) fn return_buffers(&mut self, unused: Decompressor) {
        self.driver.return_buffers(&self.decompressor, unused);
    }

    /// Holds the gate that the caller has entered, until [`Self::leave_gate`] or the actor's end.
    pub(super) fn keep_gate(&mut self) {
        self.holds_gate = true;
    }

    pub(super) fn leave_gate(&mut self) {
        self.holds_gate = false;
        self.claim.gate.leave();
    }

    /// Withdraws the actor's address, and fails its unfinished work. Returns whether the claim continues, and
    /// has been rewound for the next actor.
    pub(super) fn retire_actor(&self) -> bool {
        let OwnedPartition { actor, gate, positions, .. } = &*self.claim;
        actor.set_address(None);

        if gate.is_closed() {
            // The positions stay, because the final commit or the seek must see what was not flushed.
            positions.progress(|progress| progress.fail(ALL_OFFSETS));
            return false;
        }

        self.claim.actor_ended();
        true
    }
}

/// The sequential driver is dropped after this, and reports the actor's end to the stream.
impl Drop for PartitionHost {
    fn drop(&mut self) {
        self.claim.gate.set_buffered(false);
        if self.holds_gate {
            self.leave_gate();
        }
    }
}

/// Notes the end of a call, before the actor's mailbox is served.
pub(super) struct EndOfCall(pub(super) Arc<OwnedPartition>);

impl Wake for EndOfCall {
    fn wake(self: Arc<Self>) {
        self.0.actor.set_calling(false);
    }
}
