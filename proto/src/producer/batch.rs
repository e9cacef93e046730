//! Records that are gathered for one partition, and their encoding in each message format.

use std::collections::VecDeque;
use std::ops::Range;

use super::outgoing::{Outgoing, Target};
use super::{Interest, Ticket, letter_fields};
use crate::kafka::compression::{Compression, compress};
use crate::kafka::produce::{WITH_ZSTD, magic_of};
use crate::kafka::records::{BatchHeader, Header, NewRecord, Sequence, TRANSACTIONAL, legacy_set};
use crate::kafka::wire::varint;

/// The most bytes of a record's length, attributes, timestamp and offset.
const MAX_FRAMING_BYTES: usize = 21;

/// The headers of W3C Trace Context. Troupe adds them by itself, so they are dropped where a format has no
/// headers.
pub const TRACE_HEADERS: [&str; 2] = ["traceparent", "tracestate"];

/// The headers that Troupe adds by itself, and omits for a broker that has none.
const OPTIONAL_HEADERS: [&str; 3] = [TRACE_HEADERS[0], TRACE_HEADERS[1], letter_fields::RETRY_TOPIC];

/// A record on its way into a batch.
#[derive(Clone, Copy)]
pub(super) struct Queued<'a> {
    pub(super) ticket: Ticket,
    pub(super) target: Target,
    pub(super) timestamp: i64,
    /// The key, the value and the headers, as in a record of magic 2.
    pub(super) body: &'a [u8],
}

impl<'a> Queued<'a> {
    #[inline(always)]
    pub(super) fn key(mut self) -> Option<&'a [u8]> {
        take_field(&mut self.body)
    }

    /// The body of a dead letter or a retry without the details that it can spare, if that is shorter.
    fn abridged(self) -> Option<Vec<u8>> {
        let rest = &mut { self.body };
        let key = take_field(rest);
        let value = take_field(rest);
        let header_count = take_length(rest)?;
        let headers = (0..header_count).map_while(|_| take_header(rest)).collect();

        let abridged = letter_fields::abridged(key, value, headers)?;
        let mut body = Vec::new();
        abridged.encode_body(&mut body);

        (body.len() < self.body.len()).then_some(body)
    }

    /// The body without the headers of these names.
    fn body_omitting(self, names: &[String]) -> Vec<u8> {
        let rest = &mut { self.body };
        let key = take_field(rest);
        let value = take_field(rest);
        let header_count = take_length(rest).unwrap_or(0);
        let headers = (0..header_count).map_while(|_| take_header(rest));

        let is_kept =
            |header: &Header<'_>| !names.iter().any(|name| header.key.eq_ignore_ascii_case(name.as_bytes()));
        let mut body = Vec::new();
        Outgoing::to("").key(key).value(value).all_headers(headers.filter(is_kept)).encode_body(&mut body);
        body
    }

    /// The record for magic 0 and 1, or `None` if it would lose headers there.
    fn without_headers(self) -> Option<NewRecord<'a>> {
        let rest = &mut { self.body };
        let key = take_field(rest);
        let value = take_field(rest);

        let header_count = take_length(rest)?;
        for _ in 0..header_count {
            let header = take_header(rest)?;
            let is_optional = OPTIONAL_HEADERS.iter().any(|name| name.as_bytes() == header.key);
            if !is_optional {
                return None;
            }
        }

        Some(NewRecord { timestamp: self.timestamp, key, value, headers: &[] })
    }
}

#[inline]
fn take_length(bytes: &mut &[u8]) -> Option<usize> {
    let (length, after) = varint::varint(bytes, 0)?;
    *bytes = &bytes[after..];
    usize::try_from(length).ok()
}

#[inline]
fn take_field<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = take_length(bytes)?;
    bytes.split_off(..length)
}

fn take_header<'a>(bytes: &mut &'a [u8]) -> Option<Header<'a>> {
    let key = take_field(bytes)?;
    let value = take_field(bytes);
    Some(Header { key, value })
}

/// A record of a [`Batch`].
#[derive(Clone, Debug)]
struct Item {
    ticket: Ticket,
    target: Target,
    timestamp: i64,
    /// Where the key, the value and the headers are in the batch's payload.
    body: Range<u32>,
}

/// Consecutive records for one partition. A batch is never empty.
#[derive(Clone, Debug)]
pub struct Batch {
    /// The topic has refused the batch as too large, so it is compressed whatever the producer's codec.
    forces_gzip: bool,
    items: Vec<Item>,
    /// The records in the format of magic 2.
    payload: Vec<u8>,
    /// The bytes of `payload` whose records are no longer in `items`. Such a batch must be encoded again
    /// before it is sent.
    removed_bytes: usize,
    /// No record has an earlier ticket.
    earliest: Ticket,
    first_timestamp: i64,
    max_timestamp: i64,
    /// No record may be added.
    is_closed: bool,
}

