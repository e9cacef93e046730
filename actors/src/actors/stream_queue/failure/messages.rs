//! The messages that tell a stream of a failure, and of what the policy has decided.

use std::sync::Arc;

use actix::Message;

use super::known_failures::{FailedWith, LastFailure};
use crate::actors::stream_queue::{Ending, Failure};
use crate::data::record::ConsumeError;
use crate::data::registry::OwnedPartition;

/// The failure policy stops a partition until a resume, a skip or a seek.
#[derive(Message, Clone)]
#[rtype(result = "()")]
pub(crate) struct PartitionFailed(pub(crate) Failure);

/// The failure policy stops all partitions of a stream, including those assigned later.
#[derive(Message, Clone)]
#[rtype(result = "()")]
pub(crate) struct StreamFailed(pub(crate) Failure);

/// The failure policy skipped a record: it is acknowledged without having been handled.
#[derive(Message, Clone)]
#[rtype(result = "()")]
pub(crate) struct Skipped(pub(crate) Failure);

/// The record was written to a dead-letter topic, and is acknowledged.
#[derive(Message, Clone)]
#[rtype(result = "()")]
pub(crate) struct DeadLettered(pub(crate) Failure);

/// The record at this offset has a dead letter or a retry, and is not delivered again.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct GivenUp(pub(crate) Arc<OwnedPartition>, pub(crate) i64);

/// The failure policy has seen that the record at this offset has ended a handler, and has counted that.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct EndingSeen {
    pub(crate) claim: Arc<OwnedPartition>,
    pub(crate) offset: i64,
    pub(crate) last: LastFailure,
}

/// A halt was added to or removed from these partitions.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct HaltsChanged(pub(crate) Vec<Arc<OwnedPartition>>);

/// The rest of a chunk is unreadable. The partition is refetched after a backoff, and no later record is
/// delivered.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct ChunkFailed {
    /// The claim under which the chunk was fetched.
    pub(crate) partition: Arc<OwnedPartition>,
    /// The offset and cause of the failure.
    pub(crate) error: ConsumeError,
}

/// The handler has ended: it panicked or stopped itself.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct HandlerGone {
    pub(crate) instance: u64,
    /// The record or batch that ended the handler, and any other unresolved failures.
    pub(crate) failed: Vec<FailedWith>,
    pub(crate) ending: Ending,
}

impl HandlerGone {
    /// The end of the handler with this number, whose driver is being dropped.
    pub(crate) fn new(instance: u64, mut failed: Vec<FailedWith>) -> Self {
        let ending = Ending::current();
        for failure in failed.iter_mut().filter(|failure| failure.is_unexplained()) {
            failure.ending = ending.clone();
        }

        Self { instance, failed, ending }
    }
}
