//! The decoder of Avro keys and values.

use std::fmt;
use std::sync::Arc;

use kafka_troupe_proto::avro::{self, Schema};
use serde::de::DeserializeOwned;

use super::generic::Reading;
use super::versions::Readings;
use super::{AvroError, Generic, ReferenceVersion, Registry, WriterSchema};
use crate::data::record::Record;
use crate::data::record::decoder::Decoder;
use crate::services::schema_registry::{Decoded, OnEncryption, Part, Prepared, WriterSchemas};

/// Converts a payload, without its schema id, to the decoder's output.
type Convert<T> = fn(&Arc<Reading>, &[u8]) -> Result<T, avro::Error>;

/// How a program chooses a [`ReferenceVersion`].
const VERSION_CALLS: [&str; 2] =
    ["`.reference_version(ReferenceVersion::First)`", "`.reference_version(ReferenceVersion::Last)`"];
/// How the console consumer does.
const VERSION_PROPERTIES: [&str; 2] =
    ["--property avro.reference.version=first", "--property avro.reference.version=last"];

/// Decodes Avro values, or [keys](Self::key), with the writer's schema from a [`Registry`]. The schema id may
/// be in the prefix or in a header, and may be a GUID.
///
/// A record's partition waits while its schema is being fetched, even through an outage of the registry, and
/// stops if the registry does not know the id. Only a record that does not match its schema, the reader's or
/// `T` is undecodable.
///
/// # Enums for unions
/// A variant takes the branch that it names. One that names no branch takes the branch in its own position,
/// unless the enum is inside an `Option`, or a name contradicts that order. Suppose that the union is
/// `[Deposit, Withdrawal]`:
///
/// - `enum { Withdrawal(..), Other(..) }` reads a `Withdrawal` by name. A `Deposit` is undecodable, because
///   the variant in its position names the other branch.
/// - With `enum { In(Withdrawal), Out(Deposit) }`, both are undecodable, because each struct names the other
///   branch.
///
/// For decoders and encoders alike, a variant without data in the position of `null` means null if it is
/// called `None`, `Nil` or `Nothing`. In a union of three or more branches, `Empty`, `Absent` and `Missing`
/// do too, and any name does if no branch is an `enum`. A symbol never means null.
pub struct Avro<T> {
    writers: WriterSchemas<Readings>,
    /// The schema to which each record is resolved, if the application has given one.
    reader: Option<Arc<Schema>>,
    version: Option<ReferenceVersion>,
    /// The settings for the first and for the last version, as an error spells them.
    version_settings: [&'static str; 2],
    convert: Convert<T>,
}

impl<T: DeserializeOwned + 'static> Avro<T> {
    /// Creates a decoder of values into `T`. Fields are matched by name: `T` may omit any, and one that a
    /// writer lacks must be an `Option`, have `#[serde(default)]`, or have a default in the
    /// [reader's schema](Self::reader_schema). Without a reader's schema, a field that `T` omits is skipped
    /// without being built.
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

/// Creates the console consumer's decoder of Avro keys or values.
pub fn avro_decoder(registry: &Registry, is_key: bool, version: Option<ReferenceVersion>) -> Avro<Generic> {
    let writers = WriterSchemas::for_console(registry, is_key);
    Avro { writers, version, version_settings: VERSION_PROPERTIES, ..Avro::generic(registry) }
}

impl<T> Avro<T> {
    fn with(registry: &Registry, convert: Convert<T>) -> Self {
        let writers = WriterSchemas::new(registry);
        Self { writers, reader: None, version: None, version_settings: VERSION_CALLS, convert }
    }

    /// Decodes the key instead of the value. A pair of decoders gives the handler both.
    pub fn key(mut self) -> Self {
        self.writers.part = Part::Key;
        self.writers.forget();
        self
    }

    /// Resolves each record to this schema, with its defaults, aliases, promotions, enum defaults and unions.
    /// As in Java, the names of records matter only in the reader's unions.
    ///
    /// # Errors
    /// [`AvroError::Schema`] if the text is not a valid schema.
    pub fn reader_schema(self, schema: &str) -> Result<Self, AvroError> {
        self.reader_schemas(&[schema])
    }

