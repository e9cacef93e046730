//! What this member remembers of partitions that it owned earlier, in case the group's stored offsets vanish.
//!
//! The memory supplies a position only when no store has an offset, so a commit by another owner and a
//! deliberate reset always take precedence.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::group::start::TopicIdentity;
use tokio::time::Instant;

use super::{NO_OFFSET, NO_VERSION, OwnedPartition};
use crate::base::sync::lock;

/// How long a member that rejoins after losing its claims delays the offset reset of partitions that may have
/// been a peer's.
///
/// The group's offsets are wiped, and the first member to rejoin is assigned everything. If it reset a peer's
/// partition at once, the stored result would take precedence over the offset that the peer remembers.
const REJOIN_GRACE: Duration = Duration::from_secs(30);

/// How many deleted topics are remembered. A filter can match any number of temporary topics.
pub(super) const MAX_DELETED_TOPICS: usize = 1_000;

/// What the member knows about a partition that it claims without a stored offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Recalled {
    /// The member read an earlier topic of this name.
    Recreated,
    /// The group was reading the topic.
    Read {
        /// How far the member itself got in this partition, or [`NO_OFFSET`].
        reached: i64,
        /// Where to resume, if the member knows a committed offset.
        resume: Option<Resume>,
        /// Until then the partition gets no position, because its last owner may rejoin.
        held_until: Option<Instant>,
    },
}

/// A committed offset that is no longer stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Resume {
    pub(crate) offset: i64,
    /// The offset may have vanished with its topic: Kafka drops the offsets of a deleted topic, and brokers
    /// before 2.8 report no topic ids.
    pub(crate) may_be_recreated: bool,
}

/// The last claim of each partition that the member has owned, for as long as its topic exists.
#[derive(Default)]
pub(crate) struct History(Mutex<HistoryState>);

#[derive(Default)]
struct HistoryState {
    topics: OrderedMap<Arc<str>, TopicHistory>,
    /// The topics that have disappeared, oldest first.
    deleted: VecDeque<DeletedTopic>,
    /// Whether `deleted` has ever overflowed.
    has_forgotten_topics: bool,
    /// A claim with a committed offset was lost, and no partition has been claimed since.
    is_rejoining: bool,
    /// The end of the [`REJOIN_GRACE`], which begins with the first claim after a loss.
    grace_ends: Option<Instant>,
}

struct DeletedTopic {
    name: Arc<str>,
    identity: Option<TopicIdentity>,
}

#[derive(Default)]
struct TopicHistory {
    identity: Option<TopicIdentity>,
    /// Renewed copies, which share the stored offsets of their originals and so learn of the final commit.
    claims: OrderedMap<i32, OwnedPartition>,
    /// The partitions whose last claim was lost rather than handed over.
    lost: BTreeSet<i32>,
    /// The member has seen an earlier topic of this name.
    is_recreated: bool,
}

