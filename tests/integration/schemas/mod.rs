//! Protobuf and JSON Schema with Apicurio Registry. Confluent's Python and Go serializers write what members read, and read
//! what they write.

mod console;
mod go;
mod json;
mod normalization;
mod protobuf;

use kafka_troupe::schema_registry::Registry;

use crate::avro::{APICURIO, config};
use crate::tools::support::{on_3_9_1, troupe_line};

fn registry() -> Registry {
    Registry::from_config(&config("unused", "")).unwrap()
}

/// Returns the command that prints the first records of a topic, with nothing but the registry's address.
fn consume_line(topic: &str, count: usize, decoders: &str) -> String {
    format!(
        "consume --bootstrap-server {} --topic {topic} --from-beginning --max-messages {count} {decoders} \
         --property schema.registry.url={}",
        on_3_9_1().bootstrap(),
        APICURIO.url
    )
}

fn printed(topic: &str, count: usize, decoders: &str) -> Vec<String> {
    troupe_line(&consume_line(topic, count, decoders)).printed()
}
