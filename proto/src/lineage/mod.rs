//! Decides whether a position still belongs to the log that the brokers have.
//!
//! An offset does not say which log it is from. A topic that was recreated, or truncated by an unclean leader
//! election, looks the same by its offsets once it has grown again. Two kinds of evidence tell:
//!
//! | Evidence | From Kafka | Judged by | Once for each |
//! |---|---|---|---|
//! | Where a new leader's log ends the last fetched epoch (KIP-320) | 2.4 | [`Lineage::judge`] | Position |
//! | Another topic id, and what each broker says of it (KIP-516) | 2.8 | [`IdCheck::verdict`] | Topic |
//!
//! Without either, a change shows only while the position is beyond the end of the log.
//!
//! Each claim and each partition of a `PartitionReader` holds a [`Lineage`]. Its holder sends the requests,
//! and decides what follows from a [`Verdict`]: a member resets the position, and a reader returns an error.

mod id_check;
#[cfg(test)]
mod tests;

use std::time::Duration;

use crate::kafka::error_code::ErrorCode;
use crate::kafka::metadata::TopicId;
use crate::kafka::offset_for_leader_epoch::{EpochEnd, EpochPartition};
use crate::kafka::wire::known;
pub use id_check::{IdCheck, Opinion};

/// How long every lookup must report a lower leader epoch before it is accepted. Lookups rotate among the
/// brokers, so one stale broker cannot make the topic look recreated.
pub const LOWER_EPOCH_GRACE: Duration = Duration::from_secs(5);

/// What has become of the log that a position belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Nothing shows a change before the position.
    Same,
    /// The log was truncated below the position.
    CutAt {
        /// From here on, the log has other records or none.
        offset: i64,
        /// No record before `offset` has a later leader epoch.
        epoch: Option<i32>,
    },
    /// The log is that of another topic with the same name.
    Recreated,
    /// The question must be asked again. The code is the leader's refusal, or `InconsistentTopicId` while a
    /// topic id is disputed.
    Unknown(ErrorCode),
}

/// The topic id and the leader epochs that identify the log of one position.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lineage {
    topic_id: Option<TopicId>,
    leader_epoch: Epoch,
    last_epoch: Epoch,
}

/// An optional leader epoch in four bytes, as on the wire. A member may have thousands of claims.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Epoch(i32);

impl Epoch {
    fn new(epoch: Option<i32>) -> Self {
        Self(epoch.unwrap_or(-1))
    }

    fn get(self) -> Option<i32> {
        known(self.0)
    }
}

impl Default for Epoch {
    fn default() -> Self {
        Self::new(None)
    }
}

/// The topic.
impl Lineage {
    /// The id of the topic that the position belongs to.
    pub fn topic_id(&self) -> Option<TopicId> {
        self.topic_id
    }

    /// Sets the topic's id. One that replaces another must have passed an [`IdCheck`].
    pub fn set_topic_id(&mut self, id: Option<TopicId>) {
        self.topic_id = id;
    }

    /// Whether metadata with the `reported` id describes another topic. Either of the two may be the deleted
    /// one. A missing id proves nothing, because brokers can lose the ids for a time during an upgrade.
    pub fn is_other_topic(&self, reported: Option<TopicId>) -> bool {
        self.topic_id.zip(reported).is_some_and(|(own, reported)| own != reported)
    }

    /// Forgets the epochs, which a recreated topic counts from 0.
    pub fn recreated(&mut self) {
        self.leader_epoch = Epoch::default();
        self.last_epoch = Epoch::default();
    }
}

/// The position.
impl Lineage {
    /// The latest leader epoch that a record before the position can have.
    pub fn last_epoch(&self) -> Option<i32> {
        self.last_epoch.get()
    }

    /// Notes the epoch of the last fetched batch, which is negative before message format 2.
    pub fn fetched(&mut self, epoch: i32) {
        if epoch >= 0 {
            self.last_epoch = Epoch(epoch);
        }
    }

    /// Notes a start, a seek or a reset. No record before the new position has a later epoch than `epoch`.
    pub fn moved(&mut self, epoch: Option<i32>) {
        self.last_epoch = Epoch::new(epoch);
    }

    /// Notes that the leader has accepted the position as the end of its log. A position without an epoch
    /// takes the leader's, or a truncation before its first record would go unnoticed. Returns the epoch that
    /// it has taken.
    pub fn found_log_end(&mut self) -> Option<i32> {
        if self.last_epoch().is_some() {
            return None;
        }

        self.last_epoch = self.leader_epoch;
        self.last_epoch.get()
    }
}

/// The leader. Each `epoch` is a leader epoch from metadata, if that has one.
impl Lineage {
    /// The epoch of the leader in whose log the position is valid.
    pub fn leader_epoch(&self) -> Option<i32> {
        self.leader_epoch.get()
    }

    /// Notes that the position is valid under the leader of `epoch`. After `None`, any leader is a new one.
    pub fn follow(&mut self, epoch: Option<i32>) {
        self.leader_epoch = Epoch::new(epoch);
    }

    /// Whether `epoch` is earlier than the leader's. Then the metadata is stale, or the topic is a new one.
    pub fn is_ahead_of(&self, epoch: Option<i32>) -> bool {
        self.leader_epoch().zip(epoch).is_some_and(|(own, reported)| own > reported)
    }

    /// Whether `epoch` is later than the leader's. What that leader has served may be gone then, even if its
    /// response has only just arrived.
    pub fn is_behind(&self, epoch: Option<i32>) -> bool {
        self.leader_epoch().zip(epoch).is_some_and(|(own, reported)| own < reported)
    }

    /// The OffsetForLeaderEpoch query that the leader of `epoch` must answer before the position counts in
    /// its log. `None` if that leader is not new, or an epoch is unknown.
    pub fn question(&self, partition: i32, epoch: Option<i32>) -> Option<EpochPartition> {
        let current_leader_epoch = epoch?;
        let leader_epoch = self.last_epoch()?;

        let is_new = self.leader_epoch().is_none() || self.is_behind(epoch);
        is_new.then_some(EpochPartition { partition, current_leader_epoch, leader_epoch })
    }

    /// Judges `position` by the `answer` of the leader of `epoch` to [`Self::question`]. The answer is `None`
    /// if the leader lacks the API.
    ///
    /// If the records up to 15 were fetched in epoch 3, and that epoch ends at 10 in the new leader's log,
    /// then offsets 10 to 14 hold other records there, or none.
    pub fn judge(&self, epoch: Option<i32>, answer: Option<&EpochEnd>, position: i64) -> Verdict {
        let Some(answer) = answer else { return Verdict::Same };
        if let Err(error) = answer.error.ok() {
            return Verdict::Unknown(error);
        }

        // A leader that does not know the last epoch, and whose own is lower, has restarted at epoch 0.
        let has_restarted = epoch.zip(self.last_epoch()).is_some_and(|(current, last)| current < last);
        match answer.end_offset {
            Some(offset) if offset < position => Verdict::CutAt { offset, epoch: answer.leader_epoch },
            None if has_restarted => Verdict::Recreated,
            Some(_) | None => Verdict::Same,
        }
    }
}
