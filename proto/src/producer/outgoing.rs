//! A record to produce, and the encoding in which it travels from its sender to the producer.

use std::borrow::Cow;

use bytes::{Buf, Bytes};

use super::OutputProblem;
use super::encoders::is_encoded;
use super::letter_fields::{is_by_troupe, is_of_failure};
use crate::kafka::records::Header;
use crate::kafka::wire::varint;

type Field<'a> = Option<Cow<'a, [u8]>>;

/// The longest topic name that any broker accepts.
const LONGEST_NAME: usize = u8::MAX as usize;
/// The size of an encoded record's head, which its topic's name and its body follow. Numbers are
/// little-endian.
///
/// | Bytes | Field |
/// |---|---|
/// | 0 to 3 | the length of the body |
/// | 4 | the length of the topic's name |
/// | 5 | the kind of [`Target`] |
/// | 6 to 9 | the target's number |
/// | 10 to 17 | the timestamp, or [`NO_TIMESTAMP`] |
const HEAD: usize = 18;
const NO_TIMESTAMP: i64 = -1;
/// The length of a null key or value.
const NULL_LENGTH: i64 = -1;
/// What a header adds to a record's size, beside its name and its value.
const HEADER_OVERHEAD: usize = 2;

// The headers by which a reader chooses the schema of a key or a value. The original topic of a dead letter
// selects the registry's context.
const KEY_SCHEMA_ID: &[u8] = b"__key_schema_id";
const VALUE_SCHEMA_ID: &[u8] = b"__value_schema_id";
const ORIGINAL_TOPICS: [&[u8]; 2] = [b"kafka_dlt-original-topic", b"kafka_original-topic"];

// The encoded kinds of `Target`.
const BY_KEY: u8 = 0;
const EXACTLY: u8 = 1;
const MODULO: u8 = 2;
const LETTER: u8 = 3;

/// A key, a value or a header value of an [`Outgoing`] record: borrowed or owned bytes or text, or an
/// `Option` of them.
pub trait IntoField<'a> {
    /// Returns the bytes, or `None` for null.
    fn into_field(self) -> Option<Cow<'a, [u8]>>;
}

impl<'a, T: AsRef<[u8]> + ?Sized> IntoField<'a> for &'a T {
    fn into_field(self) -> Field<'a> {
        Some(self.as_ref().into())
    }
}

impl<'a, T: IntoField<'a>> IntoField<'a> for Option<T> {
    fn into_field(self) -> Field<'a> {
        self?.into_field()
    }
}

impl<'a, const N: usize> IntoField<'a> for [u8; N] {
    fn into_field(self) -> Field<'a> {
        self.to_vec().into_field()
    }
}

impl<'a> IntoField<'a> for Cow<'a, str> {
    fn into_field(self) -> Field<'a> {
        match self {
            Cow::Borrowed(text) => text.into_field(),
            Cow::Owned(text) => text.into_field(),
        }
    }
}

macro_rules! owned_fields {
    ($($owned:ty),+) => { $(
        impl<'a> IntoField<'a> for $owned {
            fn into_field(self) -> Field<'a> {
                Some(Vec::from(self).into())
            }
        }
    )+ };
}

owned_fields!(Vec<u8>, String, Bytes);

/// How a record's partition is chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    ByKey,
    Exactly(i32),
    Modulo(i32),
    /// Like `Modulo`, for a dead letter or a retry.
    Letter(i32),
}

/// A record to write to a topic. Its key and value are null until they are set, so a record with only a key
/// is a tombstone.
///
/// ```
/// # extern crate kafka_troupe_proto as kafka_troupe;
/// use kafka_troupe::producer::Outgoing;
/// let invoice = Outgoing::to("invoices")
///     .key("customer-7")
///     .value(format!("{} EUR", 12))
///     .header("source", "billing");
/// ```
#[derive(Clone, Debug)]
#[must_use = "pass the record to Output::emit, Output::send or Producer::send"]
pub struct Outgoing<'a> {
    topic: Cow<'a, str>,
    target: Target,
    timestamp: Option<i64>,
    key: Field<'a>,
    value: Field<'a>,
    headers: Vec<(Cow<'a, [u8]>, Field<'a>)>,
    /// Whether [`headers`](Self::headers) has copied one by which a reader chooses a schema.
    has_copied_schema: bool,
}

