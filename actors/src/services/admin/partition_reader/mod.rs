//! Reads partitions without a group.
//!
//! The reader has a fetch loop of its own, although a member can also run without a group. The reader runs in
//! its caller's task, on brokers that may come from ZooKeeper, and returns each change of a log as an error.
//! Such a member needs threads, and resets its positions instead.
//!
//! A *lookup* is a Metadata request for the leaders. It also reports topic ids, so it *verifies* the fetches
//! before it: an unchanged id shows that the topic was not recreated meanwhile. A read therefore ends with a
//! lookup, if it has fetched a topic with an id since the last one. That lookup may fail, because a fetch
//! returns no record of another topic anyway (`requests`).
//!
//! [`kafka_troupe_proto::lineage`] decides whether a log was recreated or truncated, as it does for a member.
//!
//! | Module | Job |
//! |---|---|
//! | `state` | the state of one partition (no I/O) |
//! | `retry` | when a failing partition is retried and reported |
//! | `lookup` | the lookup, and the check of a changed topic id |
//! | `requests` | the requests to a leader |
//! | `polling` | schedules requests, one at a time per broker, and applies the responses |
//! | `walk` | decodes fetched records with the same code as streams |

mod error;
mod lookup;
mod options;
mod polling;
mod requests;
mod retry;
mod state;
mod walk;

#[cfg(test)]
mod change_tests;
#[cfg(test)]
mod recovery_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod verification_tests;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::config::IsolationLevel;
use kafka_troupe_proto::kafka::compression::Decompressor;
use tokio::time::Instant;

use super::{AdminError, KafkaAdmin};
use crate::base::tasks::with_runtime;
use crate::clients::broker_connection::ConnectOptions;
use crate::clients::brokers::{BrokerAddress, Cluster, ClusterClient};
use crate::data::record::{ConsumeError, ReadOptions, Record, why_unreadable};
pub use error::PartitionReadError;
use lookup::{IdHistories, IdHistory};
pub use options::{PartitionReadOptions, ReadUntil, StartAt};
use requests::Event;
use state::PartitionState;
pub use state::ReadProgress;
use walk::{Chunk, Walk};

/// Reads partitions without a group, like Kafka's old `SimpleConsumer`: it neither claims partitions nor
/// commits. The records of each partition arrive in order; different partitions are interleaved.
///
/// ```no_run
/// use std::time::Duration;
/// use kafka_troupe::TopicPartition;
/// use kafka_troupe::admin::{
///     BrokerAddress, ConnectOptions, PartitionReadOptions, PartitionReader, ReadUntil, StartAt,
/// };
/// # async fn read() -> Result<(), Box<dyn std::error::Error>> {
/// let broker = BrokerAddress { id: -1, host: "localhost".to_owned(), port: 9092 };
/// let connect = ConnectOptions::new("reader", Duration::from_secs(30));
/// let mut options = PartitionReadOptions::default();
/// options.until = ReadUntil::HighWatermark;
/// let partitions = [(TopicPartition::new("orders", 0), StartAt::Earliest)];
/// let mut reader = PartitionReader::start(vec![broker], connect, partitions, options).await;
/// while let Some(record) = reader.next().await {
///     println!("{:?}", record?.value());
/// }
/// # Ok(())
/// # }
/// ```
///
/// The reader does not read added partitions, and resets no position. A recreation, a truncation or an offset
/// out of range stops the partition with an error, whose [`resume_at`](PartitionReadError::resume_at) is the
/// offset to [`seek`](Self::seek) to.
///
/// If the topic has an id, no record of a recreated topic precedes the error. Topics have ids from Kafka 2.8,
/// unless `inter.broker.protocol.version` is lower. Before 3.1 this costs a Metadata request after each fetch
/// with records, and does not cover Kafka's internal topics. Without an id, a recreation shows only while the
/// new log is shorter or has a lower leader epoch.
pub struct PartitionReader {
    options: PartitionReadOptions,
    client: ClusterClient,
    partitions: OrderedMap<TopicPartition, PartitionState>,
    topic_ids: IdHistories,
    /// Brokers with a request in flight, and the time left until each counts as silent.
    busy_brokers: OrderedMap<i32, Duration>,
    /// A leader lookup is in flight.
    is_looking_up: bool,
    /// A topic with an id was fetched after the last lookup began, so another lookup must verify that fetch.
    is_unverified: bool,
    /// The lookup in flight verifies a fetch: `is_unverified` was set when it began.
    is_verifying: bool,
    /// When the last leader lookup ended.
    looked_up_at: Instant,
    in_flight: FuturesUnordered<BoxFuture<'static, Event>>,
    /// Fetched records that wait to be decoded. A partition is not fetched again until its chunk is decoded.
    chunks: VecDeque<Chunk>,
    /// The chunk that is being decoded.
    walk: Option<Walk>,
    decompressor: Decompressor,
    /// The errors that [`next`](Self::next) returns before any further record.
    errors: VecDeque<PartitionReadError>,
    /// The number of fetches sent to each broker, which rotates the order of its partitions.
    fetches: OrderedMap<i32, usize>,
}

