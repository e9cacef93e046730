//! What a claim's commits say about their offsets, so that the next owner can check them (rule 21).

use std::sync::Mutex;

use kafka_troupe_proto::group::start::{Stamp, TopicIdentity};
use kafka_troupe_proto::kafka::records::LeaderEpochs;

use crate::base::sync::lock;

#[derive(Default)]
pub(crate) struct CommitEvidence(Mutex<State>);

#[derive(Clone, Default)]
struct State {
    stamp: Option<Stamp>,
    /// The stamp names a later topic than the one that the positions belong to.
    names_successor: bool,
    /// The member's grant does not cover the topic of the stamp.
    lacks_grant: bool,
    epochs: LeaderEpochs,
    /// The epoch of the start may be that of another cluster.
    may_be_copied: bool,
    /// The target of the reset in progress, and its leader epoch.
    reset: Option<(i64, i32)>,
}

impl CommitEvidence {
    pub(super) fn renewed(&self) -> Self {
        Self(lock(&self.0).clone().into())
    }

    pub(super) fn start(&self, stamp: Stamp, epochs: LeaderEpochs, may_be_copied: bool) {
        *lock(&self.0) = State { stamp: Some(stamp), epochs, may_be_copied, ..State::default() };
    }

    pub(super) fn start_epochs(&self, epochs: LeaderEpochs) {
        lock(&self.0).epochs = epochs;
    }

    /// Forgets the epoch of the start if it may be that of another cluster, and no record has confirmed it.
    pub(crate) fn forget_copied_epoch(&self) -> bool {
        let state = &mut *lock(&self.0);
        let Some(offset) = state.epochs.start().filter(|_| state.may_be_copied) else { return false };
        (state.epochs, state.may_be_copied) = (LeaderEpochs::at(offset, None), false);
        true
    }

    pub(crate) fn stamp(&self) -> Option<Stamp> {
        lock(&self.0).stamp
    }

    /// Forgets the epochs, which a recreated topic counts from 0. All its partitions are younger than the group.
    pub(super) fn recreated(&self) {
        let state = &mut *lock(&self.0);
        state.stamp = state.stamp.map(|stamp| Stamp { partitions: 0, ..stamp });
        (state.epochs, state.reset) = Default::default();
    }

    pub(in crate::data::registry) fn identify(&self, topic: TopicIdentity, is_granted: bool) {
        let State { stamp: Some(stamp), names_successor, lacks_grant, .. } = &mut *lock(&self.0) else {
            return;
        };
        *lacks_grant = !is_granted;
        *names_successor |= stamp.topic.replace(topic).is_some_and(|before| before != topic);
    }

    /// Whether the claim extends to the current topic of its name. Under KIP-848, a recreated topic needs a new claim.
    pub(crate) fn is_granted(&self) -> bool {
        !lock(&self.0).lacks_grant
    }

    /// Whether the topic's identity has changed since the last reset. Unlike its absence, that proves a recreation.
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
        lock(&self.0).reset = epoch.map(|epoch| (offset, epoch));
    }

    /// The epoch of the announced reset, if `offset` is its target.
    pub(crate) fn epoch_of_reset(&self, offset: i64) -> Option<i32> {
        lock(&self.0).reset.filter(|(to, _)| *to == offset).map(|(_, epoch)| epoch)
    }

    /// Applies a reset or a seek, and returns its epoch.
    pub(super) fn reset(&self, offset: i64) -> Option<i32> {
        let epoch = self.epoch_of_reset(offset);
        let state = &mut *lock(&self.0);
        (state.epochs, state.reset, state.names_successor) = (LeaderEpochs::at(offset, epoch), None, false);
        state.may_be_copied = false;
        epoch
    }
}
