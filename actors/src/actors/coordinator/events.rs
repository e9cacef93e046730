//! Counts the events that make a member rebalance.

use std::sync::Mutex;

use kafka_troupe_proto::group::{Input, Reason};

use crate::actors::group_session::MembershipEvent;
use crate::base::sync::lock;
use crate::data::lease::SessionEpoch;

/// The events that a member's rebalance coordinator has received since the member started, by cause. One
/// rebalance may answer several events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RebalanceEvents {
    /// The member's session has ended, in ZooKeeper or at the group coordinator.
    pub session_expired: u64,
    /// A member has joined or left. In a broker group, this counts each assignment that the member receives.
    pub members_changed: u64,
    /// The partitions of a subscribed topic have changed.
    pub partitions_changed: u64,
    /// A topic was created or deleted. This is only watched while it can affect the group.
    pub topics_changed: u64,
    /// A broker has joined or left the cluster.
    pub brokers_changed: u64,
}

/// Counts [`RebalanceEvents`] for all instances of the rebalance coordinator.
#[derive(Default)]
pub(crate) struct EventCounter(Mutex<Counted>);

#[derive(Default)]
struct Counted {
    events: RebalanceEvents,
    /// The group session repeats its latest grant whenever it is asked to join.
    last_grant: Option<GrantId>,
}

#[derive(PartialEq, Eq)]
struct GrantId {
    session: SessionEpoch,
    number: u64,
}

impl EventCounter {
    pub(crate) fn events(&self) -> RebalanceEvents {
        lock(&self.0).events
    }

    /// Counts an event from ZooKeeper or from the cluster's metadata.
    pub(super) fn count_input(&self, input: &Input) {
        let events = &mut lock(&self.0).events;

        match input {
            Input::SessionExpired => events.session_expired += 1,
            Input::Trigger(Reason::ConsumersChanged) => events.members_changed += 1,
            Input::Trigger(Reason::PartitionsChanged) => events.partitions_changed += 1,
            Input::Trigger(Reason::TopicsChanged) => events.topics_changed += 1,
            Input::Trigger(Reason::BrokersChanged) => events.brokers_changed += 1,
            _ => {}
        }
    }

    /// Counts an event from the group coordinator.
    pub(super) fn count_membership_event(&self, event: &MembershipEvent) {
        let mut counted = lock(&self.0);

        match event {
            MembershipEvent::Lost { .. } => counted.events.session_expired += 1,
            MembershipEvent::Granted { session, grant } => {
                let grant = Some(GrantId { session: *session, number: grant.number });
                if counted.last_grant != grant {
                    counted.last_grant = grant;
                    counted.events.members_changed += 1;
                }
            }
            _ => {}
        }
    }
}
