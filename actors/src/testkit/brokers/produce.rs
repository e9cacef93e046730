//! Responds to Produce.
//!
//! A write is stored at once, whatever its `acks`. Its checksum is not verified.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages as wire;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::compression::Decompressor;
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::produce::magic_of;
use kafka_troupe_proto::kafka::records::{DecodeOptions, RecordBatches};
use wire::produce_request::{PartitionProduceData, TopicProduceData};
use wire::produce_response::{BatchIndexAndErrorMessage, PartitionProduceResponse, TopicProduceResponse};

use super::entries::{self, MAGIC};
use super::producers::Admission;
use super::{Fate, MemoryBrokers, NO_OFFSET, NO_TIMESTAMP, State, UNKNOWN_TOPIC_OR_PARTITION};

/// The first version of Produce that carries record batches, and with them transactions.
const WITH_BATCHES: i16 = 3;
/// The first version whose response names the invalid records of a batch (KIP-467).
const WITH_RECORD_ERRORS: i16 = 8;

/// Receives the partition and base offset of an append.
pub(super) type Observer = Arc<dyn Fn(&TopicPartition, i64) + Send + Sync>;

/// The cluster's settings for producers.
#[derive(Default)]
pub(super) struct Producing {
    /// Topics that reject Produce requests, with the error code.
    refused: BTreeMap<Arc<str>, i16>,
    /// The `max.message.bytes` of the topics that have a limit.
    limits: BTreeMap<Arc<str>, usize>,
    /// The topics that reject records without a key.
    keyed: BTreeSet<Arc<str>>,
    last_producer_id: i64,
    /// See [`MemoryBrokers::set_round_trip`].
    pub(super) round_trip: Duration,
}

impl Producing {
    pub(super) fn next_producer_id(&mut self) -> i64 {
        self.last_producer_id += 1;
        self.last_producer_id
    }
}

/// What all partitions of one Produce request have in common.
struct Writing<'a> {
    broker: i32,
    version: i16,
    /// Empty if the request has none.
    transactional_id: &'a str,
    fate: Fate,
}

impl MemoryBrokers {
    /// Rejects all records produced to `topic` with `error`. `None` accepts them again.
    pub fn refuse_produce(&self, topic: &str, error: Option<ErrorCode>) {
        let mut state = self.state();
        match error {
            Some(error) => state.producing.refused.insert(topic.into(), error.code()),
            None => state.producing.refused.remove(topic),
        };
    }

    /// Sets the `max.message.bytes` of `topic`, above which a produced batch is rejected. There is no limit
    /// by default.
    pub fn set_max_message_bytes(&self, topic: &str, bytes: usize) {
        self.state().producing.limits.insert(topic.into(), bytes);
        self.set_topic_config(topic, "max.message.bytes", &bytes.to_string());
    }

    /// Makes `topic` reject each batch in which a record has no key, as a compacted topic does.
    #[doc(hidden)]
    pub fn require_keys(&self, topic: &str) {
        self.state().producing.keyed.insert(topic.into());
    }

    /// Returns the `acks` values of all Produce requests so far; -1 means all in-sync replicas.
    #[doc(hidden)]
    pub fn acks_seen(&self) -> BTreeSet<i16> {
        self.state().acks_seen.clone()
    }

    /// Calls `observer` with the partition and base offset of each produced record set, before the response
    /// is sent. The observer may call methods of these brokers.
    #[doc(hidden)]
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

        let transactional_id = request.transactional_id.as_ref().map_or("", |id| id.as_str());
        let writing = Writing { broker, version, transactional_id, fate };
        let mut response = wire::ProduceResponse::default();
        for topic in request.topic_data {
            response.responses.push(state.append_to_topic(&writing, topic));
        }

        response.throttle_time_ms = match fate {
            _ if version == 0 => 0,
            Fate::Throttle(time) => i32::try_from(time.as_millis()).unwrap_or(i32::MAX),
            _ => state.throttle_ms,
        };
        let observer = state.produce_observer.clone();
        drop(state);

        self.shared().changed.notify_waiters();
        if let Some(observer) = observer {
            report_appends(&response, &observer);
        }

        (request.acks != 0).then_some(response)
    }
}

