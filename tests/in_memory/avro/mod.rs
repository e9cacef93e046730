//! Avro records with the registry in memory.

pub mod formats;

use kafka_troupe::avro::{Avro, AvroError};
use kafka_troupe::decoder::Decoder;
use kafka_troupe::testkit::{MemoryRegistry, TestRecord};
use serde_json::json;

use crate::harness::*;

#[derive(Debug, serde::Deserialize, serde::Serialize, PartialEq)]
pub struct Order {
    pub id: i64,
}

/// The schema of an [`Order`], which differs for each `version`.
pub fn schema(version: u32) -> String {
    json!({ "type": "record", "name": "Order", "doc": version.to_string(), "fields": [{ "name": "id", "type": "long" }] })
        .to_string()
}

/// A registry with the ids 1 to `count`.
pub fn registry_with(count: u32) -> MemoryRegistry {
    let registry = MemoryRegistry::new();
    (1..=count)
        .for_each(|version| _ = registry.insert("orders-value", &json!({ "schema": schema(version) })));
    registry
}

/// An order with an id below 64.
pub fn framed(schema_id: u32, order: u8) -> Vec<u8> {
    [&[0][..], &schema_id.to_be_bytes(), &[order * 2]].concat()
}

/// Appends one batch with an order for each pair of a schema id and an order id. All have one key, except order 60.
pub fn produce_orders(cluster: &TestCluster, partition: i32, all: &[(u32, u8)]) {
    produce_encoded(cluster, partition, all, framed);
}

/// Like [`produce_orders`], in the format of `encode`.
pub fn produce_encoded(
    cluster: &TestCluster,
    partition: i32,
    all: &[(u32, u8)],
    encode: impl Fn(u32, u8) -> Vec<u8>,
) {
    let text = |(schema_id, order): &(u32, u8)| String::from_utf8(encode(*schema_id, *order)).unwrap();
    let values: Vec<_> = all.iter().map(text).collect();
    let keyed =
        values.iter().zip(all).map(|(value, (_, order))| ((*order != 60).then_some("k"), value.as_str()));
    cluster.brokers().append_keyed(&orders(partition), &keyed.collect::<Vec<_>>());
}
