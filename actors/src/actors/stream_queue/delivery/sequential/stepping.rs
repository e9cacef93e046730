//! Lets the driver of a partition's actor do its own work between the records of a [`Driver`].

use std::mem::replace;
use std::task::{Context as Task, Poll};

use kafka_troupe_proto::kafka::compression::Decompressor;

use super::callee::ChunkCallee;
use super::{Driver, DriverState};
use crate::actors::stream_queue::StreamHandling;
#[cfg(feature = "state")]
use crate::actors::stream_queue::StreamQueue;
use crate::actors::stream_queue::delivery::handler::answer::Later;
use crate::actors::stream_queue::delivery::parts::SharedDecompressor;
#[cfg(feature = "state")]
use crate::base::mailbox::Address;
use crate::base::sync::lock;

impl Driver {
    pub(crate) fn handling(&self) -> &StreamHandling {
        &self.handling
    }

    #[cfg(feature = "state")]
    pub(crate) fn queue(&self) -> &Address<StreamQueue> {
        &self.queue
    }

    #[cfg(feature = "state")]
    pub(crate) fn is_between_turns(&self) -> bool {
        matches!(self.state, DriverState::Asking(_))
    }

    /// Whether the actor must end without a flush, because its state lacks records that are still deferred.
    pub(crate) fn is_actor_invalid(&self) -> bool {
        matches!(self.state, DriverState::ActorInvalid)
    }

    /// The call that the handler has not answered yet.
    pub(crate) fn pending_call(&mut self) -> Option<&mut Later> {
        match &mut self.state {
            DriverState::Handling(later) => Some(later),
            _ => None,
        }
    }

    /// Lets the running call of a record finish, and starts no other.
    pub(crate) fn finish_record(&mut self, callee: &mut dyn ChunkCallee, task: &mut Task<'_>) -> Poll<()> {
        let _ = self.poll_call(callee, task);
        let _ = self.rest(task);

        if self.is_handling() { Poll::Pending } else { Poll::Ready(()) }
    }

    /// Takes the stream's buffers for one poll, and returns the driver's own, which are never used.
    pub(crate) fn borrow_buffers(&mut self, of_stream: &SharedDecompressor) -> Decompressor {
        let shared = lock(of_stream).take().unwrap_or_else(|| self.options.decompressor());
        replace(&mut self.decompressor, shared)
    }

    pub(crate) fn return_buffers(&mut self, of_stream: &SharedDecompressor, unused: Decompressor) {
        *lock(of_stream) = Some(replace(&mut self.decompressor, unused));
    }
}