impl KafkaAdmin {
    /// Reads all partitions of a topic, from their start to their current
    /// [high watermarks](ReadUntil::HighWatermark), with the client's `isolation.level`, which is
    /// `read_committed` by default. To look up the keys of a compacted topic, use a [`Table`](crate::Table).
    ///
    /// # Errors
    /// [`AdminError::Refused`] if the topic does not exist or is denied; [`AdminError::TimedOut`] if no
    /// broker responds.
    pub async fn read_topic(&self, topic: &str) -> Result<PartitionReader, AdminError> {
        let missing = || AdminError::Refused {
            what: format!("read {topic}"),
            why: "there is no such topic".to_owned(),
        };
        let known = self.topics_including([topic]).await?.remove(topic).ok_or_else(missing)?;

        let partitions =
            known.partitions.iter().map(|number| (TopicPartition::new(topic, *number), StartAt::Earliest));
        let backoff = self.client.options.backoff;
        let mut options =
            PartitionReadOptions { until: ReadUntil::HighWatermark, backoff, ..Default::default() };
        options.read.read_committed = self.isolation != Some(IsolationLevel::ReadUncommitted);

        Ok(self.read_partitions(partitions, options).await)
    }

    /// Calls [`PartitionReader::start`] with this client's brokers and connections.
    ///
    /// The checksums and the size limit of [`read`](PartitionReadOptions::read) follow the client's
    /// configuration if they have their defaults. If the client has chosen `read_committed`, the reader uses
    /// it too, and [`ReadUntil::LogEnd`] becomes [`ReadUntil::HighWatermark`].
    pub async fn read_partitions(
        &self,
        partitions: impl IntoIterator<Item = (TopicPartition, StartAt)>,
        mut options: PartitionReadOptions,
    ) -> PartitionReader {
        let read = &mut options.read;
        if self.is_read_committed() {
            read.read_committed = true;
            if options.until == ReadUntil::LogEnd {
                options.until = ReadUntil::HighWatermark;
            }
        }

        let default = ReadOptions::default();
        if read.decode == default.decode {
            read.decode = self.read.decode;
        }
        if read.decompressed_batch_max_bytes == default.decompressed_batch_max_bytes {
            read.decompressed_batch_max_bytes = self.read.decompressed_batch_max_bytes;
        }

        PartitionReader::with(self.client.clone(), partitions, options).await
    }
}

impl PartitionReader {
    /// Starts a reader. Looks up the partitions' leaders and log offsets, waiting for at most
    /// [`patience`](PartitionReadOptions::patience). `brokers` are the bootstrap servers; their ids are
    /// ignored. With [`retry_in_background`](PartitionReadOptions::retry_in_background), it does not wait for
    /// unavailable partitions.
    ///
    /// Errors are reported later, by [`next`](Self::next).
    pub async fn start(
        brokers: Vec<BrokerAddress>,
        connect: ConnectOptions,
        partitions: impl IntoIterator<Item = (TopicPartition, StartAt)>,
        options: PartitionReadOptions,
    ) -> Self {
        let addresses: Vec<_> = brokers.iter().map(BrokerAddress::address).collect();
        let cluster = Cluster::with_seeds(BrokerAddress::seeds(&addresses));
        Self::with(ClusterClient::new(&cluster, connect), partitions, options).await
    }

    async fn with(
        client: ClusterClient,
        partitions: impl IntoIterator<Item = (TopicPartition, StartAt)>,
        options: PartitionReadOptions,
    ) -> Self {
        let with_state = |(key, start): (TopicPartition, StartAt)| {
            (key.clone(), PartitionState::new(key, start, options.fetch_bytes))
        };
        let partitions: OrderedMap<_, _> = partitions.into_iter().map(with_state).collect_tree();
        let topic_ids = partitions.keys().map(|key| (Arc::clone(&key.topic), IdHistory::default()));

        let mut reader = Self {
            topic_ids: topic_ids.collect_tree(),
            partitions,
            decompressor: options.read.decompressor(),
            options,
            client,
            busy_brokers: OrderedMap::new(),
            looked_up_at: Instant::now(),
            is_looking_up: false,
            is_unverified: false,
            is_verifying: false,
            in_flight: FuturesUnordered::new(),
            chunks: VecDeque::new(),
            walk: None,
            errors: VecDeque::new(),
            fetches: OrderedMap::new(),
        };

        while !reader.has_started() {
            with_runtime(reader.poll_without_fetching()).await;
        }
        reader
    }

