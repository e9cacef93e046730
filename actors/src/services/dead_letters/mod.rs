//! # Dead letters: stores failed records in Kafka
//!
//! A letter holds the whole record and the reason for its failure. Streams send it through [`DeadLetters`] to the
//! member's writer, which confirms it once all in-sync replicas have it. Only then is the record acknowledged, so no
//! commit covers a record that is neither handled nor stored. A record reaches a retry topic in the same way.
//!
//! # Rules
//! * **At least once.** A letter is submitted again after four failed attempts, any of which may have stored it. Its
//!   original topic, partition and offset identify duplicates.
//! * No letter is dropped. The stream retries a failed write indefinitely, with its policy's backoff. Only the source
//!   partition waits, and its handler does not count as stuck.
//! * For health checks, the source partition tracks its pending letters until they are written or it is halted, revoked
//!   or rewound. The writer's last error is unsuitable: it may be obsolete, or hide another topic's failure.
//! * With `troupe.exactly.once`, a letter is output of its record, and commits with that record's offset.
//! * A letter has the record's key. Its partition is the source partition modulo the dead-letter topic's partition count,
//!   which preserves order.
//! * A letter's timestamp is the time of dead-lettering. With the record's timestamp, retention might delete it at
//!   once, or the broker might reject it (`message.timestamp.difference.max.ms`).
//! * A letter of 1 KiB or more is compressed with gzip. For brokers before 0.10 a letter is compressed only if they refuse
//!   it as too large. If a compressed envelope is too large as well, a long key is replaced with
//!   `topic-partition@offset`; the envelope always holds the original key.

mod envelope;
mod error;
mod writing;

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::schemas::dead_letter::v1::DeadLetter;
use kafka_troupe_proto::schemas::status::v1 as status;
use kafka_troupe_proto::{Compression, Partitioner};

pub use crate::services::writer::{Stop, Writer as DeadLetterWriter, Written};
pub use envelope::DeadLetters;
pub use error::{DeadLetterError, DeadLetterProblem};
pub(crate) use writing::Route;
use writing::WriteLetter;

use crate::base::supervise::ExitGuard;
use crate::base::sync::lock;
use crate::clients::broker_connection::ConnectOptions;
use crate::clients::brokers::{ClusterClient, KnownBrokers};
use crate::services::writer::{Output, OutputStatus, WriterSetup};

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
    /// `refresh.leader.backoff.ms` (200): the wait before a failed write is retried with a new leader lookup. Doubles
    /// with each attempt.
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
        let (output, client) =
            (Output::unlimited(Compression::None), ClusterClient::new(&brokers, settings.connect));
        let setup = WriterSetup::new(output, client, Partitioner::default(), settings.backoff);
        lock(&setup.ledger).letters.topics = topics;
        Self::with(setup, Some(guard))
    }
}

impl Handler<Write> for DeadLetterWriter {
    type Result = ResponseFuture<Result<Written, DeadLetterError>>;

    fn handle(&mut self, Write { topic, letter }: Write, ctx: &mut Self::Context) -> Self::Result {
        self.handle(WriteLetter(Route { topic, ..Route::default() }, letter), ctx)
    }
}

impl Handler<Describe> for DeadLetterWriter {
    type Result = MessageResult<Describe>;

    fn handle(&mut self, _: Describe, _: &mut Self::Context) -> Self::Result {
        self.messages += 1;
        let letters = lock(&self.setup.ledger).letters.clone();
        MessageResult(WriterStatus { letters, messages: self.messages, output: self.setup.describe() })
    }
}
