//! The requests that a fetcher serves and the events that it emits.

use std::sync::Arc;
use std::time::Duration;

use actix::{Message, Recipient};
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::error_code::Disposition;
use tokio::time::Instant;

use crate::data::registry::{FetchedChunk, OwnedPartition};

/// A partition to be fetched, and the stream that gets its chunks.
#[derive(Clone)]
pub struct Assigned {
    /// The claim. Fetching starts at its fetched offset, which is reset first if missing.
    pub partition: Arc<OwnedPartition>,
    /// The stream's mailbox.
    pub stream: Recipient<FetchedChunk>,
}

/// Starts fetching partitions, each from its fetched offset.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct AddPartitions {
    /// The partitions and their streams.
    pub(crate) partitions: Vec<Assigned>,
    /// Whether the broker is a follower. If so, an out-of-range offset is retried at the leader, not reset
    /// (KIP-392).
    pub(crate) follows: bool,
}

/// Omits `client.rack` from requests for a time, so that the leader stops redirecting to a replica that has
/// failed.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct NameNoReplica {
    /// When to resume sending `client.rack`.
    pub(crate) until: Instant,
}

/// Stops fetching the given partitions.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct RemovePartitions(pub(crate) Vec<TopicPartition>);

/// Stops the fetcher and closes its connection.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct Stop;

/// A partition that failed: its claim, how to recover, and the error message.
pub(crate) type FailedPartition = (Arc<OwnedPartition>, Disposition, String);

/// Returns failed partitions from a fetcher to the manager.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct PartitionsFailed {
    /// The id of the fetcher's broker.
    pub(crate) broker: i32,
    /// The partitions and their errors.
    pub(crate) partitions: Vec<FailedPartition>,
    /// A backoff that overrides `refresh.leader.backoff.ms` when a retry is expensive or unlikely to succeed
    /// soon.
    pub(crate) rest: Option<Duration>,
}

/// Returns partitions to the manager because their leader redirected them to a replica in the client's rack
/// (KIP-392).
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct ReplicaPreferred {
    /// The id of the leader.
    pub(crate) broker: i32,
    /// The claims, each with the broker id of its preferred replica.
    pub(crate) partitions: Vec<(Arc<OwnedPartition>, i32)>,
}
