//! Reads Avro data into serde types. `docs/avro.md` in the package of `kafka-troupe` lists the mapping.

mod access;
mod variant;

use std::marker::PhantomData;

use apache_avro::Uuid;
use serde::de::value::SeqDeserializer;
use serde::de::{self, Deserialize, DeserializeSeed, Unexpected, Visitor};

use super::branches::{Branch, Branches, rank};
use super::decimal;
use super::error::{Error, Result};
use super::input::{Flaw, Input};
use super::layout::{Form, Kind, Layout, Logical, Node};
use super::time::{Meaning, SECOND};
use access::{Fields, Items, Single};

/// Reads data that has passed the [check](super::input::check) against `layout`.
///
/// It tries [`Form::Usual`] and then [`Form::Compact`]. If both fail, it returns the first error.
pub(super) fn from_slice<'de, T: Deserialize<'de>>(layout: &'de Layout, data: &'de [u8]) -> Result<T> {
    let read = |form| Cursor { form, ..Cursor::new(layout, data, Validity::Checked) }.root();
    read(Form::Usual).or_else(|usual_error| read(Form::Compact).map_err(|_| usual_error))
}

/// Checks and reads the data of a [bounded](super::input::is_bounded) layout in one pass. Returns `None`
/// after any failure. The caller then runs the separate check and [`from_slice`], for the value or the error.
#[inline]
pub(super) fn from_unchecked<'de, T: Deserialize<'de>>(layout: &'de Layout, data: &'de [u8]) -> Option<T> {
    let mut cursor = Cursor::new(layout, data, Validity::Unchecked);
    let value = cursor.root().ok();

    let is_valid = cursor.validity != Validity::Flawed && cursor.input.rest.is_empty();
    value.filter(|_| is_valid)
}

/// What is known about the validity of the data.
#[derive(Clone, Copy, PartialEq)]
enum Validity {
    /// The data has passed a separate check.
    Checked,
    /// The cursor checks the data while it reads, and has found no flaw so far.
    Unchecked,
    /// The cursor has found a flaw. It remembers that, because a Rust type may ignore the error.
    Flawed,
}

/// A position in the data, which all deserializers of one value share.
///
/// A Rust type may read all of a value, a part of it or nothing. Code that reads a value to its end sets
/// `is_consumed`. If none has, [`Self::read`] returns to the start of the value and skips it.
struct Cursor<'de> {
    layout: &'de Layout,
    input: Input<'de>,
    validity: Validity,
    /// Whether the input is exactly at the end of the current value.
    is_consumed: bool,
    form: Form,
}

impl<'de> Cursor<'de> {
    #[inline]
    fn new(layout: &'de Layout, bytes: &'de [u8], validity: Validity) -> Self {
        Self { layout, input: Input::uncounted(bytes), validity, is_consumed: false, form: Form::Usual }
    }

