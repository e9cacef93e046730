//! The reader's ListOffsets, OffsetForLeaderEpoch and Fetch requests.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::fetch::{
    FetchByIdRequest, FetchPartition, FetchRequest, FetchTopic, FetchedPartition, NO_SESSION_EPOCH, TopicIds,
};
use kafka_troupe_proto::kafka::list_offsets::LATEST;
use kafka_troupe_proto::kafka::offset_for_leader_epoch::{EpochEnd, EpochPartition};
use kafka_troupe_proto::lineage::Lineage;
use kafka_troupe_proto::zk::topic_filter::INTERNAL_TOPICS;
use tokio::time::Instant;

use super::PartitionReadOptions;
use super::lookup::Lookup;
use super::state::{Bounds, BoundsQuery};
use crate::clients::broker_connection::ConnectionError;
use crate::clients::brokers::{BrokerAddress, ClusterClient, Connection, LeaderConnection, Listed, Topics};
use crate::services::admin::kafka_logs::is_compacted_at;

/// The size limit of a whole response (Fetch v3 and later).
const MAX_RESPONSE_BYTES: i32 = 16 << 20;
/// The number of partitions per fetch on brokers that do not support [`MAX_RESPONSE_BYTES`].
const MAX_PARTITIONS: usize = 8;
/// The first Fetch version (Kafka 0.10.1) with a response size limit.
const FIRST_LIMITING_VERSION: i16 = 3;
/// The minimum interval between empty fetches from one broker.
const MIN_EMPTY_INTERVAL: Duration = Duration::from_millis(50);

/// A completed request.
pub(super) enum Event {
    /// The result of a leader lookup.
    LookedUp(Result<Lookup, String>),
    /// A leader has reported the bounds of its logs.
    Listed { broker: i32, bounds: Vec<(TopicPartition, Result<Bounds, BoundsError>)> },
    /// A leader has answered where the epochs in `asked` end.
    Validated { broker: i32, asked: Vec<(TopicPartition, EpochPartition)>, ends: Result<EpochEnds, String> },
    /// A leader has responded to a fetch of the partitions in `asked`.
    Fetched { broker: i32, asked: Vec<Wanted>, response: Result<Fetched, String> },
}

/// One partition's part of a fetch request.
pub(super) type Wanted = (TopicPartition, FetchPartition);

/// The response to a fetch.
pub(super) type Fetched = Vec<(TopicPartition, FetchedPartition)>;

pub(super) type EpochEnds = OrderedMap<TopicPartition, EpochEnd>;

/// Why the log bounds are unknown.
pub(super) enum BoundsError {
    Refused(ErrorCode),
    Unanswered(String),
}

/// A leader's responses about its logs.
struct Listings {
    log_starts: Listed,
    high_watermarks: Listed,
    /// Empty unless the reader is `read_committed`.
    last_stable_offsets: Listed,
    /// Only for the partitions that start at a timestamp.
    at_times: Listed,
    /// The topics whose policy was asked for, and that are compacted.
    compacted: Vec<Arc<str>>,
}

impl Listings {
    fn bounds_of(&self, key: &TopicPartition) -> Result<Bounds, BoundsError> {
        let offset_in = |listed: &Listed| match listed.get(key) {
            Some(listed) => listed.error.ok().map(|()| listed.offset).map_err(BoundsError::Refused),
            None => Ok(None),
        };
        let log_start = offset_in(&self.log_starts)?;
        let high_watermark = offset_in(&self.high_watermarks)?;
        let last_stable_offset = offset_in(&self.last_stable_offsets)?;
        let at_time = offset_in(&self.at_times)?;

        let Some((log_start, high_watermark)) = log_start.zip(high_watermark) else {
            let why = "its leader did not report the log start and end offsets";
            return Err(BoundsError::Unanswered(why.to_owned()));
        };
        let log_end = last_stable_offset.unwrap_or(high_watermark);

        Ok(Bounds {
            log_start,
            log_end,
            // The last stable offset was read later, and may have passed the reported high watermark.
            high_watermark: high_watermark.max(log_end),
            is_compacted: self.compacted.contains(&key.topic),
            at_time,
        })
    }
}

/// Asks `leader` for the ends of logs.
pub(super) async fn list(
    client: ClusterClient,
    leader: BrokerAddress,
    read_committed: bool,
    wanted: Vec<(TopicPartition, BoundsQuery)>,
) -> Event {
    let mut keys = Vec::new();
    let mut time_queries = Vec::new();
    let mut stable_queries = Vec::new();
    let mut policy_topics = BTreeSet::new();
    for (key, query) in wanted {
        if let Some(time) = query.time {
            time_queries.push((key.clone(), time));
        }
        if read_committed {
            stable_queries.push((key.clone(), LATEST));
        }
        if query.asks_for_policy {
            policy_topics.insert(Arc::clone(&key.topic));
        }
        keys.push(key);
    }

    let requests = |connection| async {
        let mut leader = LeaderConnection { connection, read_committed };

        // Of this response, only the offsets at the requested times are needed.
        let at_times = leader.list_ends(&time_queries).await?.asked;

        // The last stable offsets are read after the high watermarks. Both only grow, so in the other order a
        // record that arrives between the two requests would seem to be behind an open transaction.
        let [log_starts, high_watermarks] = leader.bounds(&keys).await?;
        let last_stable_offsets = leader.list(stable_queries.clone()).await?;

        let mut compacted = Vec::new();
        for topic in &policy_topics {
            if is_compacted_at(&mut leader.connection, topic).await {
                compacted.push(Arc::clone(topic));
            }
        }
        Ok(Listings { log_starts, high_watermarks, last_stable_offsets, at_times, compacted })
    };
    let listings = client.ask(&leader, requests).await;

    let bounds_of = |key: &TopicPartition| match &listings {
        Ok(listings) => listings.bounds_of(key),
        Err(error) => Err(BoundsError::Unanswered(error.to_string())),
    };
    let bounds = keys.iter().map(|key| (key.clone(), bounds_of(key))).collect();
    Event::Listed { broker: leader.id, bounds }
}

