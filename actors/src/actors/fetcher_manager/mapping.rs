//! Maps each partition to one of its broker's fetchers, with the same hash as the Scala consumer.

use std::num::NonZeroU32;
use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::java::{java_hash, java_index};

/// One of a broker's fetchers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FetcherId {
    pub(super) broker: i32,
    /// The old consumer's `fetcherId`, below `num.consumer.fetchers`; or that number, for retry topics.
    pub(super) index: u32,
}

/// How a broker's partitions are divided among its fetchers.
#[derive(Clone, Debug)]
pub(super) struct FetcherMapping {
    /// `num.consumer.fetchers`.
    pub(super) fetchers: u32,
    /// The retry topics, which are read committed. A request has one isolation level, so they need their own
    /// fetcher.
    ///
    /// Empty if the member reads all topics committed.
    pub(super) retry_topics: Arc<[Arc<str>]>,
}

impl FetcherMapping {
    /// The fetcher that is responsible for `partition` at `broker`.
    pub(super) fn fetcher_of(&self, broker: i32, partition: &TopicPartition) -> FetcherId {
        let is_retry_topic = self.retry_topics.contains(&partition.topic);
        let index = if is_retry_topic { self.fetchers.max(1) } else { self.index_of(partition) };
        FetcherId { broker, index }
    }

    /// Whether the fetcher with this index reads the retry topics.
    pub(super) fn is_retry_fetcher(&self, index: u32) -> bool {
        index >= self.fetchers.max(1)
    }

    /// Hashes with Java's wrapping 32-bit arithmetic.
    fn index_of(&self, partition: &TopicPartition) -> u32 {
        let hash = java_hash(&partition.topic).wrapping_mul(31).wrapping_add(partition.partition);
        NonZeroU32::new(self.fetchers).map_or(0, |fetchers| java_index(hash, fetchers))
    }

    /// The fetcher's name in metrics. The ids are ordered as in the Scala consumer's thread names,
    /// `ConsumerFetcherThread-<consumerId>-<fetcherId>-<brokerId>`.
    pub(super) fn name_of(&self, FetcherId { broker, index }: FetcherId) -> String {
        if self.is_retry_fetcher(index) {
            format!("broker-fetcher/retries-{broker}")
        } else if self.fetchers <= 1 {
            format!("broker-fetcher/{broker}")
        } else {
            format!("broker-fetcher/{index}-{broker}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mapping(fetchers: u32) -> FetcherMapping {
        FetcherMapping { fetchers, retry_topics: Arc::default() }
    }

    /// By `Utils.abs(31 * topic.hashCode + partition) % n` of the Scala consumer.
    #[test]
    fn partitions_are_shared_out_as_the_old_consumer_does() {
        let index = |topic: &str, partition: i32, fetchers: u32| {
            mapping(fetchers).fetcher_of(7, &TopicPartition::new(topic, partition)).index
        };
        // "orders".hashCode is -1008770331, and 31 times that wraps to -1207109189
        let of_orders = [2, 1, 0, 2, 1, 0];
        assert_eq!(of_orders.map(|_| 0), [0, 1, 2, 3, 4, 5].map(|partition| index("orders", partition, 1)));
        assert_eq!(of_orders, [0, 1, 2, 3, 4, 5].map(|partition| index("orders", partition, 3)));
        // the empty name hashes to 0, so only the partition number counts
        assert_eq!([index("", i32::MIN, 3), index("", -4, 3), index("", i32::MAX, 2)], [0, 1, 1]);
    }

    #[test]
    fn a_name_has_an_index_only_with_several_fetchers() {
        let third = FetcherId { broker: 7, index: 2 };
        assert_eq!(mapping(1).name_of(FetcherId { index: 0, ..third }), "broker-fetcher/7");
        assert_eq!(mapping(3).name_of(third), "broker-fetcher/2-7");
    }
}