    fn root<T: Deserialize<'de>>(&mut self) -> Result<T> {
        self.read(self.layout.root(), PhantomData)
    }

    /// Reads one value. The input then is at its end, even if the type has ignored the value, a part of it or
    /// an error.
    #[cfg_attr(not(debug_assertions), inline(always))]
    fn read<S: DeserializeSeed<'de>>(&mut self, declared: &'de Node, seed: S) -> Result<S::Value> {
        let start = self.input.rest;
        let value = self.enter(declared)?;
        let node = value.node;
        let result = seed.deserialize(value);

        let is_consumed = std::mem::take(&mut self.is_consumed);
        if !is_consumed {
            self.skip_from(start, declared)?;
        }
        result.map_err(|error| error.of_type(node))
    }

    /// Moves to the end of the value at `start`.
    fn skip_from(&mut self, start: &'de [u8], node: &Node) -> Result {
        self.input.rest = start;
        self.input.skip(self.layout, node).map_err(|flaw| self.note_flaw(flaw))?;
        Ok(())
    }

    /// Reads the number of items in the next block, for which a Rust type may reserve memory.
    ///
    /// Unchecked data has a bounded layout, in which every item takes a byte. So its count must not exceed
    /// the remaining bytes.
    #[inline]
    fn block_count(&mut self) -> Result<usize, Flaw> {
        match self.input.block_count() {
            Ok(count) if count <= self.input.rest.len() || self.validity == Validity::Checked => Ok(count),
            Ok(_) => Err(self.note_flaw(Flaw::Truncated)),
            Err(flaw) => Err(self.note_flaw(flaw)),
        }
    }

    /// Remembers that the data has a flaw, and returns the flaw.
    #[cold]
    fn note_flaw(&mut self, flaw: Flaw) -> Flaw {
        self.validity = Validity::Flawed;
        flaw
    }

    /// Begins a value of the type `declared`. If that is a union, this reads the position of the branch.
    #[inline(always)]
    fn enter(&mut self, declared: &'de Node) -> Result<Value<'_, 'de>, Flaw> {
        let (position, node) = match &declared.kind {
            Kind::Union(branches) => {
                let (position, branch) = self.input.choose(branches).map_err(|flaw| self.note_flaw(flaw))?;
                (position, &self.layout[*branch])
            }
            _ => (0, declared),
        };
        Ok(Value { cursor: self, declared, node, position: position as u32, within: Within::Nothing })
    }

    /// Reads the rest of a value without parts, and marks that value as consumed.
    #[inline(always)]
    fn consume<T>(&mut self, read: impl FnOnce(&mut Input<'de>) -> Result<T, Flaw>) -> Result<T, Flaw> {
        let value = read(&mut self.input)?;
        self.is_consumed = true;
        Ok(value)
    }
}

/// The deserializer of one value.
struct Value<'c, 'de> {
    cursor: &'c mut Cursor<'de>,
    /// The type in the schema, which may be a union.
    declared: &'de Node,
    /// The value's own type, which is never a union.
    node: &'de Node,
    /// The position of `node` in the declared union, or else zero.
    position: u32,
    within: Within,
}

/// The part of the Rust type that encloses a value, and has already chosen its branch.
#[derive(Clone, Copy, PartialEq)]
enum Within {
    /// Neither an `Option` nor the position of a variant has chosen the branch.
    Nothing,
    /// The value is inside the `Some` of an `Option`.
    Some,
    /// The value is inside the variant that has the branch's position.
    Position,
    /// Like `Position`, although other variants match by name. So a struct in this variant must have the
    /// branch's name.
    DoubtfulPosition,
}

