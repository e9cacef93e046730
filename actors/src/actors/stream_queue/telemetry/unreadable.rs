//! Tracks partitions that are blocked by an unreadable record. Their queued chunks are dropped and refetched,
//! because continuing with the next chunk would skip the rest of this one.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;

use crate::actors::stream_queue::errors::advice::Advice;
use crate::base::clock;
use crate::base::retry::backoff;
use crate::data::record::ConsumeError;
use crate::data::registry::OwnedPartition;

/// The first backoff before a refetch, which doubles up to [`LONGEST_BACKOFF`]. Another replica may have an
/// intact copy.
const FIRST_BACKOFF: Duration = Duration::from_secs(1);
const LONGEST_BACKOFF: Duration = Duration::from_secs(30);

/// A partition that is blocked by an unreadable record.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub(crate) struct Unreadable {
    /// The record's location, the cause, and the offset that skips it.
    pub(crate) error: ConsumeError,
    /// When the error first occurred.
    pub(crate) since: SystemTime,
    /// The number of failed reads.
    pub(crate) attempts: u32,
}

/// The unreadable partitions of one stream.
#[derive(Default)]
pub(crate) struct UnreadablePartitions(OrderedMap<TopicPartition, BlockedClaim>);

struct BlockedClaim {
    claim: Arc<OwnedPartition>,
    unreadable: Unreadable,
}

impl UnreadablePartitions {
    /// Records a read error and returns its history. A repeated error is logged only once.
    pub(crate) fn failed(
        &mut self,
        claim: &Arc<OwnedPartition>,
        error: ConsumeError,
        stream: &str,
        group: &str,
    ) -> Unreadable {
        if let Some(known) = self.0.get_mut(&claim.topic_partition)
            && Arc::ptr_eq(&known.claim, claim)
            && known.unreadable.error == error
        {
            known.unreadable.attempts += 1;
            return known.unreadable.clone();
        }

        let offsets = error.offset..error.resume_at;
        let advice = Advice { group, partition: &claim.topic_partition, offsets };
        tracing::error!(stream, %error, %advice, "fetched records are unreadable; refetching with backoff");

        let unreadable = Unreadable { error, since: clock::now(), attempts: 1 };
        let blocked = BlockedClaim { claim: Arc::clone(claim), unreadable: unreadable.clone() };
        self.0.insert(claim.topic_partition.clone(), blocked);
        unreadable
    }

    /// The partitions that are still claimed and still blocked.
    pub(crate) fn still_blocked(&mut self) -> Vec<Unreadable> {
        self.0.retain(|_, BlockedClaim { claim, unreadable }| {
            !claim.gate.is_closed() && claim.positions.delivered() <= unreadable.error.offset
        });

        self.0.values().map(|blocked| blocked.unreadable.clone()).collect()
    }
}

/// The backoff before the next refetch.
pub(crate) fn pause_after(attempts: u32) -> Duration {
    backoff(FIRST_BACKOFF, attempts, LONGEST_BACKOFF)
}
