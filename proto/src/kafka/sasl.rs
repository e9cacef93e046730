//! SaslHandshake 0 and 1, SaslAuthenticate 0 and 1: the SASL exchange before all other requests.
//!
//! After handshake 0 (Kafka 0.10), tokens are sent with only an int32 size prefix. After handshake 1 (Kafka
//! 1.0), each token is a [`SaslAuthenticateRequest`], and the broker gives a reason when authentication
//! fails.

use super::error_code::ErrorCode;
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::wire::{Reader, WireError, Writer};
use bytes::Bytes;
use std::fmt;
use std::sync::Arc;

/// The first version of SaslAuthenticate with a session lifetime.
const SESSION_LIFETIME_FROM: i16 = 1;

/// Selects the SASL mechanism.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SaslHandshakeRequest {
    /// `PLAIN`, `SCRAM-SHA-256`, `SCRAM-SHA-512` and the like (Kafka property `sasl.mechanism`).
    pub mechanism: Arc<str>,
}

/// Whether the broker accepts the mechanism.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SaslHandshakeResponse {
    /// 33 for a mechanism that the listener does not offer, 34 on a listener without SASL.
    pub error: ErrorCode,
    /// The mechanisms that the listener offers.
    pub mechanisms: Vec<Arc<str>>,
}

/// One client step of the SASL exchange. `Debug` omits the token.
#[derive(Clone, PartialEq, Eq)]
pub struct SaslAuthenticateRequest {
    /// The client's token of this step.
    pub auth_bytes: Bytes,
}

/// The broker's response to one step of the SASL exchange.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SaslAuthenticateResponse {
    /// The error code: 58 for invalid credentials.
    pub error: ErrorCode,
    /// The broker's error message.
    pub error_message: Option<Arc<str>>,
    /// The broker's token of this step.
    pub auth_bytes: Bytes,
    /// From version 1: the milliseconds until the client must reauthenticate (KIP-368); 0 for never.
    pub session_lifetime_ms: i64,
}

impl fmt::Debug for SaslAuthenticateRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SaslAuthenticateRequest").finish_non_exhaustive()
    }
}

impl fmt::Debug for SaslAuthenticateResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SaslAuthenticateResponse")
            .field("error", &self.error)
            .field("error_message", &self.error_message)
            .field("session_lifetime_ms", &self.session_lifetime_ms)
            .finish_non_exhaustive()
    }
}

impl Request for SaslHandshakeRequest {
    const API: ApiKey = ApiKey::SaslHandshake;
    const NAME: &'static str = "SaslHandshakeRequest";
    const VERSIONS: VersionRange = VersionRange::new(0, 1);
    type Response = SaslHandshakeResponse;

    fn encode(&self, _version: i16, out: &mut Writer) {
        out.string("SaslHandshakeRequest.mechanism", &self.mechanism);
    }
}

impl Response for SaslHandshakeResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        SaslHandshakeRequest::VERSIONS.check("SaslHandshakeResponse", version)?;
        let mut reader = Reader::new(body);

        let error = reader.i16("SaslHandshakeResponse.error_code")?.into();
        let mechanisms = reader.string_array("SaslHandshakeResponse.mechanisms")?;
        Ok(Self { error, mechanisms })
    }
}

impl Request for SaslAuthenticateRequest {
    const API: ApiKey = ApiKey::SaslAuthenticate;
    const NAME: &'static str = "SaslAuthenticateRequest";
    const VERSIONS: VersionRange = VersionRange::new(0, 1);
    type Response = SaslAuthenticateResponse;

    fn encode(&self, _version: i16, out: &mut Writer) {
        out.nullable_bytes("SaslAuthenticateRequest.auth_bytes", Some(&self.auth_bytes));
    }
}

impl Response for SaslAuthenticateResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        SaslAuthenticateRequest::VERSIONS.check("SaslAuthenticateResponse", version)?;
        let mut reader = Reader::new(body);

        Ok(Self {
            error: reader.i16("SaslAuthenticateResponse.error_code")?.into(),
            error_message: reader.nullable_string("SaslAuthenticateResponse.error_message")?,
            auth_bytes: reader.bytes("SaslAuthenticateResponse.auth_bytes")?,
            session_lifetime_ms: match version {
                SESSION_LIFETIME_FROM.. => reader.i64("SaslAuthenticateResponse.session_lifetime_ms")?,
                _ => 0,
            },
        })
    }
}
