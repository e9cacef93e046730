//! Tracks the acknowledged position of each partition that has records in flight, and enters and leaves its
//! gate.
//!
//! A record is *taken* from when it leaves its chunk until it is retired. Meanwhile it is *running* whenever
//! the handler has it. Records finish in any order, but only a prefix is acknowledged: if 5, 6 and 7 are
//! taken and 6 and 7 finish, the position stays at 5, and moves to 8 when 5 finishes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use kafka_troupe_proto::group::OffsetTracker;
use slab::Slab;

use crate::actors::stream_queue::ChunkFailed;
use crate::base::clock::Tick;
use crate::data::lease::LeaseCheck;
use crate::data::record::ConsumeError;
use crate::data::registry::{FetchedChunk, Gate, OwnedPartition, Round};

/// The source of a record: the key of its claim in the slab of [`Claims`], and the round of its chunk.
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

/// What a drain does with records that are taken, but not yet with the handler.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnDrain {
    /// It waits until they are delivered, as for the records of a gathered batch.
    Deliver,
    /// It does not wait. The partition's next owner fetches them again.
    Drop,
}

/// Where the reading of a chunk begins.
pub(super) struct ChunkStart {
    pub(super) origin: Origin,
    /// The first offset to take.
    pub(super) from: i64,
}

/// The state of a gate.
pub(super) struct GateCheck {
    pub(super) gate: Gate,
    /// The coarse time, if the gate is open.
    pub(super) now: Tick,
}

/// The claims that are being read or have records in flight.
#[derive(Default)]
pub(crate) struct Claims {
    /// The [`Origin::number`] of the latest claim.
    last_number: u32,
    claims: Slab<TrackedClaim>,
    /// The keys of the claims that may have become idle since the last [`rest`](Self::rest), which visits
    /// only these.
    touched: Vec<u32>,
    /// The total number of records being handled, for the stream's status. Nothing else writes it.
    running: Arc<AtomicU32>,
}

/// The records in flight of one claim.
///
/// The gate stays entered until the handler has finished all of them, because the next owner may start once
/// it is left (INV-2). Records that await a retry do not keep it entered, or a release would wait for their
/// backoffs. A new round can therefore begin while they wait, and they then have no effect.
struct TrackedClaim {
    claim: Arc<OwnedPartition>,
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
    /// A record of this round was dropped before it finished, so a drain must not deliver later ones. If
    /// record 5 was dropped, 6 could not be acknowledged, and the handler would receive it before 5 and again
    /// after 5.
    has_gap: bool,
    /// The gate is entered, and must be left.
    entered: bool,
    checked: LeaseCheck,
    /// A read error, reported only once all earlier records have finished. If record 8 is unreadable while 7
    /// is in flight, an earlier report would fetch and deliver 7 again.
    unreadable: Option<ConsumeError>,
}

impl TrackedClaim {
    fn new(claim: Arc<OwnedPartition>, number: u32, round: Round) -> Self {
        let tracker = OffsetTracker::new(claim.positions.delivered());
        Self {
            claim,
            number,
            round,
            tracker,
            running: 0,
            taken: 0,
            is_buffered: false,
            has_gap: false,
            entered: false,
            checked: LeaseCheck::default(),
            unreadable: None,
        }
    }

    /// Checks the gate, and enters it if necessary.
    #[inline]
    fn open(&mut self) -> Gate {
        if self.entered && self.claim.gate.is_unchanged(self.round, &self.checked) {
            Gate::Open
        } else {
            self.check()
        }
    }

    fn check(&mut self) -> Gate {
        if !self.entered {
            let gate = self.claim.gate.enter(self.round);
            if gate != Gate::Open {
                return gate;
            }
            self.entered = true;
        }
        self.claim.gate.recheck(self.round, &mut self.checked)
    }

    /// Opens the gate for gathered records, also during a drain under the lease.
    fn open_to_finish(&mut self) -> Gate {
        let normal_gate = self.open();
        let gate = &self.claim.gate;
        if normal_gate != Gate::Closed || self.has_gap || gate.is_halted() {
            return normal_gate;
        }

        let is_open = if self.entered {
            // Do not enter again: a refusal would leave the gate, although the handler may have other
            // records.
            gate.is_draining() && gate.is_leased()
        } else {
            gate.enter_to_finish() == Gate::Open
        };

        self.entered |= is_open;
        if is_open { Gate::Open } else { Gate::Closed }
    }

    #[inline]
    fn set_buffered(&mut self, is_buffered: bool) {
        let was_buffered = std::mem::replace(&mut self.is_buffered, is_buffered);
        if was_buffered != is_buffered {
            self.claim.gate.set_buffered(is_buffered);
        }
    }

    fn release(&mut self) {
        let was_entered = std::mem::take(&mut self.entered);
        if was_entered {
            self.claim.gate.leave();
        }
    }

