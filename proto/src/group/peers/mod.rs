//! Detects other members that do not follow the assignment.
//!
//! After its last failed attempt, a Scala member stays registered, so nobody reads its partitions. A member
//! with another strategy owns partitions that are assigned to others. Neither has to cause a conflict or fire
//! a watch here. [`PeerCheck`] therefore compares the owner nodes with the assignment once the snapshot has
//! been unchanged for `rebalance.max.retries` x `rebalance.backoff.ms`, plus the peers'
//! [metadata delay](PeerCheck::learning_late). A rebalance that changes nothing does not restart that time,
//! because topic filters cause many of those.
//!
//! A healthy group is checked once after each change. Mismatches are rechecked every `rebalance.backoff.ms`,
//! and reported when seen twice. Like the [`Machine`](super::Machine), the check has no clock and does no
//! I/O.

mod faults;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

pub use faults::PeerFault;
#[cfg(test)]
pub(crate) use faults::{Likely, Problem};

use super::assignor::Plan;
use super::{GroupSnapshot, Owner, Settings};
use crate::TopicPartition;
use crate::collections::CollectTree;
use faults::{Mismatch, faults};

/// The owner of each partition that has an owner node.
pub type Owners = BTreeMap<TopicPartition, Owner>;

/// Owner nodes to be read.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Look {
    /// The nodes of every topic for which [`PeerCheck::concerns`] is true.
    All,
    /// The nodes of these partitions.
    These(BTreeSet<TopicPartition>),
}

/// Detects members that do not follow the assignment. See the [module](self).
#[derive(Clone, Debug)]
pub struct PeerCheck {
    settings: Settings,
    /// See [`learning_late`](Self::learning_late).
    late: u64,
    /// The group as it was last read.
    snapshot: GroupSnapshot,
    /// The whole group's assignment for `snapshot`. It is computed at its first use, so that it does not
    /// delay the rebalance, and clones share it.
    plan: Arc<OnceLock<Arc<Plan>>>,
    /// When the next check is due.
    due: Option<u64>,
    /// When the pending read of owner nodes was requested.
    asked: Option<u64>,
    /// The mismatches of the last read.
    suspected: BTreeMap<TopicPartition, Mismatch>,
    /// The mismatches seen in two reads, which are reported.
    lasting: BTreeMap<TopicPartition, Mismatch>,
    faults: Vec<PeerFault>,
}

impl PeerCheck {
    /// Creates a check that has not seen the group yet.
    pub fn new(settings: Settings) -> Self {
        Self {
            settings,
            late: 0,
            snapshot: GroupSnapshot::default(),
            plan: Arc::default(),
            due: None,
            asked: None,
            suspected: BTreeMap::new(),
            lasting: BTreeMap::new(),
            faults: Vec::new(),
        }
    }

    /// Allows other members `late` more milliseconds (default 0) to notice a change. A member that polls for
    /// topics lags by up to `metadata.max.age.ms`, and must not be reported for that.
    #[must_use]
    pub fn learning_late(self, late: u64) -> Self {
        Self { late, ..self }
    }

    /// The currently reported faults.
    pub fn faults(&self) -> &[PeerFault] {
        &self.faults
    }

    /// The whole group's assignment for the last snapshot.
    pub fn plan(&self) -> &Arc<Plan> {
        self.plan.get_or_init(|| Arc::new(self.settings.strategy.assign(&self.snapshot)))
    }

    /// When to [`look`](Self::look) next, if at all, in the driver's milliseconds.
    pub fn due(&self) -> Option<u64> {
        self.due
    }

    /// Takes a new snapshot. A change restarts the waiting time and clears the faults of members that have
    /// left.
    pub fn group_read(&mut self, now: u64, snapshot: &GroupSnapshot) {
        let check_at = now + self.late + self.settings.max_retries * self.settings.backoff;
        if self.snapshot == *snapshot {
            // The trigger of this read may have made a peer's rebalance fail, so a check must follow.
            if self.due.is_none() && self.asked.is_none() {
                self.due = Some(check_at);
            }
            return;
        }

        self.snapshot = snapshot.clone();
        self.plan = Arc::default();
        self.suspected.clear();
        self.asked = None;
        self.faults.retain(|fault| snapshot.member(&fault.member).is_some());

        // Without brokers nobody acts on its plan.
        self.due = (snapshot.brokers > 0).then_some(check_at);
    }

    /// If a check is due, returns its timestamp and the nodes to read.
    pub fn look(&mut self, now: u64) -> Option<(u64, Look)> {
        if self.due.is_none_or(|due| due > now) {
            return None;
        }

        self.due = None;
        self.asked = Some(now);

        let look =
            if self.suspected.is_empty() { Look::All } else { Look::These(self.partitions_to_recheck()) };
        Some((now, look))
    }

    /// Whether a topic's owner nodes can be checked: its partitions are known, or no member subscribes to it.
    pub fn concerns(&self, topic: &str) -> bool {
        !self.snapshot.partitions_of(topic).is_empty() || !self.is_subscribed(topic)
    }

    fn is_subscribed(&self, topic: &str) -> bool {
        self.snapshot.members.iter().any(|member| member.topics.contains_key(topic))
    }

    /// Takes the result of the [`look`](Self::look) at `asked`. Returns whether [`faults`](Self::faults)
    /// changed.
    pub fn owners_read<E>(&mut self, now: u64, asked: u64, outcome: Result<Owners, E>) -> bool {
        if self.asked != Some(asked) {
            // The group has changed since the request.
            return false;
        }

        self.asked = None;
        let again = now + self.settings.backoff;
        let Ok(owners) = outcome else {
            self.due = Some(again);
            return false;
        };

        let found = self.mismatches(&owners);
        let mut lasting = found.clone();
        lasting.retain(|tp, mismatch| {
            self.suspected.get(tp) == Some(mismatch) || self.lasting.get(tp) == Some(mismatch)
        });

        self.due = (!found.is_empty()).then_some(again);
        self.suspected = found;
        self.lasting = lasting;

        let faults = faults(&self.lasting, &owners, &self.snapshot, self.settings.strategy);
        let changed = faults != self.faults;
        self.faults = faults;
        changed
    }

    fn mismatches(&self, owners: &Owners) -> BTreeMap<TopicPartition, Mismatch> {
        let mut found = faults::mismatches(self.plan(), owners, &self.settings.consumer_id);

        // Members that subscribe to a deleted topic by name keep its nodes.
        found.retain(|tp, _| self.plan().contains_key(tp) || !self.is_subscribed(&tp.topic));

        if !self.suspected.is_empty() {
            // Only these nodes were read.
            let rechecked = self.partitions_to_recheck();
            found.retain(|tp, _| rechecked.contains(tp));
        }

        found
    }

    /// The mismatched partitions, plus all others assigned to the members involved. The latter show whether a
    /// member owns nothing, and which strategy it uses.
    fn partitions_to_recheck(&self) -> BTreeSet<TopicPartition> {
        let involved = |mismatch: &Mismatch| [mismatch.planned.clone(), mismatch.owner.clone()];
        let members: BTreeSet<String> = self.suspected.values().flat_map(involved).flatten().collect_tree();

        let theirs = self.plan().iter().filter(|(_, thread)| members.contains(thread.consumer()));
        theirs.map(|(tp, _)| tp).chain(self.suspected.keys()).cloned().collect_tree()
    }
}

#[cfg(test)]
mod tests;
