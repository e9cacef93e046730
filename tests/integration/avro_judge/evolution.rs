//! Derives a reader's schema from a writer's. Most of the changes are compatible.

use fastrand::Rng;
use serde_json::{Value, json};

use super::Chance;
use super::schema::{Body, Field, Generator, LOGICAL_TYPES, Named, SYMBOLS, Schema, Type, max_precision};

pub fn evolve(writer: &Schema, rng: &mut Rng) -> Schema {
    // a new field may be in any of the writer's records, so it must not contain one directly
    let open = (0..writer.named.len()).collect();
    let mut it = Generator { rng, named: writer.named.clone(), open };
    for (index, mut named) in writer.named.iter().cloned().enumerate() {
        it.rename(&mut named);
        match &mut named.body {
            Body::Record(fields) => it.change_fields(fields),
            Body::Enum(symbols) => it.change_symbols(symbols),
            Body::Fixed(json) => it.change_decimal(json),
        }
        it.named[index] = named;
    }
    Schema { root: it.changed(&writer.root), named: it.named }
}

impl Generator<'_> {
    fn rename(&mut self, named: &mut Named) {
        match self.rng.u8(..30) {
            0 | 1 => named.alias = Some(named.name.clone()),
            2 | 3 => {
                named.alias = Some(format!("{}.{}", named.namespace, named.name));
                named.namespace = self.rng.pick(&["shop", "new-shop"]);
            }
            4 => named.namespace = "moved",
            _ => {}
        }
        if named.alias.is_some() || self.rng.one_in(30) {
            named.name.push_str("V2");
        }
    }

    fn change_fields(&mut self, fields: &mut Vec<Field>) {
        fields.retain(|_| !self.rng.one_in(6));
        for field in &mut *fields {
            field.of = self.changed(&field.of);
            if self.rng.one_in(8) {
                field.alias = Some(field.name.clone());
                field.name.push_str("_v2");
            }
        }
        for number in 0..self.rng.pick(&[0, 0, 1, 2]) {
            let mut field = Field { has_default: !self.rng.one_in(60), ..self.field(100 + number, 2) };
            // a new field takes the name that another has given up
            if number == 0 && self.rng.one_in(8) {
                field.name = fields.iter().find_map(|it| it.alias.clone()).unwrap_or(field.name);
            }
            fields.push(field);
        }
        if self.rng.bool() {
            self.rng.shuffle(fields);
        }
    }

    fn change_symbols(&mut self, symbols: &mut Vec<&'static str>) {
        symbols.retain(|_| !self.rng.one_in(8));
        let added = self.rng.pick(SYMBOLS);
        if !symbols.contains(&added) {
            symbols.push(added);
            self.rng.shuffle(symbols);
        }
    }

    fn change_decimal(&mut self, json: &mut Value) {
        for property in ["precision", "scale"] {
            if let Some(number) = json[property].as_i64().filter(|_| self.rng.one_in(4)) {
                json[property] = json!(max_precision(json).min(number + self.rng.i64(-2..4)));
            }
        }
    }

    fn changed(&mut self, old: &Type) -> Type {
        let mut branches = match old {
            Type::Union(all) if self.rng.one_in(30) => return self.rng.pick(all),
            Type::Union(_) if self.rng.one_in(3) => return old.clone(),
            Type::Union(all) => all.iter().map(|it| self.changed_branch(it)).collect(),
            _ if self.rng.one_in(8) => vec![self.changed_branch(old), Type::primitive("null")],
            _ => return self.changed_branch(old),
        };
        if branches.len() > 1 && self.rng.one_in(12) {
            branches.pop();
        }
        if self.rng.one_in(3) {
            branches.push(self.any(1));
        }
        Type::union(branches, self.rng)
    }

    fn changed_branch(&mut self, old: &Type) -> Type {
        match old {
            Type::Primitive(json) => self.changed_primitive(json.clone()),
            Type::Array(items) => Type::Array(Box::new(self.changed(items))),
            Type::Map(values) => Type::Map(Box::new(self.changed(values))),
            Type::Union(_) | Type::Named(_) => old.clone(),
        }
    }

    fn changed_primitive(&mut self, mut json: Value) -> Type {
        self.change_decimal(&mut json);
        let promoted = match json["type"].as_str().unwrap() {
            "int" => self.rng.pick(&["int", "long", "float", "double"]),
            "long" => self.rng.pick(&["long", "float", "double"]),
            "float" => "double",
            "string" | "bytes" => self.rng.pick(&["string", "bytes"]),
            other => other,
        };
        let (base, logical) = self.rng.pick(LOGICAL_TYPES);
        match self.rng.u8(..4) {
            0 => Type::primitive(promoted),
            // arbitrary bytes are no big decimal
            1 if base == promoted && base != "bytes" => {
                Type::Primitive(json!({ "type": base, "logicalType": logical }))
            }
            _ => Type::Primitive(json),
        }
    }
}
