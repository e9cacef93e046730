//! The span of a produced record, from the call that accepts the record until its outcome is known.

use std::hash::{DefaultHasher, Hasher};
use std::sync::{Arc, Mutex, OnceLock};

use kafka_troupe_proto::{ErrorCode, Outgoing, OutputProblem};
use tracing::Span;

use super::{TraceContext, attributes, drop_deferred};
use crate::base::sync::lock;

/// A handle to the span of a produced record. The default has no span, and its methods do nothing.
///
/// The span ends when its last handle is dropped, with the latest outcome that was noted. So no path that
/// loses a record can leave its span open, or end it as a success. Ending a span runs the application's
/// exporter, so a thread that may drop a handle under a lock must hold a
/// [`SpanDeferral`](super::SpanDeferral).
#[derive(Clone, Default)]
pub(crate) struct SendSpan(Option<Arc<OpenSpan>>);

struct OpenSpan {
    span: Span,
    outcome: Mutex<Outcome>,
    /// See [`fingerprint`]. Set once the record is encoded for an outbox.
    fingerprint: OnceLock<u64>,
}

/// What the span reports if it ends now.
enum Outcome {
    /// The record has not reached a writer.
    Discarded,
    /// A writer has the record, and has reported nothing.
    Abandoned,
    Failed(OutputProblem),
    /// The record is in a transaction that has not committed, perhaps at a known location.
    Uncommitted(Option<Location>),
    Stored(Location),
}

#[derive(Clone, Copy)]
struct Location {
    partition: i32,
    offset: Option<i64>,
}

impl SendSpan {
    /// Starts the span, and keeps it unless the sampler has dropped it or no OpenTelemetry layer sees it.
    pub(super) fn if_recording(span: Span) -> Self {
        if !TraceContext::of_span(&span).is_recording() {
            return Self::default();
        }

        let open = OpenSpan { span, outcome: Mutex::new(Outcome::Discarded), fingerprint: OnceLock::new() };
        Self(Some(Arc::new(open)))
    }

    /// Without the feature this is a constant, so the compiler removes the code that depends on it.
    #[inline(always)]
    pub(crate) fn is_open(&self) -> bool {
        cfg!(feature = "opentelemetry") && self.0.is_some()
    }

    /// Appends the span's record to `out`, and remembers how to recognize those bytes in an outbox.
    #[inline(always)]
    pub(crate) fn encode(&self, record: &Outgoing<'_>, out: &mut Vec<u8>) {
        let start = out.len();
        record.encode(out);

        if self.is_open() {
            self.set_fingerprint(&out[start..]);
        }
    }

    #[cold]
    fn set_fingerprint(&self, encoded: &[u8]) {
        if let Some(open) = &self.0 {
            open.fingerprint.get_or_init(|| fingerprint(encoded));
        }
    }

    /// `None` unless [`encode`](Self::encode) was called.
    pub(super) fn fingerprint(&self) -> Option<u64> {
        self.0.as_ref()?.fingerprint.get().copied()
    }

    /// A writer has got the record.
    pub(crate) fn sent(&self) {
        self.update(|outcome| matches!(outcome, Outcome::Discarded).then_some(Outcome::Abandoned));
    }

    /// The record was refused, or an attempt to write it has failed. A later attempt may still store it.
    #[cold]
    pub(crate) fn failed(&self, problem: &OutputProblem) {
        self.update(|_| Some(Outcome::Failed(problem.clone())));
    }

    pub(crate) fn stored(&self, partition: i32, offset: Option<i64>) {
        self.update(|_| Some(Outcome::Stored(Location { partition, offset })));
    }

    pub(super) fn stored_in_transaction(&self, partition: i32, offset: Option<i64>) {
        self.update(|_| Some(Outcome::Uncommitted(Some(Location { partition, offset }))));
    }

    pub(super) fn committed(&self) {
        self.update(|outcome| match outcome {
            Outcome::Uncommitted(Some(location)) => Some(Outcome::Stored(*location)),
            _ => None,
        });
    }

    /// The record's transaction was given up before the record was stored. A failure of the record itself
    /// says more, and stays.
    pub(super) fn aborted(&self) {
        self.update(|outcome| matches!(outcome, Outcome::Abandoned).then_some(Outcome::Uncommitted(None)));
    }

    fn update(&self, next: impl FnOnce(&Outcome) -> Option<Outcome>) {
        let Some(open) = &self.0 else { return };

        let mut outcome = lock(&open.outcome);
        if let Some(next) = next(&outcome) {
            *outcome = next;
        }
    }
}

impl Drop for OpenSpan {
    fn drop(&mut self) {
        let fail = |error_type: &str, why: &str| attributes::failure(&self.span, error_type, why);

        match &*lock(&self.outcome) {
            Outcome::Discarded => fail("discarded", "the record was dropped before it was sent"),
            Outcome::Abandoned => {
                fail("abandoned", "the record was given up, and may still have been stored");
            }
            Outcome::Failed(problem) => fail(&error_type(problem), &problem.to_string()),
            Outcome::Uncommitted(_) => fail("aborted", "no commit of the record's transaction was confirmed"),
            Outcome::Stored(Location { partition, offset }) => {
                attributes::partition(&self.span, *partition);
                if let Some(offset) = offset {
                    attributes::offset(&self.span, *offset);
                }
            }
        }

        drop_deferred(std::mem::replace(&mut self.span, Span::none()));
    }
}

/// Recognizes an encoded record, which an outbox stores without any identity of its own.
///
/// Records with a span differ at least in their trace headers. Those with an explicit context can be equal,
/// and then it does not matter which of them gets which span.
pub(super) fn fingerprint(encoded: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(encoded);
    hasher.finish()
}

/// The attribute `error.type` for a problem: the name of the broker's error code, if there is one.
fn error_type(problem: &OutputProblem) -> String {
    use OutputProblem::*;

    let name = match problem {
        TooLarge { error, .. } | Rejected { error, .. } | NotAuthorized { error } | Refused { error, .. } => {
            return name_in_kafka(*error);
        }
        UnknownTopic { .. } | UnknownPartition { .. } => "UNKNOWN_TOPIC_OR_PARTITION",
        Invalid { .. } => "invalid",
        AboveLimit { .. } | ExceedsTransaction { .. } => "too_large",
        NoLeader { .. } | Unreached { .. } | NoAnswer { .. } => "unreachable",
        NotRunning | Closed => "closed",
        BufferFull { .. } => "buffer_full",
        _ => "_OTHER",
    };
    name.to_owned()
}

/// Spells `MessageTooLarge` as `MESSAGE_TOO_LARGE`.
fn name_in_kafka(error: ErrorCode) -> String {
    if matches!(error, ErrorCode::Unknown(_)) {
        return "_OTHER".to_owned();
    }

    let mut name = String::new();
    for letter in format!("{error:?}").chars() {
        if letter.is_ascii_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    name
}