    /// Notes that no record precedes `next`, apart from those that are taken. Behind an unfinished record,
    /// such offsets count as finished, or `commit_record` would stop at each marker of a transaction.
    #[inline(always)]
    fn note_gap_before(&self, next: i64) {
        let reached = self.tracker.reached();
        if reached < next && self.tracker.acked() < reached && self.claim.settings.has_overtaking_calls {
            self.claim.overtook(reached..next);
        }
    }

    /// Moves the acknowledged position past the prefix of finished records.
    #[inline]
    fn acknowledge(&self) {
        if self.is_buffered {
            // The output of a gathered record may summarise others, so no transaction may end between them.
            self.claim.positions.ack(self.tracker.acked());
        } else {
            self.claim.positions.ack_each(self.tracker.acked());
        }
    }

    /// Returns the deferred read error, once no record is in flight.
    fn take_unreadable(&mut self) -> Option<ChunkFailed> {
        if self.taken > 0 {
            return None;
        }

        let error = self.unreadable.take()?;
        Some(ChunkFailed { partition: Arc::clone(&self.claim), error })
    }
}

impl Drop for TrackedClaim {
    fn drop(&mut self) {
        self.set_buffered(false);
        self.release();
    }
}

impl Claims {
    pub(super) fn new(running: Arc<AtomicU32>) -> Self {
        Self { running, ..Self::default() }
    }

    /// Registers the claim of the next chunk. Returns `None` if the chunk is stale or starts past the
    /// delivered position.
    ///
    /// The latter happens after a read error. If the chunk of offsets 0 to 9 is unreadable from 6 on, reading
    /// the next one from 10 would skip 6 to 9.
    pub(super) fn register(&mut self, chunk: &FetchedChunk) -> Option<ChunkStart> {
        let claim = &chunk.partition;
        let round = chunk.round();
        let delivered = claim.positions.delivered();
        if !chunk.is_current() || chunk.fetch_offset > delivered {
            return None;
        }

        let registered = self.claims.iter().find(|(_, tracked)| Arc::ptr_eq(&tracked.claim, claim));
        let key = match registered {
            Some((key, _)) => key,
            None => {
                self.last_number = self.last_number.wrapping_add(1);
                self.claims.insert(TrackedClaim::new(Arc::clone(claim), self.last_number, round))
            }
        };
        let origin = Origin { key: key as u32, number: self.claims[key].number, round };

        let tracked = self.touch(origin)?;
        if tracked.round != round {
            tracked.round = round;
            tracked.tracker = OffsetTracker::new(delivered);
            tracked.unreadable = None;
            tracked.has_gap = false;
        }

        Some(ChunkStart { origin, from: delivered.max(tracked.tracker.reached()) })
    }

    /// Returns the claim of `origin` in any round, and makes the next [`rest`](Self::rest) visit it.
    #[inline]
    fn touch(&mut self, origin: Origin) -> Option<&mut TrackedClaim> {
        if self.touched.last() != Some(&origin.key) {
            self.touched.push(origin.key);
        }
        self.claims.get_mut(origin.key as usize).filter(|tracked| tracked.number == origin.number)
    }

    /// The claim, if it is still in the round of `origin`, even if halted.
    #[inline]
    fn current(&mut self, origin: Origin) -> Option<&mut TrackedClaim> {
        let tracked = self.touch(origin)?;
        let is_current = tracked.round == origin.round && tracked.claim.gate.round() == origin.round;
        is_current.then_some(tracked)
    }

    /// Checks whether records of this claim may be read now.
    #[inline(always)]
    pub(super) fn check_gate(&mut self, origin: Origin) -> GateCheck {
        let Some(tracked) = self.current(origin) else {
            return GateCheck { gate: Gate::Halted, now: Tick::default() };
        };

        let gate = tracked.open();
        if gate != Gate::Open && tracked.running == 0 {
            tracked.release();
        }
        GateCheck { gate, now: tracked.checked.tick() }
    }

    /// Starts tracking the next records, which end before `next`. Returns `false` for a stale round.
    #[inline(always)]
    pub(crate) fn take(&mut self, extent: Extent, next: i64, on_drain: OnDrain) -> bool {
        let Some(tracked) = self.current(extent.origin) else { return false };

        tracked.note_gap_before(extent.first);
        let is_next = tracked.tracker.take_run(extent.first..next, extent.records);
        if is_next {
            tracked.taken += extent.records as usize;
            tracked.set_buffered(on_drain == OnDrain::Deliver);
            tracked.claim.positions.advance_delivered(next);
        }
        is_next
    }

    /// Divides records that were taken together into `kept` and those from `offset` on, which can then finish
    /// separately.
    pub(crate) fn split(&mut self, kept: Extent, offset: i64) {
        if let Some(tracked) = self.touch(kept.origin)
            && tracked.round == kept.origin.round
        {
            tracked.tracker.split(kept.first, kept.records, offset);
        }
    }

