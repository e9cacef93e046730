//! Which broker coordinates the groups, and what happens when that changes.
//!
//! One broker coordinates all groups, as if `__consumer_offsets` had one partition.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages as wire;
use kafka_protocol::messages::BrokerId;
use kafka_protocol::protocol::StrBytes;
use kafka_troupe_proto::kafka::error_code::ErrorCode as Error;
use tokio::time::Instant;

use super::groups::Groups;
use super::offsets::Stored;
use super::{Fate, MemoryBrokers, PORT, State};

#[derive(Default)]
pub(super) struct Coordinator {
    /// `None` while there is no group coordinator.
    broker: Option<i32>,
    loading_until: Option<Instant>,
    groups: Groups,
    isolated: BTreeMap<i32, Isolated>,
}

/// What an isolated former coordinator remembers.
pub(super) struct Isolated {
    /// The generation or epoch of each member.
    pub(super) epochs: BTreeMap<String, i32>,
    pub(super) offsets: Stored,
}

impl MemoryBrokers {
    /// Moves the group coordinator. The new one responds with `COORDINATOR_LOAD_IN_PROGRESS` for `loading`, and other
    /// brokers with `NOT_COORDINATOR`. With `None`, lookups fail with `COORDINATOR_NOT_AVAILABLE`. Groups keep their
    /// members, but a classic group forgets an unfinished rebalance.
    pub fn set_coordinator(&self, broker: Option<i32>, loading: Duration) {
        let mut state = self.state();
        state.coordinator.move_to(broker, loading);
        state.offsets.refuses = None;
    }

    /// Moves the group coordinator to `successor` without notifying the current one. Until [`thaw`](Self::thaw), the
    /// former coordinator names itself in lookups, accepts its members' heartbeats and serves its old offsets, while its
    /// writes time out.
    pub fn isolate_coordinator(&self, successor: i32) {
        let State { coordinator, offsets, .. } = &mut *self.state();
        if let Some(broker) = coordinator.broker {
            let isolated =
                Isolated { epochs: coordinator.groups().epochs(), offsets: offsets.stored.clone() };
            coordinator.isolated.insert(broker, isolated);
        }
        coordinator.move_to(Some(successor), Duration::ZERO);
    }

    /// Returns the id of the group coordinator.
    pub fn coordinator(&self) -> Option<i32> {
        self.state().coordinator.broker
    }
}

impl Coordinator {
    pub(super) fn broker(&self) -> Option<i32> {
        self.broker
    }

    /// The groups, after the timeouts that have passed. Nothing expires without a coordinator.
    pub(super) fn groups(&mut self) -> &mut Groups {
        if self.broker.is_some() {
            self.groups.expire();
        }
        &mut self.groups
    }

    /// Checks that `broker` is the coordinator and has loaded its groups.
    pub(super) fn check_active(&self, broker: i32) -> Result<(), Error> {
        match self.loading_until {
            _ if self.broker != Some(broker) => Err(Error::NotCoordinator),
            Some(until) if Instant::now() < until => Err(Error::CoordinatorLoadInProgress),
            _ => Ok(()),
        }
    }

    pub(super) fn isolated(&self, broker: i32) -> Option<&Isolated> {
        self.isolated.get(&broker)
    }

    pub(super) fn end_isolation(&mut self, broker: i32) {
        self.isolated.remove(&broker);
    }

    pub(super) fn end_loading(&mut self) {
        self.loading_until = None;
    }

    fn move_to(&mut self, broker: Option<i32>, loading: Duration) {
        self.loading_until = Some(Instant::now() + loading);
        self.hand_over(broker);
    }

    fn hand_over(&mut self, broker: Option<i32>) {
        let loaded = self.loading_until.into_iter().fold(Instant::now(), Instant::max);
        self.groups().reload(loaded);
        self.isolated.retain(|it, _| Some(*it) != broker);
        self.broker = broker;
    }

    /// Handles the shutdown of a broker.
    pub(super) fn lose(&mut self, broker: i32) {
        self.end_isolation(broker);
        if self.broker == Some(broker) {
            self.hand_over(None);
        }
    }

    /// Makes `up` the group coordinator if there is none.
    pub(super) fn elect(&mut self, up: Option<i32>) {
        if self.broker.is_none() {
            self.hand_over(up);
        }
    }
}

impl State {
    pub(super) fn find_coordinator(&self, asked: i32, fate: Fate) -> wire::FindCoordinatorResponse {
        let found = wire::FindCoordinatorResponse::default();
        let broker = match fate {
            Fate::Refuse(code) => Err(code),
            _ if self.coordinator.isolated(asked).is_some() => Ok(asked),
            _ => self.coordinator.broker.ok_or(Error::CoordinatorNotAvailable.code()),
        };
        match broker {
            Ok(broker) => found
                .with_node_id(BrokerId(broker))
                .with_host(StrBytes::from_string(self.host(broker)))
                .with_port(PORT.into()),
            Err(code) => found.with_error_code(code).with_node_id(BrokerId(-1)).with_port(-1),
        }
    }
}
