//! Which log a position belongs to, by the same evidence as in a member: topic ids and leader epochs. No I/O.

use kafka_troupe_proto::kafka::metadata::TopicId;
use kafka_troupe_proto::kafka::offset_for_leader_epoch::{EpochEnd, EpochPartition};

/// Why a position is not one of the leader's log.
pub(super) enum Change {
    Recreated,
    /// The log has other records, or none, from this offset on.
    Truncated(i64),
}

#[derive(Default)]
pub(super) struct Lineage {
    /// The ids that the topic has had, with that of the position last. A broker that is behind still reports an earlier one.
    ids: Vec<TopicId>,
    /// Whether a leader has refused the last id since the last Metadata response with an id.
    is_id_refused: bool,
    /// Whether the metadata that named the leader had an id for the topic. If not, the leader may know none either.
    pub(super) leader_has_ids: bool,
    /// The leader epoch in the metadata.
    pub(super) leader_epoch: Option<i32>,
    /// The latest epoch that a record before the position can have, and the epoch of the leader that has confirmed it.
    read: Option<(i32, i32)>,
}

impl Lineage {
    /// Notes the topic's id in a Metadata response, and returns whether it replaces another.
    ///
    /// An id that was seen before counts only if the leader has refused the last one. The ids may have arrived in the
    /// wrong order, and the reader would otherwise ask for a deleted topic for ever.
    pub(super) fn is_replaced_by(&mut self, id: Option<TopicId>) -> bool {
        let Some(id) = id else { return false };

        let was_refused = std::mem::take(&mut self.is_id_refused);
        if self.ids.last() == Some(&id) || (self.ids.contains(&id) && !was_refused) {
            return false;
        }

        self.ids.retain(|earlier| *earlier != id);
        self.ids.push(id);
        self.ids.len() > 1
    }

    /// Notes that the leader does not have the partition under [`Self::topic_id`].
    pub(super) fn id_refused(&mut self) {
        self.is_id_refused = true;
    }

    /// The id by which the partition is fetched, or `None` if it is fetched by its topic's name.
    pub(super) fn topic_id(&self) -> Option<TopicId> {
        self.ids.last().copied().filter(|_| self.leader_has_ids)
    }

    pub(super) fn has_id(&self) -> bool {
        !self.ids.is_empty()
    }

    /// Notes the epoch of the last fetched batch, which is negative before message format 2.
    pub(super) fn fetched(&mut self, epoch: i32) {
        self.read = Some(epoch).filter(|epoch| *epoch >= 0).zip(self.leader_epoch);
    }

    /// Notes that the leader has accepted the position as the end of its log.
    pub(super) fn found_log_end(&mut self) {
        self.read = self.read.or(self.leader_epoch.zip(self.leader_epoch));
    }

    pub(super) fn forget_position(&mut self) {
        self.read = None;
    }

    /// What a new leader must answer before the next fetch (KIP-320).
    pub(super) fn question(&self, partition: i32) -> Option<EpochPartition> {
        let ((leader_epoch, confirmed_by), current_leader_epoch) = self.read.zip(self.leader_epoch)?;
        (confirmed_by != current_leader_epoch).then_some(EpochPartition {
            partition,
            current_leader_epoch,
            leader_epoch,
        })
    }

    /// Applies the answer to a question, which is `None` if the leader lacks the API.
    pub(super) fn judge(
        &mut self,
        asked: EpochPartition,
        answer: Option<EpochEnd>,
        position: i64,
    ) -> Option<Change> {
        self.read = Some((asked.leader_epoch, asked.current_leader_epoch));
        match answer?.end_offset {
            Some(end) => (end < position).then_some(Change::Truncated(end)),
            // a new topic restarts at epoch 0
            None => (asked.current_leader_epoch < asked.leader_epoch).then_some(Change::Recreated),
        }
    }
}
