//! The form of a generic value in plain JSON.

use std::collections::BTreeMap;

use apache_avro::BigDecimal;
use apache_avro::types::Value;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::ser::{Error, Serialize, Serializer};

use super::decimal;
use super::input::MAX_DECIMAL;
use super::layout::{Kind, Layout, Logical, Node};

/// A value with its type. The type is needed because only it has the scale of a decimal.
#[derive(Clone, Copy)]
pub(super) struct Typed<'v> {
    pub(super) value: &'v Value,
    pub(super) node: &'v Node,
    pub(super) layout: &'v Layout,
}

impl Serialize for Typed<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let typed = |value, node: usize| Self { value, node: &self.layout[node], ..*self };
        // JSON has no NaN or infinity, so they become the strings `NaN`, `Infinity` and `-Infinity`.
        let non_finite = |number: f64| number.to_string().replace("inf", "Infinity");

        match (self.value, &self.node.kind, self.node.logical) {
            (Value::Record(values), Kind::Record(fields), _) if values.len() == fields.len() => {
                let pairs = values.iter().zip(fields);
                out.collect_map(pairs.map(|((name, value), field)| (name, typed(value, field.node))))
            }
            (Value::Union(branch, value), Kind::Union(nodes), _) if (*branch as usize) < nodes.len() => {
                typed(value, nodes[*branch as usize]).serialize(out)
            }
            (Value::Array(items), Kind::Array(node), _) => {
                out.collect_seq(items.iter().map(|item| typed(item, *node)))
            }
            (Value::Map(entries), Kind::Map(node), _) => {
                let sorted: BTreeMap<_, _> =
                    entries.iter().map(|(key, value)| (key, typed(value, *node))).collect();
                sorted.serialize(out)
            }
            (Value::Decimal(unscaled), _, Logical::Decimal { scale, .. }) => {
                let number = BigDecimal::new(unscaled.clone().into(), scale as i64);
                let text = if scale <= MAX_DECIMAL {
                    number.to_plain_string()
                } else {
                    number.to_scientific_notation()
                };
                out.serialize_str(&text)
            }
            (Value::BigDecimal(number), ..) => out.serialize_str(&decimal::text(number)),
            (Value::Bytes(bytes) | Value::Fixed(_, bytes), ..) => out.serialize_str(&STANDARD.encode(bytes)),
            (Value::Float(number), ..) if number.is_finite() => out.serialize_f32(*number),
            (Value::Float(number), ..) => out.serialize_str(&non_finite((*number).into())),
            (Value::Double(number), ..) if !number.is_finite() => out.serialize_str(&non_finite(*number)),
            (Value::Duration(time), ..) => {
                let parts = [time.months().into(), time.days().into(), u32::from(time.millis())];
                out.collect_map(["months", "days", "millis"].into_iter().zip(parts))
            }
            (other, ..) => {
                let json = serde_json::Value::try_from(other.clone()).map_err(S::Error::custom)?;
                json.serialize(out)
            }
        }
    }
}
