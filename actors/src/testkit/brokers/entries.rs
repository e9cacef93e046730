//! Reads and patches the headers of encoded log entries.
//!
//! An *entry* is a record batch (magic 2, `DefaultRecordBatch`) or a message of an older format. Both have
//! their offset, length and magic byte at the same positions. The other fields belong to one format.

use std::ops::Range;

use bytes::{Buf, Bytes};
use kafka_troupe_proto::kafka::compression::{Compression, Decompressor, Lz4Header};

const BASE_OFFSET: Range<usize> = 0..8;
/// The number of bytes that follow this field.
pub(super) const LENGTH: Range<usize> = 8..12;
const LEADER_EPOCH: Range<usize> = 12..16;
pub(super) const MAGIC: usize = 16;
/// The attributes of a message, which hold its codec.
const MESSAGE_ATTRIBUTES: usize = 17;
/// The second byte of the attributes, which holds all their flags.
const FLAGS: usize = 22;
const LAST_OFFSET_DELTA: Range<usize> = 23..27;
const PRODUCER_ID: Range<usize> = 43..51;
const PRODUCER_EPOCH: Range<usize> = 51..53;
const BASE_SEQUENCE: Range<usize> = 53..57;
const RECORD_COUNT: Range<usize> = 57..61;

const BATCH_MAGIC: u8 = 2;
const TRANSACTIONAL_FLAG: u8 = 0x10;

/// The producer that has written a batch.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Producer {
    pub(super) id: i64,
    pub(super) epoch: i16,
}

/// What identifies a batch of an idempotent producer, and is the same in each retry.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Sequenced {
    pub(super) producer: Producer,
    pub(super) base_sequence: i32,
    pub(super) record_count: i32,
}

/// Takes the next entry off a record set. Returns `None` if it is incomplete, or too short to have a magic
/// byte.
pub(super) fn take_first(records: &mut Bytes) -> Option<Bytes> {
    let size = size(records)?;
    if size <= MAGIC || size > records.len() {
        return None;
    }
    Some(records.split_to(size))
}

/// The size that the first entry of a record set declares, with its offset and length fields.
pub(super) fn size(records: &[u8]) -> Option<usize> {
    let length = records.get(LENGTH)?.get_u32();
    Some(LENGTH.end + length as usize)
}

pub(super) fn base_offset(entry: &[u8]) -> i64 {
    (&entry[BASE_OFFSET]).get_i64()
}

pub(super) fn set_base_offset(entry: &mut [u8], offset: i64) {
    entry[BASE_OFFSET].copy_from_slice(&offset.to_be_bytes());
}

pub(super) fn is_batch(entry: &[u8]) -> bool {
    entry[MAGIC] == BATCH_MAGIC
}

/// The messages inside a compressed message of an older format. Any other entry stands for itself. Returns
/// `None` if the compressed message is damaged.
pub(super) fn unwrapped(entry: Bytes) -> Option<Vec<Bytes>> {
    if is_batch(&entry) {
        return Some(vec![entry]);
    }
    let codec = Compression::from_attributes(i16::from(*entry.get(MESSAGE_ATTRIBUTES)?)).ok()?;
    if codec == Compression::None {
        return Some(vec![entry]);
    }

    // The attributes are followed by a timestamp from magic 1 on, the key and the value.
    let timestamp_bytes = if entry[MAGIC] == 0 { 0 } else { size_of::<i64>() };
    let mut fields = entry.get(MESSAGE_ATTRIBUTES + 1 + timestamp_bytes..)?;
    let key_bytes = fields.try_get_i32().ok()?.max(0) as usize;
    let value = entry.slice_ref(fields.get(key_bytes + size_of::<i32>()..)?);

    let mut inner_set = Decompressor::default().decompress(codec, &value, Lz4Header::KafkaLegacy).ok()?;
    let mut messages = Vec::new();
    while !inner_set.is_empty() {
        messages.push(take_first(&mut inner_set)?);
    }
    Some(messages)
}

/// The number of offsets that an entry takes. A compressed message must be [`unwrapped`] first.
pub(super) fn offset_count(entry: &[u8]) -> i64 {
    match entry.get(LAST_OFFSET_DELTA) {
        Some(mut delta) if is_batch(entry) => i64::from(delta.get_i32()) + 1,
        _ => 1,
    }
}

/// Copies a batch with another leader epoch, which the checksum does not cover.
pub(super) fn with_leader_epoch(batch: &[u8], epoch: i32) -> Bytes {
    let mut batch = batch.to_vec();
    if let Some(field) = batch.get_mut(LEADER_EPOCH) {
        field.copy_from_slice(&epoch.to_be_bytes());
    }
    batch.into()
}

/// The producer id of a batch, which is negative if its producer is not idempotent.
pub(super) fn producer_id(batch: &[u8]) -> Option<i64> {
    Some(batch.get(PRODUCER_ID)?.get_i64())
}

fn producer(batch: &[u8]) -> Option<Producer> {
    Some(Producer { id: producer_id(batch)?, epoch: batch.get(PRODUCER_EPOCH)?.get_i16() })
}

/// The producer of a batch that is part of a transaction.
pub(super) fn transactional_producer(batch: &[u8]) -> Option<Producer> {
    let is_transactional = batch.get(FLAGS)? & TRANSACTIONAL_FLAG != 0;
    if is_transactional { producer(batch) } else { None }
}

/// Returns `None` unless the entry is a batch of an idempotent producer.
pub(super) fn sequenced(entry: &[u8]) -> Option<Sequenced> {
    let batch = Sequenced {
        producer: producer(entry)?,
        base_sequence: entry.get(BASE_SEQUENCE)?.get_i32(),
        record_count: entry.get(RECORD_COUNT)?.get_i32(),
    };
    (is_batch(entry) && batch.producer.id >= 0).then_some(batch)
}
