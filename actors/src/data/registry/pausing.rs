//! What the application has paused.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::health::PAUSED_BY_OPERATOR;

use super::{ClaimStart, Halt, HaltCause, HaltReason, OwnedPartition, RememberedTopics, TopicRegistry};
use crate::data::lease::SessionEpoch;
use crate::data::traces::{DeferringGuard, lock_deferring_spans};

/// Why the pause of a lost partition ends without a resume.
pub(super) const LOST: &str = "the member has lost the partition or its session";
/// Why the pause of a released partition ends without a resume.
pub(super) const RELEASED: &str = "a rebalance has taken the partition from this member";

/// Who pauses a partition.
#[derive(Clone, Copy)]
pub(crate) enum PausedBy {
    Application,
    /// If a rebalance ends this pause, the member warns, because an operator does not learn of rebalances as
    /// the application does.
    Operator,
}

/// Pauses that outlive a claim. The lock is held while claims are inserted, so that no claim misses a pause.
#[derive(Default)]
pub(super) struct Pauses(Mutex<Paused>);

#[derive(Default)]
pub(super) struct Paused {
    /// Paused topics, which also pause future claims.
    topics: OrderedMap<Arc<str>, Halt>,
    /// Paused partitions that this member may reclaim without releasing them: for another thread, or after a
    /// restart of the rebalance coordinator.
    kept: OrderedMap<TopicPartition, KeptPause>,
    /// The partitions whose last pause by an operator has ended without a resume, each with the warning.
    ended: BTreeMap<TopicPartition, String>,
}

/// The pause of a revoked claim.
struct KeptPause {
    /// The session of that claim. Only a claim of the same session inherits the pause.
    session: SessionEpoch,
    halt: Halt,
}

impl Pauses {
    pub(super) fn lock(&self) -> DeferringGuard<'_, Paused> {
        lock_deferring_spans(&self.0)
    }

    /// Keeps the pause of a revoked claim for its successor.
    pub(super) fn keep(&self, claim: &OwnedPartition) {
        if let Some(halt) = claim.gate.halted_for(HaltReason::Paused) {
            let pause = KeptPause { session: claim.epoch, halt };
            self.lock().kept.insert(claim.topic_partition.clone(), pause);
        }
    }

    /// Clears the pause of a partition that is [`LOST`] or [`RELEASED`].
    pub(super) fn forget(&self, partition: &TopicPartition, cause: &str) {
        self.lock().end(partition, cause);
    }

    pub(super) fn retain_warnings(&self, remembered: &RememberedTopics) {
        self.lock().ended.retain(|partition, _| remembered.contains(&partition.topic));
    }
}

impl Paused {
    /// Ends the pause that was kept for a partition, and warns if an operator has begun it.
    fn end(&mut self, partition: &TopicPartition, cause: &str) {
        let Some(pause) = self.kept.remove(partition) else { return };
        if pause.halt.cause != HaltCause::Operator {
            return;
        }

        let advice = "pause it again at its next owner";
        tracing::warn!(%partition, why = cause, advice, "an operator's pause has ended");

        let warning = format!("an operator's pause has ended, because {cause}; {advice}");
        self.ended.insert(partition.clone(), warning);
    }

    /// Pauses a new claim if necessary.
    pub(super) fn apply(&mut self, claim: &OwnedPartition) {
        if let Some(halt) = self.topics.get(&claim.topic_partition.topic) {
            claim.gate.halt(HaltReason::TopicPaused, halt.clone());
        }

        let key = &claim.topic_partition;
        let is_of_other_session = self.kept.get(key).is_some_and(|pause| pause.session != claim.epoch);
        if is_of_other_session {
            self.end(key, LOST);
        } else if let Some(pause) = self.kept.remove(key) {
            claim.gate.halt(HaltReason::Paused, pause.halt);
        }
    }
}

impl TopicRegistry {
    /// The partitions whose last pause by an operator has ended without a resume, each with the warning.
    pub(crate) fn ended_pauses(&self) -> BTreeMap<TopicPartition, String> {
        self.paused.lock().ended.clone()
    }

