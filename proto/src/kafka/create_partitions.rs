//! CreatePartitions 0 and 1 (Kafka 1.0 and later): adds partitions to a topic at the controller.

use std::sync::Arc;

use bytes::Bytes;

use super::error_code::ErrorCode;
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::wire::{Reader, WireError, Writer};

/// The fewest bytes of an element of the array in a response.
const MIN_RESULT_BYTES: usize = 6;

/// Grows one topic. The brokers choose the replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreatePartitionsRequest {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The number of partitions afterwards.
    pub count: i32,
    /// How long the controller may wait for the change, in ms.
    pub timeout_ms: i32,
}

/// The result for each topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreatePartitionsResponse {
    /// How long to wait before the next request, in ms.
    pub(crate) throttle_ms: i32,
    /// Error codes and the broker's messages.
    pub results: Vec<(ErrorCode, Option<Arc<str>>)>,
}

impl Request for CreatePartitionsRequest {
    const API: ApiKey = ApiKey::CreatePartitions;
    const NAME: &'static str = "CreatePartitionsRequest";
    const VERSIONS: VersionRange = VersionRange::new(0, 1);
    type Response = CreatePartitionsResponse;

    fn encode(&self, _: i16, out: &mut Writer) {
        out.array("CreatePartitionsRequest.topics", &[&self.topic], |out, name| {
            out.string("CreatePartitionsRequest.topics.name", name);
            out.i32(self.count);
            out.i32(-1); // assignments: a null array
        });
        out.i32(self.timeout_ms);
        out.bool(false); // validate_only
    }
}

impl Response for CreatePartitionsResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        CreatePartitionsRequest::VERSIONS.check("CreatePartitionsResponse", version)?;
        let mut reader = Reader::new(body);

        let throttle_ms = reader.i32("CreatePartitionsResponse.throttle_time_ms")?;
        let results = reader.array("CreatePartitionsResponse.results", MIN_RESULT_BYTES, |reader| {
            reader.string("CreatePartitionsResponse.results.name")?;
            let error = reader.i16("CreatePartitionsResponse.results.error_code")?.into();
            let message = reader.nullable_string("CreatePartitionsResponse.results.error_message")?;
            Ok((error, message))
        })?;

        Ok(Self { throttle_ms, results })
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}
