//! Reads and writes the generic values of `apache-avro`.

use std::collections::HashMap;
use std::sync::LazyLock;

use apache_avro::types::Value;
use apache_avro::util::{DEFAULT_MAX_ALLOCATION_BYTES, max_allocation_bytes};
use apache_avro::{Decimal, Uuid};

use super::decimal;
use super::defaults::put_default;
use super::error::{Error, Result};
use super::input::{Input, put_items, put_size};
use super::layout::{Field, Kind, Layout, Logical, Node};
use super::scalar::{Scalar, misfit};

/// The most memory of a generic value, which the application may have set in `apache-avro`. A value can be
/// far larger than its data, because each record has its own copy of the names of its fields.
static MAX_MEMORY: LazyLock<usize> = LazyLock::new(|| max_allocation_bytes(DEFAULT_MAX_ALLOCATION_BYTES));

/// Reads data that has passed the [check](super::input::check) against `layout`.
pub(super) fn read(layout: &Layout, data: &[u8]) -> Result<Value> {
    Builder { layout, input: Input::new(data), memory_left: *MAX_MEMORY }.value(layout.root())
}

/// Builds a generic value from its data.
struct Builder<'a> {
    layout: &'a Layout,
    input: Input<'a>,
    /// How many more bytes of [`MAX_MEMORY`] the value may take.
    memory_left: usize,
}

impl Builder<'_> {
    fn value(&mut self, node: &Node) -> Result<Value> {
        let layout = self.layout;
        match &node.kind {
            Kind::Record(fields) => self.record(fields),
            Kind::Array(item) => self.array(&layout[*item]),
            Kind::Map(item) => self.map(&layout[*item]),
            Kind::Union(branches) => {
                let (position, branch) = self.input.choose(branches)?;
                let value = self.value(&layout[*branch])?;
                Ok(Value::Union(position as u32, Box::new(value)))
            }
            _ => self.simple(node).map_err(|error| error.of_type(node)),
        }
    }

    fn record(&mut self, fields: &[Field]) -> Result<Value> {
        let mut values = Vec::with_capacity(fields.len());
        for field in fields {
            self.count_memory(size_of::<(String, Value)>() + field.name.len())?;
            let value = self.value(&self.layout[field.node]).map_err(|error| error.in_field(&field.name))?;
            values.push((field.name.clone(), value));
        }
        Ok(Value::Record(values))
    }

    fn array(&mut self, item: &Node) -> Result<Value> {
        let mut items = Vec::new();
        while let count @ 1.. = self.input.block_count()? {
            self.count_memory(count.saturating_mul(size_of::<Value>()))?;
            items.reserve(count);
            for _ in 0..count {
                let value = self.value(item).map_err(|error| error.in_item(items.len(), None))?;
                items.push(value);
            }
        }
        Ok(Value::Array(items))
    }

    fn map(&mut self, item: &Node) -> Result<Value> {
        let mut entries = HashMap::new();
        while let count @ 1.. = self.input.block_count()? {
            self.count_memory(count.saturating_mul(size_of::<(String, Value)>()))?;
            entries.reserve(count);
            for _ in 0..count {
                let key = self.input.string()?;
                let value = self.value(item).map_err(|error| error.in_item(0, Some(key.as_bytes())))?;
                entries.insert(key.to_owned(), value);
            }
        }
        Ok(Value::Map(entries))
    }

    /// Reads a value without parts.
    #[inline]
    fn simple(&mut self, node: &Node) -> Result<Value> {
        let input = &mut self.input;
        Ok(match &node.kind {
            Kind::Boolean => Value::Boolean(input.boolean()?),
            Kind::Int => int_variant(node)(input.int()?),
            Kind::Long => long_variant(node)(input.long()?),
            Kind::Float => Value::Float(f32::from_le_bytes(input.byte_array()?)),
            Kind::Double => Value::Double(f64::from_le_bytes(input.byte_array()?)),
            Kind::String => {
                let text = input.string()?;
                // By default, Java does not check a UUID, so an invalid one stays a string.
                if matches!(node.logical, Logical::Uuid)
                    && let Ok(uuid) = Uuid::try_parse(text)
                {
                    Value::Uuid(uuid)
                } else {
                    Value::String(text.to_owned())
                }
            }
            Kind::Bytes | Kind::Fixed(_) => binary(node, input.bytes(node)?),
            Kind::Enum { symbols, .. } => {
                let (position, symbol) = input.choose(symbols)?;
                self.count_memory(symbol.len())?;
                Value::Enum(position as u32, symbol.clone())
            }
            _ => Value::Null,
        })
    }

    /// Counts memory that the value is about to take. Fails beyond [`MAX_MEMORY`].
    fn count_memory(&mut self, bytes: usize) -> Result {
        let exceeded =
            || Error::new(format_args!("the generic value needs over {} bytes of memory", *MAX_MEMORY));
        self.memory_left = self.memory_left.checked_sub(bytes).ok_or_else(exceeded)?;
        Ok(())
    }
}

