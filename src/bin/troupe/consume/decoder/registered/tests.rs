use base64::prelude::{BASE64_STANDARD, Engine};
use kafka_troupe::decoder::NotReady;
use kafka_troupe::schema_registry::IndexCounting;
use kafka_troupe::testkit::{MemoryRegistry, TestRecord, run};
use kafka_troupe_actors::schema_registry::console::parse_file;
use prost::Message;
use serde_json::{Value, json};

use super::*;

/// Prints two records that have these bytes after the id of `schema`. An error must be one that can be skipped, and the
/// second record must need no request.
fn print_with(schema: &Value, indexing: Indexing, after_id: &[u8]) -> Result<String, String> {
    let registry = MemoryRegistry::new();
    registry.insert("orders-value", schema);

    let value = [&[0, 0, 0, 0, 1], after_id].concat();
    let record = TestRecord::value(value.clone()).into_record("orders", 0);

    run(async {
        let decoder = Registered::new(&registry.client(), false, indexing, None);
        let decode = || decoder.decode(&record, &value, None);

        while let Some(not_ready) = decode().err().and_then(|error| error.downcast::<NotReady>().ok()) {
            not_ready.wait().await.expect("the record can be skipped");
        }

        let requests = registry.requests();
        let printed = decode().map_err(|error| error.to_string());
        assert_eq!(registry.requests(), requests);
        printed
    })
}

fn protobuf(schema: &str) -> Value {
    json!({ "schemaType": "PROTOBUF", "schema": schema })
}

/// Prints a message of the first type in `schema`.
fn print(schema: &str, message: &[u8]) -> Result<String, String> {
    print_with(&protobuf(schema), Indexing::default(), &[&[0], message].concat())
}

#[test]
fn the_imports_of_kafka_connect_need_no_reference() {
    let schema = r#"syntax = "proto3";
        package shop-prod.public.orders;
        import "confluent/meta.proto";
        import "confluent/type/decimal.proto";
        import "google/type/date.proto";
        import "google/type/timeofday.proto";
        message Row {
            reserved 4, "email";
            option (confluent.message_meta) = { doc: "a row" };
            confluent.type.Decimal total = 1 [(confluent.field_meta) = { params: [{ key: "scale", value: "2" }] }];
            google.type.Date day = 2 [(confluent.field_meta).tags = ["PII"]];
            google.type.TimeOfDay time = 3;
        }"#;
    let printed = print(schema, b"\x0a\x02\x18\x02\x12\x02\x10\x03\x1a\x02\x08\x04");
    assert_eq!(printed.unwrap(), r#"{"total":{"scale":2},"day":{"month":3},"time":{"hours":4}}"#);
}

#[test]
fn the_descriptor_of_an_edition_is_printed() {
    let descriptor = parse_file("a.proto", r#"edition = "2023"; message Row { int32 id = 1; }"#).unwrap();
    assert_eq!(descriptor.syntax(), "editions");

    let schema = BASE64_STANDARD.encode(descriptor.encode_to_vec());
    assert_eq!(print(&schema, b"\x08\x07").unwrap(), r#"{"id":7}"#);
}

#[test]
fn an_import_is_never_read_from_a_file() {
    // the tests run in the repository, which has this file
    let import = "proto/schemas/dead_letter.proto";
    assert!(std::fs::read_to_string(import).unwrap().contains("message DeadLetter "));

    let schema =
        format!("import \"{import}\"; message Row {{ troupe.dead_letter.v1.DeadLetter letter = 1; }}");
    assert_eq!(print(&schema, b"").unwrap(), "{}");

    let error = print(&schema, b"\x0a\x00").unwrap_err();
    assert!(error.contains("no file defines its type") && error.contains("protobuf:FILE#MESSAGE"), "{error}");
}

#[test]
fn an_unusable_schema_and_an_encrypted_payload_can_be_skipped() {
    let error_of = |schema: &Value| print_with(schema, Indexing::default(), b"\x00\xff").unwrap_err();

    assert!(
        error_of(&protobuf("message {")).contains("the schema is not valid Protobuf: 1:1: expected a name")
    );
    assert!(error_of(&json!({ "schema": "\"lung\"" })).contains("the schema is not valid Avro"));

    let of_json = json!({ "schemaType": "JSON", "schema": "{}" });
    for mut schema in [protobuf("message Row {}"), of_json, json!({ "schema": "\"long\"" })] {
        schema["ruleSet"] = json!({ "encodingRules": [{ "name": "all", "type": "ENCRYPT_PAYLOAD" }] });

        let error = error_of(&schema);
        assert!(error.ends_with("the ENCRYPT_PAYLOAD rule \"all\", and Troupe does not decrypt"), "{error}");
    }
}

#[test]
fn an_error_names_the_property_for_another_clients_indexes() {
    let schema = protobuf(
        "message Row { int32 id = 1; map<int32, int32> notes = 2; message Part { int32 part = 1; } \
         message Other {} }",
    );
    let of_go = Indexing { counting: Some(IndexCounting::Go), ..Indexing::default() };
    let of_kafkajs = Indexing { is_optional: true, ..Indexing::default() };

    let cases: [(&[u8], _, _, _); 2] = [
        (b"\x04\x00\x02\x08\x07", "--property protobuf.index.counting=go", of_go, r#"{"part":7}"#),
        (b"\x08\x07", "--property protobuf.optional.indexes=true", of_kafkajs, r#"{"id":7}"#),
    ];
    for (after_id, property, indexing, expected) in cases {
        let error = print_with(&schema, Indexing::default(), after_id).unwrap_err();
        assert!(error.contains(property), "{error}");
        assert_eq!(print_with(&schema, indexing, after_id).unwrap(), expected);
    }
}

#[test]
fn a_reference_that_the_registry_has_lost_fails_only_the_records_that_use_it() {
    let mut schema = protobuf(r#"import "lost.proto"; message Row { int32 id = 1; Lost lost = 2; }"#);
    schema["references"] = json!([{ "name": "lost.proto", "subject": "lost", "version": 1 }]);
    let print = |after_id| print_with(&schema, Indexing::default(), after_id);

    assert_eq!(print(b"\x00\x08\x07").unwrap(), r#"{"id":7}"#);
    assert!(print(b"\x00\x12\x00").unwrap_err().contains("no file defines its type Lost"));
}
