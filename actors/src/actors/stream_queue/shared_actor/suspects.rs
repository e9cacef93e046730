//! The records whose calls have ended together with their actor, for a cause that Troupe has not seen.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::blame::Blame;
use crate::base::clock::{self, Tick};
use crate::data::record::batch::RecordBatch;
#[cfg(feature = "share")]
use crate::data::record::locked::Lock;
use crate::data::record::{Gathered, Record};
use crate::data::registry::{Gate, OwnedPartition, Round};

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

    /// Whether the record could be delivered now. During a wait, its partition may have been paused or revoked.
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
    /// How often an actor has ended while it had only this record.
    pub(crate) ends_alone: u32,
    /// With `send_to`, the generation of the actor that has ended last.
    pub(crate) generation: u64,
    /// With `send_to`, how many messages were unanswered before the call that has made the record a suspect. `None` once
    /// that call has been counted as an attempt after all.
    pub(super) unanswered_before: Option<u64>,
    first_end: Tick,
    pub(super) last_end: Tick,
    must_run_alone: bool,
    /// The record's last call was stuck, so other suspects go first.
    pub(super) was_stuck: bool,
}

struct Suspect {
    record: CalledRecord,
    suspicion: Suspicion,
}

/// The suspects of one actor and its successors.
#[derive(Default)]
pub(super) struct Suspects(BTreeMap<RecordKey, Suspect>);

impl Suspects {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Notes an end during a record's call. An indirect suspect runs alone once such ends have gone on for `patience`.
    pub(super) fn note_end(
        &mut self,
        record: &CalledRecord,
        blame: Blame,
        patience: Duration,
    ) -> &mut Suspicion {
        let now = clock::tick();
        let suspicion = Suspicion {
            ends_alone: 0,
            generation: 0,
            unanswered_before: None,
            first_end: now,
            last_end: now,
            must_run_alone: false,
            was_stuck: false,
        };
        let suspect =
            self.0.entry(record.key()).or_insert_with(|| Suspect { record: record.clone(), suspicion });

        let suspicion = &mut suspect.suspicion;
        suspicion.last_end = now;
        suspicion.ends_alone += u32::from(blame == Blame::Cause);
        suspicion.must_run_alone |=
            blame != Blame::IndirectSuspect || now.since(suspicion.first_end) >= patience;
        suspicion
    }

    pub(super) fn contains(&self, record: &CalledRecord) -> bool {
        self.0.contains_key(&record.key())
    }

    /// What is known against a record, if it must run alone.
    #[inline]
    pub(super) fn get(&mut self, record: &CalledRecord) -> Option<&mut Suspicion> {
        if self.0.is_empty() {
            return None;
        }

        let suspicion = &mut self.0.get_mut(&record.key())?.suspicion;
        suspicion.must_run_alone.then_some(suspicion)
    }

    /// What is known against each record that must run alone.
    pub(super) fn all(&self) -> impl Iterator<Item = &Suspicion> {
        self.0.values().map(|suspect| &suspect.suspicion).filter(|suspicion| suspicion.must_run_alone)
    }

    #[inline]
    pub(super) fn clear(&mut self, record: &CalledRecord) {
        if !self.0.is_empty() {
            self.0.remove(&record.key());
        }
    }

    /// Forgets the records that this member will not deliver again.
    pub(super) fn forget_finished(&mut self) {
        self.0.retain(|_, suspect| suspect.record.is_unfinished());
    }
}
