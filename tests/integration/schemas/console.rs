//! The console consumer on a topic with every format.

use serde_json::json;
use troupe_cluster::ProduceRecord;

use super::{consume_line, printed, registry};
use crate::avro::REGISTERING;
use crate::tools::support::{on_3_9_1, troupe_line};

#[tokio::test]
async fn one_decoder_prints_all_three_formats() {
    let _turn = REGISTERING.lock().await;
    let registry = registry();
    let avro = r#"{"type":"record","name":"Mixed","fields":[{"name":"avro","type":"int"}]}"#;
    let json = r##"{"$schema":"http://json-schema.org/draft-07/schema#"}"##;
    let protobuf = "syntax = \"proto3\";\npackage google.protobuf;\nmessage Empty {}\n";

    let avro = registry.subject("mixed-avro").register(avro).await.unwrap();
    let json = registry.subject("mixed-json").json().register(json).await.unwrap();
    let protobuf = registry.subject("mixed-protobuf").protobuf::<()>().register(protobuf).await.unwrap();

    let values = [
        avro.encode(&json!({ "avro": 1 })).unwrap(),
        json.encode(&json!({ "json": 2 })).unwrap(),
        protobuf.encode(&()),
        b"no schema".to_vec(),
    ];
    on_3_9_1().create_topic("schemas-mixed", 1, 1).unwrap();
    on_3_9_1().produce("schemas-mixed", values.map(ProduceRecord::value)).unwrap();

    assert_eq!(
        printed("schemas-mixed", 3, "--value-decoder registry"),
        [r#"{"avro":1}"#, r#"{"json":2}"#, "{}"]
    );
    troupe_line(&consume_line("schemas-mixed", 4, "--value-decoder registry"))
        .assert(3, "does the producer use a schema registry?");
    troupe_line(&consume_line("schemas-mixed", 1, "--value-decoder protobuf"))
        .assert(3, "is \"AVRO\", not Protobuf");

    let without_registry = format!(
        "consume --bootstrap-server {} --topic schemas-mixed --value-decoder protobuf",
        on_3_9_1().bootstrap()
    );
    troupe_line(&without_registry)
        .assert(2, "the decoder protobuf: missing required property `schema.registry.url`");
}