/// Asks a new `leader` where the epochs of the last fetched records end.
pub(super) async fn validate(
    client: ClusterClient,
    leader: BrokerAddress,
    asked: Vec<(TopicPartition, EpochPartition)>,
) -> Event {
    let requests = |connection| async {
        LeaderConnection { connection, read_committed: false }.epoch_ends(&asked).await
    };
    let ends = client.ask(&leader, requests).await.map_err(|error| error.to_string());
    Event::Validated { broker: leader.id, asked, ends }
}

/// Fetches from `leader`, which fills its response in the order of `wanted`. `lineages` has that of one
/// partition of each topic.
pub(super) async fn fetch(
    client: ClusterClient,
    leader: BrokerAddress,
    options: PartitionReadOptions,
    mut wanted: Vec<Wanted>,
    topic_ids: Option<Arc<TopicIds>>,
    lineages: OrderedMap<Arc<str>, Lineage>,
) -> Event {
    let fetched = async {
        let mut connection = client.connect(&leader).await?;
        if connection.version_of::<FetchRequest>()? < FIRST_LIMITING_VERSION {
            wanted.truncate(MAX_PARTITIONS);
        }

        // In these cases `fetch_by_id` falls back to names.
        let is_by_name = topic_ids.is_none() || connection.version_of::<FetchByIdRequest<'_>>().is_err();

        let sent = Instant::now();
        let mut response =
            connection.fetch_by_id(&fetch_request(&wanted, &options), topic_ids.as_ref()).await?;
        if response.partitions.iter().all(|(_, partition)| partition.records.is_empty()) {
            tokio::time::sleep_until(sent + MIN_EMPTY_INTERVAL).await;
        }

        // A throttled response lacks records that exist, so it must not count as an empty log.
        if response.head.throttle_ms > 0 {
            response.partitions.retain(|(_, fetched)| !fetched.records.is_empty() || !fetched.error.is_ok());
        }
        if is_by_name {
            refuse_other_topics(&mut connection, &mut response.partitions, &lineages).await?;
        }

        let outcome = match response.head.error {
            error if error.is_ok() => Ok(response.partitions),
            error => Err(error.to_string()),
        };
        Ok::<_, ConnectionError>(outcome)
    };

    let response = fetched.await.unwrap_or_else(|error| Err(error.to_string()));
    Event::Fetched { broker: leader.id, asked: wanted, response }
}

/// Refuses the records that a fetch by name may have read from a recreated topic, as a leader does in a
/// fetch by id. Only the leader's own metadata shows which topic it has.
///
/// Offsets 0 to 2 are read, the topic is recreated, and a fetch returns 3 and 4 of the new one. The next
/// lookup would be too late for a caller that stops after five records.
async fn refuse_other_topics(
    leader: &mut Connection,
    fetched: &mut Fetched,
    lineages: &OrderedMap<Arc<str>, Lineage>,
) -> Result<(), ConnectionError> {
    // Before Kafka 3.1, each check of an internal topic would take the metadata of all topics.
    let needs_check = |(key, partition): &(TopicPartition, FetchedPartition)| {
        let has_id = lineages.get(&key.topic).is_some_and(|lineage| lineage.topic_id().is_some());
        has_id && !partition.records.is_empty() && !INTERNAL_TOPICS.contains(&&*key.topic)
    };

    let mut topics = Topics::new();
    topics.extend(fetched.iter().filter(|entry| needs_check(entry)).map(|(key, _)| Arc::clone(&key.topic)));
    if topics.is_empty() {
        return Ok(());
    }

    let metadata = leader.metadata(Some(&topics)).await?;
    for (key, partition) in fetched.iter_mut().filter(|(key, _)| topics.contains(&key.topic)) {
        partition.error = match metadata.topics.iter().find(|topic| topic.name == key.topic) {
            None => ErrorCode::UnknownTopicOrPartition,
            Some(topic) if !topic.error.is_ok() => topic.error,
            Some(topic) if lineages[&key.topic].is_other_topic(topic.id) => ErrorCode::InconsistentTopicId,
            Some(_) => continue,
        };
    }
    Ok(())
}

fn fetch_request(wanted: &[Wanted], options: &PartitionReadOptions) -> FetchRequest {
    // Only adjacent partitions are grouped by topic, to keep the order.
    let runs = wanted.chunk_by(|(key, _), (next_key, _)| key.topic == next_key.topic);
    let topics = runs.map(|run| FetchTopic {
        topic: Arc::clone(&run[0].0.topic),
        partitions: run.iter().map(|(_, partition)| *partition).collect(),
    });

    FetchRequest {
        max_wait_ms: i32::try_from(options.max_wait.as_millis()).unwrap_or(i32::MAX),
        min_bytes: 1,
        max_bytes: MAX_RESPONSE_BYTES,
        read_committed: options.read.read_committed,
        session_id: 0,
        session_epoch: NO_SESSION_EPOCH,
        topics: topics.collect(),
        forgotten: Vec::new(),
        rack: "".into(),
    }
}
