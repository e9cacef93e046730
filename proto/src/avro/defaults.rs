//! Encodes the default of a field from its JSON.

use serde_json::Value as Json;

use super::error::{Error, Result};
use super::input::{Flaw, put_items, put_size, put_sized};
use super::layout::{Field, Kind, Layout, Logical, Node};
use super::scalar::{Scalar, misfit};

/// The most values and characters of a default. Records that take the defaults of their fields can multiply them.
const MAX_SIZE: usize = 1 << 18;

/// Appends the default of a field that has no value. The error has the field in its path.
pub(super) fn put_default(layout: &Layout, field: &Field, out: &mut Vec<u8>) -> Result {
    let result = match &field.default {
        None => Err(Error::new("the field has no value and no default")),
        Some(json) => Defaults { layout, size_left: MAX_SIZE }
            .put(&layout[field.node], json, layout.max_depth, out)
            .map_err(|why| {
                Error::new(format_args!("the field has no value, and its default is invalid: {why}"))
            }),
    };
    result.map_err(|error| error.of_type(&layout.describe(&layout[field.node])).in_field(&field.name))
}

struct Defaults<'l> {
    layout: &'l Layout,
    size_left: usize,
}

impl Defaults<'_> {
    fn put(&mut self, node: &Node, json: &Json, depth: usize, out: &mut Vec<u8>) -> Result {
        let (layout, depth) = (self.layout, depth.checked_sub(1).ok_or(Flaw::Deep)?);
        self.size_left = self.size_left.saturating_sub(own_size(json));
        if self.size_left == 0 {
            return Err(Error::new(format_args!("it has over {MAX_SIZE} values and characters")));
        }
        match (&node.kind, json) {
            // the specification takes the first branch that the default matches
            (Kind::Union(_), _) => {
                let (start, mut last_error) = (out.len(), None);
                for (position, branch) in layout.branches(node).enumerate() {
                    if suits(&branch.kind, json) {
                        put_size(out, position);
                        let Err(error) = self.put(branch, json, depth, out) else { return Ok(()) };
                        last_error = Some(error);
                        out.truncate(start);
                    }
                }
                // a default in another form, such as "NaN", may still mean the first branch
                match (last_error, layout.branches(node).next()) {
                    (None, Some(first)) => {
                        put_size(out, 0);
                        self.put(first, json, depth, out)
                    }
                    (error, _) => Err(error.unwrap_or_else(|| misfit("the value"))),
                }
            }
            (Kind::Record(fields), Json::Object(values)) => fields.iter().try_for_each(|field| {
                match values.get(&field.name).or(field.default.as_ref()) {
                    Some(value) => self.put(&layout[field.node], value, depth, out),
                    None => Err(Error::new("the field has no value and no default")),
                }
                .map_err(|error| error.in_field(&field.name))
            }),
            (Kind::Array(item), Json::Array(items)) => {
                put_items(out, items.iter().map(|it| (None, it)), |it, out| {
                    self.put(&layout[*item], it, depth, out)
                })
            }
            (Kind::Map(item), Json::Object(entries)) => {
                let entries = entries.iter().map(|(key, it)| (Some(key), it));
                put_items(out, entries, |it, out| self.put(&layout[*item], it, depth, out))
            }
            _ => put_simple(layout, node, json, out),
        }
    }
}

fn own_size(json: &Json) -> usize {
    1 + match json {
        Json::String(text) => text.len(),
        Json::Object(entries) => entries.keys().map(String::len).sum(),
        _ => 0,
    }
}

/// Whether a default has the JSON type that the specification gives to a kind.
fn suits(kind: &Kind, json: &Json) -> bool {
    match kind {
        Kind::Null => json.is_null(),
        Kind::Boolean => json.is_boolean(),
        Kind::Int | Kind::Long | Kind::Float | Kind::Double => json.is_number(),
        Kind::Bytes | Kind::String | Kind::Fixed(_) | Kind::Enum { .. } => json.is_string(),
        Kind::Array(_) => json.is_array(),
        Kind::Map(_) | Kind::Record(_) => json.is_object(),
        Kind::Union(_) => false,
    }
}

fn put_simple(layout: &Layout, node: &Node, json: &Json, out: &mut Vec<u8>) -> Result {
    let number = || json.as_f64().or_else(|| real(json.as_str()?));
    let scalar = match (&node.kind, json) {
        (Kind::Null, Json::Null) => Some(Scalar::Null),
        (Kind::Boolean, Json::Bool(value)) => Some(Scalar::Boolean(*value)),
        (Kind::Int | Kind::Long, Json::Number(number)) => {
            let whole = || number.as_f64().filter(|it| it.fract() == 0.0).map(|it| it as i128);
            number.as_i128().or_else(whole).map(Scalar::Long)
        }
        (Kind::Float, _) => number().map(|number| Scalar::Float(number as f32)),
        (Kind::Double, _) => number().map(Scalar::Double),
        (Kind::String, Json::String(text)) => Some(Scalar::Text(text)),
        (Kind::Enum { symbols, .. }, Json::String(text)) if symbols.contains(text) => {
            Some(Scalar::Text(text))
        }
        (Kind::Fixed(_), Json::String(text))
            if node.logical == Logical::Uuid && text.chars().count() != 16 =>
        {
            Some(Scalar::Text(text))
        }
        _ => None,
    };
    match (scalar, &node.kind, scalar.map_or_else(|| bytes(json), |_| None)) {
        (Some(scalar), ..) => scalar.put(layout, node, out)?,
        (_, Kind::Bytes, Some(bytes)) => put_sized(out, &bytes),
        (_, Kind::Fixed(size), Some(bytes)) if bytes.len() == *size => out.extend(bytes),
        _ => return Err(misfit(json)),
    }
    Ok(())
}

/// Java's text of a number may end with the letter of its type, as in `2.5f`.
fn real(text: &str) -> Option<f64> {
    let text = text.trim();
    text.parse().ok().or_else(|| text.strip_suffix(['f', 'F', 'd', 'D'])?.parse().ok())
}

/// Each code point of a string is one byte. `apache-avro` also accepts an array of numbers.
fn bytes(json: &Json) -> Option<Vec<u8>> {
    match json {
        Json::String(text) => text.chars().map(|point| u8::try_from(point).ok()).collect(),
        Json::Array(items) => items.iter().map(|item| u8::try_from(item.as_u64()?).ok()).collect(),
        _ => None,
    }
}
