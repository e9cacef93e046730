//! The decoder of Avro keys and values.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::error::Error;
use std::fmt;
use std::sync::Arc;

use kafka_troupe_proto::avro::{self, Reader, Schema};
use serde::de::DeserializeOwned;
use thread_local::ThreadLocal;

use super::generic::Reading;
use super::query::{Query, original_topic};
use super::{AvroError, Generic, Registry};
use crate::data::record::Record;
use crate::data::record::decoder::Decoder;
use crate::data::record::decoder::schema_id::{KEY_HEADER, SchemaId, VALUE_HEADER};

type Decoded<T> = Result<T, Box<dyn Error + Send + Sync>>;
type Convert<T> = fn(&Arc<Reading>, &[u8]) -> Result<T, avro::Error>;

/// Decodes Avro values, or [keys](Self::key), with the writer's schema from a [`Registry`]. The schema id may be in the
/// prefix or in a header, and may be a GUID.
///
/// A record's partition waits while its schema is being fetched, even through an outage of the registry, and stops if the
/// registry does not know the id. Only a record that does not match its schema, the reader's or `T` is undecodable.
pub struct Avro<T> {
    registry: Registry,
    reader: Option<Arc<Schema>>,
    is_key: bool,
    blames_record: bool,
    convert: Convert<T>,
    /// The schemas that each stream has used, which it reads without a lock.
    seen: ThreadLocal<RefCell<BTreeMap<SchemaId, ByTopic>>>,
}

/// An id can name another schema in each topic.
type ByTopic = BTreeMap<Box<str>, Arc<Reading>>;

impl<T: DeserializeOwned + 'static> Avro<T> {
    /// Creates a decoder of values into `T`. Fields are matched by name: `T` may omit any, and one that a writer lacks must be
    /// an `Option`, have `#[serde(default)]`, or have a default in the [reader's schema](Self::reader_schema).
    pub fn new(registry: &Registry) -> Self {
        Self::with(registry, |reading, payload| reading.reader.read(payload))
    }
}

impl Avro<Generic> {
    /// Creates a decoder of values of any schema.
    pub fn generic(registry: &Registry) -> Self {
        Self::with(registry, Generic::read)
    }
}

impl<T> Avro<T> {
    fn with(registry: &Registry, convert: Convert<T>) -> Self {
        let (registry, seen) = (registry.clone(), ThreadLocal::new());
        Self { registry, reader: None, is_key: false, blames_record: false, convert, seen }
    }

    /// Decodes the key instead of the value. A pair of decoders gives the handler both.
    pub fn key(self) -> Self {
        Self { is_key: true, ..self }
    }

    /// Resolves each record to this schema, with its defaults, aliases and promotions.
    ///
    /// # Errors
    /// [`AvroError::Schema`] if the text is not a valid schema.
    pub fn reader_schema(self, schema: &str) -> Result<Self, AvroError> {
        self.reader_schemas(&[schema])
    }

    /// Like [`reader_schema`](Self::reader_schema), for the last of `schemas`. Each may use the named types of those before it.
    ///
    /// # Errors
    /// [`AvroError::Schema`] if a text is not a valid schema, or uses a type that is not defined.
    pub fn reader_schemas(self, schemas: &[&str]) -> Result<Self, AvroError> {
        let invalid = |why| AvroError::Schema(format!("the reader's schema is not valid Avro: {why}"));
        let reader = Some(Arc::new(Schema::parse(schemas).map_err(invalid)?));
        Ok(Self { reader, seen: ThreadLocal::new(), ..self })
    }

    /// Makes a record undecodable if the registry does not know its schema id, instead of stopping its partition. With a wrong
    /// `schema.registry.url`, the failure policy may then skip or dead-letter the whole topic.
    pub fn unknown_schemas_are_undecodable(self) -> Self {
        Self { blames_record: true, ..self }
    }

    /// Gives `None` for a null key or a tombstone, which is otherwise undecodable.
    pub fn optional(self) -> Optional<T> {
        Optional(self)
    }

    #[inline]
    fn bytes<'r>(&self, record: &'r Record) -> Option<&'r [u8]> {
        if self.is_key { record.key() } else { record.value() }
    }

    /// Finds the schema id of a record, and its Avro data.
    #[inline]
    fn locate<'r>(&self, record: &'r Record) -> Decoded<(SchemaId, &'r [u8])> {
        let (part, header) = self.part();
        let null = || format!("the {part} is null; to receive such records, add `.optional()`");
        let bytes = self.bytes(record).ok_or_else(null)?;
        let mut payload = bytes;
        let id =
            SchemaId::in_header(record, header)?.map(|(id, _)| id).or_else(|| SchemaId::take(&mut payload));
        // a registry's ids are signed 32-bit numbers, and none is negative
        let Some(id) = id.filter(|id| !matches!(id, SchemaId::Number(0x8000_0000..))) else {
            let start = &bytes[..bytes.len().min(5)];
            let why = format!(
                "no schema id is in the header {header}, or at the start of the {part}, {start:02x?}"
            );
            return Err(format!("{why}; does the producer use a schema registry?").into());
        };
        Ok((id, payload))
    }

    /// Adds a schema to those that this stream has seen, and then decodes the record.
    #[cold]
    fn learn(&self, record: &Record, id: SchemaId, payload: &[u8]) -> Decoded<T> {
        let (topic, part) = (original_topic(record), self.part().0);
        let is_in_prefix = self.bytes(record).is_some_and(|bytes| bytes.len() > payload.len());
        let writer = self.registry.schema(Query::new(id, topic, part, is_in_prefix), self.blames_record)?;
        let reading = Arc::new(Reading { id, reader: Reader::new(writer, self.reader.as_ref()) });
        let mut seen = self.seen.get_or_default().borrow_mut();
        if seen.values().map(ByTopic::len).sum::<usize>() >= self.registry.0.capacity {
            seen.pop_first();
        }
        seen.entry(id).or_default().insert(topic.into(), Arc::clone(&reading));
        self.read(&reading, payload)
    }

    #[inline]
    fn read(&self, reading: &Arc<Reading>, payload: &[u8]) -> Decoded<T> {
        (self.convert)(reading, payload)
            .map_err(|why| format!("{} with {}: {why}", self.part().0, reading.id).into())
    }

    /// What the decoder reads, and the header that may have its schema id.
    #[inline]
    fn part(&self) -> (&'static str, &'static str) {
        if self.is_key { ("key", KEY_HEADER) } else { ("value", VALUE_HEADER) }
    }
}

impl<T: 'static> Decoder for Avro<T> {
    type Output = T;

    #[inline]
    fn decode(&self, record: &Record) -> Decoded<T> {
        let (id, payload) = self.locate(record)?;
        if let Some(topics) = self.seen.get_or_default().borrow().get(&id)
            && let Some(reading) = topics.get(original_topic(record))
        {
            return self.read(reading, payload);
        }
        self.learn(record, id, payload)
    }

    fn may_wait(&self) -> bool {
        true
    }
}

impl<T> fmt::Debug for Avro<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Avro<{}>({:?})", std::any::type_name::<T>(), self.registry)
    }
}

/// An [`Avro`] decoder that gives `None` for a null key or a tombstone. Created by [`Avro::optional`].
#[derive(Debug)]
pub struct Optional<T>(Avro<T>);

impl<T: 'static> Decoder for Optional<T> {
    type Output = Option<T>;

    fn decode(&self, record: &Record) -> Decoded<Option<T>> {
        self.0.bytes(record).map(|_| self.0.decode(record)).transpose()
    }

    fn may_wait(&self) -> bool {
        true
    }
}
