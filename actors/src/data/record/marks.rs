//! Marks that tell the failure policy whether a retry can succeed.

use std::cell::Cell;
use std::error::Error;
use std::{fmt, iter};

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

thread_local! {
    /// The mark that this thread has last formatted. See [`ErrorKind::shown_by`].
    static SHOWN: Cell<Option<ErrorKind>> = const { Cell::new(None) };
}

impl ErrorKind {
    /// The outermost mark of an error or in its chain of causes.
    pub(super) fn of(error: &(dyn Error + 'static)) -> Option<Self> {
        iter::once(error).chain(causes(error)).find_map(Self::shown_by)
    }

    /// The mark of an error, or of one that it has as its message.
    ///
    /// `bail!(HandlerError::transient("full"))` and `.context(MarkedError::transient("full"))` keep the
    /// marked error as a message, and not as a source. Formatting is the only way to it, so a marked error
    /// leaves its mark in [`SHOWN`] whenever it is formatted.
    fn shown_by(error: &(dyn Error + 'static)) -> Option<Self> {
        SHOWN.set(None);
        let _text = error.to_string();
        SHOWN.take()
    }

    /// Formats an error whose mark `kind` finds, and leaves that mark for [`shown_by`](Self::shown_by).
    pub(super) fn show(
        error: &dyn Error,
        kind: impl FnOnce() -> Option<Self>,
        f: &mut fmt::Formatter<'_>,
    ) -> fmt::Result {
        let earlier = SHOWN.take();
        let result = fmt::Display::fmt(error, f);

        let inner = SHOWN.take();
        let own = kind().or(inner);

        // If one message lists several errors, a transient one decides, because a retry loses nothing.
        SHOWN.set(if earlier == Some(Self::Transient) { earlier } else { own.or(earlier) });
        result
    }
}

/// An error that is marked as permanent or transient, or that names its record, for handlers that return
/// `anyhow::Error` or their own error type.
///
/// The failure policy finds the mark anywhere in an error's chain of causes, also in an error's message, so
/// the mark survives `.context(..)`, `bail!(error)`, `#[from]` and [`HandlerError::at`]. It does not survive
/// a conversion to text, as in `bail!("failed: {error}")`. Of several marks, the outermost applies.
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

    /// Attributes an error to one record of a batch, as [`HandlerError::at`] does.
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
        ErrorKind::show(&*self.error, || self.kind, f)
    }
}

impl Error for Mark {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        self.error.source()
    }
}

/// Marks an error, or the error of a `Result`, as permanent or transient. It becomes a [`MarkedError`], which
/// `?` converts to any handler's error type.
///
/// ```
/// use kafka_troupe::{MarkError as _, Record};
/// # async fn insert(_: u64) -> std::io::Result<()> { Ok(()) }
/// use anyhow::{Context as _, anyhow, bail};
///
/// async fn store(record: Record) -> anyhow::Result<()> {
///     let amount = record.text().parse().permanent()?;
///     if amount == 0 {
///         bail!(anyhow!("the amount is zero").permanent());
///     }
///     insert(amount).await.transient().context("storing the amount")
/// }
/// ```
pub trait MarkError<Marked> {
    /// Marks the error as one that must not be retried, as [`HandlerError::permanent`] does.
    fn permanent(self) -> Marked;

    /// Marks the error as one that must be retried until it passes, as [`HandlerError::transient`] does.
    fn transient(self) -> Marked;
}

impl<T, E: Into<HandlerError>> MarkError<Result<T, MarkedError>> for Result<T, E> {
    fn permanent(self) -> Result<T, MarkedError> {
        self.map_err(MarkedError::permanent)
    }

    fn transient(self) -> Result<T, MarkedError> {
        self.map_err(MarkedError::transient)
    }
}

impl<E: Into<HandlerError>> MarkError<MarkedError> for E {
    fn permanent(self) -> MarkedError {
        MarkedError::permanent(self)
    }

    fn transient(self) -> MarkedError {
        MarkedError::transient(self)
    }
}
