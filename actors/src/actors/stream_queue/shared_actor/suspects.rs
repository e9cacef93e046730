//! The records whose calls have ended together with their actor, for a cause that Troupe has not seen.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::blame::Blame;
use crate::base::clock::{self, Tick};
use crate::data::record::batch::RecordBatch;
use crate::data::record::locked::Lock;
use crate::data::record::{Gathered, Record};
use crate::data::registry::{Gate, OwnedPartition, Round};

/// Up to this many suspects of one end each run alone. More are first divided into this many groups.
const FEW: usize = 8;
/// After this many interruptions, a record runs alone. Records that are interrupted together have equal
/// backoffs, so the one that causes the ends would otherwise cancel the others each time.
const INTERRUPTIONS_UNTIL_ALONE: u32 = 3;
/// Calls that are cancelled within this time of each other have met the same end.
const SAME_END: Duration = Duration::from_millis(100);

/// A record or a batch, as the message of a call.
pub(crate) trait Called {
    /// The record that stands for the call.
    fn first_record(&self) -> CalledRecord;

    /// The further records, if they may belong to other partitions.
    fn other_records(&self) -> Vec<CalledRecord> {
        Vec::new()
    }
}

impl<T> Called for Record<T> {
    #[inline]
    fn first_record(&self) -> CalledRecord {
        #[cfg(feature = "share")]
        if let Some(locked) = self.locked() {
            return CalledRecord { owner: Ownership::Lock(Arc::clone(&locked.lock)), offset: self.offset() };
        }

        let claim = self.claim().expect("a stream reads its records under a claim or a lock");
        CalledRecord::at(claim, self.offset())
    }
}

impl<T: 'static> Called for RecordBatch<T> {
    fn first_record(&self) -> CalledRecord {
        CalledRecord::at(self.claim(), self.first_offset())
    }
}

impl<T> Called for Gathered<T> {
    fn first_record(&self) -> CalledRecord {
        self[0].first_record()
    }

    fn other_records(&self) -> Vec<CalledRecord> {
        self[1..].iter().map(Called::first_record).collect()
    }
}

/// A record that a call has, or is waiting to receive.
#[derive(Clone)]
pub(crate) struct CalledRecord {
    owner: Ownership,
    offset: i64,
}

/// The member's right to deliver a record.
#[derive(Clone)]
enum Ownership {
    Claim {
        claim: Arc<OwnedPartition>,
        round: Round,
        /// After another reset of the partition's position, the offset may mean another record.
        resets: u64,
    },
    #[cfg(feature = "share")]
    Lock(Arc<Lock>),
}

/// Identifies a [`CalledRecord`] across its attempts.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct RecordKey {
    /// The address of the claim or the lock.
    owner: usize,
    resets: u64,
    offset: i64,
}

impl CalledRecord {
    #[inline]
    pub(crate) fn at(claim: &Arc<OwnedPartition>, offset: i64) -> Self {
        let round = claim.gate.round();
        let resets = claim.positions.resets();

        Self { owner: Ownership::Claim { claim: Arc::clone(claim), round, resets }, offset }
    }

    /// Whether the record is a job of a share group.
    pub(crate) fn is_locked(&self) -> bool {
        !matches!(self.owner, Ownership::Claim { .. })
    }

    /// Whether the record could be delivered now. During a wait, its partition may have been paused or
    /// revoked.
    pub(super) fn is_deliverable(&self) -> bool {
        match &self.owner {
            Ownership::Claim { claim, round, .. } => claim.gate.check(*round) == Gate::Open,
            #[cfg(feature = "share")]
            Ownership::Lock(lock) => lock.is_open(),
        }
    }

    /// Whether a call that has waited may still begin. It holds the gate, so a drain waits for it too.
    pub(super) fn may_begin(&self) -> bool {
        match &self.owner {
            Ownership::Claim { claim, .. } if claim.gate.is_draining() => claim.gate.is_leased(),
            _ => self.is_deliverable(),
        }
    }

    /// Whether this member still has to handle the record: it is not acknowledged, skipped or revoked.
    pub(super) fn is_unfinished(&self) -> bool {
        match &self.owner {
            Ownership::Claim { claim, resets, .. } => {
                let is_same_log = !claim.gate.is_closed() && claim.positions.resets() == *resets;
                is_same_log && claim.positions.acked() <= self.offset && claim.omits(self.offset).is_none()
            }
            #[cfg(feature = "share")]
            Ownership::Lock(lock) => lock.is_open(),
        }
    }

    fn key(&self) -> RecordKey {
        let offset = self.offset;

        match &self.owner {
            Ownership::Claim { claim, resets, .. } => {
                RecordKey { owner: Arc::as_ptr(claim).addr(), resets: *resets, offset }
            }
            #[cfg(feature = "share")]
            Ownership::Lock(lock) => RecordKey { owner: Arc::as_ptr(lock).addr(), resets: 0, offset },
        }
    }
}

