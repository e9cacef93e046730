//! Why a table gives no answer.

use std::error::Error;
use std::fmt;

use crate::data::record::MarkedError;

/// The kind of a [`TableError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TableProblem {
    /// The table has not caught up since its start, or since it was [`Blocked`](Self::Blocked).
    Loading,
    /// The table is further behind than [`max_staleness`](super::TableBuilder::max_staleness) allows.
    Stale,
    /// The table cannot follow its topic at present: a record is undecodable or unreadable, the topic has
    /// been missing for 15 s, or two loads have outlasted both a minute and the topic's
    /// `delete.retention.ms`. The health of the table's member says how to continue.
    ///
    /// If you skip an undecodable record, each later load meets it again. With `as_value()` on the decoder,
    /// its key holds the decode error instead. Under an encryption rule of the schema registry, that also
    /// needs `OnEncryption::ApplyFailurePolicy`.
    Blocked,
    /// The table has exceeded [`max_bytes`](super::TableBuilder::max_bytes) or
    /// [`max_load_bytes`](super::TableBuilder::max_load_bytes), and has stopped for good. Raise the limit,
    /// and start the table again.
    Full,
    /// The table could not start, or was shut down.
    Ended,
}

/// Why a [`Table`](super::Table) cannot answer or has not loaded. The text names the topic, the cause and the
/// remedy.
///
/// The error is [transient](crate::HandlerError::transient). A handler that returns it is retried until the
/// table answers, and its record is neither skipped nor dead-lettered.
pub struct TableError {
    problem: TableProblem,
    text: MarkedError,
}

impl TableError {
    pub(super) fn new(problem: TableProblem, topic: &str, why: impl fmt::Display) -> Self {
        Self { problem, text: MarkedError::transient(format!("table {topic}: {why}")) }
    }

    /// The kind of the error.
    pub fn problem(&self) -> TableProblem {
        self.problem
    }
}

impl Clone for TableError {
    fn clone(&self) -> Self {
        Self { problem: self.problem, text: MarkedError::transient(self.to_string()) }
    }
}

impl fmt::Display for TableError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.text.fmt(f)
    }
}

impl fmt::Debug for TableError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TableError").field(&self.problem).field(&self.to_string()).finish()
    }
}

impl Error for TableError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        self.text.source()
    }
}
