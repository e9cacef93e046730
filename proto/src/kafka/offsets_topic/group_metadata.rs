use crate::kafka::wire::{Reader, WireError};
use bytes::Bytes;
use std::sync::Arc;

// The first version with each field.
const REBALANCE_TIMEOUT_FROM: i16 = 1;
const STATE_TIMESTAMP_FROM: i16 = 2;
const INSTANCE_FROM: i16 = 3;

const LATEST_VERSION: i16 = 4;
const FLEXIBLE_FROM: i16 = 4;

/// The fewest bytes of a member, in any version.
const MIN_MEMBER_BYTES: usize = 15;

/// A group of Kafka's own protocol, written whenever all members have their assignment.
///
/// | value version | written by Kafka |
/// |---|---|
/// | 0 | 0.9 |
/// | 1 | since 0.10.1 |
/// | 2 | since 2.1 |
/// | 3 | since 2.3, and still by 4.4.0 |
/// | 4 | none up to 4.4.0; brokers read it since 3.5 |
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupMetadata {
    /// The schema version of the record's value.
    pub version: i16,
    /// `consumer` for consumers; empty for a group that only stores offsets.
    pub protocol_type: Arc<str>,
    /// The group generation, which increases with each rebalance.
    pub generation: i32,
    /// The group's assignor; `None` for an empty group.
    pub protocol: Option<Arc<str>>,
    /// The member that computes the assignment; `None` for an empty group.
    pub leader: Option<Arc<str>>,
    /// The time of the last state change, in milliseconds since 1970; since version 2.
    pub state_timestamp: Option<i64>,
    /// The group's members.
    pub members: Vec<GroupMember>,
}

/// A member of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupMember {
    /// The member id that the group coordinator assigned.
    pub member_id: Arc<str>,
    /// Kafka property `group.instance.id` of a static member (KIP-345); since version 3.
    pub instance_id: Option<Arc<str>>,
    /// Kafka property `client.id`.
    pub client_id: Arc<str>,
    /// The client's address, as `/host`.
    pub client_host: Arc<str>,
    /// The member's rebalance timeout in milliseconds; since version 1.
    pub rebalance_timeout_ms: Option<i32>,
    /// Kafka property `session.timeout.ms`, in milliseconds.
    pub session_timeout_ms: i32,
    /// The member's subscription, in the format of the group's protocol type.
    pub subscription: Bytes,
    /// The member's assignment, in the format of the group's protocol type. For consumers, decode it with
    /// [`ConsumerAssignment::decode`](super::ConsumerAssignment::decode).
    pub assignment: Bytes,
}

impl GroupMetadata {
    /// Decodes the fields after the version. Returns `None` for an unknown version.
    pub(super) fn decode(version: i16, reader: Reader) -> Result<Option<Self>, WireError> {
        if !(0..=LATEST_VERSION).contains(&version) {
            return Ok(None);
        }
        let mut reader = reader.flexible(version >= FLEXIBLE_FROM);

        let protocol_type = reader.string("GroupMetadataValue.protocol_type")?;
        let generation = reader.i32("GroupMetadataValue.generation")?;
        let protocol = reader.nullable_string("GroupMetadataValue.protocol")?;
        let leader = reader.nullable_string("GroupMetadataValue.leader")?;
        let state_timestamp = if version >= STATE_TIMESTAMP_FROM {
            reader.i64("GroupMetadataValue.current_state_timestamp")?
        } else {
            -1
        };
        let members = read_members(version, &mut reader)?;
        reader.tagged_fields("GroupMetadataValue.tagged_fields")?;

        let state_timestamp = (state_timestamp != -1).then_some(state_timestamp);
        Ok(Some(Self { version, protocol_type, generation, protocol, leader, state_timestamp, members }))
    }
}

/// Reads the members into a vector that is allocated once, because growing it would hold two copies. A member
/// takes at least 15 bytes on the wire, so this uses at most 10 bytes per input byte.
fn read_members(version: i16, reader: &mut Reader) -> Result<Vec<GroupMember>, WireError> {
    let what = "GroupMetadataValue.members";
    let at = reader.position();
    let count = reader.array_len(what, MIN_MEMBER_BYTES)?.ok_or(WireError::null(what, at))?;

    let mut members = Vec::with_capacity(count);
    for _ in 0..count {
        members.push(read_member(version, reader)?);
    }
    Ok(members)
}

fn read_member(version: i16, reader: &mut Reader) -> Result<GroupMember, WireError> {
    let member_id = reader.string("GroupMetadataValue.members.member_id")?;
    let instance_id = match version {
        INSTANCE_FROM.. => reader.nullable_string("GroupMetadataValue.members.group_instance_id")?,
        _ => None,
    };
    let client_id = reader.string("GroupMetadataValue.members.client_id")?;
    let client_host = reader.string("GroupMetadataValue.members.client_host")?;
    let rebalance_timeout_ms = match version {
        REBALANCE_TIMEOUT_FROM.. => Some(reader.i32("GroupMetadataValue.members.rebalance_timeout")?),
        _ => None,
    };

    let member = GroupMember {
        member_id,
        instance_id,
        client_id,
        client_host,
        rebalance_timeout_ms,
        session_timeout_ms: reader.i32("GroupMetadataValue.members.session_timeout")?,
        subscription: reader.bytes("GroupMetadataValue.members.subscription")?,
        assignment: reader.bytes("GroupMetadataValue.members.assignment")?,
    };
    reader.tagged_fields("GroupMetadataValue.members.tagged_fields")?;
    Ok(member)
}
