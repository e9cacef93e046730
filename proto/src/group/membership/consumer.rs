//! The consumer group protocol of KIP-848, in which heartbeats carry the subscription and the assignment.
//!
//! The coordinator may reassign a partition as soon as a heartbeat omits it from the owned partitions. A
//! grant is therefore issued only between a successful heartbeat and the next one, which then reports it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::common::{AT_ONCE, Common, growing_delay};
use super::{PartitionIds, Request, Response, Topics, Track};
use crate::TopicPartition;
use crate::collections::CollectTree;
use crate::kafka::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest as Heartbeat;
use crate::kafka::metadata::TopicId;

/// The first interval between lookups of an unknown topic id.
const FIRST_LOOKUP_DELAY: u64 = 50;

/// The member epoch of a heartbeat that joins the group.
const JOIN_EPOCH: i32 = 0;

/// The state of a member in the consumer group protocol.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Consumer {
    /// The member epoch, which begins at [`JOIN_EPOCH`].
    pub epoch: i32,
    /// The heartbeat interval that the coordinator dictates.
    interval: u64,
    /// The coordinator's latest assignment.
    assigned: PartitionIds,
    /// When that assignment arrived.
    assigned_at: u64,
    /// The part of an assignment that the latest grant covers.
    granted: Option<PartitionIds>,
    /// What the member may hold: the grant, and the partitions that it is still revoking.
    owned: PartitionIds,
    /// What the coordinator may regard as owned: the last reported partitions, and all that it has assigned
    /// since. While this exceeds the assignment, the coordinator waits for a revocation, and its rebalance
    /// timeout may be running.
    attributed: PartitionIds,
    /// The subscription that heartbeats have reported; `None` if the next one must include it.
    reported_topics: Option<Topics>,
    /// The owned partitions that heartbeats have reported; `None` if the next one must include them.
    reported_owned: Option<PartitionIds>,
    /// When the member last changed its subscription, which joining does too.
    subscribed_at: u64,
    /// Whether the last heartbeat has been answered successfully.
    is_confirmed: bool,
    /// Whether a commit waits for the epoch of the next heartbeat.
    owes_epoch: bool,
    /// The names of topic ids. A partition can be granted only once its topic is here.
    names: BTreeMap<TopicId, Arc<str>>,
    /// When topic ids were last read.
    looked_up: Option<u64>,
    /// When the session timeout was last requested.
    timeout_read: u64,
    /// Whether the coordinator may know this member.
    has_sent: bool,
    /// Whether a heartbeat has succeeded two intervals after `subscribed_at`.
    pub has_old_subscription: bool,
    /// The coordinator's refusal of a join whose instance id is still held, until the member has tried to
    /// release that id.
    ///
    /// The holder may be this member's own earlier session: a new coordinator restarts its timeout, and
    /// refuses even the same member id. A static leave ends that session, and no other.
    pub unreleased: Option<String>,
}

impl Consumer {
    /// Forgets the session, but not that the coordinator may know this member, which must then still leave.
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

        if let Some(granted) = &self.granted
            && common.is_revoked()
            && *granted != self.owned
        {
            self.owned.clone_from(granted);
        }

        self.look_up(common);

        // The first heartbeat waits for the topic ids, so that the first grant is complete.
        if self.looked_up.is_none() {
            return;
        }

