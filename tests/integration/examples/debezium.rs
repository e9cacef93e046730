//! The example that reads change events. The schemas have the form that Debezium's PostgreSQL connector gives them.

use kafka_troupe::ConsumerConfig;
use kafka_troupe::avro::Registry;
use kafka_troupe::producer::{Outgoing, Producer};
use serde_json::{Value, json};
use troupe_cluster::{Cluster, KafkaVersion};

use crate::avro::{APICURIO, REGISTERING};
use crate::examples::process::Example;

const TOPIC: &str = "shop-prod.public.orders";
const ID: &str = "123e4567-e89b-12d3-a456-426614174000";

fn record(name: &str, fields: &[Value]) -> Value {
    json!({ "type": "record", "name": name, "namespace": TOPIC, "fields": fields })
}

fn id() -> Value {
    json!({ "name": "id", "type": { "type": "string", "connect.version": 1, "connect.name": "io.debezium.data.Uuid" } })
}

fn envelope(scale: u32, time: &str) -> Value {
    let optional = |name, its_type| json!({ "name": name, "type": ["null", its_type], "default": null });
    let total = json!({ "type": "bytes", "logicalType": "decimal", "precision": 12, "scale": scale });
    let time =
        json!({ "type": "long", "connect.version": 1, "connect.name": format!("io.debezium.time.{time}") });
    let row =
        [id(), optional("total", total), optional("placed_at", time), optional("note", json!("string"))];
    let op = json!({ "name": "op", "type": "string" });
    record("Envelope", &[optional("before", record("Value", &row)), optional("after", json!("Value")), op])
}

#[tokio::test]
async fn debezium_follows_a_row_through_a_change_of_scale_and_unit() {
    let _turn = REGISTERING.lock().await;
    let cluster = Cluster::shared(KafkaVersion::V3_9_1);
    let config = ConsumerConfig::builder().bootstrap_servers(cluster.bootstrap()).group_id("unused");
    let config = config.property("schema.registry.url", &APICURIO.url).build().unwrap();
    let registry = Registry::from_config(&config).unwrap();
    let prefix = async |part: &str, schema: Value| {
        let encoder =
            registry.subject(format!("{TOPIC}-{part}")).register(&schema.to_string()).await.unwrap();
        [&[0][..], &encoder.schema_id().to_be_bytes()].concat()
    };
    let (old, new) = (
        prefix("value", envelope(2, "MicroTimestamp")).await,
        prefix("value", envelope(4, "Timestamp")).await,
    );
    let uuid = [b"\x48", ID.as_bytes()].concat();
    let key = [prefix("key", record("Key", &[id()])).await, uuid.clone()].concat();
    // both rows have the unscaled total 1000 and the time 1
    let row = [b"\x02", &*uuid, b"\x02\x04\x03\xe8\x02\x02\x00"].concat();
    let values = [
        Some([&*old, b"\0", &row, b"\x02c"].concat()),
        Some([&*new, b"\0", &row, b"\x02u"].concat()),
        Some([&*new, &row, b"\0\x02d"].concat()),
        None,
    ];
    cluster.create_topic(TOPIC, 1, 1).unwrap();
    let producer =
        Producer::start(ConsumerConfig::builder().bootstrap_servers(cluster.bootstrap())).await.unwrap();
    for value in values {
        producer.send(Outgoing::to(TOPIC).key(key.clone()).value(value)).await.unwrap();
    }

    let mut example =
        Example::start("debezium", &[("BROKERS", &cluster.bootstrap()), ("REGISTRY", &APICURIO.url)]);
    example.wait_for_line("the tombstone", |line| line.ends_with("tombstone"));
    let changes: Vec<_> = example.lines().into_iter().filter(|line| line.starts_with(ID)).collect();
    let expected = [
        "Insert, total Some(10.00), placed at Some(1970-01-01T00:00:00.000001)",
        "Update, total Some(0.1000), placed at Some(1970-01-01T00:00:00.001)",
        "Delete",
        "tombstone",
    ];
    assert_eq!(changes, expected.map(|change| format!("{ID}: {change}")));
    example.terminate();
}
