//! What a claim knows about a start offset of the application: the facts for [`start_offset::decide`], and
//! what follows from its result.
//!
//! If the member has a rebalance listener or closures, each claim begins with [`HaltReason::Starting`]. Even
//! a committed offset waits. Suppose that it is 100, and that the application is still loading 70. A handler
//! that stored record 100 would take 70 to 99 for repeats.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::SeqCst};

use super::new_notes::NewNotes;
use super::written_letters::WrittenLetters;
use super::{Halt, HaltCause, HaltReason, NO_OFFSET, OwnedPartition};
use crate::data::registry::Recalled;
use crate::data::start_offset::{self, Declaration, Facts, LogChange, Source, Start, WhyIgnored};

const UNDECLARED_EMIT: &str = "a handler that stores offsets has called emit, so a stored offset could pass \
                               output that a crash loses; emit again for each record that is stored already \
                               and call emits_for_repeats() on the builder, or await Output::send instead";

/// One start of a partition. All copies of the claim share it, so its address tells them from the claim of a
/// later assignment.
#[derive(Debug, Default)]
pub(crate) struct ClaimStart {
    /// No input from this offset on has had output from an earlier owner, or a total from this one.
    output_end: AtomicI64,
    pub(crate) letters: WrittenLetters,
    pub(crate) new_notes: NewNotes,
    has_supplied_offset: AtomicBool,
    /// The listener has supplied a stored offset, and the handler has not promised to emit for repeats.
    forbids_emit: AtomicBool,
    /// The stored offset, if the partition has started at the lower committed one instead.
    unused_offset: OnceLock<i64>,
    /// What the offset reset chose when it first had to wait for the application.
    pub(crate) postponed_reset: OnceLock<i64>,
    /// Set if the member's settings allow no start offset. No resume lifts this stop.
    pub(super) refusal: OnceLock<Halt>,
}

impl ClaimStart {
    /// Keeps the partition from ever starting, and shows it as stopped.
    pub(crate) fn refuse(&self, why: &str) {
        self.refusal.get_or_init(|| Halt { cause: HaltCause::StartRefused, ..Halt::now(why) });
    }

    pub(crate) fn note_supplied_offset(&self) {
        self.has_supplied_offset.store(true, SeqCst);
    }

    /// Whether the application has supplied a start offset, which it has therefore probably stored.
    pub(crate) fn has_supplied_offset(&self) -> bool {
        self.has_supplied_offset.load(SeqCst)
    }

    /// The application's stored offset, if the partition has started before it.
    pub(crate) fn unused_offset(&self) -> Option<i64> {
        self.unused_offset.get().copied()
    }

    /// Notes that the inputs before `offset` may have had output.
    pub(crate) fn note_output_before(&self, offset: i64) {
        self.output_end.fetch_max(offset, SeqCst);
    }
}

impl OwnedPartition {
    /// Decides where this claim, which is in the registry, starts or continues if `source` asks for `offset`.
    pub(crate) fn decide_start(&self, offset: i64, source: Source) -> Start {
        let facts = Facts {
            source,
            declaration: self.settings.declaration,
            is_transactional: self.is_transactional(),
            has_state: self.has_state(),
            position: Some(self.positions.delivered()).filter(|position| *position != NO_OFFSET),
            output_end: self.output_end(),
            is_sought: self.actor.is_sought(self.positions.finished()),
            log_change: self.log_change(),
        };
        let start = start_offset::decide(offset, facts);

        self.note_start(offset, facts, start);
        start
    }

    fn note_start(&self, offset: i64, facts: Facts, start: Start) {
        // The offset of durable state is Troupe's own, and commits together with the dead letters.
        if !facts.has_state {
            self.start.note_supplied_offset();
        }
        if start == Start::Stay(WhyIgnored::OutputMayBeMissing) {
            self.start.unused_offset.get_or_init(|| offset);
        }
        if facts.position.is_none() {
            self.start.note_output_before(offset);
        }

        // A partition's actor stores its offset in a flush, which waits for its output.
        let may_emit = self.settings.has_partition_actors
            || matches!(facts.declaration, Declaration::OnlyRewinds | Declaration::EmitsForRepeats);
        self.start.forbids_emit.store(!may_emit, SeqCst);
    }

    pub(crate) fn log_ignored_start(&self, offset: i64, ignored: WhyIgnored) {
        let partition = &self.topic_partition;
        let position = self.positions.acked();

        match ignored {
            WhyIgnored::Reached => {}
            WhyIgnored::Sought => {
                let why = "the application has sought";
                tracing::info!(%partition, offset, why, "ignored the start offset");
            }
            WhyIgnored::OtherLog(change) => {
                tracing::warn!(%partition, offset, why = change.to_string(), "ignored the start offset");
            }
            WhyIgnored::NoRewind => {
                let why = "only_rewinds: it is beyond the committed offset";
                tracing::warn!(%partition, offset, position, why, "ignored the start offset");
            }
            WhyIgnored::OutputMayBeMissing => {
                tracing::info!(
                    %partition,
                    offset,
                    committed = position,
                    "the stored offset is ahead; starting at the committed offset, so that no output is lost"
                );
            }
        }
    }

    /// Stops the partition after an emit, if an offset that the application stores could pass that output.
    #[inline]
    pub(crate) fn check_emit(&self) {
        if self.settings.forbids_emit || self.start.forbids_emit.load(SeqCst) {
            self.stop_for_emit();
        }
    }

    #[cold]
    fn stop_for_emit(&self) {
        if !self.gate.is_halted_as(HaltReason::Failed) {
            tracing::error!(partition = %self.topic_partition, why = UNDECLARED_EMIT, "the partition stops");
            self.gate.halt(HaltReason::Failed, Halt::now(UNDECLARED_EMIT));
        }
    }

    /// Whether later records wait for a dead letter or a retry. With transactions that costs a commit, so
    /// they wait only if the application may store an offset that would pass the letter.
    pub(crate) fn waits_for_letters(&self) -> bool {
        let may_store_offsets = self.settings.stores_offsets
            || self.settings.may_store_offsets
            || self.start.has_supplied_offset();
        !self.is_transactional() || may_store_offsets
    }

    /// The offset from which no input has had output. Only transactions with `emits_for_repeats` keep track
    /// of it.
    pub(crate) fn output_end(&self) -> Option<i64> {
        let is_tracked = self.settings.declaration == Declaration::EmitsForRepeats && self.is_transactional();
        is_tracked
            .then(|| self.start.output_end.load(SeqCst).max(self.positions.with(|outbox| outbox.output_end)))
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
}
