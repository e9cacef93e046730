//! The tracing span of a commit, from acquiring the commit lock until the stores have responded.

use std::fmt;

use tracing::{Span, field};

use super::outcome::CommitOutcome;
use super::sink::ClaimOffset;

/// Opens the span, unless there is nothing to commit.
pub(super) fn committing(offsets: &[ClaimOffset], why: &str) -> Span {
    if offsets.is_empty() {
        return Span::none();
    }

    tracing::debug_span!(
        target: "kafka_troupe::commit",
        "commit",
        why,
        offsets = %Offsets(offsets),
        written = field::Empty,
        error = field::Empty,
    )
}

/// Records the number of offsets written and the first error.
pub(super) fn committed(span: &Span, outcome: &CommitOutcome) {
    if span.is_disabled() {
        return;
    }

    span.record("written", outcome.written_count());
    if let Some(error) = outcome.iter().find_map(|(_, result)| result.as_ref().err()) {
        span.record("error", field::display(error));
    }
}

/// Formats partitions and offsets as `orders-0@42`.
struct Offsets<'a>(&'a [ClaimOffset]);

impl fmt::Display for Offsets<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "";
        for ClaimOffset { claim, offset } in self.0 {
            write!(f, "{separator}{}@{offset}", claim.topic_partition)?;
            separator = ",";
        }
        Ok(())
    }
}
