//! The decoder that checks the type of each Protobuf message.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::error::Error;
use std::fmt;
use std::sync::Arc;

use kafka_troupe_proto::input::excerpt;
use prost::{DecodeError, Name};

use super::indexing::{IndexCounting, Indexing, SettingSyntax};
use super::messages::{Messages, Named, is_well_formed, without_leading_dot};
use crate::data::record::Record;
use crate::data::record::decoder::{Decoder, Protobuf};
use crate::services::schema_registry::{
    Decoded, Located, MAX_QUOTED_BYTES, Nullable, OnEncryption, Part, Prepared, Registry, Warning,
    WriterSchemas,
};

/// Decodes a payload. It is given the means to wrap an error, so that no caller has to move a large `T` into
/// another `Result`.
type Decode<T> = Box<dyn Fn(&[u8], &WrapError<'_>) -> Decoded<T> + Send + Sync>;
type WrapError<'a> = dyn Fn(DecodeError) -> Box<dyn Error + Send + Sync> + 'a;
type Fallback<T> = Box<dyn Fn(&str) -> T + Send + Sync>;

/// Decodes Protobuf values, or [keys](Self::key), after checking their message type in a [`Registry`].
/// [`Protobuf::checked`] creates it for one type, and [`Protobuf::one_of`] for several.
///
/// A message of another type is undecodable, and the error names both types. A record's partition waits while
/// its schema is being fetched, even through an outage of the registry, and stops if the registry does not
/// know the id.
///
/// A file that is only an `import public` has the messages of the imported one.
///
/// The text of a file may have blocks nested 64 deep, options of any depth, and names of 1,024 bytes, within
/// the limits of a [`Registry`]. Enums do not count in the indexes of a message.
pub struct CheckedProtobuf<T> {
    writers: WriterSchemas<Writer>,
    cases: Vec<Case<T>>,
    fallback: Option<Fallback<T>>,
    indexing: Indexing,
}

/// A message type that the application reads.
struct Case<T> {
    /// The full names that its records may have.
    names: Vec<String>,
    /// Whether the application has said that frames without indexes have this type.
    takes_frames_without_indexes: bool,
    decode: Decode<T>,
}

/// The file with which records were written.
struct Writer {
    messages: Arc<Messages>,
    /// The cases that this file defines.
    known: Vec<KnownCase>,
    /// The indexes of the messages that this stream has given to the fallback.
    unknown: RefCell<BTreeSet<Vec<u32>>>,
}

struct KnownCase {
    /// The bytes after the schema id. They begin with their count, so those of one message never begin those
    /// of another.
    encoded_indexes: Vec<u8>,
    /// Whether another count gives these indexes to another message, and the decoder has not chosen one.
    is_ambiguous: bool,
    /// The position in the decoder's `cases`.
    position: usize,
}

impl KnownCase {
    /// Returns the message that follows these indexes.
    #[inline]
    fn strip_from<'r>(&self, after_id: &'r [u8]) -> Option<&'r [u8]> {
        // The first message of a file has one byte, which is compared without a call of `memcmp`.
        match self.encoded_indexes.as_slice() {
            [only] => after_id.strip_prefix(&[*only]),
            several => after_id.strip_prefix(several),
        }
    }
}

impl<M: Name + Default + 'static> Protobuf<M> {
    /// Decodes the wire format of a schema registry, and checks in the registry that each message is an `M`.
    ///
    /// prost-build implements [`prost::Name`] if you call `Config::enable_type_names`.
    pub fn checked(self, registry: &Registry) -> CheckedProtobuf<M> {
        Protobuf::one_of(registry).case(|message: M| message)
    }
}

