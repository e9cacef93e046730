//! # Dead letters: stores failed records in Kafka
//!
//! A letter holds the whole record and the reason for its failure. Streams make it the output of that record
//! through [`DeadLetters`], so no commit covers a record that is neither handled nor stored. A record reaches
//! a retry topic in the same way.
//!
//! # Rules
//! * **At least once.** A record that is delivered again can get a second letter, unless transactions are
//!   used. The original topic, partition and offset identify duplicates.
//! * Later records wait for a letter, because an offset that the application stores itself would pass it. If
//!   the handler of record 8 stored offset 9 while the letter of record 7 is unwritten, a crash would lose
//!   record 7. With transactions, they wait only if the member may have such offsets.
//! * A letter has the record's key. Its partition is the source partition modulo the dead-letter topic's
//!   partition count, which preserves order.
//! * A letter's timestamp is the time of dead-lettering. With the record's timestamp, retention might delete
//!   it at once, or the broker might reject it (`message.timestamp.difference.max.ms`).
//! * A letter has the member's `compression.type`. If its topic refuses it as too large, the producer tries
//!   gzip, and then shortens its reason and the key of an envelope.

mod envelope;
mod error;
mod writing;

use actix::prelude::*;
use kafka_troupe_proto::schemas::status::v1 as status;

pub(crate) use envelope::DeadLetters;
pub(crate) use envelope::MAX_REASON_BYTES;
pub use error::{DeadLetterError, DeadLetterProblem};
pub(crate) use writing::{EncodedLetter, LetterAddress, Route};

use crate::base::sync::lock;
use crate::services::writer::{OutputStatus, Writer, WriterSetup};

/// Requests the writer's [`WriterStatus`].
#[derive(Clone, Copy, Debug, Message)]
#[rtype(result = "WriterStatus")]
pub(crate) struct Describe;

/// The status of a [`Writer`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub(crate) struct WriterStatus {
    /// The dead-letter section of the member's status.
    pub(crate) letters: status::DeadLetters,
    pub(crate) output: OutputStatus,
}

impl WriterStatus {
    /// Adds the counts of the member's second writer.
    pub(crate) fn add(&mut self, other: &WriterSetup) {
        let other = lock(&other.state);
        self.output.add(other.describe());
        self.letters.written += other.letters.written;
        self.letters.failures += other.letters.failures;
    }
}

impl Handler<Describe> for Writer {
    type Result = MessageResult<Describe>;

    fn handle(&mut self, _: Describe, _: &mut Self::Context) -> Self::Result {
        let state = lock(&self.setup.state);
        MessageResult(WriterStatus { letters: state.letters.clone(), output: state.describe() })
    }
}
