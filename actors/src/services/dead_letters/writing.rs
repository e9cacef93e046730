//! Finds the leader of a dead letter's partition, and produces the letter with retries.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::produce::{ProduceRequest, ProduceTopic, ProducedBatch, magic_of};
use kafka_troupe_proto::schemas::dead_letter::v1::DeadLetter;
use kafka_troupe_proto::schemas::status::v1 as status;
use tokio::time::sleep;

use super::packing::Packing;
use super::{DeadLetterError, DeadLetterProblem as Problem, Write, Written};
use crate::base::retry::backoff;
use crate::base::sync::lock;
use crate::clients::broker_connection::ConnectOptions;
use crate::clients::brokers::{Cluster, ClusterClient, Leaders, MEMORY};

/// All in-sync replicas (`acks=all`).
const ALL: i16 = -1;

/// The number of attempts before the sender gets an error; enough to outlast a leader change.
const TRIES: u32 = 4;

/// The connection and retry settings of the dead-letter writer.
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
        let connect = ConnectOptions::from(config);
        Self { connect, backoff: config.refresh_leader_backoff }
    }
}

/// The state that concurrent writes share.
pub(super) struct Writing {
    backoff: Duration,
    client: ClusterClient,
    /// A lock for each broker id, held for the duration of a request.
    turns: Mutex<BTreeMap<i32, Arc<tokio::sync::Mutex<()>>>>,
    status: Mutex<status::DeadLetters>,
}

/// A dead letter and the topic that it goes to.
struct Addressed {
    topic: Arc<str>,
    envelope: Arc<DeadLetter>,
}

impl Addressed {
    /// Returns the problem if `leaders` has no partition of the topic.
    fn without_partitions(&self, leaders: &Leaders) -> Option<Problem> {
        let broker = format!("broker {} at {}", leaders.source.id, leaders.source.address());
        match leaders.refusal(&self.topic) {
            Some(ErrorCode::UnknownTopicOrPartition) => Some(Problem::UnknownTopic { brokers: broker }),
            _ if leaders.partitions_of(&self.topic) > 0 => None,
            Some(error) => Some(self.refused(&broker, error)),
            None => Some(Problem::UnknownTopic { brokers: broker }),
        }
    }

    /// Maps a broker's error code to a problem.
    fn refused(&self, broker: &str, error: ErrorCode) -> Problem {
        match error {
            ErrorCode::TopicAuthorizationFailed | ErrorCode::ClusterAuthorizationFailed => {
                Problem::NotAuthorized { topic: Arc::clone(&self.topic), error }
            }
            error => Problem::Refused { broker: broker.to_owned(), error },
        }
    }
}

/// A failed attempt.
struct Failed {
    problem: Problem,
    retry: Retry,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Retry {
    /// Reconnect immediately, once per letter: a reused connection was closed, probably for being idle.
    AtOnce,
    /// Retry after a backoff and a new leader lookup.
    Later,
    /// Return the error to the sender, because it needs an operator.
    BySender,
}

impl Failed {
    fn later(problem: Problem) -> Self {
        Self { problem, retry: Retry::Later }
    }

    fn of(problem: Problem) -> Self {
        let retry = if problem.is_transient() { Retry::Later } else { Retry::BySender };
        Self { problem, retry }
    }
}

impl Writing {
    pub(super) fn new(topics: Vec<String>, settings: WriteSettings, brokers: &Arc<Cluster>) -> Self {
        let status = Mutex::new(status::DeadLetters { topics, ..status::DeadLetters::default() });
        let client = ClusterClient::new(brokers, settings.connect);
        Self { backoff: settings.backoff, client, turns: Mutex::default(), status }
    }

    pub(super) fn describe(&self) -> status::DeadLetters {
        lock(&self.status).clone()
    }

    /// Writes a letter, making up to [`TRIES`] attempts if errors are transient.
    pub(super) async fn write(&self, Write { topic, letter }: Write) -> Result<Written, DeadLetterError> {
        let (partition, offset) =
            (TopicPartition::new(letter.topic.as_str(), letter.partition), letter.offset);
        let letter = Addressed { topic: Arc::clone(&topic), envelope: Arc::new(letter) };
        let (mut packing, mut tries, mut has_reconnected) = (None, 0, false);
        loop {
            let Failed { problem, retry } = match self.try_once(&letter, &mut packing).await {
                Ok(written) => {
                    tracing::info!(%topic, ?written, %partition, offset, ?packing, "dead letter written");
                    self.written();
                    return Ok(written);
                }
                Err(failure) => failure,
            };
            if let Problem::TooLarge { .. } = problem
                && let Some(smaller) = packing.and_then(|packing| packing.smaller(&letter.envelope))
            {
                packing = Some(smaller);
                continue;
            }
            self.client.cluster.forget_leaders(&topic);
            if retry == Retry::AtOnce && !std::mem::replace(&mut has_reconnected, true) {
                continue;
            }
            let error =
                DeadLetterError { topic: Arc::clone(&topic), partition: partition.clone(), offset, problem };
            self.failed(&error);
            tries += 1;
            if retry == Retry::BySender || tries == TRIES {
                return Err(error);
            }
            sleep(backoff(self.backoff, tries, Duration::MAX)).await;
        }
    }

