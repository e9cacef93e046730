//! Brokers that no longer hear from their controller.

use std::time::Duration;

use kafka_troupe_proto::ErrorCode;
use kafka_troupe_proto::kafka::frame::ApiKey;

use super::{Fate, MemoryBrokers, State};

/// The cluster as one broker last saw it.
pub(super) struct Frozen {
    view: MemoryBrokers,
    staleness: Staleness,
}

/// What a broker answers from its old view.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Staleness {
    /// Only Metadata and FindCoordinator.
    Metadata,
    /// Also the requests that read a log.
    Isolated,
    /// Like `Isolated`, and the controller has fenced the broker.
    Fenced,
}

impl MemoryBrokers {
    /// Makes a broker keep reporting the present brokers, topics, leaders and group coordinator, whatever
    /// changes.
    pub fn freeze_metadata(&self, broker: i32) {
        self.freeze(broker, Staleness::Metadata);
    }

    /// Cuts a broker off from its cluster, but not from clients: it keeps its present metadata and logs, and
    /// serves the partitions that it leads now.
    pub fn isolate(&self, broker: i32) {
        self.freeze(broker, Staleness::Isolated);
    }

    /// [Isolates](Self::isolate) a broker, and lets the controller notice: the other brokers no longer list
    /// it, and `successor` takes over its partitions, in their next epochs, and its groups. Its writes time
    /// out. After [`thaw`](Self::thaw) it is a follower.
    #[doc(hidden)]
    pub fn depose(&self, broker: i32, successor: i32) {
        self.freeze(broker, Staleness::Fenced);
        if self.coordinator() == Some(broker) {
            self.isolate_coordinator(successor);
        }

        let mut state = self.state();
        for partition in state.topics.values_mut().flatten() {
            if partition.leader == Some(broker) {
                partition.leader = Some(successor);
                partition.begin_next_epoch();
            }
        }
        state.update_shares();
    }

    /// Lets a write to a fenced broker time out, because no follower fetches it (`DelayedProduce`). Returns
    /// `None` at once for any other broker.
    pub(super) async fn await_replication(&self, broker: i32, timeout_ms: i32) -> Option<Fate> {
        if !self.state().is_fenced(broker) {
            return None;
        }

        tokio::time::sleep(Duration::from_millis(timeout_ms.unsigned_abs().into())).await;
        Some(Fate::RefuseProduce(ErrorCode::RequestTimedOut.code(), ""))
    }

    /// Ends [`freeze_metadata`](Self::freeze_metadata), [`isolate`](Self::isolate) or
    /// [`isolate_coordinator`](Self::isolate_coordinator).
    pub fn thaw(&self, broker: i32) {
        let mut state = self.state();
        state.frozen.remove(&broker);
        state.coordinator.end_isolation(broker);
    }

    fn freeze(&self, broker: i32, staleness: Staleness) {
        let view = Self::default();
        let coordinator = self.coordinator();
        let mut state = self.state();

        let mut copy = view.state();
        copy.brokers.clone_from(&state.brokers);
        copy.topics.clone_from(&state.topics);
        copy.topic_ids.clone_from(&state.topic_ids);
        copy.cluster_ids.clone_from(&state.cluster_ids);
        copy.hides_topic_ids = state.hides_topic_ids;
        copy.access.clone_from(&state.access);
        copy.advertised.clone_from(&state.advertised);
        copy.coordinator.elect(coordinator);
        drop(copy);

        state.frozen.insert(broker, Frozen { view, staleness });
    }

    /// The cluster from which a broker answers a request that only reads.
    pub(super) fn seen_by(&self, broker: i32, api: ApiKey) -> Self {
        let is_metadata = matches!(api, ApiKey::Metadata | ApiKey::FindCoordinator);

        match self.state().frozen.get(&broker) {
            Some(frozen) if is_metadata || frozen.staleness != Staleness::Metadata => frozen.view.clone(),
            _ => self.clone(),
        }
    }
}

impl State {
    pub(super) fn is_isolated(&self, broker: i32) -> bool {
        self.frozen.get(&broker).is_some_and(|frozen| frozen.staleness != Staleness::Metadata)
    }

    fn is_fenced(&self, broker: i32) -> bool {
        self.frozen.get(&broker).is_some_and(|frozen| frozen.staleness == Staleness::Fenced)
    }

    /// The ids of the running brokers that the controller has not fenced, in ascending order.
    pub(super) fn unfenced(&self) -> impl Iterator<Item = i32> {
        self.up().filter(|broker| !self.is_fenced(*broker))
    }
}
