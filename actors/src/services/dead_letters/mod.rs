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
//!   record 7. The property `troupe.dead.letters.wait` has the exceptions.
//! * A letter has the record's key. Its partition is the source partition modulo the dead-letter topic's
//!   partition count, which preserves order.
//! * A letter's timestamp is the time of dead-lettering. With the record's timestamp, retention might delete
//!   it at once, or the broker might reject it (`message.timestamp.difference.max.ms`).
//! * A letter has the member's `compression.type`. If its topic refuses it as too large, the producer tries
//!   gzip, and then shortens its reason and the key of an envelope.

mod envelope;
mod error;
mod writing;

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::Compression;
use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::schemas::dead_letter::v1::DeadLetter;
use kafka_troupe_proto::schemas::status::v1 as status;

pub use crate::services::writer::{Stop, Writer as DeadLetterWriter, Written};
pub use envelope::DeadLetters;
pub(crate) use envelope::{LetterWait, MAX_REASON_BYTES};
pub use error::{DeadLetterError, DeadLetterProblem};
pub(crate) use writing::{EncodedLetter, LetterAddress, Route};

use crate::base::supervise::{ExitGuard, Slot};
use crate::base::sync::lock;
use crate::clients::broker_connection::ConnectOptions;
use crate::clients::brokers::{ClusterClient, KnownBrokers};
use crate::services::writer::{Buffer, Limits, OutputStatus, Settings, WriterSetup};

/// Writes a dead letter. Succeeds once all in-sync replicas have it.
#[derive(Clone, Debug, Message)]
#[rtype(result = "Result<Written, DeadLetterError>")]
pub struct Write {
    /// The dead-letter topic.
    pub topic: Arc<str>,
    /// The failed record and the reason for its failure.
    pub letter: DeadLetter,
}

/// The connection and retry settings of a [`DeadLetterWriter`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct WriteSettings {
    /// `client.id` and `socket.timeout.ms`.
    pub connect: ConnectOptions,
    /// `refresh.leader.backoff.ms` (200): the wait before a failed write is retried with a new leader lookup.
    /// Doubles with each attempt.
    pub backoff: Duration,
}

impl From<&ConsumerConfig> for WriteSettings {
    fn from(config: &ConsumerConfig) -> Self {
        Self { connect: ConnectOptions::from(config), backoff: config.refresh_leader_backoff }
    }
}

/// Requests the writer's [`WriterStatus`].
#[derive(Clone, Copy, Debug, Message)]
#[rtype(result = "WriterStatus")]
pub struct Describe;

/// The status of a [`DeadLetterWriter`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct WriterStatus {
    /// The dead-letter section of the member's status.
    pub letters: status::DeadLetters,
    /// Messages that this actor has handled.
    pub messages: u64,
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

impl DeadLetterWriter {
    /// Creates a writer for dead letters alone, without starting it.
    pub fn new(parts: WriterParts) -> Self {
        let WriterParts { topics, settings, brokers, guard } = parts;
        let buffer = Buffer::new(Slot::default(), Limits::AWAITED);
        let client = ClusterClient::new(&brokers, settings.connect);
        let setup = WriterSetup::of(&buffer, client, Settings::new(Compression::None, settings.backoff));
        lock(&setup.state).letters.topics = topics;

        Self::with(setup, Some(guard))
    }
}

impl Handler<Write> for DeadLetterWriter {
    type Result = ResponseFuture<Result<Written, DeadLetterError>>;

    fn handle(&mut self, Write { topic, letter }: Write, ctx: &mut Self::Context) -> Self::Result {
        let route = Route { topic, ..Route::default() };

        match EncodedLetter::new(&route, &letter, None) {
            Ok(encoded) => self.handle(encoded, ctx),
            Err(error) => Box::pin(async { Err(error) }),
        }
    }
}

impl Handler<Describe> for DeadLetterWriter {
    type Result = MessageResult<Describe>;

    fn handle(&mut self, _: Describe, _: &mut Self::Context) -> Self::Result {
        self.messages.count();

        let state = lock(&self.setup.state);
        MessageResult(WriterStatus {
            letters: state.letters.clone(),
            messages: self.messages.total(),
            output: state.describe(),
        })
    }
}
