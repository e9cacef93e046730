//! Reads only those attributes of a schema's JSON that describe its data.
//!
//! serde_json refuses some JSON that registries store, such as half an emoji in a `doc` or the number
//! `1e400`. It does not check a value that is ignored, so such a schema can still be read without the
//! attributes that do not matter.

use std::fmt;

use serde::de::{Deserialize, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value as Json};

/// The attributes that the parser uses of a writer's schema.
const NEEDED: [&str; 15] = [
    "aliases",
    "connect.name",
    "fields",
    "items",
    "logicalType",
    "name",
    "namespace",
    "org.apache.avro.rust.tuple",
    "org.apache.avro.rust.union_of_records",
    "precision",
    "scale",
    "size",
    "symbols",
    "type",
    "values",
];

/// The JSON of a schema without its documentation, defaults and custom attributes.
pub(super) struct Essentials(pub(super) Json);

impl<'de> Deserialize<'de> for Essentials {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(EssentialsVisitor).map(Self)
    }
}

struct EssentialsVisitor;

impl<'de> Visitor<'de> for EssentialsVisitor {
    type Value = Json;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a schema")
    }

    fn visit_unit<E: Error>(self) -> Result<Json, E> {
        Ok(Json::Null)
    }

    fn visit_bool<E: Error>(self, flag: bool) -> Result<Json, E> {
        Ok(flag.into())
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Json, E> {
        Ok(number.into())
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Json, E> {
        Ok(number.into())
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Json, E> {
        Ok(number.into())
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Json, E> {
        Ok(text.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Json, A::Error> {
        let mut kept = Vec::new();
        while let Some(Essentials(item)) = items.next_element()? {
            kept.push(item);
        }
        Ok(kept.into())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut attributes: A) -> Result<Json, A::Error> {
        let mut kept = Map::new();
        while let Some(key) = attributes.next_key::<String>()? {
            if NEEDED.contains(&key.as_str()) {
                let Essentials(value) = attributes.next_value()?;
                kept.insert(key, value);
            } else {
                attributes.next_value::<IgnoredAny>()?;
            }
        }
        Ok(kept.into())
    }
}
