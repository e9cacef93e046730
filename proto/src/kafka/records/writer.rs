use super::layout::{BATCH_HEADER, CONTROL, ENTRY_HEAD, TRANSACTIONAL, batch_at};
use crate::kafka::compression::{Compression, compress};
use crate::kafka::wire::{NULL_LENGTH, WireError, WireProblem, varint};
use bytes::{BufMut, Bytes, BytesMut};

/// A record to write.
#[derive(Debug, Clone, Copy, Default)]
pub struct NewRecord<'a> {
    /// The timestamp in milliseconds since 1970.
    pub timestamp: i64,
    /// The key; `None` for null.
    pub key: Option<&'a [u8]>,
    /// The value; `None` for null.
    pub value: Option<&'a [u8]>,
    /// The headers in order. A key may repeat.
    pub headers: &'a [(&'a str, Option<&'a [u8]>)],
}

/// Writes one batch of magic 2.
#[derive(Debug, Clone)]
pub struct RecordBatchWriter {
    base_offset: i64,
    next_offset: i64,
    attributes: i16,
    producer_id: i64,
    producer_epoch: i16,
    /// The first and the highest timestamp; `None` until there is a record.
    timestamps: Option<(i64, i64)>,
    count: i32,
    payload: BytesMut,
    /// A reused buffer for one record, whose length must be known before it is appended to `payload`.
    record: BytesMut,
}

impl RecordBatchWriter {
    /// Starts a batch at `base_offset`. A producer writes 0, and the broker assigns the real offset.
    pub fn new(base_offset: i64) -> Self {
        Self {
            base_offset,
            next_offset: base_offset,
            attributes: 0,
            producer_id: -1,
            producer_epoch: -1,
            timestamps: None,
            count: 0,
            payload: BytesMut::new(),
            record: BytesMut::new(),
        }
    }

    /// Marks the batch as part of a transaction of this producer.
    pub fn transactional(mut self, producer_id: i64, producer_epoch: i16) -> Self {
        self.attributes |= TRANSACTIONAL;
        self.producer_id = producer_id;
        self.producer_epoch = producer_epoch;
        self
    }

    /// Marks the batch as a control batch, whose one record is the marker.
    pub fn control(mut self) -> Self {
        self.attributes |= CONTROL;
        self
    }

    /// Appends a record at the next offset.
    pub fn push(&mut self, record: &NewRecord<'_>) {
        self.push_at(self.next_offset, record);
    }

    /// Appends a record at `offset`, leaving a gap before it as compaction does. Offsets must rise.
    pub fn push_at(&mut self, offset: i64, record: &NewRecord<'_>) {
        let (base_timestamp, max_timestamp) = self.timestamps.unwrap_or((record.timestamp, record.timestamp));
        self.timestamps = Some((base_timestamp, max_timestamp.max(record.timestamp)));

        let out = &mut self.record;
        out.clear();
        out.put_i8(0); // attributes
        varint::put(out, record.timestamp.wrapping_sub(base_timestamp));
        varint::put(out, offset - self.base_offset);
        put_field(out, record.key);
        put_field(out, record.value);
        varint::put(out, record.headers.len() as i64);
        for (key, value) in record.headers {
            put_field(out, Some(key.as_bytes()));
            put_field(out, *value);
        }

        varint::put(&mut self.payload, self.record.len() as i64);
        self.payload.put_slice(&self.record);
        self.count += 1;
        self.next_offset = offset + 1;
    }

    /// Bytes of the records so far.
    pub fn payload(&self) -> &[u8] {
        &self.payload
    }

    /// Sets the offset after the batch, as if compaction had removed its last records.
    pub fn end_at(mut self, next_offset: i64) -> Self {
        self.next_offset = next_offset.max(self.next_offset);
        self
    }

    /// Returns the uncompressed batch. Fails above 2 GiB.
    pub fn finish(self) -> Result<Bytes, WireError> {
        let payload = self.payload.clone();
        self.finish_compressed(Compression::None, &payload)
    }

    /// Returns the batch with `compressed` in place of [`Self::payload`]. Fails above 2 GiB.
    pub fn finish_compressed(self, codec: Compression, compressed: &[u8]) -> Result<Bytes, WireError> {
        let header = BatchHeader {
            base_offset: self.base_offset,
            attributes: self.attributes | codec.attribute(),
            last_offset_delta: (self.next_offset - self.base_offset - 1).max(0) as i32,
            timestamps: self.timestamps.unwrap_or((-1, -1)),
            sequence: Sequence {
                producer_id: self.producer_id,
                epoch: self.producer_epoch,
                ..Sequence::NONE
            },
            count: self.count,
        };

        let header_bytes = header.encode(compressed)?;
        Ok([&header_bytes[..], compressed].concat().into())
    }
}

/// What identifies the batch of an idempotent producer within its partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sequence {
    pub(crate) producer_id: i64,
    pub(crate) epoch: i16,
    /// The sequence number of the batch's first record.
    pub(crate) base: i32,
}

impl Sequence {
    pub(crate) const NONE: Self = Self { producer_id: -1, epoch: -1, base: -1 };

    /// The sequence that follows a batch of `records`. It wraps from `i32::MAX` to 0.
    pub(crate) fn after(self, records: usize) -> Self {
        Self { base: self.base.wrapping_add(records as i32) & i32::MAX, ..self }
    }
}