/// The variant of [`Value`] for an `int` with the logical type of `node`.
fn int_variant(node: &Node) -> fn(i32) -> Value {
    match node.logical.name() {
        Some("date") => Value::Date,
        Some("time-millis") => Value::TimeMillis,
        _ => Value::Int,
    }
}

/// The variant of [`Value`] for a `long` with the logical type of `node`.
fn long_variant(node: &Node) -> fn(i64) -> Value {
    match node.logical.name() {
        Some("time-micros") => Value::TimeMicros,
        Some("timestamp-millis") => Value::TimestampMillis,
        Some("timestamp-micros") => Value::TimestampMicros,
        Some("timestamp-nanos") => Value::TimestampNanos,
        Some("local-timestamp-millis") => Value::LocalTimestampMillis,
        Some("local-timestamp-micros") => Value::LocalTimestampMicros,
        Some("local-timestamp-nanos") => Value::LocalTimestampNanos,
        _ => Value::Long,
    }
}

/// The value of `bytes` or a `fixed`. Bytes that are invalid for their logical type stay bytes, as they do in
/// Java.
fn binary(node: &Node, bytes: &[u8]) -> Value {
    let logical = match node.logical {
        Logical::Decimal { .. } => Decimal::new(bytes).ok().map(Value::Decimal),
        Logical::BigDecimal => decimal::read(node, bytes).ok().map(Value::BigDecimal),
        Logical::Uuid => Uuid::from_slice(bytes).ok().map(Value::Uuid),
        Logical::Duration => <[u8; 12]>::try_from(bytes).ok().map(|bytes| Value::Duration(bytes.into())),
        _ => None,
    };

    logical.unwrap_or_else(|| match node.kind {
        Kind::Fixed(size) => Value::Fixed(size, bytes.to_vec()),
        _ => Value::Bytes(bytes.to_vec()),
    })
}

/// Appends a value as the type `node`.
pub(super) fn write(layout: &Layout, node: &Node, value: &Value, out: &mut Vec<u8>) -> Result {
    let result = match (value, &node.kind, scalar(value)) {
        (_, _, Some(scalar)) => scalar.put(layout, node, out),
        (Value::Union(position, value), Kind::Union(branches), _) => match branches.get(*position as usize) {
            Some(branch) => {
                put_size(out, *position as usize);
                write(layout, &layout[*branch], value, out)
            }
            None => Err(Error::new(format_args!("the union has no branch {position}"))),
        },
        (Value::Union(_, value), ..) => write(layout, node, value, out),
        (_, Kind::Union(_), _) => write_branch(layout, node, value, out),
        (Value::Array(items), Kind::Array(item), _) => {
            let items = items.iter().map(|value| (None, value));
            put_items(out, items, |value, out| write(layout, &layout[*item], value, out))
        }
        (Value::Map(entries), Kind::Map(item), _) => {
            let entries = entries.iter().map(|(key, value)| (Some(key), value));
            put_items(out, entries, |value, out| write(layout, &layout[*item], value, out))
        }
        (Value::Record(values), Kind::Record(fields), _) => write_record(layout, fields, values, out),
        _ => write_logical(layout, node, value, out),
    };
    result.map_err(|error| error.of_type(&layout.describe(node)))
}

