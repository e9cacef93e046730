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
            fields.insert(anywhere, json!({ "name": name, "type": ["null", "State"], "default": null }));
        }
        (1, ..) => {
            let logical = json!({ "type": "long", "logicalType": "unknown", "connect.version": 1 });
            fields.insert(anywhere, json!({ "name": name, "type": logical, "default": "invalid" }));
        }
        (2, _, Some(note), _) => _ = fields.remove(note),
        (3, _, Some(note), _) => fields[note]["type"] = "bytes".into(),
        (4, Some(id), ..) => fields[id]["type"] = "int".into(),
        (5, _, _, Some(state)) => {
            fields[state]["type"]["symbols"].as_array_mut().unwrap().insert(0, name.into());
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

/// Registries drop white space, or keep the text with its comments and any JSON. Normalization writes full names.
fn printed(schema: &Value, rng: &mut Rng) -> String {
    match rng.u8(..4) {
        0 => schema.to_string(),
        1 => format!("// an order\r\n{schema:#}"),
        2 => {
            let deep = "[".repeat(200) + &"]".repeat(200);
            let value = choose(rng, &[r#""\ud83d""#, "1e400", &deep]);
            schema.to_string().replacen('{', &format!("{{\"doc\":{value},"), 2)
        }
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

/// avro.md, "Changes that mislead"
#[test]
fn a_new_unit_of_time_needs_a_type_of_time_and_new_bytes_a_generic_value() {
    kafka_troupe::testkit::run(async {
        let registry = MemoryRegistry::new();
        let record = |schema: Value, data: &[u8]| {
            let id = registry.insert("orders-value", &json!({ "schema": schema.to_string() }));
            TestRecord::value(framed(id, data)).into_record("orders", 0)
        };
        let in_millis = record(json!({ "type": "long", "logicalType": "timestamp-millis" }), &[2]);
        let in_micros = record(json!({ "type": "long", "logicalType": "timestamp-micros" }), &[0xd0, 0x0f]);
        let with_bytes = record(json!({ "type": "array", "items": "bytes" }), &[2, 2, 0xff, 0]);
        let client = registry.client();

        let as_integer = Avro::<i64>::new(&client);
        assert_eq!(
            [decode(&as_integer, &in_millis).await, decode(&as_integer, &in_micros).await],
            [Ok(1), Ok(1000)]
        );

        let as_time = Avro::<std::time::SystemTime>::new(&client);
        assert_eq!(decode(&as_time, &in_millis).await.unwrap(), decode(&as_time, &in_micros).await.unwrap());

        let error = decode(&Avro::<Value>::new(&client), &with_bytes).await.unwrap_err();
        assert_mentions(&error, &["`Avro::generic`"]);
        assert_eq!(decode(&Avro::generic(&client), &with_bytes).await.unwrap().to_string(), r#"["/w=="]"#);

        // PostgreSQL's largest scale is past the limit of a plain number
        let decimal =
            json!({ "type": "bytes", "logicalType": "decimal", "precision": 131_072, "scale": 16_383 });
        let tiny = record(json!({ "type": "array", "items": decimal }), &[2, 2, 15, 0]);
        assert_eq!(decode(&Avro::generic(&client), &tiny).await.unwrap().to_string(), r#"["1.5e-16382"]"#);
    });
}

#[test]
fn the_attributes_that_the_errors_name_work_without_a_readers_schema() {
    #[derive(Debug, PartialEq, serde::Deserialize)]
    struct Lenient {
        #[serde(default)]
        note: String,
        #[serde(alias = "voucher")]
        coupon: Option<i64>,
        state: LenientState,
    }

    #[derive(Debug, PartialEq, serde::Deserialize)]
    enum LenientState {
        Open,
        #[serde(other)]
        Other,
    }

    kafka_troupe::testkit::run(async {
        let registry = MemoryRegistry::new();
        let state = json!({ "type": "enum", "name": "State", "symbols": ["Open", "Held"] });
        let fields = json!([{ "name": "voucher", "type": "long" }, { "name": "state", "type": state }]);
        let schema = json!({ "type": "record", "name": "Order", "fields": fields });
        registry.insert("orders-value", &json!({ "schema": schema.to_string() }));

        let record = TestRecord::value(framed(1, &[14, 2])).into_record("orders", 0);
        let expected = Lenient { note: String::new(), coupon: Some(7), state: LenientState::Other };
        assert_eq!(decode(&Avro::new(&registry.client()), &record).await, Ok(expected));
    });
}
