//! Asks a leader for the start or end offsets of its logs, for offsets by timestamp, or for the ends of
//! epochs.

use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::config::IsolationLevel;
use kafka_troupe_proto::kafka::error_code::{Disposition, ErrorCode};
use kafka_troupe_proto::kafka::list_offsets::{
    EARLIEST, LATEST, ListOffsetsRequest, ListOffsetsTopic, ListedOffset,
};
use kafka_troupe_proto::kafka::offset_for_leader_epoch::{
    EpochEnd, EpochPartition, EpochTopic, OffsetForLeaderEpochRequest,
};
use tokio::time::timeout;

use super::each_leader::NoAnswer;
use super::{Acl, Connection};
use crate::clients::broker_connection::ConnectionError;

/// The timeout for log start offsets that are needed only for reporting.
const REPORTING_TIMEOUT: Duration = Duration::from_secs(1);

/// The ListOffsets version that searches by segment modification time instead of record timestamp.
const SEGMENT_TIMES: i16 = 0;

pub(crate) const NO_SEARCH_BY_TIME: &str = "a search by time needs Kafka 0.10.1 and a message.format.version \
                                            of 0.10.0 or later; use an offset instead";

/// The results of a ListOffsets request.
pub(crate) type Listed = OrderedMap<TopicPartition, ListedOffset>;

/// The result of [`LeaderConnection::list_ends`].
pub(crate) struct Ends {
    /// The requested offsets.
    pub(crate) asked: Listed,
    /// The log start offsets of partitions for which another offset was requested; used to count skipped
    /// offsets.
    pub(crate) begins: Listed,
}

/// A connection to a leader for offset queries.
pub(crate) struct LeaderConnection {
    pub(crate) connection: Connection,
    /// Whether the end of a log is its last stable offset.
    pub(crate) read_committed: bool,
}

impl LeaderConnection {
    /// Looks up one offset per partition: `EARLIEST`, `LATEST`, or a timestamp in milliseconds since the Unix
    /// epoch.
    ///
    /// A timestamp yields the first record at or after that time, or the log end if there is none. Brokers
    /// before 0.10.1 yield the start of the newest segment that was not modified after that time, which is at
    /// or before that record. They find nothing if all segments are newer, so the result is then the log
    /// start.
    pub(crate) async fn list_ends(
        &mut self,
        wanted: &[(TopicPartition, i64)],
    ) -> Result<Ends, ConnectionError> {
        // A search by timestamp that finds nothing falls back to the log end. That is read before the search,
        // or records appended between the two requests would be skipped.
        let mut fallbacks = self.list(with_time(wanted, is_timestamp, LATEST)).await?;
        let mut asked = self.list(wanted.to_vec()).await?;

        let mut not_found = wanted.to_vec();
        not_found.retain(|(key, time)| is_timestamp(*time) && asked.get(key).is_some_and(has_no_offset));
        if self.knows_only_segment_times()? {
            fallbacks = self.list(with_time(&not_found, |_| true, EARLIEST)).await?;
        }
        for (key, _) in &not_found {
            if let Some(fallback) = fallbacks.remove(key) {
                asked.insert(key.clone(), fallback);
            }
        }

        // The log starts are needed only for reporting, so a failure is ignored.
        let listing = self.list(with_time(wanted, |time| time != EARLIEST, EARLIEST));
        let begins = match timeout(REPORTING_TIMEOUT, listing).await {
            Ok(listed) => listed.unwrap_or_default(),
            Err(_elapsed) => Listed::new(),
        };
        Ok(Ends { asked, begins })
    }

    /// Whether the broker is older than 0.10.1, and so cannot search for the timestamp of a record.
    pub(crate) fn knows_only_segment_times(&self) -> Result<bool, ConnectionError> {
        Ok(self.connection.version_of::<ListOffsetsRequest>()? == SEGMENT_TIMES)
    }

    /// Asks for the start and the high watermark of each log. An offset inside an open transaction is valid,
    /// so the isolation level is ignored.
    pub(crate) async fn bounds(&mut self, keys: &[TopicPartition]) -> Result<[Listed; 2], ConnectionError> {
        let all_at = |time| keys.iter().map(|key| (key.clone(), time)).collect();

        let starts = self.list_uncommitted(all_at(EARLIEST)).await?;
        let high_watermarks = self.list_uncommitted(all_at(LATEST)).await?;
        Ok([starts, high_watermarks])
    }

