//! Chooses one of the Rust types that an application could use for a value.

use std::collections::BTreeMap;

use fastrand::Rng;
use kafka_troupe::avro::apache_avro::{Decimal, Duration, Uuid};

use super::Chance;
use super::java::{Datum, Field};

pub type Name = &'static str;

/// A value of a Rust type.
#[derive(Clone, Debug, PartialEq)]
pub enum Typed {
    Unit,
    Bool(bool),
    I8(i8),
    I16(i16),
    I32(i32),
    I64(i64),
    I128(i128),
    U8(u8),
    U16(u16),
    U32(u32),
    U64(u64),
    U128(u128),
    F32Bits(u32),
    F64Bits(u64),
    String(String),
    /// Text that is read with `deserialize_any`, as the decimal crates do.
    AnyText(String),
    Bytes(Vec<u8>),
    Decimal(Decimal),
    Duration(Duration),
    Uuid(Uuid),
    Option(Option<Box<Typed>>),
    Newtype(Box<Typed>),
    Vec(Vec<Typed>),
    Map(BTreeMap<String, Typed>),
    /// The name, the order of the fields, and their values.
    Struct(Name, &'static [Name], BTreeMap<String, Typed>),
    /// All variants, this variant, and its content. That is `Unit` in a unit variant, and a struct named
    /// [`INLINE`] in a struct variant.
    Enum(&'static [Name], Name, Box<Typed>),
    /// Troupe has given a value where Java has none.
    Surplus,
}

pub const INLINE: Name = "Inline";

/// The fields that a struct may omit.
#[derive(Clone, Copy)]
pub enum Omit {
    None,
    Defaults,
    Any,
}

pub struct Chooser<'r> {
    pub rng: &'r mut Rng,
    pub omit: Omit,
}

impl Chooser<'_> {
    pub fn choose(&mut self, datum: &Datum) -> Typed {
        let typed = self.bare(datum);
        match (self.rng.u8(..20), datum) {
            (0, _) => Typed::Newtype(Box::new(typed)),
            (1, Datum::Null) => Typed::Option(None),
            (1, _) if !matches!(datum, Datum::Union(..)) => Typed::Option(Some(Box::new(typed))),
            _ => typed,
        }
    }

    fn bare(&mut self, datum: &Datum) -> Typed {
        match datum {
            Datum::Null => Typed::Unit,
            Datum::Boolean(it) => Typed::Bool(*it),
            Datum::Integer(_, _, Some(text)) if self.rng.bool() => Typed::String(text.clone()),
            Datum::Integer(_, number, _) => self.integer(*number),
            Datum::Float(bits) if self.rng.one_in(4) => {
                Typed::F64Bits(f64::from(f32::from_bits(*bits as u32)).to_bits())
            }
            Datum::Float(bits) => Typed::F32Bits(*bits as u32),
            Datum::Double(bits) => Typed::F64Bits(*bits as u64),
            Datum::String(text) if text == "OPEN" => self.variant(vec!["OPEN", "PAID"], "OPEN", Typed::Unit),
            Datum::Uuid(text) if self.rng.bool() => Typed::Uuid(text.parse().unwrap()),
            Datum::String(text) | Datum::Uuid(text) => Typed::String(text.clone()),
            Datum::Bytes(bytes) | Datum::Fixed(bytes) => Typed::Bytes(bytes.clone()),
            Datum::Decimal(unscaled, _) if self.rng.one_in(3) => {
                Typed::Decimal(Decimal::new(unscaled).unwrap())
            }
            Datum::Decimal(_, text) | Datum::BigDecimal(text) => {
                let variants: [fn(String) -> Typed; 2] = [Typed::String, Typed::AnyText];
                self.rng.pick(&variants)(text.clone())
            }
            Datum::Duration(bytes) => Typed::Duration(bytes.into()),
            Datum::Enum(symbols, index) if self.rng.one_in(4) => Typed::String(symbols[*index].clone()),
            Datum::Enum(symbols, index) => {
                self.variant(symbols.iter().map(|it| leak(it)).collect(), leak(&symbols[*index]), Typed::Unit)
            }
            Datum::Union(branches, index, value) => self.union(branches, &branches[*index], value),
            Datum::Array(items) => Typed::Vec(items.iter().map(|it| self.choose(it)).collect()),
            Datum::Map(entries) => {
                Typed::Map(entries.iter().map(|(key, it)| (key.clone(), self.choose(it))).collect())
            }
            Datum::Record(name, fields) => {
                let name = self.rng.pick(&[leak(name), "Unrelated", INLINE]);
                self.record(name, fields)
            }
        }
    }