/// The fields before the records of a batch of magic 2.
pub(crate) struct BatchHeader {
    pub(crate) base_offset: i64,
    pub(crate) attributes: i16,
    pub(crate) last_offset_delta: i32,
    /// The first and the highest timestamp.
    pub(crate) timestamps: (i64, i64),
    pub(crate) sequence: Sequence,
    pub(crate) count: i32,
}

impl BatchHeader {
    /// The bytes that precede `records`. Fails above 2 GiB.
    pub(crate) fn encode(&self, records: &[u8]) -> Result<Vec<u8>, WireError> {
        let (base_timestamp, max_timestamp) = self.timestamps;

        let mut out = Vec::with_capacity(BATCH_HEADER);
        out.put_i64(self.base_offset);
        out.put_i32(checked_length("RecordBatch.length", BATCH_HEADER - ENTRY_HEAD + records.len())?);
        out.put_i32(-1); // partition leader epoch: set by the broker
        out.put_i8(2); // magic
        out.put_u32(0); // checksum: set below
        out.put_i16(self.attributes);
        out.put_i32(self.last_offset_delta);
        out.put_i64(base_timestamp);
        out.put_i64(max_timestamp);
        out.put_i64(self.sequence.producer_id);
        out.put_i16(self.sequence.epoch);
        out.put_i32(self.sequence.base);
        out.put_i32(self.count);

        let header_checksum = crc32c::crc32c(&out[batch_at::ATTRIBUTES..]);
        let checksum = crc32c::crc32c_append(header_checksum, records);
        out[batch_at::CHECKSUM..batch_at::ATTRIBUTES].copy_from_slice(&checksum.to_be_bytes());
        Ok(out)
    }
}

/// Encodes uncompressed messages of magic 0 or 1 (for brokers before 0.11), with offsets from 0. Magic 0 has
/// no timestamps, and neither format has headers. Fails above 2 GiB.
pub fn write_messages(magic: i8, records: &[NewRecord<'_>]) -> Result<Bytes, WireError> {
    message_set(magic, Compression::None, records)
}

/// One record as a producer sends it, in the format of `magic` (0, 1 or 2). Errors above 2 GiB.
///
/// With `compress` the result uses gzip, which every broker and client supports, if that makes it smaller and
/// the crate feature `gzip` is enabled.
pub fn write_record(magic: i8, record: &NewRecord<'_>, compress: bool) -> Result<Bytes, WireError> {
    let codec = if compress { Compression::Gzip } else { Compression::None };
    if magic < 2 {
        return legacy_set(magic, codec, &[*record]);
    }

    let mut batch = RecordBatchWriter::new(0);
    batch.push(record);
    match self::compress(codec, batch.payload()) {
        Some(compressed) if compressed.len() < batch.payload().len() => {
            batch.finish_compressed(codec, &compressed)
        }
        _ => batch.finish(),
    }
}

/// Encodes messages of magic 0 or 1, in a compressed wrapper if that is smaller.
pub(crate) fn legacy_set(
    magic: i8,
    codec: Compression,
    records: &[NewRecord<'_>],
) -> Result<Bytes, WireError> {
    let plain = write_messages(magic, records)?;
    let Some(compressed) = compress(codec, &plain) else { return Ok(plain) };

    let timestamp = records.iter().map(|record| record.timestamp).max().unwrap_or(-1);
    let wrapper_record = NewRecord { timestamp, value: Some(&compressed), ..NewRecord::default() };
    let wrapper = message_set(magic, codec, &[wrapper_record])?;

    Ok(if wrapper.len() < plain.len() { wrapper } else { plain })
}

fn message_set(magic: i8, codec: Compression, records: &[NewRecord<'_>]) -> Result<Bytes, WireError> {
    let mut out = BytesMut::new();
    for (offset, record) in records.iter().enumerate() {
        let message = message_body(magic, codec, record)?;
        out.put_i64(offset as i64);
        out.put_i32(checked_length("Message.size", size_of::<u32>() + message.len())?);
        out.put_u32(crc32fast::hash(&message));
        out.put_slice(&message);
    }

    checked_length("MessageSet", out.len())?;
    Ok(out.freeze())
}

/// Encodes the part of a message that its checksum covers, from the magic to the value.
fn message_body(magic: i8, codec: Compression, record: &NewRecord<'_>) -> Result<BytesMut, WireError> {
    let mut message = BytesMut::new();
    message.put_i8(magic);
    message.put_i8(codec.attribute() as i8); // attributes: the codec, and timestamp type CreateTime
    if magic > 0 {
        message.put_i64(record.timestamp);
    }

    for (what, field) in [("Message.key", record.key), ("Message.value", record.value)] {
        let length = match field {
            Some(bytes) => checked_length(what, bytes.len())?,
            None => NULL_LENGTH,
        };
        message.put_i32(length);
        message.put_slice(field.unwrap_or_default());
    }
    Ok(message)
}

fn checked_length(what: &'static str, length: usize) -> Result<i32, WireError> {
    i32::try_from(length).map_err(|_| WireError { what, at: 0, problem: WireProblem::TooLong(length) })
}

/// Writes a key or a value of magic 2, after its length.
fn put_field(out: &mut BytesMut, field: Option<&[u8]>) {
    varint::put(out, field.map_or(NULL_LENGTH.into(), |bytes| bytes.len() as i64));
    out.put_slice(field.unwrap_or_default());
}
