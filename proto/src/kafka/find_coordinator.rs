//! FindCoordinator 0 to 2: the broker that coordinates a group or a producer's transactions.

use super::error_code::ErrorCode;
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::wire::{Reader, WireError, Writer};
use bytes::Bytes;
use std::sync::Arc;

// The first version with each field.
const THROTTLE_TIME_FROM: i16 = 1;
const ERROR_MESSAGE_FROM: i16 = 1;

/// The first version in which the client must wait for the throttle time. Before it, the broker has already
/// delayed its response by that time (KIP-219).
const CLIENT_THROTTLES_FROM: i16 = 2;

// The values of the field `key_type`.
const GROUP_KEY_TYPE: i8 = 0;
const TRANSACTION_KEY_TYPE: i8 = 1;

/// Requests a group's coordinator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FindCoordinatorRequest {
    /// Kafka property `group.id`.
    pub group: Arc<str>,
}

/// The group or the transactional id whose coordinator is wanted. As a request it needs version 1 (Kafka
/// 0.11); [`FindCoordinatorRequest`] finds a group's coordinator on any broker.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum CoordinatorKey {
    /// Kafka property `group.id`.
    Group(Arc<str>),
    /// Kafka property `transactional.id`.
    Transaction(Arc<str>),
}

impl Request for CoordinatorKey {
    const API: ApiKey = ApiKey::FindCoordinator;
    const NAME: &'static str = "FindCoordinatorRequest";
    const VERSIONS: VersionRange = VersionRange::new(1, 2);
    type Response = FindCoordinatorResponse;

    fn encode(&self, _version: i16, out: &mut Writer) {
        let (key, key_type) = match self {
            Self::Group(key) => (key, GROUP_KEY_TYPE),
            Self::Transaction(key) => (key, TRANSACTION_KEY_TYPE),
        };
        out.string("FindCoordinatorRequest.key", key);
        out.i8(key_type);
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
        let mut reader = Reader::new(body);

        let throttle_ms = if version >= THROTTLE_TIME_FROM {
            reader.i32("FindCoordinatorResponse.throttle_time_ms")?
        } else {
            0
        };
        let error = reader.i16("FindCoordinatorResponse.error_code")?.into();
        if version >= ERROR_MESSAGE_FROM {
            reader.nullable_string("FindCoordinatorResponse.error_message")?;
        }

        Ok(Self {
            error,
            id: reader.i32("FindCoordinatorResponse.node_id")?,
            host: reader.string("FindCoordinatorResponse.host")?,
            port: reader.i32("FindCoordinatorResponse.port")?,
            throttle_ms: if version >= CLIENT_THROTTLES_FROM { throttle_ms } else { 0 },
        })
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}
