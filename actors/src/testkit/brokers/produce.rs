//! Responds to Produce and InitProducerId requests.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::{Buf, Bytes};
use kafka_protocol::messages as wire;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::produce::magic_of;

use super::answers::UNKNOWN_TOPIC_OR_PARTITION;
use super::{Fate, MemoryBrokers, State};

const CORRUPT_MESSAGE: i16 = 2;
/// The error for records whose format does not match the request version.
const INVALID_RECORD: i16 = 87;

impl MemoryBrokers {
    /// Rejects all records produced to `topic` with `error`. `None` accepts them again.
    pub fn refuse_produce(&self, topic: &str, error: Option<ErrorCode>) {
        let mut state = self.state();
        match error {
            Some(error) => state.producing.refused.insert(topic.into(), error.code()),
            None => state.producing.refused.remove(topic),
        };
    }

    /// Sets the `max.message.bytes` of `topic`, above which a produced batch is rejected. There is no limit by default.
    pub fn set_max_message_bytes(&self, topic: &str, bytes: usize) {
        self.state().producing.limits.insert(topic.into(), bytes);
        self.set_topic_config(topic, "max.message.bytes", &bytes.to_string());
    }

    /// Returns the `acks` values of all Produce requests so far; -1 means all in-sync replicas.
    pub fn acks_seen(&self) -> BTreeSet<i16> {
        self.state().acks_seen.clone()
    }

    /// Calls `observer` with the partition and base offset of each produced record set, before the response is sent.
    /// The observer may call methods of these brokers.
    pub fn observe_produced(&self, observer: impl Fn(&TopicPartition, i64) + Send + Sync + 'static) {
        self.state().produce_observer = Some(Arc::new(observer));
    }

    /// Appends the records and wakes waiting fetches. Returns `None` for `acks=0`, which gets no response.
    pub(super) fn produce(
        &self,
        broker: i32,
        request: wire::ProduceRequest,
        version: i16,
        fate: Fate,
    ) -> Option<wire::ProduceResponse> {
        let mut state = self.state();
        state.acks_seen.insert(request.acks);
        let id = request.transactional_id.as_ref().map(|it| it.as_str());
        let topics: Vec<_> = request
            .topic_data
            .into_iter()
            .map(|topic| state.append_all(broker, id, topic, version, fate))
            .collect();
        let throttle = match fate {
            _ if version == 0 => 0,
            Fate::Throttle(time) => i32::try_from(time.as_millis()).unwrap_or(i32::MAX),
            _ => state.throttle_ms,
        };
        let observer = state.produce_observer.clone();
        drop(state);
        self.shared().changed.notify_waiters();
        if let Some(observer) = observer {
            notify(&topics, &*observer);
        }
        let answer = wire::ProduceResponse::default().with_responses(topics).with_throttle_time_ms(throttle);
        (request.acks != 0).then_some(answer)
    }
}

impl State {
    pub(super) fn producer_id(&mut self, fate: Fate) -> wire::InitProducerIdResponse {
        self.producing.ids += 1;
        let response = wire::InitProducerIdResponse::default().with_producer_id(self.producing.ids.into());
        response.with_error_code(fate.error_of(-1).unwrap_or(0))
    }

    fn append_all(
        &mut self,
        broker: i32,
        transactional_id: Option<&str>,
        topic: wire::produce_request::TopicProduceData,
        version: i16,
        fate: Fate,
    ) -> wire::produce_response::TopicProduceResponse {
        let partitions = topic.partition_data.iter().map(|data| {
            let (appended, message) = match fate {
                Fate::RefuseProduce(code, message) => (Err(code), Some(message.into())),
                _ => (self.append(broker, transactional_id, &topic.name, data, version), None),
            };
            let (code, offset) = appended.map_or_else(|code| (code, -1), |offset| (0, offset));
            wire::produce_response::PartitionProduceResponse::default()
                .with_index(data.index)
                .with_error_code(code)
                .with_error_message(message)
                .with_base_offset(offset)
                .with_log_append_time_ms(-1)
        });
        let partitions = partitions.collect();
        wire::produce_response::TopicProduceResponse::default()
            .with_name(topic.name)
            .with_partition_responses(partitions)
    }

