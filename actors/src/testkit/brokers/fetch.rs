//! Responds to Fetch.
//!
//! Replication is not modelled: all replicas share one log, and the high watermark is the end of that log.

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use kafka_protocol::messages::{BrokerId, FetchRequest, FetchResponse, TopicName};
use kafka_troupe_proto::kafka::frame::ApiKey;
use tokio::time::{Instant, timeout_at};

use super::{Log, MemoryBrokers, NO_OFFSET, Partition, READ_COMMITTED, State, TopicAccess, pause_until};

const OFFSET_OUT_OF_RANGE: i16 = 1;

/// The size limits that apply to a fetch (KIP-74, `ReplicaManager.readFromLog`).
#[derive(Clone, Copy)]
enum Limit {
    /// Before Fetch v3, each partition's data is truncated at its limit, even within the first batch.
    Partition,
    /// The whole response is limited too. Its first batch is always complete, so that the client can advance.
    Whole,
}

/// One attempt to fill the response to a fetch.
struct Reading<'a> {
    broker: i32,
    request: &'a FetchRequest,
    limit: Limit,
    /// The size of the records that are in the response so far.
    bytes: usize,
}

impl MemoryBrokers {
    /// Waits up to `max_wait_ms` for `min_bytes` of records. An error in any partition ends the wait
    /// (`ReplicaManager.fetchMessages`, `DelayedFetch.tryComplete`).
    pub(super) async fn fetch(
        &self,
        broker: i32,
        client_id: &str,
        mut request: FetchRequest,
        version: i16,
    ) -> FetchResponse {
        let session = self.state().begin_fetch(broker, &mut request, version);
        let session = match session {
            Ok(session) => session,
            Err(code) => return FetchResponse::default().with_error_code(code),
        };

        let deadline = Instant::now() + max_wait(&request);
        let limit = if version >= 3 { Limit::Whole } else { Limit::Partition };
        request.max_bytes = request.max_bytes.min(self.state().fetch_quotas.most_bytes());
        self.state().count_fetches(&request);

        let read_time = self.state().read_time(&request);
        pause_until(deadline.min(Instant::now() + read_time)).await;

        let (mut response, bytes) = loop {
            // Listening before the read ensures that no change after the read is missed.
            let changed = self.shared().changed.notified();
            let mut reading = Reading { broker, request: &request, limit, bytes: 0 };
            // The broker may have been cut off during the wait.
            let response = self.seen_by(broker, ApiKey::Fetch).state().read_topics(&mut reading);

            if reading.has_min_bytes() || self.state().is_hasty || has_error(&response) {
                break (response, reading.bytes);
            }

            let has_timed_out = timeout_at(deadline, changed).await.is_err();
            if has_timed_out {
                break (response, reading.bytes);
            }
        };

        let mut state = self.state();
        if let Some(time) = state.fetch_quotas.charge(broker, client_id, bytes) {
            return state.sessions.throttle_fetch(session, time);
        }

        state.sessions.end_fetch(session, &mut response);
        response.throttle_time_ms = if version >= 1 { state.throttle_ms } else { 0 };
        response
    }
}

impl State {
    fn count_fetches(&mut self, request: &FetchRequest) {
        for topic in &request.topics {
            for asked in &topic.partitions {
                if let Some(partition) = self.partition_mut(&topic.topic, asked.partition) {
                    partition.fetches += 1;
                }
            }
        }
    }

    /// How long the slowest read of a fetch takes. A partition without new records takes no time.
    fn read_time(&self, request: &FetchRequest) -> Duration {
        let mut slowest = Duration::ZERO;
        for topic in &request.topics {
            for asked in &topic.partitions {
                if let Some(partition) = self.partition(&topic.topic, asked.partition)
                    && asked.fetch_offset < partition.log.end()
                {
                    slowest = slowest.max(partition.read_time);
                }
            }
        }
        slowest
    }

    /// Reads the partitions in the order of the request, so the earlier ones use up the size limit first.
    fn read_topics(&mut self, reading: &mut Reading<'_>) -> FetchResponse {
        let mut response = FetchResponse::default();

        for topic in &reading.request.topics {
            let mut topic_response = FetchableTopicResponse::default()
                .with_topic(topic.topic.clone())
                .with_topic_id(topic.topic_id);

            for asked in &topic.partitions {
                let data = match self.read_partition(reading, topic, asked) {
                    Ok(data) => data,
                    Err(code) => without_records(asked).with_error_code(code),
                };
                reading.bytes += data.records.as_ref().map_or(0, Bytes::len);
                topic_response.partitions.push(data);
            }
            response.responses.push(topic_response);
        }
        response
    }

