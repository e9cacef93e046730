//! The consumer group protocol of KIP-848, in which heartbeats carry the subscription and the assignment.
//!
//! The coordinator may reassign a partition as soon as a heartbeat omits it from the owned partitions. A grant is
//! therefore issued only between a successful heartbeat and the next one, which then reports it.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use super::common::{Common, delay};
use super::{PartitionIds, Request, Response, Topics, Track};
use crate::TopicPartition;
use crate::collections::CollectTree;
use crate::kafka::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest as Heartbeat;
use crate::kafka::metadata::TopicId;

/// The first interval between lookups of an unknown topic id.
const FIRST_LOOKUP_DELAY: u64 = 50;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Consumer {
    /// The member epoch; 0 joins the group.
    pub epoch: i32,
    /// The heartbeat interval that the coordinator dictates.
    interval: u64,
    /// The coordinator's latest assignment, and when it arrived.
    assigned: PartitionIds,
    assigned_at: u64,
    /// The part of an assignment that the latest grant covers.
    granted: Option<PartitionIds>,
    /// What the member may hold: the grant, and the partitions that it is still revoking.
    owned: PartitionIds,
    /// What the coordinator may regard as owned.
    attributed: PartitionIds,
    /// The fields that heartbeats have reported; `None` if the next one must include the field.
    reported_topics: Option<Topics>,
    reported_owned: Option<PartitionIds>,
    /// When the member last changed its subscription, which joining does too.
    subscribed_at: u64,
    /// Whether the last heartbeat has been answered successfully.
    is_confirmed: bool,
    /// Whether a commit waits for the epoch of the next heartbeat.
    owes_epoch: bool,
    names: BTreeMap<TopicId, Arc<str>>,
    /// When topic ids were last read.
    looked_up: Option<u64>,
    /// When the session timeout was last requested.
    timeout_read: u64,
    /// Whether the coordinator may know this member.
    has_sent: bool,
}

impl Consumer {
    pub fn reset(&mut self) {
        *self = Self { has_sent: self.has_sent, ..Self::default() };
    }

    pub fn is_stable(&self) -> bool {
        self.owned == self.assigned
    }

    pub fn granted_topics(&self) -> BTreeSet<TopicId> {
        self.granted.iter().flatten().map(|(topic, _)| *topic).collect_tree()
    }

    /// Issues the grant and sends the requests that are due.
    pub fn advance(&mut self, common: &mut Common) {
        if self.is_confirmed {
            self.reconcile(common);
        }
        if let Some(granted) = self.granted.as_ref().filter(|it| common.is_revoked() && **it != self.owned) {
            self.owned.clone_from(granted);
        }
        self.look_up(common);
        // with the topic ids at hand, the first grant is complete
        if self.looked_up.is_some() {
            self.heartbeat(common);
        }
    }

    /// Grants the assigned partitions whose topics are known. The others stay pending and unacknowledged.
    fn reconcile(&mut self, common: &mut Common) {
        let known = || self.assigned.iter().filter(|(topic, _)| self.names.contains_key(topic));
        if self.granted.as_ref().is_none_or(|granted| !known().eq(granted)) {
            let named =
                known().map(|(topic, index)| TopicPartition::new(Arc::clone(&self.names[topic]), *index));
            common.grant(named.collect_tree());
            self.owned.extend(known());
            self.granted = Some(known().copied().collect_tree());
        }
    }

    fn look_up(&mut self, common: &mut Common) {
        let lacks_names = self.assigned.iter().any(|(topic, _)| !self.names.contains_key(topic));
        if lacks_names || self.looked_up.is_none() {
            let bounds = (FIRST_LOOKUP_DELAY, common.settings.metadata_max_age);
            let last = self.looked_up.filter(|at| *at >= self.assigned_at);
            if common.may_send(Track::Main, last.map_or(0, |at| at + delay(at - self.assigned_at, bounds))) {
                common.send(Track::Main, Request::Metadata(common.topics.clone()));
            }
        } else if let Some(timeout) = common.broker.and_then(|it| it.session_timeout) {
            // an operator can lower the timeout of a running group
            if common.may_send(Track::Main, self.timeout_read + timeout) {
                self.timeout_read = common.now;
                common.send(Track::Main, Request::Capabilities);
            }
        } else {
            common.succeeded(Track::Main);
        }
    }