impl<'a> Outgoing<'a> {
    /// Begins a record for `topic`, which must exist.
    #[inline]
    pub fn to(topic: impl Into<Cow<'a, str>>) -> Self {
        Self {
            topic: topic.into(),
            target: Target::ByKey,
            timestamp: None,
            key: None,
            value: None,
            headers: Vec::new(),
            has_copied_schema: false,
        }
    }

    /// Sets the key, from which the property `partitioner` derives the partition. Records without a key are
    /// spread over the available partitions.
    #[inline]
    pub fn key(mut self, key: impl IntoField<'a>) -> Self {
        self.key = key.into_field();
        if self.has_copied_schema {
            remove_copied_schema(&mut self.headers, self.key.as_deref(), KEY_SCHEMA_ID);
        }
        self
    }

    /// Sets the value.
    #[inline]
    pub fn value(mut self, value: impl IntoField<'a>) -> Self {
        self.value = value.into_field();
        if self.has_copied_schema {
            remove_copied_schema(&mut self.headers, self.value.as_deref(), VALUE_SCHEMA_ID);
        }
        self
    }

    /// Appends a header. Names may repeat. Headers need the message format of Kafka 0.11.
    pub fn header(mut self, name: impl Into<Cow<'a, str>>, value: impl IntoField<'a>) -> Self {
        self.add_header(name, value);
        self
    }

    /// Appends the headers of a consumed record, except those with which Troupe has described a failure of
    /// that record in a retry or dead-letter topic. They would give the new record the origin of the old one.
    /// To copy them too, use [`all_headers`](Self::all_headers).
    ///
    /// A key or a value from one of this process's encoders has its own schema id. It therefore loses the
    /// headers by which a reader would choose the input's schema: `__key_schema_id` or `__value_schema_id`,
    /// and the original topic of a dead letter. Data that you forward keeps them.
    pub fn headers(mut self, headers: impl IntoIterator<Item = Header<'a>>) -> Self {
        let start = self.headers.len();
        self = self.headers_without_failure(headers);

        let chooses_schema =
            |name: &[u8]| name == KEY_SCHEMA_ID || name == VALUE_SCHEMA_ID || ORIGINAL_TOPICS.contains(&name);
        if self.headers[start..].iter().any(|(name, _)| chooses_schema(name)) {
            self.has_copied_schema = true;
            remove_copied_schema(&mut self.headers, self.key.as_deref(), KEY_SCHEMA_ID);
            remove_copied_schema(&mut self.headers, self.value.as_deref(), VALUE_SCHEMA_ID);
        }
        self
    }

    /// Appends headers, except those with which Troupe has described a failure.
    pub(super) fn headers_without_failure(mut self, headers: impl IntoIterator<Item = Header<'a>>) -> Self {
        let start = self.headers.len();
        self = self.all_headers(headers);

        let has_failed =
            self.headers[start..].iter().any(|(name, value)| is_by_troupe(name, value.as_deref()));
        if has_failed {
            self.headers.extract_if(start.., |(name, _)| is_of_failure(name)).for_each(drop);
        }
        self
    }

    /// Appends every header of a consumed record, byte for byte. Use it to copy a dead letter or a retry,
    /// which then keeps its origin and its failure. For a handler's output, use [`headers`](Self::headers).
    pub fn all_headers(mut self, headers: impl IntoIterator<Item = Header<'a>>) -> Self {
        for header in headers {
            self.add_raw_header(header.key, header.value);
        }
        self
    }

    /// Sets the timestamp in milliseconds since the Unix epoch. The default, `None`, is the time of writing.
    pub fn timestamp(mut self, millis: impl Into<Option<i64>>) -> Self {
        self.timestamp = millis.into();
        self
    }

