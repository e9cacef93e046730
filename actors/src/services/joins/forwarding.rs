//! Finds the time up to which the records of some sources are forwarded, from the ends of their logs and the
//! group's offsets.
//!
//! A member that forwards commits its output and its offsets in one transaction. So suppose that `payments-2`
//! ends at offset 25 at noon. Once the group has committed 25, the fed topic has all that was forwarded from
//! the payments before noon.
//!
//! A *round* follows the ends of one moment. If a source is fed itself, its end counts only after its own
//! sources are forwarded. Rounds overlap, or a wait that begins just after a round would last for two.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use tokio::time::Instant;

use crate::clients::brokers::Topics;

/// A round begins once the last one has run for this part of the oldest one's time.
const ROUND_SPACING: u32 = 8;
/// While a source stands still, further rounds replace the last.
const MOST_ROUNDS: usize = 16;

/// The rounds of one fed topic.
pub(super) struct Forwarding {
    /// The sources, the earliest stage first.
    stages: Vec<Topics>,
    /// The running rounds, the oldest first.
    rounds: Vec<Round>,
    /// The records that the sources held at this time are forwarded.
    forwarded_until: Option<Instant>,
    /// For some partitions, offsets that are known to have no record.
    gaps: BTreeMap<TopicPartition, Range<i64>>,
}

/// The group's offsets, and then the logs of all sources.
pub(super) struct Observation {
    pub(super) committed: BTreeMap<TopicPartition, i64>,
    /// The start and the high watermark of each log, at `listed_at` or later.
    pub(super) logs: BTreeMap<TopicPartition, Range<i64>>,
    pub(super) listed_at: Instant,
}

struct Round {
    began: Instant,
    stage: usize,
    /// The partitions of that stage whose goals are not committed.
    unfinished: BTreeMap<TopicPartition, Unfinished>,
}

/// A partition of a source whose records are not all forwarded.
#[derive(Clone)]
pub(super) struct Unfinished {
    /// From the group's offset, or the start of the log, to the goal.
    pub(super) offsets: Range<i64>,
    /// When the group's offset last changed, or the wait for it began.
    pub(super) moved_at: Instant,
}

impl Forwarding {
    pub(super) fn new(stages: Vec<Topics>) -> Self {
        Self { stages, rounds: Vec::new(), forwarded_until: None, gaps: BTreeMap::new() }
    }

    pub(super) fn forwarded_until(&self) -> Option<Instant> {
        self.forwarded_until
    }

    /// Continues the running rounds, and begins a new one unless the last is recent.
    pub(super) fn observe(&mut self, observation: &Observation) {
        for round in std::mem::take(&mut self.rounds) {
            self.advance(round, observation);
        }

        let age = |round: &Round| observation.listed_at - round.began;
        let running = self.rounds.first().zip(self.rounds.last());
        if running.is_some_and(|(oldest, last)| age(last) < age(oldest) / ROUND_SPACING) {
            return;
        }

        self.rounds.truncate(MOST_ROUNDS - 1);
        let round = Round { began: observation.listed_at, stage: 0, unfinished: self.goals(0, observation) };
        self.advance(round, observation);
    }

    fn advance(&mut self, mut round: Round, observation: &Observation) {
        loop {
            round.unfinished.retain(|key, unfinished| !self.follow(key, unfinished, observation));
            if !round.unfinished.is_empty() {
                self.rounds.push(round);
                return;
            }

            round.stage += 1;
            if round.stage == self.stages.len() {
                self.forwarded_until = self.forwarded_until.max(Some(round.began));
                return;
            }

            // The logs were listed after the offsets were read, so they have what the finished stage has
            // forwarded.
            round.unfinished = self.goals(round.stage, observation);
        }
    }

    fn goals(&self, stage: usize, observation: &Observation) -> BTreeMap<TopicPartition, Unfinished> {
        let logs = observation.logs.iter().filter(|(key, _)| self.stages[stage].contains(&key.topic));
        let goal = |log: &Range<i64>| Unfinished { offsets: log.clone(), moved_at: observation.listed_at };

        logs.map(|(key, log)| (key.clone(), goal(log))).collect()
    }

