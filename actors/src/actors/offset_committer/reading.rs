//! Reads what the stores hold for a claimed partition.

use std::sync::Arc;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::start;

use super::actor::OffsetCommitter;
use super::error::CommitError;
use super::stored::{Found, Stored, TopicNodes};

/// Reads the group's stored offset for a partition. Must be sent after the partition is claimed (rule 7).
#[derive(Message)]
#[rtype(result = "Result<Stored, CommitError>")]
pub struct ReadPosition {
    /// The partition to read.
    pub partition: TopicPartition,
    /// The nodes that reveal whether the offset predates the recreation of its topic. `None` skips that
    /// check.
    pub topics: Option<TopicNodes>,
}

/// Like [`ReadPosition`], but leaves the decision to the sender, which knows more of the topic and the group.
#[derive(Message)]
#[rtype(result = "Result<Found, CommitError>")]
pub(crate) struct ReadStores {
    pub(crate) read: ReadPosition,
    /// Whether a bridge claims the partition under a grant.
    pub(crate) is_granted: bool,
}

impl Handler<ReadStores> for OffsetCommitter {
    type Result = ResponseFuture<Result<Found, CommitError>>;

    fn handle(&mut self, ReadStores { read, is_granted }: ReadStores, _: &mut Self::Context) -> Self::Result {
        let queue = Arc::clone(&self.queue);
        Box::pin(async move { queue.stores.read(&read.partition, read.topics, is_granted).await })
    }
}

impl Handler<ReadPosition> for OffsetCommitter {
    type Result = ResponseFuture<Result<Stored, CommitError>>;

    fn handle(&mut self, read: ReadPosition, ctx: &mut Self::Context) -> Self::Result {
        let found = self.handle(ReadStores { read, is_granted: false }, ctx);
        Box::pin(async move {
            let found = found.await?;
            let start = start::decide(&found.evidence);
            Ok(Stored { position: found.position(&start), since: found.since })
        })
    }
}