    fn integer(&mut self, number: i64) -> Typed {
        let widths = [
            number.try_into().map(Typed::I8),
            number.try_into().map(Typed::I16),
            number.try_into().map(Typed::I32),
            Ok(Typed::I64(number)),
            Ok(Typed::I128(number.into())),
            number.try_into().map(Typed::U8),
            number.try_into().map(Typed::U16),
            number.try_into().map(Typed::U32),
            number.try_into().map(Typed::U64),
            number.try_into().map(Typed::U128),
        ];
        self.rng.pick(&widths.into_iter().flatten().collect::<Vec<_>>())
    }

    fn record(&mut self, name: Name, fields: &[Field]) -> Typed {
        let mut fields: Vec<_> = fields.iter().collect();
        fields.retain(|field| match self.omit {
            Omit::None => true,
            Omit::Defaults => !field.is_default || self.rng.one_in(4),
            Omit::Any => !self.rng.one_in(6),
        });
        if self.rng.bool() {
            self.rng.shuffle(&mut fields);
        }
        let order: Vec<_> = fields.iter().map(|it| leak(&it.name)).collect();
        Typed::Struct(
            name,
            order.leak(),
            fields.iter().map(|it| (it.name.clone(), self.choose(&it.value))).collect(),
        )
    }

    fn union(&mut self, branches: &[String], branch: &str, value: &Datum) -> Typed {
        let mut branches: Vec<_> = branches.iter().map(String::as_str).collect();
        if branches.contains(&"null") == self.rng.one_in(5) {
            return self.branch(&branches, branch, value);
        }
        branches.retain(|it| *it != "null");
        Typed::Option((branch != "null").then(|| Box::new(self.branch(&branches, branch, value))))
    }

    fn branch(&mut self, branches: &[&str], branch: &str, value: &Datum) -> Typed {
        if branches.len() == 1 {
            return self.bare(value);
        }
        let is_unique = |name: &str| branches.iter().filter(|it| simple(it) == simple(name)).count() == 1;
        if let Datum::Record(name, fields) = value
            && is_unique(name)
            && self.rng.one_in(4)
        {
            return self.record(leak(name), fields);
        }
        let style = self.rng.u8(..4);
        let variant = |name: &str| match style {
            0 | 1 if is_unique(name) => leak(&pascal_case(simple(name))),
            2 if is_unique(name) => leak(simple(name)),
            _ => leak(name),
        };
        let content = self.bare(value);
        self.variant(branches.iter().map(|it| variant(it)).collect(), variant(branch), content)
    }

    fn variant(&mut self, variants: Vec<Name>, variant: Name, content: Typed) -> Typed {
        Typed::Enum(self.rng.shuffled(variants).leak(), variant, Box::new(content))
    }
}

fn simple(name: &str) -> &str {
    name.rsplit('.').next().unwrap()
}

fn pascal_case(name: &str) -> String {
    let letters = name.split('_').flat_map(str::char_indices);
    letters.map(|(at, letter)| if at == 0 { letter.to_ascii_uppercase() } else { letter }).collect()
}

/// Serde takes only static names.
fn leak(name: &str) -> Name {
    name.to_owned().leak()
}
