//! Walks an encoded message, and writes its JSON.

use std::collections::BTreeMap;

use prost::encoding::WireType;
use prost_reflect::{DescriptorPool, DynamicMessage};
use prost_types::field_descriptor_proto::Type;

use super::catalog::{Catalog, DeclaredType, Definition, Field, Found, Message};
use super::scalar::{self, WRONG_WIRE_TYPE, quoted};
use super::wire::{Occurrence, Wire};
use crate::input::excerpt;

/// The deepest nesting of messages, including those inside an `Any`. An unoptimized build needs up to 8 MiB
/// of stack for it.
pub(crate) const MAX_LEVELS: usize = 1000;
/// The longest JSON. A few bytes of a message can repeat a long name.
const MAX_JSON_BYTES: usize = 512 << 20;
/// The most bytes of a name that an error quotes.
const MAX_QUOTED_BYTES: usize = 200;

/// The types of `google.protobuf` that have their own form in JSON, and cannot contain an `Any`.
const SPECIAL_TYPES: [&str; 16] = [
    "BoolValue",
    "BytesValue",
    "DoubleValue",
    "Duration",
    "Empty",
    "FieldMask",
    "FloatValue",
    "Int32Value",
    "Int64Value",
    "ListValue",
    "StringValue",
    "Struct",
    "Timestamp",
    "UInt32Value",
    "UInt64Value",
    "Value",
];

impl Catalog {
    /// Returns the canonical JSON of an encoded message of the type `full_name`.
    ///
    /// An `Any` of an unknown type becomes `{"@type":"URL","@base64":"DATA"}`.
    ///
    /// # Errors
    /// Returns the reason if the bytes do not fit the type, use a type that no file defines, or are past a
    /// limit.
    pub fn json(&self, full_name: &str, encoded: &[u8]) -> Result<String, String> {
        let name = excerpt(full_name, MAX_QUOTED_BYTES);
        let Some(FieldType::Message(message_type)) = self.find(full_name).map(FieldType::of) else {
            return Err(format!("the schema has no message {name}"));
        };

        let mut printer = Printer { catalog: self, json: String::new(), levels: 0 };
        match printer.message(message_type, &[encoded]) {
            Ok(()) => Ok(printer.json),
            Err(Failure { field: Some(field), why }) => {
                Err(format!("not a {name}: the field {field}: {why}"))
            }
            Err(Failure { field: None, why }) => Err(format!("not a {name}: {why}")),
        }
    }
}

struct Printer<'c> {
    /// Where the type of an `Any` is looked up.
    catalog: &'c Catalog,
    json: String,
    /// The number of messages that have begun and not ended.
    levels: usize,
}

struct Failure {
    /// The innermost field that has failed.
    field: Option<String>,
    why: String,
}

type Printed = Result<(), Failure>;

#[derive(Clone, Copy)]
enum FieldType<'c> {
    Scalar(Type),
    Enum(&'c BTreeMap<i32, String>),
    /// The enum `google.protobuf.NullValue`.
    Null,
    Message(MessageType<'c>),
}

#[derive(Clone, Copy)]
struct MessageType<'c> {
    found: Found<'c>,
    message: &'c Message,
}

/// The occurrences of a message's known fields, by their numbers.
type Values<'m> = BTreeMap<u32, Vec<Wire<'m>>>;

impl<'c> Printer<'c> {
    /// Prints a message that is the merger of `parts`, as a field is that occurs more than once.
    fn message(&mut self, message_type: MessageType<'c>, parts: &[&[u8]]) -> Printed {
        if self.levels == MAX_LEVELS {
            return Err(format!("its messages are nested past the limit of {MAX_LEVELS} levels").into());
        }
        self.levels += 1;

        match message_type.special_name() {
            Some("Any") => self.any(message_type, parts)?,
            // prost-reflect would print NaN and the infinities as null, which means that the field is not set
            Some("DoubleValue") => self.wrapped(Type::Double, message_type, parts)?,
            Some("FloatValue") => self.wrapped(Type::Float, message_type, parts)?,
            Some(name) => self.json += &special_json(name, parts)?,
            None => {
                self.json.push('{');
                self.fields(message_type, parts)?;
                self.json.push('}');
            }
        }

        self.levels -= 1;
        Ok(())
    }

    fn wrapped(&mut self, scalar: Type, wrapper: MessageType<'c>, parts: &[&[u8]]) -> Printed {
        let occurrences = wrapper.values(parts)?.remove(&1).unwrap_or_default();
        self.value(FieldType::Scalar(scalar), &occurrences)
    }

    fn any(&mut self, any_type: MessageType<'c>, parts: &[&[u8]]) -> Printed {
        let values = any_type.values(parts)?;
        let bytes_of = |number: u32| match values.get(&number).and_then(|occurrences| occurrences.last()) {
            Some(Wire::Delimited(bytes)) => Ok(*bytes),
            Some(_) => Err(WRONG_WIRE_TYPE.to_owned()),
            None => Ok(&[][..]),
        };

        let type_url = String::from_utf8_lossy(bytes_of(1)?);
        let value = bytes_of(2)?;

        self.json.push('{');
        if !type_url.is_empty() || !value.is_empty() {
            self.begin_member("@type")?;
            self.json += &quoted(&type_url);
            self.content_of_any(&type_url, value)?;
        }
        self.json.push('}');
        Ok(())
    }