    /// Updates a partition's offsets, and returns whether it has reached its goal.
    fn follow(&self, key: &TopicPartition, unfinished: &mut Unfinished, observation: &Observation) -> bool {
        // A deleted topic has nothing left to forward.
        let Some(log) = observation.logs.get(key) else { return true };

        // An offset outside the log awaits its reset, so it proves nothing.
        let committed =
            observation.committed.get(key).filter(|offset| (log.start..=log.end).contains(offset));
        let mut position = committed.copied().unwrap_or(log.start);
        if let Some(gap) = self.gaps.get(key).filter(|gap| gap.start == position && gap.end <= log.end) {
            position = gap.end;
        }

        if position != unfinished.offsets.start {
            unfinished.moved_at = observation.listed_at;
        }

        // A truncated or recreated log may never reach its earlier end.
        unfinished.offsets = position..unfinished.offsets.end.min(log.end);
        unfinished.offsets.is_empty()
    }

    /// The partitions of the oldest round that have not moved for `duration`.
    pub(super) fn unmoved_for(
        &self,
        duration: Duration,
    ) -> impl Iterator<Item = (&TopicPartition, &Unfinished)> {
        let unfinished = self.rounds.iter().take(1).flat_map(|round| &round.unfinished);
        unfinished.filter(move |(_, unfinished)| unfinished.moved_at.elapsed() >= duration)
    }

    /// Notes that a partition has no record at these offsets, so that the group need not commit them.
    pub(super) fn note_gap(&mut self, key: TopicPartition, offsets: Range<i64>) {
        let start = match self.gaps.get(&key) {
            Some(earlier) if earlier.end == offsets.start => earlier.start,
            _ => offsets.start,
        };
        self.gaps.insert(key, start..offsets.end);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Observes one partition of each topic, given as its name, its committed offset and its log. Returns whether the records
    /// that existed at `start` are forwarded.
    fn observe(
        forwarding: &mut Forwarding,
        start: Instant,
        topics: &[(&str, Option<i64>, Range<i64>)],
    ) -> bool {
        let key = |topic: &str| TopicPartition::new(topic, 0);

        forwarding.observe(&Observation {
            committed: topics
                .iter()
                .filter_map(|(topic, offset, _)| Some((key(topic), (*offset)?)))
                .collect(),
            logs: topics.iter().map(|(topic, _, log)| (key(topic), log.clone())).collect(),
            listed_at: Instant::now(),
        });
        forwarding.forwarded_until() >= Some(start)
    }

    fn of_stages(topics: &[&str]) -> Forwarding {
        Forwarding::new(topics.iter().map(|topic| Topics::from([(*topic).into()])).collect())
    }

    #[test]
    fn a_round_keeps_its_goal_while_the_log_grows_and_lowers_it_when_the_log_shrinks() {
        for (last, is_forwarded) in [
            (("a", Some(24), 0..90), false),
            (("a", Some(25), 0..90), true),
            (("a", Some(20), 0..20), true),
            (("a", Some(30), 0..20), false),
            (("a", Some(10), 25..90), true),
            (("a", None, 25..25), true),
            (("a", None, 0..25), false),
        ] {
            let start = Instant::now();
            let mut forwarding = of_stages(&["a"]);

            assert!(!observe(&mut forwarding, start, &[("a", Some(10), 0..25)]));
            assert_eq!(
                observe(&mut forwarding, start, std::slice::from_ref(&last)),
                is_forwarded,
                "{last:?}"
            );
        }
    }

    #[test]
    fn the_end_of_a_fed_source_counts_only_after_its_own_sources_are_forwarded() {
        let start = Instant::now();
        let mut forwarding = of_stages(&["a", "b"]);

        assert!(!observe(&mut forwarding, start, &[("a", Some(0), 0..5), ("b", Some(0), 0..0)]));
        assert!(!observe(&mut forwarding, start, &[("a", Some(5), 0..9), ("b", Some(0), 0..6)]));
        assert!(observe(&mut forwarding, start, &[("a", Some(5), 0..9), ("b", Some(6), 0..8)]));
    }

    #[test]
    fn a_gap_counts_only_while_the_group_stands_at_its_start() {
        for (committed, is_forwarded) in [(10, true), (3, false)] {
            let start = Instant::now();
            let mut forwarding = of_stages(&["a"]);
            forwarding.note_gap(TopicPartition::new("a", 0), 10..20);
            forwarding.note_gap(TopicPartition::new("a", 0), 20..25);

            assert_eq!(observe(&mut forwarding, start, &[("a", Some(committed), 0..25)]), is_forwarded);
        }
    }
}
