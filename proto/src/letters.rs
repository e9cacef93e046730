//! The two formats of a dead letter: Troupe's envelope, and the headers of Spring Kafka. A record in a retry
//! topic always has Spring Kafka's format.

use bytes::Bytes;
use prost::Message;

use crate::kafka::records::Header;
use crate::producer::letter_fields::{CLASS_HEADER, CLASS_NAME, MESSAGE, is_of_failure};
pub use crate::producer::letter_fields::{RETRY_TOPIC, shortened};
use crate::producer::{Outgoing, is_topic_name};
use crate::schemas::dead_letter::v1::{self, DeadLetter};

/// The header with the group in which the record has failed.
const GROUP: &str = "kafka_dlt-original-consumer-group";
/// The header with the time at which a record in a retry topic is due, for Spring Kafka.
pub const DUE: &str = "retry_topic-backoff-timestamp";
/// The header with the number of the record's next delivery, which is one more than its failed attempts.
const ATTEMPTS: &str = "retry_topic-attempts";

/// How a failed record is stored in a dead-letter topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum LetterFormat {
    /// The value is a Protobuf [`DeadLetter`] that holds the record and its failure. This works with every
    /// broker.
    #[default]
    Envelope,
    /// The record keeps its key, value and headers, and gains the `kafka_dlt-*` headers of Spring Kafka.
    /// Existing deserializers can read it. This needs the message format of Kafka 0.11.
    Spring,
}

/// Where a record was first consumed, before it passed through retry or dead-letter topics.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Origin {
    /// The original topic.
    pub topic: String,
    /// The original partition.
    pub partition: i32,
    /// The original offset.
    pub offset: i64,
    /// The original timestamp in milliseconds since the Unix epoch.
    pub timestamp: Option<i64>,
    /// The attempts that failed before the record reached its current topic.
    pub attempts: u32,
}

/// The origin that a record's headers name, or else the record's own place.
pub fn origin(
    headers: &[Header<'_>],
    topic: &str,
    partition: i32,
    offset: i64,
    timestamp: Option<i64>,
) -> Origin {
    match failure_in(headers) {
        Some(DeadLetter { topic, partition, offset, timestamp, attempts, .. }) => {
            Origin { topic, partition, offset, timestamp, attempts }
        }
        None => Origin { topic: topic.to_owned(), partition, offset, timestamp, attempts: 0 },
    }
}

/// A dead letter of either format.
#[derive(Clone, Debug, PartialEq)]
pub struct StoredLetter {
    pub format: LetterFormat,
    pub letter: DeadLetter,
    /// The value of the header [`RETRY_TOPIC`].
    pub retry_topic: Option<String>,
}

/// Reads a record of a dead-letter or retry topic. Returns `None` if it has neither format.
pub fn read<'a>(
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    timestamp: Option<i64>,
    headers: impl Iterator<Item = Header<'a>>,
) -> Option<StoredLetter> {
    let headers: Vec<_> = headers.collect();
    let retry_topic = last_value(&headers, RETRY_TOPIC).map(text);

    let Some(failure) = failure_in(&headers) else {
        let letter = decode_envelope(value?)?;
        return Some(StoredLetter { format: LetterFormat::Envelope, letter, retry_topic });
    };

    let letter = DeadLetter {
        key: key.map(Bytes::copy_from_slice),
        value: value.map(Bytes::copy_from_slice),
        headers: headers.into_iter().filter(is_original_header).map(owned).collect(),
        given_up_ms: timestamp.unwrap_or_default(),
        ..failure
    };
    Some(StoredLetter { format: LetterFormat::Spring, letter, retry_topic })
}

/// Decodes a value in the format [`LetterFormat::Envelope`].
fn decode_envelope(value: &[u8]) -> Option<DeadLetter> {
    let letter = DeadLetter::decode(value).ok()?;

    // Protobuf decodes many unrelated values without an error.
    let is_plausible = is_topic_name(&letter.topic) && !letter.group.is_empty() && letter.given_up_ms > 0;
    is_plausible.then_some(letter)
}