/// A batch in the format of one Produce version.
pub struct RecordSet {
    head: Vec<u8>,
    /// `None` if the batch's own bytes follow the head.
    body: Option<Vec<u8>>,
}

impl RecordSet {
    /// The bytes to send, given the batch that this set was made from.
    pub fn parts<'a>(&'a self, batch: &'a Batch) -> [&'a [u8]; 2] {
        [&self.head, self.body.as_ref().unwrap_or(&batch.payload)]
    }
}

impl Batch {
    /// A batch that `first` will begin, in the given memory.
    fn empty(first: Queued<'_>, items: Vec<Item>, payload: Vec<u8>) -> Self {
        Self {
            forces_gzip: false,
            items,
            payload,
            removed_bytes: 0,
            earliest: first.ticket,
            first_timestamp: first.timestamp,
            max_timestamp: first.timestamp,
            is_closed: false,
        }
    }

    #[inline(always)]
    fn push(&mut self, Queued { ticket, target, timestamp, body, .. }: Queued<'_>) {
        const ATTRIBUTES: u8 = 0;

        self.max_timestamp = self.max_timestamp.max(timestamp);
        self.earliest = self.earliest.min(ticket);

        let timestamp_delta = timestamp - self.first_timestamp;
        let offset_delta = self.items.len() as i64;
        let length = size_of_val(&ATTRIBUTES)
            + varint::length(timestamp_delta)
            + varint::length(offset_delta)
            + body.len();

        let out = &mut self.payload;
        varint::push(out, length as i64);
        out.push(ATTRIBUTES);
        varint::push(out, timestamp_delta);
        varint::push(out, offset_delta);
        let start = out.len() as u32;
        out.extend_from_slice(body);

        self.items.push(Item { ticket, target, timestamp, body: start..out.len() as u32 });
    }

    /// Removes the records that nobody waits for. The others are copied only once half of the memory is
    /// unused.
    fn retain(&mut self, interest: Interest<'_>) {
        if self.earliest >= interest.bound {
            return;
        }

        self.items.retain(|item| {
            let is_kept = interest.includes(item.ticket);
            if !is_kept {
                self.removed_bytes += item.body.len();
            }
            is_kept
        });

        if self.removed_bytes > self.payload.len() / 2 {
            self.encode_again();
        }
    }

    /// Gives the remaining records consecutive offsets, and frees the memory of the removed ones.
    fn encode_again(&mut self) {
        let Some(first) = self.records().next() else { return };

        let items = Vec::with_capacity(self.items.len());
        let payload = Vec::with_capacity(self.bytes());
        let mut whole = Self::empty(first, items, payload);
        for record in self.records() {
            whole.push(record);
        }

        *self = Self { forces_gzip: self.forces_gzip, is_closed: self.is_closed, ..whole };
    }

    pub(super) fn closed(self) -> Self {
        Self { is_closed: true, ..self }
    }

    /// Whether the first record is a dead letter or a retry.
    pub(super) fn is_letter(&self) -> bool {
        matches!(self.items[0].target, Target::Letter(_))
    }

    /// The next form to try for a single record that is too large: first gzip, and then an abridged letter.
    pub(super) fn smaller(&self) -> Option<Self> {
        if !self.forces_gzip {
            return Some(Self { forces_gzip: true, ..self.clone() });
        }

        let record = self.records().next()?;
        if !self.is_letter() {
            return None;
        }
        let body = record.abridged()?;

        let mut smaller = Self { items: Vec::new(), payload: Vec::new(), removed_bytes: 0, ..*self };
        smaller.push(Queued { body: &body, ..record });
        Some(smaller)
    }

    /// The codec of this batch in a producer whose codec is `configured`.
    pub(super) fn codec(&self, configured: Compression) -> Compression {
        if self.forces_gzip { Compression::Gzip } else { configured }
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Queued<'_>> {
        self.items.iter().map(|&Item { ticket, target, timestamp, ref body }| {
            let body = &self.payload[body.start as usize..body.end as usize];
            Queued { ticket, target, timestamp, body }
        })
    }

    /// The tickets of the records, in the order of their offsets.
    pub fn tickets(&self) -> impl ExactSizeIterator<Item = Ticket> {
        self.items.iter().map(|item| item.ticket)
    }

    /// Those of the [`tickets`](Self::tickets) that precede `bound`. A batch without any is not read.
    pub fn tickets_before(&self, bound: Ticket) -> impl Iterator<Item = Ticket> {
        let items = if self.earliest < bound { &self.items[..] } else { &[] };
        items.iter().map(|item| item.ticket).filter(move |ticket| *ticket < bound)
    }

    /// The size of the records before compression.
    pub fn bytes(&self) -> usize {
        self.payload.len() - self.removed_bytes
    }

    /// Whether a record would lose headers in a format before magic 2.
    pub fn has_headers(&self) -> bool {
        self.records().any(|record| record.without_headers().is_none())
    }

