//! Writes the parts of a struct, a sequence or a map.

use std::ops::Range;

use serde::ser::{self, Serialize};

use super::Output;
use crate::avro::defaults::put_default;
use crate::avro::error::{Error, Result};
use crate::avro::input::{END_OF_BLOCKS, Input, put_size};
use crate::avro::layout::{Field, KEY, Kind, Logical, Node};
use crate::avro::scalar::{Scalar, misfit};
use crate::avro::time::{SECOND, Time};

/// The serializer of a value that serde supplies in parts.
pub(super) struct Compound<'o, 'l> {
    out: &'o mut Output<'l>,
    node: &'l Node,
    parts: Parts<'l>,
}

/// What the parts become, which the Avro type decides.
enum Parts<'l> {
    Record(Record<'l>),
    Items(Items<'l>),
    /// The content of `bytes` or a `fixed`, whose parts are single bytes.
    Bytes(Vec<u8>),
    /// A `SystemTime`, whose parts are its seconds and then its nanoseconds.
    Instant {
        time: &'static Time,
        nanos: i128,
    },
    /// The only part, if there is one, is the value itself.
    Single,
}

impl<'o, 'l> Compound<'o, 'l> {
    /// Begins a value of the type `node`. `length` is the number of parts, if serde knows it.
    pub(super) fn new(out: &'o mut Output<'l>, node: &'l Node, length: Option<usize>) -> Self {
        let parts = match (&node.kind, node.logical) {
            (Kind::Record(fields), _) => {
                Parts::Record(Record { fields, written: 0, current: 0, early: Vec::new() })
            }
            (Kind::Array(item) | Kind::Map(item), _) => {
                Parts::Items(Items::new(&mut out.bytes, &out.layout[*item], length.unwrap_or_default()))
            }
            (Kind::Bytes | Kind::Fixed(_), _) => Parts::Bytes(Vec::new()),
            (_, Logical::Time(time)) => Parts::Instant { time, nanos: 0 },
            _ => Parts::Single,
        };
        Self { out, node, parts }
    }

    /// Begins a value whose only part is written as the type `node`.
    pub(super) fn single(out: &'o mut Output<'l>, node: &'l Node) -> Self {
        Self { out, node, parts: Parts::Single }
    }

    /// Takes the name of the next part: a field of a record, or a key of a map.
    fn name(&mut self, name: &str) -> Result {
        match &mut self.parts {
            Parts::Record(record) => record.select(name),
            Parts::Items(items) => items.key(self.out, name),
            _ => Ok(()),
        }
    }

    /// Writes the next part.
    fn value(&mut self, value: &(impl Serialize + ?Sized)) -> Result {
        // serde_json serves to get the number out of a part of any type.
        let as_unsigned = || serde_json::to_value(value).ok().and_then(|json| json.as_u64());
        match &mut self.parts {
            Parts::Record(record) => {
                let field = record.current()?;
                let start = self.out.bytes.len();
                let node = &self.out.layout[field.node];
                self.out.write(node, value).map_err(|error| error.in_field(&field.name))?;
                record.place(&mut self.out.bytes, start);
            }
            Parts::Items(items) => items.value(self.out, value)?,
            Parts::Bytes(bytes) => {
                let byte = as_unsigned().and_then(|number| number.try_into().ok());
                bytes.push(byte.ok_or_else(|| misfit("a sequence of anything but bytes"))?);
            }
            Parts::Instant { nanos, .. } => {
                // `nanos` begins at 0. After the first part it holds the seconds, and after the second
                // `seconds * SECOND + nanoseconds`.
                let sum = as_unsigned().and_then(|part| nanos.checked_mul(SECOND)?.checked_add(part.into()));
                *nanos = sum.ok_or_else(|| misfit("a struct"))?;
            }
            Parts::Single => self.out.write(self.node, value)?,
        }
        Ok(())
    }

    /// Completes the value. The fields of a record that got no value get their defaults.
    pub(super) fn finish(self) -> Result {
        let Output { layout, bytes: out, .. } = self.out;
        match self.parts {
            Parts::Record(mut record) => {
                while let Some(field) = record.fields.get(record.written) {
                    put_default(layout, field, out)?;
                    record.advance(out);
                }
            }
            Parts::Items(items) => items.finish(out),
            Parts::Bytes(bytes) => Scalar::Bytes(&bytes).put(layout, self.node, out)?,
            Parts::Instant { time, nanos } => Scalar::Long(time.count(nanos)?).put(layout, self.node, out)?,
            Parts::Single => {}
        }
        Ok(())
    }

    /// Writes the only part.
    pub(super) fn finish_with(mut self, value: &(impl Serialize + ?Sized)) -> Result {
        self.value(value)?;
        self.finish()
    }
}

/// Puts the fields of a record in the schema's order.
struct Record<'l> {
    fields: &'l [Field],
    /// How many fields are in the output.
    written: usize,
    /// The position of the field whose value is next.
    current: usize,
    /// The data of each field that came before its turn. It stays empty while the fields are in order.
    early: Vec<Option<Vec<u8>>>,
}

