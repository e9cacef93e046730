//! DescribeGroups 0 to 4: the state and members of classic Kafka groups, from their group coordinator.
//!
//! | version | adds |
//! |---|---|
//! | 1, 3 | throttle time; authorized operations, which are not asked for |
//! | 4 | `group.instance.id` |
//!
//! A group of the new protocol (KIP-848) is `Dead` here: see [`super::consumer_group_describe`].

use super::error_code::ErrorCode;
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::wire::{Reader, WireError, Writer};
use bytes::Bytes;
use std::sync::Arc;

// The first version with each field.
const THROTTLE_TIME_FROM: i16 = 1;
const AUTHORIZED_OPERATIONS_FROM: i16 = 3;
const INSTANCE_FROM: i16 = 4;

// The fewest bytes of an element of each array.
const MIN_GROUP_BYTES: usize = 14;
const MIN_MEMBER_BYTES: usize = 14;

/// Requests the descriptions of groups.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DescribeGroupsRequest {
    /// The group ids.
    pub groups: Vec<Arc<str>>,
}

/// The descriptions of the requested groups.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DescribeGroupsResponse {
    /// How long to wait before the next request, in ms; 0 below version 1.
    pub(crate) throttle_ms: i32,
    /// One entry per name.
    pub groups: Vec<DescribedGroup>,
}

/// One group.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DescribedGroup {
    /// The group's error code.
    pub error: ErrorCode,
    /// The group id.
    pub group: Arc<str>,
    /// `Stable`, `PreparingRebalance`, `CompletingRebalance` (`AwaitingSync` below 1.1), `Empty`; `Dead` for
    /// a group that does not exist.
    pub state: Arc<str>,
    /// `consumer`, or empty if the group only stores offsets.
    pub protocol_type: Arc<str>,
    /// The assignor that all members share.
    pub protocol: Arc<str>,
    /// The members; empty unless the group is stable or rebalancing.
    pub members: Vec<DescribedMember>,
}

/// One member of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DescribedMember {
    /// The member id that the group coordinator assigned.
    pub member: Arc<str>,
    /// From version 4: Kafka property `group.instance.id`, if set.
    pub instance: Option<Arc<str>>,
    /// Kafka property `client.id`.
    pub client_id: Arc<str>,
    /// The client's address, as `/host`.
    pub client_host: Arc<str>,
    /// The member's subscription, in the format of the protocol type.
    pub metadata: Bytes,
    /// The member's assignment, in the format of the protocol type.
    pub assignment: Bytes,
}

impl Request for DescribeGroupsRequest {
    const API: ApiKey = ApiKey::DescribeGroups;
    const NAME: &'static str = "DescribeGroupsRequest";
    const VERSIONS: VersionRange = VersionRange::new(0, 4);
    type Response = DescribeGroupsResponse;

    fn encode(&self, version: i16, out: &mut Writer) {
        out.array("DescribeGroupsRequest.groups", &self.groups, |out, group| {
            out.string("DescribeGroupsRequest.groups", group);
        });
        if version >= AUTHORIZED_OPERATIONS_FROM {
            out.bool(false); // include_authorized_operations
        }
    }
}

impl Response for DescribeGroupsResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        DescribeGroupsRequest::VERSIONS.check("DescribeGroupsResponse", version)?;
        let mut reader = Reader::new(body);

        Ok(Self {
            throttle_ms: if version >= THROTTLE_TIME_FROM {
                reader.i32("DescribeGroupsResponse.throttle_time_ms")?
            } else {
                0
            },
            groups: reader.array("DescribeGroupsResponse.groups", MIN_GROUP_BYTES, |reader| {
                read_group(version, reader)
            })?,
        })
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}

fn read_group(version: i16, reader: &mut Reader) -> Result<DescribedGroup, WireError> {
    let group = DescribedGroup {
        error: reader.i16("DescribeGroupsResponse.groups.error_code")?.into(),
        group: reader.string("DescribeGroupsResponse.groups.group_id")?,
        state: reader.string("DescribeGroupsResponse.groups.group_state")?,
        protocol_type: reader.string("DescribeGroupsResponse.groups.protocol_type")?,
        protocol: reader.string("DescribeGroupsResponse.groups.protocol_data")?,
        members: reader.array("DescribeGroupsResponse.groups.members", MIN_MEMBER_BYTES, |reader| {
            read_member(version, reader)
        })?,
    };
    if version >= AUTHORIZED_OPERATIONS_FROM {
        reader.i32("DescribeGroupsResponse.groups.authorized_operations")?;
    }
    Ok(group)
}

fn read_member(version: i16, reader: &mut Reader) -> Result<DescribedMember, WireError> {
    Ok(DescribedMember {
        member: reader.string("DescribeGroupsResponse.groups.members.member_id")?,
        instance: match version {
            INSTANCE_FROM.. => {
                reader.nullable_string("DescribeGroupsResponse.groups.members.group_instance_id")?
            }
            _ => None,
        },
        client_id: reader.string("DescribeGroupsResponse.groups.members.client_id")?,
        client_host: reader.string("DescribeGroupsResponse.groups.members.client_host")?,
        metadata: reader.bytes("DescribeGroupsResponse.groups.members.member_metadata")?,
        assignment: reader.bytes("DescribeGroupsResponse.groups.members.member_assignment")?,
    })
}
