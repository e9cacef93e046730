//! Tracks the acknowledged position and the hold of each partition that has records in flight.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use kafka_troupe_proto::group::OffsetTracker;

use crate::actors::stream_queue::ChunkFailed;
use crate::data::lease::LeaseCheck;
use crate::data::record::ConsumeError;
use crate::data::registry::{FetchedChunk, Gate, OwnedPartition, Round};

/// The source of a record: the key of its claim in [`Claims`], and the round of its chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Origin {
    claim: u64,
    pub(super) round: Round,
}

/// The active claims, numbered in the order of their first chunks.
#[derive(Default)]
pub(super) struct Claims {
    met: u64,
    claims: BTreeMap<u64, ClaimProgress>,
    /// The claims that may have become idle since the last rest, which therefore need not visit the others.
    touched: Vec<u64>,
    /// The total number of records being handled, for the stream's status.
    running: Arc<AtomicU32>,
}

/// The progress of one claim. The hold lasts until the handler has finished all its records, because the next owner may
/// start then (INV-2). Records that await a retry do not extend the hold, or a release would wait for their backoffs. A
/// new round can therefore begin while they wait, and they then have no effect.
struct ClaimProgress {
    partition: Arc<OwnedPartition>,
    round: Round,
    /// The offsets in flight in this round.
    tracker: OffsetTracker,
    /// Records with the handler.
    running: usize,
    /// Records taken and neither done nor dropped, also of earlier rounds.
    taken: usize,
    /// The gate tells a drain to wait for the taken records.
    is_buffered: bool,
    /// A record of this round was dropped before it finished, so a drain must not deliver later ones.
    has_gap: bool,
    entered: bool,
    checked: LeaseCheck,
    /// A read error, reported only once all earlier records have finished, so that the refetch does not repeat them.
    unreadable: Option<ConsumeError>,
}

impl ClaimProgress {
    fn new(partition: Arc<OwnedPartition>, round: Round) -> Self {
        let tracker = OffsetTracker::new(partition.positions.delivered());
        let checked = LeaseCheck::default();
        Self {
            partition,
            round,
            tracker,
            running: 0,
            taken: 0,
            is_buffered: false,
            has_gap: false,
            entered: false,
            checked,
            unreadable: None,
        }
    }

    fn open(&mut self) -> Gate {
        if self.entered {
            return self.partition.gate.recheck(self.round, &mut self.checked);
        }
        let gate = self.partition.gate.enter(self.round);
        self.entered = gate == Gate::Open;
        gate
    }

    /// Opens the gate for a gathered record, also during a drain under the lease.
    fn open_to_finish(&mut self) -> Gate {
        // an earlier record of the same batch has just passed, and needs the hold
        if self.running > 0 {
            return Gate::Open;
        }
        let gate = self.open();
        if gate != Gate::Closed || self.has_gap || self.partition.gate.is_halted() {
            return gate;
        }
        self.entered = self.partition.gate.enter_to_finish() == Gate::Open;
        if self.entered { Gate::Open } else { Gate::Closed }
    }

    fn set_buffered(&mut self, is_buffered: bool) {
        if std::mem::replace(&mut self.is_buffered, is_buffered) != is_buffered {
            self.partition.gate.set_buffered(is_buffered);
        }
    }

    fn release(&mut self) {
        if std::mem::take(&mut self.entered) {
            self.partition.gate.leave();
        }
    }

    fn acknowledge(&self) {
        // the output of a gathered record may summarise others
        match self.is_buffered {
            true => self.partition.positions.ack(self.tracker.acked()),
            false => self.partition.positions.ack_each(self.tracker.acked()),
        }
    }

    fn take_unreadable(&mut self) -> Option<ChunkFailed> {
        if self.taken > 0 {
            return None;
        }
        let error = self.unreadable.take()?;
        Some(ChunkFailed { partition: Arc::clone(&self.partition), error })
    }
}

impl Drop for ClaimProgress {
    fn drop(&mut self) {
        self.set_buffered(false);
        self.release();
    }
}

impl Claims {
    pub(super) fn new(running: Arc<AtomicU32>) -> Self {
        Self { running, ..Self::default() }
    }

    /// Registers the claim of the next chunk. Returns `None` if the chunk is stale or starts past the delivered
    /// position. That happens after a read error, where reading on would skip records.
    pub(super) fn register(&mut self, chunk: &FetchedChunk) -> Option<Origin> {
        let (partition, round) = (&chunk.partition, chunk.round());
        if !chunk.is_current() || chunk.fetch_offset > partition.positions.delivered() {
            return None;
        }
        let known = self.claims.iter_mut().find(|(_, claim)| Arc::ptr_eq(&claim.partition, partition));
        let Some((number, claim)) = known else {
            self.met += 1;
            self.claims.insert(self.met, ClaimProgress::new(Arc::clone(partition), round));
            self.touched.push(self.met);
            return Some(Origin { claim: self.met, round });
        };
        if claim.round != round {
            (claim.round, claim.tracker) = (round, OffsetTracker::new(partition.positions.delivered()));
            (claim.unreadable, claim.has_gap) = (None, false);
        }
        Some(Origin { claim: *number, round })
    }

