//! What a claim knows about a start offset of the application: the facts for [`start_offset::decide`], and
//! the hazards that follow from its result.

use super::{NO_OFFSET, OwnedPartition};
use crate::data::hazards::Hazard;
use crate::data::registry::Recalled;
use crate::data::start_offset::{self, Declaration, Facts, LogChange, Source, Start, WhyIgnored};

impl OwnedPartition {
    /// Decides where this claim, which is in the registry, starts or continues if `source` asks for `offset`.
    pub(crate) fn decide_start(&self, offset: i64, source: Source) -> Start {
        let position = self.positions.delivered();
        let first = if source == Source::Actor { position } else { self.read_epoch().from };

        self.decide_with(offset, source, (first != NO_OFFSET).then_some(first))
    }

    /// Like [`decide_start`](Self::decide_start), for a listener's seek that has preceded the claim.
    pub(crate) fn decide_early_seek(&self, offset: i64) -> Start {
        let read_from = None;
        self.decide_with(offset, Source::Listener, read_from)
    }

    fn decide_with(&self, offset: i64, source: Source, read_from: Option<i64>) -> Start {
        let is_sought = match source {
            Source::Actor => self.actor.is_sought(self.positions.finished()),
            // A seek replaces the claim a moment before it tells `start`.
            Source::Closure | Source::Listener => {
                let has_stepped = self.start.step() == Some(self.positions.delivered());
                self.start.is_overruled() || (self.is_starting() && self.is_sought && !has_stepped)
            }
        };

        let facts = Facts {
            source,
            declaration: self.credit.declaration,
            is_transactional: self.is_transactional(),
            has_state: self.has_state(),
            position: Some(self.positions.delivered()).filter(|position| *position != NO_OFFSET),
            output_end: self.output_end(),
            read_from,
            is_sought,
            log_change: self.log_change(),
        };
        let start = start_offset::decide(offset, facts);

        self.note_start(offset, facts, start);
        start
    }

    fn note_start(&self, offset: i64, facts: Facts, start: Start) {
        if facts.is_sought && start == Start::Move {
            tracing::warn!(
                partition = %self.topic_partition,
                offset,
                "the start offset of on_assigned or a listener undoes a seek; seek again, or change the \
                 stored offset"
            );
        }

        if offset > 0 {
            self.start.note_supplied_offset();
        }
        if start == Start::Stay(WhyIgnored::OutputMayBeMissing) {
            self.start.note_unused_offset(offset);
        }
        if facts.position.is_none() {
            self.start.note_output_before(offset);
        }

        // A member that never commits has no position, so any offset may have passed the output of an earlier
        // process.
        let never_commits = self.start.has_manual_commits() || self.credit.group.is_none();
        let committed = facts.position.or(never_commits.then_some(0));
        let passes_commit = start == Start::Move && committed.is_some_and(|committed| offset > committed);
        if passes_commit && self.credit.has_overtaking_calls {
            self.report(Hazard::OvertakingStoredOffset);
        }

        // A partition's actor stores its offset in a flush, which waits for its output.
        let is_unprotected =
            !self.credit.has_partition_actors && !facts.declaration.keeps_to_commit(facts.is_transactional);
        if is_unprotected && (passes_commit || facts.declaration == Declaration::StoresOffsets) {
            self.start.note_risk_to_output(0);
        }

        // The repeats before `offset` get their output only if the handler emits for them, which it has not
        // declared.
        let gets_repeats =
            start == Start::Stay(WhyIgnored::OutputMayBeMissing) && facts.source != Source::Actor;
        if gets_repeats && facts.declaration == Declaration::StoresOffsets {
            self.start.note_risk_to_output(offset);
        }
    }

    /// The offset from which no input has had output. Only transactions with `emits_for_repeats` keep track
    /// of it.
    pub(crate) fn output_end(&self) -> Option<i64> {
        let is_tracked = self.credit.declaration == Declaration::EmitsForRepeats && self.is_transactional();
        is_tracked.then(|| self.start.output_end().max(self.positions.with(|outbox| outbox.output_end)))
    }

    /// What has happened to the log, unless an offset that the application stores is known to be from
    /// afterwards.
    ///
    /// That is known once an actor has flushed records of the changed log.
    fn log_change(&self) -> Option<LogChange> {
        if self.commits.may_be_outdated() {
            return Some(LogChange::Replaced);
        }

        let incarnation = self.commits.incarnation.number();
        let is_recreated = self.follows_recreation
            || incarnation > 0
            || self.commits.recalled() == Some(Recalled::Recreated);
        if is_recreated && self.actor.flushed_in() != Some(incarnation) {
            return Some(LogChange::Recreated);
        }

        self.actor.awaits_flush_after_truncation().then_some(LogChange::Truncated)
    }

    /// Whether the log has changed since [`decide_start`](Self::decide_start) has accepted an actor's offset.
    pub(crate) fn may_be_of_old_log(&self, offset: i64) -> bool {
        let position = Some(self.positions.finished().max(0));
        self.log_change().is_some_and(|change| start_offset::would_skip_after(change, offset, position))
    }

    /// Warns once for the member that the application uses this partition in a way that can lose records.
    pub(crate) fn report(&self, hazard: Hazard) {
        self.credit.hazards.report(hazard, Some(&self.topic_partition));
    }
}