    /// Notes that no more records are to be taken before `next`.
    pub(super) fn skip_to(&mut self, origin: Origin, next: i64) {
        if let Some(tracked) = self.current(origin) {
            tracked.note_gap_before(next);
            tracked.tracker.pass(next);
            tracked.claim.positions.advance_delivered(next);
            tracked.acknowledge();
        }
    }

    /// Checks the gate before a delivery (INV-1). After [`Gate::Open`], call [`answered`](Self::answered).
    #[inline]
    pub(crate) fn open(&mut self, extent: Extent, on_drain: OnDrain) -> Gate {
        let Some(tracked) = self.current(extent.origin) else { return Gate::Halted };

        let gate = match on_drain {
            OnDrain::Deliver => tracked.open_to_finish(),
            OnDrain::Drop => tracked.open(),
        };
        if gate == Gate::Open {
            self.called(extent);
        }
        gate
    }

    /// Like [`open`](Self::open), directly after [`check_gate`](Self::check_gate) has found the claim's gate
    /// open.
    #[inline(always)]
    pub(crate) fn called(&mut self, extent: Extent) {
        self.claims[extent.origin.key as usize].running += extent.records as usize;
        self.running.store(self.running.load(Relaxed) + extent.records, Relaxed);
    }

    /// Notes that the handler has returned a result. The gate stays entered until [`rest`](Self::rest).
    #[inline]
    pub(crate) fn answered(&mut self, extent: Extent) {
        if let Some(tracked) = self.touch(extent.origin) {
            tracked.running -= extent.records as usize;
            self.running.store(self.running.load(Relaxed) - extent.records, Relaxed);
        }
    }

    /// Whether the result of a record from this origin still counts.
    pub(super) fn is_current(&mut self, origin: Origin) -> bool {
        self.current(origin).is_some()
    }

    /// Marks records as finished, unless their result is stale. Returns how many records that acknowledges.
    /// `handled_bytes` is absent for a record that is given up, which does not count as handled.
    #[inline(always)]
    pub(super) fn finish(&mut self, extent: Extent, handled_bytes: Option<u64>) -> u32 {
        let Some(tracked) = self.current(extent.origin) else { return 0 };
        let acked_before = tracked.tracker.acked_records();

        if let Some(offsets) = tracked.tracker.overtaking(extent.first) {
            tracked.claim.overtook(offsets);
        }

        let was_in_flight = tracked.tracker.finish(extent.first);
        if was_in_flight {
            tracked.acknowledge();
            if let Some(bytes) = handled_bytes {
                tracked.claim.positions.count_all(extent.records.into(), bytes);
            }
        }

        u32::try_from(tracked.tracker.acked_records() - acked_before).unwrap_or(u32::MAX)
    }

    /// Stops tracking finished or dropped records. Returns the deferred read error if they were the last.
    #[inline]
    pub(super) fn retire(&mut self, extent: Extent) -> Option<ChunkFailed> {
        let tracked = self.touch(extent.origin)?;
        tracked.taken -= extent.records as usize;

        if tracked.is_buffered {
            let is_dropped =
                tracked.round == extent.origin.round && tracked.tracker.is_unfinished(extent.first);
            tracked.has_gap |= is_dropped;
            tracked.set_buffered(tracked.taken > 0);
        }

        if tracked.unreadable.is_some() { tracked.take_unreadable() } else { None }
    }

    /// Notes a read error. Returns it at once if no record is in flight, and otherwise defers it.
    pub(super) fn unreadable(&mut self, origin: Origin, error: ConsumeError) -> Option<ChunkFailed> {
        let tracked = self.current(origin)?;
        tracked.unreadable = Some(error);
        tracked.take_unreadable()
    }

    /// Leaves the gates of the partitions that have no record with the handler, so that a drain can finish.
    /// Forgets the claims without records, except the one that is being read.
    pub(super) fn rest(&mut self, reading: Option<Origin>) {
        let reading = reading.map(|origin| origin.key);

        for key in self.touched.drain(..) {
            let Some(tracked) = self.claims.get_mut(key as usize) else { continue };
            if tracked.running > 0 {
                continue;
            }

            tracked.release();
            if tracked.taken == 0 && reading != Some(key) {
                self.claims.remove(key as usize);
            }
        }

        // A later call must visit that claim again, to forget it when its turn is over.
        self.touched.extend(reading);
    }

    /// The claims that are being read or have records in flight.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Arc<OwnedPartition>> {
        self.claims.iter().map(|(_, tracked)| &tracked.claim)
    }

    pub(super) fn clear(&mut self) {
        self.claims.clear();
        self.running.store(0, Relaxed);
    }
}
