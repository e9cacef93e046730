//! DeleteGroups 0 and 1 (Kafka 1.1 and later): deletes empty groups and their offsets at the group
//! coordinator.

use super::error_code::ErrorCode;
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::wire::{Reader, WireError, Writer};
use bytes::Bytes;
use std::sync::Arc;

/// The fewest bytes of an element of the array in a response.
const MIN_RESULT_BYTES: usize = 4;

/// Names the groups to delete.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeleteGroupsRequest {
    /// The group ids.
    pub groups: Vec<Arc<str>>,
}

/// The result for each group.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeleteGroupsResponse {
    /// How long to wait before the next request, in ms.
    pub(crate) throttle_ms: i32,
    /// Group ids and error codes: 68 if the group has members, 69 if it does not exist.
    pub results: Vec<(Arc<str>, ErrorCode)>,
}

impl Request for DeleteGroupsRequest {
    const API: ApiKey = ApiKey::DeleteGroups;
    const NAME: &'static str = "DeleteGroupsRequest";
    const VERSIONS: VersionRange = VersionRange::new(0, 1);
    type Response = DeleteGroupsResponse;

    fn encode(&self, _version: i16, out: &mut Writer) {
        out.array("DeleteGroupsRequest.groups_names", &self.groups, |out, group| {
            out.string("DeleteGroupsRequest.groups_names", group);
        });
    }
}

impl Response for DeleteGroupsResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        DeleteGroupsRequest::VERSIONS.check("DeleteGroupsResponse", version)?;
        let mut reader = Reader::new(body);

        let throttle_ms = reader.i32("DeleteGroupsResponse.throttle_time_ms")?;
        let results = reader.array("DeleteGroupsResponse.results", MIN_RESULT_BYTES, |reader| {
            let group = reader.string("DeleteGroupsResponse.results.group_id")?;
            let error = reader.i16("DeleteGroupsResponse.results.error_code")?.into();
            Ok((group, error))
        })?;

        Ok(Self { throttle_ms, results })
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}
