//! JSON Schema, whose records are written by Troupe's encoder.

use kafka_troupe::decoder::Json;
use kafka_troupe::schema_registry::{JsonEncoder, Registry};
use kafka_troupe::testkit::MemoryRegistry;
use serde_json::{Value, json};

use super::*;
use crate::schema_registry::refusal;

#[derive(Debug, PartialEq, serde::Deserialize)]
struct Order {
    id: i64,
}

#[derive(Debug)]
struct Reader {
    registry: Registry,
    other_titles: Vec<String>,
    checks_title: bool,
}

impl Settings for Reader {
    type Output = Order;

    fn decoder(&self) -> impl Decoder<Output = Order> {
        if !self.checks_title {
            return Json::new().checked_without_title(&self.registry);
        }

        let orders = Json::new().checked(&self.registry, "Order");
        self.other_titles.iter().fold(orders, |orders, title| orders.also_named(title))
    }

    fn follow(&mut self, advice: &str) -> Option<&'static str> {
        if advice.contains("`.checked_without_title(..)`") {
            self.checks_title = false;
            return Some("checked_without_title");
        }

        self.other_titles.push(advised_name(advice)?);
        Some("also_named")
    }
}

/// Makes a change under which `order` stays valid, and gives it any new member.
fn change(schema: &mut Value, order: &mut Value, rng: &mut Rng) {
    let name = format!("member{}", rng.u16(..));
    let mut add = |subschema: Value, value: Value| {
        schema["properties"][&name] = subschema;
        order[&name] = value;
    };

    match rng.u8(..12) {
        0 => add(json!({ "type": "string", "pattern": "^[\\w-.]+$" }), json!("a-b")),
        1 => add(json!({ "type": "string", "pattern": "^\\p{javaLowerCase}+$" }), json!("ab")),
        2 => add(json!({ "$ref": "#/definitions/Größe" }), json!(3)),
        3 => add(json!({ "$ref": "money.json" }), json!(3)),
        4 => {
            add(
                json!({ "oneOf": [{ "type": "null" }, { "title": "Inner", "type": "number" }] }),
                json!(null),
            );
        }
        5 => add((0..70).fold(json!({}), |inner, _| json!({ "properties": { "next": inner } })), json!({})),
        6 => schema["properties"]["id"]["type"] = "number".into(),
        7 => schema["title"] = choose(rng, &["Customer order", "Bestellung für Zoë", "Order"]).into(),
        8 => _ = schema.as_object_mut().unwrap().remove("title"),
        9 => {
            schema["$id"] =
                choose(rng, &["urn:shop:order", "https://shop.example/order.json", "order"]).into();
        }
        10 => {
            let drafts = ["draft-06/schema#", "draft-07/schema", "draft/2020-12/schema", "schema#"];
            schema["$schema"] = format!("http://json-schema.org/{}", choose(rng, &drafts)).into();
        }
        _ => schema["description"] = "a \"title\": \"Other\"\n".into(),
    }
}

/// Confluent's server and Karapace drop white space, Apicurio keeps it, and Python escapes what is not ASCII.
fn printed(schema: &Value, rng: &mut Rng) -> String {
    let escape = |letter: char| match letter {
        ' '..='~' => letter.to_string(),
        other => format!("\\u{:04x}", u32::from(other)),
    };

    match rng.u8(..3) {
        0 => schema.to_string(),
        1 => format!("{schema:#}\r\n"),
        _ => schema.to_string().chars().map(escape).collect(),
    }
}

async fn latest_encoder(registry: &Registry, needed: &mut Vec<&'static str>) -> JsonEncoder {
    let subject = || registry.subject("orders-value").json();

    let validating = subject().latest().await;
    if let Ok(encoder) = validating {
        assert!(encoder.encode(&json!({ "id": "7" })).is_err());
        return encoder;
    }

    assert_mentions(&refusal(validating), &["`.json().without_validation()`"]);
    needed.push("without_validation");
    subject().without_validation().latest().await.unwrap()
}

#[test]
fn each_record_is_read_or_an_error_names_a_setting_that_works() {
    let needed = run_stories(async |rng| {
        let registry = MemoryRegistry::new();
        registry.insert("money", &json!({ "schemaType": "JSON", "schema": r#"{"type":"integer"}"# }));
        let references = json!([{ "name": "money.json", "subject": "money", "version": 1 }]);

        let mut order = json!({});
        let mut schema = json!({
            "title": "Order",
            "properties": { "id": { "type": "integer" } },
            "definitions": { "Größe": { "type": "integer" } },
        });

        let mut records = Vec::new();
        let mut needed = Vec::new();
        for id in 0..5 {
            let version =
                json!({ "schemaType": "JSON", "schema": printed(&schema, rng), "references": references });
            registry.insert("orders-value", &version);

            order["id"] = id.into();
            let encoder = latest_encoder(&registry.client(), &mut needed).await;
            records.push(Written { value: encoder.encode(&order).unwrap(), expected: Order { id } });

            change(&mut schema, &mut order, rng);
        }

        let reader = Reader { registry: registry.client(), other_titles: Vec::new(), checks_title: true };
        [needed, read_following_advice(reader, &records).await].concat()
    });
    assert_eq!(needed, ["also_named", "checked_without_title", "without_validation"].into());
}
