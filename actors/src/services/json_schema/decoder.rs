//! The decoder that checks the schema of each JSON value.

use std::fmt;
use std::sync::Arc;

use kafka_troupe_proto::input::excerpt;
use serde::de::DeserializeOwned;

use super::parse_document;
use crate::data::record::Record;
use crate::data::record::decoder::{Decoder, Json};
use crate::services::schema_registry::{
    Decoded, Flaw, Format, Located, MAX_QUOTED_BYTES, Nullable, ParsedSchema, Part, Registry, Sources,
    WriterSchemas,
};

type Decode<T> = Box<dyn Fn(&[u8]) -> serde_json::Result<T> + Send + Sync>;
type Fallback<T> = Box<dyn Fn(&str) -> T + Send + Sync>;

/// Decodes JSON values, or [keys](Self::key), after checking the `title` of their schema in a [`Registry`].
/// [`Json::checked`] creates it for one type, and [`Json::one_of`] for several. It does not validate a value against its
/// schema.
///
/// A value with another title is undecodable, and the error names both titles. A record's partition waits while its schema is
/// being fetched, even through an outage of the registry, and stops if the registry does not know the id.
pub struct CheckedJson<T> {
    writers: WriterSchemas<Writer>,
    cases: Vec<Case<T>>,
    fallback: Option<Fallback<T>>,
}

/// A type that the application reads.
struct Case<T> {
    /// The title that the schema must have, or `None` if any schema will do.
    title: Option<String>,
    decode: Decode<T>,
}

/// The schema with which records were written.
struct Writer {
    title: Arc<Title>,
    /// The position of its case in the decoder's `cases`.
    position: Option<usize>,
}

/// The `title` of a schema, by which Confluent's serializers name its type. It is empty if the schema has none.
struct Title(String);

impl ParsedSchema for Title {
    const FORMAT: Option<Format> = Some(Format::Json);
    const NEEDS_REFERENCES: bool = false;

    fn parse(sources: Sources) -> Result<Self, Flaw> {
        let document = parse_document(&sources.root.text)?;
        Ok(Self(document["title"].as_str().unwrap_or_default().to_owned()))
    }
}

impl<T: DeserializeOwned + 'static> Json<T> {
    /// Decodes the wire format of a schema registry, and checks in the registry that each value's schema has this `title`.
    pub fn checked(self, registry: &Registry, title: &str) -> CheckedJson<T> {
        Json::one_of(registry).case(title, |value: T| value)
    }

    /// Like [`checked`](Self::checked), but accepts every JSON Schema, with any title or none. A value of another type then
    /// becomes a `T` if its fields fit.
    pub fn checked_without_title(self, registry: &Registry) -> CheckedJson<T> {
        Json::one_of(registry).with_case(None, |value: T| value)
    }
}

impl Json<()> {
    /// Decodes a topic with several schemas into one type, usually an enum. Add a [`case`](CheckedJson::case) for each title,
    /// as in `Json::one_of(&registry).case("Placed", Event::Placed).case("Refunded", Event::Refunded)`.
    pub fn one_of<T>(registry: &Registry) -> CheckedJson<T> {
        CheckedJson { writers: WriterSchemas::new(registry), cases: Vec::new(), fallback: None }
    }
}

impl<T> CheckedJson<T> {
    /// Accepts values whose schema has this `title`. Each is decoded as a `V` and converted with `convert`, which may be the
    /// variant of an enum.
    ///
    /// # Panics
    /// If the decoder already has a case for this title.
    pub fn case<V: DeserializeOwned>(
        self,
        title: &str,
        convert: impl Fn(V) -> T + Send + Sync + 'static,
    ) -> Self {
        let is_repeated = self.cases.iter().any(|case| case.accepts(title));
        assert!(!is_repeated, "the decoder has two cases for the title {title:?}; remove one");

        self.with_case(Some(title.to_owned()), convert)
    }

    fn with_case<V: DeserializeOwned>(
        mut self,
        title: Option<String>,
        convert: impl Fn(V) -> T + Send + Sync + 'static,
    ) -> Self {
        let decode = Box::new(move |payload: &[u8]| serde_json::from_slice(payload).map(&convert));
        self.cases.push(Case { title, decode });
        self.writers.forget();
        self
    }

    /// Accepts a value whose schema has no case, instead of making its record undecodable. `convert` gets the schema's title,
    /// which is empty if it has none.
    pub fn otherwise(mut self, convert: impl Fn(&str) -> T + Send + Sync + 'static) -> Self {
        self.fallback = Some(Box::new(convert));
        self
    }

    /// Decodes the key instead of the value. A pair of decoders gives the handler both.
    pub fn key(mut self) -> Self {
        self.writers.part = Part::Key;
        self.writers.forget();
        self
    }

    /// Makes a record undecodable if the registry does not know its schema id, instead of stopping its partition. With a wrong
    /// `schema.registry.url`, the failure policy may then skip or dead-letter the whole topic.
    pub fn unknown_schemas_are_undecodable(mut self) -> Self {
        self.writers.blames_record = true;
        self
    }

    /// Gives `None` for a null key or a tombstone, which is otherwise undecodable.
    pub fn optional(self) -> Nullable<Self> {
        let part = self.writers.part;
        Nullable::new(self, part)
    }

    fn prepare(&self, title: Arc<Title>) -> Writer {
        let position = self.cases.iter().position(|case| case.accepts(&title.0));
        Writer { title, position }
    }

    #[inline]
    fn read(&self, writer: &Writer, located: &Located<'_>) -> Decoded<T> {
        if let Some(position) = writer.position {
            let decoded = (self.cases[position].decode)(located.payload);
            return decoded.map_err(|why| self.writers.error(located.id, &why));
        }

        let Title(title) = &*writer.title;
        match &self.fallback {
            Some(fallback) => Ok(fallback(title)),
            None => Err(self.writers.error(located.id, &self.wrong_title(title))),
        }
    }

    #[cold]
    fn wrong_title(&self, title: &str) -> String {
        let expected = self.expected();
        if title.is_empty() {
            return format!(
                "the schema has no title, but the decoder reads {expected}; to accept any schema, use `.checked_without_title(..)`"
            );
        }

        format!(
            "the schema's title is {:?}, but the decoder reads {expected}",
            excerpt(title, MAX_QUOTED_BYTES)
        )
    }

    /// Lists the titles of the cases.
    fn expected(&self) -> String {
        if self.cases.is_empty() {
            return "no title, because it has no `.case(..)`".to_owned();
        }

        let describe = |case: &Case<T>| match &case.title {
            Some(title) => format!("{title:?}"),
            None => "any title".to_owned(),
        };
        self.cases.iter().map(describe).collect::<Vec<_>>().join(" or ")
    }
}

impl<T> Case<T> {
    fn accepts(&self, title: &str) -> bool {
        self.title.as_ref().is_none_or(|wanted| wanted == title)
    }
}

impl<T: 'static> Decoder for CheckedJson<T> {
    type Output = T;

    #[inline]
    fn decode(&self, record: &Record) -> Decoded<T> {
        let located = self.writers.part.locate_prefix_first(record)?;
        self.writers.read(record, &located, |title| self.prepare(title), |writer| self.read(writer, &located))
    }

    fn may_wait(&self) -> bool {
        true
    }
}

impl<T> fmt::Debug for CheckedJson<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CheckedJson({}, {:?})", self.expected(), self.writers.registry)
    }
}
