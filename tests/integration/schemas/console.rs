//! The console consumer on a topic with every format.

use prost::Message;
use prost_types::Any;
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

/// Apicurio stores a text as it is, so it serves these as Karapace and Confluent's server would.
#[tokio::test]
async fn the_tool_prints_what_it_can_and_skips_the_rest() {
    let _turn = REGISTERING.lock().await;
    let schema = r#"syntax = "proto3"; package shop-prod.orders; import "google/protobuf/any.proto";
        message Row { reserved 2, "email"; google.protobuf.Any detail = 1; int32 id = 3; int32 _id = 4; }"#;
    let id = registry().subject("skipping-value").register_import(schema).await.unwrap();

    let in_any = |inner: Vec<u8>| {
        let any = Any { type_url: "/shop-prod.orders.Row".to_owned(), value: inner };
        any.encode_to_vec().encode_to_vec()
    };
    let nested = |levels: usize| (1..levels).fold(Vec::new(), |inner, _| in_any(inner));

    let messages = [nested(1500), nested(1000), b"\x18\x01\x20\x02".to_vec()];
    let values = messages.map(|message| [&[0][..], &id.to_be_bytes(), &[0], &message].concat());
    on_3_9_1().create_topic("skipping", 1, 1).unwrap();
    on_3_9_1().produce("skipping", values.map(ProduceRecord::value)).unwrap();

    troupe_line(&consume_line("skipping", 3, "--value-decoder protobuf"))
        .assert(3, "past the limit of 1000 levels");

    let lines = printed("skipping", 3, "--value-decoder protobuf --skip-message-on-error");
    assert_eq!(lines[0].matches("@type").count(), 999);
    assert_eq!(lines[1..], [r#"{"id":1,"Id":2}"#]);
}
