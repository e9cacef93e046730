//! One partition of a fetcher: its position, and whether and how it is requested.

use std::sync::Arc;

use actix::Recipient;
use kafka_troupe_proto::kafka::fetch::{FetchPartition, FetchedPartition};
use kafka_troupe_proto::kafka::metadata::TopicId;

use crate::actors::broker_fetcher::{Assigned, FetchSettings};
use crate::data::registry::{FetchedChunk, OwnedPartition};

/// One partition in a [`Rotation`](super::Rotation).
pub(in super::super) struct Entry {
    pub(super) assigned: Assigned,
    /// The index of the partition's stream in the rotation.
    pub(super) stream: usize,
    /// Whether the broker is a follower, whose log may lag behind the leader's.
    pub(super) follows: bool,
    /// The sort key for requests. Brokers fill a response in order, so a partition that got records moves to
    /// the back.
    pub(super) order: u64,
    /// The id of the topic to which `next` belongs. It is the first id that the claim has, and never changes.
    pub(super) topic_id: Option<TopicId>,
    /// The next offset to request. Starts at the claim's fetched offset,
    /// which advances only when the stream accepts a chunk.
    pub(super) next: i64,
    /// The fetch size when the partition was last planned.
    pub(super) size: usize,
    /// A raised fetch size, which applies until an oversized batch has arrived.
    pub(super) raised: Option<i32>,
    /// The entry's part in the request in flight.
    pub(super) request: RequestState,
    /// For a quiet partition, the leader epoch that the broker's session has. `None` while the partition is
    /// active.
    pub(super) quiet_epoch: Option<i32>,
    /// Set when the partition is left out of a request although its own queue is empty. The value is the
    /// stream's [`openings`](crate::data::registry::Credit::openings) at that time, which change when a full
    /// stream frees bytes.
    pub(super) denied_at: Option<usize>,
    /// The value of `Rotation::record_sets` by which the partition should have got records. Until then, its
    /// wait behind other partitions is no stall (`waiting.rs`).
    pub(super) due_by: Option<u64>,
    /// Whether the partition was added since the rotation last noted which partitions wait, and has had no
    /// empty response.
    pub(super) is_new: bool,
}

/// What the response in flight has said about a partition so far.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RequestState {
    /// The response must be ignored: it belongs to an earlier claim, or a part of it was discarded.
    None,
    /// The response has not mentioned the partition.
    Sent,
    /// The response has listed the partition without records.
    Empty,
    /// Records have arrived, and more may follow.
    Served,
}

/// A chunk and the stream that it must be sent to.
pub(in super::super) struct AddressedChunk {
    pub(in super::super) stream: Recipient<FetchedChunk>,
    pub(in super::super) chunk: FetchedChunk,
}

impl Entry {
    pub(super) fn new(assigned: Assigned, stream: usize, follows: bool, order: u64) -> Self {
        let topic_id = assigned.partition.log.lineage().topic_id();
        let next = assigned.partition.positions.fetched();

        Self {
            assigned,
            stream,
            follows,
            order,
            topic_id,
            next,
            size: 1,
            raised: None,
            request: RequestState::None,
            quiet_epoch: None,
            denied_at: None,
            due_by: None,
            is_new: true,
        }
    }

    /// Takes over an id that the claim has got since the partition was added without one. Returns whether it
    /// did.
    pub(super) fn adopt_topic_id(&mut self) -> bool {
        if self.topic_id.is_some() {
            return false;
        }

        self.topic_id = self.assigned.partition.log.lineage().topic_id();
        self.topic_id.is_some()
    }

    /// Whether fetched records would be used. They would be discarded if the partition is closed or halted or
    /// its stream has ended; a restart fetches from the stream's position again.
    pub(super) fn is_deliverable(&self) -> bool {
        let gate = &self.assigned.partition.gate;
        !gate.is_closed() && !gate.is_halted() && self.assigned.stream.connected()
    }

    /// Whether the partition's queue and its stream can take another fetch.
    ///
    /// A partition with an empty queue also has room if bytes became free since it was left out, even if they
    /// are in use again. Otherwise the fetcher of a nearer broker could take them first each time, and starve
    /// this partition.
    pub(super) fn has_room(&self, settings: &FetchSettings) -> bool {
        let OwnedPartition { credit, queue, .. } = &*self.assigned.partition;
        let chunks_per_fetch = self.size.div_ceil(settings.chunk_bytes());
        let missed_free_bytes =
            || queue.is_idle() && self.denied_at.is_some_and(|at| at != credit.openings());

        credit.admits(queue, chunks_per_fetch) && (credit.free_bytes() > 0 || missed_free_bytes())
    }

    /// Whether the partition has lag: the broker is known to have records that have not been fetched.
    pub(super) fn is_behind(&self) -> bool {
        self.next < self.assigned.partition.log.readable_end()
    }

    /// Whether the last request asks for records that exist and have not come.
    pub(super) fn awaits_records(&self) -> bool {
        matches!(self.request, RequestState::Sent | RequestState::Empty) && self.is_behind()
    }

    /// Whether the partition has nothing to fetch and nothing queued.
    pub(super) fn is_idle(&self) -> bool {
        self.raised.is_none() && self.assigned.partition.queue.is_idle() && !self.is_behind()
    }

    /// The partition's size limit in a request.
    pub(super) fn max_bytes(&self) -> i32 {
        self.raised.unwrap_or(i32::try_from(self.size).unwrap_or(i32::MAX))
    }

    /// Marks the partition as requested, and returns its entry in the request.
    pub(super) fn begin_request(&mut self) -> FetchPartition {
        self.request = RequestState::Sent;
        self.denied_at = None;

        let claim = &self.assigned.partition;
        FetchPartition {
            partition: claim.topic_partition.partition,
            leader_epoch: claim.log.leader_epoch(),
            offset: self.next,
            max_bytes: self.max_bytes(),
        }
    }

    /// Builds a chunk of the first `bytes` of the record set, and advances to `next_offset`.
    pub(super) fn chunk(
        &mut self,
        fetched: FetchedPartition,
        bytes: usize,
        next_offset: i64,
        leader_epoch: i32,
    ) -> AddressedChunk {
        self.raised = None;
        self.request = RequestState::Served;
        let fetch_offset = std::mem::replace(&mut self.next, next_offset);

        let claim = Arc::clone(&self.assigned.partition);
        claim.log.update_lineage(|lineage| lineage.fetched(leader_epoch));
        let whole_batches = &fetched.records[..bytes];
        // The claim notes the leader epochs and the timestamps of these batches.
        claim.evidence.fetched(whole_batches, fetch_offset, next_offset, leader_epoch);
        let delay = claim.settings.delay.unwrap_or_default();
        claim.log.note_times(whole_batches, fetch_offset, claim.positions.acked(), delay);

        // A partial batch at the end stays in memory with the chunk, so it is cut off only after it has been
        // charged.
        let mut chunk = FetchedChunk::new(claim, fetch_offset, next_offset, fetched.records, fetched.aborted);
        chunk.records.truncate(bytes);

        AddressedChunk { stream: self.assigned.stream.clone(), chunk }
    }
}
