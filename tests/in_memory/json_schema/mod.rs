//! Titles, validation and references of JSON Schema.

mod limits;

use kafka_troupe::decoder::Json;
use kafka_troupe::schema_registry::RegistryError;
use kafka_troupe::testkit::{MemoryRegistry, TestRecord};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::avro::formats::decoded;
use crate::harness::*;
use crate::schema_registry::{framed, refusal};

#[derive(Debug, Deserialize, Serialize)]
struct Order {
    id: i64,
}

#[derive(Debug)]
#[expect(dead_code, reason = "the tests compare the debug form")]
enum Event {
    Placed(Order),
    Count(u32),
    Other(String),
}

pub fn insert(registry: &MemoryRegistry, subject: &str, schema: &Value) -> u32 {
    registry.insert(subject, &json!({ "schemaType": "JSON", "schema": schema.to_string() }))
}

/// A registry whose ids 1 to 3 have the titles `Order`, `Count` and none.
fn with_titles() -> MemoryRegistry {
    let registry = MemoryRegistry::new();
    for schema in
        [json!({ "title": "Order", "required": ["absent"] }), json!({ "title": "Count" }), json!(true)]
    {
        insert(&registry, "orders-value", &schema);
    }
    registry
}

fn value(schema_id: u32, json: &str) -> TestRecord {
    TestRecord::value(framed(schema_id, json.as_bytes()))
}

