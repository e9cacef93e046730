//! Gives a decoder the schema with which each record was written, and applies the decoder's choice for
//! encrypted records.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Display;
use std::sync::Arc;

use thread_local::ThreadLocal;

use super::encryption::EncryptionRule;
use super::part::IsWellFormed;
use super::query::{Query, original_topic};
use super::registry::{Blame, Caveats, Fetched};
use super::{Decoded, Format, Located, OnEncryption, ParsedSchema, Part, Registry, Warning};
use crate::data::record::Record;
use crate::data::record::decoder::NotReady;
use crate::data::record::decoder::schema_id::SchemaId;

/// The schemas that one decoder has met. `R` is what the decoder has prepared for reading the records of one
/// schema.
pub(crate) struct WriterSchemas<R: Send> {
    pub(crate) registry: Registry,
    pub(crate) part: Part,
    blame: Blame,
    on_encryption: OnEncryption,
    /// It is set if the format prefers a prefix to a header.
    is_well_formed: Option<IsWellFormed>,
    /// Each stream has its own copy, which it reads without a lock.
    seen: ThreadLocal<RefCell<Seen<Prepared<R>>>>,
}

/// A writer's schema, ready for its records.
pub(crate) struct Prepared<R> {
    pub(crate) schema: R,
    id: SchemaId,
    caveats: Caveats,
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
        Self {
            registry: registry.clone(),
            part: Part::Value,
            blame: Blame::Nothing,
            on_encryption: OnEncryption::default(),
            is_well_formed: None,
            seen: ThreadLocal::new(),
        }
    }

    /// Creates the schemas of a decoder for the console consumer, which can skip any record that it cannot
    /// print.
    pub(crate) fn for_console(registry: &Registry, is_key: bool) -> Self {
        Self {
            part: if is_key { Part::Key } else { Part::Value },
            blame: Blame::UnusableSchema,
            on_encryption: OnEncryption::ApplyFailurePolicy,
            ..Self::new(registry)
        }
    }

    /// Prepares for a format whose records are found with [`locate_prefix_first`](Self::locate_prefix_first).
    pub(crate) fn preferring_prefix(self, is_well_formed: IsWellFormed) -> Self {
        Self { is_well_formed: Some(is_well_formed), ..self }
    }

    #[inline]
    pub(crate) fn locate_prefix_first<'r>(&self, record: &'r Record) -> Decoded<Located<'r>> {
        self.part.locate_prefix_first(record).map_err(|error| self.real_cause(record, error))
    }

    /// Lets an id that the registry does not know make its record undecodable, instead of stopping its
    /// partition.
    pub(crate) fn blame_record_for_unknown_id(&mut self) {
        self.blame = self.blame.max(Blame::UnknownId);
    }

    pub(crate) fn set_on_encryption(&mut self, choice: OnEncryption) {
        self.on_encryption = choice;
        self.forget();
    }

    /// Discards what the decoder has prepared. Call it when a setting changes that `prepare` uses.
    pub(crate) fn forget(&mut self) {
        self.seen.clear();
    }

    /// Calls `read` with what `prepare` has made of the record's schema. A stream prepares each schema once.
    ///
    /// The error is a [`NotReady`] while the schema is being fetched.
    #[inline]
    pub(crate) fn read<S: ParsedSchema, T>(
        &self,
        record: &Record,
        located: &Located<'_>,
        prepare: impl FnOnce(Arc<S>) -> R,
        read: impl FnOnce(&Prepared<R>) -> Decoded<T>,
    ) -> Decoded<T> {
        let topic = original_topic(record);

        if let Some(prepared) = self.seen.get_or_default().borrow().find(located.id, topic) {
            return read(prepared);
        }

        let Fetched { parsed, caveats } =
            self.fetch(located, topic).map_err(|error| self.real_cause(record, error))?;
        let prepared = Prepared { schema: prepare(parsed), id: located.id, caveats };

        let result = read(&prepared);
        self.remember(located.id, topic, prepared);
        result
    }

    #[cold]
    fn fetch<S: ParsedSchema>(&self, located: &Located<'_>, topic: &str) -> Decoded<Fetched<S>> {
        let is_in_prefix = located.header_rest.is_none();
        let query = Query::new(located.id, topic, self.part, is_in_prefix);

        let fetched = self.registry.schema(query, self.blame)?;
        if let Some(rule) = &fetched.caveats.encryption {
            self.admit(rule, located.id, topic)?;
        }

        if let Some(conflict) = &fetched.caveats.conflict
            && !S::READS_BOTH_VERSIONS
            && self.is_first_warning(Warning::ConflictingReferences, topic, conflict)
        {
            tracing::warn!(topic, id = %located.id, "{conflict}; Troupe uses the first, as Java does");
        }
        Ok(fetched)
    }

    /// Fails if a record has its schema id in a header, and an encrypted payload that starts like a prefix.
    /// Call it before a record is given up or goes to a fallback.
    ///
    /// When keys are rotated, each ciphertext starts with a zero byte and the key's version, such as
    /// `00 00 00 00 01`. That reads as the schema id 1, which has no rule.
    pub(crate) fn refuse_ciphertext(&self, record: &Record) -> Decoded<()> {
        let Some(is_well_formed) = self.is_well_formed else { return Ok(()) };
        let Some(Located { id, .. }) = self.part.locate_despite_prefix(record, is_well_formed) else {
            return Ok(());
        };
        let topic = original_topic(record);

        // The header may also have been copied from another record, and then need not name a schema at all.
        let query = Query::new(id, topic, self.part, false);
        let caveats = match self.registry.schema::<Format>(query, Blame::UnusableSchema) {
            Ok(fetched) => fetched.caveats,
            Err(error) if error.is::<NotReady>() => return Err(error),
            Err(_) => return Ok(()),
        };

        let Some(rule) = caveats.encryption.as_ref().filter(|rule| rule.hides_payload()) else {
            return Ok(());
        };
        self.admit(rule, id, topic)?;

        let writer = Prepared { schema: (), id, caveats };
        Err(self.payload_error(&writer, &"it is not in the format of its schema"))
    }

    /// Returns the error of [`refuse_ciphertext`](Self::refuse_ciphertext) if there is one, and otherwise
    /// `error`.
    #[cold]
    pub(crate) fn real_cause(
        &self,
        record: &Record,
        error: Box<dyn Error + Send + Sync>,
    ) -> Box<dyn Error + Send + Sync> {
        self.refuse_ciphertext(record).err().unwrap_or(error)
    }

    /// Stops the partition of an encrypted record, or warns of its rule.
    fn admit(&self, rule: &EncryptionRule, id: SchemaId, topic: &str) -> Result<(), NotReady> {
        let part = self.part;

        if self.on_encryption == OnEncryption::Stop {
            return Err(NotReady::stop(format!(
                "{part} with {id}: the schema has {rule}, and Troupe does not decrypt; if a gateway decrypts \
                 the records, or the handler needs no encrypted field, add \
                 `.on_encryption(OnEncryption::StopIfUndecodable)` to the decoder"
            )));
        }

        if self.is_first_warning(Warning::Encryption, topic, &rule.to_string()) {
            tracing::warn!(
                topic,
                %id,
                "the schema of a {part} has {rule}, and Troupe does not decrypt, so what it reads is \
                 ciphertext unless a gateway has decrypted it"
            );
        }
        Ok(())
    }

    /// Returns `true` the first time that any stream of the client has this cause for a warning in this
    /// topic.
    pub(crate) fn is_first_warning(&self, kind: Warning, topic: &str, cause: &str) -> bool {
        self.registry.0.warnings.is_first(kind, format!("{topic} {} {cause}", self.part))
    }

    #[cold]
    fn remember(&self, id: SchemaId, topic: &str, prepared: Prepared<R>) {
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
    pub(crate) fn error<S>(&self, writer: &Prepared<S>, why: &dyn Display) -> Box<dyn Error + Send + Sync> {
        format!("{} with {}: {why}", self.part, writer.id).into()
    }

    /// Like [`error`](Self::error), for a record that has two readings. It is not at fault, so the error
    /// stops its partition. Only the console consumer can skip it.
    #[cfg(any(feature = "avro", feature = "protobuf"))]
    #[cold]
    pub(crate) fn ambiguity<S>(&self, writer: &Prepared<S>, why: &str) -> Box<dyn Error + Send + Sync> {
        let error = self.error(writer, &why);
        if self.blame == Blame::UnusableSchema { error } else { Box::new(NotReady::stop(error.to_string())) }
    }

    /// Like [`error`](Self::error), for a payload that cannot be decoded. Under an encryption rule, no later
    /// one may be either, so the error stops the partition.
    #[cold]
    pub(crate) fn payload_error<S>(
        &self,
        writer: &Prepared<S>,
        why: &dyn Display,
    ) -> Box<dyn Error + Send + Sync> {
        let error = match &writer.caveats.conflict {
            Some(conflict) => self.error(writer, &format_args!("{why}; {conflict}")),
            None => self.error(writer, why),
        };
        let Some(rule) = &writer.caveats.encryption else { return error };

        let why = format!("{error}; the schema has {rule}, and Troupe does not decrypt");
        if self.on_encryption == OnEncryption::ApplyFailurePolicy {
            return why.into();
        }

        Box::new(NotReady::stop(format!(
            "{why}; read the topic through a gateway that decrypts; if you do, give such records to the \
             failure policy, or to `.as_value()`, with `.on_encryption(OnEncryption::ApplyFailurePolicy)`"
        )))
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
