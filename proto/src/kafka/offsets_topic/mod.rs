//! The records of `__consumer_offsets`, where brokers keep the offsets and the groups that they coordinate.
//!
//! ```
//! use bytes::Bytes;
//! use kafka_troupe_proto::kafka::offsets_topic::{OffsetsRecord, RecordValue, decode};
//!
//! let key = b"\0\x01\0\x05group\0\x06orders\0\0\0\x02";
//! let value = b"\0\x03\0\0\0\0\0\0\0\x37\0\0\0\x07\0\0\0\0\x01\xa2\x29\x5c\xaa\x2f";
//! match decode(Some(key), Some(Bytes::from_static(value))) {
//!     OffsetsRecord::Offset { group, partition, value: RecordValue::Read(committed) } => {
//!         assert_eq!((&*group, partition.to_string()), ("group", "orders-2".to_owned()));
//!         assert_eq!((committed.offset, committed.leader_epoch), (55, Some(7)));
//!     }
//!     other => panic!("{other:?}"),
//! }
//! ```
//!
//! # Decoding rules
//! - Decoding never fails: unknown or corrupt records are returned with their bytes, because an upgraded
//!   broker may write new versions while a reader is running.
//! - The key version identifies the record type. Key versions 3 and later (Kafka 4.0: KIP-848, share and
//!   streams groups) are [`OffsetsRecord::Unknown`].
//! - Bytes after the last known field are ignored, as in Kafka's readers.
//! - A record without a value ([`RecordValue::Tombstone`]) deletes a group, or deletes or expires an offset.
//! - The topic is internal, so a topic filter matches it only with `exclude.internal.topics=false`.

mod assignment;
mod committed_offset;
mod group_metadata;
#[cfg(test)]
mod tests;
mod text;

pub use assignment::ConsumerAssignment;
pub use committed_offset::CommittedOffset;
pub use group_metadata::{GroupMember, GroupMetadata};
pub use text::OffsetsFormatter;

use super::wire::{Reader, WireError};
use crate::TopicPartition;
use crate::java::{java_hash, java_index};
use bytes::Bytes;
use std::num::NonZeroU32;
use std::sync::Arc;

/// The name of the offsets topic.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

// The versions of a key, which identify the type of its record.
const OLD_OFFSET_KEY: i16 = 0;
const OFFSET_KEY: i16 = 1;
const GROUP_KEY: i16 = 2;

/// A decoded record of the offsets topic.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum OffsetsRecord {
    /// The offset of a group in a partition: keys of version 0 (written by 0.8.2) and 1 (since 0.9).
    Offset {
        /// The group's name.
        group: Arc<str>,
        /// The partition that the offset belongs to.
        partition: TopicPartition,
        /// The offset.
        value: RecordValue<CommittedOffset>,
    },
    /// A group of Kafka's own protocol: keys of version 2, since 0.9.
    Group {
        /// The group's name.
        group: Arc<str>,
        /// The group's state.
        value: RecordValue<GroupMetadata>,
    },
    /// A record with an unknown key version. The value is not decoded.
    Unknown {
        /// Version of the key, its first two bytes.
        version: i16,
        /// The whole key.
        key: Bytes,
        /// The raw value; `None` for a tombstone.
        value: Option<Bytes>,
    },
    /// A record with a malformed or missing key.
    Damaged {
        /// The whole key.
        key: Option<Bytes>,
        /// The raw value; `None` for a tombstone.
        value: Option<Bytes>,
        /// What is wrong with the key.
        error: WireError,
    },
}

/// The value of a record whose key is understood.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum RecordValue<T> {
    /// A decoded value.
    Read(T),
    /// A null value: the offset or group was deleted or has expired.
    Tombstone,
    /// A value with an unknown version.
    Unknown {
        /// Version of the value, its first two bytes.
        version: i16,
        /// The whole value.
        bytes: Bytes,
    },
    /// A malformed value.
    Damaged {
        /// The whole value.
        bytes: Bytes,
        /// The decoding error.
        error: WireError,
    },
}

impl<T> RecordValue<T> {
    /// Returns the decoded value, if there is one.
    #[cfg(test)]
    fn read(&self) -> Option<&T> {
        match self {
            Self::Read(value) => Some(value),
            Self::Tombstone | Self::Unknown { .. } | Self::Damaged { .. } => None,
        }
    }
}

/// Decodes a record's key and value. Unknown or malformed data is returned as raw bytes; see
/// [`OffsetsRecord`].
pub fn decode(key: Option<&[u8]>, value: Option<Bytes>) -> OffsetsRecord {
    read_record(key, value.clone()).unwrap_or_else(|error| OffsetsRecord::Damaged {
        key: key.map(Bytes::copy_from_slice),
        value,
        error,
    })
}

/// Decodes a record. Fails only if the key is missing or malformed.
fn read_record(key: Option<&[u8]>, value: Option<Bytes>) -> Result<OffsetsRecord, WireError> {
    let key = key.ok_or(WireError::null("OffsetsRecord.key", 0))?;
    let mut reader = Reader::new(key);

    Ok(match reader.i16("OffsetsRecord.key.version")? {
        OLD_OFFSET_KEY | OFFSET_KEY => {
            let group = reader.string("OffsetCommitKey.group")?;
            let topic = reader.string("OffsetCommitKey.topic")?;
            let partition = TopicPartition::new(topic, reader.i32("OffsetCommitKey.partition")?);
            OffsetsRecord::Offset { group, partition, value: read_value(value, CommittedOffset::decode) }
        }
        GROUP_KEY => {
            let group = reader.string("GroupMetadataKey.group")?;
            OffsetsRecord::Group { group, value: read_value(value, GroupMetadata::decode) }
        }
        version => OffsetsRecord::Unknown { version, key: Bytes::copy_from_slice(key), value },
    })
}

/// Decodes a value with `read`, which returns `None` for an unknown version.
fn read_value<T>(
    value: Option<Bytes>,
    read: impl Fn(i16, Reader) -> Result<Option<T>, WireError>,
) -> RecordValue<T> {
    let Some(bytes) = value else { return RecordValue::Tombstone };

    let mut reader = Reader::new(bytes.clone());
    let version = match reader.i16("OffsetsRecord.value.version") {
        Ok(version) => version,
        Err(error) => return RecordValue::Damaged { bytes, error },
    };

    match read(version, reader) {
        Ok(Some(value)) => RecordValue::Read(value),
        Ok(None) => RecordValue::Unknown { version, bytes },
        Err(error) => RecordValue::Damaged { bytes, error },
    }
}

/// The partition of the offsets topic that stores a group's records. Its leader is the group coordinator.
///
/// `partitions` is the topic's actual partition count; `offsets.topic.num.partitions` (default 50) applies
/// only at creation. Like Kafka since 0.8.2, this takes the [`java_index`] of the name's [`java_hash`].
pub fn partition_for_group(group: &str, partitions: NonZeroU32) -> i32 {
    // The index is at most `i32::MAX`, so the cast is lossless.
    java_index(java_hash(group), partitions) as i32
}
