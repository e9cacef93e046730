//! The reader's ListOffsets and Fetch requests.

use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::fetch::{
    FetchPartition, FetchRequest, FetchTopic, FetchedPartition, NO_SESSION_EPOCH,
};
use kafka_troupe_proto::kafka::list_offsets::{EARLIEST, LATEST};
use tokio::time::Instant;

use super::PartitionReadOptions;
use super::state::Bounds;
use crate::clients::broker_connection::ConnectionError;
use crate::clients::brokers::{BrokerAddress, ClusterClient, LeaderConnection, Leaders};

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
    /// A leader, the partitions that it was asked for, and its response.
    Fetched(i32, Vec<Wanted>, Result<Vec<(TopicPartition, FetchedPartition)>, String>),
}

/// A partition to fetch, with its offset and fetch size.
pub(super) type Wanted = (TopicPartition, i64, i32);

/// Why the log bounds are unknown.
pub(super) enum BoundsError {
    Refused(ErrorCode),
    Unanswered(String),
}

/// Asks `leader` for the ends of logs. Each partition comes with the timestamp to look up, if any.
pub(super) async fn list(
    client: ClusterClient,
    leader: BrokerAddress,
    read_committed: bool,
    wanted: Vec<(TopicPartition, Option<i64>)>,
) -> Event {
    let all = |at: i64| wanted.iter().map(|(key, _)| (key.clone(), at)).collect::<Vec<_>>();
    let times = wanted.iter().filter_map(|(key, time)| Some((key.clone(), (*time)?))).collect::<Vec<_>>();
    let requests = |connection| async {
        let mut leader = LeaderConnection { connection, read_committed };
        let times = leader.list_ends(&times).await?.asked;
        // read the start first: it only grows, so a later read could exceed the end
        Ok([leader.list(all(EARLIEST)).await?, leader.list(all(LATEST)).await?, times])
    };
    let listed = client.ask(&leader, requests).await;
    let bounds = |key: &TopicPartition| {
        let listed = listed.as_ref().map_err(|error| BoundsError::Unanswered(error.to_string()))?;
        let listed = listed.each_ref().map(|listed| listed.get(key));
        listed
            .into_iter()
            .flatten()
            .try_for_each(|listed| listed.error.ok())
            .map_err(BoundsError::Refused)?;
        let [Some(log_start), Some(log_end), at_time] = listed.map(|listed| listed?.offset) else {
            return Err(BoundsError::Unanswered(
                "its leader did not report the log start and end offsets".to_owned(),
            ));
        };
        Ok(Bounds { log_start, log_end, at_time })
    };
    Event::Listed(leader.id, wanted.iter().map(|(key, _)| (key.clone(), bounds(key))).collect())
}

/// Fetches from `leader`, which fills its response in the order of `wanted`.
pub(super) async fn fetch(
    client: ClusterClient,
    leader: BrokerAddress,
    options: PartitionReadOptions,
    mut wanted: Vec<Wanted>,
) -> Event {
    let fetched = async {
        let mut connection = client.connect(&leader).await?;
        if connection.version_of::<FetchRequest>()? < LIMITS_WHOLE {
            wanted.truncate(MOST_PARTITIONS);
        }
        let sent = Instant::now();
        let answer = connection.fetch(&request(&wanted, &options)).await?;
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
    let partition = |&(ref key, offset, max_bytes): &Wanted| FetchPartition {
        partition: key.partition,
        leader_epoch: -1,
        offset,
        max_bytes,
    };
    // group only adjacent partitions by topic, to keep the order
    let topics = wanted.chunk_by(|one, next| one.0.topic == next.0.topic).map(|run| FetchTopic {
        topic: Arc::clone(&run[0].0.topic),
        partitions: run.iter().map(partition).collect(),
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
