//! The records that are near their delivery limit, each of which is handled alone.
//!
//! A crash uses up a delivery of every record that the member holds. Suppose that offset 7 ends the process, and that the
//! offsets 0 to 31 run together. All of them then reach the limit together, and the broker drops 31 good records. Alone,
//! each good record succeeds, and only offset 7 is dropped.
//!
//! # Rules
//! * While such a record waits or has the *turn*, the member fetches nothing, and begins no other new record.
//! * The record with the most deliveries goes first, because the others can still afford a crash.
//! * A turn begins when the other calls and all fetches have ended. A call that hangs is awaited only for a while.
//! * A turn ends when the broker has confirmed the result, or the next record's crash would still count against this one.
//! * A record that is stopped or retried without end loses its turn, so that it cannot block the member.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;

use super::backlog::Run;
use crate::data::record::locked::Lock;

#[derive(Default)]
pub(super) struct Isolation {
    /// Runs of one record each, those with the most deliveries first.
    waiting: VecDeque<Run>,
    turn: Option<Turn>,
    /// How long a record waits for other calls.
    patience: Duration,
    /// Since when other calls have delayed the turns.
    delayed_since: Option<Duration>,
}

struct Turn {
    lock: Arc<Lock>,
    offset: i64,
    is_finished: bool,
    is_confirmed: bool,
}

impl Turn {
    fn is_among(&self, lock: &Arc<Lock>, offsets: &Range<i64>) -> bool {
        Arc::ptr_eq(&self.lock, lock) && offsets.contains(&self.offset)
    }

    fn is_over(&self) -> bool {
        self.is_finished && (self.is_confirmed || self.lock.has_ended())
    }
}

impl Isolation {
    pub(super) fn new(patience: Duration) -> Self {
        Self { patience, ..Self::default() }
    }

    pub(super) fn patience(&self) -> Duration {
        self.patience
    }

    pub(super) fn add(&mut self, run: Run) {
        let place = self.waiting.partition_point(|other| other.lock.delivery >= run.lock.delivery);

        for (index, record) in run.records.into_iter().enumerate() {
            let single =
                Run { lock: Arc::clone(&run.lock), batch: Arc::clone(&run.batch), records: [record].into() };
            self.waiting.insert(place + index, single);
        }
    }

    pub(super) fn waiting_records(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn has_turn(&self) -> bool {
        self.turn.as_ref().is_some_and(|turn| !turn.is_over())
    }

    /// Whether one of these records has the turn.
    pub(super) fn is_turn_of(&self, lock: &Arc<Lock>, offsets: &Range<i64>) -> bool {
        self.turn.as_ref().is_some_and(|turn| turn.is_among(lock, offsets))
    }

    /// The place of the first waiting record whose partition is delivered.
    pub(super) fn next(&self, delivers: impl Fn(&TopicPartition) -> bool) -> Option<usize> {
        self.waiting.iter().position(|run| delivers(&run.lock.partition))
    }

    /// Gives the turn to the record at `place`, unless it must wait for other work.
    pub(super) fn begin(&mut self, place: usize, is_alone: bool, now: Duration) -> Option<Run> {
        if is_alone {
            self.delayed_since = None;
        } else if now < *self.delayed_since.get_or_insert(now) + self.patience {
            return None;
        }

        let run = self.waiting.remove(place)?;
        let offset = run.records[0].offset;
        self.turn =
            Some(Turn { lock: Arc::clone(&run.lock), offset, is_finished: false, is_confirmed: false });
        Some(run)
    }

    /// Notes that other records have begun, for which the next turn waits anew.
    pub(super) fn others_began(&mut self) {
        self.delayed_since = None;
    }

    /// Takes the first waiting record without a turn, for a shutdown that has no time for turns.
    pub(super) fn take_at_once(&mut self) -> Option<Run> {
        self.waiting.pop_front()
    }

    /// Notes that the handlers are done with these records.
    pub(super) fn finished(&mut self, lock: &Arc<Lock>, offsets: &Range<i64>) {
        if let Some(turn) = self.turn.as_mut().filter(|turn| turn.is_among(lock, offsets)) {
            turn.is_finished = true;
        }
    }

    /// Notes that the broker has confirmed the results of these records.
    pub(super) fn confirmed(&mut self, lock: &Arc<Lock>, offsets: &Range<i64>) {
        if let Some(turn) = self.turn.as_mut().filter(|turn| turn.is_among(lock, offsets)) {
            turn.is_confirmed = true;
        }
    }

    /// Ends the turn early, if one of these records has it. Returns whether one had.
    pub(super) fn end_turn_of(&mut self, lock: &Arc<Lock>, offsets: &Range<i64>) -> bool {
        self.turn.take_if(|turn| turn.is_among(lock, offsets)).is_some()
    }
}
