//! The parts of a view that come from brokers: log end offsets and offsets committed to Kafka.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::kafka::list_offsets::LATEST;

use crate::clients::brokers::ClusterClient;
use crate::services::admin::{Committed, KafkaAdmin, LogOffsets};

/// The timeout for broker requests. A result that takes longer is omitted from the view.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// Reads the offsets of a member's view from the brokers.
pub(crate) struct Brokers {
    group: String,
    /// A client without retries: the next view asks again.
    pub(crate) admin: KafkaAdmin,
}

impl Brokers {
    pub(crate) fn new(config: &ConsumerConfig, client: ClusterClient) -> Self {
        let admin = KafkaAdmin::with(client).with_timeout(REQUEST_TIMEOUT).asking_once().of_groups_in_kafka();
        Self { group: config.group_id.clone(), admin }
    }

    /// Returns the log end offsets, and the errors for those that are missing.
    pub(crate) async fn log_ends(
        &self,
        keys: &[TopicPartition],
    ) -> (BTreeMap<TopicPartition, i64>, Vec<String>) {
        split_errors(self.admin.log_offsets(keys, LATEST).await)
    }

    /// Returns the offsets that the group has committed to Kafka.
    pub(crate) async fn committed(
        &self,
        keys: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, Committed>, String> {
        self.admin.committed(&self.group, Some(keys)).await.map_err(|error| error.to_string())
    }
}

/// Separates offsets from errors, with one message for all partitions that share an error.
pub(crate) fn split_errors(results: LogOffsets) -> (BTreeMap<TopicPartition, i64>, Vec<String>) {
    let mut offsets = BTreeMap::new();
    let mut keys_by_error = BTreeMap::<String, BTreeSet<TopicPartition>>::new();
    for (key, result) in results {
        match result {
            Ok(Some(offset)) => {
                offsets.insert(key, offset);
            }
            Ok(None) => {}
            Err(why) => {
                keys_by_error.entry(why).or_default().insert(key);
            }
        }
    }

    let messages = keys_by_error.iter().map(|(why, keys)| {
        let first = keys.first().map(ToString::to_string).unwrap_or_default();
        match keys.len() {
            1 => format!("log end of {first}: {why}"),
            count => format!("log ends of {first} and {} more: {why}", count - 1),
        }
    });
    (offsets, messages.collect())
}