impl History {
    fn state(&self) -> MutexGuard<'_, HistoryState> {
        lock(&self.0)
    }

    /// Records which topics exist now. Offsets of deleted and recreated topics are never resumed.
    pub(crate) fn set_topics(&self, existing: impl Iterator<Item = (Arc<str>, Option<TopicIdentity>)>) {
        let mut state = self.state();
        let mut before = std::mem::take(&mut state.topics);

        for (name, identity) in existing {
            let mut topic = match before.remove(&name) {
                Some(topic) => topic,
                None => state.topic_appeared(&name, identity),
            };

            if let Some(earlier_identity) = topic.identity
                && identity.is_some_and(|identity| identity != earlier_identity)
            {
                topic.recreated();
            }
            topic.identity = identity.or(topic.identity);
            state.topics.insert(name, topic);
        }

        // The topics that are left no longer exist.
        for (name, topic) in before {
            state.deleted.push_back(DeletedTopic { name, identity: topic.identity });
        }
        let excess = state.deleted.len().saturating_sub(MAX_DELETED_TOPICS);
        state.deleted.drain(..excess);
        state.has_forgotten_topics |= excess > 0;
    }

    /// The topics that exist, and the latest that were deleted. `None` until one has been forgotten.
    pub(super) fn remaining_topics(&self) -> Option<Vec<Arc<str>>> {
        let state = self.state();
        if !state.has_forgotten_topics {
            return None;
        }

        let deleted = state.deleted.iter().map(|topic| &topic.name);
        Some(state.topics.keys().chain(deleted).cloned().collect())
    }

    /// Records that a topic was recreated since the last call of [`set_topics`](Self::set_topics).
    pub(crate) fn topic_recreated(&self, name: &str) {
        if let Some(topic) = self.state().topics.get_mut(name) {
            topic.recreated();
        }
    }

    /// Remembers a claim that has ended. A claim that never had a position does not replace its predecessor.
    pub(super) fn remember(&self, claim: &OwnedPartition) {
        let key = &claim.topic_partition;
        let mut state = self.state();
        let Some(topic) = state.topics.get_mut(&key.topic) else { return };
        if claim.positions.acked() == NO_OFFSET {
            return;
        }

        topic.claims.insert(key.partition, claim.renewed());
        topic.lost.remove(&key.partition);
    }

    /// Records that a claim ended because its session or its owner node is gone.
    pub(crate) fn lost(&self, key: &TopicPartition) {
        let mut state = self.state();
        let Some(topic) = state.topics.get_mut(&key.topic) else { return };
        topic.lost.insert(key.partition);

        if topic.claims.get(&key.partition).is_some_and(has_committed) {
            state.is_rejoining = true;
        }
    }

    /// Whether this member has committed more than `offset` in the current topic.
    pub(crate) fn has_committed_beyond(&self, key: &TopicPartition, offset: i64) -> bool {
        let state = self.state();
        let earlier = state.topics.get(&key.topic).and_then(|topic| topic.claims.get(&key.partition));
        let Some(earlier) = earlier else { return false };

        !earlier.commits.incarnation.is_outdated() && earlier.commits.committed() > offset
    }

    /// The offset that this member has last committed, or has left behind, in the topic with this identity.
    pub(crate) fn position_in(&self, key: &TopicPartition, topic: TopicIdentity) -> Option<i64> {
        let state = self.state();
        let earlier = state.topics.get(&key.topic)?.claims.get(&key.partition)?;

        earlier.evidence.position_in(topic, earlier.commits.committed())
    }

    /// Whether this member has seen the topic recreated, and has settled nothing in the partition since.
    pub(crate) fn is_new_log(&self, key: &TopicPartition) -> bool {
        self.state().topics.get(&key.topic).is_some_and(|topic| topic.is_new_log(key.partition))
    }

    /// What is remembered for a new claim; none if the claim has a stored offset.
    pub(super) fn recall(&self, claim: &OwnedPartition) -> Option<Recalled> {
        let mut state = self.state();
        let key = &claim.topic_partition;
        let now = Instant::now();

        if state.is_rejoining {
            state.is_rejoining = false;
            state.grace_ends = Some(now + REJOIN_GRACE);
        }

        let topic = state.topics.get(&key.topic)?;
        let has_stored_offset = claim.positions.acked() != NO_OFFSET;
        if has_stored_offset {
            return None;
        }

        // An offset node that holds -1 has not vanished: somebody has asked for `auto.offset.reset`.
        let has_no_node = claim.commits.offset_version() == NO_VERSION;
        let may_have_been_a_peers = !topic.lost.contains(&key.partition) && !claim.log.has_appeared();
        let held_until = match state.grace_ends {
            Some(end) if now < end && has_no_node && may_have_been_a_peers => Some(end),
            _ => None,
        };

        let Some(earlier) = topic.claims.get(&key.partition) else {
            return topic.recall_never_owned(held_until);
        };
        if earlier.commits.incarnation.is_outdated() {
            return Some(Recalled::Recreated);
        }

        let resume = if has_no_node { topic.resume(earlier) } else { None };

        // If nothing was committed in a recreated topic, only this keeps `auto.offset.reset` from deciding
        // where the next claim of the new log starts.
        if has_no_node && resume.is_none() && held_until.is_none() && topic.is_new_log(key.partition) {
            return Some(Recalled::Recreated);
        }

        Some(Recalled::Read { reached: reached_by(earlier), resume, held_until })
    }
}

