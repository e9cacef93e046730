//! SyncGroup 0 to 3: distributes the assignment of a classic group. The response arrives when the leader has
//! sent it.

use super::error_code::ErrorCode;
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::wire::{Reader, WireError, Writer};
use bytes::Bytes;
use std::sync::Arc;

// The first version with each field.
const THROTTLE_TIME_FROM: i16 = 1;
const INSTANCE_FROM: i16 = 3;

/// Requests this member's assignment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncGroupRequest {
    /// Kafka property `group.id`.
    pub group: Arc<str>,
    /// The generation that the member joined.
    pub generation: i32,
    /// The member id that the group coordinator assigned.
    pub member: Arc<str>,
    /// From version 3: Kafka property `group.instance.id`, if set.
    pub instance: Option<Arc<str>>,
    /// Member ids with their encoded assignments; empty unless this member is the leader.
    pub assignments: Vec<(Arc<str>, Bytes)>,
}

/// This member's assignment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncGroupResponse {
    /// How long to wait before the next request, in ms; 0 below version 1.
    pub(crate) throttle_ms: i32,
    /// The error code.
    pub error: ErrorCode,
    /// The encoded assignment; empty on error, or if the leader omitted this member.
    pub assignment: Bytes,
}

impl Request for SyncGroupRequest {
    const API: ApiKey = ApiKey::SyncGroup;
    const NAME: &'static str = "SyncGroupRequest";
    const VERSIONS: VersionRange = VersionRange::new(0, 3);
    type Response = SyncGroupResponse;

    fn encode(&self, version: i16, out: &mut Writer) {
        out.string("SyncGroupRequest.group_id", &self.group);
        out.i32(self.generation);
        out.string("SyncGroupRequest.member_id", &self.member);
        if version >= INSTANCE_FROM {
            out.nullable_string("SyncGroupRequest.group_instance_id", self.instance.as_deref());
        }

        out.array("SyncGroupRequest.assignments", &self.assignments, |out, (member, assignment)| {
            out.string("SyncGroupRequest.assignments.member_id", member);
            out.nullable_bytes("SyncGroupRequest.assignments.assignment", Some(assignment));
        });
    }
}

impl Response for SyncGroupResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        SyncGroupRequest::VERSIONS.check("SyncGroupResponse", version)?;
        let mut reader = Reader::new(body);

        Ok(Self {
            throttle_ms: if version >= THROTTLE_TIME_FROM {
                reader.i32("SyncGroupResponse.throttle_time_ms")?
            } else {
                0
            },
            error: reader.i16("SyncGroupResponse.error_code")?.into(),
            assignment: reader.nullable_bytes("SyncGroupResponse.assignment")?.unwrap_or_default(),
        })
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}
