//! The letters that brokers write for a share group (KIP-1191).
//!
//! Such a letter names its record in text headers. It has the record's key and value only if the group has
//! `errors.deadletterqueue.copy.record.enable=true`, and never the record's own headers.

use kafka_troupe::{DeadLetter, LetterFormat, Record};
use kafka_troupe_proto::letters::StoredLetter;

const PREFIX: &str = "__dlq.errors.";

/// Reads a broker's letter. `LetterFormat` lists only the formats that members can write, so the result has
/// the most similar one, Spring's.
pub fn read(record: &Record) -> Option<StoredLetter> {
    let letter = DeadLetter {
        topic: header(record, "topic")?,
        partition: header(record, "partition")?.parse().ok()?,
        offset: header(record, "offset")?.parse().ok()?,
        group: header(record, "group")?,
        attempts: header(record, "delivery.count").and_then(|count| count.parse().ok()).unwrap_or(0),
        reason: header(record, "message").unwrap_or_default(),
        given_up_ms: record.timestamp().unwrap_or_default(),
        key: record.key().map(|key| key.to_vec().into()),
        value: record.value_bytes(),
        ..DeadLetter::default()
    };

    Some(StoredLetter { format: LetterFormat::Spring, letter, retry_topic: None })
}

/// Whether a broker has written the record. A member's letter about such a record has further headers.
pub fn is_letter(record: &Record) -> bool {
    record.headers().all(|header| header.key.starts_with(PREFIX.as_bytes())) && read(record).is_some()
}

/// Whether the record is a broker's letter that has only the position of its record. Redriving it would write
/// an empty one.
pub fn lacks_record(record: &Record) -> bool {
    record.key().is_none() && record.value().is_none() && is_letter(record)
}

/// The text of the header `__dlq.errors.NAME`.
fn header(record: &Record, name: &str) -> Option<String> {
    let key = format!("{PREFIX}{name}");
    let header = record.headers().find(|header| header.key == key.as_bytes())?;

    Some(String::from_utf8_lossy(header.value?).into_owned())
}
