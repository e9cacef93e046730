//! Fetching from followers (KIP-392).

use kafka_protocol::messages as wire;
use kafka_troupe_proto::TopicPartition;

use super::{MemoryBrokers, State};

impl MemoryBrokers {
    /// Makes a partition's leader redirect clients with a rack to `follower`, even if it is not in sync.
    #[doc(hidden)]
    pub fn prefer_follower(&self, partition: &TopicPartition, follower: i32) {
        self.with(partition, |stored| stored.follower = Some(follower));
    }
}

impl State {
    /// The follower to which `broker` redirects this fetch.
    ///
    /// Only the leader redirects (`ReplicaManager.findPreferredReadReplica`). Brokers have no racks here, so
    /// the client's rack only has to be set.
    pub(super) fn redirect(
        &self,
        broker: i32,
        request: &wire::FetchRequest,
        topic: &wire::TopicName,
        index: i32,
    ) -> Option<i32> {
        let partition = self.check_leader(broker, topic, index).ok()?;
        if request.rack_id.is_empty() { None } else { partition.follower }
    }
}
