//! InitProducerId 0 and 1: requests the id under which brokers recognise a repeated batch. Requires Kafka
//! 0.11.

use super::error_code::ErrorCode;
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::wire::{Reader, WireError, Writer};
use bytes::Bytes;

/// Requests a new producer id from any broker. With a transactional id and its transaction timeout in
/// milliseconds, requests a new epoch from the transaction coordinator, which ends the open transaction
/// first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InitProducerIdRequest(pub Option<(std::sync::Arc<str>, i32)>);

/// A producer id and its epoch, unless `error` is set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InitProducerIdResponse {
    pub(crate) throttle_ms: i32,
    pub error: ErrorCode,
    pub producer_id: i64,
    pub epoch: i16,
}

impl Request for InitProducerIdRequest {
    const API: ApiKey = ApiKey::InitProducerId;
    const NAME: &'static str = "InitProducerIdRequest";
    const VERSIONS: VersionRange = VersionRange::new(0, 1);
    type Response = InitProducerIdResponse;

    fn encode(&self, _version: i16, out: &mut Writer) {
        let (transactional_id, timeout_ms) = match &self.0 {
            Some((id, timeout_ms)) => (Some(&**id), *timeout_ms),
            // Without a transactional id, the broker ignores the timeout.
            None => (None, i32::MAX),
        };
        out.nullable_string("InitProducerIdRequest.transactional_id", transactional_id);
        out.i32(timeout_ms);
    }
}

impl Response for InitProducerIdResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        InitProducerIdRequest::VERSIONS.check("InitProducerIdResponse", version)?;
        let mut reader = Reader::new(body);

        Ok(Self {
            throttle_ms: reader.i32("InitProducerIdResponse.throttle_time_ms")?,
            error: reader.i16("InitProducerIdResponse.error_code")?.into(),
            producer_id: reader.i64("InitProducerIdResponse.producer_id")?,
            epoch: reader.i16("InitProducerIdResponse.producer_epoch")?,
        })
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}