    /// Sets the partition, instead of deriving it from the key.
    pub fn partition(mut self, partition: i32) -> Self {
        self.target = Target::Exactly(partition);
        self
    }

    /// Returns the topic's name.
    pub fn topic(&self) -> &str {
        &self.topic
    }
}

#[doc(hidden)]
impl<'a> Outgoing<'a> {
    pub fn add_header(&mut self, name: impl Into<Cow<'a, str>>, value: impl IntoField<'a>) {
        let name = name.into().into_field().unwrap_or_default();
        self.headers.push((name, value.into_field()));
    }

    pub(super) fn add_raw_header(&mut self, name: &'a [u8], value: Option<&'a [u8]>) {
        self.headers.push((name.into(), value.into_field()));
    }

    /// Marks a dead letter or a retry of a record of this partition. If it is too large, it is compressed and
    /// abridged.
    pub fn letter_from(mut self, partition: i32) -> Self {
        self.target = Target::Letter(partition);
        self
    }

    /// Sets the partition to `number` modulo the topic's partition count.
    pub(crate) fn partition_modulo(mut self, number: i32) -> Self {
        self.target = Target::Modulo(number);
        self
    }

    #[inline]
    pub fn has_header(&self, name: &str) -> bool {
        self.headers.iter().any(|(present, _)| present.eq_ignore_ascii_case(name.as_bytes()))
    }

    pub fn header_list(&self) -> impl Iterator<Item = Header<'_>> {
        self.headers.iter().map(|(name, value)| Header { key: name, value: value.as_deref() })
    }

    pub fn is_tombstone(&self) -> bool {
        self.value.is_none()
    }

    /// Whether the record's size would still pass [`check`](Self::check) with this further header.
    pub fn has_room_for_header(&self, name: &str, value: &str, limit: usize) -> bool {
        self.bytes() + HEADER_OVERHEAD + name.len() + value.len() <= limit
    }

    /// The bytes of the key, the value and the headers.
    #[inline]
    fn bytes(&self) -> usize {
        let length = |field: &Field<'_>| field.as_deref().map_or(0, <[u8]>::len);
        let headers = self.headers.iter().map(|(name, value)| HEADER_OVERHEAD + name.len() + length(value));
        length(&self.key) + length(&self.value) + headers.sum::<usize>()
    }

    /// The most bytes that [`encode`](Self::encode) appends.
    #[inline]
    pub fn encoded_limit(&self) -> usize {
        const LONGEST_VARINT: usize = 5;

        // The lengths of the key and the value, the number of headers, and two lengths for each header.
        let varints = 3 + 2 * self.headers.len();
        HEAD + self.topic.len() + self.bytes() + LONGEST_VARINT * varints
    }

    /// Refuses a record that no broker would accept, or whose key, value and headers exceed `limit` bytes.
    #[inline]
    pub fn check(&self, limit: usize) -> Result<(), OutputProblem> {
        let bytes = self.bytes();
        if bytes > limit {
            return Err(OutputProblem::AboveLimit { bytes, limit });
        }

        let why = if !is_topic_name(&self.topic) {
            TOPIC_NAME_RULE
        } else if matches!(self.target, Target::Exactly(..0)) {
            "the partition is negative; set none to derive it from the key"
        } else if self.timestamp.is_some_and(i64::is_negative) {
            "the timestamp is negative; set none to use the time of writing"
        } else {
            return Ok(());
        };
        Err(OutputProblem::Invalid { why })
    }

    /// Appends a record that has passed [`check`](Self::check), for
    /// [`Producer::push`](super::Producer::push).
    #[inline]
    pub fn encode(&self, out: &mut Vec<u8>) {
        let (kind, number) = match self.target {
            Target::ByKey => (BY_KEY, 0),
            Target::Exactly(partition) => (EXACTLY, partition),
            Target::Modulo(number) => (MODULO, number),
            Target::Letter(number) => (LETTER, number),
        };

        let start = out.len();
        out.extend_from_slice(&[0; HEAD]);
        let head = &mut out[start..start + HEAD];
        head[4] = self.topic.len() as u8;
        head[5] = kind;
        head[6..10].copy_from_slice(&number.to_le_bytes());
        head[10..].copy_from_slice(&self.timestamp.unwrap_or(NO_TIMESTAMP).to_le_bytes());

        out.extend_from_slice(self.topic.as_bytes());
        let body_start = out.len();
        self.encode_body(out);

        let body_length = (out.len() - body_start) as u32;
        out[start..start + 4].copy_from_slice(&body_length.to_le_bytes());
    }

    #[inline(always)]
    pub(super) fn encode_body(&self, out: &mut Vec<u8>) {
        put_field(out, self.key.as_deref());
        put_field(out, self.value.as_deref());
        varint::push(out, self.headers.len() as i64);
        for (name, value) in &self.headers {
            put_field(out, Some(name));
            put_field(out, value.as_deref());
        }
    }
}

