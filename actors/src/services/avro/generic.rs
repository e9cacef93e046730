//! Values of any schema, and their form in JSON.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use apache_avro::types::Value;
use apache_avro::{BigDecimal, Schema};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::ser::{Error, Serialize, Serializer};

use super::brief;
use super::decoder::{Decoded, Reading};
use super::layout::{MAX_DECIMAL, Node};
use super::schema::Parts;

/// An Avro value with its schema, from [`Avro::generic`](super::Avro::generic).
///
/// `Display` and `Serialize` give plain JSON. A union is its branch's value, bytes are base64, and dates and times are
/// Avro's numbers. Decimals, UUIDs, `NaN` and the infinities are strings.
#[derive(Clone)]
pub struct Generic {
    /// The value, resolved to the reader's schema if the decoder has one.
    pub value: Value,
    reading: Arc<Reading>,
}

impl Generic {
    pub(super) fn read(reading: &Arc<Reading>, mut data: &[u8]) -> Decoded<Self> {
        let value = reading
            .schema
            .parts()
            .reader
            .read_value(&mut data)
            .map_err(|error| reading.error(brief(error)))?;
        Ok(Self { value, reading: Arc::clone(reading) })
    }

    /// The value's schema: the reader's if the decoder has one, and otherwise the writer's. Its name tells the record types
    /// of a topic apart.
    pub fn schema(&self) -> &Schema {
        self.reading.schema.parts().types[0]
    }

    /// The id of the writer's schema, unless the producer wrote a GUID.
    pub fn schema_id(&self) -> Option<u32> {
        self.reading.id.parts().0
    }
}

impl Serialize for Generic {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Typed { value: &self.value, node: 0, schema: self.reading.schema.parts() }.serialize(serializer)
    }
}

impl fmt::Display for Generic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&serde_json::to_string(self).unwrap_or_else(|error| error.to_string()))
    }
}

impl fmt::Debug for Generic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Generic({}, {self})", self.reading.id)
    }
}

/// A value with its type, which has the scale of a decimal.
struct Typed<'v> {
    value: &'v Value,
    node: usize,
    schema: &'v Parts<'v>,
}

impl Serialize for Typed<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let typed = |value, node: &usize| Self { value, node: *node, schema: self.schema };
        let special = |number: f64| number.to_string().replace("inf", "Infinity");
        match (self.value, &self.schema.layout.nodes[self.node], self.schema.types[self.node]) {
            (Value::Record(fields), Node::Record(nodes), _) if fields.len() == nodes.len() => out
                .collect_map(
                    fields.iter().zip(nodes).map(|((name, value), node)| (name, typed(value, node))),
                ),
            (Value::Union(branch, value), Node::Union(nodes), _) if (*branch as usize) < nodes.len() => {
                typed(value, &nodes[*branch as usize]).serialize(out)
            }
            (Value::Array(items), Node::Array(node), _) => {
                out.collect_seq(items.iter().map(|it| typed(it, node)))
            }
            (Value::Map(entries), Node::Map(node), _) => entries
                .iter()
                .map(|(key, it)| (key, typed(it, node)))
                .collect::<BTreeMap<_, _>>()
                .serialize(out),
            (Value::Decimal(number), _, Schema::Decimal(schema)) if schema.scale <= MAX_DECIMAL => out
                .serialize_str(
                    &BigDecimal::new(number.clone().into(), schema.scale as i64).to_plain_string(),
                ),
            (Value::BigDecimal(number), ..) => out.serialize_str(&number.to_plain_string()),
            (Value::Bytes(bytes) | Value::Fixed(_, bytes), ..) => out.serialize_str(&STANDARD.encode(bytes)),
            (Value::Float(number), ..) if number.is_finite() => out.serialize_f32(*number),
            (Value::Float(number), ..) => out.serialize_str(&special((*number).into())),
            (Value::Double(number), ..) if !number.is_finite() => out.serialize_str(&special(*number)),
            (Value::Duration(time), ..) => {
                let parts = [time.months().into(), time.days().into(), u32::from(time.millis())];
                out.collect_map(["months", "days", "millis"].into_iter().zip(parts))
            }
            (other, ..) => {
                serde_json::Value::try_from(other.clone()).map_err(S::Error::custom)?.serialize(out)
            }
        }
    }
}
