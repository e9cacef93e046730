//! Makes the calls to serde that `#[derive]` would make for the type of a [`Typed`].

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;

use serde::de::{
    DeserializeSeed, EnumAccess, Error, IgnoredAny, MapAccess, SeqAccess, VariantAccess, Visitor,
};
use serde::ser::{SerializeStruct, SerializeStructVariant};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::typed::{INLINE, Name, Typed};

thread_local! {
    /// A value of the type that [`Typed::deserialize`] reads, because a decoder takes no seed.
    pub static SHAPE: RefCell<Typed> = const { RefCell::new(Typed::Unit) };
}

impl Serialize for Typed {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Unit | Self::Surplus => out.serialize_unit(),
            Self::Bool(it) => it.serialize(out),
            Self::I8(it) => it.serialize(out),
            Self::I16(it) => it.serialize(out),
            Self::I32(it) => it.serialize(out),
            Self::I64(it) => it.serialize(out),
            Self::I128(it) => it.serialize(out),
            Self::U8(it) => it.serialize(out),
            Self::U16(it) => it.serialize(out),
            Self::U32(it) => it.serialize(out),
            Self::U64(it) => it.serialize(out),
            Self::U128(it) => it.serialize(out),
            Self::String(it) => it.serialize(out),
            Self::Decimal(it) => it.serialize(out),
            Self::Duration(it) => it.serialize(out),
            Self::Uuid(it) => it.serialize(out),
            Self::AnyText(it) => it.serialize(out),
            Self::Option(it) => it.serialize(out),
            Self::Vec(it) => it.serialize(out),
            Self::Map(it) => it.serialize(out),
            Self::F32Bits(bits) => out.serialize_f32(f32::from_bits(*bits)),
            Self::F64Bits(bits) => out.serialize_f64(f64::from_bits(*bits)),
            Self::Bytes(it) => out.serialize_bytes(it),
            Self::Newtype(it) => out.serialize_newtype_struct("Newtype", it),
            Self::Struct(name, order, fields) => {
                let mut out = out.serialize_struct(name, order.len())?;
                order.iter().try_for_each(|name| out.serialize_field(name, &fields[*name]))?;
                out.end()
            }
            Self::Enum(variants, variant, content) => {
                let index = variants.iter().position(|it| it == variant).unwrap() as u32;
                match &**content {
                    Self::Unit => out.serialize_unit_variant("Choice", index, variant),
                    Self::Struct(INLINE, order, fields) => {
                        let mut out = out.serialize_struct_variant("Choice", index, variant, order.len())?;
                        order.iter().try_for_each(|name| out.serialize_field(name, &fields[*name]))?;
                        out.end()
                    }
                    other => out.serialize_newtype_variant("Choice", index, variant, other),
                }
            }
        }
    }
}

impl<'de> Deserialize<'de> for Typed {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        SHAPE.with_borrow(|shape| Like(shape).deserialize(input))
    }
}

/// Reads a value of the same type as this one.
struct Like<'t>(&'t Typed);

impl<'t> Like<'t> {
    fn or_surplus(shape: Option<&'t Typed>) -> Self {
        Self(shape.unwrap_or(&Typed::Surplus))
    }

    fn mismatch<E: Error>(&self, given: &str) -> Result<Typed, E> {
        Err(E::invalid_type(serde::de::Unexpected::Other(given), self))
    }
}

impl<'de> DeserializeSeed<'de> for Like<'_> {
    type Value = Typed;

    fn deserialize<D: Deserializer<'de>>(self, input: D) -> Result<Typed, D::Error> {
        match self.0 {
            Typed::Unit => Deserialize::deserialize(input).map(|()| Typed::Unit),
            Typed::Bool(_) => Deserialize::deserialize(input).map(Typed::Bool),
            Typed::I8(_) => Deserialize::deserialize(input).map(Typed::I8),
            Typed::I16(_) => Deserialize::deserialize(input).map(Typed::I16),
            Typed::I32(_) => Deserialize::deserialize(input).map(Typed::I32),
            Typed::I64(_) => Deserialize::deserialize(input).map(Typed::I64),
            Typed::I128(_) => Deserialize::deserialize(input).map(Typed::I128),
            Typed::U8(_) => Deserialize::deserialize(input).map(Typed::U8),
            Typed::U16(_) => Deserialize::deserialize(input).map(Typed::U16),
            Typed::U32(_) => Deserialize::deserialize(input).map(Typed::U32),
            Typed::U64(_) => Deserialize::deserialize(input).map(Typed::U64),
            Typed::U128(_) => Deserialize::deserialize(input).map(Typed::U128),
            Typed::String(_) => Deserialize::deserialize(input).map(Typed::String),
            Typed::Decimal(_) => Deserialize::deserialize(input).map(Typed::Decimal),
            Typed::Duration(_) => Deserialize::deserialize(input).map(Typed::Duration),
            Typed::Uuid(_) => Deserialize::deserialize(input).map(Typed::Uuid),
            Typed::F32Bits(_) => f32::deserialize(input).map(|it| Typed::F32Bits(it.to_bits())),
            Typed::F64Bits(_) => f64::deserialize(input).map(|it| Typed::F64Bits(it.to_bits())),
            Typed::AnyText(_) => input.deserialize_any(self),
            Typed::Bytes(_) => input.deserialize_byte_buf(self),
            Typed::Option(_) => input.deserialize_option(self),
            Typed::Newtype(_) => input.deserialize_newtype_struct("Newtype", self),
            Typed::Vec(_) => input.deserialize_seq(self),
            Typed::Map(_) => input.deserialize_map(self),
            Typed::Struct(name, order, _) => input.deserialize_struct(name, order, self),
            Typed::Enum(variants, ..) => input.deserialize_enum("Choice", variants, self),
            Typed::Surplus => IgnoredAny::deserialize(input).map(|_| Typed::Surplus),
        }
    }
}