impl<'de> Value<'_, 'de> {
    fn branches(&self) -> Branches<'de> {
        Branches { layout: self.cursor.layout, node: self.declared }
    }

    fn branch(&self) -> Branch<'de> {
        Branch { position: self.position as usize, node: self.node }
    }

    fn bytes(&mut self) -> Result<&'de [u8], Flaw> {
        self.cursor.consume(|input| input.bytes(self.node))
    }

    /// Reads a time, a decimal, a UUID or plain bytes as text. Returns `None` for other types.
    fn text(&mut self) -> Result<Option<String>> {
        let text = match self.node.logical {
            Logical::Time(time) => {
                let count = self.cursor.consume(Input::long)?;
                time.format(count)?
            }
            Logical::Decimal { .. } | Logical::BigDecimal => {
                let number = decimal::read(self.node, self.bytes()?)?;
                decimal::text(&number)
            }
            Logical::Uuid => Uuid::from_slice(self.bytes()?).map_err(Error::new)?.to_string(),
            Logical::None if self.node.is_binary() => {
                str::from_utf8(self.bytes()?).map_err(|_| Flaw::NotUtf8)?.to_owned()
            }
            Logical::InvalidDecimal => {
                return Err(Error::new("the decimal's precision or scale is invalid; read its bytes"));
            }
            _ => return Ok(None),
        };
        Ok(Some(text))
    }

    /// Reads the integer in a decimal or in a map's key. The visitor checks its range.
    #[cold]
    fn integer_in_text<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
        let Some(digits) = self.digits()? else { return de::Deserializer::deserialize_any(self, visitor) };

        if let Ok(number) = digits.parse() {
            visitor.visit_i64(number)
        } else if let Ok(number) = digits.parse() {
            visitor.visit_u64(number)
        } else if let Ok(number) = digits.parse() {
            visitor.visit_i128(number)
        } else if let Ok(number) = digits.parse() {
            visitor.visit_u128(number)
        } else {
            Err(de::Error::invalid_value(Unexpected::Other(&digits), &visitor))
        }
    }

    /// Reads an integer as the type `N`. The visitor rejects one outside its range.
    #[inline]
    fn integer<N: TryFrom<i64>, V: Visitor<'de>>(
        self,
        visitor: V,
        visit: impl FnOnce(V, N) -> Result<V::Value>,
    ) -> Result<V::Value> {
        let number = match self.node.kind {
            Kind::Int => self.cursor.consume(Input::int)?.into(),
            Kind::Long => self.cursor.consume(Input::long)?,
            _ => return self.integer_in_text(visitor),
        };

        match number.try_into() {
            Ok(number) => visit(visitor, number),
            Err(_) => visitor.visit_i64(number),
        }
    }

    /// Reads the text of a map's key, or of a decimal without trailing zeros. For any other type, it reads
    /// nothing and returns `None`.
    fn digits(&mut self) -> Result<Option<String>> {
        Ok(match self.node.logical {
            Logical::Key => Some(self.cursor.consume(Input::string)?.to_owned()),
            _ if self.node.is_decimal() => {
                let number = decimal::read(self.node, self.bytes()?)?;
                Some(number.normalized().to_plain_string())
            }
            _ => None,
        })
    }

    /// Whether the value is a plain `fixed` of this size, in which `apache-avro` stores wide integers.
    #[inline]
    fn is_fixed(&self, size: usize) -> bool {
        matches!(self.node.kind, Kind::Fixed(own_size) if own_size == size)
            && matches!(self.node.logical, Logical::None)
    }

    /// Checks the `name` of a struct in a variant that was matched by position. It must not name another
    /// record of the union, and if the position is doubtful, it must name the value's own type.
    #[inline]
    fn check_position(&self, name: &str) -> Result {
        match self.within {
            Within::Nothing | Within::Some => Ok(()),
            Within::DoubtfulPosition if rank(self.node, name).is_none() => Err(variant::unnamed()),
            Within::Position | Within::DoubtfulPosition => self.branches().check_struct(name, self.node),
        }
    }
}

/// Parses the digits of a decimal as a floating-point number. Fails if that number prints other digits.
fn float<F: std::str::FromStr + ToString>(digits: &str, expected: &dyn de::Expected) -> Result<F> {
    let number = digits.parse().ok().filter(|number: &F| number.to_string() == digits);
    number.ok_or_else(|| de::Error::invalid_value(Unexpected::Other(digits), expected))
}

/// Defines the methods for integers, from rows of `deserializer's method: visitor's method`. With
/// `or fixed TYPE`, the method also reads that integer type from a little-endian `fixed` of its size.
macro_rules! integers {
    ($($method:ident: $visit:ident $(or fixed $wide:ty)?,)*) => {$(
        #[inline]
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            $(if self.is_fixed(size_of::<$wide>()) {
                return visitor.$visit(<$wide>::from_le_bytes(self.cursor.consume(Input::byte_array)?));
            })?
            self.integer(visitor, V::$visit)
        }
    )*};
}

