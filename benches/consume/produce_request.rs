//! One produce request with a batch for each of many partitions.

use bytes::Bytes;
use kafka_troupe_proto::kafka::produce::{ProduceRequest, ProduceResponse, ProduceTopic};

use crate::Result;
use crate::link::Link;

/// Of Produce: the first with magic 2.
pub const VERSION: i16 = 3;

pub fn send(link: &mut Link, topic: &str, partitions: Vec<(i32, Bytes)>, version: i16) -> Result {
    let topics = vec![ProduceTopic { topic: topic.into(), partitions }];
    link.send(&ProduceRequest { acks: 1, timeout_ms: 30_000, topics }, version)
}

/// Reads the next response, and fails if the broker has refused a batch.
pub fn confirm(link: &mut Link, version: i16) -> Result {
    let ProduceResponse { topics, .. } = link.receive(version)?;
    let refused = topics.iter().flat_map(|it| &it.partitions).find(|it| !it.error.is_ok());
    refused.map_or(Ok(()), |it| Err(format!("the broker refuses a batch with error {}", it.error).into()))
}
