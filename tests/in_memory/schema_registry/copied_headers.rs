//! Output with the headers of an input whose schema id is in a header.

use kafka_troupe::avro::Avro;
use kafka_troupe::producer::Outgoing;
use kafka_troupe::testkit::{MemoryRegistry, StoredRecord, TestRecord};
use serde_json::json;

use super::framed;
use crate::avro::formats::decoded;
use crate::harness::*;

const KEY_ID: &str = "__key_schema_id";
const VALUE_ID: &str = "__value_schema_id";
const ORIGINAL_TOPIC: &str = "kafka_dlt-original-topic";

/// Writes a record, and returns it as it is stored.
async fn stored(cluster: &TestCluster, record: Outgoing<'_>) -> StoredRecord {
    cluster.producer().await.send(record).await.unwrap();
    cluster.records(OUT).pop().unwrap()
}

fn as_input(stored: StoredRecord) -> TestRecord {
    let mut record = TestRecord::value(stored.value.unwrap());
    for (name, value) in stored.headers {
        record = record.header(name, value.unwrap());
    }
    record
}

fn header_names(record: &StoredRecord) -> Vec<&'static str> {
    let names = [KEY_ID, VALUE_ID, ORIGINAL_TOPIC, "tenant"];
    names.into_iter().filter(|name| record.header(name).is_some()).collect()
}

#[test]
fn encoded_output_is_read_with_its_own_schema() {
    kafka_troupe::testkit::run(async {
        let cluster = TestCluster::new().topic(OUT, 1);
        let registry = MemoryRegistry::new();
        let client = registry.client();

        let input_id = framed(registry.insert("orders-value", &json!({ "schema": "\"string\"" })), &[]);
        let input = TestRecord::value(b"\x02a".to_vec()).key(b"\x02k".to_vec()).header("tenant", "a");
        let input = input.header(KEY_ID, input_id.clone()).header(VALUE_ID, input_id);
        let input = input.header(ORIGINAL_TOPIC, "orders").into_record("orders.dead", 0);

        let avro = client.subject("avro").register("\"long\"").await.unwrap();
        let json = client.subject("json").json().register("{}").await.unwrap();
        let file = "package google.protobuf; message Int64Value { int64 value = 1; }";
        let protobuf = client.subject("protobuf").protobuf::<i64>().register(file).await.unwrap();

        for cents in [avro.encode(&50).unwrap(), json.encode(&50).unwrap(), protobuf.encode(&50)] {
            let forwarding_key = || Outgoing::to(OUT).key(input.key());
            for output in [
                forwarding_key().value(&cents).headers(input.headers()),
                forwarding_key().headers(input.headers()).value(cents.clone()),
            ] {
                assert_eq!(header_names(&stored(&cluster, output).await), [KEY_ID, "tenant"]);
            }

            let output = Outgoing::to(OUT).headers(input.headers()).key(&cents).value(input.value());
            assert_eq!(header_names(&stored(&cluster, output).await), [VALUE_ID, "tenant"]);
        }

        let output = Outgoing::to(OUT).value(avro.encode(&50).unwrap()).headers(input.headers());
        assert_eq!(
            decoded(Avro::<i64>::new(&client), [as_input(stored(&cluster, output).await)]).await,
            ["50"]
        );
    });
}

#[test]
fn forwarded_data_keeps_its_schema_although_it_begins_like_the_prefix_of_an_encoder() {
    kafka_troupe::testkit::run(async {
        let cluster = TestCluster::new().topic(OUT, 1);
        let registry = MemoryRegistry::new();
        let client = registry.client();

        let encoder = client.subject("invoices-value").register("\"long\"").await.unwrap();
        let value = framed(encoder.schema_id(), &[0xff; 11]);

        let schema = json!({ "type": "fixed", "name": "Id", "size": value.len() });
        let id = registry.insert("orders-value", &json!({ "schema": schema.to_string() }));
        let input =
            TestRecord::value(value.clone()).header(VALUE_ID, framed(id, &[])).into_record("orders", 0);

        let output = Outgoing::to(OUT).value(input.value_bytes()).headers(input.headers());
        let outcomes =
            decoded(Avro::<Vec<u8>>::new(&client), [as_input(stored(&cluster, output).await)]).await;
        assert_eq!(outcomes, [format!("{value:?}")]);
    });
}
