//! The combinations that can lose records, and that a member can see. It warns of each once, and names the
//! safe call.
//!
//! A combination that correct programs use too belongs only in the manual.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use kafka_troupe_proto::TopicPartition;

/// A way of using a member that loses records in a crash.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Hazard {
    UnflushedRelease,
    PresumedAcknowledgement,
}

impl Hazard {
    fn warning(self) -> &'static str {
        match self {
            Self::UnflushedRelease => {
                "automatic commits do not wait for on_revoked or a listener, so records that only that call \
                 stores can be lost; store a batch in one call of handle_gathered, or without \
                 troupe.exactly.once set enable.auto.commit=false and call flush_and_commit"
            }
            Self::PresumedAcknowledgement => {
                "a seek or an offset reset has acknowledged pulled records, because their loop has never \
                 called ack(); if the loop finishes records later, subscribe with pull_with_acks"
            }
        }
    }
}

/// The hazards of which one member has warned.
#[derive(Debug, Default)]
pub(crate) struct Hazards {
    /// One bit for each [`Hazard`].
    reported: AtomicU32,
}

impl Hazards {
    /// Warns of a hazard, unless the member has done so before.
    pub(crate) fn report(&self, hazard: Hazard, partition: Option<&TopicPartition>) {
        let bit = 1 << hazard as u32;
        let is_new = self.reported.fetch_or(bit, Relaxed) & bit == 0;

        if is_new {
            let partition = partition.map(tracing::field::display);
            tracing::warn!(partition, "{}", hazard.warning());
        }
    }
}
