//! The decoder that checks the type of each Protobuf message.

use std::error::Error;
use std::fmt;
use std::sync::Arc;

use kafka_troupe_proto::input::excerpt;
use prost::{DecodeError, Name};

use super::messages::{Messages, Named};
use crate::data::record::Record;
use crate::data::record::decoder::{Decoder, Protobuf};
use crate::services::schema_registry::{
    Decoded, Located, MAX_QUOTED_BYTES, Nullable, Part, Registry, WriterSchemas,
};

/// Decodes a payload. It is given the means to wrap an error, so that no caller has to move a large `T` into another `Result`.
type Decode<T> = Box<dyn Fn(&[u8], &WrapError<'_>) -> Decoded<T> + Send + Sync>;
type WrapError<'a> = dyn Fn(DecodeError) -> Box<dyn Error + Send + Sync> + 'a;
type Fallback<T> = Box<dyn Fn(&str) -> T + Send + Sync>;

/// Decodes Protobuf values, or [keys](Self::key), after checking their message type in a [`Registry`].
/// [`Protobuf::checked`] creates it for one type, and [`Protobuf::one_of`] for several.
///
/// A message of another type is undecodable, and the error names both types. A record's partition waits while its schema is
/// being fetched, even through an outage of the registry, and stops if the registry does not know the id.
pub struct CheckedProtobuf<T> {
    writers: WriterSchemas<Writer>,
    cases: Vec<Case<T>>,
    fallback: Option<Fallback<T>>,
}

/// A message type that the application reads.
struct Case<T> {
    full_name: String,
    decode: Decode<T>,
}

/// The file with which records were written.
struct Writer {
    messages: Arc<Messages>,
    /// The cases that this file defines.
    known: Vec<KnownCase>,
}

struct KnownCase {
    /// The bytes after the schema id. They begin with their count, so those of one message never begin those of another.
    encoded_indexes: Vec<u8>,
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
    /// Decodes a topic with several message types into one type, usually an enum. Add a [`case`](CheckedProtobuf::case) for
    /// each, as in `Protobuf::one_of(&registry).case(Event::Placed).case(Event::Refunded)`.
    pub fn one_of<T>(registry: &Registry) -> CheckedProtobuf<T> {
        CheckedProtobuf { writers: WriterSchemas::new(registry), cases: Vec::new(), fallback: None }
    }
}

impl<T> CheckedProtobuf<T> {
    /// Accepts messages of the type `M`, and converts each with `convert`, which may be the variant of an enum.
    ///
    /// # Panics
    /// If the decoder already has a case for a message of the same name.
    pub fn case<M: Name + Default>(mut self, convert: impl Fn(M) -> T + Send + Sync + 'static) -> Self {
        let full_name = M::full_name().trim_start_matches('.').to_owned();
        let is_repeated = self.cases.iter().any(|case| case.full_name == full_name);
        assert!(!is_repeated, "the decoder has two cases for the message {full_name}; remove one");

        let decode: Decode<T> = Box::new(move |payload, wrap_error| {
            let mut message = M::default();
            message.merge(payload).map_err(wrap_error)?;
            Ok(convert(message))
        });
        self.cases.push(Case { full_name, decode });
        self.writers.forget();
        self
    }

    /// Accepts a message that has no case, instead of making its record undecodable. `convert` gets the message's full name,
    /// such as `shop.Shipped`.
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

    fn prepare(&self, messages: Arc<Messages>) -> Writer {
        let mut known = Vec::new();
        for (position, case) in self.cases.iter().enumerate() {
            if let Some(encoded_indexes) = messages.encoded_indexes(&case.full_name) {
                known.push(KnownCase { encoded_indexes, position });
            }
        }
        Writer { messages, known }
    }

    /// Recognizes the usual record by comparing bytes: its indexes are in the prefix, and in their shortest form.
    #[inline]
    fn read(&self, writer: &Writer, located: &Located<'_>) -> Decoded<T> {
        if located.header_rest.is_none() {
            for known in &writer.known {
                if let Some(payload) = known.strip_from(located.payload) {
                    return self.decode_case(&self.cases[known.position], payload, located);
                }
            }
        }
        self.read_by_name(writer, located)
    }

    #[inline(never)]
    fn read_by_name(&self, writer: &Writer, located: &Located<'_>) -> Decoded<T> {
        let named = writer.messages.named_by(located);
        let Named { full_name, payload } = named.map_err(|why| self.writers.error(located.id, &why))?;

        if let Some(case) = self.cases.iter().find(|case| case.full_name == full_name) {
            return self.decode_case(case, payload, located);
        }
        if let Some(fallback) = &self.fallback {
            return Ok(fallback(&full_name));
        }

        let written = excerpt(&full_name, MAX_QUOTED_BYTES);
        let why = format!("the message is {written}, but the decoder reads {}", self.expected());
        Err(self.writers.error(located.id, &why))
    }

    #[inline]
    fn decode_case(&self, case: &Case<T>, payload: &[u8], located: &Located<'_>) -> Decoded<T> {
        (case.decode)(payload, &|why| self.writers.error(located.id, &why))
    }

    /// Lists the names of the cases.
    fn expected(&self) -> String {
        if self.cases.is_empty() {
            return "no message, because it has no `.case(..)`".to_owned();
        }

        let names: Vec<&str> = self.cases.iter().map(|case| case.full_name.as_str()).collect();
        names.join(" or ")
    }
}

impl<T: 'static> Decoder for CheckedProtobuf<T> {
    type Output = T;

    #[inline]
    fn decode(&self, record: &Record) -> Decoded<T> {
        let located = self.writers.part.locate_prefix_first(record)?;
        self.writers.read(
            record,
            &located,
            |messages| self.prepare(messages),
            |writer| self.read(writer, &located),
        )
    }

    fn may_wait(&self) -> bool {
        true
    }
}

impl<T> fmt::Debug for CheckedProtobuf<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CheckedProtobuf({}, {:?})", self.expected(), self.writers.registry)
    }
}