impl State {
    fn append_to_topic(&mut self, writing: &Writing<'_>, topic: TopicProduceData) -> TopicProduceResponse {
        let mut partitions = Vec::new();

        for data in &topic.partition_data {
            let response = PartitionProduceResponse::default()
                .with_index(data.index)
                .with_base_offset(NO_OFFSET)
                .with_log_append_time_ms(NO_TIMESTAMP);

            let keyless = match &data.records {
                Some(records) if self.producing.keyed.contains(topic.name.as_str()) => without_key(records),
                _ => Vec::new(),
            };

            let response = if let Fate::RefuseProduce(code, message) = writing.fate {
                response.with_error_code(code).with_error_message(Some(message.into()))
            } else if !keyless.is_empty() {
                rejecting_keyless(response, &keyless, writing.version)
            } else {
                match self.append_to_partition(writing, &topic.name, data) {
                    Ok(base_offset) => response.with_base_offset(base_offset),
                    Err(code) => response.with_error_code(code),
                }
            };
            partitions.push(response);
        }

        TopicProduceResponse::default().with_name(topic.name).with_partition_responses(partitions)
    }

    /// Returns the offset of the first appended record.
    ///
    /// The entries before a refused one stay in the log, whereas a real broker validates them all first
    /// (`UnifiedLog.analyzeAndValidateRecords`).
    fn append_to_partition(
        &mut self,
        writing: &Writing<'_>,
        topic: &wire::TopicName,
        data: &PartitionProduceData,
    ) -> Result<i64, i16> {
        self.check_leader(writing.broker, topic, data.index)?;
        if let Some(code) = self.producing.refused.get(topic.as_str()) {
            return Err(*code);
        }

        let mut records = data.records.clone().unwrap_or_default();
        let transactional_producer =
            if writing.version >= WITH_BATCHES { entries::transactional_producer(&records) } else { None };
        if let Some(producer) = transactional_producer {
            let key = TopicPartition::new(topic.as_str(), data.index);
            self.check_transactional_write(writing.transactional_id, producer.epoch, &key)?;
        }

        let max_message_bytes = self.producing.limits.get(topic.as_str()).copied();
        let partition = self.partition_mut(topic, data.index).ok_or(UNKNOWN_TOPIC_OR_PARTITION)?;
        let base_offset = partition.log.end();

        while !records.is_empty() {
            let entry = entries::take_first(&mut records).ok_or(ErrorCode::CorruptMessage.code())?;

            // The format must match the request's version. Kafka is more lenient: before version 3, it
            // accepts any format (`ProduceRequest.validateRecords`).
            if entry[MAGIC] != magic_of(writing.version).cast_unsigned() {
                return Err(ErrorCode::InvalidRecord.code());
            }
            if max_message_bytes.is_some_and(|limit| entry.len() > limit) {
                return Err(ErrorCode::MessageTooLarge.code());
            }

            let admission = partition.log.producers.admit(&entry, base_offset).map_err(ErrorCode::code)?;
            if let Admission::Duplicate(original_offset) = admission {
                return Ok(original_offset);
            }

            if let Some(producer) = transactional_producer {
                partition.log.continue_transaction(producer.id);
            }

            // Each compressed message gets its own offset (`LogValidator`). A real broker then stores them
            // compressed, unless the topic has `compression.type=uncompressed`.
            for entry in entries::unwrapped(entry).ok_or(ErrorCode::CorruptMessage.code())? {
                partition.log.append_entry(&entry, partition.epoch);
            }
        }
        Ok(base_offset)
    }
}

/// The indexes of the records that have no key, in the first batch of a record set.
fn without_key(records: &Bytes) -> Vec<i32> {
    let mut batches = RecordBatches::new(records.clone(), 0, DecodeOptions::default());
    let Some(Ok(batch)) = batches.next_batch(&mut Decompressor::default()) else { return Vec::new() };

    let mut cursor = batch.records();
    let records = std::iter::from_fn(|| cursor.next()?.ok()).zip(0..);
    records.filter(|(record, _)| record.key(&batch.payload).is_none()).map(|(_, index)| index).collect()
}

/// Rejects a batch for the records at these indexes (`LogValidator.validateKey`). Before Kafka 2.4, a broker
/// calls the whole batch corrupt.
fn rejecting_keyless(
    response: PartitionProduceResponse,
    indexes: &[i32],
    version: i16,
) -> PartitionProduceResponse {
    if version < WITH_RECORD_ERRORS {
        return response.with_error_code(ErrorCode::CorruptMessage.code());
    }

    let errors = indexes.iter().map(|index| {
        BatchIndexAndErrorMessage::default()
            .with_batch_index(*index)
            .with_batch_index_error_message(Some("a compacted topic needs a key".into()))
    });
    response.with_error_code(ErrorCode::InvalidRecord.code()).with_record_errors(errors.collect())
}

/// Calls the observer for each partition that has succeeded.
fn report_appends(response: &wire::ProduceResponse, observer: &Observer) {
    for topic in &response.responses {
        for appended in topic.partition_responses.iter().filter(|partition| partition.error_code == 0) {
            observer(&TopicPartition::new(topic.name.as_str(), appended.index), appended.base_offset);
        }
    }
}