    fn content_of_any(&mut self, type_url: &str, encoded: &[u8]) -> Printed {
        let full_name = type_url.rsplit('/').next().unwrap_or_default();

        match self.catalog.find(full_name).map(FieldType::of) {
            Some(FieldType::Message(content)) if content.special_name().is_some() => {
                self.begin_member("value")?;
                self.message(content, &[encoded])
            }
            Some(FieldType::Message(content)) => self.fields(content, &[encoded]),
            _ => {
                self.begin_member("@base64")?;
                self.json += &scalar::base64(encoded);
                Ok(())
            }
        }
    }

    /// Prints the members of an object: first the fields and then the extensions, each by their numbers.
    fn fields(&mut self, owner: MessageType<'c>, parts: &[&[u8]]) -> Printed {
        let values = owner.values(parts)?;

        let mut numbers: Vec<&u32> = values.keys().collect();
        numbers.sort_by_key(|number| owner.message.fields[number].is_extension);

        for number in numbers {
            let field = &owner.message.fields[number];
            let key = owner.found.key_of(field);
            self.field(owner, field, &key, &values[number]).map_err(|failure| failure.in_field(&key))?;
        }
        Ok(())
    }

    fn field(&mut self, owner: MessageType<'c>, field: &Field, key: &str, values: &[Wire<'_>]) -> Printed {
        let field_type = owner.type_of(field)?;

        if !field.is_repeated {
            let is_plain = !field.has_presence && !matches!(field_type, FieldType::Message(_));
            if is_plain && values.last().is_some_and(|last| field_type.is_zero(*last)) {
                return Ok(());
            }

            self.begin_member(key)?;
            return self.value(field_type, values);
        }

        let items = field_type.unpacked(values)?;
        if items.is_empty() {
            return Ok(());
        }

        self.begin_member(key)?;
        match field_type {
            FieldType::Message(entry) if entry.message.is_map_entry => self.map(entry, &items),
            _ => self.list(field_type, &items),
        }
    }

    fn list(&mut self, item_type: FieldType<'c>, items: &[Wire<'_>]) -> Printed {
        self.json.push('[');
        for item in items {
            self.begin_item()?;
            self.value(item_type, &[*item])?;
        }
        self.json.push(']');
        Ok(())
    }

    fn map(&mut self, entry: MessageType<'c>, entries: &[Wire<'_>]) -> Printed {
        let (Some(key_field), Some(value_field)) =
            (entry.message.fields.get(&1), entry.message.fields.get(&2))
        else {
            return Err("the entry of its map lacks the key or the value".to_owned().into());
        };
        let DeclaredType::Scalar(key_type) = key_field.declared_type else {
            return Err("the key of its map is not a scalar".to_owned().into());
        };
        let value_type = entry.type_of(value_field)?;

        // the last entry of a key replaces the earlier ones
        let mut by_key = BTreeMap::new();
        for encoded in entries {
            let mut values = entry.values(&[fields_of(*encoded)?])?;

            let key = values.get(&1).and_then(|keys| keys.last().copied());
            let key = scalar::json_of(key_type, key.unwrap_or(Wire::zero(scalar::wire_type_of(key_type))))?;
            let key = if key.starts_with('"') { key } else { quoted(&key) };

            by_key.insert(key, values.remove(&2).unwrap_or_default());
        }

        self.json.push('{');
        for (key, values) in by_key {
            self.begin_item()?;
            self.json += &key;
            self.json.push(':');
            self.value(value_type, &values)?;
        }
        self.json.push('}');
        Ok(())
    }

    /// Prints one value. If it has several occurrences, those of a message are merged, and otherwise the last
    /// one applies.
    fn value(&mut self, value_type: FieldType<'c>, occurrences: &[Wire<'_>]) -> Printed {
        let last = occurrences.last().copied().unwrap_or(Wire::zero(value_type.wire_type()));

        match (value_type, last) {
            (FieldType::Message(message_type), _) => {
                let parts: Vec<&[u8]> =
                    occurrences.iter().copied().map(fields_of).collect::<Result<_, _>>()?;
                self.message(message_type, &parts)?;
            }
            (FieldType::Scalar(scalar), _) => self.json += &scalar::json_of(scalar, last)?,
            (FieldType::Enum(names), Wire::Varint(number)) => {
                let number = number as i32;
                self.json += &names.get(&number).map_or_else(|| number.to_string(), |name| quoted(name));
            }
            (FieldType::Null, Wire::Varint(_)) => self.json += "null",
            (FieldType::Enum(_) | FieldType::Null, _) => return Err(WRONG_WIRE_TYPE.to_owned().into()),
        }
        Ok(())
    }

    fn begin_member(&mut self, key: &str) -> Printed {
        self.begin_item()?;
        self.json += &quoted(key);
        self.json.push(':');
        Ok(())
    }

    /// Writes a comma, unless an object or a list has just begun.
    fn begin_item(&mut self) -> Printed {
        if self.json.len() > MAX_JSON_BYTES {
            return Err(format!("its JSON is past the limit of {MAX_JSON_BYTES} bytes").into());
        }

        if !self.json.ends_with(['{', '[']) {
            self.json.push(',');
        }
        Ok(())
    }
}