/// The origin and the failure that the headers of Spring Kafka describe, as a letter without its record.
///
/// Spring Kafka appends some headers with each failure, so the last of a name applies. Its retry topics use
/// `kafka_` instead of `kafka_dlt-`.
fn failure_in(headers: &[Header<'_>]) -> Option<DeadLetter> {
    let prefix = headers.iter().rev().find_map(|header| match header.key {
        b"kafka_dlt-original-topic" => Some("kafka_dlt-"),
        b"kafka_original-topic" => Some("kafka_"),
        _ => None,
    })?;
    let bytes_of = |name: &str| last_value(headers, &format!("{prefix}{name}"));
    let int32_of = |name| bytes_of(name)?.try_into().ok().map(i32::from_be_bytes);
    let int64_of = |name| bytes_of(name)?.try_into().ok().map(i64::from_be_bytes);

    let reasons = ["exception-message", "key-exception-message", "exception-fqcn", "key-exception-fqcn"];
    Some(DeadLetter {
        topic: text(bytes_of("original-topic")?),
        partition: int32_of("original-partition")?,
        offset: int64_of("original-offset")?,
        timestamp: int64_of("original-timestamp").filter(|timestamp| *timestamp >= 0),
        log_append_time: bytes_of("original-timestamp-type") == Some(b"LogAppendTime"),
        reason: reasons.into_iter().find_map(bytes_of).map(text).unwrap_or_default(),
        attempts: failed_attempts(headers),
        group: last_value(headers, GROUP).map(text).unwrap_or_default(),
        ..DeadLetter::default()
    })
}

/// The failed attempts according to the header [`ATTEMPTS`], or 0 without it.
fn failed_attempts(headers: &[Header<'_>]) -> u32 {
    // The number is big-endian and may have any length, because old releases of Spring Kafka write one byte.
    let bytes = last_value(headers, ATTEMPTS).unwrap_or_default();
    let next_delivery = bytes.iter().fold(0, |number, byte| number << 8 | u32::from(*byte));
    next_delivery.saturating_sub(1)
}

/// The value of the last header with this name; `None` if it is missing or null.
fn last_value<'a>(headers: &[Header<'a>], name: &str) -> Option<&'a [u8]> {
    headers.iter().rfind(|header| header.key == name.as_bytes())?.value
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Whether a header belongs to the record itself. The headers of an earlier failure are replaced, so that a
/// record does not grow with each.
fn is_original_header(header: &Header<'_>) -> bool {
    !is_of_failure(header.key)
}

/// The group in which a record of a retry topic has failed, unless that is unknown. Spring Kafka uses another
/// group for each retry topic, so a record may name several. The result is `None` if any of them is among
/// `own_names`.
pub fn group_other_than<'a>(headers: impl Iterator<Item = Header<'a>>, own_names: &[&str]) -> Option<String> {
    let values = headers.filter(|header| header.key == GROUP.as_bytes()).filter_map(|header| header.value);
    let groups: Vec<_> = values.filter(|group| !group.is_empty()).collect();

    let is_own = own_names.iter().any(|name| groups.contains(&name.as_bytes()));
    if is_own {
        return None;
    }
    groups.last().map(|group| text(group))
}

/// Copies a header for an envelope. A key that is not UTF-8 is also kept unchanged in `raw_key`.
pub fn owned(header: Header<'_>) -> v1::Header {
    let is_utf8 = str::from_utf8(header.key).is_ok();
    let raw_key = if is_utf8 { Bytes::new() } else { Bytes::copy_from_slice(header.key) };
    let value = header.value.map(Bytes::copy_from_slice);
    v1::Header { key: header.name().into_owned(), value, raw_key }
}

/// The reverse of [`owned`].
fn borrowed(header: &v1::Header) -> Header<'_> {
    let key = if header.raw_key.is_empty() { header.key.as_bytes() } else { &header.raw_key[..] };
    Header { key, value: header.value.as_deref() }
}

/// Borrows a header for [`read`].
pub fn header<'a>(key: &'a [u8], value: Option<&'a [u8]>) -> Header<'a> {
    Header { key, value }
}

/// The letter's record as it was first produced, addressed to `topic`.
pub fn original<'a>(letter: &'a DeadLetter, topic: &'a str) -> Outgoing<'a> {
    let headers = letter.headers.iter().map(borrowed).filter(is_original_header);
    Outgoing::to(topic).key(letter.key.as_ref()).value(letter.value.as_ref()).all_headers(headers)
}

/// The letter in the format [`LetterFormat::Spring`], addressed to `topic`.
pub fn with_origin<'a>(letter: &'a DeadLetter, topic: &'a str) -> Outgoing<'a> {
    let timestamp_type = match letter.timestamp {
        None => "NoTimestampType",
        Some(_) if letter.log_append_time => "LogAppendTime",
        Some(_) => "CreateTime",
    };

    original(letter, topic)
        .partition_modulo(letter.partition)
        .header("kafka_dlt-original-topic", &letter.topic)
        .header("kafka_dlt-original-partition", letter.partition.to_be_bytes())
        .header("kafka_dlt-original-offset", letter.offset.to_be_bytes())
        .header("kafka_dlt-original-timestamp", letter.timestamp.unwrap_or(-1).to_be_bytes())
        .header("kafka_dlt-original-timestamp-type", timestamp_type)
        .header(GROUP, &letter.group)
        .header(MESSAGE, &letter.reason)
        // A Spring listener fails if a header that it names is missing.
        .header(CLASS_HEADER, CLASS_NAME)
        .header("kafka_dlt-exception-stacktrace", "")
        .header(ATTEMPTS, letter.attempts.saturating_add(1).to_be_bytes())
}