    /// Pauses a partition until it is resumed or released. Returns its claim, if it is owned.
    pub(crate) fn pause(&self, partition: &TopicPartition, by: PausedBy) -> Option<Arc<OwnedPartition>> {
        let mut paused = self.paused.lock();
        let claim = self.get(partition)?;

        paused.ended.remove(partition);
        if !claim.gate.is_halted_as(HaltReason::Paused) {
            let halt = match by {
                PausedBy::Application => Halt::now("paused by the application"),
                PausedBy::Operator => Halt { cause: HaltCause::Operator, ..Halt::now(PAUSED_BY_OPERATOR) },
            };
            claim.gate.halt(HaltReason::Paused, halt);
        }
        Some(claim)
    }

    /// Resumes a paused or stopped partition. Returns its claim, if it is owned.
    pub(crate) fn resume(&self, partition: &TopicPartition) -> Option<Arc<OwnedPartition>> {
        let mut paused = self.paused.lock();
        paused.kept.remove(partition);

        let claim = self.get(partition)?;
        claim.resume(HaltReason::Paused);
        Some(claim)
    }

    /// Ends the pause of a partition, but not a stop at a record. Returns its claim, if it is owned.
    pub(crate) fn unpause(&self, partition: &TopicPartition) -> Option<Arc<OwnedPartition>> {
        let mut paused = self.paused.lock();
        paused.kept.remove(partition);

        let claim = self.get(partition)?;
        claim.gate.lift(&[HaltReason::Paused]);
        Some(claim)
    }

    /// Ends the pause that is kept for a revoked partition. Returns whether there was one.
    pub(crate) fn end_kept_pause(&self, partition: &TopicPartition) -> bool {
        self.paused.lock().kept.remove(partition).is_some()
    }

    /// The current claim of a partition, if it belongs to this `start` of the partition and not to another.
    pub(crate) fn claim_of(
        &self,
        partition: &TopicPartition,
        start: &Arc<ClaimStart>,
    ) -> Option<Arc<OwnedPartition>> {
        self.get(partition).filter(|claim| Arc::ptr_eq(&claim.start, start))
    }

    /// Ends a partition's wait for its start offset. Returns its claim, if it has waited.
    pub(crate) fn end_starting(
        &self,
        partition: &TopicPartition,
        start: &Arc<ClaimStart>,
    ) -> Option<Arc<OwnedPartition>> {
        let _pausing = self.paused.lock();
        let claim = self.claim_of(partition, start).filter(|claim| claim.is_starting())?;

        claim.gate.lift(&[HaltReason::Starting]);
        Some(claim)
    }

    /// Pauses a topic, including partitions that are claimed later. Returns the current claims.
    pub(crate) fn pause_topic(&self, topic: &str) -> Vec<Arc<OwnedPartition>> {
        let mut paused = self.paused.lock();
        let halt = paused.topics.entry(topic.into()).or_insert_with(|| Halt::now("its topic is paused"));

        let claims = self.of_topic(topic);
        for claim in &claims {
            claim.gate.halt(HaltReason::TopicPaused, halt.clone());
        }
        claims
    }

    /// Resumes a topic and its stopped partitions. Individually paused partitions stay paused.
    pub(crate) fn resume_topic(&self, topic: &str) -> Vec<Arc<OwnedPartition>> {
        let mut paused = self.paused.lock();
        paused.topics.remove(topic);

        let claims = self.of_topic(topic);
        for claim in &claims {
            claim.resume(HaltReason::TopicPaused);
        }
        claims
    }

    /// The pause of a whole topic.
    pub(crate) fn topic_pause(&self, topic: &str) -> Option<Halt> {
        self.paused.lock().topics.get(topic).cloned()
    }

    /// Copies the paused topics of `other` into a registry that owns nothing yet.
    pub(crate) fn pause_as(&self, other: &Self) {
        let topics = other.paused.lock().topics.clone();
        self.paused.lock().topics = topics;
    }

    fn of_topic(&self, topic: &str) -> Vec<Arc<OwnedPartition>> {
        self.all().into_iter().filter(|claim| &*claim.topic_partition.topic == topic).collect()
    }
}
