//! The message from a fetcher to a stream: one per chunk of a partition, never one per record.

use std::ops::Range;
use std::sync::{Arc, Mutex};

use actix::Message;
use bytes::Bytes;
use kafka_troupe_proto::kafka::fetch::AbortedTransaction;

use super::{Joint, OwnedPartition, Round};
use crate::base::occupancy::Stay;
use crate::base::sync::lock;

/// Consecutive records of one partition, as they came from the broker: a slice of the
/// response, decoded where the user's code runs. Holds its stream's [`Credit`](super::Credit) until dropped.
#[derive(Message)]
#[rtype(result = "()")]
pub struct FetchedChunk {
    /// The claim under which the chunk was fetched.
    pub partition: Arc<OwnedPartition>,
    /// The requested offset. Earlier records in the first batch are not delivered.
    pub(crate) fetch_offset: i64,
    /// The offset of the next fetch, after the last complete batch.
    pub next_offset: i64,
    /// Complete record batches or message sets.
    pub records: Bytes,
    /// The aborted transactions to filter out under `read_committed`.
    pub(crate) aborted: Vec<AbortedTransaction>,
    /// See [`round`](Self::round).
    round: Round,
    /// The chunk has not reached its stream yet.
    is_in_transit: bool,
    /// The chunk has had a turn that did not finish it.
    is_returned: bool,
    /// The stream has checked the chunk for retries of other groups, which must not be delivered.
    pub(crate) is_screened: bool,
    /// Counts the chunk as a waiting message, until the stream's queue takes it from its mailbox.
    in_mailbox: Option<Stay>,
    charge: Arc<Charge>,
}

/// The credit that a chunk holds until its last copy is dropped.
struct Charge {
    claim: Arc<OwnedPartition>,
    bytes: usize,
    /// The offsets of the chunk as it was fetched.
    offsets: Range<i64>,
    /// Counts the records that the handler has not received yet.
    backlog: Mutex<Stay>,
}

impl Drop for Charge {
    fn drop(&mut self) {
        // The queue is updated first, because the fetchers that `give_back` wakes read it.
        self.claim.queue.remove(self.bytes);
        self.claim.credit.give_back(self.bytes);
    }
}

impl FetchedChunk {
    /// Whether the record at `offset` is given up. Moves `next_omitted` to the next offset at which to ask.
    #[cold]
    pub(crate) fn omits(&self, offset: i64, next_omitted: &mut i64) -> bool {
        *next_omitted = self.partition.next_omitted(offset + 1);
        self.partition.omits(offset).is_some()
    }

    /// Creates a chunk and charges it to its stream's credit.
    pub fn new(
        claim: Arc<OwnedPartition>,
        fetch_offset: i64,
        next_offset: i64,
        records: Bytes,
        aborted: Vec<AbortedTransaction>,
    ) -> Self {
        claim.credit.take(records.len());
        claim.queue.add(records.len());

        let in_mailbox = Some(claim.credit.queue_meter.enqueue(1));
        let backlog = claim.credit.handler_meter.enqueue(distance(fetch_offset, next_offset));
        let charge = Arc::new(Charge {
            claim: Arc::clone(&claim),
            bytes: records.len(),
            offsets: fetch_offset..next_offset,
            backlog: Mutex::new(backlog),
        });

        claim.positions.chunk_sent();
        let round = claim.gate.round();
        Self {
            partition: claim,
            fetch_offset,
            next_offset,
            records,
            aborted,
            round,
            is_in_transit: true,
            is_returned: false,
            is_screened: false,
            in_mailbox,
            charge,
        }
    }

    /// A copy for the partition's next turn, which shares this chunk's memory and credit.
    pub(crate) fn for_next_turn(&self) -> Self {
        Self {
            partition: Arc::clone(&self.partition),
            records: self.records.clone(),
            aborted: self.aborted.clone(),
            is_in_transit: false,
            is_returned: true,
            in_mailbox: None,
            charge: Arc::clone(&self.charge),
            ..*self
        }
    }

    /// Ends this chunk before the batch at this byte position and offset, and returns a chunk that begins
    /// there. That one keeps the earlier bytes, because they may end transactions.
    pub(crate) fn split_off(&mut self, position: usize, offset: i64) -> Self {
        let mut rest = self.for_next_turn();
        rest.fetch_offset = offset;
        rest.is_returned = false;

        self.next_offset = offset;
        self.records.truncate(position);
        rest
    }

    /// Counts the chunk as a message that the stream's queue has taken from its mailbox.
    pub(crate) fn leave_mailbox(&mut self) {
        if self.in_mailbox.is_some() {
            self.in_mailbox = None;
            self.partition.credit.queue_meter.count_message();
        }
    }

    /// Updates the handler's meter: the chunk's undelivered records count as waiting, except for the next
    /// `starting` ones, which are about to be delivered.
    pub(crate) fn count_backlog(&self, starting: u64) {
        let Range { start, end } = self.charge.offsets;
        let undelivered = distance(start.max(self.partition.positions.delivered()), end);

        lock(&self.charge.backlog).resize(undelivered.saturating_sub(starting));
    }

    /// Whether the chunk is back in its queue after a turn that did not finish it.
    pub(crate) fn is_returned(&self) -> bool {
        self.is_returned
    }

    /// Marks the chunk as received and compares it with the fetched position, which advances if the chunk is
    /// next.
    pub fn take_in(&mut self) -> Joint {
        self.round = self.partition.gate.round();
        let joint = self.partition.positions.advance_fetched(self.fetch_offset, self.next_offset);
        self.arrive();
        joint
    }

    /// The partition's round when the chunk was received. The chunk is delivered only in that round.
    pub(crate) fn round(&self) -> Round {
        self.round
    }

    /// Whether the claim has been neither closed nor halted since the chunk was received.
    pub(crate) fn is_current(&self) -> bool {
        self.partition.gate.is_current(self.round)
    }

    /// Marks the chunk as no longer in transit.
    ///
    /// The fetched position must be updated first. Otherwise a reset could find neither a chunk in transit
    /// nor an unhandled record, and proceed while this chunk is being queued.
    fn arrive(&mut self) {
        if self.is_in_transit {
            self.is_in_transit = false;
            self.partition.positions.chunk_arrived();
        }
    }
}

/// The number of offsets in `from..to`.
fn distance(from: i64, to: i64) -> u64 {
    u64::try_from(to.saturating_sub(from)).unwrap_or(0)
}

impl Drop for FetchedChunk {
    fn drop(&mut self) {
        // Resets wait for chunks in transit, so one that is dropped on its way must not stay counted.
        self.arrive();
    }
}
