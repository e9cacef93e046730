//! Avro, whose reader is a Rust type for the first version.

use kafka_troupe::avro::{Avro, Registry};
use kafka_troupe::testkit::MemoryRegistry;
use prost::encoding::encode_varint;
use serde_json::{Value, json};

use super::*;
use crate::schema_registry::framed;

/// The first version, in which each change below is compatible in both directions, or in the forward one.
const FIRST: &str = r#"{ "type": "record", "name": "Order", "namespace": "shop", "fields": [
    { "name": "id", "type": "long" },
    { "name": "note", "type": "string", "default": "none" },
    { "name": "state", "type": { "type": "enum", "name": "State", "symbols": ["Open", "Other"], "default": "Other" } }
] }"#;

#[derive(Debug, PartialEq, serde::Deserialize)]
struct Order {
    id: i64,
    note: String,
    state: State,
}

#[derive(Debug, PartialEq, serde::Deserialize)]
enum State {
    Open,
    Other,
}

#[derive(Debug)]
struct Reader {
    registry: Registry,
    has_schema: bool,
}

impl Settings for Reader {
    type Output = Order;

    fn decoder(&self) -> impl Decoder<Output = Order> {
        let orders = Avro::new(&self.registry);
        if self.has_schema { orders.reader_schema(FIRST).unwrap() } else { orders }
    }

    fn follow(&mut self, advice: &str) -> Option<&'static str> {
        self.has_schema = true;
        advice.contains("`.reader_schema(..)`").then_some("reader_schema")
    }
}

fn change(schema: &mut Value, rng: &mut Rng) {
    let name = format!("extra{}", rng.u32(..));
    let fields = schema["fields"].as_array_mut().unwrap();
    let position_of = |wanted: &str| fields.iter().position(|field| field["name"] == wanted);
    let anywhere = rng.usize(..fields.len());

    match (rng.u8(..9), position_of("id"), position_of("note"), position_of("state")) {
        (0, ..) => {
            fields.insert(anywhere, json!({ "name": name, "type": ["null", "State"], "default": null }))
        }
        (1, ..) => {
            let logical = json!({ "type": "long", "logicalType": "unknown", "connect.version": 1 });
            fields.insert(anywhere, json!({ "name": name, "type": logical, "default": "invalid" }));
        }
        (2, _, Some(note), _) => _ = fields.remove(note),
        (3, _, Some(note), _) => fields[note]["type"] = "bytes".into(),
        (4, Some(id), ..) => fields[id]["type"] = "int".into(),
        (5, _, _, Some(state)) => {
            fields[state]["type"]["symbols"].as_array_mut().unwrap().insert(0, name.into())
        }
        // Python's library, which Karapace uses, does not check aliases
        (6, ..) => fields[anywhere]["aliases"] = name.into(),
        (7, ..) => schema["namespace"] = choose(rng, &["shop-prod.public", "prod.shop", ""]).into(),
        _ => rng.shuffle(fields),
    }
}

fn write(schema: &Value, id: i64, rng: &mut Rng) -> Written<Order> {
    let mut value = Vec::new();
    let mut expected = Order { id, note: "none".to_owned(), state: State::Other };
    let put = |number: usize, value: &mut Vec<u8>| encode_varint(2 * number as u64, value);

    for field in schema["fields"].as_array().unwrap() {
        match field["name"].as_str().unwrap() {
            "id" => put(id as usize, &mut value),
            "note" => {
                expected.note = "Zoë".to_owned();
                put(expected.note.len(), &mut value);
                value.extend(expected.note.bytes());
            }
            "state" => {
                let symbols = field["type"]["symbols"].as_array().unwrap();
                let position = rng.usize(..symbols.len());
                if symbols[position] == "Open" {
                    expected.state = State::Open;
                }
                put(position, &mut value);
            }
            // null, or the number 0
            _ => put(0, &mut value),
        }
    }
    Written { value, expected }
}

/// Registries drop white space, or keep it and the comments. Normalization writes the full name of a record.
fn printed(schema: &Value, rng: &mut Rng) -> String {
    match rng.u8(..3) {
        0 => schema.to_string(),
        1 => format!("// an order\r\n{schema:#}"),
        _ => {
            let mut normalized = schema.clone();
            let namespace = normalized.as_object_mut().unwrap().remove("namespace").unwrap();
            normalized["name"] =
                format!("{}.Order", namespace.as_str().unwrap()).trim_start_matches('.').into();
            normalized.to_string()
        }
    }
}

#[test]
fn each_record_is_read_or_an_error_names_a_setting_that_works() {
    let needed = run_stories(async |rng| {
        let registry = MemoryRegistry::new();
        let mut schema = serde_json::from_str(FIRST).unwrap();

        let mut records = Vec::new();
        for id in 0..6 {
            let schema_id = registry.insert("orders-value", &json!({ "schema": printed(&schema, rng) }));
            let Written { value, expected } = write(&schema, id, rng);
            records.push(Written { value: framed(schema_id, &value), expected });

            change(&mut schema, rng);
        }

        read_following_advice(Reader { registry: registry.client(), has_schema: false }, &records).await
    });
    assert_eq!(needed, ["reader_schema"].into());
}