    fn touch(&mut self, origin: Origin) -> Option<&mut ClaimProgress> {
        if self.touched.last() != Some(&origin.claim) {
            self.touched.push(origin.claim);
        }
        self.claims.get_mut(&origin.claim)
    }

    /// The claim, if it is still in the round of `origin`, even if halted.
    fn current(&mut self, origin: Origin) -> Option<&mut ClaimProgress> {
        let claim = self.touch(origin)?;
        (claim.round == origin.round && claim.partition.gate.round() == origin.round).then_some(claim)
    }

    /// Checks whether records of this claim may be read now.
    pub(super) fn gate(&mut self, origin: Origin) -> Gate {
        let Some(claim) = self.current(origin) else { return Gate::Halted };
        let gate = claim.open();
        if gate != Gate::Open && claim.running == 0 {
            claim.release();
        }
        gate
    }

    /// Starts tracking the next record; returns `false` for a duplicate or a stale round. A drain waits for a record that
    /// `is_gathered`.
    pub(super) fn take(&mut self, origin: Origin, offset: i64, is_gathered: bool) -> bool {
        let Some(claim) = self.current(origin) else { return false };
        let is_next = claim.tracker.take(offset);
        if is_next {
            claim.taken += 1;
            claim.set_buffered(is_gathered);
            claim.partition.positions.advance_delivered(offset + 1);
        }
        is_next
    }

    /// Notes that no more records exist before `next`.
    pub(super) fn pass(&mut self, origin: Origin, next: i64) {
        if let Some(claim) = self.current(origin) {
            claim.tracker.pass(next);
            claim.partition.positions.advance_delivered(next);
            claim.acknowledge();
        }
    }

    /// Checks the gate before a delivery (INV-1). After [`Gate::Open`], call [`answered`](Self::answered). A
    /// record that `may_drain` is also delivered during a drain.
    pub(super) fn open(&mut self, origin: Origin, may_drain: bool) -> Gate {
        let Some(claim) = self.current(origin) else { return Gate::Halted };
        let gate = if may_drain { claim.open_to_finish() } else { claim.open() };
        if gate == Gate::Open {
            claim.running += 1;
            self.running.fetch_add(1, Relaxed);
        }
        gate
    }

    /// Notes that the handler has returned a result. The hold lasts until [`rest`](Self::rest).
    pub(super) fn answered(&mut self, origin: Origin) {
        if let Some(claim) = self.touch(origin) {
            claim.running -= 1;
            self.running.fetch_sub(1, Relaxed);
        }
    }

    /// Whether the result of a record from this origin still counts.
    pub(super) fn is_current(&mut self, origin: Origin) -> bool {
        self.current(origin).is_some()
    }

    /// Marks a record as finished. Returns how many records that acknowledges, or `None` if the result is stale.
    pub(super) fn finish(&mut self, origin: Origin, offset: i64, size: u64) -> Option<u32> {
        let claim = self.current(origin)?;
        let before = claim.tracker.acked_records();
        claim.tracker.finish(offset).then(|| {
            claim.acknowledge();
            claim.partition.positions.count(size);
            u32::try_from(claim.tracker.acked_records() - before).unwrap_or(u32::MAX)
        })
    }

    /// Stops tracking a finished or dropped record. Returns the deferred read error if this was the last record.
    pub(super) fn retire(&mut self, origin: Origin, offset: i64) -> Option<ChunkFailed> {
        let claim = self.touch(origin)?;
        claim.taken -= 1;
        if claim.is_buffered {
            claim.has_gap |= claim.round == origin.round && claim.tracker.acked() <= offset;
            claim.set_buffered(claim.taken > 0);
        }
        claim.take_unreadable()
    }

    /// Notes a read error. Returns it at once if no record is in flight, and otherwise defers it.
    pub(super) fn unreadable(&mut self, origin: Origin, error: ConsumeError) -> Option<ChunkFailed> {
        let claim = self.current(origin)?;
        claim.unreadable = Some(error);
        claim.take_unreadable()
    }

    /// Releases the holds on partitions that have no record with the handler, so that a drain can finish.
    pub(super) fn rest(&mut self, reading: Option<Origin>) {
        let reading = reading.map(|origin| origin.claim);
        for number in self.touched.drain(..) {
            let Some(claim) = self.claims.get_mut(&number).filter(|claim| claim.running == 0) else {
                continue;
            };
            claim.release();
            if claim.taken == 0 && reading != Some(number) {
                self.claims.remove(&number);
            }
        }
        self.touched.extend(reading);
    }

    /// The partitions that are being read or have records in flight.
    pub(super) fn partitions(&self) -> impl Iterator<Item = &Arc<OwnedPartition>> {
        self.claims.values().map(|claim| &claim.partition)
    }

    pub(super) fn clear(&mut self) {
        self.claims.clear();
        self.running.store(0, Relaxed);
    }
}
