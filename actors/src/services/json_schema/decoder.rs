//! The decoder that checks the schema of each JSON value.

use std::error::Error;
use std::fmt;
use std::sync::Arc;

use kafka_troupe_proto::input::excerpt;
use serde::de::{DeserializeOwned, IgnoredAny};

use super::title::Title;
use crate::data::record::Record;
use crate::data::record::decoder::{Decoder, Json, NotReady};
use crate::services::schema_registry::{
    Decoded, Located, MAX_QUOTED_BYTES, Nullable, OnEncryption, Part, Prepared, Registry, Warning,
    WriterSchemas,
};

type Decode<T> = Box<dyn Fn(&[u8]) -> serde_json::Result<T> + Send + Sync>;
type Fallback<T> = Box<dyn Fn(&str) -> T + Send + Sync>;

/// Decodes JSON values, or [keys](Self::key), after checking the `title` of their schema in a [`Registry`].
/// [`Json::checked`] creates it for one type, and [`Json::one_of`] for several. It does not validate a value
/// against its schema.
///
/// A value with another title is undecodable, and the error names both titles. A record's partition waits
/// while its schema is being fetched, even through an outage of the registry, and stops if the registry does
/// not know the id.
pub struct CheckedJson<T> {
    writers: WriterSchemas<Writer>,
    cases: Vec<Case<T>>,
    fallback: Option<Fallback<T>>,
}

/// A type that the application reads.
struct Case<T> {
    /// The titles of which the schema must have one, or `None` if any schema will do.
    titles: Option<Vec<String>>,
    decode: Decode<T>,
}

/// The schema with which records were written.
struct Writer {
    title: Arc<Title>,
    /// The position of its case in the decoder's `cases`.
    position: Option<usize>,
}

impl<T: DeserializeOwned + 'static> Json<T> {
    /// Decodes the wire format of a schema registry, and checks in the registry that each value's schema has
    /// this `title`.
    pub fn checked(self, registry: &Registry, title: &str) -> CheckedJson<T> {
        Json::one_of(registry).case(title, |value: T| value)
    }

    /// Like [`checked`](Self::checked), but accepts every JSON Schema, with any title or none. A value of
    /// another type then becomes a `T` if its fields fit.
    pub fn checked_without_title(self, registry: &Registry) -> CheckedJson<T> {
        Json::one_of(registry).with_case(None, |value: T| value)
    }
}

impl Json<()> {
    /// Decodes a topic with several schemas into one type, usually an enum. Add a [`case`](CheckedJson::case)
    /// for each title, as in
    /// `Json::one_of(&registry).case("Placed", Event::Placed).case("Refunded", Event::Refunded)`.
    pub fn one_of<T>(registry: &Registry) -> CheckedJson<T> {
        let writers = WriterSchemas::new(registry).preferring_prefix(is_well_formed);
        CheckedJson { writers, cases: Vec::new(), fallback: None }
    }
}

impl<T> CheckedJson<T> {
    /// Accepts values whose schema has this `title`. Each is decoded as a `V` and converted with `convert`,
    /// which may be the variant of an enum.
    ///
    /// # Panics
    /// If the decoder already has a case for this title.
    pub fn case<V: DeserializeOwned>(
        self,
        title: &str,
        convert: impl Fn(V) -> T + Send + Sync + 'static,
    ) -> Self {
        self.assert_new(title);
        self.with_case(Some(vec![title.to_owned()]), convert)
    }

    /// Lets the case that was added last accept another title too. Registries allow a new version to change
    /// its title, so `.checked(&registry, "Order").also_named("Customer order")` reads the records of both
    /// versions.
    ///
    /// # Panics
    /// If the decoder has no case yet, or already accepts this title.
    pub fn also_named(mut self, title: &str) -> Self {
        self.assert_new(title);

        let titles = self.cases.last_mut().and_then(|case| case.titles.as_mut());
        titles.expect("`.also_named(..)` must follow the `.case(..)` that it names").push(title.to_owned());
        self.writers.forget();
        self
    }

    fn assert_new(&self, title: &str) {
        let is_repeated = self.cases.iter().any(|case| case.accepts(title));
        assert!(!is_repeated, "the decoder has two cases for the title {title:?}; remove one");
    }

    fn with_case<V: DeserializeOwned>(
        mut self,
        titles: Option<Vec<String>>,
        convert: impl Fn(V) -> T + Send + Sync + 'static,
    ) -> Self {
        let decode = Box::new(move |payload: &[u8]| serde_json::from_slice(payload).map(&convert));
        self.cases.push(Case { titles, decode });
        self.writers.forget();
        self
    }

