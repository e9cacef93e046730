//! Writes a schema down in one of the many ways that Java's parser accepts.

use std::collections::BTreeMap;

use fastrand::Rng;
use serde_json::{Value, json};

use super::schema::{Body, Field, Schema, Type};
use super::{Chance, defaults};

/// The texts of the schema's references, and then its own.
pub fn texts(schema: &Schema, rng: &mut Rng) -> Vec<String> {
    let mut speller = Speller { schema, rng, defined: BTreeMap::new() };
    let mut texts = Vec::new();
    let has_references = speller.rng.one_in(4);
    for index in (0..schema.named.len()).rev() {
        if has_references && !speller.defined.contains_key(&index) && speller.rng.one_in(3) {
            texts.push(speller.text(&Type::Named(index)));
        }
    }
    texts.push(speller.text(&schema.root));
    texts
}

struct Speller<'s> {
    schema: &'s Schema,
    rng: &'s mut Rng,
    /// The named types so far, each with its definition once that is complete.
    defined: BTreeMap<usize, Option<Value>>,
}

impl Speller<'_> {
    fn text(&mut self, of: &Type) -> String {
        let json = self.json(of, "");
        match self.rng.u8(..20) {
            0 => format!("/* a \"licence\" **/ {json}\n"),
            1 => format!("{json:#}").replacen('\n', " // it's \"new\n", 2),
            // the last of two equal keys counts
            2 => json.to_string().replacen('{', r#"{"type":"boolean","#, 1),
            _ => json.to_string(),
        }
    }

    fn json(&mut self, of: &Type, namespace: &str) -> Value {
        let json = match of {
            Type::Primitive(it) if it.get("logicalType").is_none() && !self.rng.one_in(4) => {
                return it["type"].clone();
            }
            Type::Primitive(it) => it.clone(),
            Type::Array(items) => json!({ "type": "array", "items": self.json(items, namespace) }),
            Type::Map(values) => json!({ "type": "map", "values": self.json(values, namespace) }),
            Type::Union(branches) => return branches.iter().map(|it| self.json(it, namespace)).collect(),
            Type::Named(index) => return self.named(*index, namespace),
        };
        self.decorated(json)
    }

    fn named(&mut self, index: usize, namespace: &str) -> Value {
        let named = &self.schema.named[index];
        let is_short = named.namespace == namespace && self.rng.bool();
        let mut json = match self.defined.get(&index) {
            None => self.definition(index),
            Some(Some(again)) if self.rng.one_in(if again.get("fields").is_some() { 20 } else { 3 }) => {
                again.clone()
            }
            Some(_) if is_short => return json!(named.name),
            Some(_) => return json!(named.full_name()),
        };
        json["name"] = json!(named.name);
        match self.rng.u8(..8) {
            0 if is_short => json["namespace"] = Value::Null,
            _ if is_short => {}
            0 | 1 => {
                json["name"] = json!(format!("{}.{}", named.namespace, named.name));
                json["namespace"] = json!("ignored");
            }
            _ => json["namespace"] = json!(named.namespace),
        }
        json
    }

    fn definition(&mut self, index: usize) -> Value {
        let named = &self.schema.named[index];
        self.defined.insert(index, None);
        let mut json = match &named.body {
            Body::Fixed(json) => json.clone(),
            Body::Enum(symbols) if self.rng.one_in(3) => json!({ "type": "enum", "symbols": symbols }),
            Body::Enum(symbols) => {
                let default = if self.rng.one_in(10) { json!(7) } else { json!(self.rng.pick(symbols)) };
                json!({ "type": "enum", "symbols": symbols, "default": default })
            }
            Body::Record(fields) => {
                let kind = if self.rng.one_in(20) { "error" } else { "record" };
                json!({ "type": kind, "fields": self.fields(fields, named.namespace) })
            }
        };
        if let Some(alias) = &named.alias {
            json["aliases"] = json!([alias, format!("un-used {index}")]);
        }
        let json = self.decorated(json);
        self.defined.insert(index, Some(json.clone()));
        json
    }

    fn fields(&mut self, fields: &[Field], namespace: &str) -> Vec<Value> {
        if !self.rng.one_in(5) {
            return fields.iter().map(|it| self.field(it, namespace)).collect();
        }
        // the last use of a type defines it, so the others are forward references
        let mut all: Vec<_> = fields.iter().rev().map(|it| self.field(it, namespace)).collect();
        all.reverse();
        all
    }

    fn field(&mut self, field: &Field, namespace: &str) -> Value {
        let mut json = json!({ "name": field.name, "type": self.json(&field.of, namespace) });
        if field.has_default {
            json["default"] = defaults::generate(self.schema, &field.of, self.rng);
        }
        if let Some(alias) = &field.alias {
            json["aliases"] = json!([alias]);
        }
        if self.rng.one_in(40) {
            // it has no effect outside the field's type
            json["logicalType"] = json!("date");
        }
        self.decorated(json)
    }

    /// Sometimes adds a property that changes no value.
    fn decorated(&mut self, mut json: Value) -> Value {
        match self.rng.u8(..60) {
            0 => json["doc"] = self.rng.pick(&[json!(null), json!(7), json!(["a"])]),
            1 => json["doc"] = json!("see a://b /* \\\" # c"),
            2 => json["order"] = json!(self.rng.pick(&["ignore", "DESCENDING"])),
            3 => json["connect.parameters"] = json!({ "type": "record", "scale": "2" }),
            4 if json.get("logicalType").is_none() => json["avro.java.string"] = json!("String"),
            _ => {}
        }
        json
    }
}