/// What is known against one record.
#[derive(Clone, Copy)]
pub(crate) struct Suspicion {
    /// How often an actor has ended during the record's call.
    ends: u32,
    /// How often an actor has ended while it had only this record.
    pub(crate) ends_alone: u32,
    /// With `send_to`, the generation of the actor that has ended last.
    pub(crate) generation: u64,
    /// With `send_to`, how many messages were unanswered before the call that has made the record a suspect.
    /// `None` once that call has been counted as an attempt after all.
    pub(super) unanswered_before: Option<u64>,
    first_end: Tick,
    pub(super) last_end: Tick,
    /// The record must run alone or in a small group.
    is_restricted: bool,
    /// How many calls may run once the record's has begun. `None` from an end until [`Suspects::divide`].
    pub(super) most_calls: Option<usize>,
    /// The record's last call was stuck, so other suspects go first.
    pub(super) was_stuck: bool,
}

struct Suspect {
    record: CalledRecord,
    suspicion: Suspicion,
}

/// The suspects of one actor and its successors.
#[derive(Default)]
pub(super) struct Suspects {
    records: BTreeMap<RecordKey, Suspect>,
    /// When the last call was cancelled.
    last_cancelled: Tick,
    /// How many calls that end has cancelled so far.
    cancelled_calls: usize,
}

/// What has become of an actor after an end.
#[derive(Clone, Copy)]
pub(crate) enum Survival {
    /// It runs on, or is restarted by its supervisor or by Troupe.
    Restarted,
    /// Its mailbox has closed, so each further end costs the application a replacement.
    Closed,
}

impl Suspects {
    pub(super) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Notes an end during a record's call. An indirect suspect runs alone once such ends have gone on for
    /// `patience`.
    pub(super) fn note_end(
        &mut self,
        record: &CalledRecord,
        blame: Blame,
        survival: Survival,
        patience: Duration,
    ) -> &mut Suspicion {
        let now = clock::tick();
        let spares_first_ends = self.count_cancelled(now, survival);

        let suspicion = Suspicion {
            ends: 0,
            ends_alone: 0,
            generation: 0,
            unanswered_before: None,
            first_end: now,
            last_end: now,
            is_restricted: false,
            most_calls: None,
            was_stuck: false,
        };
        let suspect =
            self.records.entry(record.key()).or_insert_with(|| Suspect { record: record.clone(), suspicion });

        let suspicion = &mut suspect.suspicion;
        suspicion.last_end = now;
        suspicion.most_calls = None;
        suspicion.ends = suspicion.ends.saturating_add(1);
        suspicion.ends_alone += u32::from(blame == Blame::Cause);

        let needs_isolation = match blame {
            Blame::IndirectSuspect => now.since(suspicion.first_end) >= patience,
            Blame::Interrupted | Blame::InterruptedAgain => suspicion.ends >= INTERRUPTIONS_UNTIL_ALONE,
            Blame::Cause | Blame::Suspect => true,
            Blame::NotCause => false,
        };
        let is_spared = spares_first_ends && suspicion.ends == 1;
        suspicion.is_restricted = needs_isolation && !is_spared;
        suspicion
    }

    /// Counts a cancelled call. Returns whether its end has cancelled so many that they first run again as
    /// usual.
    ///
    /// Suppose that an actor stops every 3 s to reconnect, with eight calls of a second each. One by one they
    /// would last take 8 s, and each stop in that time would count against a good record.
    fn count_cancelled(&mut self, now: Tick, survival: Survival) -> bool {
        let is_same_end = now.since(self.last_cancelled) < SAME_END;
        self.cancelled_calls = if is_same_end { self.cancelled_calls + 1 } else { 1 };
        self.last_cancelled = now;

        let most_restricted = match survival {
            Survival::Restarted => 1,
            Survival::Closed => FEW,
        };
        if self.cancelled_calls == most_restricted + 1 {
            for Suspect { suspicion, .. } in self.records.values_mut() {
                suspicion.is_restricted &= suspicion.ends > 1 || suspicion.most_calls.is_some();
            }
        }

        self.cancelled_calls > most_restricted
    }

    /// Decides how the suspects of the last end run, once all its calls are known.
    ///
    /// Suppose that a second end cancels 256 calls of a second each, which would take four minutes one by
    /// one. They run 32 at a time, the suspects of a third end 4 at a time, and only those of a fourth alone.
    pub(super) fn divide(&mut self) {
        let undecided = self.all().filter(|suspicion| suspicion.most_calls.is_none()).count();

        for Suspect { suspicion, .. } in self.records.values_mut() {
            if suspicion.is_restricted {
                suspicion.most_calls.get_or_insert(undecided.div_ceil(FEW));
            }
        }
    }

    pub(super) fn contains(&self, record: &CalledRecord) -> bool {
        self.records.contains_key(&record.key())
    }

    /// What is known against a record, if it must run alone or in a small group.
    #[inline]
    pub(super) fn get(&mut self, record: &CalledRecord) -> Option<&mut Suspicion> {
        if self.records.is_empty() {
            return None;
        }

        let suspicion = &mut self.records.get_mut(&record.key())?.suspicion;
        suspicion.is_restricted.then_some(suspicion)
    }

    /// What is known against each record that must run alone or in a small group.
    pub(super) fn all(&self) -> impl Iterator<Item = &Suspicion> {
        self.records.values().map(|suspect| &suspect.suspicion).filter(|suspicion| suspicion.is_restricted)
    }

    #[inline]
    pub(super) fn clear(&mut self, record: &CalledRecord) {
        if !self.records.is_empty() {
            self.records.remove(&record.key());
        }
    }

    /// Forgets the records that this member will not deliver again.
    pub(super) fn forget_finished(&mut self) {
        self.records.retain(|_, suspect| suspect.record.is_unfinished());
    }
}