impl<'c> FieldType<'c> {
    fn of(found: Found<'c>) -> Self {
        match found.definition {
            Definition::Message(message) => Self::Message(MessageType { found, message }),
            Definition::Enum(_) if found.name_in_google_protobuf() == Some("NullValue") => Self::Null,
            Definition::Enum(names) => Self::Enum(names),
        }
    }

    fn wire_type(self) -> WireType {
        match self {
            Self::Scalar(scalar) => scalar::wire_type_of(scalar),
            Self::Enum(_) | Self::Null => WireType::Varint,
            Self::Message(_) => WireType::LengthDelimited,
        }
    }

    fn is_zero(self, value: Wire<'_>) -> bool {
        value == Wire::zero(self.wire_type())
    }

    /// Returns the items of a repeated field. Numbers may be packed or not, whatever the schema says.
    fn unpacked<'m>(self, occurrences: &[Wire<'m>]) -> Result<Vec<Wire<'m>>, String> {
        let wire_type = self.wire_type();

        let mut items = Vec::new();
        for occurrence in occurrences {
            match *occurrence {
                Wire::Delimited(mut packed) if wire_type != WireType::LengthDelimited => {
                    while !packed.is_empty() {
                        items.push(Wire::take(wire_type, &mut packed)?);
                    }
                }
                item => items.push(item),
            }
        }
        Ok(items)
    }
}

impl<'c> MessageType<'c> {
    /// Returns the name of a type that has its own form in JSON.
    fn special_name(self) -> Option<&'c str> {
        self.found.name_in_google_protobuf().filter(|name| *name == "Any" || SPECIAL_TYPES.contains(name))
    }

    fn type_of(self, field: &Field) -> Result<FieldType<'c>, String> {
        let type_name = match &field.declared_type {
            DeclaredType::Scalar(scalar) => return Ok(FieldType::Scalar(*scalar)),
            DeclaredType::Named(type_name) => type_name,
        };

        self.found.type_of(field, type_name).map(FieldType::of).ok_or_else(|| {
            format!(
                "no file defines its type {}; decode with a descriptor set that has all imports, as in \
                 protobuf:FILE#MESSAGE",
                excerpt(type_name, MAX_QUOTED_BYTES)
            )
        })
    }

    /// Collects the values of the known fields. Of a `oneof`, only the field that comes last remains.
    fn values<'m>(self, parts: &[&'m [u8]]) -> Result<Values<'m>, String> {
        let mut values = Values::new();
        let mut chosen_by_oneof = BTreeMap::new();

        for mut rest in parts.iter().copied() {
            while !rest.is_empty() {
                let Occurrence { number, value } = Occurrence::take(&mut rest)?;
                let Some(field) = self.message.fields.get(&number) else {
                    self.check_unknown(number)?;
                    continue;
                };

                if let Some(oneof) = field.oneof
                    && let Some(earlier) = chosen_by_oneof.insert(oneof, number)
                    && earlier != number
                {
                    values.remove(&earlier);
                }
                values.entry(number).or_default().push(value);
            }
        }
        Ok(values)
    }

    /// JSON leaves out a field that the schema lacks. That would mislead if the schema has it in a skipped
    /// statement.
    fn check_unknown(self, number: u32) -> Result<(), String> {
        let Some(skipped) = &self.message.skipped else { return Ok(()) };
        Err(format!(
            "the number {number} is of no field, and the schema has a flaw at {skipped}; decode with a \
             descriptor set, as in protobuf:FILE#MESSAGE"
        ))
    }
}

/// Returns the encoded fields of a message. In an edition, any message can be encoded as a group.
fn fields_of(value: Wire<'_>) -> Result<&[u8], String> {
    match value {
        Wire::Delimited(fields) | Wire::Group(fields) => Ok(fields),
        _ => Err(WRONG_WIRE_TYPE.to_owned()),
    }
}

/// Lets prost-reflect print one of the [`SPECIAL_TYPES`].
fn special_json(name: &str, parts: &[&[u8]]) -> Result<String, String> {
    let descriptor = DescriptorPool::global().get_message_by_name(&format!("google.protobuf.{name}"));
    let descriptor = descriptor.expect("the global pool has the types of google.protobuf");

    let message = DynamicMessage::decode(descriptor, &*parts.concat()).map_err(|error| error.to_string())?;
    serde_json::to_string(&message).map_err(|error| error.to_string())
}

impl Failure {
    fn in_field(mut self, key: &str) -> Self {
        self.field.get_or_insert_with(|| excerpt(key, MAX_QUOTED_BYTES).into_owned());
        self
    }
}

impl From<String> for Failure {
    fn from(why: String) -> Self {
        Self { field: None, why }
    }
}
