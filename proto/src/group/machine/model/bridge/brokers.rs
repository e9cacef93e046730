//! An abstract cooperative group: the coordinator, and each member's group session.

use std::collections::BTreeMap;

use super::member::{Kind, Step};
use super::{Partitions, Scenario, State, TOPIC};
use crate::config::Assignor;
use crate::group::Grant;
use crate::group::bridge::Event;
use crate::group::broker_assignor::{Subscriber, assign};

/// One member's place in the broker group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Seat {
    /// Whether the member has been asked to join.
    pub is_wanted: bool,
    /// Whether the coordinator counts it as a member.
    pub is_known: bool,
    /// The number of sessions that have ended, which is also the number of the current one.
    pub session: u64,
    /// The latest grant of the session.
    pub grant: Option<Partitions>,
    pub is_revoking: bool,
    pub holding: Partitions,
    /// What the pending JoinGroup reports as owned.
    joined: Option<Partitions>,
    /// The SyncGroup response in transit.
    pub assigned: Option<Partitions>,
    must_rejoin: bool,
    is_evicted: bool,
}

impl Seat {
    pub fn is_leased(&self) -> bool {
        self.is_known && self.grant.is_some()
    }

    pub fn lose_sync(&mut self) {
        (self.assigned, self.must_rejoin) = (None, true);
    }

    pub fn step(&self, is_rebalancing: bool) -> Option<Step> {
        let must_join = self.is_wanted && (is_rebalancing || self.must_rejoin || !self.is_known);
        match self {
            Self { assigned: Some(_), .. } => Some(Step::Sync),
            Self { is_evicted: true, .. } => Some(Step::NoticeEviction),
            _ => (must_join && self.joined.is_none() && !self.is_revoking).then_some(Step::Join),
        }
    }
}

impl State {
    /// Cancels the waiting claims if there are any, and otherwise sends JoinGroup.
    pub fn join(&mut self, scenario: &Scenario, name: usize) {
        let seat = &mut self.members[name].seat;
        if let Some(grant) = seat.grant.as_ref().filter(|grant| !grant.is_subset(&seat.holding)) {
            let kept = grant & &seat.holding;
            return self.grant(scenario, name, kept);
        }
        seat.joined = Some(seat.grant.as_ref().unwrap_or(&seat.holding).clone());
        seat.is_known = true;
        self.rebalance();
    }

    /// Starts a rebalance, and completes it if all members have joined.
    fn rebalance(&mut self) {
        self.is_rebalancing = self.members.iter().any(|it| it.seat.is_known && it.seat.joined.is_none());
        if self.is_rebalancing {
            return;
        }
        let joined = self.members.iter().enumerate().filter_map(|(name, it)| {
            let (owned, topics) = (it.seat.joined.clone()?, [TOPIC.into()].into());
            Some(Subscriber { id: name.to_string().into(), instance_id: None, topics, owned, generation: 0 })
        });
        let counts = BTreeMap::from([(TOPIC.into(), self.partitions.len() as i32)]);
        let shares = assign(Assignor::CooperativeSticky, &Vec::from_iter(joined), &counts);
        for (name, share) in shares {
            let seat = &mut self.members[name.parse::<usize>().unwrap()].seat;
            seat.must_rejoin = !seat.joined.take().unwrap().is_subset(&share);
            seat.assigned = Some(share);
        }
    }

    pub fn grant(&mut self, scenario: &Scenario, name: usize, partitions: Partitions) {
        let member = &mut *self.members[name];
        member.seat.grant = Some(partitions.clone());
        if member.kind == Kind::Outsider {
            return self.assign_outsider(name, partitions);
        }
        member.seat.is_revoking = true;
        let session = member.seat.session;
        self.feed(scenario, name, Event::Granted(session, Grant { number: 0, partitions }));
    }

    /// Removes the member without its knowledge. Its lease has ended by then.
    pub fn evict(&mut self, name: usize) {
        let seat = &mut self.members[name].seat;
        (seat.is_known, seat.is_evicted, seat.joined) = (false, true, None);
        self.rebalance();
    }

    pub fn leave(&mut self, name: usize) {
        if self.members[name].seat.is_known {
            self.evict(name);
        }
        let seat = &mut self.members[name].seat;
        *seat = Seat { session: seat.session + u64::from(seat.is_wanted), ..Seat::default() };
    }

    /// Whether the coordinator accepts a commit: from a member, or with generation -1 while the group is empty.
    pub fn accepts_commit(&self, name: usize) -> bool {
        let seat = &self.members[name].seat;
        match seat.grant {
            Some(_) => seat.is_known && seat.assigned.is_none(),
            None => self.members.iter().all(|it| !it.seat.is_known),
        }
    }
}