impl<'de> de::Deserializer<'de> for Value<'_, 'de> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
        let cursor = &mut *self.cursor;
        match &self.node.kind {
            Kind::Null => visitor.visit_unit(),
            Kind::Boolean => visitor.visit_bool(cursor.consume(Input::boolean)?),
            Kind::Int => visitor.visit_i32(cursor.consume(Input::int)?),
            Kind::Long => visitor.visit_i64(cursor.consume(Input::long)?),
            Kind::Float => visitor.visit_f32(f32::from_le_bytes(cursor.consume(Input::byte_array)?)),
            Kind::Double => visitor.visit_f64(f64::from_le_bytes(cursor.consume(Input::byte_array)?)),
            Kind::String | Kind::Enum { .. } => self.deserialize_str(visitor),
            Kind::Bytes | Kind::Fixed(_) => {
                let has_text = self.node.is_decimal() || self.node.logical == Logical::Uuid;
                if has_text && cursor.form == Form::Usual {
                    self.deserialize_str(visitor)
                } else {
                    visitor.visit_borrowed_bytes(self.bytes()?)
                }
            }
            Kind::Array(item) => Items::new(cursor, *item)?.visit_seq(visitor),
            Kind::Map(item) => Items::new(cursor, *item)?.visit_map(visitor),
            Kind::Record(fields) if self.node.logical == Logical::Tuple => {
                Fields::new(cursor, fields).visit_seq(visitor)
            }
            Kind::Record(fields) => Fields::new(cursor, fields).visit_map(visitor),
            // The parser rejects a union in a union, as the specification requires.
            Kind::Union(_) => Err(Flaw::Invalid.into()),
        }
    }

    serde::forward_to_deserialize_any!(bool);

    integers! {
        deserialize_i8: visit_i8,
        deserialize_i16: visit_i16,
        deserialize_i32: visit_i32,
        deserialize_i64: visit_i64,
        deserialize_i128: visit_i128 or fixed i128,
        deserialize_u8: visit_u8,
        deserialize_u16: visit_u16,
        deserialize_u32: visit_u32,
        deserialize_u64: visit_u64 or fixed u64,
        deserialize_u128: visit_u128 or fixed u128,
    }

    fn deserialize_f32<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
        if matches!(self.node.kind, Kind::Double) {
            // Serde would turn a double that is too large into infinity.
            let mut lookahead = self.cursor.input;
            let number = f64::from_le_bytes(lookahead.byte_array()?);
            if number.is_finite() && (number as f32).is_infinite() {
                return Err(de::Error::invalid_value(Unexpected::Float(number), &visitor));
            }
        }

        match self.digits()? {
            Some(digits) => {
                let number = float(&digits, &visitor)?;
                visitor.visit_f32(number)
            }
            None => self.deserialize_any(visitor),
        }
    }

    #[inline]
    fn deserialize_f64<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
        if matches!(self.node.kind, Kind::Double) {
            return visitor.visit_f64(f64::from_le_bytes(self.cursor.consume(Input::byte_array)?));
        }

        match self.digits()? {
            Some(digits) => {
                let number = float(&digits, &visitor)?;
                visitor.visit_f64(number)
            }
            None => self.deserialize_any(visitor),
        }
    }

    fn deserialize_char<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.is_fixed(size_of::<char>()) {
            let code_point = u32::from_le_bytes(self.cursor.consume(Input::byte_array)?);
            return visitor.visit_char(char::from_u32(code_point).ok_or(Flaw::NotUtf8)?);
        }
        self.deserialize_str(visitor)
    }

    #[inline]
    fn deserialize_str<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
        match &self.node.kind {
            Kind::String => visitor.visit_borrowed_str(self.cursor.consume(Input::string)?),
            Kind::Enum { symbols, .. } => {
                let (_, symbol) = self.cursor.consume(|input| input.choose(symbols))?;
                visitor.visit_borrowed_str(symbol)
            }
            _ => match self.text()? {
                Some(text) => visitor.visit_string(text),
                None => Err(de::Error::invalid_type(Unexpected::Other(self.node.kind.name()), &visitor)),
            },
        }
    }

    #[inline]
    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.node.kind {
            Kind::String => visitor.visit_string(self.cursor.consume(Input::string)?.to_owned()),
            _ => self.deserialize_str(visitor),
        }
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_str(visitor)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_byte_buf(visitor)
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
        match (&self.node.kind, self.node.logical) {
            (Kind::String, Logical::Uuid) => {
                let uuid = Uuid::try_parse_ascii(self.bytes()?).map_err(Error::new)?;
                visitor.visit_byte_buf(uuid.into())
            }
            (Kind::Bytes | Kind::String | Kind::Fixed(_), _) => {
                visitor.visit_byte_buf(self.bytes()?.to_vec())
            }
            _ => self.deserialize_any(visitor),
        }
    }

    #[inline]
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.node.is_null() {
            self.cursor.is_consumed = true;
            return visitor.visit_none();
        }
        visitor.visit_some(Value { within: Within::Some, ..self })
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.node.is_record() { visitor.visit_unit() } else { self.deserialize_any(visitor) }
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, name: &'static str, visitor: V) -> Result<V::Value> {
        self.check_position(name)?;
        self.deserialize_unit(visitor)
    }

    #[inline]
    fn deserialize_newtype_struct<V: Visitor<'de>>(self, name: &'static str, visitor: V) -> Result<V::Value> {
        match self.node.fields() {
            // `apache-avro` derives such a record from a newtype.
            Some([field]) if self.node.simple_name() == name && self.cursor.form == Form::Usual => {
                let inner = self.cursor.enter(&self.cursor.layout[field.node])?;
                visitor.visit_newtype_struct(inner).map_err(|error| error.in_field(&field.name))
            }
            _ => visitor.visit_newtype_struct(self),
        }
    }

    #[inline]
    fn deserialize_seq<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
        let bytes = match self.node.kind {
            Kind::Array(item) => return Items::new(self.cursor, item)?.visit_seq(visitor),
            // A Rust sequence that is not optional takes null as empty.
            Kind::Null if self.within == Within::Nothing => &[],
            _ if self.node.is_binary() => self.bytes()?,
            _ => return self.deserialize_any(visitor),
        };
        SeqDeserializer::new(bytes.iter().copied()).deserialize_any(visitor)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value> {
        // `apache-avro` derives the element's own type from a tuple with one element.
        if length == 1 && self.cursor.form == Form::Usual {
            return visitor.visit_seq(Single(Some(self)));
        }

        match self.node.fields() {
            Some(fields) if fields.len() == length => Fields::new(self.cursor, fields).visit_seq(visitor),
            _ => self.deserialize_seq(visitor),
        }
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        length: usize,
        visitor: V,
    ) -> Result<V::Value> {
        self.check_position(name)?;
        self.deserialize_tuple(length, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.node.fields() {
            Some(fields) => Fields::new(self.cursor, fields).visit_map(visitor),
            None => self.deserialize_any(visitor),
        }
    }

    #[inline]
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        self.check_position(name)?;

        match (&self.node.kind, self.node.logical) {
            (Kind::Record(fields), _) => Fields::new(self.cursor, fields).visit_map(visitor),
            (Kind::Map(item), _) => Items::new(self.cursor, *item)?.visit_map(visitor),
            // A struct that is not optional takes null as a record without fields.
            (Kind::Null, _) if self.within == Within::Nothing => {
                Fields::new(self.cursor, &[]).visit_map(visitor)
            }
            // Serde reads a `SystemTime` from its seconds and its nanoseconds.
            (_, Logical::Time(time)) if name == "SystemTime" && time.meaning == Meaning::Instant => {
                let nanos = i128::from(self.cursor.consume(Input::long)?) * time.unit;
                let parts = [nanos.div_euclid(SECOND) as i64, nanos.rem_euclid(SECOND) as i64];
                visitor.visit_seq(SeqDeserializer::new(parts.into_iter()))
            }
            (other, _) => Err(de::Error::invalid_type(Unexpected::Other(other.name()), &visitor)),
        }
    }

    #[inline]
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        variant::visit(self, variants, visitor)
    }

    #[inline]
    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        // The value is not consumed, so `Cursor::read` skips it.
        visitor.visit_unit()
    }

    fn is_human_readable(&self) -> bool {
        self.node.is_readable(self.cursor.form)
    }
}