impl<'l> Record<'l> {
    /// Makes the field with this name or alias the current one.
    fn select(&mut self, name: &str) -> Result {
        if self.fields.get(self.current).is_none_or(|field| field.name != name) {
            self.current = Field::find(self.fields, name)?;
        }
        Ok(())
    }

    /// The field whose value is next. Fails if it already has one.
    fn current(&self) -> Result<&'l Field> {
        let field = self.fields.get(self.current).ok_or_else(|| misfit("a longer tuple"))?;

        let has_value =
            self.current < self.written || self.early.get(self.current).is_some_and(Option::is_some);
        if has_value {
            return Err(Error::new("the field has two values").in_field(&field.name));
        }
        Ok(field)
    }

    /// Keeps the current field's data, which begins at `start`, or sets it aside until its turn.
    fn place(&mut self, out: &mut Vec<u8>, start: usize) {
        if self.current == self.written {
            self.advance(out);
        } else {
            self.early.resize(self.fields.len(), None);
            self.early[self.current] = Some(out.drain(start..).collect());
        }
        self.current += 1;
    }

    /// Counts a written field, and appends those that waited for it.
    fn advance(&mut self, out: &mut Vec<u8>) {
        self.written += 1;
        while let Some(data) = self.early.get_mut(self.written).and_then(Option::take) {
            out.extend(data);
            self.written += 1;
        }
    }
}

/// Writes an array or a map as one block.
struct Items<'l> {
    item: &'l Node,
    /// The count that serde has announced, or zero if it has not.
    announced: usize,
    /// Where that count is in the output.
    announced_at: Range<usize>,
    /// How many items are written.
    count: usize,
    /// Where the last key is in the output.
    key: Option<usize>,
}

impl<'l> Items<'l> {
    fn new(out: &mut Vec<u8>, item: &'l Node, length: usize) -> Self {
        let start = out.len();
        put_size(out, length);
        Self { item, announced: length, announced_at: start..out.len(), count: 0, key: None }
    }

    fn key(&mut self, out: &mut Output<'l>, key: &(impl Serialize + ?Sized)) -> Result {
        self.key = Some(out.bytes.len());
        out.write(&KEY, key)
    }

    fn value(&mut self, out: &mut Output<'l>, value: &(impl Serialize + ?Sized)) -> Result {
        if let Err(error) = out.write(self.item, value) {
            let key = self.key.and_then(|start| Input::new(&out.bytes[start..]).length_prefixed().ok());
            return Err(error.in_item(self.count, key));
        }

        self.count += 1;
        Ok(())
    }

    /// Corrects the block's count if necessary, and ends the array or the map.
    fn finish(self, out: &mut Vec<u8>) {
        if self.count != self.announced {
            let mut count = Vec::new();
            put_size(&mut count, self.count);
            out.splice(self.announced_at, count);
        }

        // Without items, the count of zero is already the end.
        if self.count > 0 {
            out.push(END_OF_BLOCKS);
        }
    }
}

/// Implements serde's traits for sequences, tuples and structs, which differ only in whether parts have
/// names. A row is `Trait::method()`, or `Trait::method(name)` if the method also takes the part's name.
macro_rules! compounds {
    ($($serde:ident::$method:ident($($name:ident)?),)*) => {$(
        impl ser::$serde for Compound<'_, '_> {
            type Ok = ();
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(&mut self, $($name: &'static str,)? value: &T) -> Result {
                $(self.name($name)?;)?
                self.value(value)
            }

            fn end(self) -> Result {
                self.finish()
            }
        }
    )*};
}

compounds! {
    SerializeSeq::serialize_element(),
    SerializeTuple::serialize_element(),
    SerializeTupleStruct::serialize_field(),
    SerializeTupleVariant::serialize_field(),
    SerializeStruct::serialize_field(name),
    SerializeStructVariant::serialize_field(name),
}

impl ser::SerializeMap for Compound<'_, '_> {
    type Ok = ();
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result {
        if let Parts::Items(items) = &mut self.parts {
            return items.key(self.out, key);
        }

        // Otherwise the Avro type is a record, so the key names a field.
        let key = serde_json::to_value(key).map_err(Error::new)?;
        let name = key.as_str().ok_or_else(|| misfit("a map whose keys are not strings"))?;
        self.name(name)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result {
        self.value(value)
    }

    fn end(self) -> Result {
        self.finish()
    }
}
