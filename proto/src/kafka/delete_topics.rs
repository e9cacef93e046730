//! DeleteTopics 0 to 3 (Kafka 0.10.1 and later): deletes a topic at the controller.

use std::sync::Arc;

use bytes::Bytes;

use super::error_code::ErrorCode;
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::wire::{Reader, WireError, Writer};

/// The first version with a throttle time.
const THROTTLE_TIME_FROM: i16 = 1;

/// The fewest bytes of an element of the array in a response.
const MIN_RESULT_BYTES: usize = 4;

/// Deletes one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteTopicsRequest {
    /// The topic's name.
    pub topic: Arc<str>,
    /// How long the controller may wait for the deletion, in ms.
    pub timeout_ms: i32,
}

/// The result for each topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteTopicsResponse {
    /// How long to wait before the next request, in ms; 0 in version 0.
    pub(crate) throttle_ms: i32,
    /// The error codes.
    pub results: Vec<ErrorCode>,
}

impl Request for DeleteTopicsRequest {
    const API: ApiKey = ApiKey::DeleteTopics;
    const NAME: &'static str = "DeleteTopicsRequest";
    const VERSIONS: VersionRange = VersionRange::new(0, 3);
    type Response = DeleteTopicsResponse;

    fn encode(&self, _: i16, out: &mut Writer) {
        out.array("DeleteTopicsRequest.topic_names", &[&self.topic], |out, name| {
            out.string("DeleteTopicsRequest.topic_names", name);
        });
        out.i32(self.timeout_ms);
    }
}

impl Response for DeleteTopicsResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        DeleteTopicsRequest::VERSIONS.check("DeleteTopicsResponse", version)?;
        let mut reader = Reader::new(body);

        let throttle_ms = if version >= THROTTLE_TIME_FROM {
            reader.i32("DeleteTopicsResponse.throttle_time_ms")?
        } else {
            0
        };
        let results = reader.array("DeleteTopicsResponse.responses", MIN_RESULT_BYTES, |reader| {
            reader.string("DeleteTopicsResponse.responses.name")?;
            Ok(reader.i16("DeleteTopicsResponse.responses.error_code")?.into())
        })?;

        Ok(Self { throttle_ms, results })
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}
