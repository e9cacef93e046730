//! Chooses the variant of a Rust enum for a symbol, a string or a branch.

use serde::de::value::{BorrowedStrDeserializer, U32Deserializer};
use serde::de::{DeserializeSeed, Deserializer, EnumAccess, VariantAccess, Visitor};

use super::{Value, Within};
use crate::avro::branches::{ADVICE, is_alike};
use crate::avro::error::{Error, Result};
use crate::avro::input::{Flaw, Input};
use crate::avro::layout::{Field, Kind, Logical, Node};

/// How a value selects its variant.
#[derive(Clone, Copy)]
enum Choice<'de> {
    /// The value is a symbol or a string, which names a variant without data.
    Text,
    /// This variant names the value's type.
    Name(&'de str),
    /// This variant is in the position of the value's branch.
    Position(&'de str, Within),
    /// The value is a record, whose field `type` names the variant. The next field is the variant's data.
    Tag(&'de str),
    /// Only a variant with `#[serde(other)]` takes the value.
    Other,
}

#[inline]
pub(super) fn visit<'de, V: Visitor<'de>>(
    value: Value<'_, 'de>,
    variants: &'static [&'static str],
    visitor: V,
) -> Result<V::Value> {
    let choice = if has_text(value.declared) { Choice::Text } else { choose(&value, variants)? };
    if let Choice::Text = choice {
        let text = value.cursor.consume(|input| text(value.node, input))?;
        return visitor.visit_enum(BorrowedStrDeserializer::new(text));
    }
    let is_consumable = !matches!(choice, Choice::Tag(_));
    let result = visitor.visit_enum(Variant { value: Value { cursor: &mut *value.cursor, ..value }, choice });
    value.cursor.is_consumed &= is_consumable;
    result
}

fn choose<'de>(value: &Value<'_, 'de>, variants: &'static [&'static str]) -> Result<Choice<'de>> {
    let (branches, node, position) = (value.branches(), value.node, value.position as usize);
    let is_whole = value.within == Within::Nothing;
    let null = || variants.iter().enumerate().find(|(at, variant)| branches.means_null(*at, variant));
    if node.is_null() {
        let missing =
            || Error::new("no variant of the enum means null; use an Option, or a variant called Null");
        return null().map(|(_, variant)| Choice::Name(variant)).ok_or_else(missing);
    }
    if has_text(node) {
        let is_like_option = is_whole && variants.len() == 2 && null().is_some();
        let is_in_variant = matches!(value.within, Within::Position | Within::DoubtfulPosition);
        if is_in_variant || (branches.only_value().is_some() && !is_like_option) {
            return Ok(Choice::Text);
        }
    }
    let named = branches.variant_naming((position, node), variants);
    if let Some([tag, rest @ ..]) = node.fields()
        && tag.name == "type"
        && has_text(&branches.layout[tag.node])
        && !(is_whole && value.declared.is_union())
        && (named.is_none() || matches!(rest, [data] if data.name == "value"))
    {
        let tag = text(&branches.layout[tag.node], &mut { value.cursor.input })?;
        if named.is_none() || (variants.contains(&tag) && branches.only_value().is_some()) {
            return Ok(Choice::Tag(tag));
        }
    }
    if let Some(variant) = named {
        return Ok(Choice::Name(variant));
    }
    let in_position = variants.get(position).filter(|variant| {
        is_whole
            && !node.symbols().iter().any(|symbol| symbol == *variant)
            && branches.is_mirrored_by(variants)
    });
    let lists_symbols = || node.symbols().iter().all(|symbol| variants.contains(&&**symbol));
    let names_record = |variant: &&str| branches.named(variant).is_some_and(|(_, branch)| branch.is_record());
    Ok(match (in_position, &node.kind) {
        (_, Kind::Enum { .. }) if in_position.is_none() || lists_symbols() => Choice::Text,
        (Some(variant), Kind::Record(_)) if variants.iter().any(names_record) => {
            Choice::Position(variant, Within::DoubtfulPosition)
        }
        (Some(variant), _) => Choice::Position(variant, Within::Position),
        (None, _) => Choice::Other,
    })
}

#[inline]
fn has_text(node: &Node) -> bool {
    matches!(node.kind, Kind::String | Kind::Enum { .. })
}

#[inline]
fn text<'de>(node: &'de Node, input: &mut Input<'de>) -> Result<&'de str, Flaw> {
    match &node.kind {
        Kind::Enum { symbols, .. } => Ok(input.choose(symbols)?.1),
        _ => input.string(),
    }
}

pub(super) fn unnamed() -> Error {
    Error::new(format_args!("no variant has the name of this type; {ADVICE}"))
}

struct Variant<'c, 'de> {
    value: Value<'c, 'de>,
    choice: Choice<'de>,
}

impl<'c, 'de> Variant<'c, 'de> {
    /// The variant's data.
    fn data(self) -> Result<Value<'c, 'de>> {
        let (layout, value) = (self.value.cursor.layout, self.value);
        match (self.choice, value.node.fields()) {
            (Choice::Tag(_), Some([tag, data, ..])) => {
                value.cursor.input.skip(layout, &layout[tag.node])?;
                Ok(value.cursor.enter(&layout[data.node])?)
            }
            (Choice::Tag(_), _) => Err(Error::new("the record has no field for the variant's data")),
            (Choice::Position(_, within), _) => Ok(Value { within, ..value }),
            // the data must not take null for an empty list or struct
            _ if value.node.is_null() => Ok(Value { within: Within::Position, ..value }),
            _ => Ok(Value { declared: value.node, position: 0, within: Within::Nothing, ..value }),
        }
    }
}

impl<'de> EnumAccess<'de> for Variant<'_, 'de> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self)> {
        let named = BorrowedStrDeserializer::<Error>::new;
        let variant = match self.choice {
            Choice::Name(name) | Choice::Tag(name) => seed.deserialize(named(name))?,
            Choice::Position(..) => seed.deserialize(U32Deserializer::<Error>::new(self.value.position))?,
            Choice::Text | Choice::Other => {
                seed.deserialize(named(self.value.node.full_name())).map_err(|_| unnamed())?
            }
        };
        Ok((variant, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_, 'de> {
    type Error = Error;

    fn unit_variant(self) -> Result {
        let Value { node, cursor, .. } = self.value;
        let is_text =
            |variant| has_text(node) && text(node, &mut { cursor.input }).is_ok_and(|it| it == variant);
        match self.choice {
            // a variant may omit all the fields of a record, as a struct may
            Choice::Name(variant) if !node.is_null() && !node.is_record() && !is_text(variant) => {
                Err(Error::new(format_args!("the variant {variant} has no field for the value")))
            }
            Choice::Position(variant, within) => {
                let is_empty = within == Within::Position && node.fields().is_some_and(<[Field]>::is_empty);
                // serde does not reveal whether a variant has `#[serde(other)]`
                let is_other = is_alike(variant, "other") || is_alike(variant, "unknown");
                if is_empty || is_other || is_text(variant) { Ok(()) } else { Err(unnamed()) }
            }
            _ => Ok(()),
        }
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value> {
        let data = self.data()?;
        match (data.node.logical, data.node.fields()) {
            (Logical::Newtype, _) if data.within == Within::DoubtfulPosition => Err(unnamed()),
            (Logical::Newtype, Some([field])) if !data.cursor.is_compact => {
                seed.deserialize(data.cursor.enter(&data.cursor.layout[field.node])?)
            }
            _ => seed.deserialize(data),
        }
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value> {
        self.data()?.deserialize_tuple_struct("", length, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        self.data()?.deserialize_struct("", fields, visitor)
    }
}