        if self.unreleased.is_none() {
            self.heartbeat(common);
        } else if common.may_send(Track::Heartbeat, AT_ONCE) {
            common.send(Track::Heartbeat, Self::leave_request(common));
        }
    }

    /// Grants the assigned partitions whose topic ids have names. The others stay pending and unacknowledged.
    fn reconcile(&mut self, common: &mut Common) {
        let resolved = || self.assigned.iter().filter(|(topic, _)| self.names.contains_key(topic));
        if self.granted.as_ref().is_some_and(|granted| resolved().eq(granted)) {
            return;
        }

        let named =
            resolved().map(|(topic, index)| TopicPartition::new(Arc::clone(&self.names[topic]), *index));
        common.grant(named.collect_tree());

        self.owned.extend(resolved());
        self.granted = Some(resolved().copied().collect_tree());
    }

    /// Reads the names of unknown topic ids. If there are none, reads the session timeout again when that is
    /// due.
    fn look_up(&mut self, common: &mut Common) {
        let lacks_names = self.assigned.iter().any(|(topic, _)| !self.names.contains_key(topic));
        if lacks_names || self.looked_up.is_none() {
            let due = match self.looked_up {
                Some(at) if at >= self.assigned_at => {
                    at + growing_delay(
                        at - self.assigned_at,
                        FIRST_LOOKUP_DELAY,
                        common.settings.metadata_max_age,
                    )
                }
                _ => AT_ONCE,
            };
            if common.may_send(Track::Main, due) {
                common.send(Track::Main, Request::Metadata(common.topics.clone()));
            }
        } else if let Some(timeout) = common.broker.and_then(|broker| broker.session_timeout) {
            // An operator can lower the timeout of a running group.
            if common.may_send(Track::Main, self.timeout_read + timeout) {
                self.timeout_read = common.now;
                common.send(Track::Main, Request::Capabilities);
            }
        } else {
            common.succeeded(Track::Main);
        }
    }

    /// Sends a heartbeat if one is due. It carries only the fields that have changed.
    fn heartbeat(&mut self, common: &mut Common) {
        let reports_all_fields = self.reported_topics.is_none();
        let reports_topics = self.reported_topics.as_ref() != Some(&common.topics);
        let reports_owned = self.reported_owned.as_ref() != Some(&self.owned);

        let last = common.track(Track::Heartbeat).sent;
        let is_urgent = reports_topics || (reports_owned && common.is_revoked()) || self.owes_epoch;
        let due = if is_urgent {
            AT_ONCE
        } else {
            common.next_heartbeat(last, self.interval, Some(self.subscribed_at))
        };
        if !common.may_send(Track::Heartbeat, due) {
            return;
        }

        if self.epoch == JOIN_EPOCH || (reports_topics && !reports_all_fields) {
            self.subscribed_at = common.now;
            self.has_old_subscription = false;
        }
        if reports_topics {
            self.reported_topics = Some(common.topics.clone());
        }
        if reports_owned {
            self.reported_owned = Some(self.owned.clone());
            self.attributed.clone_from(&self.owned);
        }
        self.is_confirmed = false;
        self.has_sent = true;

        let request = Request::ConsumerHeartbeat {
            member_id: Arc::clone(&common.member_id),
            epoch: self.epoch,
            rebalance_timeout: reports_all_fields.then(|| common.timeouts().rebalance),
            topics: reports_topics.then(|| common.topics.clone()),
            owned: reports_owned.then(|| self.owned.clone()),
        };
        common.send(Track::Heartbeat, request);
    }

    pub fn answered(&mut self, common: &mut Common, coordinator: &Arc<str>, response: Response) {
        match response {
            Response::Metadata { existing, .. } => {
                // An id never changes its name, so stale metadata must not remove one that is in use.
                let is_assigned =
                    |id: TopicId| self.assigned.range((id, i32::MIN)..=(id, i32::MAX)).next().is_some();
                self.names.retain(|id, _| is_assigned(*id));
                self.names.extend(existing.into_iter().filter_map(|(name, topic)| Some((topic.id?, name))));

                if self.looked_up.is_none() {
                    self.timeout_read = common.now;
                }
                self.looked_up = Some(common.now);
                common.succeeded(Track::Main);
            }
            Response::ConsumerHeartbeat { .. } if self.unreleased.is_some() => self.unreleased = None,
            Response::ConsumerHeartbeat { epoch, interval, assignment } => {
                if let Some(assignment) = assignment
                    && assignment != self.assigned
                {
                    self.assigned = assignment;
                    self.assigned_at = common.now;
                    // The coordinator waits for an acknowledgement even if it has only removed pending
                    // partitions.
                    self.reported_owned = None;
                }

                let is_quiet = self.attributed.is_subset(&self.assigned);
                common.renew_lease(Track::Heartbeat, coordinator, is_quiet);
                self.attributed.extend(&self.assigned);

                if self.owes_epoch || epoch != self.epoch {
                    common.identify(epoch);
                }
                self.owes_epoch = false;

                self.interval = if interval == 0 { common.settings.heartbeat_interval } else { interval };
                self.epoch = epoch;
                self.is_confirmed = true;

                let sent = common.track(Track::Heartbeat).sent;
                self.has_old_subscription = sent >= self.subscribed_at + 2 * self.interval;
            }
            _ => {}
        }
    }

    /// The heartbeat after a failure carries all fields, which makes the coordinator repeat the assignment.
    pub fn failed(&mut self, track: Track) {
        if track == Track::Heartbeat {
            self.reported_topics = None;
            self.reported_owned = None;
        }
    }

    /// Requests a heartbeat at once if a commit with the current epoch was refused as stale.
    pub fn commit_was_stale(&mut self, epoch: i32) {
        self.owes_epoch |= epoch == self.epoch;
    }

    /// The heartbeat that leaves the group, unless the coordinator cannot know this member.
    pub fn leave(&mut self, common: &Common) -> Option<Request> {
        if !self.has_sent {
            return None;
        }
        self.has_sent = false;
        Some(Self::leave_request(common))
    }

    fn leave_request(common: &Common) -> Request {
        let is_static = common.settings.instance_id.is_some();
        Request::ConsumerHeartbeat {
            member_id: Arc::clone(&common.member_id),
            epoch: if is_static { Heartbeat::LEAVE_STATIC } else { Heartbeat::LEAVE },
            rebalance_timeout: None,
            topics: None,
            owned: None,
        }
    }
}
