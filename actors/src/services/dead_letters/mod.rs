//! # DeadLetterWriter: stores failed records in Kafka
//!
//! Produces [`DeadLetter`]s to the subscriptions' dead-letter topics. A letter holds the whole record and the reason
//! for its failure. The writer confirms it once *all in-sync replicas* have it (`acks=all`), so it survives the loss of
//! the leader. Only then is the record acknowledged, so no commit covers a record that is neither handled nor stored.
//!
//! - *Mailbox*: requests [`Write`], [`Describe`], [`Stop`]. Streams send through [`DeadLetters`].
//! - *State*: its counters. Leaders and connections are those of the cluster client (`writing`).
//! - *Supervision*: restarted by the `ConsumerSystem` after a panic. Pending writes fail, and their senders retry them.
//! - *Talks to*: brokers (Metadata, Produce). Runs only if a subscription has a dead-letter topic.
//!
//! # Rules
//! * **At least once.** A letter is written again after a lost or late response, or a restart of the writer. The
//!   envelope's topic, partition and offset identify duplicates.
//! * No letter is dropped. The stream retries a failed write indefinitely, with its policy's backoff. Only the source
//!   partition waits, and its handler does not count as stuck.
//! * For health checks, the source partition tracks its pending letters until they are written or it is halted, revoked
//!   or rewound. The writer's last error is unsuitable: it may be obsolete, or hide another topic's failure.
//! * A letter has the record's key, and no headers: the envelope holds them. Its partition is the source partition
//!   modulo the dead-letter topic's partition count, which preserves order.
//! * A letter's timestamp is the time of dead-lettering. With the record's timestamp, retention might delete it at
//!   once, or the broker might reject it (`message.timestamp.difference.max.ms`).
//! * A letter of 1 KiB or more is compressed with gzip, on a blocking thread (`packing`). For brokers before 0.10 a letter
//!   is compressed only if they refuse it as too large. If the compressed letter is too large as well, a long key is
//!   replaced with `topic-partition@offset`; the envelope always holds the original key.
//! * The writer never creates a topic, which would get the broker's default partition count and retention. Brokers
//!   before 0.11 auto-create the topics that a Metadata request names, so they are asked for all topics.
//! * One request is in flight per broker. An unresponsive broker delays only letters to the partitions that it leads.
//!
//! | brokers | Produce | message format |
//! |---|---|---|
//! | 0.8, 0.9 | 0 | 0, without a timestamp |
//! | 0.10 | 2 | 1 |
//! | 0.11 and later | 3 | 2 |

mod envelope;
mod error;
mod packing;
mod writing;

use std::sync::Arc;

use actix::prelude::*;
use kafka_troupe_proto::schemas::dead_letter::v1::DeadLetter;
use kafka_troupe_proto::schemas::status::v1 as status;

pub use envelope::DeadLetters;
pub use error::{DeadLetterError, DeadLetterProblem};
pub use writing::WriteSettings;
use writing::Writing;

use crate::base::supervise::ExitGuard;
use crate::clients::brokers::KnownBrokers;

/// Writes a dead letter. Succeeds once all in-sync replicas have it.
#[derive(Clone, Debug, Message)]
#[rtype(result = "Result<Written, DeadLetterError>")]
pub struct Write {
    /// The dead-letter topic.
    pub topic: Arc<str>,
    /// The failed record and the reason for its failure.
    pub letter: DeadLetter,
}

/// The location of a written dead letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Written {
    /// The partition of the dead-letter topic.
    pub partition: i32,
    /// The offset of the dead letter, if the broker reported it.
    pub offset: Option<i64>,
}

/// Requests the writer's [`WriterStatus`].
#[derive(Clone, Copy, Debug, Message)]
#[rtype(result = "WriterStatus")]
pub struct Describe;

/// Stops the writer. Pending writes may get no reply.
#[derive(Clone, Copy, Debug, Message)]
#[rtype(result = "()")]
pub struct Stop;

/// The status of a [`DeadLetterWriter`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct WriterStatus {
    /// The dead-letter section of the member's status.
    pub letters: status::DeadLetters,
    /// Messages that this actor has handled.
    pub messages: u64,
}

/// The arguments of [`DeadLetterWriter::new`].
pub struct WriterParts {
    /// The subscriptions' dead-letter topics, as listed in the status.
    pub topics: Vec<String>,
    /// The connection and retry settings.
    pub settings: WriteSettings,
    /// The brokers to ask for leaders.
    pub brokers: Arc<KnownBrokers>,
    /// Notifies the supervisor of a panic.
    pub guard: ExitGuard,
}

/// The actor that produces dead letters. See the [module documentation](self).
pub struct DeadLetterWriter {
    writing: Arc<Writing>,
    guard: ExitGuard,
    messages: u64,
}

impl DeadLetterWriter {
    /// Creates the writer without starting it.
    pub fn new(parts: WriterParts) -> Self {
        let WriterParts { topics, settings, brokers, guard } = parts;
        Self { writing: Arc::new(Writing::new(topics, settings, &brokers)), guard, messages: 0 }
    }
}

impl Actor for DeadLetterWriter {
    type Context = Context<Self>;
}

impl Handler<Write> for DeadLetterWriter {
    type Result = ResponseFuture<Result<Written, DeadLetterError>>;

    fn handle(&mut self, write: Write, _: &mut Self::Context) -> Self::Result {
        self.messages += 1;
        let writing = Arc::clone(&self.writing);
        Box::pin(async move { writing.write(write).await })
    }
}

impl Handler<Describe> for DeadLetterWriter {
    type Result = MessageResult<Describe>;

    fn handle(&mut self, _: Describe, _: &mut Self::Context) -> Self::Result {
        self.messages += 1;
        MessageResult(WriterStatus { letters: self.writing.describe(), messages: self.messages })
    }
}

impl Handler<Stop> for DeadLetterWriter {
    type Result = ();

    fn handle(&mut self, _: Stop, ctx: &mut Self::Context) {
        self.guard.dismiss();
        ctx.stop();
    }
}
