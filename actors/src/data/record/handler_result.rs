//! The result and error types of handlers.

use std::error::Error;
use std::fmt;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::health::ACTOR_ENDED;

use crate::data::record::decoder::{DecodeError, NotReady, with_causes};
use crate::data::record::{ErrorKind, MarkedError, Record};

/// The result of a handler. `Ok` acknowledges the record or batch, and `Err` applies the subscription's
/// [failure policy](kafka_troupe_proto::group::FailurePolicy).
pub type HandlerResult = Result<(), HandlerError>;

/// An error that a handler returns. The `?` operator converts any boxable error to it. It does not implement
/// `Error` itself, so call [`into_error`](Self::into_error) before `?` converts it to `anyhow::Error`.
///
/// A batch handler can name the failed record with [`at`](Self::at), which spares the search for it.
/// [`permanent`](Self::permanent) and [`transient`](Self::transient) tell the failure policy whether a retry
/// can succeed.
///
/// `{}` prints the error, and `{:#}` adds its chain of causes. Logs, health, status and dead letters show the
/// chain.
pub struct HandlerError(Box<dyn Error + Send + Sync>);

impl HandlerError {
    /// Marks an error that a retry cannot cure, such as an invalid record. The failure policy's
    /// [`then`](kafka_troupe_proto::group::FailurePolicy::then) applies at once.
    ///
    /// In a handler that returns another error type, use [`MarkError`](crate::MarkError) or [`MarkedError`].
    pub fn permanent(error: impl Into<Self>) -> Self {
        MarkedError::permanent(error).into()
    }

    /// Marks an error that will pass, such as an outage of a database. The record is retried with the failure
    /// policy's backoff and without a limit: the error uses up no retry, and never skips, dead-letters or
    /// stops anything. Health reports the record after `troupe.handler.stuck.ms`.
    ///
    /// In a handler that returns another error type, use [`MarkError`](crate::MarkError) or [`MarkedError`].
    pub fn transient(error: impl Into<Self>) -> Self {
        MarkedError::transient(error).into()
    }

    /// Whether the error is marked as permanent or as transient.
    pub(crate) fn kind(&self) -> Option<ErrorKind> {
        ErrorKind::of(&*self.0)
    }

    /// What a decoder waits for, if that is the error's cause.
    pub(crate) fn not_ready(&self) -> Option<NotReady> {
        NotReady::of(&*self.0)
    }

    /// Attributes an error to one record of a batch. The failure policy applies to that record, and all
    /// others are delivered again, also the earlier ones. Without a name, the batch is halved until one
    /// record fails alone.
    ///
    /// In a handler that returns another error type, use [`MarkedError::at`].
    ///
    /// ```
    /// use kafka_troupe::{HandlerError, HandlerResult, RecordBatch};
    /// # fn insert_all(_: &[u64]) -> std::io::Result<()> { Ok(()) }
    /// fn store(batch: RecordBatch) -> HandlerResult {
    ///     let mut amounts = Vec::new();
    ///     for record in batch.records() {
    ///         amounts.push(record.text().parse().map_err(|error| HandlerError::at(&record, error))?);
    ///     }
    ///     Ok(insert_all(&amounts)?)
    /// }
    /// ```
    pub fn at<T>(record: &Record<T>, error: impl Into<Self>) -> Self {
        Self(Box::new(At {
            topic: record.topic().to_owned(),
            partition: record.partition(),
            offset: record.offset(),
            error: error.into().0,
        }))
    }

    /// Attributes the error to `record`, unless it already names a record.
    pub(crate) fn at_record<T>(self, record: &Record<T>) -> Self {
        if self.place().is_some() { self } else { Self::at(record, self.0) }
    }

    /// The offset of the partition's record that was named with [`at`](Self::at).
    pub(crate) fn named_offset(&self, key: &TopicPartition) -> Option<i64> {
        let at = self.named_record()?;
        let is_of_partition = *at.topic == *key.topic && at.partition == key.partition;
        is_of_partition.then_some(at.offset)
    }

    /// The offset of the partition's record that this error reports as undecodable, however that report is
    /// wrapped.
    pub(crate) fn undecodable_offset(&self, key: &TopicPartition) -> Option<i64> {
        if let Some(offset) = self.named_offset(key)
            && self.decode_error().is_some()
        {
            return Some(offset);
        }

        DecodeError::offset_in(self.underlying(), key)
    }

    /// Returns the topic, partition and offset of the failed record, if the error names one.
    pub fn place(&self) -> Option<(&str, i32, i64)> {
        if let Some(At { topic, partition, offset, .. }) = self.named_record() {
            return Some((topic, *partition, *offset));
        }

        let DecodeError { topic, partition, offset, .. } = self.decode_error()?;
        Some((topic, *partition, *offset))
    }