impl HistoryState {
    /// Begins the history of a topic that did not exist before. It counts as recreated if one of its name was
    /// deleted.
    fn topic_appeared(&mut self, name: &str, identity: Option<TopicIdentity>) -> TopicHistory {
        let index = self.deleted.iter().position(|deleted| *deleted.name == *name);
        let Some(index) = index else { return TopicHistory::default() };
        let earlier_identity = self.deleted[index].identity;
        self.deleted.remove(index);

        // A topic that returns with its identity was only hidden, by an ACL or by stale metadata.
        let was_only_hidden = earlier_identity.is_some() && earlier_identity == identity;
        TopicHistory { is_recreated: !was_only_hidden, ..TopicHistory::default() }
    }
}

impl TopicHistory {
    fn recreated(&mut self) {
        self.is_recreated = true;
        for claim in self.claims.values() {
            claim.topic_recreated();
        }
    }

    /// Whether the topic was recreated, and the member has made no progress in this partition of the new one.
    fn is_new_log(&self, partition: i32) -> bool {
        let has_progress =
            |claim: &OwnedPartition| !claim.commits.incarnation.is_outdated() && reached_by(claim) > 0;
        self.is_recreated && !self.claims.get(&partition).is_some_and(has_progress)
    }

    /// What is remembered for a partition in which the member has never had a position.
    fn recall_never_owned(&self, held_until: Option<Instant>) -> Option<Recalled> {
        if self.is_recreated && held_until.is_none() {
            return Some(Recalled::Recreated);
        }

        let was_committed = held_until.is_some() || self.claims.values().any(has_committed);
        was_committed.then_some(Recalled::Read { reached: NO_OFFSET, resume: None, held_until })
    }

    /// Where the successor of the `earlier` claim resumes, if the member knows a committed offset.
    fn resume(&self, earlier: &OwnedPartition) -> Option<Resume> {
        let committed = earlier.commits.committed();
        if committed != NO_OFFSET {
            let may_be_recreated = self.identity.is_none() && earlier.commits.in_zookeeper() == NO_OFFSET;
            return Some(Resume { offset: committed, may_be_recreated });
        }

        // Without automatic commits, an offset that was resumed is not stored again. It passes from claim to
        // claim.
        let Some(Recalled::Read { resume: Some(resumed), .. }) = earlier.commits.recalled() else {
            return None;
        };
        Some(Resume { offset: resumed.offset.min(earlier.positions.acked()), ..resumed })
    }
}

fn has_committed(claim: &OwnedPartition) -> bool {
    claim.commits.committed() != NO_OFFSET
}

/// How far the member got under a claim.
fn reached_by(claim: &OwnedPartition) -> i64 {
    claim.positions.acked().max(claim.commits.committed())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a topic counts as recreated after it has disappeared, and `others` have come and gone.
    fn is_new_after(was: Option<i64>, others: usize, now: Option<i64>) -> bool {
        let history = History::default();
        let show = |name: &str, node: Option<i64>| {
            history.set_topics([(name.into(), node.map(TopicIdentity::Node))].into_iter());
        };
        show("orders", was);
        (0..=others).for_each(|number| show(&number.to_string(), None));
        show("orders", now);
        history.is_new_log(&TopicPartition::new("orders", 0))
    }

    #[test]
    fn a_topic_that_returns_is_recreated_unless_it_has_the_same_identity() {
        assert!(is_new_after(Some(1), 0, Some(2)));
        assert!(is_new_after(None, 0, None));
        assert!(!is_new_after(Some(1), 0, Some(1)));
    }

    #[test]
    fn only_the_latest_deleted_topics_are_remembered() {
        assert!(is_new_after(Some(1), MAX_DELETED_TOPICS - 1, Some(2)));
        assert!(!is_new_after(Some(1), MAX_DELETED_TOPICS, Some(2)));
    }
}
