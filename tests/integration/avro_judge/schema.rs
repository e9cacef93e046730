//! Random schemas, apart from the ways to write them down.
//!
//! Three logical types are left out, because Java ignores them and Troupe applies them as `apache-avro` does: a `uuid` on
//! `bytes`, a `decimal` with more digits than its `fixed` holds, and any beside the property `avro.java.string`.

use fastrand::Rng;
use serde_json::{Value, json};

use super::Chance;

const NAMESPACES: &[&str] = &["shop", "shop", "com.acme", "shop-prod.public.orders", "1st.größe", "a b", ""];
/// None is `Null`, because a variant of that name could then mean either the symbol or a branch.
pub const SYMBOLS: &[&str] = &["OPEN", "Open", "PAID_OUT", "geprüft", "_1", "NONE", "String"];
const PRIMITIVES: &[&str] = &["null", "boolean", "int", "long", "float", "double", "bytes", "string"];
pub const LOGICAL_TYPES: &[(&str, &str)] = &[
    ("int", "date"),
    ("int", "time-millis"),
    ("long", "time-micros"),
    ("long", "timestamp-millis"),
    ("long", "timestamp-micros"),
    ("long", "timestamp-nanos"),
    ("long", "local-timestamp-millis"),
    ("long", "local-timestamp-micros"),
    ("long", "local-timestamp-nanos"),
    ("string", "uuid"),
    ("bytes", "big-decimal"),
];

#[derive(Clone)]
pub struct Schema {
    pub root: Type,
    pub named: Vec<Named>,
}

#[derive(Clone)]
pub enum Type {
    /// A JSON object, with any logical type.
    Primitive(Value),
    Array(Box<Type>),
    Map(Box<Type>),
    Union(Vec<Type>),
    /// An index of [`Schema::named`].
    Named(usize),
}

#[derive(Clone)]
pub struct Named {
    pub namespace: &'static str,
    pub name: String,
    pub alias: Option<String>,
    pub body: Body,
}

#[derive(Clone)]
pub enum Body {
    Record(Vec<Field>),
    Enum(Vec<&'static str>),
    /// A JSON object without the name.
    Fixed(Value),
}

#[derive(Clone)]
pub struct Field {
    pub name: String,
    pub alias: Option<String>,
    pub of: Type,
    pub has_default: bool,
}

impl Type {
    pub fn primitive(name: &str) -> Self {
        Self::Primitive(json!({ "type": name }))
    }

    /// A shuffled union, without the branches that Avro forbids.
    pub fn union(mut branches: Vec<Self>, rng: &mut Rng) -> Self {
        let mut seen = std::collections::BTreeSet::new();
        branches.retain(|branch| match branch {
            Self::Primitive(json) => seen.insert(json["type"].to_string()),
            Self::Array(_) => seen.insert("array".to_owned()),
            Self::Map(_) => seen.insert("map".to_owned()),
            Self::Named(index) => seen.insert(index.to_string()),
            Self::Union(_) => false,
        });
        rng.shuffle(&mut branches);
        Self::Union(branches)
    }
}

impl Named {
    pub fn full_name(&self) -> String {
        format!("{}.{}", self.namespace, self.name).trim_start_matches('.').to_owned()
    }
}

/// The most digits of a generated decimal on this `bytes` or `fixed`.
pub fn max_precision(json: &Value) -> i64 {
    json["size"].as_f64().map_or(45, |size| ((8.0 * size - 1.0) * std::f64::consts::LOG10_2) as i64)
}

pub struct Generator<'r> {
    pub rng: &'r mut Rng,
    pub named: Vec<Named>,
    /// The records whose fields are being generated.
    pub open: Vec<usize>,
}

pub fn generate(rng: &mut Rng) -> Schema {
    let mut it = Generator { rng, named: Vec::new(), open: Vec::new() };
    let root = if it.rng.one_in(5) { it.any(3) } else { it.record(3) };
    Schema { root, named: it.named }
}

