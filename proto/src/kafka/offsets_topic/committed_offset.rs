use crate::kafka::metadata::NO_TOPIC_ID;
use crate::kafka::wire::{Reader, WireError, WireProblem};
use std::sync::Arc;

const LATEST_VERSION: i16 = 4;
const FLEXIBLE_FROM: i16 = 4;
const LEADER_EPOCH_FROM: i16 = 3;
/// The only version with an expiry time.
const EXPIRE_TIMESTAMP_VERSION: i16 = 1;

/// The tag of the field with the topic id.
const TOPIC_ID_TAG: usize = 0;

/// A committed offset.
///
/// | value version | written by Kafka |
/// |---|---|
/// | 0 | 0.8.2 |
/// | 1 | 0.9 to 2.0, and later for an offset with an expiry time |
/// | 2 | 2.1-IV0 |
/// | 3 | since 2.1 |
/// | 4 | 4.4.0, with the topic's id; brokers read it since 3.5 |
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct CommittedOffset {
    /// The schema version of the record's value.
    pub version: i16,
    /// The offset of the next record that the group will read.
    pub offset: i64,
    /// Epoch of the partition's leader at the last record read; since version 3 and KIP-320.
    pub leader_epoch: Option<i32>,
    /// The metadata committed with the offset; usually empty.
    pub metadata: Arc<str>,
    /// The commit time, set by the broker or the request, in milliseconds since 1970.
    pub commit_timestamp: Option<i64>,
    /// The expiry time in milliseconds since 1970, only in version 1. Otherwise the broker's
    /// `offsets.retention.minutes` applies.
    pub expire_timestamp: Option<i64>,
    /// The topic id (KIP-516), optional in version 4. Distinguishes the offsets of a recreated topic.
    pub topic_id: Option<[u8; 16]>,
}

impl CommittedOffset {
    /// Decodes the fields after the version. Returns `None` for an unknown version.
    pub(super) fn decode(version: i16, reader: Reader) -> Result<Option<Self>, WireError> {
        if !(0..=LATEST_VERSION).contains(&version) {
            return Ok(None);
        }
        let mut reader = reader.flexible(version >= FLEXIBLE_FROM);

        let offset = reader.i64("OffsetCommitValue.offset")?;
        let leader_epoch =
            if version >= LEADER_EPOCH_FROM { reader.i32("OffsetCommitValue.leader_epoch")? } else { -1 };
        let metadata = reader.string("OffsetCommitValue.metadata")?;
        let commit_timestamp = reader.i64("OffsetCommitValue.commit_timestamp")?;
        let expire_timestamp = match version {
            EXPIRE_TIMESTAMP_VERSION => reader.i64("OffsetCommitValue.expire_timestamp")?,
            _ => -1,
        };
        let topic_id = read_topic_id(&mut reader)?;

        Ok(Some(Self {
            version,
            offset,
            leader_epoch: (leader_epoch != -1).then_some(leader_epoch),
            metadata,
            commit_timestamp: (commit_timestamp != -1).then_some(commit_timestamp),
            expire_timestamp: (expire_timestamp != -1).then_some(expire_timestamp),
            topic_id,
        }))
    }
}

/// Reads the tagged fields, and returns the topic id among them. An all-zero id is `None`.
fn read_topic_id(reader: &mut Reader) -> Result<Option<[u8; 16]>, WireError> {
    let what = "OffsetCommitValue.topic_id";
    let at = reader.position();
    let Some(field) = reader.tagged_field(what, TOPIC_ID_TAG)? else { return Ok(None) };

    let Ok(id) = <[u8; 16]>::try_from(&field[..]) else {
        return Err(WireError { what, at, problem: WireProblem::Length(field.len() as i64) });
    };
    Ok((id != NO_TOPIC_ID).then_some(id))
}
