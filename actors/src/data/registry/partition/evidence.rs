//! What a claim's commits say about their offsets, so that the next owner can check them (rule 21).

use std::sync::Mutex;

use kafka_troupe_proto::group::start::{Origin, Stamp, Start, TopicIdentity};
use kafka_troupe_proto::kafka::records::LeaderEpochs;

use crate::base::sync::lock;

/// The stamp and the leader epochs that accompany a claim's commits.
#[derive(Default)]
pub(crate) struct CommitEvidence(Mutex<Evidence>);

#[derive(Clone, Default)]
struct Evidence {
    stamp: Option<Stamp>,
    /// The stamp names a later topic than the one that the positions belong to.
    names_successor: bool,
    /// The member's grant does not cover the topic of the stamp.
    lacks_grant: bool,
    epochs: LeaderEpochs,
    /// The leader epoch that was stored with the claim's first offset may have been copied from another
    /// cluster.
    may_be_copied: bool,
    /// The reset in progress, if its leader epoch is known.
    reset: Option<AnnouncedReset>,
    positions_of: PositionsOf,
    /// Where the partition stood in the topic that the claim has last left, in case its id returns.
    left: Option<Box<LeftTopic>>,
}

/// The topic to which a claim's positions belong.
#[derive(Clone, Copy, Default)]
enum PositionsOf {
    /// The one in the stamp, which has not changed since the last reset.
    #[default]
    Stamp,
    /// The one that the stamp named at the last reset.
    Earlier(TopicIdentity),
    /// The claim began with the offset of a deleted topic.
    Unknown,
}

#[derive(Clone, Copy)]
struct LeftTopic {
    topic: TopicIdentity,
    position: i64,
}

#[derive(Clone, Copy)]
struct AnnouncedReset {
    target: i64,
    /// No record before the target has a later leader epoch.
    epoch: i32,
}

impl CommitEvidence {
    pub(super) fn renewed(&self) -> Self {
        Self(lock(&self.0).clone().into())
    }

    pub(super) fn start(&self, start: &Start, epochs: LeaderEpochs) {
        let Start { origin, stamp, may_be_copied, .. } = *start;
        let positions_of =
            if origin == Origin::Recreated { PositionsOf::Unknown } else { PositionsOf::Stamp };

        *lock(&self.0) =
            Evidence { stamp: Some(stamp), epochs, may_be_copied, positions_of, ..Evidence::default() };
    }

    pub(super) fn start_epochs(&self, epochs: LeaderEpochs) {
        lock(&self.0).epochs = epochs;
    }

    /// Forgets the first offset's leader epoch if it may be of another cluster, and no record has confirmed
    /// it. Returns whether it has forgotten one.
    pub(crate) fn forget_copied_epoch(&self) -> bool {
        let mut evidence = lock(&self.0);
        if !evidence.may_be_copied {
            return false;
        }
        let Some(offset) = evidence.epochs.start() else { return false };

        evidence.epochs = LeaderEpochs::at(offset, None);
        evidence.may_be_copied = false;
        true
    }

    pub(crate) fn stamp(&self) -> Option<Stamp> {
        lock(&self.0).stamp
    }

    /// Records that the topic was recreated.
    pub(super) fn recreated(&self) {
        let mut evidence = lock(&self.0);

        // All partitions of the new topic were created after the group began to read, so the stamp counts
        // none.
        if let Some(stamp) = &mut evidence.stamp {
            stamp.partitions = 0;
        }

        // The new topic counts its epochs from 0.
        evidence.epochs = LeaderEpochs::default();
        evidence.reset = None;
    }

    /// Names `topic` in the stamp, and records whether the member's grant covers it. Does nothing without a
    /// stamp.
    pub(in crate::data::registry) fn identify(&self, topic: TopicIdentity, is_granted: bool) {
        let mut evidence = lock(&self.0);
        let Some(stamp) = &mut evidence.stamp else { return };

        let named_before = stamp.topic.replace(topic);
        if let Some(before) = named_before.filter(|before| *before != topic) {
            evidence.names_successor = true;
            if let PositionsOf::Stamp = evidence.positions_of {
                evidence.positions_of = PositionsOf::Earlier(before);
            }
        }
        evidence.lacks_grant = !is_granted;
    }

