//! ApiVersions 0: the API versions that a broker supports.
//!
//! Requires Kafka 0.10. A 0.9 broker sends an error or nothing, and a 0.8 broker closes the connection; use
//! [`ApiVersions::for_0_9`] or [`ApiVersions::for_0_8`] for those.

use super::error_code::ErrorCode;
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::wire::{Reader, WireError, Writer};
use crate::collections::CollectTree;
use bytes::Bytes;
use std::collections::BTreeMap;

/// Requests the version table.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ApiVersionsRequest;

/// The version table and its error code.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ApiVersionsResponse {
    /// The error code. With code 35, the table lists the supported versions.
    pub error: ErrorCode,
    /// The supported versions.
    pub versions: ApiVersions,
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
        let mut all = Self::for_0_8();
        all.by_api.extend(groups.map(|api| (api.code(), VersionRange::new(0, 0))));
        all
    }

    /// The broker's range for `api`, if it knows it.
    pub fn range(&self, api: ApiKey) -> Option<VersionRange> {
        self.by_api.get(&api.code()).copied()
    }

    /// The highest version of `api` that the broker and `ours` share.
    pub fn choose(&self, api: ApiKey, ours: VersionRange) -> Option<i16> {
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

impl Response for ApiVersionsResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        ApiVersionsRequest::VERSIONS.check("ApiVersionsResponse", version)?;
        let mut r = Reader::new(body);
        let error = r.i16("ApiVersionsResponse.error_code")?.into();
        let ranges = r.array("ApiVersionsResponse.api_keys", 6, |r| {
            let api = r.i16("ApiVersionsResponse.api_keys.api_key")?;
            let min = r.i16("ApiVersionsResponse.api_keys.min_version")?;
            let max = r.i16("ApiVersionsResponse.api_keys.max_version")?;
            Ok((api, VersionRange::new(min, max)))
        })?;
        Ok(Self { error, versions: ranges.into_iter().collect() })
    }
}