    /// Asks where leader epochs end (KIP-320). The result is empty if the broker lacks the API.
    pub(crate) async fn epoch_ends(
        &mut self,
        asked: &[(TopicPartition, EpochPartition)],
    ) -> Result<OrderedMap<TopicPartition, EpochEnd>, ConnectionError> {
        if asked.is_empty() || self.connection.version_of::<OffsetForLeaderEpochRequest>().is_err() {
            return Ok(OrderedMap::new());
        }

        let mut topics: OrderedMap<Arc<str>, Vec<EpochPartition>> = OrderedMap::new();
        for (key, partition) in asked {
            topics.entry(Arc::clone(&key.topic)).or_default().push(*partition);
        }
        let topics = topics.into_iter().map(|(topic, partitions)| EpochTopic { topic, partitions }).collect();

        let response = self.connection.call(&OffsetForLeaderEpochRequest { topics }).await?;
        let topics = response.topics.into_iter().map(|topic| (topic.topic, topic.partitions));
        Ok(by_partition(topics, |end| end.partition))
    }

    /// Sends one ListOffsets request for the given partitions and timestamps.
    pub(crate) async fn list(
        &mut self,
        wanted: Vec<(TopicPartition, i64)>,
    ) -> Result<Listed, ConnectionError> {
        let isolation =
            if self.read_committed { IsolationLevel::ReadCommitted } else { IsolationLevel::ReadUncommitted };
        self.list_as(wanted, isolation).await
    }

    /// Like [`list`](Self::list), but a log ends at its high watermark under any isolation level.
    pub(crate) async fn list_uncommitted(
        &mut self,
        wanted: Vec<(TopicPartition, i64)>,
    ) -> Result<Listed, ConnectionError> {
        self.list_as(wanted, IsolationLevel::ReadUncommitted).await
    }

    async fn list_as(
        &mut self,
        wanted: Vec<(TopicPartition, i64)>,
        isolation: IsolationLevel,
    ) -> Result<Listed, ConnectionError> {
        if wanted.is_empty() {
            return Ok(Listed::new());
        }

        let mut topics: OrderedMap<Arc<str>, Vec<(i32, i64)>> = OrderedMap::new();
        for (key, time) in wanted {
            topics.entry(key.topic).or_default().push((key.partition, time));
        }
        let topics = topics.into_iter().map(|(topic, partitions)| ListOffsetsTopic { topic, partitions });
        let read_committed = isolation == IsolationLevel::ReadCommitted;
        let request = ListOffsetsRequest { read_committed, topics: topics.collect() };

        let response = self.connection.call(&request).await?;
        let topics = response.topics.into_iter().map(|topic| (topic.topic, topic.partitions));
        Ok(by_partition(topics, |listed| listed.partition))
    }
}

/// Takes one partition's offset from its leader's response. It is `None` if a search has found nothing.
pub(crate) fn offset_in(response: &Listed, key: &TopicPartition) -> Result<Option<i64>, NoAnswer> {
    let Some(listed) = response.get(key) else {
        return Err(NoAnswer::retriable("the partition is missing from the response"));
    };

    match listed.error.ok() {
        Ok(()) => Ok(listed.offset),
        Err(ErrorCode::UnsupportedForMessageFormat) => Err(NoAnswer::permanent(NO_SEARCH_BY_TIME)),
        Err(error) => Err(NoAnswer {
            why: Acl::Describe.explain(error, &key.topic),
            is_retriable: error.disposition() != Disposition::Fatal,
        }),
    }
}

/// Whether `time` is a timestamp, and neither `EARLIEST` nor `LATEST`.
fn is_timestamp(time: i64) -> bool {
    time >= 0
}

/// Selects the partitions whose time satisfies `is_selected`, and pairs them with `new_time`.
fn with_time(
    wanted: &[(TopicPartition, i64)],
    is_selected: impl Fn(i64) -> bool,
    new_time: i64,
) -> Vec<(TopicPartition, i64)> {
    wanted.iter().filter(|(_, time)| is_selected(*time)).map(|(key, _)| (key.clone(), new_time)).collect()
}

/// Whether the search succeeded but found no offset.
fn has_no_offset(listed: &ListedOffset) -> bool {
    listed.error.is_ok() && listed.offset.is_none()
}

/// Flattens a response's per-topic lists into a map. `number` returns an entry's partition number.
pub(crate) fn by_partition<T>(
    topics: impl Iterator<Item = (Arc<str>, Vec<T>)>,
    number: impl Fn(&T) -> i32,
) -> OrderedMap<TopicPartition, T> {
    let mut all = OrderedMap::new();
    for (topic, partitions) in topics {
        let keyed = |entry: T| (TopicPartition::new(Arc::clone(&topic), number(&entry)), entry);
        all.extend(partitions.into_iter().map(keyed));
    }
    all
}