fn scalar(value: &Value) -> Option<Scalar<'_>> {
    Some(match value {
        Value::Null => Scalar::Null,
        Value::Boolean(value) => Scalar::Boolean(*value),
        Value::Int(number) => Scalar::Int(*number),
        Value::Long(number) => Scalar::Long((*number).into()),
        Value::Float(number) => Scalar::Float(*number),
        Value::Double(number) => Scalar::Double(*number),
        Value::String(text) => Scalar::Text(text),
        Value::Bytes(bytes) | Value::Fixed(_, bytes) => Scalar::Bytes(bytes),
        _ => return None,
    })
}

/// Writes a value that does not name its branch, in the only one that holds it.
fn write_branch(layout: &Layout, union: &Node, value: &Value, out: &mut Vec<u8>) -> Result {
    let mut fitting = Vec::new();
    let mut last_error = None;
    for (position, branch) in layout.branches(union).enumerate().filter(|(_, branch)| !branch.is_null()) {
        let mut data = Vec::new();
        put_size(&mut data, position);
        match write(layout, branch, value, &mut data) {
            Ok(()) => fitting.push((branch, data)),
            Err(error) => last_error = Some(error),
        }
    }

    // If several records fit, those that need no default are preferred.
    if let Value::Record(values) = value {
        let is_complete = |record: &Node| record.fields().is_some_and(|fields| fields.len() == values.len());
        if fitting.iter().any(|(branch, _)| is_complete(branch)) {
            fitting.retain(|(branch, _)| is_complete(branch));
        }
    }

    match &fitting[..] {
        [] => Err(last_error.unwrap_or_else(|| misfit("the value"))),
        [(_, data)] => {
            out.extend_from_slice(data);
            Ok(())
        }
        [(first, _), (second, _), ..] => Err(Error::new(format_args!(
            "the value fits both {first} and {second}; choose one with Value::Union"
        ))),
    }
}

/// Writes values in the order of the schema's fields. A field without a value gets its default.
fn write_record(layout: &Layout, fields: &[Field], values: &[(String, Value)], out: &mut Vec<u8>) -> Result {
    let mut ordered = vec![None; fields.len()];
    for (index, (name, value)) in values.iter().enumerate() {
        let is_in_order = fields.get(index).is_some_and(|field| field.name == *name);
        let position = if is_in_order { index } else { Field::find(fields, name)? };

        let earlier = ordered[position].replace(value);
        if earlier.is_some() {
            return Err(Error::new("the field has two values").in_field(name));
        }
    }

    for (field, value) in fields.iter().zip(ordered) {
        match value {
            Some(value) => {
                write(layout, &layout[field.node], value, out)
                    .map_err(|error| error.in_field(&field.name))?;
            }
            None => put_default(layout, field, out)?,
        }
    }
    Ok(())
}

/// Writes a symbol, or a value of a logical type, which needs a type with the same meaning.
fn write_logical(layout: &Layout, node: &Node, value: &Value, out: &mut Vec<u8>) -> Result {
    let mut put = |scalar: Scalar<'_>| scalar.put(layout, node, out);
    match (value, node.logical) {
        (Value::Enum(_, symbol), _) if matches!(node.kind, Kind::Enum { .. }) => put(Scalar::Text(symbol)),
        (Value::Uuid(uuid), Logical::Uuid) => put(Scalar::Bytes(uuid.as_bytes())),
        (Value::Duration(duration), Logical::Duration) => put(Scalar::Bytes(&<[u8; 12]>::from(duration))),
        (Value::Decimal(number), Logical::Decimal { .. }) => {
            let unscaled = Vec::try_from(number).map_err(Error::new)?;
            put(Scalar::Bytes(&unscaled))
        }
        (Value::BigDecimal(number), _) if node.is_decimal() => decimal::put(out, node, number),
        // These guards hold if reading the type `node` would give the same variant of `Value`.
        (Value::Date(count) | Value::TimeMillis(count), _) if int_variant(node)(*count) == *value => {
            put(Scalar::Int(*count))
        }
        (
            Value::TimeMicros(count)
            | Value::TimestampMillis(count)
            | Value::TimestampMicros(count)
            | Value::TimestampNanos(count)
            | Value::LocalTimestampMillis(count)
            | Value::LocalTimestampMicros(count)
            | Value::LocalTimestampNanos(count),
            _,
        ) if long_variant(node)(*count) == *value => put(Scalar::Long((*count).into())),
        _ => Err(misfit(format_args!("a Value::{:?}", apache_avro::types::ValueKind::from(value)))),
    }
}