impl Generator<'_> {
    /// A type with at most `depth` levels of new types below it.
    pub fn any(&mut self, depth: u32) -> Type {
        if depth == 0 || !self.rng.one_in(3) {
            return self.branch(depth);
        }
        let branches = match self.rng.u8(..5) {
            0 | 1 => vec![Type::primitive("null"), self.branch(depth - 1)],
            2 => self.alike_records(),
            _ => (0..self.rng.u8(1..6)).map(|_| self.branch(depth - 1)).collect(),
        };
        Type::union(branches, self.rng)
    }

    fn branch(&mut self, depth: u32) -> Type {
        match self.rng.u8(..if depth == 0 { 13 } else { 18 }) {
            0..4 => Type::primitive(self.rng.pick(PRIMITIVES)),
            4..7 => {
                let (base, logical) = self.rng.pick(LOGICAL_TYPES);
                let base = if self.rng.one_in(12) {
                    self.rng.pick(&["int", "long", "double", "string"])
                } else {
                    base
                };
                let logical = if self.rng.one_in(20) {
                    self.rng.pick(&[json!("money"), json!(7)])
                } else {
                    json!(logical)
                };
                Type::Primitive(json!({ "type": base, "logicalType": logical }))
            }
            7 => Type::Primitive(self.decimal(json!({ "type": "bytes" }))),
            8 | 9 => self.fixed(),
            10 => {
                let count = self.rng.usize(1..5);
                let symbols = self.rng.shuffled(SYMBOLS.to_vec())[..count].to_vec();
                self.define("Status", Body::Enum(symbols))
            }
            11 | 12 if !self.named.is_empty() => match self.rng.usize(..self.named.len()) {
                index if self.open.contains(&index) => Type::Array(Box::new(Type::Named(index))),
                index => Type::Named(index),
            },
            11 | 12 => Type::primitive("bytes"),
            13 => Type::Array(Box::new(self.any(depth - 1))),
            14 => Type::Map(Box::new(self.any(depth - 1))),
            _ => self.record(depth - 1),
        }
    }

    fn fixed(&mut self) -> Type {
        let size = self.rng.u32(..20);
        let json = match self.rng.u8(..8) {
            0 | 1 => json!({ "type": "fixed", "size": 16, "logicalType": "uuid" }),
            2 => json!({ "type": "fixed", "size": 12, "logicalType": "duration" }),
            3 => {
                json!({ "type": "fixed", "size": size, "logicalType": self.rng.pick(&["uuid", "duration"]) })
            }
            4 => json!({ "type": "fixed", "size": size }),
            _ => self.decimal(json!({ "type": "fixed", "size": size + 1 })),
        };
        self.define("hash_value", Body::Fixed(json))
    }

    fn decimal(&mut self, mut json: Value) -> Value {
        let precision = self.rng.i64(1..=max_precision(&json));
        json["logicalType"] = json!("decimal");
        json["precision"] = json!(precision);
        if !self.rng.one_in(6) {
            json["scale"] = json!(self.rng.i64(0..=precision));
        }
        if self.rng.one_in(12) {
            let odd = [json!(-1), json!(0), json!("4"), json!(4.0), json!(null), json!(max_precision(&json))];
            json[self.rng.pick(&["precision", "scale"])] = self.rng.pick(&odd);
        }
        json
    }

    fn record(&mut self, depth: u32) -> Type {
        let (index, stem) = (self.named.len(), self.rng.pick(&["Order", "line_item", "Größe", "注文"]));
        let record = self.define(stem, Body::Record(Vec::new()));
        self.open.push(index);
        let count = self.rng.u32(depth / 2..depth + 4);
        let mut fields: Vec<_> = (0..count).map(|number| self.field(number, depth)).collect();
        if self.rng.one_in(8) {
            let branches = vec![Type::primitive("null"), Type::Named(self.rng.pick(&self.open))];
            fields.push(Field { of: Type::union(branches, self.rng), ..self.field(count, 0) });
        }
        self.open.pop();
        self.named[index].body = Body::Record(fields);
        record
    }

    /// The branches of a union whose records differ only in their names, or only in their namespaces.
    fn alike_records(&mut self) -> Vec<Type> {
        let index = self.named.len();
        let first = self.record(0);
        let second = self.define("Deposit", self.named[index].body.clone());
        // against the specification, Java takes `X` inside `twin.X` for an `X` without a namespace
        if self.rng.one_in(5) && !self.named[index].namespace.is_empty() {
            *self.named.last_mut().unwrap() = Named { namespace: "twin", ..self.named[index].clone() };
        }
        [first, second].into_iter().chain(self.rng.bool().then(|| Type::primitive("null"))).collect()
    }

    pub fn field(&mut self, number: u32, depth: u32) -> Field {
        let name =
            format!("{}{number}", self.rng.pick(&["id", "unit_price", "createdAt", "größe", "_", "名"]));
        Field { name, alias: None, of: self.any(depth), has_default: self.rng.one_in(3) }
    }

    fn define(&mut self, stem: &str, body: Body) -> Type {
        let namespace = match self.named.first() {
            Some(first) if !self.rng.one_in(4) => first.namespace,
            _ => self.rng.pick(NAMESPACES),
        };
        let index = self.named.len();
        self.named.push(Named { namespace, name: format!("{stem}{index}"), alias: None, body });
        Type::Named(index)
    }
}