impl<'de> Visitor<'de> for Like<'_> {
    type Value = Typed;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a value like {:?}", self.0)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Typed, E> {
        let Typed::AnyText(_) = self.0 else { return self.mismatch("text") };
        Ok(Typed::AnyText(text.to_owned()))
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Typed, E> {
        let Typed::Bytes(_) = self.0 else { return self.mismatch("bytes") };
        Ok(Typed::Bytes(bytes.to_vec()))
    }

    fn visit_none<E: Error>(self) -> Result<Typed, E> {
        let Typed::Option(_) = self.0 else { return self.mismatch("none") };
        Ok(Typed::Option(None))
    }

    fn visit_some<D: Deserializer<'de>>(self, input: D) -> Result<Typed, D::Error> {
        let Typed::Option(shape) = self.0 else { return self.mismatch("an option") };
        Ok(Typed::Option(Some(Box::new(Like::or_surplus(shape.as_deref()).deserialize(input)?))))
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, input: D) -> Result<Typed, D::Error> {
        let Typed::Newtype(shape) = self.0 else { return self.mismatch("a newtype") };
        Ok(Typed::Newtype(Box::new(Like(shape).deserialize(input)?)))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut input: A) -> Result<Typed, A::Error> {
        match self.0 {
            Typed::Vec(shapes) => {
                let mut items = Vec::new();
                while let Some(item) = input.next_element_seed(Like::or_surplus(shapes.get(items.len())))? {
                    items.push(item);
                }
                Ok(Typed::Vec(items))
            }
            Typed::Struct(name, order, shapes) => {
                let mut fields = BTreeMap::new();
                for &field in *order {
                    let value = input.next_element_seed(Like(&shapes[field]))?;
                    fields.insert(field.to_owned(), value.ok_or_else(|| Error::missing_field(field))?);
                }
                Ok(Typed::Struct(name, order, fields))
            }
            _ => self.mismatch("a sequence"),
        }
    }

    fn visit_map<A: MapAccess<'de>>(self, mut input: A) -> Result<Typed, A::Error> {
        let mut entries = BTreeMap::new();
        match self.0 {
            Typed::Map(shapes) => {
                while let Some(key) = input.next_key::<String>()? {
                    let value = input.next_value_seed(Like::or_surplus(shapes.get(&key)))?;
                    entries.insert(key, value);
                }
                Ok(Typed::Map(entries))
            }
            Typed::Struct(name, order, shapes) => {
                while let Some(field) = input.next_key_seed(Identifier(order))? {
                    let value = input.next_value_seed(Like::or_surplus(field.map(|it| &shapes[it])))?;
                    entries.extend(field.map(|it| (it.to_owned(), value)));
                }
                Ok(Typed::Struct(name, order, entries))
            }
            _ => self.mismatch("a map"),
        }
    }

    fn visit_enum<A: EnumAccess<'de>>(self, input: A) -> Result<Typed, A::Error> {
        let Typed::Enum(variants, _, shape) = self.0 else { return self.mismatch("an enum") };
        let (variant, input) = input.variant_seed(Identifier(variants))?;
        let Some(variant) = variant else { return self.mismatch("an unknown variant") };
        let content = match &**shape {
            Typed::Unit => input.unit_variant().map(|()| Typed::Unit),
            Typed::Struct(INLINE, order, _) => input.struct_variant(order, Like(shape)),
            _ => input.newtype_variant_seed(Like(shape)),
        };
        Ok(Typed::Enum(variants, variant, Box::new(content?)))
    }
}

/// Finds one of these fields or variants by its name or its index.
struct Identifier(&'static [Name]);

impl<'de> DeserializeSeed<'de> for Identifier {
    type Value = Option<Name>;

    fn deserialize<D: Deserializer<'de>>(self, input: D) -> Result<Self::Value, D::Error> {
        input.deserialize_identifier(self)
    }
}

impl Visitor<'_> for Identifier {
    type Value = Option<Name>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "one of {:?}", self.0)
    }

    fn visit_u64<E: Error>(self, index: u64) -> Result<Self::Value, E> {
        Ok(self.0.get(index as usize).copied())
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<Self::Value, E> {
        Ok(self.0.iter().copied().find(|it| *it == name))
    }
}
