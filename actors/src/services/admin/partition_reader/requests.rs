//! The reader's ListOffsets, OffsetForLeaderEpoch and Fetch requests.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::fetch::{
    FetchPartition, FetchRequest, FetchTopic, FetchedPartition, NO_SESSION_EPOCH, TopicIds,
};
use kafka_troupe_proto::kafka::list_offsets::LATEST;
use kafka_troupe_proto::kafka::offset_for_leader_epoch::{EpochEnd, EpochPartition};
use tokio::time::Instant;

use super::PartitionReadOptions;
use super::state::{Bounds, Question};
use crate::clients::broker_connection::ConnectionError;
use crate::clients::brokers::{BrokerAddress, ClusterClient, LeaderConnection, Leaders};
use crate::services::admin::kafka_logs::is_compacted_at;

/// The size limit of a whole response (Fetch v3 and later).
const MOST_BYTES: i32 = 16 << 20;
/// The number of partitions per fetch on brokers without that limit.
const MOST_PARTITIONS: usize = 8;
/// The first Fetch version (Kafka 0.10.1) with a response size limit.
const LIMITS_WHOLE: i16 = 3;
/// The minimum interval between empty fetches from one broker.
const LEAST_PERIOD: Duration = Duration::from_millis(50);

/// A completed request.
pub(super) enum Event {
    Found(Result<Arc<Leaders>, String>),
    /// A leader, and the ends of its logs.
    Listed(i32, Vec<(TopicPartition, Result<Bounds, BoundsError>)>),
    /// A leader, the questions about its epochs, and its answers.
    Validated(i32, Vec<(TopicPartition, EpochPartition)>, Result<EpochEnds, String>),
    /// A leader, the partitions that it was asked for, and its response.
    Fetched(i32, Vec<Wanted>, Result<Vec<(TopicPartition, FetchedPartition)>, String>),
}

pub(super) type Wanted = (TopicPartition, FetchPartition);

pub(super) type EpochEnds = OrderedMap<TopicPartition, EpochEnd>;

/// Why the log bounds are unknown.
pub(super) enum BoundsError {
    Refused(ErrorCode),
    Unanswered(String),
}

/// Asks `leader` for the ends of logs.
pub(super) async fn list(
    client: ClusterClient,
    leader: BrokerAddress,
    read_committed: bool,
    wanted: Vec<(TopicPartition, Question)>,
) -> Event {
    let keys = Vec::from_iter(wanted.iter().map(|(key, _)| key.clone()));
    let times = Vec::from_iter(wanted.iter().filter_map(|(key, asked)| Some((key.clone(), asked.time?))));
    let stable = Vec::from_iter(keys.iter().filter(|_| read_committed).map(|key| (key.clone(), LATEST)));
    let in_doubt = wanted.iter().filter(|(_, asked)| asked.asks_for_policy);
    let in_doubt: BTreeSet<_> = in_doubt.map(|(key, _)| Arc::clone(&key.topic)).collect_tree();
    let requests = |connection| async {
        let mut leader = LeaderConnection { connection, read_committed };
        let times = leader.list_ends(&times).await?.asked;
        // each offset only grows, so in this order a later record is not mistaken for one behind a transaction
        let [starts, ends] = leader.bounds(&keys).await?;
        let listed = [starts, ends, leader.list(stable.clone()).await?, times];
        let mut compacted = Vec::new();
        for topic in &in_doubt {
            compacted.extend(is_compacted_at(&mut leader.connection, topic).await.then(|| Arc::clone(topic)));
        }
        Ok((listed, compacted))
    };
    let listed = client.ask(&leader, requests).await;
    let bounds = |key: &TopicPartition| {
        let (listed, compacted) =
            listed.as_ref().map_err(|error| BoundsError::Unanswered(error.to_string()))?;
        let listed = listed.each_ref().map(|listed| listed.get(key));
        listed
            .into_iter()
            .flatten()
            .try_for_each(|listed| listed.error.ok())
            .map_err(BoundsError::Refused)?;
        let [Some(log_start), Some(end), stable, at_time] = listed.map(|listed| listed?.offset) else {
            return Err(BoundsError::Unanswered(
                "its leader did not report the log start and end offsets".to_owned(),
            ));
        };
        let (log_end, is_compacted) = (stable.unwrap_or(end), compacted.contains(&key.topic));
        Ok(Bounds { log_start, log_end, high_watermark: end.max(log_end), is_compacted, at_time })
    };
    Event::Listed(leader.id, keys.iter().map(|key| (key.clone(), bounds(key))).collect())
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
    Event::Validated(leader.id, asked, ends)
}

/// Fetches from `leader`, which fills its response in the order of `wanted`.
pub(super) async fn fetch(
    client: ClusterClient,
    leader: BrokerAddress,
    options: PartitionReadOptions,
    mut wanted: Vec<Wanted>,
    topic_ids: Option<Arc<TopicIds>>,
) -> Event {
    let fetched = async {
        let mut connection = client.connect(&leader).await?;
        if connection.version_of::<FetchRequest>()? < LIMITS_WHOLE {
            wanted.truncate(MOST_PARTITIONS);
        }
        let sent = Instant::now();
        let answer = connection.fetch_by_id(&request(&wanted, &options), topic_ids.as_ref()).await?;
        if answer.partitions.iter().all(|(_, partition)| partition.records.is_empty()) {
            tokio::time::sleep_until(sent + LEAST_PERIOD).await;
        }
        Ok::<_, ConnectionError>(
            answer.head.error.ok().map(|()| answer.partitions).map_err(|it| it.to_string()),
        )
    };
    let fetched = fetched.await.unwrap_or_else(|error| Err(error.to_string()));
    Event::Fetched(leader.id, wanted, fetched)
}

fn request(wanted: &[Wanted], options: &PartitionReadOptions) -> FetchRequest {
    // group only adjacent partitions by topic, to keep the order
    let topics = wanted.chunk_by(|one, next| one.0.topic == next.0.topic).map(|run| FetchTopic {
        topic: Arc::clone(&run[0].0.topic),
        partitions: run.iter().map(|(_, partition)| *partition).collect(),
    });
    FetchRequest {
        max_wait_ms: i32::try_from(options.max_wait.as_millis()).unwrap_or(i32::MAX),
        min_bytes: 1,
        max_bytes: MOST_BYTES,
        read_committed: options.read.read_committed,
        session_id: 0,
        session_epoch: NO_SESSION_EPOCH,
        topics: topics.collect(),
        forgotten: Vec::new(),
        rack: "".into(),
    }
}
