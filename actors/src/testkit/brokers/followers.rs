//! Fetching from followers (KIP-392).

use kafka_protocol::messages as wire;
use kafka_troupe_proto::TopicPartition;

use super::{MemoryBrokers, State};

impl MemoryBrokers {
    /// Makes a partition's leader redirect clients with a rack to `follower`, whether or not that is in sync.
    #[doc(hidden)]
    pub fn prefer_follower(&self, partition: &TopicPartition, follower: i32) {
        self.with(partition, |it| it.follower = Some(follower));
    }
}

impl State {
    /// The follower to which `broker` redirects this fetch.
    pub(super) fn redirect(
        &self,
        broker: i32,
        request: &wire::FetchRequest,
        topic: &wire::TopicName,
        index: i32,
    ) -> Option<i32> {
        self.led(broker, topic, index).ok()?.follower.filter(|_| !request.rack_id.is_empty())
    }
}
