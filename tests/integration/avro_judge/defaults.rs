//! Random defaults of fields. A few are invalid.

use fastrand::Rng;
use serde_json::{Value, json};

use super::Chance;
use super::schema::{Body, Field, Schema, Type};

/// From this depth on, a default is as small as its type allows.
const DEEP: u32 = 3;

pub fn generate(schema: &Schema, of: &Type, rng: &mut Rng) -> Value {
    match of {
        _ if rng.one_in(40) => {
            rng.pick(&[json!(null), json!(1.5), json!(2.0), json!(1_u64 << 40), json!("1"), json!([])])
        }
        Type::Primitive(it) if (it["type"] == "float" || it["type"] == "double") && rng.one_in(3) => {
            json!(rng.pick(&["NaN", "Infinity", "-Infinity", "1.5", "-0.0", " 1e3 ", "2.5f"]))
        }
        _ => value(schema, of, 0, rng),
    }
}

fn value(schema: &Schema, of: &Type, depth: u32, rng: &mut Rng) -> Value {
    let inner = |of, rng: &mut Rng| value(schema, of, depth + 1, rng);
    let items = 0..if depth < DEEP { rng.u8(..3) } else { 0 };
    let is_null = |it: &Type| matches!(it, Type::Primitive(it) if it["type"] == "null");
    match of {
        // a reader's record may contain itself, and then has no valid default
        _ if depth > 3 * DEEP => Value::Null,
        Type::Primitive(json) => leaf(json, rng),
        Type::Array(of) => items.map(|_| inner(of, rng)).collect(),
        Type::Map(of) => items.map(|number| (format!("kü{number}"), inner(of, rng))).collect(),
        Type::Union(branches) if depth >= DEEP && branches.iter().any(is_null) => Value::Null,
        Type::Union(branches) if rng.one_in(8) => inner(&branches[rng.usize(..branches.len())], rng),
        Type::Union(branches) => inner(&branches[0], rng),
        Type::Named(index) => match &schema.named[*index].body {
            Body::Fixed(json) => leaf(json, rng),
            Body::Enum(symbols) => json!(rng.pick(symbols)),
            Body::Record(fields) => {
                // the default of any other field might need this default again
                let may_omit = |it: &Field| it.has_default && matches!(it.of, Type::Primitive(_));
                let given: Vec<_> = fields.iter().filter(|it| !(may_omit(it) && rng.bool())).collect();
                given.into_iter().map(|it| (it.name.clone(), inner(&it.of, rng))).collect()
            }
        },
    }
}

fn leaf(of: &Value, rng: &mut Rng) -> Value {
    match (of["type"].as_str().unwrap(), of["logicalType"].as_str()) {
        ("null", _) => Value::Null,
        ("boolean", _) => json!(rng.bool()),
        ("int", _) => json!(rng.i32(..) >> rng.u8(..32)),
        ("long", _) => json!(rng.i64(..) >> rng.u8(..64)),
        ("float" | "double", _) if rng.bool() => json!(rng.f64() * 10_f64.powi(rng.i32(-30..30))),
        ("float" | "double", _) => {
            rng.pick(&[json!(0), json!(-0.0), json!(0.1), json!(16_777_217), json!(u64::MAX)])
        }
        ("string", Some("uuid")) => json!("123e4567-e89b-12d3-a456-426614174000"),
        ("string", _) => json!(rng.pick(&["", "größe 🦀", "// no /* comment", "\"\\", "null"])),
        ("bytes", Some("big-decimal")) => json!("\u{4}\u{3}è\u{4}"),
        (_, logical) => {
            let size = of["size"].as_u64().unwrap_or_else(|| rng.u64(1..4)) as usize;
            let mut bytes: Vec<_> = (0..size).map(|_| rng.u8(..)).collect();
            if logical == Some("decimal") {
                let limit = 10_i32.pow(of["precision"].as_u64().unwrap_or(1).min(4) as u32);
                let number = rng.i32(1 - limit..limit);
                bytes = (0..size).rev().map(|at| (number >> (8 * at).min(31)) as u8).collect();
            }
            json!(bytes.into_iter().map(char::from).collect::<String>())
        }
    }
}
