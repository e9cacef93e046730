//! Detects that the log was recreated or truncated under a position, from topic ids and leader epochs. A
//! member uses the same evidence. No I/O.

use kafka_troupe_proto::kafka::metadata::TopicId;
use kafka_troupe_proto::kafka::offset_for_leader_epoch::{EpochEnd, EpochPartition};

/// How the log has changed, so that the position is no longer valid.
pub(super) enum Change {
    Recreated,
    /// The log has other records, or none, from this offset on.
    Truncated(i64),
}

/// What is known about the leader epochs of the records before the position.
#[derive(Clone, Copy)]
struct PositionEpoch {
    /// The latest epoch that such a record can have.
    latest: i32,
    /// The epoch of the leader that has confirmed the position.
    confirmed_by: i32,
}

/// The topic ids and leader epochs that identify the log of one partition's position.
#[derive(Default)]
pub(super) struct Lineage {
    /// The ids that the topic has had. The last one is that of the log that is being read. The others are
    /// kept because a broker that is behind still reports one of them.
    ids: Vec<TopicId>,
    /// Whether a leader has refused the last id since the last Metadata response with an id.
    is_id_refused: bool,
    /// Whether the metadata that named the leader had an id for the topic. If not, the leader may know none
    /// either.
    pub(super) leader_has_ids: bool,
    /// Whether the partition was fetched by name although its topic has an id, as before Kafka 3.1. Only a
    /// later lookup shows that such a fetch has not read a new topic of that name.
    pub(super) needs_verification: bool,
    /// The leader epoch in the metadata.
    pub(super) leader_epoch: Option<i32>,
    /// `None` after a seek, and if the records or the metadata have no epoch.
    position_epoch: Option<PositionEpoch>,
}

impl Lineage {
    /// Notes the topic's id in a Metadata response, and returns whether it replaces another.
    ///
    /// An id that was seen before usually comes from a broker that is behind, and is ignored. It does count
    /// if the leader has refused the current id: the ids may have arrived in the wrong order, and the reader
    /// would otherwise ask for a deleted topic for ever.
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
        self.position_epoch = match self.leader_epoch {
            Some(confirmed_by) if epoch >= 0 => Some(PositionEpoch { latest: epoch, confirmed_by }),
            _ => None,
        };
    }

    /// Notes that the leader has accepted the position as the end of its log.
    pub(super) fn found_log_end(&mut self) {
        if let Some(epoch) = self.leader_epoch {
            self.position_epoch.get_or_insert(PositionEpoch { latest: epoch, confirmed_by: epoch });
        }
    }

    pub(super) fn forget_position(&mut self) {
        self.position_epoch = None;
    }

    /// The OffsetForLeaderEpoch query that a new leader must answer before the next fetch (KIP-320). `None`
    /// if this leader has confirmed the position, or an epoch is unknown.
    pub(super) fn question(&self, partition: i32) -> Option<EpochPartition> {
        let PositionEpoch { latest, confirmed_by } = self.position_epoch?;
        let current_leader_epoch = self.leader_epoch?;
        if confirmed_by == current_leader_epoch {
            return None;
        }

        Some(EpochPartition { partition, current_leader_epoch, leader_epoch: latest })
    }

    /// Applies the `answer` to [`Self::question`], and returns how the log has changed, if it has. The answer
    /// is `None` if the leader lacks the API.
    pub(super) fn judge(
        &mut self,
        asked: EpochPartition,
        answer: Option<EpochEnd>,
        position: i64,
    ) -> Option<Change> {
        self.position_epoch =
            Some(PositionEpoch { latest: asked.leader_epoch, confirmed_by: asked.current_leader_epoch });

        match answer?.end_offset {
            Some(end) => (end < position).then_some(Change::Truncated(end)),
            // The leader does not know the epoch. If its own epoch is lower, the topic is a new one, which
            // has restarted at epoch 0.
            None => (asked.current_leader_epoch < asked.leader_epoch).then_some(Change::Recreated),
        }
    }
}
