//! Kafka's `LoggingMessageFormatter`.

use kafka_troupe::Record;
use tracing::info;

use super::default;
use super::layout::{Layout, timestamp};
use crate::consume::decoder::Undecoded;

/// Prints like the default formatter, and also logs timestamp, key and value at info level.
pub fn write(layout: &Layout, record: &Record, out: &mut Vec<u8>) -> Result<(), Undecoded> {
    default::write(layout, record, out)?;

    let text = |bytes: Option<&[u8]>| String::from_utf8_lossy(bytes.unwrap_or(b"null")).into_owned();
    let timestamp = timestamp(record).map(|timestamp| timestamp + ", ").unwrap_or_default();
    info!("{timestamp}key:{}, value:{}", text(record.key()), text(record.value()));
    Ok(())
}
