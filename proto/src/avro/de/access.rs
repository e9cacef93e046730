//! Gives serde the fields of a record, and the items of an array or a map.

use serde::de::value::BorrowedStrDeserializer;
use serde::de::{DeserializeSeed, MapAccess, SeqAccess, Visitor};

use super::{Cursor, Validity, Value};
use crate::avro::error::{Error, Result};
use crate::avro::input::{Flaw, Input};
use crate::avro::layout::{Field, Form, KEY, Logical, Node};

/// The fields of a record, as a map by their names or as a sequence.
pub(super) struct Fields<'c, 'de> {
    cursor: &'c mut Cursor<'de>,
    unread: &'de [Field],
    /// Whether the visitor has taken the name of the first unread field, but not yet its value.
    is_name_taken: bool,
}

impl<'c, 'de> Fields<'c, 'de> {
    #[inline]
    pub(super) fn new(cursor: &'c mut Cursor<'de>, fields: &'de [Field]) -> Self {
        Self { cursor, unread: fields, is_name_taken: false }
    }

    #[inline]
    pub(super) fn visit_map<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
        let result = visitor.visit_map(&mut self);
        self.cursor.is_consumed = self.unread.is_empty();
        result
    }

    pub(super) fn visit_seq<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
        let result = visitor.visit_seq(&mut self);
        self.cursor.is_consumed = self.unread.is_empty();
        result
    }
}

impl<'de> MapAccess<'de> for Fields<'_, 'de> {
    type Error = Error;

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        // A visitor may take names without their values.
        let was_name_taken = std::mem::replace(&mut self.is_name_taken, true);
        if was_name_taken && let Some(field) = self.unread.split_off_first() {
            self.cursor.skip_from(self.cursor.input.rest, &self.cursor.layout[field.node])?;
        }

        let Some(field) = self.unread.first() else { return Ok(None) };
        seed.deserialize(BorrowedStrDeserializer::new(&field.name)).map(Some)
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        self.is_name_taken = false;
        let field = self.unread.split_off_first().ok_or(Flaw::Truncated)?;

        // The record that `apache-avro` derives from a newtype variant has the same encoding as its only
        // field, so that field is read in its place.
        let mut node = &self.cursor.layout[field.node];
        if let Logical::Newtype = node.logical
            && let Some([inner]) = node.fields()
            && self.cursor.form == Form::Usual
        {
            node = &self.cursor.layout[inner.node];
        }

        self.cursor.read(node, seed).map_err(|error| error.in_field(&field.name))
    }
}

impl<'de> SeqAccess<'de> for Fields<'_, 'de> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        if self.unread.is_empty() { Ok(None) } else { self.next_value_seed(seed).map(Some) }
    }
}

/// The items of an array or the entries of a map, across all blocks.
pub(super) struct Items<'c, 'de> {
    cursor: &'c mut Cursor<'de>,
    item: &'de Node,
    /// The number of unread items in the current block. It is zero only after the last block.
    left: usize,
    /// The index of the next item, for errors.
    index: usize,
    /// The key whose value is next.
    key: Option<&'de [u8]>,
}

impl<'c, 'de> Items<'c, 'de> {
    #[inline]
    pub(super) fn new(cursor: &'c mut Cursor<'de>, item: usize) -> Result<Self> {
        let item = &cursor.layout[item];
        let left = cursor.block_count()?;
        Ok(Self { cursor, item, left, index: 0, key: None })
    }

    #[inline]
    fn has_ended(&self) -> bool {
        self.left == 0 || self.cursor.validity == Validity::Flawed
    }

    #[inline]
    pub(super) fn visit_seq<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
        let value = visitor.visit_seq(&mut self)?;
        if self.left > 0 {
            return Err(Error::new(format_args!(
                "the array has more items than the {} of the Rust type",
                self.index
            )));
        }

        self.cursor.is_consumed = true;
        Ok(value)
    }

    pub(super) fn visit_map<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
        let result = visitor.visit_map(&mut self);
        self.cursor.is_consumed = self.left == 0;
        result
    }
}

impl<'de> MapAccess<'de> for Items<'_, 'de> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        // A visitor may take keys without their values.
        if self.key.is_some() && !self.has_ended() {
            self.next_value::<serde::de::IgnoredAny>()?;
        }
        if self.has_ended() {
            return Ok(None);
        }

        // The key is also kept as bytes, for the path of an error.
        let mut lookahead = Input::new(self.cursor.input.rest);
        let key = lookahead.length_prefixed().map_err(|flaw| self.cursor.note_flaw(flaw))?;
        self.key = Some(key);

        self.cursor.read(&KEY, seed).map(Some).map_err(|error| error.in_item(self.index, self.key))
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        self.left = self.left.checked_sub(1).ok_or(Flaw::Truncated)?;
        let index = self.index;
        let key = self.key.take();
        let result = self.cursor.read(self.item, seed);

        // The input moves on even after an error, which the visitor may ignore.
        self.index += 1;
        if self.left == 0 {
            self.left = self.cursor.block_count()?;
        }
        result.map_err(|error| error.in_item(index, key))
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

impl<'de> SeqAccess<'de> for Items<'_, 'de> {
    type Error = Error;

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        if self.has_ended() { Ok(None) } else { self.next_value_seed(seed).map(Some) }
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

/// A value as the only element of a tuple.
pub(super) struct Single<'c, 'de>(pub(super) Option<Value<'c, 'de>>);

impl<'de> SeqAccess<'de> for Single<'_, 'de> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let Some(value) = self.0.take() else { return Ok(None) };
        seed.deserialize(value).map(Some)
    }
}
