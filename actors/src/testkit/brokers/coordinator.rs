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

use super::groups::{Groups, WRITE_TIMEOUT};
use super::offsets::Stored;
use super::{Fate, MemoryBrokers, NO_BROKER, PORT, State};

#[derive(Default)]
pub(super) struct Coordinator {
    /// `None` while there is no group coordinator.
    broker: Option<i32>,
    /// When the coordinator will have loaded its groups. This may lie in the past.
    loading_until: Option<Instant>,
    groups: Groups,
    /// The former coordinators that have not learned of their replacement, by broker id.
    isolated: BTreeMap<i32, Isolated>,
}

/// What an isolated former coordinator remembers.
pub(super) struct Isolated {
    /// The generation or epoch of each member.
    pub(super) epochs: BTreeMap<String, i32>,
    pub(super) offsets: Stored,
}

impl MemoryBrokers {
    /// Moves the group coordinator. The new one responds with `COORDINATOR_LOAD_IN_PROGRESS` for `loading`,
    /// and other brokers with `NOT_COORDINATOR`. With `None`, lookups fail with `COORDINATOR_NOT_AVAILABLE`.
    /// Groups keep their members, but a classic group forgets an unfinished rebalance.
    pub fn set_coordinator(&self, broker: Option<i32>, loading: Duration) {
        let mut state = self.state();
        state.coordinator.move_to(broker, loading);
        state.offsets.refusal = None;
    }

    /// Moves the group coordinator to `successor` without notifying the current one. Until
    /// [`thaw`](Self::thaw), the former coordinator names itself in lookups, accepts its members' heartbeats
    /// and serves its old offsets, while its writes time out.
    pub fn isolate_coordinator(&self, successor: i32) {
        let State { coordinator, offsets, .. } = &mut *self.state();
        if let Some(broker) = coordinator.broker {
            let isolated =
                Isolated { epochs: coordinator.groups().epochs(), offsets: offsets.stored.clone() };
            coordinator.isolated.insert(broker, isolated);
        }

        coordinator.move_to(Some(successor), Duration::ZERO);
    }

    /// Lets a commit at an isolated coordinator time out, because that cannot replicate it. Returns `None` at
    /// once for any other broker.
    pub(super) async fn await_offsets_replication(&self, broker: i32) -> Option<Fate> {
        self.state().coordinator.isolated(broker)?;

        tokio::time::sleep(WRITE_TIMEOUT).await;
        Some(Fate::Refuse(Error::CoordinatorNotAvailable.code()))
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

    /// Applies the timeouts that have passed, and returns the groups. Nothing expires without a coordinator.
    pub(super) fn groups(&mut self) -> &mut Groups {
        if self.broker.is_some() {
            self.groups.expire();
        }
        &mut self.groups
    }

    /// Checks that `broker` is the coordinator and has loaded its groups.
    pub(super) fn check_active(&self, broker: i32) -> Result<(), Error> {
        if self.broker != Some(broker) {
            return Err(Error::NotCoordinator);
        }
        if self.loading_until.is_some_and(|until| Instant::now() < until) {
            return Err(Error::CoordinatorLoadInProgress);
        }
        Ok(())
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

    /// Makes `broker` the coordinator. It has only what the groups have stored, and their timeouts start
    /// again once it has loaded them.
    fn hand_over(&mut self, broker: Option<i32>) {
        let now = Instant::now();
        let loaded = self.loading_until.map_or(now, |until| until.max(now));
        self.groups().reload(loaded);

        if let Some(broker) = broker {
            self.end_isolation(broker);
        }
        self.broker = broker;
    }

    /// Handles the shutdown of a broker.
    pub(super) fn lose(&mut self, broker: i32) {
        self.end_isolation(broker);
        if self.broker == Some(broker) {
            self.hand_over(None);
        }
    }

    /// Makes `candidate` the group coordinator if there is none.
    pub(super) fn elect(&mut self, candidate: Option<i32>) {
        if self.broker.is_none() {
            self.hand_over(candidate);
        }
    }
}

impl State {
    /// Responds to a FindCoordinator request that the broker `asked` has received.
    pub(super) fn find_coordinator(&self, asked: i32, fate: Fate) -> wire::FindCoordinatorResponse {
        let coordinator = match fate {
            Fate::Refuse(code) => Err(code),
            _ if self.coordinator.isolated(asked).is_some() => Ok(asked),
            _ => self.coordinator.broker.ok_or(Error::CoordinatorNotAvailable.code()),
        };

        let response = wire::FindCoordinatorResponse::default();
        match coordinator {
            Ok(broker) => response
                .with_node_id(BrokerId(broker))
                .with_host(StrBytes::from_string(self.host(broker)))
                .with_port(PORT.into()),
            Err(code) => response.with_error_code(code).with_node_id(BrokerId(NO_BROKER)).with_port(-1),
        }
    }
}
