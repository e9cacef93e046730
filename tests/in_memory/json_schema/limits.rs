//! Schemas and values that would cost too much. Without the limits, most of these overflow the stack or never end.

use kafka_troupe::schema_registry::{JsonEncoder, RegistryError};
use kafka_troupe::testkit::MemoryRegistry;
use serde_json::{Map, Value, json};

use super::{insert, violation};
use crate::harness::*;
use crate::schema_registry::refusal;

async fn encoder_of(schema: &Value) -> Result<JsonEncoder, RegistryError> {
    let registry = MemoryRegistry::new();
    insert(&registry, "orders-value", schema);
    registry.client().subject("orders-value").json().latest().await
}

/// A schema with `length` definitions, each of which `link` makes of a reference to the next. The last is an integer.
fn chain(length: usize, link: impl Fn(Value) -> Value) -> Value {
    let reference = |number: usize| json!({ "$ref": format!("#/definitions/{number}") });

    let mut definitions = Map::new();
    for number in 0..length {
        definitions.insert(number.to_string(), link(reference(number + 1)));
    }
    definitions.insert(length.to_string(), json!({ "type": "integer" }));

    json!({ "definitions": definitions, "$ref": "#/definitions/0" })
}

fn nested(depth: usize, innermost: Value, wrap: impl Fn(Value) -> Value) -> Value {
    (0..depth).fold(innermost, |inner, _| wrap(inner))
}

#[test]
fn a_schema_at_each_limit_works_and_one_past_it_is_refused() {
    kafka_troupe::testkit::run(async {
        let with_text =
            |bytes: usize| json!({ "description": " ".repeat(bytes - r#"{"description":""}"#.len()) });
        let with_depth = |depth: usize| nested(depth - 1, json!({}), |inner| json!({ "items": inner }));
        // the root and the integer are subschemas too
        let with_chain = |length: usize| chain(length - 2, |next| next);
        let with_subschemas = |count: usize| json!({ "items": vec![json!({}); count - 1] });

        type OfSize<'a> = &'a dyn Fn(usize) -> Value;
        let cases: [(OfSize<'_>, usize, &str); 4] = [
            (&with_text, 4 << 20, "exceed 4194304 bytes"),
            (&with_depth, 127, "recursion limit exceeded"),
            (&with_chain, 32, "one of over 32, which is the limit"),
            (&with_subschemas, 20_000, "over 20000 subschemas"),
        ];
        for (schema, limit, mention) in cases {
            encoder_of(&schema(limit)).await.unwrap().encode(&1).unwrap();
            assert_mentions(&refusal(encoder_of(&schema(limit + 1)).await), &[mention]);
        }
    });
}

#[test]
fn a_schema_that_applies_itself_without_end_is_refused() {
    kafka_troupe::testkit::run(async {
        let endless = json!({ "properties": { "a": { "allOf": [{ "$ref": "#/properties/a" }] } } });
        assert_mentions(&refusal(encoder_of(&endless).await), &["#/properties/a", "an endless chain"]);

        assert_mentions(&refusal(encoder_of(&chain(15_000, |next| next)).await), &["one of over 32"]);
    });
}

#[test]
fn a_recursive_schema_validates_values_to_the_depth_that_readers_accept() {
    kafka_troupe::testkit::run(async {
        let encoder = encoder_of(&json!({ "type": "array", "items": { "$ref": "#" } })).await.unwrap();
        let arrays = |depth, innermost| nested(depth, innermost, |inner| json!([inner]));

        encoder.encode(&arrays(126, json!([]))).unwrap();
        assert_mentions(&violation(encoder.encode(&arrays(127, json!(1)))), &["at /0/0/0/", "not of type"]);
        assert_mentions(&violation(encoder.encode(&arrays(127, json!([])))), &["recursion limit exceeded"]);
    });
}

#[test]
fn a_value_with_too_many_errors_to_collect_is_still_refused() {
    kafka_troupe::testkit::run(async {
        let operation = |name| json!({ "type": "object", "properties": { "of": { "$ref": "#" }, "op": { "const": name } } });
        let mut alternatives = ["abs", "neg", "sin", "cos", "log"].map(operation).to_vec();
        alternatives.push(json!({ "type": "number" }));
        let encoder = encoder_of(&json!({ "oneOf": alternatives })).await.unwrap();

        let formula = |depth, operand| nested(depth, operand, |inner| json!({ "op": "log", "of": inner }));
        encoder.encode(&formula(30, json!(1))).unwrap();
        assert_mentions(&violation(encoder.encode(&formula(2, json!("x")))), &["at /of/o"]);
        assert_mentions(
            &violation(encoder.encode(&formula(30, json!("x")))),
            &["too many nested alternatives"],
        );
    });
}

#[test]
fn the_longest_chain_at_each_level_of_a_value_fits_the_stack_of_a_stream() {
    // The reference in `items`, the root and the array are 3 of the 32 or 31 subschemas.
    let of_references = (chain(29, |next| next), "29", 32);
    let of_alternatives = (chain(14, |next| json!({ "oneOf": [next, false] })), "14", 33);

    for (mut schema, last, max_levels) in [of_references, of_alternatives] {
        schema["definitions"][last] = json!({ "type": "array", "items": { "$ref": "#" } });
        let encoder = kafka_troupe::testkit::run(async { encoder_of(&schema).await.unwrap() });

        let encode = move || {
            let with_levels =
                |levels: usize, innermost| nested(levels - 1, innermost, |inner| json!([inner]));
            encoder.encode(&with_levels(max_levels, json!([]))).unwrap();
            assert_mentions(&violation(encoder.encode(&with_levels(max_levels, json!(1)))), &["at /0/0/0/"]);

            for levels in [max_levels + 1, 127] {
                let refused = violation(encoder.encode(&with_levels(levels, json!([]))));
                assert_mentions(&refused, &[&format!("over {max_levels} levels")]);
            }
        };
        std::thread::Builder::new().stack_size(2 << 20).spawn(encode).unwrap().join().unwrap();
    }
}