#[test]
fn another_title_is_undecodable_and_the_error_names_both() {
    kafka_troupe::testkit::run(async {
        let registry = with_titles();
        registry.insert("avro", &json!({ "schema": "\"long\"" }));
        let records = || [1, 2, 3, 4].map(|id| value(id, r#"{"id":7}"#));
        let not_json = "schema id 4 in the registry at memory://registry is \"AVRO\", not JSON Schema";

        // the first lacks a required member, because reading does not validate
        assert_eq!(
            decoded(Json::<Order>::new().checked(&registry.client(), "Order"), records()).await,
            [
                "Order { id: 7 }",
                r#"value with schema id 2: the schema's title is "Count", but the decoder reads "Order"; if only the title has changed, add `.also_named("Count")` directly after the case of that type"#,
                r#"value with schema id 3: the schema has no title, but the decoder reads "Order"; to accept any schema, use `.checked_without_title(..)`, or add `.also_named("")` after one case"#,
                not_json,
            ]
        );
        assert_eq!(
            decoded(Json::<Order>::new().checked_without_title(&registry.client()), records()).await,
            ["Order { id: 7 }", "Order { id: 7 }", "Order { id: 7 }", not_json]
        );
    });
}

#[test]
fn a_topic_with_several_schemas_is_read_by_title() {
    kafka_troupe::testkit::run(async {
        let client = with_titles().client();
        let events = Json::one_of(&client).case("Order", Event::Placed).case("Count", Event::Count);
        let events = events.otherwise(|title| Event::Other(title.to_owned()));

        let in_header = TestRecord::value("5").header("__value_schema_id", framed(2, &[]));
        let records = [value(1, r#"{"id":7}"#), value(2, "3"), in_header, value(3, "[]"), value(2, "-3")];
        let outcomes = decoded(events, records).await;

        assert_eq!(outcomes[..4], ["Placed(Order { id: 7 })", "Count(3)", "Count(5)", r#"Other("")"#]);
        assert_mentions(&outcomes[4], &["value with schema id 2: invalid value", "expected u32"]);
    });
}

#[test]
fn keys_and_tombstones_are_written_and_read() {
    kafka_troupe::testkit::run(async {
        let client = MemoryRegistry::new().client();
        let keys =
            client.subject("orders-key").json().register(r#"{"title":"Id","type":"integer"}"#).await.unwrap();
        let values = client.subject("orders-value").json().register(r#"{"title":"Order"}"#).await.unwrap();

        let key = keys.encode(&3).unwrap();
        let order = values.encode(&Order { id: 7 }).unwrap();
        assert_eq!(order, framed(2, br#"{"id":7}"#));

        let records = [
            TestRecord::value(order.clone()).key(key.clone()),
            TestRecord::value(order),
            TestRecord::tombstone(key),
        ];
        let both = (
            Json::<u8>::new().checked(&client, "Id").key().optional(),
            Json::<Order>::new().checked(&client, "Order").optional(),
        );
        assert_eq!(
            decoded(both, records).await,
            ["(Some(3), Some(Order { id: 7 }))", "(None, Some(Order { id: 7 }))", "(Some(3), None)"]
        );
    });
}

/// Returns why an encoder refuses a value, without the start that all such errors share.
#[track_caller]
pub fn violation(result: Result<Vec<u8>, RegistryError>) -> String {
    let Err(RegistryError::Value(why)) = result else { panic!("the value was not refused: {result:?}") };
    why.split_once(": ").unwrap().1.to_owned()
}

#[test]
fn an_invalid_value_is_refused_with_its_path_and_without_its_data() {
    kafka_troupe::testkit::run(async {
        let line = json!({ "properties": { "count": { "minimum": 1 }, "share": { "type": "number", "maximum": 0.1 } } });
        let address = json!({ "type": "object", "properties": { "mail": { "format": "email" } } });
        let schema = json!({
            "required": ["lines"],
            "properties": { "lines": { "items": line }, "to": { "oneOf": [{ "type": "null" }, address] } },
        });
        let subject = MemoryRegistry::new().client().subject("orders-value");
        let encoder = subject.json().register(&schema.to_string()).await.unwrap();

        let cases = [
            (json!({}), r#"at the top level: "lines" is a required property"#),
            (
                json!({ "lines": [{ "count": 1 }, { "count": -77 }] }),
                "at /lines/1/count: value is less than the minimum of 1",
            ),
            (json!({ "lines": [], "to": { "mail": "secret" } }), r#"at /to/mail: value is not a "email""#),
        ];
        for (value, expected) in cases {
            assert_eq!(violation(encoder.encode(&value)), expected);
        }

        // the text is validated, in which this `f32` is 0.1, and NaN is null
        #[derive(Serialize)]
        struct Line {
            share: f32,
        }
        let with_share =
            |share| encoder.encode(&std::collections::BTreeMap::from([("lines", [Line { share }])]));
        assert_eq!(with_share(0.1).unwrap(), framed(1, br#"{"lines":[{"share":0.1}]}"#));
        assert_eq!(violation(with_share(f32::NAN)), r#"at /lines/0/share: value is not of type "number""#);
    });
}

#[test]
fn a_schema_has_draft_7_unless_it_names_another() {
    kafka_troupe::testkit::run(async {
        let client = MemoryRegistry::new().client();
        let register = async |schema: Value| client.subject("s").json().register(&schema.to_string()).await;

        let without_draft = register(json!({ "items": [{ "type": "string" }] })).await.unwrap();
        assert_mentions(&violation(without_draft.encode(&[1])), &["at /0"]);

        let latest = json!({ "$schema": "https://json-schema.org/draft/2020-12/schema", "prefixItems": [{ "type": "string" }] });
        assert_mentions(&violation(register(latest).await.unwrap().encode(&[1])), &["at /0"]);

        let invalid = refusal(register(json!({ "properties": { "id": { "type": "long" } } })).await);
        assert_mentions(&invalid, &["not valid JSON Schema", "at /properties/id/type"]);
        assert_mentions(&refusal(client.subject("s").json().register("{\n  \"type\": }").await), &["line 2"]);
    });
}

#[test]
fn references_are_resolved_in_the_registry_whether_relative_or_absolute() {
    kafka_troupe::testkit::run(async {
        let client = MemoryRegistry::new().client();
        let cents = json!({ "definitions": { "cents": { "type": "integer" } } }).to_string();
        client.subject("cents").json().register(&cents).await.unwrap();
        let money =
            json!({ "properties": { "cents": { "$ref": "cents.json#/definitions/cents" } } }).to_string();
        client.subject("money").reference("cents.json", "cents", 1).json().register(&money).await.unwrap();

        for id in [None, Some("https://shop.example/schemas/order.json"), Some("order.json#")] {
            for name in ["money.json", "../common/money.json", "https://bank.example/money.json"] {
                let mut order = json!({ "properties": { "total": { "$ref": name } } });
                if let Some(id) = id {
                    order["$id"] = id.into();
                }

                let subject = client.subject("orders-value").reference(name, "money", 1);
                subject.json().register(&order.to_string()).await.unwrap();
                let encoder = client.subject("orders-value").json().latest().await.unwrap();

                encoder.encode(&json!({ "total": { "cents": 1 } })).unwrap();
                assert_mentions(
                    &violation(encoder.encode(&json!({ "total": { "cents": 1.5 } }))),
                    &["at /total/cents"],
                );
            }
        }
    });
}

#[test]
fn a_reference_reaches_neither_a_file_nor_another_server() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("money.json");
    std::fs::write(&file, "{}").unwrap();

    let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    server.set_nonblocking(true).unwrap();

    let path = file.to_str().unwrap().replace('\\', "/").replace(' ', "%20");
    let file_url = format!("file:///{}", path.trim_start_matches('/'));
    let server_url = format!("http://{}/money.json", server.local_addr().unwrap());

    kafka_troupe::testkit::run(async {
        for url in [file_url, server_url] {
            let registry = MemoryRegistry::new();
            let client = registry.client();
            let schema = json!({ "properties": { "total": { "$ref": url } } });
            insert(&registry, "stored", &schema);

            let given = refusal(client.subject("given").json().register(&schema.to_string()).await);
            let stored = refusal(client.subject("stored").json().latest().await);
            for why in [given, stored] {
                assert_mentions(&why, &[&url, "only from the registry", "`.reference(..)`"]);
            }

            insert(&registry, "dialect", &json!({ "$schema": url }));
            assert_mentions(
                &refusal(client.subject("dialect").json().latest().await),
                &["its $schema is", "use draft"],
            );

            // the advice
            client.subject("money").json().register(r#"{"type":"integer"}"#).await.unwrap();
            let subject = client.subject("given").reference(&url, "money", 1);
            let encoder = subject.json().register(&schema.to_string()).await.unwrap();
            assert_mentions(&violation(encoder.encode(&json!({ "total": "1" }))), &["at /total"]);
        }
    });

    assert_eq!(server.accept().unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
}

#[test]
fn a_case_may_have_several_titles_and_the_fallback_logs_each_other_title_once() {
    kafka_troupe::testkit::run(async {
        let (log, _guard) = Log::begin();
        let registry = with_titles();
        for maximum in [1, 2] {
            insert(&registry, "orders-value", &json!({ "title": "Customer order", "maximum": maximum }));
        }

        let records = || [1, 4, 4, 5].map(|id| value(id, r#"{"id":7}"#));
        let placed = || Json::one_of(&registry.client()).case("Order", Event::Placed);
        let other = |title: &str| Event::Other(title.to_owned());

        assert_eq!(
            decoded(placed().otherwise(other), records()).await[1..],
            [r#"Other("Customer order")"#; 3]
        );
        assert_eq!(log.count("add `.also_named(\"Customer order\")`"), 1);

        let renamed = placed().also_named("Customer order").case("Count", Event::Count).otherwise(other);
        assert_eq!(decoded(renamed, records()).await, ["Placed(Order { id: 7 })"; 4]);
        assert_eq!(log.count("`.otherwise`"), 1);
    });
}

#[test]
fn a_reader_needs_only_the_title_of_a_schema() {
    kafka_troupe::testkit::run(async {
        let registry = MemoryRegistry::new();
        let deep = "{\"items\":".repeat(1000) + "{}" + &"}".repeat(1000);

        let members = [
            &format!("\"items\":{deep}"),
            "\"maximum\":1e999",
            r#""description":"\ud800""#,
            "\"default\":NaN",
        ];
        for member in members {
            let schema = format!("{{{member},\"title\":\"Order\"}}");
            registry.insert("orders-value", &json!({ "schemaType": "JSON", "schema": schema }));
        }

        let records = || [1, 2, 3, 4].map(|id| value(id, r#"{"id":7}"#));
        let outcomes = decoded(Json::<Order>::new().checked(&registry.client(), "Order"), records()).await;
        assert_eq!(outcomes[..3], ["Order { id: 7 }"; 3]);
        assert_mentions(
            &outcomes[3],
            &["stopped: ", "not valid JSON Schema", "use `.checked_without_title(..)`"],
        );

        let any_title = Json::<Order>::new().checked_without_title(&registry.client());
        assert_eq!(decoded(any_title, records()).await, ["Order { id: 7 }"; 4]);
    });
}

#[test]
fn a_schema_that_confluents_server_loads_is_validated_as_it_is_there() {
    kafka_troupe::testkit::run(async {
        let client = MemoryRegistry::new().client();
        let size = json!({ "$id": "urn:shop:size", "definitions": { "Maß": { "enum": ["a-b.c"] } } });
        client.subject("size").json().register(&size.to_string()).await.unwrap();

        let schemas = [
            json!({ "properties": { "v": { "pattern": "^[\\w-.]+$" } } }),
            json!({ "properties": { "v": { "pattern": "^[\\d-a-c.]+$" } } }),
            json!({ "properties": { "v": { "pattern": "^[\\p{L}-.]+$" } } }),
            json!({ "properties": { "v": { "pattern": "^(\\<|a-)[^\\>]*$|^\\<a," } } }),
            json!({ "properties": { "v": { "$ref": "#/definitions/M[a]" } }, "definitions": { "M[a]": { "minLength": 5 } } }),
            json!({ "patternProperties": { "^[\\w-.]$": { "const": "a-b.c" } } }),
            json!({ "properties": { "v": { "$ref": "#/definitions/Größe x" } }, "definitions": { "Größe x": { "minLength": 5 } } }),
            json!({ "$id": "urn:shop:order", "properties": { "v": { "$ref": "größe.json#/definitions/Maß" } } }),
            json!({ "$id": "urn:shop:order", "properties": { "v": { "$ref": "#/definitions/v" } }, "definitions": { "v": { "minLength": 5 } } }),
        ];
        for schema in schemas {
            let subject = client.subject("orders-value").reference("größe.json", "size", 1);
            let encoder = subject.json().register(&schema.to_string()).await.unwrap();

            encoder.encode(&json!({ "v": "a-b.c" })).unwrap();
            assert_mentions(&violation(encoder.encode(&json!({ "v": "a,b" }))), &["at /v"]);
        }

        // data is not rewritten
        let data = json!({ "pattern": "[\\w-.]", "$ref": "ö" });
        let encoder =
            client.subject("data").json().register(&json!({ "const": data }).to_string()).await.unwrap();
        encoder.encode(&data).unwrap();
    });
}

#[test]
fn a_schema_that_cannot_be_compiled_gives_an_encoder_without_validation() {
    kafka_troupe::testkit::run(async {
        let client = MemoryRegistry::new().client();
        let schemas = [
            json!({ "pattern": "\\p{javaLowerCase}" }),
            json!({ "$schema": "https://shop.example/dialect" }),
            json!({ "$ref": "#/$defs/id", "definitions": { "id": {} } }),
        ];

        for schema in schemas.map(|schema| schema.to_string()) {
            let subject = || client.subject("orders-value").json();
            assert_mentions(&refusal(subject().register(&schema).await), &["`.json().without_validation()`"]);

            let encoder = subject().without_validation().register(&schema).await.unwrap();
            assert_eq!(encoder.encode(&"a").unwrap(), framed(encoder.schema_id(), b"\"a\""));
        }
    });
}
