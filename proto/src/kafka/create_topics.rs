//! CreateTopics 0 to 4 (Kafka 0.10.1 and later): creates a topic at the controller.

use super::error_code::ErrorCode;
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::wire::{Reader, WireError, Writer};
use bytes::Bytes;
use std::sync::Arc;

// The first version with each field.
const VALIDATE_ONLY_FROM: i16 = 1;
const ERROR_MESSAGE_FROM: i16 = 1;
const THROTTLE_TIME_FROM: i16 = 2;

/// The fewest bytes of an element of the array in a response.
const MIN_TOPIC_BYTES: usize = 4;

/// The first version in which the brokers supply a missing partition count or replication factor (KIP-464).
pub const DEFAULTS_FROM: i16 = 4;

/// A topic to create. What is not set has the brokers' default. Brokers before Kafka 2.4 report none, so
/// there a topic gets one partition, and one replica per broker up to three.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use = "pass the topic to KafkaAdmin::create_topic"]
#[non_exhaustive]
pub struct NewTopic {
    /// The topic name.
    pub name: Arc<str>,
    /// The partition count.
    pub partitions: Option<i32>,
    /// The replicas of each partition.
    pub replication_factor: Option<i16>,
    /// The topic's settings, such as `retention.ms`.
    pub configs: Vec<(String, String)>,
}

impl NewTopic {
    /// Describes a topic with this name and the default settings.
    pub fn new(name: impl Into<Arc<str>>) -> Self {
        Self { name: name.into(), partitions: None, replication_factor: None, configs: Vec::new() }
    }

    /// Sets the number of partitions.
    pub fn partitions(self, count: i32) -> Self {
        Self { partitions: Some(count), ..self }
    }

    /// Sets the number of replicas of each partition.
    pub fn replication_factor(self, count: i16) -> Self {
        Self { replication_factor: Some(count), ..self }
    }

    /// Adds a setting of the topic, such as `cleanup.policy`.
    pub fn config(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.configs.push((key.into(), value.into()));
        self
    }
}

/// Creates one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateTopicsRequest {
    /// The topic. Below version [`DEFAULTS_FROM`], it needs a partition count and a replication factor.
    pub topic: NewTopic,
    /// How long the controller may wait for the creation, in ms.
    pub timeout_ms: i32,
}

/// The result for each topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateTopicsResponse {
    /// How long to wait before the next request, in ms; 0 below version 2.
    pub(crate) throttle_ms: i32,
    /// Error codes and, from version 1, the broker's messages.
    pub results: Vec<(ErrorCode, Option<Arc<str>>)>,
}

impl Request for CreateTopicsRequest {
    const API: ApiKey = ApiKey::CreateTopics;
    const NAME: &'static str = "CreateTopicsRequest";
    const VERSIONS: VersionRange = VersionRange::new(0, 4);
    type Response = CreateTopicsResponse;

    fn encode(&self, version: i16, out: &mut Writer) {
        out.array("CreateTopicsRequest.topics", &[&self.topic], |out, topic| {
            out.string("CreateTopicsRequest.topics.name", &topic.name);
            out.i32(topic.partitions.unwrap_or(-1));
            out.i16(topic.replication_factor.unwrap_or(-1));
            out.i32(0); // assignments: an empty array
            out.array("CreateTopicsRequest.topics.configs", &topic.configs, |out, (name, value)| {
                out.string("CreateTopicsRequest.topics.configs.name", name);
                out.string("CreateTopicsRequest.topics.configs.value", value);
            });
        });

        out.i32(self.timeout_ms);
        if version >= VALIDATE_ONLY_FROM {
            out.bool(false); // validate_only
        }
    }
}

impl Response for CreateTopicsResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        CreateTopicsRequest::VERSIONS.check("CreateTopicsResponse", version)?;
        let mut reader = Reader::new(body);

        let throttle_ms = if version >= THROTTLE_TIME_FROM {
            reader.i32("CreateTopicsResponse.throttle_time_ms")?
        } else {
            0
        };
        let results = reader.array("CreateTopicsResponse.topics", MIN_TOPIC_BYTES, |reader| {
            reader.string("CreateTopicsResponse.topics.name")?;
            let error = reader.i16("CreateTopicsResponse.topics.error_code")?.into();
            let message = match version {
                ERROR_MESSAGE_FROM.. => {
                    reader.nullable_string("CreateTopicsResponse.topics.error_message")?
                }
                _ => None,
            };
            Ok((error, message))
        })?;

        Ok(Self { throttle_ms, results })
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}