    fn heartbeat(&mut self, common: &mut Common) {
        let is_full = self.reported_topics.is_none();
        let has_topics = self.reported_topics.as_ref() != Some(&common.topics);
        let has_owned = self.reported_owned.as_ref() != Some(&self.owned);
        let last = common.track(Track::Heartbeat).sent;
        let due = match has_topics || (has_owned && common.is_revoked()) || self.owes_epoch {
            true => 0,
            false => common.next_heartbeat(last, self.interval, Some(self.subscribed_at)),
        };
        if !common.may_send(Track::Heartbeat, due) {
            return;
        }
        if self.epoch == 0 || (has_topics && !is_full) {
            self.subscribed_at = common.now;
        }
        let (topics, owned) =
            (has_topics.then(|| common.topics.clone()), has_owned.then(|| self.owned.clone()));
        if has_topics {
            self.reported_topics.clone_from(&topics);
        }
        if has_owned {
            self.reported_owned.clone_from(&owned);
            self.attributed.clone_from(&self.owned);
        }
        (self.is_confirmed, self.has_sent) = (false, true);
        let (member_id, epoch) = (Arc::clone(&common.member_id), self.epoch);
        let rebalance_timeout = is_full.then(|| common.timeouts().rebalance);
        common.send(
            Track::Heartbeat,
            Request::ConsumerHeartbeat { member_id, epoch, rebalance_timeout, topics, owned },
        );
    }

    pub fn answered(&mut self, common: &mut Common, coordinator: &Arc<str>, response: Response) {
        match response {
            Response::Metadata { existing, .. } => {
                // an id never changes its name, so stale metadata must not remove one that is in use
                self.names
                    .retain(|id, _| self.assigned.range((*id, i32::MIN)..=(*id, i32::MAX)).next().is_some());
                self.names.extend(existing.into_iter().filter_map(|(name, topic)| Some((topic.id?, name))));
                if self.looked_up.replace(common.now).is_none() {
                    self.timeout_read = common.now;
                }
                common.succeeded(Track::Main);
            }
            Response::ConsumerHeartbeat { epoch, interval, assignment } => {
                if let Some(assignment) = assignment.filter(|it| *it != self.assigned) {
                    // the coordinator waits for an acknowledgement even if it has only removed pending partitions
                    (self.assigned, self.assigned_at, self.reported_owned) = (assignment, common.now, None);
                }
                common.prove(Track::Heartbeat, coordinator, self.attributed.is_subset(&self.assigned));
                self.attributed.extend(&self.assigned);
                if mem::take(&mut self.owes_epoch) || epoch != self.epoch {
                    common.identify(epoch);
                }
                self.interval = if interval == 0 { common.settings.heartbeat_interval } else { interval };
                (self.epoch, self.is_confirmed) = (epoch, true);
            }
            _ => {}
        }
    }

    /// The heartbeat after a failure carries all fields, which makes the coordinator repeat the assignment.
    pub fn failed(&mut self, track: Track) {
        if track == Track::Heartbeat {
            (self.reported_topics, self.reported_owned) = (None, None);
        }
    }

    /// Requests a heartbeat at once if a commit with the current epoch was refused as stale.
    pub fn commit_was_stale(&mut self, epoch: i32) {
        self.owes_epoch |= epoch == self.epoch;
    }

    pub fn leave(&mut self, common: &Common) -> Option<Request> {
        mem::take(&mut self.has_sent).then(|| Request::ConsumerHeartbeat {
            member_id: Arc::clone(&common.member_id),
            epoch: if common.settings.instance_id.is_some() {
                Heartbeat::LEAVE_STATIC
            } else {
                Heartbeat::LEAVE
            },
            rebalance_timeout: None,
            topics: None,
            owned: None,
        })
    }
}
