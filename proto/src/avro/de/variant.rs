//! Chooses the variant of a Rust enum for a symbol, a string or a branch.

use serde::de::value::{BorrowedStrDeserializer, U32Deserializer};
use serde::de::{DeserializeSeed, Deserializer, EnumAccess, VariantAccess, Visitor};

use super::{Value, Within};
use crate::avro::branches::{ADVICE, Branches, is_alike};
use crate::avro::error::{Error, Result};
use crate::avro::input::{Flaw, Input};
use crate::avro::layout::{Field, Form, Kind, Logical, Node};

/// How a value selects its variant.
#[derive(Clone, Copy)]
enum Choice<'de> {
    /// The value is a symbol or a string, which names a variant without data.
    Text,
    /// This variant names the value's type.
    Name(&'de str),
    /// This variant is in the position of the value's branch. Its data is read with this [`Within`].
    Position(&'de str, Within),
    /// The value is a record, whose field `type` names the variant. The next field is the variant's data.
    Tag(&'de str),
    /// Only a variant with `#[serde(other)]` takes the value.
    Other,
}

/// Reads a value as an enum with these variants.
#[inline]
pub(super) fn visit<'de, V: Visitor<'de>>(
    value: Value<'_, 'de>,
    variants: &'static [&'static str],
    visitor: V,
) -> Result<V::Value> {
    let choice = if value.declared.is_text() { Choice::Text } else { choose(&value, variants)? };
    if let Choice::Text = choice {
        let text = value.cursor.consume(|input| text(value.node, input))?;
        return visitor.visit_enum(BorrowedStrDeserializer::new(text));
    }

    // A tagged record may have more fields after the variant's data, so its end must be found by skipping.
    let is_consumable = !matches!(choice, Choice::Tag(_));
    let result = visitor.visit_enum(Variant { value: Value { cursor: &mut *value.cursor, ..value }, choice });
    value.cursor.is_consumed &= is_consumable;
    result
}

/// Decides how a value selects its variant. The first rule that applies wins: null, the value's own text, a
/// tag, the name of the type, and the position of the branch.
fn choose<'de>(value: &Value<'_, 'de>, variants: &'static [&'static str]) -> Result<Choice<'de>> {
    if value.node.is_null() {
        let missing =
            || Error::new("no variant of the enum means null; use an Option, or a variant called Null");
        return null_variant(value.branches(), variants).map(Choice::Name).ok_or_else(missing);
    }
    if value.node.is_text() && is_chosen_by_text(value, variants) {
        return Ok(Choice::Text);
    }

    let named = value.branches().variant_naming(value.branch(), variants);
    if let Some(tag) = deciding_tag(value, variants, named)? {
        return Ok(Choice::Tag(tag));
    }

    Ok(match named {
        Some(variant) => Choice::Name(variant),
        None => choose_by_position(value, variants),
    })
}

/// The first variant that means null.
fn null_variant(branches: Branches<'_>, variants: &[&'static str]) -> Option<&'static str> {
    let (_, variant) =
        variants.iter().enumerate().find(|(position, variant)| branches.means_null(*position, variant))?;
    Some(variant)
}

/// Whether the variants stand for the texts of a string or an enum in a union, and not for the branches.
///
/// They do if an outer enum has already chosen the branch by its position. They also do if the union has no
/// other branch than null, unless the Rust enum is like `Option`: one variant for null and one for the value.
fn is_chosen_by_text(value: &Value<'_, '_>, variants: &[&'static str]) -> bool {
    let branches = value.branches();
    let is_like_option =
        value.within == Within::Nothing && variants.len() == 2 && null_variant(branches, variants).is_some();
    let is_in_variant = matches!(value.within, Within::Position | Within::DoubtfulPosition);
    is_in_variant || (branches.only_value().is_some() && !is_like_option)
}

/// The record's tag, if that selects the variant. A tag is the text of a first field called `type`.
///
/// `named` is the variant that names the record itself.
fn deciding_tag<'de>(
    value: &Value<'_, 'de>,
    variants: &[&str],
    named: Option<&str>,
) -> Result<Option<&'de str>, Flaw> {
    let branches = value.branches();
    let Some([tag, rest @ ..]) = value.node.fields() else { return Ok(None) };
    if tag.name != "type" || !branches.layout[tag.node].is_text() {
        return Ok(None);
    }

    // An enum that reads a whole union selects among its branches.
    if value.within == Within::Nothing && value.declared.is_union() {
        return Ok(None);
    }

    // If a variant names the record, the tag wins only under three conditions: the record has just the fields
    // `type` and `value`, the tag names a variant too, and the record is the only branch besides null.
    if named.is_some() && !matches!(rest, [data] if data.name == "value") {
        return Ok(None);
    }
    let mut lookahead = value.cursor.input;
    let tag = text(&branches.layout[tag.node], &mut lookahead)?;
    let decides = named.is_none() || (variants.contains(&tag) && branches.only_value().is_some());
    Ok(decides.then_some(tag))
}