    fn written(&self) {
        let mut status = lock(&self.status);
        status.written += 1;
        status.last_error.clear();
    }

    fn failed(&self, error: &DeadLetterError) {
        if self.client.cluster.is_news(&error.topic, &error.problem.to_string(), MEMORY) {
            tracing::warn!(why = %error, "dead letter not written yet; retrying");
        }
        let mut status = lock(&self.status);
        status.failures += 1;
        status.last_error = error.to_string();
    }

    /// Sends the letter in the form `packing`. The first try chooses it, by the broker's message format.
    async fn try_once(&self, letter: &Addressed, packing: &mut Option<Packing>) -> Result<Written, Failed> {
        let leaders = self.leaders(letter).await?;
        let count = i32::try_from(leaders.partitions_of(&letter.topic)).unwrap_or(i32::MAX).max(1);
        let key = TopicPartition::new(Arc::clone(&letter.topic), letter.envelope.partition.rem_euclid(count));
        // not `NoAnswer`: nothing was sent, so the letter cannot have been written
        let no_leader = |why: String| Failed::later(Problem::NoLeader { why });
        let (_, broker) = leaders.broker_of(&key).map_err(|why| no_leader(format!("{key}: {why}")))?;
        let (partition, turn) = (key.partition, Arc::clone(lock(&self.turns).entry(broker.id).or_default()));
        let _turn = turn.lock().await;
        let mut connection =
            self.client.connect(broker).await.map_err(|error| no_leader(error.to_string()))?;
        let no_answer = |why: String| Failed::of(Problem::NoAnswer { why });
        let version = connection.version_of::<ProduceRequest>();
        let version = version.map_err(|error| no_answer(error.to_string()))?;
        // the broker's wait for replicas must end before the socket timeout
        let patience = self.client.options.socket_timeout / 4 * 3;
        let timeout_ms = i32::try_from(patience.as_millis()).unwrap_or(i32::MAX);
        let magic = magic_of(version);
        let packing = packing.get_or_insert_with(|| Packing::first(&letter.envelope, magic));
        let records = packing.pack(&letter.envelope, magic).await.map_err(Failed::of)?;
        let bytes = records.len();
        let topics =
            vec![ProduceTopic { topic: Arc::clone(&letter.topic), partitions: vec![(partition, records)] }];
        let request = ProduceRequest { acks: ALL, timeout_ms, topics };
        let answer = connection.call(&request).await.map_err(|error| {
            let retry = if connection.was_stale(&error) { Retry::AtOnce } else { Retry::Later };
            Failed { problem: Problem::NoAnswer { why: error.to_string() }, retry }
        })?;
        let address = connection.address();
        let produced = answer.topics.iter().flat_map(|topic| &topic.partitions);
        let mut produced = produced.filter(|it| it.partition == partition);
        let batch = produced.next().ok_or_else(|| no_answer(format!("{address} omitted the partition")))?;
        let ProducedBatch { error, base_offset, .. } = *batch;
        if matches!(error, ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge) {
            return Err(Failed::of(Problem::TooLarge { bytes, error }));
        }
        error.ok().map_err(|error| Failed::of(letter.refused(address, error)))?;
        Ok(Written { partition, offset: base_offset })
    }

    /// The leaders of the letter's topic, which has partitions.
    async fn leaders(&self, letter: &Addressed) -> Result<Arc<Leaders>, Failed> {
        let leaders = match self.client.cluster.leaders(&letter.topic, MEMORY) {
            Some(cached) => cached,
            None => {
                let found = self.client.clone().leaders([Arc::clone(&letter.topic)].into(), BTreeSet::new());
                found.await.map_err(|why| Failed::later(Problem::Unreached { why }))?
            }
        };
        letter.without_partitions(&leaders).map_or(Ok(leaders), |problem| Err(Failed::of(problem)))
    }
}
