//! Why an attempt at a record has failed.

use std::time::Duration;

use crate::data::record::HandlerError;
use crate::data::registry::OwnedPartition;

/// Why the policy is asked about a record.
#[derive(Clone, Copy)]
pub(crate) enum Cause<'a> {
    /// The handler or the decoder has returned this error.
    Error(&'a HandlerError),
    /// The attempt has ended the handler.
    HandlerEnded,
    /// The policy has already seen the attempt, in an earlier instance of the handler.
    Inherited,
}

impl<'a> Cause<'a> {
    /// The cause of a new failure, which has ended the handler unless it has an error.
    pub(crate) fn of(error: Option<&'a HandlerError>) -> Self {
        error.map_or(Self::HandlerEnded, Self::Error)
    }

    pub(crate) fn error(self) -> Option<&'a HandlerError> {
        match self {
            Self::Error(error) => Some(error),
            Self::HandlerEnded | Self::Inherited => None,
        }
    }
}

/// The error of a call that exceeded the subscription's timeout.
#[derive(Debug, thiserror::Error)]
#[error("the handler timed out after {0:?}")]
pub(crate) struct TimedOut(pub(crate) Duration);

/// The result of a call that a skip has cancelled. It counts as no attempt, because its claim has ended or
/// its batch is being split.
#[derive(Debug, thiserror::Error)]
#[error("the call is cancelled, because a record is given up")]
pub(crate) struct CancelledBySkip;

/// The result of a call that has not begun, or that has ended with its actor through no known fault of its
/// record. It counts as no attempt, and the record is delivered again.
#[derive(Debug, thiserror::Error)]
#[error("the call is postponed, and its record is not at fault")]
pub(crate) struct Postponed;

/// Whether the error of a call under this claim counts as no attempt, because the call is [`Postponed`], or
/// because it has failed after `Record::released` and may have given way.
pub(crate) fn is_no_attempt(error: &HandlerError, claim: &OwnedPartition) -> bool {
    error.is::<Postponed>() || (claim.gate.is_released() && error.decode_error().is_none())
}
