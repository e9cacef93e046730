//! Gives a decoder the schema with which each record was written.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use thread_local::ThreadLocal;

use super::query::{Query, original_topic};
use super::{Decoded, Located, ParsedSchema, Part, Registry};
use crate::data::record::Record;
use crate::data::record::decoder::schema_id::SchemaId;

/// The schemas that one decoder has met. `R` is what the decoder has prepared for reading the records of one schema.
pub(crate) struct WriterSchemas<R: Send> {
    pub(crate) registry: Registry,
    pub(crate) part: Part,
    /// Whether an id that the registry does not know makes its record undecodable, instead of stopping its partition.
    pub(crate) blames_record: bool,
    /// Each stream has its own copy, which it reads without a lock.
    seen: ThreadLocal<RefCell<Seen<R>>>,
}

/// The schemas of one stream.
struct Seen<R> {
    /// The schema that was prepared last. Most streams have no other, and then need no search.
    latest: Option<Latest<R>>,
    earlier: BTreeMap<SchemaId, ByTopic<R>>,
}

struct Latest<R> {
    id: SchemaId,
    topic: Box<str>,
    prepared: R,
}

/// An id can name another schema in each topic.
type ByTopic<R> = BTreeMap<Box<str>, R>;

impl<R: Send> WriterSchemas<R> {
    /// Creates the schemas of a decoder of values.
    pub(crate) fn new(registry: &Registry) -> Self {
        Self { registry: registry.clone(), part: Part::Value, blames_record: false, seen: ThreadLocal::new() }
    }

    /// Creates the schemas of a decoder for the console consumer, where an unknown id fails like any other bad record.
    pub(crate) fn for_console(registry: &Registry, is_key: bool) -> Self {
        let part = if is_key { Part::Key } else { Part::Value };
        Self { part, blames_record: true, ..Self::new(registry) }
    }

    /// Discards what the decoder has prepared. Call it when a setting changes that `prepare` uses.
    pub(crate) fn forget(&mut self) {
        self.seen.clear();
    }

    /// Calls `read` with what `prepare` has made of the record's schema. A stream prepares each schema once.
    ///
    /// The error is a [`NotReady`](crate::data::record::decoder::NotReady) while the schema is being fetched.
    #[inline]
    pub(crate) fn read<S: ParsedSchema, T>(
        &self,
        record: &Record,
        located: &Located<'_>,
        prepare: impl FnOnce(Arc<S>) -> R,
        read: impl FnOnce(&R) -> Decoded<T>,
    ) -> Decoded<T> {
        let topic = original_topic(record);

        if let Some(prepared) = self.seen.get_or_default().borrow().find(located.id, topic) {
            return read(prepared);
        }

        let prepared = prepare(self.fetch(located, topic)?);
        let result = read(&prepared);
        self.remember(located.id, topic, prepared);
        result
    }

    #[cold]
    fn fetch<S: ParsedSchema>(&self, located: &Located<'_>, topic: &str) -> Decoded<Arc<S>> {
        let is_in_prefix = located.header_rest.is_none();
        let query = Query::new(located.id, topic, self.part, is_in_prefix);
        self.registry.schema(query, self.blames_record)
    }

    #[cold]
    fn remember(&self, id: SchemaId, topic: &str, prepared: R) {
        let mut seen = self.seen.get_or_default().borrow_mut();

        if let Some(previous) = seen.latest.replace(Latest { id, topic: topic.into(), prepared }) {
            seen.earlier.entry(previous.id).or_default().insert(previous.topic, previous.prepared);
        }

        let earlier_count: usize = seen.earlier.values().map(ByTopic::len).sum();
        if earlier_count >= self.registry.0.capacity {
            seen.earlier.pop_first();
        }
    }

    /// Says which part of a record and which schema an error is about.
    #[cold]
    pub(crate) fn error(
        &self,
        id: SchemaId,
        why: &dyn std::fmt::Display,
    ) -> Box<dyn std::error::Error + Send + Sync> {
        format!("{} with {id}: {why}", self.part).into()
    }
}

impl<R> Seen<R> {
    #[inline]
    fn find(&self, id: SchemaId, topic: &str) -> Option<&R> {
        match &self.latest {
            Some(latest) if latest.id == id && *latest.topic == *topic => Some(&latest.prepared),
            _ => self.earlier.get(&id)?.get(topic),
        }
    }
}

impl<R> Default for Seen<R> {
    fn default() -> Self {
        Self { latest: None, earlier: BTreeMap::new() }
    }
}
