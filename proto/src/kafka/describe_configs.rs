//! DescribeConfigs 1 and 2: reads settings, such as the session timeout of a KIP-848 group. Requires Kafka 1.1, and
//! 4.0 for groups.

use super::error_code::ErrorCode;
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::wire::{Reader, WireError, Writer};
use bytes::Bytes;
use std::sync::Arc;

/// Requests settings of one resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribeConfigsRequest {
    /// The type of the resource, such as [`Self::GROUP`].
    pub resource_type: i8,
    /// The name of the resource.
    pub name: Arc<str>,
    /// The names of the settings; `None` requests all.
    pub keys: Option<Vec<Arc<str>>>,
}

/// The requested settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribeConfigsResponse {
    /// How long to wait before the next request, in ms.
    pub throttle_ms: i32,
    /// One entry per resource.
    pub results: Vec<DescribedConfigs>,
}

/// The settings of one resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedConfigs {
    /// The resource's error code.
    pub error: ErrorCode,
    /// The broker's error message.
    pub message: Option<Arc<str>>,
    /// Names with their effective values; `None` if unset or sensitive.
    pub configs: Vec<(Arc<str>, Option<Arc<str>>)>,
}

impl DescribeConfigsRequest {
    /// The resource type of a group.
    pub const GROUP: i8 = 32;
}

impl DescribeConfigsResponse {
    /// Returns the value of the setting `key`, if the broker reported one.
    pub fn value(&self, key: &str) -> Option<&str> {
        self.results.iter().flat_map(|result| &result.configs).find(|(name, _)| **name == *key)?.1.as_deref()
    }
}

impl Request for DescribeConfigsRequest {
    const API: ApiKey = ApiKey::DescribeConfigs;
    const NAME: &'static str = "DescribeConfigsRequest";
    const VERSIONS: VersionRange = VersionRange::new(1, 2);
    type Response = DescribeConfigsResponse;

    fn encode(&self, _version: i16, out: &mut Writer) {
        out.array("DescribeConfigsRequest.resources", &[self], |out, resource| {
            out.i8(resource.resource_type);
            out.string("DescribeConfigsRequest.resources.resource_name", &resource.name);
            let what = "DescribeConfigsRequest.resources.configuration_keys";
            out.nullable_array(what, resource.keys.as_deref(), |out, key| out.string(what, key));
        });
        out.bool(false); // include_synonyms
    }
}

impl Response for DescribeConfigsResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        DescribeConfigsRequest::VERSIONS.check("DescribeConfigsResponse", version)?;
        let mut r = Reader::new(body);
        let response = Self {
            throttle_ms: r.i32("DescribeConfigsResponse.throttle_time_ms")?,
            results: r.array("DescribeConfigsResponse.results", 11, result)?,
        };
        Ok(response)
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}

fn result(r: &mut Reader) -> Result<DescribedConfigs, WireError> {
    let error = r.i16("DescribeConfigsResponse.results.error_code")?.into();
    let message = r.nullable_string("DescribeConfigsResponse.results.error_message")?;
    r.i8("DescribeConfigsResponse.results.resource_type")?;
    r.string("DescribeConfigsResponse.results.resource_name")?;
    let configs = r.array("DescribeConfigsResponse.results.configs", 11, |r| {
        let name = r.string("DescribeConfigsResponse.results.configs.name")?;
        let value = r.nullable_string("DescribeConfigsResponse.results.configs.value")?;
        r.bool("DescribeConfigsResponse.results.configs.read_only")?;
        r.i8("DescribeConfigsResponse.results.configs.config_source")?;
        r.bool("DescribeConfigsResponse.results.configs.is_sensitive")?;
        let what = "DescribeConfigsResponse.results.configs.synonyms";
        r.array(what, 5, |r| {
            r.string(what)?;
            r.nullable_string(what)?;
            r.i8(what).map(drop)
        })?;
        Ok((name, value))
    })?;
    Ok(DescribedConfigs { error, message, configs })
}