    /// Whether each partition has a position or is stopped, or else is being retried in the background.
    fn has_started(&self) -> bool {
        self.partitions.values().all(|state| {
            let is_in_background = self.options.retry_in_background && state.retry.cause.is_some();
            state.is_begun() || is_in_background
        })
    }

    /// Returns the next record or partition error, or `None` once every partition has reached its end or is
    /// stopped. This method is cancel safe.
    pub async fn next(&mut self) -> Option<Result<Record, PartitionReadError>> {
        loop {
            if let Some(error) = self.errors.pop_front() {
                return Some(Err(error));
            }
            if let Some(read) = self.next_buffered() {
                return Some(read);
            }

            // A topic may have been recreated before the last fetch, so a lookup must follow that fetch.
            let awaits_lookup = self.is_unverified || self.is_verifying;
            if !awaits_lookup && self.is_over() {
                return None;
            }
            with_runtime(self.poll_once()).await;
        }
    }

    /// Moves a partition to `offset`, discards its buffered records, and restarts it if an error had stopped
    /// it.
    pub fn seek(&mut self, topic: &str, partition: i32, offset: i64) {
        let key = TopicPartition::new(topic, partition);
        self.drop_chunks(&key);
        if let Some(state) = self.partitions.get_mut(&key) {
            state.seek(offset);
        }
    }

    /// Stops reading a partition, for example so that an unavailable one does not keep the reader from
    /// finishing.
    pub fn leave(&mut self, partition: &TopicPartition) {
        self.drop_chunks(partition);
        if let Some(state) = self.partitions.get_mut(partition) {
            state.stop();
        }
    }

    /// The progress of each partition whose log offsets are known.
    pub fn progress(&self) -> impl Iterator<Item = (&TopicPartition, ReadProgress)> {
        self.partitions.iter().filter_map(|(key, state)| Some((key, state.progress()?)))
    }

    /// The partitions that cannot be read at present and are being retried, each with the cause.
    pub fn unavailable(&self) -> impl Iterator<Item = (&TopicPartition, &str)> {
        let open = self.partitions.iter().filter(|(_, state)| !state.is_over(self.options.until));
        open.filter_map(|(key, state)| Some((key, state.retry.cause.as_deref()?)))
    }

    /// Whether a partition is [unavailable](Self::unavailable) because an ACL is missing.
    #[cfg_attr(not(feature = "state"), allow(dead_code, reason = "only durable state asks"))]
    pub(crate) fn is_denied(&self) -> bool {
        self.unavailable().any(|(key, why)| self.partitions[key].denial.as_deref() == Some(why))
    }

    fn is_over(&self) -> bool {
        self.partitions.values().all(|state| state.is_over(self.options.until))
    }

    /// Decodes the next buffered record.
    fn next_buffered(&mut self) -> Option<Result<Record, PartitionReadError>> {
        loop {
            let Some(walk) = &mut self.walk else {
                let chunk = self.chunks.pop_front()?;
                let until = self.partitions.get(&*chunk.partition)?.end_offset(self.options.until);
                self.walk = Some(Walk::new(chunk, until, &self.options.read));
                continue;
            };

            let state = self.partitions.get_mut(&*walk.partition)?;
            match walk.next(&mut self.decompressor) {
                Some(Ok(record)) => {
                    state.advance(record.offset() + 1);
                    return Some(Ok(record));
                }
                Some(Err(error)) => {
                    state.stop();
                    let why = why_unreadable(&error.problem);
                    let error = ConsumeError::new(&walk.partition, error.offset, error.resume_at, why);
                    self.end_walk();
                    return Some(Err(error.into()));
                }
                None => {
                    state.advance(walk.next);
                    self.end_walk();
                }
            }
        }
    }

    fn end_walk(&mut self) {
        if let Some(walk) = self.walk.take()
            && let Some(state) = self.partitions.get_mut(&*walk.partition)
        {
            state.is_queued = false;
        }
    }

    fn drop_chunks(&mut self, key: &TopicPartition) {
        self.chunks.retain(|chunk| *chunk.partition != *key);
        if self.walk.as_ref().is_some_and(|walk| *walk.partition == *key) {
            self.walk = None;
        }
    }
}
