//! ApiVersions 0 to 3: the API versions that a broker supports.
//!
//! Requires Kafka 0.10. A 0.9 broker sends an error or nothing, and a 0.8 broker closes the connection; use
//! [`ApiVersions::for_0_9`] or [`ApiVersions::for_0_8`] for those.

use super::error_code::ErrorCode;
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::wire::{Reader, WireError, Writer};
use crate::collections::CollectTree;
use bytes::Bytes;
use std::collections::BTreeMap;

// The first version with each field.
const THROTTLE_TIME_FROM: i16 = 1;
const CLIENT_SOFTWARE_FROM: i16 = 3;

/// The fewest bytes of an element of the array in a response.
const MIN_API_BYTES: usize = 6;

/// Requests the version table.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ApiVersionsRequest;

/// Requests the version table, and from version 3 names the client for the broker's metrics and request log
/// (KIP-511).
///
/// Both texts may contain only ASCII letters, digits, `.` and `-`, and must begin and end with a letter or a
/// digit. Brokers refuse others with `InvalidRequest`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NamedApiVersionsRequest {
    /// The name of the client library.
    pub software_name: &'static str,
    /// The version of the client library.
    pub software_version: &'static str,
}

/// The version table and its error code.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ApiVersionsResponse {
    /// The error code. With code 35, the table lists the supported versions.
    pub error: ErrorCode,
    /// The supported versions.
    pub versions: ApiVersions,
    /// How long to wait before the next request, in ms; 0 below version 1.
    throttle_ms: i32,
}

/// The versions that a broker supports, by API key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ApiVersions {
    by_api: BTreeMap<i16, VersionRange>,
}

impl ApiVersions {
    /// The versions of a 0.8.2 broker, which has no ApiVersions API.
    pub fn for_0_8() -> Self {
        [
            (ApiKey::Produce, 0, 0),
            (ApiKey::Fetch, 0, 0),
            (ApiKey::ListOffsets, 0, 0),
            (ApiKey::Metadata, 0, 0),
            (ApiKey::OffsetCommit, 0, 1),
            (ApiKey::OffsetFetch, 0, 1),
            (ApiKey::FindCoordinator, 0, 0),
        ]
        .into_iter()
        .map(|(api, min, max)| (api.code(), VersionRange::new(min, max)))
        .collect()
    }

    /// The versions that Troupe uses with a 0.9 broker: those of 0.8.2, plus the APIs of classic groups.
    ///
    /// OffsetCommit stays at version 1, which already carries the generation and the member id.
    pub fn for_0_9() -> Self {
        let groups = [
            ApiKey::JoinGroup,
            ApiKey::Heartbeat,
            ApiKey::LeaveGroup,
            ApiKey::SyncGroup,
            ApiKey::DescribeGroups,
            ApiKey::ListGroups,
        ];
        let mut versions = Self::for_0_8();
        versions.by_api.extend(groups.map(|api| (api.code(), VersionRange::new(0, 0))));
        versions
    }

    /// The broker's range for `api`, if it knows it.
    pub fn range(&self, api: ApiKey) -> Option<VersionRange> {
        self.by_api.get(&api.code()).copied()
    }

    /// The highest version of `api` that the broker and `ours` share.
    pub(crate) fn choose(&self, api: ApiKey, ours: VersionRange) -> Option<i16> {
        self.range(api)?.highest_common(ours)
    }

    /// The highest version of the request `R` that the broker and this crate share.
    pub fn choose_for<R: Request>(&self) -> Option<i16> {
        self.choose(R::API, R::VERSIONS)
    }
}

impl FromIterator<(i16, VersionRange)> for ApiVersions {
    fn from_iter<I: IntoIterator<Item = (i16, VersionRange)>>(ranges: I) -> Self {
        Self { by_api: ranges.into_iter().collect_tree() }
    }
}

impl Request for ApiVersionsRequest {
    const API: ApiKey = ApiKey::ApiVersions;
    const NAME: &'static str = "ApiVersionsRequest";
    const VERSIONS: VersionRange = VersionRange::new(0, 0);
    type Response = ApiVersionsResponse;

    fn encode(&self, _version: i16, _out: &mut Writer) {}
}

impl Request for NamedApiVersionsRequest {
    const API: ApiKey = ApiKey::ApiVersions;
    const NAME: &'static str = ApiVersionsRequest::NAME;
    const VERSIONS: VersionRange = VersionRange::new(0, 3);
    const FLEXIBLE_FROM: i16 = 3;
    type Response = ApiVersionsResponse;

    fn encode(&self, version: i16, out: &mut Writer) {
        if version >= CLIENT_SOFTWARE_FROM {
            out.string("ApiVersionsRequest.client_software_name", self.software_name);
            out.string("ApiVersionsRequest.client_software_version", self.software_version);
        }
        out.no_tagged_fields();
    }
}

impl Response for ApiVersionsResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        NamedApiVersionsRequest::VERSIONS.check("ApiVersionsResponse", version)?;

        // A broker that does not know the request's version responds in version 0.
        match Self::read(version, Reader::new(&body[..])) {
            Err(error) if version > 0 => Self::read(0, Reader::new(&body[..])).map_err(|_| error),
            outcome => outcome,
        }
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}

impl ApiVersionsResponse {
    /// Reads the layout of `version`. Unlike other responses, this one has no tagged fields in its header.
    fn read(version: i16, reader: Reader<&[u8]>) -> Result<Self, WireError> {
        let mut reader = reader.flexible(version >= NamedApiVersionsRequest::FLEXIBLE_FROM);

        let error = reader.i16("ApiVersionsResponse.error_code")?.into();
        let ranges = reader.array("ApiVersionsResponse.api_keys", MIN_API_BYTES, |reader| {
            let api = reader.i16("ApiVersionsResponse.api_keys.api_key")?;
            let min = reader.i16("ApiVersionsResponse.api_keys.min_version")?;
            let max = reader.i16("ApiVersionsResponse.api_keys.max_version")?;
            reader.tagged_fields("ApiVersionsResponse.api_keys")?;
            Ok((api, VersionRange::new(min, max)))
        })?;
        let throttle_ms = if version >= THROTTLE_TIME_FROM {
            reader.i32("ApiVersionsResponse.throttle_time_ms")?
        } else {
            0
        };
        reader.tagged_fields("ApiVersionsResponse")?;

        Ok(Self { error, versions: ranges.into_iter().collect(), throttle_ms })
    }
}