/// The choice for a value whose type no variant names.
fn choose_by_position<'de>(value: &Value<'_, 'de>, variants: &'static [&'static str]) -> Choice<'de> {
    let branches = value.branches();
    let symbols = value.node.symbols();

    // The variant in the branch's position counts only if the Rust enum reads the whole union, the variant is
    // not one of the value's symbols, and no variant names a branch in another position.
    let in_position = variants.get(value.position as usize).filter(|variant| {
        value.within == Within::Nothing
            && !symbols.iter().any(|symbol| symbol == *variant)
            && branches.is_mirrored_by(variants)
    });

    let lists_symbols = || symbols.iter().all(|symbol| variants.contains(&symbol.as_str()));
    let names_record = |variant: &&str| branches.named(variant).is_some_and(|branch| branch.node.is_record());
    match (in_position, &value.node.kind) {
        // An Avro enum is read by its symbol, unless a variant is in its position and the Rust enum lacks one
        // of its symbols.
        (_, Kind::Enum { .. }) if in_position.is_none() || lists_symbols() => Choice::Text,
        // Other variants name records, so a struct in this one must confirm the position.
        (Some(variant), Kind::Record(_)) if variants.iter().any(names_record) => {
            Choice::Position(variant, Within::DoubtfulPosition)
        }
        (Some(variant), _) => Choice::Position(variant, Within::Position),
        (None, _) => Choice::Other,
    }
}

/// Reads a symbol or a string.
#[inline]
fn text<'de>(node: &'de Node, input: &mut Input<'de>) -> Result<&'de str, Flaw> {
    match &node.kind {
        Kind::Enum { symbols, .. } => {
            let (_, symbol) = input.choose(symbols)?;
            Ok(symbol)
        }
        _ => input.string(),
    }
}

/// The error of a value whose type matches no variant.
pub(super) fn unnamed() -> Error {
    Error::new(format_args!("no variant has the name of this type; {ADVICE}"))
}

/// A value whose variant is chosen.
struct Variant<'c, 'de> {
    value: Value<'c, 'de>,
    choice: Choice<'de>,
}

impl<'c, 'de> Variant<'c, 'de> {
    /// The variant's data.
    fn data(self) -> Result<Value<'c, 'de>> {
        let value = self.value;
        let layout = value.cursor.layout;

        match (self.choice, value.node.fields()) {
            (Choice::Tag(_), Some([tag, data, ..])) => {
                value.cursor.input.skip(layout, &layout[tag.node])?;
                Ok(value.cursor.enter(&layout[data.node])?)
            }
            (Choice::Tag(_), _) => Err(Error::new("the record has no field for the variant's data")),
            (Choice::Position(_, within), _) => Ok(Value { within, ..value }),
            // With `Within::Nothing`, a sequence or a struct in the variant would read this null as empty.
            _ if value.node.is_null() => Ok(Value { within: Within::Position, ..value }),
            // The variant has named the branch, so its data sees only that branch, and not the union.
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
        let has_own_text = |variant| {
            let mut lookahead = cursor.input;
            node.is_text() && text(node, &mut lookahead).is_ok_and(|text| text == variant)
        };

        match self.choice {
            // A variant without data would lose the value, unless that is null or the variant's own name. A
            // record is allowed too, because a struct may also omit all its fields.
            Choice::Name(variant) if !node.is_null() && !node.is_record() && !has_own_text(variant) => {
                Err(Error::new(format_args!("the variant {variant} has no field for the value")))
            }
            Choice::Position(variant, within) => {
                let is_empty = within == Within::Position && node.fields().is_some_and(<[Field]>::is_empty);
                // Serde does not reveal whether a variant has `#[serde(other)]`, so its name must show that.
                let is_other = is_alike(variant, "other") || is_alike(variant, "unknown");
                if is_empty || is_other || has_own_text(variant) { Ok(()) } else { Err(unnamed()) }
            }
            _ => Ok(()),
        }
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value> {
        let data = self.data()?;
        match (data.node.logical, data.node.fields()) {
            (Logical::Newtype, _) if data.within == Within::DoubtfulPosition => Err(unnamed()),
            (Logical::Newtype, Some([field])) if data.cursor.form == Form::Usual => {
                let inner = data.cursor.enter(&data.cursor.layout[field.node])?;
                seed.deserialize(inner)
            }
            _ => seed.deserialize(data),
        }
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value> {
        // The fields of a variant have no struct name that could be checked against the branch.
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
