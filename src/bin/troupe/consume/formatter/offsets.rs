//! Kafka's text formatters for `__consumer_offsets`.

use kafka_troupe::Record;
use kafka_troupe::proto::kafka::offsets_topic::{OFFSETS_TOPIC, OffsetsFormatter, OffsetsRecord, decode};

use super::Formatter;

/// Prints either offset or group records, and ignores the other kind.
pub struct Offsets(pub OffsetsFormatter);

impl Formatter for Offsets {
    fn write(&mut self, record: &Record, out: &mut Vec<u8>) -> Result<(), String> {
        if let Some(line) = self.0.line(&decode(record.key(), record.value_bytes())) {
            out.extend_from_slice(line.as_bytes());
            out.push(b'\n');
        }
        Ok(())
    }
}

/// An offsets formatter that says once why it prints nothing for an ordinary topic.
pub struct Noting<F> {
    formatter: F,
    has_noted: bool,
}

impl<F> Noting<F> {
    pub fn new(formatter: F) -> Self {
        Self { formatter, has_noted: false }
    }
}

impl<F: Formatter> Formatter for Noting<F> {
    fn write(&mut self, record: &Record, out: &mut Vec<u8>) -> Result<(), String> {
        // another topic may hold a copy of the offsets, so the key decides
        if !self.has_noted
            && record.topic() != OFFSETS_TOPIC
            && matches!(
                decode(record.key(), None),
                OffsetsRecord::Unknown { .. } | OffsetsRecord::Damaged { .. }
            )
        {
            self.has_noted = true;
            let (topic, partition, offset) = (record.topic(), record.partition(), record.offset());
            say!(
                "{topic}-{partition} at offset {offset} is not a record of {OFFSETS_TOPIC}, and this formatter prints \
                 no others; omit --formatter to print it"
            );
        }
        self.formatter.write(record, out)
    }

    fn is_json(&self) -> bool {
        self.formatter.is_json()
    }
}