    /// Returns the underlying [`DecodeError`], if decoding caused this error.
    pub fn decode_error(&self) -> Option<&DecodeError> {
        self.underlying().downcast_ref()
    }

    /// Converts this to a type that implements `Error`, which `?` can then convert to `anyhow::Error` or to a
    /// boxed error such as tower's `BoxError`. The mark and the named record still apply if a handler returns
    /// the result.
    ///
    /// ```
    /// use kafka_troupe::{HandlerError, HandlerResult};
    /// fn store() -> HandlerResult {
    ///     Err(HandlerError::transient("the database is down"))
    /// }
    ///
    /// fn handle() -> anyhow::Result<()> {
    ///     store().map_err(HandlerError::into_error)?; // still transient
    ///     Ok(())
    /// }
    /// # assert_eq!(handle().unwrap_err().to_string(), "the database is down");
    /// ```
    pub fn into_error(self) -> MarkedError {
        MarkedError::keeping_marks(self.0)
    }

    /// Returns the boxed error, for example to downcast it. To pass the error on, use
    /// [`into_error`](Self::into_error), because other wrappers can hide which record the box names.
    pub fn into_inner(self) -> Box<dyn Error + Send + Sync> {
        self.0
    }

    /// Whether the underlying error is an `E`.
    pub(crate) fn is<E: Error + 'static>(&self) -> bool {
        self.underlying().is::<E>()
    }

    /// The underlying error, if it is an `E`.
    pub(crate) fn find<E: Error + 'static>(&self) -> Option<&E> {
        self.underlying().downcast_ref()
    }

    /// The outermost record that was named with [`at`](Self::at), even if other errors wrap that name.
    fn named_record(&self) -> Option<&At> {
        let wrapped = MarkedError::attributed(&*self.0).flat_map(layers_of);
        self.layers().chain(wrapped).find_map(|layer| layer.downcast_ref())
    }

    /// The underlying error, without the record's location and the mark.
    fn underlying(&self) -> &(dyn Error + Send + Sync + 'static) {
        self.layers().last().unwrap_or(&*self.0)
    }

    fn layers(&self) -> impl Iterator<Item = &(dyn Error + Send + Sync + 'static)> {
        layers_of(&*self.0)
    }
}

/// The locations and marks around an underlying error, from the outside, and then that error.
fn layers_of<'a>(
    error: &'a (dyn Error + Send + Sync + 'static),
) -> impl Iterator<Item = &'a (dyn Error + Send + Sync + 'static)> {
    std::iter::successors(Some(error), |&layer| match layer.downcast_ref::<At>() {
        Some(at) => Some(&*at.error),
        None => layer.downcast_ref().map(MarkedError::get_ref),
    })
}

/// An error, and the record at which it happened.
#[derive(Debug)]
struct At {
    topic: String,
    partition: i32,
    offset: i64,
    error: Box<dyn Error + Send + Sync>,
}

impl fmt::Display for At {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { topic, partition, offset, error } = self;
        write!(f, "{topic}-{partition} at offset {offset}: {error}")
    }
}

impl Error for At {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        Some(&*self.error)
    }
}

impl<E: Into<Box<dyn Error + Send + Sync>>> From<E> for HandlerError {
    fn from(error: E) -> Self {
        Self(error.into())
    }
}

/// Gives the compiler its advice for a `?` that needs a [`HandlerError`] to implement `Error`.
///
/// No type may implement this trait. `HandlerError` would then be an `Error`, and the conversion from any
/// error above would conflict with `From<T> for T`.
#[diagnostic::on_unimplemented(
    message = "`HandlerError` does not implement `std::error::Error`",
    label = "`HandlerError` is not an `Error`; convert it with `.map_err(HandlerError::into_error)`"
)]
trait ConvertedWithIntoError {}

// This never applies, and only leads the compiler to the advice. A bound without a parameter would be
// rejected here for being false, and one with `for<'a>` crashes Rust 1.95 while it reports the error.
#[doc(hidden)]
impl<'a> Error for HandlerError where &'a Self: ConvertedWithIntoError {}

impl fmt::Debug for HandlerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

impl fmt::Display for HandlerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if f.alternate() {
            return f.write_str(&with_causes(&*self.0));
        }
        ErrorKind::show(&*self.0, || self.kind(), f)
    }
}

/// The actor that handles the records has stopped permanently. The failure policy does not apply.
#[derive(Debug, Default, thiserror::Error)]
#[error("{ACTOR_ENDED}")]
pub(crate) struct Detached {
    /// The actor has ended while it had only this call, which the metrics count as an error.
    pub(crate) is_caused_by_call: bool,
}
