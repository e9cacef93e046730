//! The errors of records that were not accepted or not delivered.

use std::error::Error;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use kafka_troupe_proto::OutputProblem;

use crate::data::record::MarkedError;
use crate::data::traces::SendSpan;

/// An [`Output`](crate::Output) or a [`Producer`](crate::Producer) did not accept or store a record.
///
/// If a handler returns this error, it counts as [permanent](crate::HandlerError::permanent) where the record
/// itself is the cause, and otherwise as [transient](crate::HandlerError::transient).
#[derive(Debug)]
#[non_exhaustive]
pub struct OutputError {
    /// The topic that the record was addressed to.
    pub topic: String,
    /// What went wrong.
    pub problem: OutputProblem,
    mark: MarkedError,
    /// `None` if the record was never queued.
    accepted: Option<Arc<Failed>>,
}

impl OutputError {
    #[cold]
    pub(crate) fn new(topic: &str, problem: OutputProblem) -> Self {
        let mark = if problem.is_of_record() { MarkedError::permanent } else { MarkedError::transient };
        Self { topic: topic.to_owned(), mark: mark(problem.clone()), problem, accepted: None }
    }

    /// Like [`new`](Self::new), and notes the problem in the record's span.
    #[cold]
    pub(crate) fn in_span(topic: &str, problem: OutputProblem, span: &SendSpan) -> Self {
        span.failed(&problem);
        Self::new(topic, problem)
    }

    /// Whether a broker may have stored the record, or may still store it, so that sending it again can
    /// duplicate it. If this is `false`, the record never appears in its topic.
    pub fn may_be_stored(&self) -> bool {
        self.accepted.as_ref().is_some_and(|failed| failed.may_be_stored)
    }
}

impl fmt::Display for OutputError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cannot write to topic {}: {}", self.topic.escape_debug(), self.problem)?;

        let Some(failed) = &self.accepted else { return Ok(()) };
        if let Some(limit) = failed.limit {
            write!(f, "; {limit}")?;
        }

        match failed.problem {
            // The text of this problem already says that the record may have been stored.
            OutputProblem::NoAnswer { .. } => Ok(()),
            _ if failed.may_be_stored => write!(f, "; the record may still have been stored"),
            _ => write!(f, "; the record was not stored"),
        }
    }
}

impl Error for OutputError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        self.mark.source()
    }
}

/// Why accepted records have failed. The records of one failure share this.
#[derive(Debug)]
pub(crate) struct Failed {
    topic: Arc<str>,
    problem: OutputProblem,
    /// What has ended the retries, unless the problem allows none.
    limit: Option<&'static str>,
    may_be_stored: bool,
    /// One of the records was logged after the end of its producer.
    is_logged_late: AtomicBool,
}

impl Failed {
    pub(super) fn new(
        topic: &Arc<str>,
        problem: &OutputProblem,
        limit: Option<&'static str>,
        may_be_stored: bool,
    ) -> Self {
        let problem = match problem.clone() {
            // These records have only waited behind the unanswered ones.
            OutputProblem::NoAnswer { why } if !may_be_stored => OutputProblem::Unreached { why },
            problem => problem,
        };

        Self {
            topic: Arc::clone(topic),
            problem,
            limit,
            may_be_stored,
            is_logged_late: AtomicBool::new(false),
        }
    }

    /// Logs that this many records have failed, for which nobody waits.
    pub(super) fn log(self: &Arc<Self>, records: u64) {
        let in_doubt = if self.may_be_stored { records } else { 0 };
        let not_stored = records - in_doubt;
        tracing::error!(not_stored, in_doubt, error = %self.error(), "{records} records were not delivered");
    }

    /// Logs the failure once, when a `Delivery` that has outlived its producer is dropped unread.
    pub(super) fn log_late(self: &Arc<Self>) {
        let was_logged = self.is_logged_late.swap(true, Relaxed);
        if !was_logged {
            tracing::error!(error = %self.error(), "records were not delivered");
        }
    }

    #[cold]
    pub(super) fn error(self: &Arc<Self>) -> OutputError {
        OutputError {
            accepted: Some(Arc::clone(self)),
            ..OutputError::new(&self.topic, self.problem.clone())
        }
    }
}

/// The records of a [`Producer`](crate::Producer) that have failed, as a flush or a close reports them.
#[derive(Clone, Debug, Default, PartialEq, Eq, thiserror::Error)]
#[error(
    "{not_stored} records were not stored, and {in_doubt} more may not have been; the last error: \
     {last_error}"
)]
#[non_exhaustive]
pub struct Undelivered {
    /// The records that no broker has stored or will store.
    pub not_stored: u64,
    /// The records that a broker may have stored without confirming them.
    pub in_doubt: u64,
    /// The error of the last of these records.
    pub last_error: String,
}

impl Undelivered {
    pub(super) fn add(&mut self, failed: &Arc<Failed>, records: u64) {
        if records > 0 {
            self.count(failed, records);
            self.last_error = failed.error().to_string();
        }
    }

    /// Like [`add`](Self::add), without the text of the error.
    pub(super) fn count(&mut self, failed: &Failed, records: u64) {
        if failed.may_be_stored {
            self.in_doubt += records;
        } else {
            self.not_stored += records;
        }
    }

    /// The records that were counted after `earlier`.
    pub(crate) fn since(self, earlier: &Self) -> Self {
        Self {
            not_stored: self.not_stored - earlier.not_stored,
            in_doubt: self.in_doubt - earlier.in_doubt,
            ..self
        }
    }

    /// Whether this count was taken no earlier than `other`.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        self.not_stored >= other.not_stored && self.in_doubt >= other.in_doubt
    }

    /// These records and the `earlier` ones.
    pub(crate) fn and(self, earlier: &Self) -> Self {
        Self {
            not_stored: self.not_stored + earlier.not_stored,
            in_doubt: self.in_doubt + earlier.in_doubt,
            ..self
        }
    }

    pub(crate) fn into_result(self) -> Result<(), Self> {
        if self.not_stored + self.in_doubt == 0 { Ok(()) } else { Err(self) }
    }
}
