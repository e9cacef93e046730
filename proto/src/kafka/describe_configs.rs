//! DescribeConfigs 1 and 2: reads settings, such as the session timeout of a KIP-848 group. Requires Kafka
//! 1.1, and 4.0 for groups.

use super::error_code::ErrorCode;
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::wire::{Reader, WireError, Writer};
use bytes::Bytes;
use std::sync::Arc;

// The fewest bytes of an element of each array.
const MIN_RESULT_BYTES: usize = 11;
const MIN_CONFIG_BYTES: usize = 11;
const MIN_SYNONYM_BYTES: usize = 5;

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
    pub(crate) throttle_ms: i32,
    /// One entry per resource.
    pub results: Vec<DescribedConfigs>,
}

/// The settings of one resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedConfigs {
    /// The resource's error code.
    pub error: ErrorCode,
    /// The broker's error message.
    pub(crate) message: Option<Arc<str>>,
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
        let mut configs = self.results.iter().flat_map(|result| &result.configs);
        let (_, value) = configs.find(|(name, _)| **name == *key)?;
        value.as_deref()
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
        let mut reader = Reader::new(body);

        Ok(Self {
            throttle_ms: reader.i32("DescribeConfigsResponse.throttle_time_ms")?,
            results: reader.array("DescribeConfigsResponse.results", MIN_RESULT_BYTES, read_result)?,
        })
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}

fn read_result(reader: &mut Reader) -> Result<DescribedConfigs, WireError> {
    let error = reader.i16("DescribeConfigsResponse.results.error_code")?.into();
    let message = reader.nullable_string("DescribeConfigsResponse.results.error_message")?;
    reader.i8("DescribeConfigsResponse.results.resource_type")?;
    reader.string("DescribeConfigsResponse.results.resource_name")?;

    let configs = reader.array("DescribeConfigsResponse.results.configs", MIN_CONFIG_BYTES, |reader| {
        let name = reader.string("DescribeConfigsResponse.results.configs.name")?;
        let value = reader.nullable_string("DescribeConfigsResponse.results.configs.value")?;
        reader.bool("DescribeConfigsResponse.results.configs.read_only")?;
        reader.i8("DescribeConfigsResponse.results.configs.config_source")?;
        reader.bool("DescribeConfigsResponse.results.configs.is_sensitive")?;
        skip_synonyms(reader)?;
        Ok((name, value))
    })?;

    Ok(DescribedConfigs { error, message, configs })
}

fn skip_synonyms(reader: &mut Reader) -> Result<(), WireError> {
    let what = "DescribeConfigsResponse.results.configs.synonyms";
    reader.array(what, MIN_SYNONYM_BYTES, |reader| {
        reader.string(what)?; // name
        reader.nullable_string(what)?; // value
        reader.i8(what)?; // source
        Ok(())
    })?;
    Ok(())
}
