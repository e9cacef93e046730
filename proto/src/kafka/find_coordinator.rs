//! FindCoordinator 0 to 2: the broker that coordinates a group or a producer's transactions.

use super::error_code::ErrorCode;
use super::frame::{ApiKey, Extended, Request, Response, VersionRange};
use super::wire::{Reader, WireError, Writer};
use bytes::Bytes;
use std::sync::Arc;

/// Requests a group's coordinator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FindCoordinatorRequest {
    /// Kafka property `group.id`.
    pub group: Arc<str>,
}

/// What a coordinator coordinates. As a request it needs version 1 (Kafka 0.11); [`FindCoordinatorRequest`] finds a
/// group's coordinator on any broker.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
#[doc(hidden)]
pub enum CoordinatorKey {
    /// Kafka property `group.id`.
    Group(Arc<str>),
    /// Kafka property `transactional.id`.
    Transaction(Arc<str>),
}

impl Request for CoordinatorKey {
    const API: ApiKey = ApiKey::FindCoordinator;
    const NAME: &'static str = "FindCoordinatorRequest";
    const VERSIONS: VersionRange = VersionRange::new(1, 1);
    type Response = FindCoordinatorResponse;

    fn encode(&self, _version: i16, out: &mut Writer) {
        let (Self::Group(key) | Self::Transaction(key)) = self;
        out.string("FindCoordinatorRequest.key", key);
        out.i8(matches!(self, Self::Transaction(_)).into());
    }
}

impl Request for Extended<CoordinatorKey> {
    const API: ApiKey = ApiKey::FindCoordinator;
    const NAME: &'static str = CoordinatorKey::NAME;
    const VERSIONS: VersionRange = VersionRange::new(1, 2);
    type Response = FindCoordinatorResponse;

    fn encode(&self, version: i16, out: &mut Writer) {
        self.0.encode(version, out);
    }
}

/// The coordinator. The id, host and port are valid only if there is no error.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct FindCoordinatorResponse {
    /// The error code.
    pub error: ErrorCode,
    /// Broker id.
    pub id: i32,
    /// Host name or address.
    pub host: Arc<str>,
    /// Port.
    pub port: i32,
    /// How long to wait before the next request, in ms; 0 below version 2.
    throttle_ms: i32,
}

impl Request for FindCoordinatorRequest {
    const API: ApiKey = ApiKey::FindCoordinator;
    const NAME: &'static str = "FindCoordinatorRequest";
    const VERSIONS: VersionRange = VersionRange::new(0, 0);
    type Response = FindCoordinatorResponse;

    fn encode(&self, _version: i16, out: &mut Writer) {
        out.string("FindCoordinatorRequest.key", &self.group);
    }
}

impl Response for FindCoordinatorResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        VersionRange::new(0, 2).check("FindCoordinatorResponse", version)?;
        let mut r = Reader::new(body);
        let throttle_ms = if version >= 1 { r.i32("FindCoordinatorResponse.throttle_time_ms")? } else { 0 };
        let error = r.i16("FindCoordinatorResponse.error_code")?.into();
        if version >= 1 {
            r.nullable_string("FindCoordinatorResponse.error_message")?;
        }
        let response = Self {
            error,
            id: r.i32("FindCoordinatorResponse.node_id")?,
            host: r.string("FindCoordinatorResponse.host")?,
            port: r.i32("FindCoordinatorResponse.port")?,
            throttle_ms: if version >= 2 { throttle_ms } else { 0 },
        };
        Ok(response)
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}