/// If a key or a value is the output of an encoder, removes the headers that would give it another schema.
#[inline(never)]
fn remove_copied_schema(
    headers: &mut Vec<(Cow<'_, [u8]>, Field<'_>)>,
    data: Option<&[u8]>,
    id_header: &[u8],
) {
    if data.is_some_and(is_encoded) {
        headers.retain(|(name, _)| **name != *id_header && !ORIGINAL_TOPICS.contains(&&**name));
    }
}

/// What [`is_topic_name`] requires, for error messages.
pub const TOPIC_NAME_RULE: &str =
    "a topic's name must have 1 to 249 ASCII letters, digits, dots, underscores or hyphens";

/// Whether a broker could have a topic of this name.
#[inline]
pub fn is_topic_name(name: &str) -> bool {
    // This runs for every record, and a table needs no branch per byte.
    static IS_LEGAL: [bool; 256] = {
        let mut table = [false; 256];
        let mut byte = 0_u8;
        while byte.is_ascii() {
            table[byte as usize] = byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
            byte += 1;
        }
        table
    };

    (1..=LONGEST_NAME).contains(&name.len())
        && name.bytes().fold(true, |all, byte| all & IS_LEGAL[usize::from(byte)])
}

#[inline]
fn put_field(out: &mut Vec<u8>, field: Option<&[u8]>) {
    varint::push(out, field.map_or(NULL_LENGTH, |bytes| bytes.len() as i64));
    out.extend_from_slice(field.unwrap_or_default());
}

/// Splits what several calls of [`Outgoing::encode`] have appended into the bytes of each record.
pub fn encoded_records(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let from_record = bytes;
        Encoded::take(&mut bytes)?;
        Some(&from_record[..from_record.len() - bytes.len()])
    })
}

/// A record as [`Outgoing::encode`] wrote it.
pub(super) struct Encoded<'a> {
    pub(super) topic: &'a [u8],
    pub(super) target: Target,
    pub(super) timestamp: Option<i64>,
    /// The key, the value and the headers, as in a record of magic 2.
    pub(super) body: &'a [u8],
}

impl<'a> Encoded<'a> {
    /// Removes the first record from `bytes`.
    #[inline(always)]
    pub(super) fn take(bytes: &mut &'a [u8]) -> Option<Self> {
        let mut head = bytes.split_off(..HEAD)?;
        let body_length = head.get_u32_le() as usize;
        let topic_length = usize::from(head.get_u8());
        let kind = head.get_u8();
        let number = head.get_i32_le();
        let timestamp = head.get_i64_le();

        let target = match kind {
            BY_KEY => Target::ByKey,
            EXACTLY => Target::Exactly(number),
            MODULO => Target::Modulo(number),
            _ => Target::Letter(number),
        };
        let timestamp = (timestamp >= 0).then_some(timestamp);

        let topic = bytes.split_off(..topic_length)?;
        let body = bytes.split_off(..body_length)?;
        Some(Self { topic, target, timestamp, body })
    }
}
