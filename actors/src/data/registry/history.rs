//! What this member remembers of partitions that it owned earlier, in case the group's stored offsets vanish.
//!
//! The memory supplies a position only when no store has an offset, so a commit by another owner and a deliberate
//! reset always take precedence.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::group::start::TopicIdentity;
use tokio::time::Instant;

use super::{NO_OFFSET, NO_VERSION, OwnedPartition};
use crate::base::sync::lock;

/// How long a member that lost its claims leaves other members' partitions without an offset. The first to rejoin a
/// wiped group is assigned everything, and its resets would take precedence over what the others remember.
const REJOIN_GRACE: Duration = Duration::from_secs(30);

/// How many deleted topics are remembered. A filter can match any number of temporary topics.
const MOST_DELETED: usize = 1_000;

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
    /// The offset may have vanished with its topic: Kafka drops the offsets of a deleted topic, and brokers before 2.8
    /// report no topic ids.
    pub(crate) may_be_recreated: bool,
}

/// The last claim of each partition that the member has owned, for as long as its topic exists.
#[derive(Default)]
pub(crate) struct History(Mutex<State>);

#[derive(Default)]
struct State {
    topics: OrderedMap<Arc<str>, TopicHistory>,
    /// The topics that have disappeared, oldest first.
    deleted: VecDeque<(Arc<str>, Option<TopicIdentity>)>,
    /// A claim with a committed offset was lost, and no partition has been claimed since.
    is_rejoining: bool,
    grace_ends: Option<Instant>,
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
    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.0)
    }

    /// Records which topics exist now. Offsets of deleted and recreated topics are never resumed.
    pub(crate) fn set_topics(&self, existing: impl Iterator<Item = (Arc<str>, Option<TopicIdentity>)>) {
        let State { topics, deleted, .. } = &mut *self.state();
        let mut before = std::mem::take(topics);
        for (name, identity) in existing {
            let mut topic = before.remove(&name).unwrap_or_else(|| {
                let earlier = deleted.iter().position(|it| it.0 == name).and_then(|at| deleted.remove(at));
                // a topic that returns with its identity was only hidden, by an ACL or by stale metadata
                let is_recreated = earlier.is_some_and(|(_, was)| was.is_none() || was != identity);
                TopicHistory { is_recreated, ..TopicHistory::default() }
            });
            if topic.identity.zip(identity).is_some_and(|(before, now)| before != now) {
                topic.recreated();
            }
            topic.identity = identity.or(topic.identity);
            topics.insert(name, topic);
        }
        deleted.extend(before.into_iter().map(|(name, topic)| (name, topic.identity)));
        deleted.drain(..deleted.len().saturating_sub(MOST_DELETED));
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
        if let Some(topic) =
            self.state().topics.get_mut(&key.topic).filter(|_| claim.positions.acked() != NO_OFFSET)
        {
            topic.claims.insert(key.partition, claim.renewed());
            topic.lost.remove(&key.partition);
        }
    }

    /// Records that a claim ended because its session or its owner node is gone.
    pub(crate) fn lost(&self, key: &TopicPartition) {
        let State { topics, is_rejoining, .. } = &mut *self.state();
        if let Some(topic) = topics.get_mut(&key.topic) {
            topic.lost.insert(key.partition);
            *is_rejoining |=
                topic.claims.get(&key.partition).is_some_and(|it| it.commits.committed() != NO_OFFSET);
        }
    }

    /// Whether this member has committed more than `offset` in the current topic.
    pub(crate) fn has_committed_beyond(&self, key: &TopicPartition, offset: i64) -> bool {
        let state = self.state();
        let earlier = state.topics.get(&key.topic).and_then(|topic| topic.claims.get(&key.partition));
        earlier.is_some_and(|it| !it.commits.incarnation.is_outdated() && it.commits.committed() > offset)
    }

    /// Whether this member has seen the topic recreated, and has settled nothing in the partition since.
    pub(crate) fn is_new_log(&self, key: &TopicPartition) -> bool {
        self.state().topics.get(&key.topic).is_some_and(|topic| topic.is_new_log(key.partition))
    }

    /// What is remembered for a new claim; none if the claim has a stored offset.
    pub(super) fn recall(&self, claim: &OwnedPartition) -> Option<Recalled> {
        let State { topics, is_rejoining, grace_ends, .. } = &mut *self.state();
        let (key, now) = (&claim.topic_partition, Instant::now());
        if std::mem::take(is_rejoining) {
            *grace_ends = Some(now + REJOIN_GRACE);
        }
        let topic = topics.get(&key.topic).filter(|_| claim.positions.acked() == NO_OFFSET)?;
        // a node that holds -1 has not vanished: somebody asked for `auto.offset.reset`
        let has_no_node = claim.commits.offset_version() == NO_VERSION;
        let was_anothers = !topic.lost.contains(&key.partition) && !claim.log.has_appeared();
        let held_until = grace_ends.filter(|end| now < *end && has_no_node && was_anothers);
        let Some(earlier) = topic.claims.get(&key.partition) else {
            if topic.is_recreated && held_until.is_none() {
                return Some(Recalled::Recreated);
            }
            let was_committed = held_until.is_some()
                || topic.claims.values().any(|other| other.commits.committed() != NO_OFFSET);
            return was_committed.then_some(Recalled::Read { reached: NO_OFFSET, resume: None, held_until });
        };
        if earlier.commits.incarnation.is_outdated() {
            return Some(Recalled::Recreated);
        }
        let resume = topic.resume(earlier).filter(|_| has_no_node);
        // without commits, nothing else keeps `auto.offset.reset` from the next claim of the new log
        if has_no_node && resume.is_none() && held_until.is_none() && topic.is_new_log(key.partition) {
            return Some(Recalled::Recreated);
        }
        Some(Recalled::Read {
            reached: earlier.positions.acked().max(earlier.commits.committed()),
            resume,
            held_until,
        })
    }
}

impl TopicHistory {
    fn recreated(&mut self) {
        self.is_recreated = true;
        self.claims.values().for_each(OwnedPartition::topic_recreated);
    }

    fn is_new_log(&self, partition: i32) -> bool {
        let has_progress = |it: &OwnedPartition| {
            !it.commits.incarnation.is_outdated() && it.positions.acked().max(it.commits.committed()) > 0
        };
        self.is_recreated && !self.claims.get(&partition).is_some_and(has_progress)
    }

    fn resume(&self, earlier: &OwnedPartition) -> Option<Resume> {
        match (earlier.commits.committed(), earlier.commits.recalled()) {
            // without automatic commits, an offset that was resumed is not stored again
            (NO_OFFSET, Some(Recalled::Read { resume, .. })) => {
                resume.map(|it| Resume { offset: it.offset.min(earlier.positions.acked()), ..it })
            }
            (NO_OFFSET, _) => None,
            (offset, _) => {
                let may_be_recreated = self.identity.is_none() && earlier.commits.in_zookeeper() == NO_OFFSET;
                Some(Resume { offset, may_be_recreated })
            }
        }
    }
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
        assert!(is_new_after(Some(1), MOST_DELETED - 1, Some(2)));
        assert!(!is_new_after(Some(1), MOST_DELETED, Some(2)));
    }
}
