//! The checksum that Kafka's old tools use to compare records.

use super::TimestampType;
use super::layout::LOG_APPEND;
use crate::kafka::wire::NULL_LENGTH;

/// The CRC-32 of a record encoded as an uncompressed message of magic 0, or of magic 1 if it has a timestamp.
/// Kafka's `ChecksumMessageFormatter` prints this value for any stored format. Headers are not included.
///
/// `timestamp` is -1 if the producer set none, and is ignored with [`TimestampType::None`].
pub fn message_checksum(
    timestamp_type: TimestampType,
    timestamp: i64,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
) -> u32 {
    let magic_and_attributes = match timestamp_type {
        TimestampType::None => [0, 0],
        TimestampType::Create => [1, 0],
        TimestampType::LogAppend => [1, LOG_APPEND as u8],
    };

    let mut crc = crc32fast::Hasher::new();
    crc.update(&magic_and_attributes);
    if timestamp_type != TimestampType::None {
        crc.update(&timestamp.to_be_bytes());
    }
    for bytes in [key, value] {
        let length = bytes.map_or(NULL_LENGTH, |bytes| i32::try_from(bytes.len()).unwrap_or(i32::MAX));
        crc.update(&length.to_be_bytes());
        crc.update(bytes.unwrap_or_default());
    }
    crc.finalize()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::records::{NewRecord, write_messages};

    /// A message's checksum follows its offset and size.
    #[test]
    fn the_checksum_matches_the_encoded_message() {
        for (key, value) in [(Some(&b"k"[..]), None), (None, Some(&b""[..])), (Some(b""), Some(b"value"))] {
            let record = NewRecord { key, value, timestamp: 1_500_000_000_000, ..NewRecord::default() };
            for (magic, kind) in [(0, TimestampType::None), (1, TimestampType::Create)] {
                let message = write_messages(magic, &[record]).unwrap();
                let stored = u32::from_be_bytes(message[12..16].try_into().unwrap());
                assert_eq!(message_checksum(kind, record.timestamp, key, value), stored, "magic {magic}");
            }
        }
    }
}
