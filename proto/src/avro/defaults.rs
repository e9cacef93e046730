//! Encodes the default of a field from its JSON, by the table of default values under "Records" in the Avro
//! specification.

use serde_json::Value as Json;

use super::error::{Error, Result};
use super::input::{Flaw, put_items, put_length_prefixed, put_size};
use super::layout::{Field, Kind, Layout, Logical, Node};
use super::scalar::{Scalar, misfit};

/// The most values and characters of a default. A short schema can describe a huge one, because a record's
/// default includes the defaults of the fields that it omits.
const MAX_SIZE: usize = 1 << 18;

/// Appends the default of a field that has no value. The error has the field in its path.
pub(super) fn put_default(layout: &Layout, field: &Field, out: &mut Vec<u8>) -> Result {
    let result = match &field.default {
        None => Err(Error::new("the field has no value and no default")),
        Some(json) => {
            let mut defaults = Defaults { layout, size_left: MAX_SIZE };
            defaults.put(&layout[field.node], json, layout.max_depth, out).map_err(|why| {
                Error::new(format_args!("the field has no value, and its default is invalid: {why}"))
            })
        }
    };
    result.map_err(|error| error.of_type(&layout.describe(&layout[field.node])).in_field(&field.name))
}

/// Writes one default, with the defaults of any fields that it omits.
struct Defaults<'l> {
    layout: &'l Layout,
    /// What remains of [`MAX_SIZE`]. Failed attempts at the branches of a union count too.
    size_left: usize,
}

impl Defaults<'_> {
    /// Appends `json` as the type `node`. The value may have `depth` levels.
    fn put(&mut self, node: &Node, json: &Json, depth: usize, out: &mut Vec<u8>) -> Result {
        let depth = depth.checked_sub(1).ok_or(Flaw::TooDeep)?;
        self.size_left = self.size_left.saturating_sub(own_size(json));
        if self.size_left == 0 {
            return Err(Error::new(format_args!("it has over {MAX_SIZE} values and characters")));
        }

        let layout = self.layout;
        match (&node.kind, json) {
            (Kind::Union(_), _) => self.put_union(node, json, depth, out),
            (Kind::Record(fields), Json::Object(values)) => {
                for field in fields {
                    let value = values.get(&field.name);
                    self.put_field(field, value, depth, out).map_err(|error| error.in_field(&field.name))?;
                }
                Ok(())
            }
            (Kind::Array(item), Json::Array(items)) => {
                let items = items.iter().map(|value| (None, value));
                put_items(out, items, |value, out| self.put(&layout[*item], value, depth, out))
            }
            (Kind::Map(item), Json::Object(entries)) => {
                let entries = entries.iter().map(|(key, value)| (Some(key), value));
                put_items(out, entries, |value, out| self.put(&layout[*item], value, depth, out))
            }
            _ => put_simple(layout, node, json, out),
        }
    }

    /// Appends a default in the first branch that it matches, as the specification says.
    fn put_union(&mut self, union: &Node, json: &Json, depth: usize, out: &mut Vec<u8>) -> Result {
        let layout = self.layout;
        let start = out.len();
        let mut last_error = None;
        for (position, branch) in layout.branches(union).enumerate() {
            if suits(&branch.kind, json) {
                put_size(out, position);
                let Err(error) = self.put(branch, json, depth, out) else { return Ok(()) };
                last_error = Some(error);
                out.truncate(start);
            }
        }
        if let Some(error) = last_error {
            return Err(error);
        }

        // No branch has the default's JSON type. The first may still take it, as a `double` takes "NaN".
        let first = layout.branches(union).next().ok_or_else(|| misfit("the value"))?;
        put_size(out, 0);
        self.put(first, json, depth, out)
    }

    /// Appends the value that a record's default has for a field, or else the field's own default.
    fn put_field(&mut self, field: &Field, value: Option<&Json>, depth: usize, out: &mut Vec<u8>) -> Result {
        match value.or(field.default.as_ref()) {
            Some(value) => self.put(&self.layout[field.node], value, depth, out),
            None => Err(Error::new("the field has no value and no default")),
        }
    }
}

/// What a JSON value counts toward [`MAX_SIZE`], without the values inside it.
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

/// Appends the default of a type without parts.
fn put_simple(layout: &Layout, node: &Node, json: &Json, out: &mut Vec<u8>) -> Result {
    if let Some(scalar) = scalar(node, json) {
        return scalar.put(layout, node, out);
    }

    // Bytes are written as they are, whatever their logical type.
    match (&node.kind, bytes(json)) {
        (Kind::Bytes, Some(bytes)) => put_length_prefixed(out, &bytes),
        (Kind::Fixed(size), Some(bytes)) if bytes.len() == *size => out.extend(bytes),
        _ => return Err(misfit(json)),
    }
    Ok(())
}

/// The value of a default, unless it consists of bytes or does not suit the type.
fn scalar<'j>(node: &Node, json: &'j Json) -> Option<Scalar<'j>> {
    let number = || json.as_f64().or_else(|| parse_java_double(json.as_str()?));
    match (&node.kind, json) {
        (Kind::Null, Json::Null) => Some(Scalar::Null),
        (Kind::Boolean, Json::Bool(value)) => Some(Scalar::Boolean(*value)),
        (Kind::Int | Kind::Long, Json::Number(number)) => {
            let whole = || number.as_f64().filter(|real| real.fract() == 0.0).map(|whole| whole as i128);
            number.as_i128().or_else(whole).map(Scalar::Long)
        }
        (Kind::Float, _) => number().map(|number| Scalar::Float(number as f32)),
        (Kind::Double, _) => number().map(Scalar::Double),
        (Kind::String, Json::String(text)) => Some(Scalar::Text(text)),
        (Kind::Enum { symbols, .. }, Json::String(text)) if symbols.contains(text) => {
            Some(Scalar::Text(text))
        }
        // Sixteen characters are the bytes of a UUID. Any other string is its text.
        (Kind::Fixed(_), Json::String(text))
            if node.logical == Logical::Uuid && text.chars().count() != 16 =>
        {
            Some(Scalar::Text(text))
        }
        _ => None,
    }
}

/// Parses a number in a string like Java's `Double.parseDouble`, which allows the letter of a type, as in
/// `2.5f`.
fn parse_java_double(text: &str) -> Option<f64> {
    let text = text.trim();
    text.parse().ok().or_else(|| text.strip_suffix(['f', 'F', 'd', 'D'])?.parse().ok())
}

/// The bytes of a default. Each code point of a string is one byte. `apache-avro` also accepts an array of
/// numbers.
fn bytes(json: &Json) -> Option<Vec<u8>> {
    match json {
        Json::String(text) => text.chars().map(|point| u8::try_from(point).ok()).collect(),
        Json::Array(items) => items.iter().map(|item| u8::try_from(item.as_u64()?).ok()).collect(),
        _ => None,
    }
}
