//! LeaveGroup 0 to 2: removes a dynamic member from a classic group.

use super::error_code::ErrorCode;
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::wire::{Reader, WireError, Writer};
use bytes::Bytes;
use std::sync::Arc;

/// The first version with a throttle time.
const THROTTLE_TIME_FROM: i16 = 1;

/// Leaves a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaveGroupRequest {
    /// Kafka property `group.id`.
    pub group: Arc<str>,
    /// The member id that the group coordinator assigned.
    pub member: Arc<str>,
}

/// The outcome of leaving a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaveGroupResponse {
    /// How long to wait before the next request, in ms; 0 below version 1.
    pub(crate) throttle_ms: i32,
    /// The error code: 25 if the member was already removed.
    pub error: ErrorCode,
}

impl Request for LeaveGroupRequest {
    const API: ApiKey = ApiKey::LeaveGroup;
    const NAME: &'static str = "LeaveGroupRequest";
    const VERSIONS: VersionRange = VersionRange::new(0, 2);
    type Response = LeaveGroupResponse;

    fn encode(&self, _version: i16, out: &mut Writer) {
        out.string("LeaveGroupRequest.group_id", &self.group);
        out.string("LeaveGroupRequest.member_id", &self.member);
    }
}

impl Response for LeaveGroupResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        LeaveGroupRequest::VERSIONS.check("LeaveGroupResponse", version)?;
        let mut reader = Reader::new(body);

        Ok(Self {
            throttle_ms: if version >= THROTTLE_TIME_FROM {
                reader.i32("LeaveGroupResponse.throttle_time_ms")?
            } else {
                0
            },
            error: reader.i16("LeaveGroupResponse.error_code")?.into(),
        })
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}
