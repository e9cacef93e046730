//! Marks that tell the failure policy whether a retry can succeed.

use std::error::Error;
use std::fmt;

use super::decoder::causes;
use super::{HandlerError, Record};

/// How a handler has classified its error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ErrorKind {
    /// A retry would fail again.
    Permanent,
    /// The record is not at fault, and a retry will succeed eventually.
    Transient,
}

impl ErrorKind {
    /// The outermost mark in an error's chain of causes.
    pub(super) fn of(error: &dyn Error) -> Option<Self> {
        causes(error).find_map(|cause| cause.downcast_ref::<Mark>()?.kind)
    }
}

/// An error that is marked as permanent or transient, or that names its record, for handlers that return
/// `anyhow::Error` or their own error type.
///
/// The failure policy finds the mark anywhere in an error's chain of causes, so the mark survives
/// `.context(..)`, `#[from]` and [`HandlerError::at`]. It does not survive a conversion to text. If the chain
/// has several marks, the outermost applies.
#[derive(Debug)]
pub struct MarkedError(Mark);

/// The source of a [`MarkedError`]. `anyhow` and `#[error(transparent)]` hide the type of the error that they
/// wrap, but not that of its source.
#[derive(Debug)]
struct Mark {
    /// `None` if the error is not classified here. The wrapper then lets [`MarkedError::attributed`] find
    /// `error`, which may name a record.
    kind: Option<ErrorKind>,
    error: Box<dyn Error + Send + Sync>,
}

impl MarkedError {
    /// Marks an error that must not be retried, as [`HandlerError::permanent`] does.
    pub fn permanent(error: impl Into<HandlerError>) -> Self {
        Self(Mark { kind: Some(ErrorKind::Permanent), error: error.into().into_inner() })
    }

    /// Marks an error that must be retried until it passes, as [`HandlerError::transient`] does.
    pub fn transient(error: impl Into<HandlerError>) -> Self {
        Self(Mark { kind: Some(ErrorKind::Transient), error: error.into().into_inner() })
    }

    /// Attributes an error to one record of a batch, as [`HandlerError::at`] does. In a
    /// [`RecordBatch`](crate::RecordBatch) this acknowledges the earlier records, so use it only if they are
    /// stored.
    pub fn at<T>(record: &Record<T>, error: impl Into<HandlerError>) -> Self {
        Self(Mark { kind: None, error: HandlerError::at(record, error).into_inner() })
    }

    /// Wraps the contents of a `HandlerError`, and adds no mark.
    pub(super) fn keeping_marks(error: Box<dyn Error + Send + Sync>) -> Self {
        Self(Mark { kind: None, error })
    }

    /// The errors in a chain of causes that may name a record, from the outside.
    pub(super) fn attributed(
        error: &dyn Error,
    ) -> impl Iterator<Item = &(dyn Error + Send + Sync + 'static)> {
        let marks = causes(error).filter_map(|cause| cause.downcast_ref::<Mark>());
        marks.filter(|mark| mark.kind.is_none()).map(|mark| &*mark.error)
    }

    /// Returns the error without its mark.
    pub fn get_ref(&self) -> &(dyn Error + Send + Sync + 'static) {
        &*self.0.error
    }
}

impl fmt::Display for MarkedError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Error for MarkedError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        Some(&self.0)
    }
}

impl fmt::Display for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.error.fmt(f)
    }
}

impl Error for Mark {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        self.error.source()
    }
}

/// Marks the error of a `Result` as permanent or transient, in a form that `?` converts to any handler's
/// error type.
///
/// ```
/// use kafka_troupe::{MarkError as _, Record};
/// # async fn insert(_: u64) -> std::io::Result<()> { Ok(()) }
/// use anyhow::Context as _;
///
/// async fn store(record: Record) -> anyhow::Result<()> {
///     let amount = record.text().parse().permanent()?;
///     insert(amount).await.transient().context("storing the amount")
/// }
/// ```
pub trait MarkError<T> {
    /// Marks the error as one that must not be retried, as [`HandlerError::permanent`] does.
    ///
    /// # Errors
    /// Returns the result's own error, with the mark.
    fn permanent(self) -> Result<T, MarkedError>;

    /// Marks the error as one that must be retried until it passes, as [`HandlerError::transient`] does.
    ///
    /// # Errors
    /// Returns the result's own error, with the mark.
    fn transient(self) -> Result<T, MarkedError>;
}

impl<T, E: Into<HandlerError>> MarkError<T> for Result<T, E> {
    fn permanent(self) -> Result<T, MarkedError> {
        self.map_err(MarkedError::permanent)
    }

    fn transient(self) -> Result<T, MarkedError> {
        self.map_err(MarkedError::transient)
    }
}