    /// Accepts a value whose schema has no case, instead of making its record undecodable. `convert` gets the
    /// schema's title, which is empty if it has none. Each such title is logged once, because it may be a
    /// case's new title.
    pub fn otherwise(mut self, convert: impl Fn(&str) -> T + Send + Sync + 'static) -> Self {
        self.fallback = Some(Box::new(convert));
        self.writers.forget();
        self
    }

    /// Decodes the key instead of the value. A pair of decoders gives the handler both.
    pub fn key(mut self) -> Self {
        self.writers.part = Part::Key;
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
    pub fn optional(self) -> Nullable<Self> {
        let part = self.writers.part;
        Nullable::new(self, part)
    }

    fn prepare(&self, title: Arc<Title>, topic: &str) -> Writer {
        let Title::Known(known) = &*title else {
            return Writer { position: self.cases.iter().position(|case| case.titles.is_none()), title };
        };

        let position = self.cases.iter().position(|case| case.accepts(known));
        if position.is_none() && self.fallback.is_some() {
            self.warn_of_fallback(known, topic);
        }
        Writer { title, position }
    }

    fn warn_of_fallback(&self, title: &str, topic: &str) {
        let title = excerpt(title, MAX_QUOTED_BYTES);

        if self.writers.is_first_warning(Warning::NoCase, topic, &title) {
            tracing::warn!(
                topic,
                "no case has the title {title:?}, so `.otherwise` gets its records; if it is another title \
                 of a case, add `.also_named({title:?})` after that case"
            );
        }
    }

    #[inline]
    fn read(&self, writer: &Prepared<Writer>, located: &Located<'_>, record: &Record) -> Decoded<T> {
        if let Some(position) = writer.schema.position {
            let decoded = (self.cases[position].decode)(located.payload);
            return decoded
                .map_err(|why| self.writers.real_cause(record, self.writers.payload_error(writer, &why)));
        }

        self.writers.refuse_ciphertext(record)?;
        match (&*writer.schema.title, &self.fallback) {
            (Title::Known(title), Some(fallback)) => Ok(fallback(title)),
            _ => Err(self.mismatch(writer)),
        }
    }

    /// Returns the error of a record whose schema has no case.
    #[cold]
    fn mismatch(&self, writer: &Prepared<Writer>) -> Box<dyn Error + Send + Sync> {
        const ANY_SCHEMA: &str = "to accept any schema, use `.checked_without_title(..)`";
        let expected = self.expected();

        let why = match &*writer.schema.title {
            Title::Unreadable(why) => {
                let why = format!("the schema is not valid JSON Schema: {why}; {ANY_SCHEMA}");
                return Box::new(NotReady::stop(self.writers.error(writer, &why).to_string()));
            }
            Title::Known(title) if title.is_empty() => {
                format!(
                    "the schema has no title, but the decoder reads {expected}; {ANY_SCHEMA}, or add \
                     `.also_named(\"\")` after one case"
                )
            }
            Title::Known(title) => {
                let title = excerpt(title, MAX_QUOTED_BYTES);
                format!(
                    "the schema's title is {title:?}, but the decoder reads {expected}; if only the title \
                     has changed, add `.also_named({title:?})` directly after the case of that type"
                )
            }
        };
        self.writers.error(writer, &why)
    }

    /// Lists the titles of the cases.
    fn expected(&self) -> String {
        if self.cases.is_empty() {
            return "no title, because it has no `.case(..)`".to_owned();
        }

        let mut described = Vec::new();
        for case in &self.cases {
            match &case.titles {
                Some(titles) => described.extend(titles.iter().map(|title| format!("{title:?}"))),
                None => described.push("any title".to_owned()),
            }
        }
        described.join(" or ")
    }
}

impl<T> Case<T> {
    fn accepts(&self, title: &str) -> bool {
        self.titles.as_ref().is_none_or(|titles| titles.iter().any(|accepted| accepted == title))
    }
}

fn is_well_formed(payload: &[u8]) -> bool {
    serde_json::from_slice::<IgnoredAny>(payload).is_ok()
}

impl<T: 'static> Decoder for CheckedJson<T> {
    type Output = T;

    #[inline]
    fn decode(&self, record: &Record) -> Decoded<T> {
        let located = self.writers.locate_prefix_first(record)?;
        self.writers.read(
            record,
            &located,
            |title| self.prepare(title, record.topic()),
            |writer| self.read(writer, &located, record),
        )
    }
}

impl<T> fmt::Debug for CheckedJson<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CheckedJson({}, {:?})", self.expected(), self.writers.registry)
    }
}
