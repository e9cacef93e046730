//! Turns the bytes of a record into a typed value. The module `kafka_troupe::decoder` compares the decoders.

mod framed;
pub(crate) mod indexes;
#[cfg(feature = "json")]
mod json;
mod not_ready;
mod protobuf;
pub(crate) mod schema_id;
mod utf8;

use std::error::Error;

use kafka_troupe_proto::TopicPartition;

pub use framed::{Framed, WithSchema};
#[doc(hidden)]
pub use framed::{json_payload, protobuf_payload, protobuf_without_indexes};
#[cfg(feature = "json")]
pub use json::Json;
pub use not_ready::NotReady;
pub use protobuf::Protobuf;
#[doc(hidden)]
pub use schema_id::schema_id_of;
pub use utf8::Utf8;

use crate::data::record::Record;

/// Decodes records on their stream's thread. Implemented for closures from `&Record` to a `Result`.
pub trait Decoder: Send + Sync + 'static {
    /// The decoded type.
    type Output: 'static;

    /// Decodes one record. Most decoders read the value, but the key, headers and topic are also available.
    ///
    /// # Errors
    /// Return an error if the record is invalid. It becomes a [`DecodeError`], the handler does not receive
    /// the record, and the failure policy's
    /// [`undecodable`](kafka_troupe_proto::group::FailurePolicy::undecodable) action applies. Return
    /// [`NotReady`] if the decoder must first wait for something else.
    fn decode(&self, record: &Record) -> Result<Self::Output, Box<dyn Error + Send + Sync>>;

    /// Has no effect, because the stream decodes each record before its call.
    #[doc(hidden)]
    fn may_wait(&self) -> bool {
        false
    }

    /// Wraps this decoder so that the handler receives a `Result` for every record and handles errors itself.
    #[expect(clippy::wrong_self_convention, reason = "the name reads well in a subscription chain")]
    fn as_value(self) -> AsValue<Self>
    where
        Self: Sized,
    {
        AsValue(self)
    }
}

impl<F, T, E> Decoder for F
where
    F: Fn(&Record) -> Result<T, E> + Send + Sync + 'static,
    T: 'static,
    E: Into<Box<dyn Error + Send + Sync>>,
{
    type Output = T;

    fn decode(&self, record: &Record) -> Result<T, Box<dyn Error + Send + Sync>> {
        self(record).map_err(Into::into)
    }
}

impl<A: Decoder, B: Decoder> Decoder for (A, B) {
    type Output = (A::Output, B::Output);

    fn decode(&self, record: &Record) -> Result<Self::Output, Box<dyn Error + Send + Sync>> {
        let first = self.0.decode(record)?;
        let second = self.1.decode(record)?;
        Ok((first, second))
    }
}

/// The default decoder, which leaves records as bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Undecoded;

impl Decoder for Undecoded {
    type Output = ();

    #[inline(always)]
    fn decode(&self, _: &Record) -> Result<(), Box<dyn Error + Send + Sync>> {
        Ok(())
    }
}

/// A decoder that passes its errors to the handler, except for [`NotReady`]. Created by
/// [`Decoder::as_value`].
#[derive(Clone, Copy, Debug, Default)]
pub struct AsValue<D>(D);

impl<D: Decoder> Decoder for AsValue<D> {
    type Output = Result<D::Output, DecodeError>;

    fn decode(&self, record: &Record) -> Result<Self::Output, Box<dyn Error + Send + Sync>> {
        match self.0.decode(record) {
            Ok(decoded) => Ok(Ok(decoded)),
            Err(error) if NotReady::of(&*error).is_some() => Err(error),
            Err(error) => Ok(Err(DecodeError::new(record, &*error))),
        }
    }
}

/// The error for a record that could not be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot decode the value of {topic}-{partition} at offset {offset}: {why}")]
#[non_exhaustive]
pub struct DecodeError {
    /// The record's topic.
    pub topic: String,
    /// The record's partition.
    pub partition: i32,
    /// The record's offset.
    pub offset: i64,
    /// The decoder's error, with its causes.
    pub why: String,
    #[source]
    not_ready: Option<NotReady>,
}

impl DecodeError {
    /// Returns what the decoder waits for, if the record is not at fault.
    pub fn not_ready(&self) -> Option<&NotReady> {
        self.not_ready.as_ref()
    }

    #[cold]
    pub(crate) fn new<T>(record: &Record<T>, why: &dyn Error) -> Self {
        Self {
            topic: record.topic().to_owned(),
            partition: record.partition(),
            offset: record.offset(),
            why: with_causes(why),
            not_ready: NotReady::of(why),
        }
    }

    /// The offset of the partition's record whose decode error is the root cause of `error`. It is read from
    /// the message, because a boxed `anyhow::Error` and many other wrappers do not reveal the type that they
    /// hold.
    pub(crate) fn offset_in(error: &dyn Error, key: &TopicPartition) -> Option<i64> {
        let message = match causes(error).last() {
            Some(root_cause) => root_cause.to_string(),
            None => error.to_string(),
        };

        let start = format!("cannot decode the value of {}-{} at offset ", key.topic, key.partition);
        let (_, rest) = message.split_once(&start)?;
        let (offset, _) = rest.split_once(':')?;
        offset.parse().ok()
    }
}

/// Formats an error as `error: cause: cause`. A cause that the error before it already quotes is not
/// repeated.
pub(crate) fn with_causes(error: &dyn Error) -> String {
    let mut text = error.to_string();
    for cause in causes(error) {
        let cause = cause.to_string();
        let is_quoted = text.ends_with(&cause) || text.contains(&format!("{cause}: "));
        if !is_quoted {
            text = format!("{text}: {cause}");
        }
    }
    text
}

/// The sources of an error, from the outside, without the error itself.
pub(super) fn causes(error: &dyn Error) -> impl Iterator<Item = &(dyn Error + 'static)> {
    /// Ends the chain of an error that names itself as its source.
    const MAX_CAUSES: usize = 32;
    std::iter::successors(error.source(), |&cause| cause.source()).take(MAX_CAUSES)
}

/// Returns the record's value, or an error for a tombstone.
fn value(record: &Record) -> Result<&[u8], &'static str> {
    record.value().ok_or("the value is null")
}