    /// A copy whose records lack the headers of these names, for a format that has no headers.
    pub fn omitting_headers(&self, names: &[String]) -> Self {
        let mut copy = Self { items: Vec::new(), payload: Vec::new(), removed_bytes: 0, ..*self };
        for record in self.records() {
            copy.push(Queued { body: &record.body_omitting(names), ..record });
        }
        copy
    }

    /// Encodes the batch for a Produce request of `version`. Returns `None` if that version's format cannot
    /// hold it.
    pub fn encode(
        &self,
        version: i16,
        codec: Compression,
        sequence: Option<Sequence>,
        in_transaction: bool,
    ) -> Option<RecordSet> {
        let magic = magic_of(version);
        let codec = match codec {
            Compression::Zstd if version < WITH_ZSTD => Compression::Gzip,
            // These brokers expect an incorrect frame checksum (KAFKA-3160).
            Compression::Lz4 if magic == 0 => Compression::Gzip,
            codec => codec,
        };

        if magic < 2 {
            // These formats have neither sequences nor headers.
            if sequence.is_some() {
                return None;
            }
            let records: Vec<_> = self.records().map(Queued::without_headers).collect::<Option<_>>()?;
            let set = legacy_set(magic, codec, &records).ok()?;
            return Some(RecordSet { head: Vec::new(), body: Some(set.into()) });
        }

        // A batch that compression does not shrink is sent as it is.
        let compressed = compress(codec, &self.payload).filter(|compressed| compressed.len() < self.bytes());
        let mut attributes = if compressed.is_some() { codec.attribute() } else { 0 };
        if in_transaction {
            attributes |= TRANSACTIONAL;
        }

        let count = self.items.len() as i32;
        let header = BatchHeader {
            base_offset: 0,
            attributes,
            last_offset_delta: count - 1,
            timestamps: (self.first_timestamp, self.max_timestamp),
            sequence: sequence.unwrap_or(Sequence::NONE),
            count,
        };
        let head = header.encode(compressed.as_ref().unwrap_or(&self.payload)).ok()?;

        Some(RecordSet { head, body: compressed })
    }
}

/// Records in order, cut into batches.
#[derive(Default)]
pub(super) struct Batches {
    pub(super) queue: VecDeque<Batch>,
    /// The size of the batch that was last taken.
    last_bytes: usize,
    /// A stored batch, whose memory the next one may use.
    pub(super) spare: Option<Batch>,
}

impl Batches {
    /// Appends a record. A batch holds `limit` bytes, or one larger record.
    #[inline(always)]
    pub(super) fn push(&mut self, record: Queued<'_>, limit: usize) {
        let fits = |batch: &Batch| batch.bytes() + MAX_FRAMING_BYTES + record.body.len() <= limit;
        if !self.queue.back().is_some_and(|last| fits(last) && !last.is_closed) {
            self.begin(record, limit);
        }

        if let Some(last) = self.queue.back_mut() {
            last.push(record);
        }
    }

    /// Takes the first batch for sending.
    pub(super) fn pop(&mut self) -> Option<Batch> {
        let mut batch = self.queue.pop_front()?;
        if batch.removed_bytes > 0 {
            batch.encode_again();
        }

        self.last_bytes = batch.bytes();
        batch.payload.shrink_to(2 * batch.payload.len());
        batch.items.shrink_to(2 * batch.items.len());
        Some(batch)
    }

    /// Appends an empty batch for the record `first`.
    #[inline(never)]
    fn begin(&mut self, first: Queued<'_>, limit: usize) {
        // A batch is expected to resemble its predecessor. It gets more room than that, because growing it
        // would copy its records again.
        let record_bytes = MAX_FRAMING_BYTES + first.body.len();
        let previous_bytes = self.queue.back().map_or(self.last_bytes, Batch::bytes);
        let capacity = (2 * previous_bytes).min(limit).max(record_bytes);

        let spare = self.spare.take().filter(|spare| spare.payload.capacity() >= capacity);
        let batch = match spare {
            Some(Batch { mut items, mut payload, .. }) => {
                items.clear();
                payload.clear();
                Batch::empty(first, items, payload)
            }
            None => {
                let items = Vec::with_capacity(capacity / record_bytes * 5 / 4);
                Batch::empty(first, items, Vec::with_capacity(capacity))
            }
        };
        self.queue.push_back(batch);
    }

    /// Removes the records, and passes each to `put` with the emptied queue.
    pub(super) fn rebuild(&mut self, mut put: impl FnMut(&mut Self, Queued<'_>)) {
        for batch in std::mem::take(&mut self.queue) {
            for record in batch.records() {
                put(self, record);
            }
        }
    }

    /// Keeps only the records that their senders still wait for.
    pub(super) fn retain(&mut self, interest: Interest<'_>) {
        self.queue.retain_mut(|batch| {
            batch.retain(interest);
            !batch.items.is_empty()
        });
    }
}