    /// Returns the offset of the first appended record.
    fn append(
        &mut self,
        broker: i32,
        transactional_id: Option<&str>,
        topic: &wire::TopicName,
        data: &wire::produce_request::PartitionProduceData,
        version: i16,
    ) -> Result<i64, i16> {
        self.led(broker, topic, data.index)?;
        if let Some(code) = self.producing.refused.get(topic.as_str()) {
            return Err(*code);
        }
        // the attributes, and further on the producer id and its epoch
        let header = data
            .records
            .as_ref()
            .and_then(|it| it.get(22..53))
            .filter(|it| version >= 3 && it[0] & 0x10 != 0);
        let producer = header.map(|it| ((&it[21..]).get_i64(), (&it[29..]).get_i16()));
        if let Some((_, epoch)) = producer {
            let key = TopicPartition::new(topic.as_str(), data.index);
            self.check_producer(transactional_id.unwrap_or_default(), epoch, Some(&key))?;
        }
        let index = usize::try_from(data.index).map_err(|_| UNKNOWN_TOPIC_OR_PARTITION)?;
        let topics = self.topics.get_mut(topic.as_str());
        let partition = topics.and_then(|it| it.get_mut(index)).ok_or(UNKNOWN_TOPIC_OR_PARTITION)?;
        let first = partition.log.end();
        let mut records = data.records.clone().unwrap_or_default();
        while !records.is_empty() {
            let entry = entry(&mut records).ok_or(CORRUPT_MESSAGE)?;
            if entry[super::log::MAGIC] != magic_of(version).unsigned_abs() {
                return Err(INVALID_RECORD);
            }
            if self.producing.limits.get(topic.as_str()).is_some_and(|limit| entry.len() > *limit) {
                return Err(ErrorCode::MessageTooLarge.code());
            }
            if let Some(earlier) = partition.log.producers.admit(&entry, first).map_err(ErrorCode::code)? {
                return Ok(earlier);
            }
            producer.into_iter().for_each(|(id, _)| partition.log.continue_transaction(id));
            partition.log.append_entry(&entry, partition.epoch);
        }
        Ok(first)
    }
}

/// Calls the observer for each successful append.
fn notify(topics: &[wire::produce_response::TopicProduceResponse], observer: &dyn Fn(&TopicPartition, i64)) {
    for topic in topics {
        for appended in topic.partition_responses.iter().filter(|it| it.error_code == 0) {
            observer(&TopicPartition::new(topic.name.as_str(), appended.index), appended.base_offset);
        }
    }
}

/// Receives the partition and base offset of an append.
pub(super) type Observer = Arc<dyn Fn(&TopicPartition, i64) + Send + Sync>;

/// Takes the next batch, or message, off a record set.
fn entry(records: &mut Bytes) -> Option<Bytes> {
    let size = records.get(super::log::SIZE)?;
    let size = u32::from_be_bytes(size.try_into().ok()?) as usize + super::log::SIZE.end;
    (super::log::MAGIC < size && size <= records.len()).then(|| records.split_to(size))
}

/// The cluster's settings for producers.
#[derive(Default)]
pub(super) struct Producing {
    /// Topics that reject Produce requests, with the error code.
    refused: BTreeMap<Arc<str>, i16>,
    limits: BTreeMap<Arc<str>, usize>,
    ids: i64,
}

/// The last five batches that each idempotent producer has appended to a log.
#[derive(Clone, Default)]
pub(super) struct Producers(BTreeMap<i64, VecDeque<Appended>>);

/// The epoch, base sequence and record count of a batch, and its offset.
type Appended = ((i16, i32, i32), i64);

impl Producers {
    /// Checks the sequence of a batch that would get `offset`. Returns the earlier offset of a duplicate.
    fn admit(&mut self, entry: &[u8], offset: i64) -> Result<Option<i64>, ErrorCode> {
        let Some(mut fields) = entry.get(43..61).filter(|it| entry[super::log::MAGIC] == 2 && it[0] < 0x80)
        else {
            return Ok(None);
        };
        let known = self.0.entry(fields.get_i64()).or_default();
        let batch @ (epoch, base, _) = (fields.get_i16(), fields.get_i32(), fields.get_i32());
        // as from Kafka 2.5, an unknown producer may begin at any sequence
        if let Some(&((last_epoch, last, count), _)) = known.back() {
            match known.iter().find(|(it, _)| *it == batch) {
                _ if epoch < last_epoch => return Err(ErrorCode::InvalidProducerEpoch),
                Some((_, earlier)) => return Ok(Some(*earlier)),
                None if base == if epoch == last_epoch { last.wrapping_add(count) & i32::MAX } else { 0 } => {
                }
                None => return Err(ErrorCode::OutOfOrderSequenceNumber),
            }
        }
        known.push_back((batch, offset));
        known.drain(..known.len().saturating_sub(5));
        Ok(None)
    }

    pub(super) fn truncate(&mut self, end: i64) {
        self.0.values_mut().for_each(|known| known.retain(|(_, offset)| *offset < end));
    }
}
