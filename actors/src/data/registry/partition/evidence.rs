//! What a claim's commits say about their offsets, so that the next owner can check them (rule 21).

use std::sync::Mutex;

use kafka_troupe_proto::group::start::{Stamp, TopicIdentity};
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
    /// The leader epoch that was stored with the claim's first offset may have been copied from another cluster.
    may_be_copied: bool,
    /// The reset in progress, if its leader epoch is known.
    reset: Option<AnnouncedReset>,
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

    pub(super) fn start(&self, stamp: Stamp, epochs: LeaderEpochs, may_be_copied: bool) {
        *lock(&self.0) = Evidence { stamp: Some(stamp), epochs, may_be_copied, ..Evidence::default() };
    }

    pub(super) fn start_epochs(&self, epochs: LeaderEpochs) {
        lock(&self.0).epochs = epochs;
    }

    /// Forgets the first offset's leader epoch if it may be of another cluster, and no record has confirmed it. Returns
    /// whether it has forgotten one.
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

        // All partitions of the new topic were created after the group began to read, so the stamp counts none.
        if let Some(stamp) = &mut evidence.stamp {
            stamp.partitions = 0;
        }

        // The new topic counts its epochs from 0.
        evidence.epochs = LeaderEpochs::default();
        evidence.reset = None;
    }

    /// Names `topic` in the stamp, and records whether the member's grant covers it. Does nothing without a stamp.
    pub(in crate::data::registry) fn identify(&self, topic: TopicIdentity, is_granted: bool) {
        let mut evidence = lock(&self.0);
        let Some(stamp) = &mut evidence.stamp else { return };

        let named_before = stamp.topic.replace(topic);
        if named_before.is_some_and(|before| before != topic) {
            evidence.names_successor = true;
        }
        evidence.lacks_grant = !is_granted;
    }

    /// Whether the claim extends to the current topic of its name. Under KIP-848, a recreated topic needs a new claim.
    pub(crate) fn is_granted(&self) -> bool {
        !lock(&self.0).lacks_grant
    }

    /// Whether the topic's identity has changed since the last reset. That proves a recreation, which the mere absence
    /// of a topic does not.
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

    /// Applies a reset or a seek. Returns the leader epoch that [`resetting`](Self::resetting) has announced for it.
    pub(super) fn reset(&self, offset: i64) -> Option<i32> {
        let epoch = self.epoch_of_reset(offset);

        let mut evidence = lock(&self.0);
        evidence.epochs = LeaderEpochs::at(offset, epoch);
        evidence.reset = None;
        evidence.names_successor = false;
        evidence.may_be_copied = false;
        epoch
    }
}
