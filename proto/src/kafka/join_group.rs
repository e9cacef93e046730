//! JoinGroup 0 to 9: joins a classic group. The response arrives when all members have joined.
//!
//! | version | adds |
//! |---|---|
//! | 1, 2 | rebalance timeout; throttle time |
//! | 4 | error 79, which returns the member id for a second request |
//! | 5, 6 | `group.instance.id`; the flexible form |
//! | 7, 8 | the protocol type in the response; the reason |
//! | 9 | a restarted static leader learns that it leads, and skips the assignment |

use super::consumer_protocol::PROTOCOL_TYPE;
use super::error_code::ErrorCode;
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::wire::{Reader, WireError, Writer};
use bytes::Bytes;
use std::sync::Arc;

// The first version with each field.
const THROTTLE_TIME_FROM: i16 = 2;
const PROTOCOL_TYPE_FROM: i16 = 7;
const REASON_FROM: i16 = 8;

/// The fewest bytes of an element of the array in a response.
const MIN_MEMBER_BYTES: usize = 4;

/// Joins or rejoins a group with the protocol type `consumer`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinGroupRequest {
    /// Kafka property `group.id`.
    pub group: Arc<str>,
    /// Kafka property `session.timeout.ms`.
    pub session_timeout_ms: i32,
    /// From version 1: how long the coordinator waits for this member to rejoin. Version 0 uses the session
    /// timeout.
    pub rebalance_timeout_ms: i32,
    /// The member id; empty for a new member.
    pub member: Arc<str>,
    /// From version 5: Kafka property `group.instance.id`, if set.
    pub instance: Option<Arc<str>>,
    /// Assignor names in order of preference, each with its encoded subscription.
    pub protocols: Vec<(Arc<str>, Bytes)>,
    /// From version 8: why the member joins, for the broker's log.
    pub reason: Option<Arc<str>>,
}

/// The new generation of the group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinGroupResponse {
    /// How long to wait before the next request, in ms; 0 below version 2.
    pub(crate) throttle_ms: i32,
    /// The error code. With code 79, `member` is the id to join with.
    pub error: ErrorCode,
    /// The new generation.
    pub generation: i32,
    /// From version 7: the group's protocol type.
    pub(crate) protocol_type: Option<Arc<str>>,
    /// The assignor that the coordinator selected; empty on error.
    pub protocol: Arc<str>,
    /// The leader's member id.
    pub leader: Arc<str>,
    /// From version 9: the current assignment stands, so the leader must send none.
    pub skip_assignment: bool,
    /// The member id that the group coordinator assigned.
    pub member: Arc<str>,
    /// All members of the group; empty unless this member is the leader.
    pub members: Vec<JoinedMember>,
}

/// One member, as the leader sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinedMember {
    /// The member id that the group coordinator assigned.
    pub member: Arc<str>,
    /// From version 5: Kafka property `group.instance.id`, if set.
    pub instance: Option<Arc<str>>,
    /// The member's encoded subscription for the selected assignor.
    pub metadata: Bytes,
}

impl JoinGroupRequest {
    /// The first version with a rebalance timeout (Kafka 0.10.1).
    pub(crate) const REBALANCE_TIMEOUT_FROM: i16 = 1;
    /// The first version with static membership (Kafka 2.3). Earlier versions omit the instance id.
    pub(crate) const INSTANCE_FROM: i16 = 5;
    /// The first version that informs a restarted static leader of its role (Kafka 3.2).
    pub(crate) const SKIP_ASSIGNMENT_FROM: i16 = 9;
}

impl Request for JoinGroupRequest {
    const API: ApiKey = ApiKey::JoinGroup;
    const NAME: &'static str = "JoinGroupRequest";
    const VERSIONS: VersionRange = VersionRange::new(0, 9);
    const FLEXIBLE_FROM: i16 = 6;
    type Response = JoinGroupResponse;

    fn encode(&self, version: i16, out: &mut Writer) {
        out.string("JoinGroupRequest.group_id", &self.group);
        out.i32(self.session_timeout_ms);
        if version >= Self::REBALANCE_TIMEOUT_FROM {
            out.i32(self.rebalance_timeout_ms);
        }
        out.string("JoinGroupRequest.member_id", &self.member);
        if version >= Self::INSTANCE_FROM {
            out.nullable_string("JoinGroupRequest.group_instance_id", self.instance.as_deref());
        }

        out.string("JoinGroupRequest.protocol_type", PROTOCOL_TYPE);
        out.array("JoinGroupRequest.protocols", &self.protocols, |out, (name, metadata)| {
            out.string("JoinGroupRequest.protocols.name", name);
            out.nullable_bytes("JoinGroupRequest.protocols.metadata", Some(metadata));
            out.no_tagged_fields();
        });

        if version >= REASON_FROM {
            out.nullable_string("JoinGroupRequest.reason", self.reason.as_deref());
        }
        out.no_tagged_fields();
    }
}

impl Response for JoinGroupResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        JoinGroupRequest::VERSIONS.check("JoinGroupResponse", version)?;
        let mut reader = Reader::new(body).flexible(version >= JoinGroupRequest::FLEXIBLE_FROM);
        reader.tagged_fields("JoinGroupResponse.header")?;

        let response = Self {
            throttle_ms: if version >= THROTTLE_TIME_FROM {
                reader.i32("JoinGroupResponse.throttle_time_ms")?
            } else {
                0
            },
            error: reader.i16("JoinGroupResponse.error_code")?.into(),
            generation: reader.i32("JoinGroupResponse.generation_id")?,
            protocol_type: match version {
                PROTOCOL_TYPE_FROM.. => reader.nullable_string("JoinGroupResponse.protocol_type")?,
                _ => None,
            },
            protocol: reader.nullable_string("JoinGroupResponse.protocol_name")?.unwrap_or_default(),
            leader: reader.string("JoinGroupResponse.leader")?,
            skip_assignment: match version {
                JoinGroupRequest::SKIP_ASSIGNMENT_FROM.. => {
                    reader.bool("JoinGroupResponse.skip_assignment")?
                }
                _ => false,
            },
            member: reader.string("JoinGroupResponse.member_id")?,
            members: reader.array("JoinGroupResponse.members", MIN_MEMBER_BYTES, |reader| {
                read_member(version, reader)
            })?,
        };
        reader.tagged_fields("JoinGroupResponse")?;
        Ok(response)
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}

fn read_member(version: i16, reader: &mut Reader) -> Result<JoinedMember, WireError> {
    let member = JoinedMember {
        member: reader.string("JoinGroupResponse.members.member_id")?,
        instance: match version {
            JoinGroupRequest::INSTANCE_FROM.. => {
                reader.nullable_string("JoinGroupResponse.members.group_instance_id")?
            }
            _ => None,
        },
        metadata: reader.bytes("JoinGroupResponse.members.metadata")?,
    };
    reader.tagged_fields("JoinGroupResponse.members")?;
    Ok(member)
}
