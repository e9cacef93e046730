//! The reader's ListOffsets and Fetch requests.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::fetch::{FetchPartition, FetchRequest, FetchTopic, NO_SESSION_EPOCH};
use kafka_troupe_proto::kafka::list_offsets::{EARLIEST, LATEST};
use tokio::time::Instant;

use super::state::Bounds;
use crate::clients::broker_connection::{BrokerConnection, ConnectOptions, ConnectionError, FetchAnswer};
use crate::clients::brokers::{BrokerAddress, LeaderConnection, Leaders};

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
    /// The broker that answered a leader lookup, and its answer.
    Found(Result<(i32, Leaders), String>),
    /// A leader, and the ends of its logs.
    Listed(i32, BTreeMap<TopicPartition, Result<Bounds, BoundsError>>),
    Fetched(Box<Fetched>),
}

/// Why the log bounds are unknown.
pub(super) enum BoundsError {
    Refused(ErrorCode),
    Unanswered(String),
}

/// The outcome of a fetch.
pub(super) struct Fetched {
    pub(super) broker: i32,
    /// The requested partitions and offsets.
    pub(super) asked: BTreeMap<TopicPartition, i64>,
    pub(super) outcome: Result<(BrokerConnection, FetchAnswer), ConnectionError>,
}

/// A request to one leader for the ends of logs.
pub(super) struct Listing {
    pub(super) broker: BrokerAddress,
    pub(super) connect: ConnectOptions,
    pub(super) read_committed: bool,
    /// The partitions, each with the timestamp to look up, if any.
    pub(super) wanted: Vec<(TopicPartition, Option<i64>)>,
}

impl Listing {
    pub(super) async fn run(self) -> Event {
        let bounds = self.ask().await.unwrap_or_else(|error| {
            let unanswered = |(key, _)| (key, Err(BoundsError::Unanswered(error.to_string())));
            self.wanted.into_iter().map(unanswered).collect()
        });
        Event::Listed(self.broker.id, bounds)
    }

    async fn ask(&self) -> Result<BTreeMap<TopicPartition, Result<Bounds, BoundsError>>, ConnectionError> {
        let Self { broker, connect, read_committed, wanted } = self;
        let mut leader = LeaderConnection::connect(broker, connect.clone(), *read_committed).await?;
        let all = |at: i64| wanted.iter().map(|(key, _)| (key.clone(), at)).collect::<Vec<_>>();
        let times = wanted.iter().filter_map(|(key, time)| Some((key.clone(), (*time)?))).collect::<Vec<_>>();
        let times = if times.is_empty() { BTreeMap::new() } else { leader.list_ends(&times).await?.asked };
        // read the start first: it only grows, so a later read could exceed the end
        let starts = leader.list(all(EARLIEST)).await?;
        let ends = leader.list(all(LATEST)).await?;
        let bounds = wanted.iter().map(|(key, _)| {
            let listed = [starts.get(key), ends.get(key), times.get(key)];
            let refused = listed.into_iter().flatten().find_map(|listed| listed.error.ok().err());
            let [log_start, log_end, at_time] = listed.map(|listed| listed?.offset);
            let bounds = match (refused, log_start, log_end) {
                (Some(error), ..) => Err(BoundsError::Refused(error)),
                (None, Some(log_start), Some(log_end)) => Ok(Bounds { log_start, log_end, at_time }),
                _ => Err(BoundsError::Unanswered(
                    "its leader did not report the log start and end offsets".to_owned(),
                )),
            };
            (key.clone(), bounds)
        });
        Ok(bounds.collect())
    }
}

/// A fetch from one broker.
pub(super) struct Fetching {
    pub(super) broker: BrokerAddress,
    pub(super) connection: Option<BrokerConnection>,
    pub(super) connect: ConnectOptions,
    pub(super) read_committed: bool,
    pub(super) max_wait: Duration,
    /// Each partition with its offset and fetch size. The broker fills the response in this order.
    pub(super) wanted: Vec<(TopicPartition, i64, i32)>,
}

impl Fetching {
    pub(super) async fn run(self) -> Event {
        let broker = self.broker.id;
        let mut asked = self.wanted.iter().map(|(key, offset, _)| (key.clone(), *offset)).collect();
        let outcome = self.fetch(&mut asked).await;
        Event::Fetched(Box::new(Fetched { broker, asked, outcome }))
    }

    async fn fetch(
        mut self,
        asked: &mut BTreeMap<TopicPartition, i64>,
    ) -> Result<(BrokerConnection, FetchAnswer), ConnectionError> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => {
                BrokerConnection::connect(&self.broker.host, self.broker.port, self.connect.clone()).await?
            }
        };
        if connection.version_of::<FetchRequest>()? < LIMITS_WHOLE {
            self.wanted.truncate(MOST_PARTITIONS);
            asked.retain(|key, _| self.wanted.iter().any(|(wanted, ..)| wanted == key));
        }
        let sent = Instant::now();
        let answer = connection.fetch(&self.request()).await?;
        if answer.partitions.iter().all(|(_, partition)| partition.records.is_empty()) {
            tokio::time::sleep_until(sent + LEAST_PERIOD).await;
        }
        Ok((connection, answer))
    }

    fn request(&self) -> FetchRequest {
        // group only adjacent partitions by topic, to keep the order
        let mut topics = Vec::<FetchTopic>::new();
        for (TopicPartition { topic, partition, .. }, offset, max_bytes) in &self.wanted {
            let wanted = FetchPartition {
                partition: *partition,
                leader_epoch: -1,
                offset: *offset,
                max_bytes: *max_bytes,
            };
            match topics.last_mut().filter(|last| last.topic == *topic) {
                Some(last) => last.partitions.push(wanted),
                None => topics.push(FetchTopic { topic: Arc::clone(topic), partitions: vec![wanted] }),
            }
        }
        FetchRequest {
            max_wait_ms: i32::try_from(self.max_wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: 1,
            max_bytes: MOST_BYTES,
            read_committed: self.read_committed,
            session_id: 0,
            session_epoch: NO_SESSION_EPOCH,
            topics,
            forgotten: Vec::new(),
            rack: "".into(),
        }
    }
}
