//! Tracks the acknowledged position and the hold of each partition that has records in flight.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use kafka_troupe_proto::group::OffsetTracker;
use slab::Slab;

use crate::actors::stream_queue::ChunkFailed;
use crate::base::clock::Tick;
use crate::data::lease::LeaseCheck;
use crate::data::record::ConsumeError;
use crate::data::registry::{FetchedChunk, Gate, OwnedPartition, Round};

/// The source of a record: the key of its claim in [`Claims`], and the round of its chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Origin {
    key: u32,
    /// Tells the claim from earlier ones with the same key.
    number: u32,
    pub(crate) round: Round,
}

/// Consecutive records that are tracked together.
#[derive(Clone, Copy)]
pub(crate) struct Extent {
    pub(crate) origin: Origin,
    pub(crate) first: i64,
    pub(crate) records: u32,
}

/// The claims that are being read or have records in flight.
#[derive(Default)]
pub(crate) struct Claims {
    met: u32,
    claims: Slab<ClaimProgress>,
    /// The claims that may have become idle since the last rest, which therefore need not visit the others.
    touched: Vec<u32>,
    /// The total number of records being handled, for the stream's status. Nothing else writes it.
    running: Arc<AtomicU32>,
}

/// The progress of one claim. The hold lasts until the handler has finished all its records, because the next owner may
/// start then (INV-2). Records that await a retry do not extend the hold, or a release would wait for their backoffs. A
/// new round can therefore begin while they wait, and they then have no effect.
struct ClaimProgress {
    partition: Arc<OwnedPartition>,
    number: u32,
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
    fn new(partition: Arc<OwnedPartition>, number: u32, round: Round) -> Self {
        let tracker = OffsetTracker::new(partition.positions.delivered());
        let checked = LeaseCheck::default();
        Self {
            partition,
            number,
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

    #[inline]
    fn open(&mut self) -> Gate {
        if self.entered && self.partition.gate.is_unchanged(self.round, &self.checked) {
            Gate::Open
        } else {
            self.check()
        }
    }

    fn check(&mut self) -> Gate {
        if !self.entered {
            let gate = self.partition.gate.enter(self.round);
            if gate != Gate::Open {
                return gate;
            }
            self.entered = true;
        }
        self.partition.gate.recheck(self.round, &mut self.checked)
    }

    /// Opens the gate for gathered records, also during a drain under the lease.
    fn open_to_finish(&mut self) -> Gate {
        let (usual, gate) = (self.open(), &self.partition.gate);
        if usual != Gate::Closed || self.has_gap || gate.is_halted() {
            return usual;
        }
        // a refused entry would end the hold, which other records may need
        let is_open = match self.entered {
            true => gate.is_draining() && gate.is_leased(),
            false => gate.enter_to_finish() == Gate::Open,
        };
        self.entered |= is_open;
        if is_open { Gate::Open } else { Gate::Closed }
    }

    #[inline]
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

    #[inline]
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

    /// Registers the claim of the next chunk, and returns the first offset to take. Returns `None` if the chunk is stale or
    /// starts past the delivered position. That happens after a read error, where reading on would skip records.
    pub(super) fn register(&mut self, chunk: &FetchedChunk) -> Option<(Origin, i64)> {
        let (partition, round, delivered) =
            (&chunk.partition, chunk.round(), chunk.partition.positions.delivered());
        if !chunk.is_current() || chunk.fetch_offset > delivered {
            return None;
        }
        let known = self.claims.iter().find(|(_, claim)| Arc::ptr_eq(&claim.partition, partition));
        let key = known.map(|(key, _)| key).unwrap_or_else(|| {
            self.met = self.met.wrapping_add(1);
            self.claims.insert(ClaimProgress::new(Arc::clone(partition), self.met, round))
        });
        let origin = Origin { key: key as u32, number: self.claims[key].number, round };
        let claim = self.touch(origin)?;
        if claim.round != round {
            (claim.round, claim.tracker) = (round, OffsetTracker::new(delivered));
            (claim.unreadable, claim.has_gap) = (None, false);
        }
        Some((origin, delivered.max(claim.tracker.reached())))
    }

    #[inline]
    fn touch(&mut self, origin: Origin) -> Option<&mut ClaimProgress> {
        if self.touched.last() != Some(&origin.key) {
            self.touched.push(origin.key);
        }
        self.claims.get_mut(origin.key as usize).filter(|claim| claim.number == origin.number)
    }

    /// The claim, if it is still in the round of `origin`, even if halted.
    #[inline]
    fn current(&mut self, origin: Origin) -> Option<&mut ClaimProgress> {
        let claim = self.touch(origin)?;
        (claim.round == origin.round && claim.partition.gate.round() == origin.round).then_some(claim)
    }

    /// Checks whether records of this claim may be read now. An open gate comes with the coarse time.
    #[inline]
    pub(super) fn gate(&mut self, origin: Origin) -> (Gate, Tick) {
        let Some(claim) = self.current(origin) else { return (Gate::Halted, Tick::default()) };
        let gate = claim.open();
        if gate != Gate::Open && claim.running == 0 {
            claim.release();
        }
        (gate, claim.checked.tick())
    }

    /// Starts tracking the next records, which end before `next`. Returns `false` for a stale round. A drain waits for
    /// records that `are_gathered`.
    #[inline]
    pub(crate) fn take(&mut self, extent: Extent, next: i64, are_gathered: bool) -> bool {
        let Some(claim) = self.current(extent.origin) else { return false };
        let is_next = claim.tracker.take_run(extent.first..next, extent.records);
        if is_next {
            claim.taken += extent.records as usize;
            claim.set_buffered(are_gathered);
            claim.partition.positions.advance_delivered(next);
        }
        is_next
    }

    /// Tracks the records from `offset` on apart from `kept`, with which they were taken.
    pub(crate) fn split(&mut self, kept: Extent, offset: i64) {
        if let Some(claim) = self.touch(kept.origin).filter(|claim| claim.round == kept.origin.round) {
            claim.tracker.split(kept.first, kept.records, offset);
        }
    }

    /// Notes that no more records exist before `next`.
    pub(super) fn pass(&mut self, origin: Origin, next: i64) {
        if let Some(claim) = self.current(origin) {
            claim.tracker.pass(next);
            claim.partition.positions.advance_delivered(next);
            claim.acknowledge();
        }
    }

    /// Checks the gate before a delivery (INV-1). After [`Gate::Open`], call [`answered`](Self::answered). Records that
    /// `may_drain` are also delivered during a drain.
    #[inline]
    pub(crate) fn open(&mut self, extent: Extent, may_drain: bool) -> Gate {
        let Some(claim) = self.current(extent.origin) else { return Gate::Halted };
        let gate = if may_drain { claim.open_to_finish() } else { claim.open() };
        if gate == Gate::Open {
            self.called(extent);
        }
        gate
    }

    /// Like [`open`](Self::open), directly after the claim's [gate](Self::gate) was found open.
    #[inline]
    pub(crate) fn called(&mut self, extent: Extent) {
        self.claims[extent.origin.key as usize].running += extent.records as usize;
        self.running.store(self.running.load(Relaxed) + extent.records, Relaxed);
    }

    /// Notes that the handler has returned a result. The hold lasts until [`rest`](Self::rest).
    #[inline]
    pub(crate) fn answered(&mut self, extent: Extent) {
        if let Some(claim) = self.touch(extent.origin) {
            claim.running -= extent.records as usize;
            self.running.store(self.running.load(Relaxed) - extent.records, Relaxed);
        }
    }

    /// Whether the result of a record from this origin still counts.
    pub(super) fn is_current(&mut self, origin: Origin) -> bool {
        self.current(origin).is_some()
    }

    /// Marks records as finished, unless their result is stale. Returns how many records that acknowledges.
    #[inline]
    pub(super) fn finish(&mut self, extent: Extent, bytes: u64) -> u32 {
        let Some(claim) = self.current(extent.origin) else { return 0 };
        let before = claim.tracker.acked_records();
        if claim.tracker.finish(extent.first) {
            claim.acknowledge();
            claim.partition.positions.count_all(extent.records.into(), bytes);
        }
        u32::try_from(claim.tracker.acked_records() - before).unwrap_or(u32::MAX)
    }

    /// Stops tracking finished or dropped records. Returns the deferred read error if they were the last.
    #[inline]
    pub(super) fn retire(&mut self, extent: Extent) -> Option<ChunkFailed> {
        let claim = self.touch(extent.origin)?;
        claim.taken -= extent.records as usize;
        if claim.is_buffered {
            claim.has_gap |= claim.round == extent.origin.round && claim.tracker.is_unfinished(extent.first);
            claim.set_buffered(claim.taken > 0);
        }
        claim.unreadable.as_ref()?;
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
        let reading = reading.map(|origin| origin.key);
        for key in self.touched.drain(..) {
            let Some(claim) = self.claims.get_mut(key as usize).filter(|claim| claim.running == 0) else {
                continue;
            };
            claim.release();
            if claim.taken == 0 && reading != Some(key) {
                self.claims.remove(key as usize);
            }
        }
        self.touched.extend(reading);
    }

    /// The partitions that are being read or have records in flight.
    pub(super) fn partitions(&self) -> impl Iterator<Item = &Arc<OwnedPartition>> {
        self.claims.iter().map(|(_, claim)| &claim.partition)
    }

    pub(super) fn clear(&mut self) {
        self.claims.clear();
        self.running.store(0, Relaxed);
    }
}
