//! The two formats of a dead letter. A record in a retry topic has the second.

use bytes::Bytes;
use prost::Message;

use crate::kafka::records::Header;
use crate::producer::letter_fields::{CLASS_HEADER, CLASS_NAME, MESSAGE, is_of_failure};
pub use crate::producer::letter_fields::{RETRY_TOPIC, shortened};
use crate::producer::{Outgoing, is_topic_name};
use crate::schemas::dead_letter::v1::{self, DeadLetter};

/// The group in which the record has failed.
const GROUP: &str = "kafka_dlt-original-consumer-group";
/// The time at which a record in a retry topic is due, for Spring Kafka.
pub const DUE: &str = "retry_topic-backoff-timestamp";
/// The number of the record's next delivery, so one more than its failed attempts.
const ATTEMPTS: &str = "retry_topic-attempts";

/// How a failed record is stored in a dead-letter topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum LetterFormat {
    /// The value is a Protobuf [`DeadLetter`] that holds the record and its failure. This works with every broker.
    #[default]
    Envelope,
    /// The record keeps its key, value and headers, and gains the `kafka_dlt-*` headers of Spring Kafka. Existing
    /// deserializers can read it. This needs the message format of Kafka 0.11.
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
    let retry_topic = last(&headers, RETRY_TOPIC).map(text);
    let Some(failure) = failure_in(&headers) else {
        // Protobuf decodes many unrelated values without an error
        let is_plausible =
            |it: &DeadLetter| is_topic_name(&it.topic) && !it.group.is_empty() && it.given_up_ms > 0;
        let letter = DeadLetter::decode(value?).ok().filter(is_plausible)?;
        return Some(StoredLetter { format: LetterFormat::Envelope, letter, retry_topic });
    };
    let letter = DeadLetter {
        key: key.map(Bytes::copy_from_slice),
        value: value.map(Bytes::copy_from_slice),
        headers: headers.into_iter().filter(is_own).map(owned).collect(),
        given_up_ms: timestamp.unwrap_or_default(),
        ..failure
    };
    Some(StoredLetter { format: LetterFormat::Spring, letter, retry_topic })
}

/// Spring Kafka appends some headers with each failure, so the last of a name applies. Its retry topics use `kafka_`
/// instead of `kafka_dlt-`.
fn failure_in(headers: &[Header<'_>]) -> Option<DeadLetter> {
    let prefix = headers.iter().rev().find_map(|it| match it.key {
        b"kafka_dlt-original-topic" => Some("kafka_dlt-"),
        b"kafka_original-topic" => Some("kafka_"),
        _ => None,
    })?;
    let get = |name: &str| last(headers, &format!("{prefix}{name}"));
    let long = |name| get(name)?.try_into().ok().map(i64::from_be_bytes);
    let reasons = ["exception-message", "key-exception-message", "exception-fqcn", "key-exception-fqcn"];
    // old releases wrote one byte
    let next =
        last(headers, ATTEMPTS).unwrap_or_default().iter().fold(0, |all, it| all << 8 | u32::from(*it));
    Some(DeadLetter {
        topic: text(get("original-topic")?),
        partition: i32::from_be_bytes(get("original-partition")?.try_into().ok()?),
        offset: long("original-offset")?,
        timestamp: long("original-timestamp").filter(|it| *it >= 0),
        log_append_time: get("original-timestamp-type") == Some(b"LogAppendTime"),
        reason: reasons.into_iter().find_map(get).map(text).unwrap_or_default(),
        attempts: next.saturating_sub(1),
        group: last(headers, GROUP).map(text).unwrap_or_default(),
        ..DeadLetter::default()
    })
}

fn last<'a>(headers: &[Header<'a>], name: &str) -> Option<&'a [u8]> {
    headers.iter().rfind(|it| it.key == name.as_bytes())?.value
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// The headers of an earlier failure are replaced, so that a record does not grow with each.
fn is_own(header: &Header<'_>) -> bool {
    !is_of_failure(header.key)
}

/// The group in which a record of a retry topic has failed, unless that is `own` or unknown. Spring Kafka names another
/// group with each of its retry topics, and any of them counts.
pub fn other_group<'a>(headers: impl Iterator<Item = Header<'a>>, own: &str) -> Option<String> {
    group_other_than(headers, &[own])
}

/// Like [`other_group`], for a group that has had several names.
#[doc(hidden)]
pub fn group_other_than<'a>(headers: impl Iterator<Item = Header<'a>>, own_names: &[&str]) -> Option<String> {
    let values = headers.filter(|header| header.key == GROUP.as_bytes()).filter_map(|header| header.value);
    let groups: Vec<_> = values.filter(|group| !group.is_empty()).collect();

    let is_own = own_names.iter().any(|name| groups.contains(&name.as_bytes()));
    if is_own {
        return None;
    }
    groups.last().map(|group| text(group))
}

/// Copies a header for an envelope.
pub fn owned(header: Header<'_>) -> v1::Header {
    let raw = str::from_utf8(header.key).is_err().then(|| Bytes::copy_from_slice(header.key));
    let value = header.value.map(Bytes::copy_from_slice);
    v1::Header { key: header.name().into_owned(), value, raw_key: raw.unwrap_or_default() }
}

/// Borrows a header for [`read`].
pub fn header<'a>(key: &'a [u8], value: Option<&'a [u8]>) -> Header<'a> {
    Header { key, value }
}

/// The letter's record as it was first produced, addressed to `topic`.
pub fn original<'a>(letter: &'a DeadLetter, topic: &'a str) -> Outgoing<'a> {
    let key = |it: &'a v1::Header| if it.raw_key.is_empty() { it.key.as_bytes() } else { &it.raw_key[..] };
    let headers = letter.headers.iter().map(|it| header(key(it), it.value.as_deref()));
    Outgoing::to(topic).key(letter.key.as_ref()).value(letter.value.as_ref()).headers(headers.filter(is_own))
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
        // a Spring listener fails if a header that it names is missing
        .header(CLASS_HEADER, CLASS_NAME)
        .header("kafka_dlt-exception-stacktrace", "")
        .header(ATTEMPTS, letter.attempts.saturating_add(1).to_be_bytes())
}
