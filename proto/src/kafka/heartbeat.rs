//! Heartbeat 0 to 3: keeps a member of a classic group alive.

use super::error_code::ErrorCode;
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::wire::{Reader, WireError, Writer};
use bytes::Bytes;
use std::sync::Arc;

// The first version with each field.
const THROTTLE_TIME_FROM: i16 = 1;
const INSTANCE_FROM: i16 = 3;

/// Renews a member's session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeartbeatRequest {
    /// Kafka property `group.id`.
    pub group: Arc<str>,
    /// The generation that the member joined.
    pub generation: i32,
    /// The member id that the group coordinator assigned.
    pub member: Arc<str>,
    /// From version 3: Kafka property `group.instance.id`, if set.
    pub instance: Option<Arc<str>>,
}

/// The outcome of a heartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeartbeatResponse {
    /// How long to wait before the next request, in ms; 0 below version 1.
    pub(crate) throttle_ms: i32,
    /// The error code: 27 if the member must rejoin.
    pub error: ErrorCode,
}

impl Request for HeartbeatRequest {
    const API: ApiKey = ApiKey::Heartbeat;
    const NAME: &'static str = "HeartbeatRequest";
    const VERSIONS: VersionRange = VersionRange::new(0, 3);
    type Response = HeartbeatResponse;

    fn encode(&self, version: i16, out: &mut Writer) {
        out.string("HeartbeatRequest.group_id", &self.group);
        out.i32(self.generation);
        out.string("HeartbeatRequest.member_id", &self.member);
        if version >= INSTANCE_FROM {
            out.nullable_string("HeartbeatRequest.group_instance_id", self.instance.as_deref());
        }
    }
}

impl Response for HeartbeatResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        HeartbeatRequest::VERSIONS.check("HeartbeatResponse", version)?;
        let mut reader = Reader::new(body);

        Ok(Self {
            throttle_ms: if version >= THROTTLE_TIME_FROM {
                reader.i32("HeartbeatResponse.throttle_time_ms")?
            } else {
                0
            },
            error: reader.i16("HeartbeatResponse.error_code")?.into(),
        })
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}