    fn read_partition(
        &mut self,
        reading: &Reading<'_>,
        topic: &FetchTopic,
        asked: &FetchPartition,
    ) -> Result<PartitionData, i16> {
        self.check_topic_id(topic)?;

        // A denied partition never reaches the choice of a replica (`KafkaApis.handleFetchRequest`).
        self.authorize(&topic.topic, TopicAccess::Read)?;
        if let Some(follower) = self.redirect(reading.broker, reading.request, &topic.topic, asked.partition)
        {
            return Ok(without_records(asked).with_preferred_read_replica(BrokerId(follower)));
        }

        let partition = self.fetchable(reading.broker, &topic.topic, asked)?;
        let data = reading.read(partition, asked);

        // Only a read that would have succeeded uses up an injected error.
        match self.fetch_errors.take(&topic.topic, asked.partition) {
            Some(code) => Err(code),
            None => Ok(data),
        }
    }

    /// Returns the partition if `broker` may serve it from the requested offset, or else an error code.
    fn fetchable(&self, broker: i32, topic: &TopicName, asked: &FetchPartition) -> Result<&Partition, i16> {
        let partition = match self.partition(topic, asked.partition) {
            Some(partition) if partition.follower == Some(broker) => partition,
            _ => self.check_leader(broker, topic, asked.partition)?,
        };
        partition.check_epoch(asked.current_leader_epoch)?;

        let valid_offsets = partition.log.start()..=partition.log.end();
        if !valid_offsets.contains(&asked.fetch_offset) {
            return Err(OFFSET_OUT_OF_RANGE);
        }
        Ok(partition)
    }
}

impl Reading<'_> {
    fn has_min_bytes(&self) -> bool {
        i32::try_from(self.bytes).unwrap_or(i32::MAX) >= self.request.min_bytes
    }

    /// Reads one partition. If that takes longer than the fetch may wait, the result has offsets but no
    /// records.
    fn read(&self, partition: &Partition, asked: &FetchPartition) -> PartitionData {
        let log = &partition.log;
        let mut data =
            without_records(asked).with_high_watermark(log.end()).with_last_stable_offset(log.stable_end());
        let mut records = self.read_within_limits(log, asked);

        // The broker withholds open transactions. It only lists the aborted ones, which the client drops
        // (KIP-98).
        if self.request.isolation_level == READ_COMMITTED {
            records = log.stable(records);
            data.aborted_transactions = Some(log.aborted_from(asked.fetch_offset));
        }

        let is_too_slow = partition.read_time > max_wait(self.request);
        if is_too_slow { data } else { data.with_records(Some(records)) }
    }

    /// Reads the batches that the size limits allow. Unlike a real broker, this never fills the rest of a
    /// limit with part of a later batch.
    fn read_within_limits(&self, log: &Log, asked: &FetchPartition) -> Bytes {
        let partition_limit = usize::try_from(asked.partition_max_bytes).unwrap_or(0);

        match self.limit {
            Limit::Partition => {
                let records = log.read(asked.fetch_offset, partition_limit);
                records.slice(..records.len().min(partition_limit))
            }
            Limit::Whole => {
                let response_limit = usize::try_from(self.request.max_bytes).unwrap_or(0);
                let most = partition_limit.min(response_limit.saturating_sub(self.bytes));
                let records = log.read(asked.fetch_offset, most);

                let is_first = self.bytes == 0;
                if is_first || records.len() <= most { records } else { Bytes::new() }
            }
        }
    }
}

fn max_wait(request: &FetchRequest) -> Duration {
    Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0))
}

fn has_error(response: &FetchResponse) -> bool {
    let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.any(|partition| partition.error_code != 0)
}

/// The response for a partition, with neither records nor offsets.
fn without_records(asked: &FetchPartition) -> PartitionData {
    PartitionData::default()
        .with_partition_index(asked.partition)
        .with_high_watermark(NO_OFFSET)
        .with_last_stable_offset(NO_OFFSET)
        .with_records(Some(Bytes::new()))
}
