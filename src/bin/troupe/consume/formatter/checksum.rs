//! The `ChecksumMessageFormatter` of Kafka 1.1 and earlier.

use kafka_troupe::Record;
use kafka_troupe_proto::kafka::records::message_checksum;

use super::layout::Layout;

/// The `topic` property and the checksum that the record has in message format 0 or 1.
pub fn line(layout: &Layout, record: &Record) -> String {
    let topic = layout.topic.as_ref().map(|topic| format!("{topic}:")).unwrap_or_default();
    let timestamp = record.timestamp().unwrap_or(-1);
    let checksum = message_checksum(record.timestamp_type(), timestamp, record.key(), record.value());
    format!("{topic}checksum:{checksum}")
}
