//! What the application has paused.

use std::sync::{Arc, Mutex, MutexGuard};

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;

use super::{Halt, HaltReason, OwnedPartition, TopicRegistry};
use crate::base::sync::lock;
use crate::data::lease::SessionEpoch;

/// Pauses that outlive a claim. The lock is held while claims are inserted, so that no claim misses a pause.
#[derive(Default)]
pub(super) struct Pauses(Mutex<Paused>);

#[derive(Default)]
pub(super) struct Paused {
    /// Paused topics, which also pause future claims.
    topics: OrderedMap<Arc<str>, Halt>,
    /// Paused partitions that this member may reclaim without releasing them: for another thread, or after a restart of
    /// the rebalance coordinator.
    kept: OrderedMap<TopicPartition, (SessionEpoch, Halt)>,
}

impl Pauses {
    pub(super) fn lock(&self) -> MutexGuard<'_, Paused> {
        lock(&self.0)
    }

    /// Keeps the pause of a revoked claim for its successor.
    pub(super) fn keep(&self, partition: &OwnedPartition) {
        if let Some(halt) = partition.gate.halted_for(HaltReason::Paused) {
            self.lock().kept.insert(partition.topic_partition.clone(), (partition.epoch, halt));
        }
    }

    /// Clears the pause of a released partition.
    pub(super) fn forget(&self, partition: &TopicPartition) {
        self.lock().kept.remove(partition);
    }
}

impl Paused {
    /// Pauses a new claim if necessary.
    pub(super) fn apply(&mut self, claim: &OwnedPartition) {
        if let Some(halt) = self.topics.get(&claim.topic_partition.topic) {
            claim.gate.halt(HaltReason::TopicPaused, halt.clone());
        }
        if let Some((_, halt)) =
            self.kept.remove(&claim.topic_partition).filter(|(epoch, _)| *epoch == claim.epoch)
        {
            claim.gate.halt(HaltReason::Paused, halt);
        }
    }
}

impl TopicRegistry {
    /// Pauses a partition until it is resumed or released. Returns its claim, if it is owned.
    pub(crate) fn pause(&self, partition: &TopicPartition, why: &str) -> Option<Arc<OwnedPartition>> {
        let _pausing = self.paused.lock();
        let claim = self.get(partition)?;
        if !claim.gate.is_halted_as(HaltReason::Paused) {
            claim.gate.halt(HaltReason::Paused, Halt::now(why));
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
        self.get(partition).inspect(|claim| claim.gate.lift(&[HaltReason::Paused]))
    }

    /// Pauses a topic, including partitions that are claimed later. Returns the current claims.
    pub(crate) fn pause_topic(&self, topic: &str) -> Vec<Arc<OwnedPartition>> {
        let mut paused = self.paused.lock();
        let halt = paused.topics.entry(topic.into()).or_insert_with(|| Halt::now("its topic is paused"));
        let claims = self.of_topic(topic);
        claims.iter().for_each(|claim| claim.gate.halt(HaltReason::TopicPaused, halt.clone()));
        claims
    }

    /// Resumes a topic and its stopped partitions. Individually paused partitions stay paused.
    pub(crate) fn resume_topic(&self, topic: &str) -> Vec<Arc<OwnedPartition>> {
        let mut paused = self.paused.lock();
        paused.topics.remove(topic);
        let claims = self.of_topic(topic);
        claims.iter().for_each(|claim| claim.resume(HaltReason::TopicPaused));
        claims
    }

    /// The pause of a whole topic.
    #[cfg(feature = "share")]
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
