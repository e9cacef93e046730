//! The status of fetching, for metrics.

use std::time::Duration;

use actix::{Message, MessageResponse};
use kafka_troupe_proto::TopicPartition;

use super::placements::Placements;
use crate::clients::brokers::BrokerAddress;

/// Requests the manager's [`FetchingStatus`].
#[derive(Message)]
#[rtype(result = "FetchingStatus")]
pub struct Describe;

/// Asks from which broker each of these partitions is fetched. The reply omits those that are not.
#[derive(Message)]
#[rtype(result = "Vec<(TopicPartition, BrokerAddress)>")]
pub(crate) struct Locate(pub(crate) Vec<TopicPartition>);

/// The status of a member's fetchers, and of the partitions that wait for one.
#[derive(Clone, Debug, MessageResponse)]
#[non_exhaustive]
pub struct FetchingStatus {
    /// Every fetcher that has run, ordered by broker id and fetcher index.
    pub brokers: Vec<BrokerStatus>,
    /// Partitions that are not currently assigned to a fetcher.
    pub waiting: Vec<WaitingPartition>,
}

/// The status of one fetcher of a broker. Counters accumulate across restarts.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct BrokerStatus {
    /// The broker's `broker.id`.
    pub(crate) broker: i32,
    /// The fetcher's zero-based index among those of the broker: the Scala consumer's `fetcherId`.
    pub(crate) fetcher: u32,
    /// The name in metrics: `broker-fetcher/<broker>`, or `broker-fetcher/<fetcher>-<broker>` if there are
    /// several.
    pub name: String,
    /// The broker's address, as `host:port`.
    pub(crate) address: String,
    /// Whether the last request was answered and the fetcher still runs.
    pub connected: bool,
    /// The number of partitions assigned to the fetcher.
    pub partitions: usize,
    /// The number of completed fetch requests.
    pub(crate) requests: u64,
    /// The total size of the received record sets, in bytes.
    pub(crate) bytes: u64,
    /// The number of failed fetch requests and connection attempts.
    pub(crate) errors: u64,
    /// The total time spent waiting for fetch responses.
    pub(crate) waited: Duration,
    /// The number of restarts after a panic.
    pub(crate) restarts: u64,
    /// The message of the last connection or request failure.
    pub last_error: Option<String>,
    /// Whether the broker's quota has lately throttled a fetch.
    pub(crate) is_throttled: bool,
}

/// A partition that is not being fetched.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct WaitingPartition {
    /// The topic and partition number.
    pub partition: TopicPartition,
    /// The failure needs an operator. A broker's refusal, such as a missing ACL, is retried every few
    /// seconds; a partition whose position may not be reset waits for a seek.
    pub failed: bool,
    /// The partition's last error, if any.
    pub why: Option<String>,
}

pub(super) fn waiting(placements: &Placements) -> Vec<WaitingPartition> {
    let waiting = placements.not_fetching().map(|(partition, placed)| WaitingPartition {
        partition: partition.clone(),
        failed: placed.needs_repair,
        why: placed.last_error.clone(),
    });
    waiting.collect()
}