    /// Where the partition stood in `topic`, if the claim has read that. `position` is where the claim stands
    /// now.
    pub(in crate::data::registry) fn position_in(&self, topic: TopicIdentity, position: i64) -> Option<i64> {
        let evidence = lock(&self.0);
        let current = match evidence.positions_of {
            PositionsOf::Stamp => evidence.stamp.and_then(|stamp| stamp.topic),
            PositionsOf::Earlier(earlier) => Some(earlier),
            PositionsOf::Unknown => None,
        };

        let found = match evidence.left.as_deref() {
            _ if current == Some(topic) => position,
            Some(left) if left.topic == topic => left.position,
            _ => return None,
        };
        (found >= 0).then_some(found)
    }

    /// Where an offset reset continues if the topic of the stamp is one that the partition has been read in
    /// before.
    ///
    /// The claim is at 50, and a stale broker makes the member take a deleted topic for a new one. When the
    /// true id returns, the claim continues at 50 instead of 0.
    pub(crate) fn position_in_returned_topic(&self, position: i64) -> Option<i64> {
        let (stamp, positions_of) = {
            let evidence = lock(&self.0);
            (evidence.stamp?, evidence.positions_of)
        };

        // Until the stamp names another topic, it names the deleted one.
        if let PositionsOf::Stamp = positions_of {
            return None;
        }
        self.position_in(stamp.topic?, position)
    }

    /// Takes over the position that an earlier claim had in `topic`.
    pub(crate) fn inherit_position(&self, topic: TopicIdentity, position: i64) {
        lock(&self.0).left = Some(Box::new(LeftTopic { topic, position }));
    }

    /// Whether the claim extends to the current topic of its name. Under KIP-848, a recreated topic needs a
    /// new claim.
    pub(crate) fn is_granted(&self) -> bool {
        !lock(&self.0).lacks_grant
    }

    /// Whether the topic's identity has changed since the last reset. That proves a recreation, which the
    /// mere absence of a topic does not.
    pub(crate) fn names_successor(&self) -> bool {
        lock(&self.0).names_successor
    }

    /// The leader epoch of the record before `offset`, if it is known.
    pub(crate) fn epoch_before(&self, offset: i64) -> Option<i32> {
        lock(&self.0).epochs.before(offset)
    }

    /// See [`LeaderEpochs::start`].
    pub(crate) fn epoch_start(&self) -> Option<i64> {
        lock(&self.0).epochs.start()
    }

    /// See [`LeaderEpochs::fetched`].
    pub(crate) fn fetched(&self, records: &[u8], from: i64, to: i64, last_epoch: i32) {
        lock(&self.0).epochs.fetched(records, from, to, last_epoch);
    }

    /// Announces a reset to `offset`. No record before that offset has a later epoch than `epoch`.
    pub(crate) fn resetting(&self, offset: i64, epoch: Option<i32>) {
        lock(&self.0).reset = epoch.map(|epoch| AnnouncedReset { target: offset, epoch });
    }

    /// The epoch of the announced reset, if `offset` is its target.
    pub(crate) fn epoch_of_reset(&self, offset: i64) -> Option<i32> {
        let reset = lock(&self.0).reset?;
        (reset.target == offset).then_some(reset.epoch)
    }

    /// Applies a reset or a seek from `old` to `offset`. Returns the leader epoch that
    /// [`resetting`](Self::resetting) has announced for it.
    pub(super) fn reset(&self, old: i64, offset: i64) -> Option<i32> {
        let epoch = self.epoch_of_reset(offset);

        let mut evidence = lock(&self.0);
        if let PositionsOf::Earlier(topic) = std::mem::take(&mut evidence.positions_of) {
            evidence.left = Some(Box::new(LeftTopic { topic, position: old }));
        }

        evidence.epochs = LeaderEpochs::at(offset, epoch);
        evidence.reset = None;
        evidence.names_successor = false;
        evidence.may_be_copied = false;
        epoch
    }
}