impl Protobuf<()> {
    /// Decodes a topic with several message types into one type, usually an enum. Add a
    /// [`case`](CheckedProtobuf::case) for each, as in
    /// `Protobuf::one_of(&registry).case(Event::Placed).case(Event::Refunded)`.
    pub fn one_of<T>(registry: &Registry) -> CheckedProtobuf<T> {
        let writers = WriterSchemas::new(registry).preferring_prefix(is_well_formed);
        CheckedProtobuf { writers, cases: Vec::new(), fallback: None, indexing: Indexing::default() }
    }
}

impl<T> CheckedProtobuf<T> {
    /// Accepts messages of the type `M`, and converts each with `convert`, which may be the variant of an
    /// enum.
    ///
    /// # Panics
    /// If the decoder already has a case for a message of the same name.
    pub fn case<M: Name + Default>(mut self, convert: impl Fn(M) -> T + Send + Sync + 'static) -> Self {
        let full_name = self.new_name(&M::full_name());

        let decode: Decode<T> = Box::new(move |payload, wrap_error| {
            let mut message = M::default();
            message.merge(payload).map_err(wrap_error)?;
            Ok(convert(message))
        });
        self.cases.push(Case { names: vec![full_name], takes_frames_without_indexes: false, decode });
        self.writers.forget();
        self
    }

    /// Lets the case that was added last accept another full name too, such as `prod.shop.Order` if the
    /// package has the prefix of an environment. The numbers and types of the fields must be the same.
    ///
    /// # Panics
    /// If the decoder has no case yet, or already accepts this name.
    pub fn also_named(mut self, full_name: &str) -> Self {
        let full_name = self.new_name(full_name);

        let case =
            self.cases.last_mut().expect("`.also_named(..)` must follow the `.case(..)` that it names");
        case.names.push(full_name);
        self.writers.forget();
        self
    }

    fn new_name(&self, full_name: &str) -> String {
        let full_name = without_leading_dot(full_name);

        let is_repeated = self.cases.iter().any(|case| case.names.contains(&full_name));
        assert!(!is_repeated, "the decoder has two cases for the message {full_name}; remove one");
        full_name
    }

    /// Accepts a message that has no case, instead of making its record undecodable. `convert` gets the
    /// message's full name, such as `shop.Shipped`. Each such name is logged once, because it may be a case's
    /// new name.
    pub fn otherwise(mut self, convert: impl Fn(&str) -> T + Send + Sync + 'static) -> Self {
        self.fallback = Some(Box::new(convert));
        self
    }

    /// Chooses how the producers number nested messages. Without a choice, a record stops its partition if
    /// its indexes can mean two messages.
    pub fn index_counting(mut self, counting: IndexCounting) -> Self {
        self.indexing.counting = Some(counting);
        self.writers.forget();
        self
    }

    /// Also accepts a message that follows its schema id directly, without indexes. kafkajs writes the first
    /// message of a file in this way, unless it is given a `messageName`. Frames with indexes are still
    /// recognized.
    ///
    /// If the file has several messages, the decoder warns once of that assumption. If it defines a case that
    /// is not its first message, the record is undecodable.
    /// [`for_frames_without_indexes`](Self::for_frames_without_indexes) ends both.
    pub fn optional_indexes(mut self) -> Self {
        self.indexing.is_optional = true;
        self
    }