    /// Like [`reader_schema`](Self::reader_schema), for the last of `schemas`. Each may use the named types
    /// of those before it.
    ///
    /// # Errors
    /// [`AvroError::Schema`] if a text is not a valid schema, or uses a type that is not defined.
    pub fn reader_schemas(mut self, schemas: &[&str]) -> Result<Self, AvroError> {
        let invalid = |why| AvroError::Schema(format!("the reader's schema is not valid Avro: {why}"));
        let reader = Schema::parse(schemas).map_err(invalid)?;

        self.reader = Some(Arc::new(reader));
        self.writers.forget();
        Ok(self)
    }

    /// Chooses the version of a type with which the producers write, if a schema's references have two.
    /// Without a choice, a record stops its partition if it fits both, and they give different values.
    pub fn reference_version(mut self, version: ReferenceVersion) -> Self {
        self.version = Some(version);
        self.writers.forget();
        self
    }

    /// Makes a record undecodable if the registry does not know its schema id, instead of stopping its
    /// partition. With a wrong `schema.registry.url`, the failure policy may then skip or dead-letter the
    /// whole topic.
    pub fn unknown_schemas_are_undecodable(mut self) -> Self {
        self.writers.blame_record_for_unknown_id();
        self
    }

    /// Chooses what happens to a record whose schema has an encryption rule. By default, it stops its
    /// partition.
    pub fn on_encryption(mut self, choice: OnEncryption) -> Self {
        self.writers.set_on_encryption(choice);
        self
    }

    /// Gives `None` for a null key or a tombstone, which is otherwise undecodable.
    pub fn optional(self) -> Optional<T> {
        Optional(self)
    }

    /// Returns the reading of a payload whose schema has two versions of a reference.
    #[inline(never)]
    fn choose<'w>(&self, writer: &'w Prepared<Readings>, payload: &[u8]) -> Decoded<&'w Arc<Reading>> {
        let rivals = match &writer.schema {
            Readings::One(reading) => return Ok(reading),
            Readings::Two(rivals) => rivals,
            Readings::Unusable(why) => return Err(self.writers.ambiguity(writer, why)),
        };

        rivals.reading_of(payload).ok_or_else(|| {
            let [first, last] = self.version_settings;
            let why = format!(
                "{}, which give this record different values; add {first} if the producer uses Java or \
                 Troupe, or {last} if it uses Python",
                rivals.conflict
            );
            self.writers.ambiguity(writer, &why)
        })
    }
}

impl<T: 'static> Decoder for Avro<T> {
    type Output = T;

    #[inline]
    fn decode(&self, record: &Record) -> Decoded<T> {
        let located = self.writers.part.locate_header_first(record)?;
        let id = located.id;

        let prepare =
            |writer: Arc<WriterSchema>| Readings::new(id, &writer, self.reader.as_ref(), self.version);
        self.writers.read(record, &located, prepare, |writer| {
            let reading = match &writer.schema {
                Readings::One(reading) => reading,
                _ => self.choose(writer, located.payload)?,
            };

            let converted = (self.convert)(reading, located.payload);
            converted.map_err(|why| self.writers.payload_error(writer, &why))
        })
    }
}

impl<T> fmt::Debug for Avro<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Avro<{}>({:?})", std::any::type_name::<T>(), self.writers.registry)
    }
}

/// An [`Avro`] decoder that gives `None` for a null key or a tombstone. Created by [`Avro::optional`].
#[derive(Debug)]
pub struct Optional<T>(Avro<T>);

impl<T: 'static> Decoder for Optional<T> {
    type Output = Option<T>;

    fn decode(&self, record: &Record) -> Decoded<Option<T>> {
        match self.0.writers.part.bytes(record) {
            Some(_) => self.0.decode(record).map(Some),
            None => Ok(None),
        }
    }
}