    /// Like [`optional_indexes`](Self::optional_indexes), and reads such frames as the case that was added
    /// last, whenever their file defines it. Several cases may be marked, but a record is undecodable if its
    /// file defines two of those. Several types therefore need a file each.
    ///
    /// # Panics
    /// If the decoder has no case yet.
    pub fn for_frames_without_indexes(mut self) -> Self {
        let case = self
            .cases
            .last_mut()
            .expect("`.for_frames_without_indexes()` must follow the `.case(..)` that it marks");
        case.takes_frames_without_indexes = true;
        self.optional_indexes()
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

    fn prepare(&self, messages: Arc<Messages>) -> Writer {
        let counting = self.indexing.counting;

        let mut known = Vec::new();
        for (position, case) in self.cases.iter().enumerate() {
            for name in &case.names {
                let Some(encoded_indexes) = messages.encoded_indexes(name, counting.unwrap_or_default())
                else {
                    continue;
                };

                let is_ambiguous = counting.is_none() && messages.readings_of_javas_indexes(name).len() > 1;
                known.push(KnownCase { encoded_indexes, is_ambiguous, position });
            }
        }
        Writer { messages, known, unknown: RefCell::default() }
    }

    /// Recognizes the usual record by comparing bytes: its indexes are in the prefix, and in their shortest
    /// form.
    #[inline]
    fn read(&self, writer: &Prepared<Writer>, located: &Located<'_>, record: &Record) -> Decoded<T> {
        if located.header_rest.is_none() {
            for known in &writer.schema.known {
                if let Some(payload) = known.strip_from(located.payload)
                    && !known.is_ambiguous
                {
                    return self.decode_case(&self.cases[known.position], payload, writer, record);
                }
            }
        }
        self.read_by_name(writer, located, record)
    }

    #[inline(never)]
    fn read_by_name(&self, writer: &Prepared<Writer>, located: &Located<'_>, record: &Record) -> Decoded<T> {
        if located.header_rest.is_none() {
            self.writers.refuse_ciphertext(record)?;
        }

        let Named { indexes, full_name, payload } =
            match writer.schema.messages.named_by(located, self.indexing) {
                Ok(named) => named,
                Err(why) => {
                    let advice = self.advice(writer, located);
                    return Err(self.writers.error(writer, &format!("{why}{advice}")));
                }
            };

        if indexes.is_empty() {
            let case = self.case_without_indexes(&full_name, writer, record.topic())?;
            if let Some(case) = case {
                return self.decode_case(case, payload, writer, record);
            }
        }
        if self.indexing.counting.is_none() && indexes.len() > 1 {
            self.check_readings(&indexes, writer)?;
        }
        if let Some(position) = self.position_of_case(&full_name) {
            return self.decode_case(&self.cases[position], payload, writer, record);
        }
        let Some(fallback) = &self.fallback else {
            return Err(self.mismatch(&indexes, &full_name, writer, located));
        };

        let is_new = writer.schema.unknown.borrow_mut().insert(indexes);
        if is_new {
            self.warn_of_fallback(&full_name, record.topic());
        }
        Ok(fallback(&full_name))
    }

    fn position_of_case(&self, full_name: &str) -> Option<usize> {
        self.cases.iter().position(|case| case.names.iter().any(|name| name == full_name))
    }

    /// Stops the partition if the decoder's result depends on how the producer has counted these indexes.
    fn check_readings(&self, indexes: &[u32], writer: &Prepared<Writer>) -> Decoded<()> {
        let readings = writer.schema.messages.readings(indexes);
        let [first, others @ ..] = readings.as_slice() else { return Ok(()) };

        // The fallback gets the name of a message that has no case.
        let case = self.position_of_case(&first.full_name);
        let uses_name = case.is_none() && self.fallback.is_some();
        if others.iter().all(|other| !uses_name && self.position_of_case(&other.full_name) == case) {
            return Ok(());
        }

        Err(self.writers.ambiguity(writer, &SettingSyntax::Rust.ambiguity(&readings)))
    }

    /// Returns the case of a frame without indexes, or `None` if its file defines none.
    fn case_without_indexes(
        &self,
        first_message: &str,
        writer: &Prepared<Writer>,
        topic: &str,
    ) -> Decoded<Option<&Case<T>>> {
        let Writer { messages, known, .. } = &writer.schema;
        let defined = || known.iter().map(|known| &self.cases[known.position]);
        let unknown_type = |advice: &str| {
            let why = format!("it has no indexes, so its type is unknown; {}; {advice}", messages.listed());
            Err(self.writers.error(writer, &why))
        };

        let mut marked = defined().filter(|case| case.takes_frames_without_indexes);
        if let Some(case) = marked.next() {
            if marked.any(|other| other.names != case.names) {
                return unknown_type(
                    "two of those have `.for_frames_without_indexes()`, so remove it from one",
                );
            }
            return Ok(Some(case));
        }

        const ADVICE: &str = "add `.for_frames_without_indexes()` directly after the case of the type that \
                              the producer writes";
        if defined().any(|case| case.names.iter().all(|name| name != first_message)) {
            return unknown_type(ADVICE);
        }

        let Some(case) = defined().next() else { return Ok(None) };
        if messages.has_several() && self.writers.is_first_warning(Warning::AssumedType, topic, first_message)
        {
            tracing::warn!(
                topic,
                "a record has no indexes, so it is read as {first_message}, although its file has other \
                 messages too; if the producer writes only one type, {ADVICE}"
            );
        }
        Ok(Some(case))
    }

    #[inline]
    fn decode_case(
        &self,
        case: &Case<T>,
        payload: &[u8],
        writer: &Prepared<Writer>,
        record: &Record,
    ) -> Decoded<T> {
        (case.decode)(payload, &|why| {
            let located = self.writers.part.locate_prefix_first(record);
            let advice = located.map(|located| self.advice(writer, &located)).unwrap_or_default();

            let error = self.writers.payload_error(writer, &format!("{why}{advice}"));
            self.writers.real_cause(record, error)
        })
    }

    #[cold]
    fn warn_of_fallback(&self, full_name: &str, topic: &str) {
        let name = excerpt(full_name, MAX_QUOTED_BYTES);

        if self.writers.is_first_warning(Warning::NoCase, topic, &name) {
            tracing::warn!(
                topic,
                "no case has the message {name}, so `.otherwise` gets its records; if it is another name of \
                 a case, add `.also_named({name:?})` after that case"
            );
        }
    }

    /// Returns the error of a message that has no case.
    #[cold]
    fn mismatch(
        &self,
        indexes: &[u32],
        full_name: &str,
        writer: &Prepared<Writer>,
        located: &Located<'_>,
    ) -> Box<dyn Error + Send + Sync> {
        let name = excerpt(full_name, MAX_QUOTED_BYTES);
        let mut why = format!("the message is {name}, but the decoder reads {}", self.expected());

        // If the file still defines every case, the message is simply another type.
        let may_be_renamed = (0..self.cases.len())
            .any(|position| writer.schema.known.iter().all(|known| known.position != position));

        if indexes.is_empty() {
            why += &format!(
                "; it has no indexes, so that is only the first message of its file, and {}",
                writer.schema.messages.listed()
            );
        }
        if may_be_renamed {
            why += &format!(
                "; if only its name or its package has changed, add `.also_named({name:?})` directly after \
                 the case of that type"
            );
        }

        why += &self.advice(writer, located);
        self.writers.error(writer, &why)
    }

    fn advice(&self, writer: &Prepared<Writer>, located: &Located<'_>) -> String {
        writer.schema.messages.advice(located, self.indexing, SettingSyntax::Rust)
    }

    /// Lists the names of the cases.
    fn expected(&self) -> String {
        if self.cases.is_empty() {
            return "no message, because it has no `.case(..)`".to_owned();
        }

        let names: Vec<&str> = self.cases.iter().flat_map(|case| &case.names).map(String::as_str).collect();
        names.join(" or ")
    }
}

impl<T: 'static> Decoder for CheckedProtobuf<T> {
    type Output = T;

    #[inline]
    fn decode(&self, record: &Record) -> Decoded<T> {
        let located = self.writers.locate_prefix_first(record)?;
        self.writers.read(
            record,
            &located,
            |messages| self.prepare(messages),
            |writer| self.read(writer, &located, record),
        )
    }
}

impl<T> fmt::Debug for CheckedProtobuf<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CheckedProtobuf({}, {:?})", self.expected(), self.writers.registry)
    }
}
