//! Finds the leader of a dead letter's partition, and produces the letter with retries.

use std::collections::BTreeMap;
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
use crate::base::sync::lock;
use crate::clients::broker_connection::{BrokerConnection, ConnectOptions};
use crate::clients::brokers::{BrokerAddress, KnownBrokers, Leaders, find_leaders};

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

/// The connection to one broker, locked for the duration of a request.
type Lane = Arc<tokio::sync::Mutex<Option<BrokerConnection>>>;

/// The state that concurrent writes share.
pub(super) struct Writing {
    settings: WriteSettings,
    brokers: Arc<KnownBrokers>,
    /// Cached leaders by topic. A failed write evicts its topic.
    leaders: Mutex<BTreeMap<Arc<str>, Arc<Leaders>>>,
    /// Connections by broker id.
    lanes: Mutex<BTreeMap<i32, Lane>>,
    status: Mutex<status::DeadLetters>,
}

/// A dead letter and the topic that it goes to.
struct Addressed {
    topic: Arc<str>,
    envelope: Arc<DeadLetter>,
}

impl Addressed {
    /// Returns the problem if the metadata from `broker` has no partition of the topic.
    fn without_partitions(&self, leaders: &Leaders, broker: String) -> Option<Problem> {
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

/// The leader of a letter's partition.
struct Destination {
    partition: i32,
    broker: BrokerAddress,
}

/// A failed attempt.
struct Failed {
    problem: Problem,
    retry: Retry,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Retry {
    /// Reconnect immediately: a reused connection was closed, probably for being idle.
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
    pub(super) fn new(topics: Vec<String>, settings: WriteSettings, brokers: Arc<KnownBrokers>) -> Self {
        let status = Mutex::new(status::DeadLetters { topics, ..status::DeadLetters::default() });
        Self { settings, brokers, leaders: Mutex::default(), lanes: Mutex::default(), status }
    }

    pub(super) fn describe(&self) -> status::DeadLetters {
        lock(&self.status).clone()
    }

    /// Writes a letter, making up to [`TRIES`] attempts if errors are transient.
    pub(super) async fn write(&self, Write { topic, letter }: Write) -> Result<Written, DeadLetterError> {
        let (partition, offset) =
            (TopicPartition::new(letter.topic.as_str(), letter.partition), letter.offset);
        let letter = Addressed { topic: Arc::clone(&topic), envelope: Arc::new(letter) };
        let mut packing = None;
        let (mut tries, mut pause) = (0, self.settings.backoff);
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
            lock(&self.leaders).remove(&topic);
            if retry == Retry::AtOnce {
                continue;
            }
            let error =
                DeadLetterError { topic: Arc::clone(&topic), partition: partition.clone(), offset, problem };
            self.failed(&error);
            tries += 1;
            if retry == Retry::BySender || tries == TRIES {
                return Err(error);
            }
            sleep(pause).await;
            pause *= 2;
        }
    }

    fn written(&self) {
        let mut status = lock(&self.status);
        status.written += 1;
        status.last_error.clear();
    }

    fn failed(&self, error: &DeadLetterError) {
        tracing::warn!(why = %error, "dead letter not written yet; retrying");
        let mut status = lock(&self.status);
        status.failures += 1;
        status.last_error = error.to_string();
    }

    /// Sends the letter in the form `packing`. The first try chooses it, by the broker's message format.
    async fn try_once(&self, letter: &Addressed, packing: &mut Option<Packing>) -> Result<Written, Failed> {
        let Destination { partition, broker } = self.leader(letter).await?;
        let lane = Arc::clone(lock(&self.lanes).entry(broker.id).or_default());
        let mut lane = lane.lock().await;
        let kept = lane.take().filter(|kept| is_at(kept, &broker));
        let was_kept = kept.is_some();
        let mut connection = match kept {
            Some(connection) => connection,
            None => self.dial(&broker).await?,
        };
        let no_answer = |why: String| Failed::of(Problem::NoAnswer { why });
        let version = connection.version_of::<ProduceRequest>();
        let version = version.map_err(|error| no_answer(error.to_string()))?;
        // the broker's wait for replicas must end before the socket timeout
        let patience = self.settings.connect.socket_timeout / 4 * 3;
        let timeout_ms = i32::try_from(patience.as_millis()).unwrap_or(i32::MAX);
        let magic = magic_of(version);
        let packing = packing.get_or_insert_with(|| Packing::first(&letter.envelope, magic));
        let records = packing.pack(&letter.envelope, magic).await.map_err(Failed::of)?;
        let bytes = records.len();
        let topics =
            vec![ProduceTopic { topic: Arc::clone(&letter.topic), partitions: vec![(partition, records)] }];
        let request = ProduceRequest { acks: ALL, timeout_ms, topics };
        let answer = connection.call(&request).await.map_err(|error| {
            let retry = if was_kept && error.problem.is_hang_up() { Retry::AtOnce } else { Retry::Later };
            Failed { problem: Problem::NoAnswer { why: error.to_string() }, retry }
        })?;
        let address = connection.address().to_owned();
        *lane = Some(connection);
        let produced = answer.topics.iter().flat_map(|topic| &topic.partitions);
        let mut produced = produced.filter(|it| it.partition == partition);
        let batch = produced.next().ok_or_else(|| no_answer(format!("{address} omitted the partition")))?;
        let ProducedBatch { error, base_offset, .. } = *batch;
        if matches!(error, ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge) {
            return Err(Failed::of(Problem::TooLarge { bytes, error }));
        }
        error.ok().map_err(|error| Failed::of(letter.refused(&address, error)))?;
        Ok(Written { partition, offset: base_offset })
    }

    async fn dial(&self, broker: &BrokerAddress) -> Result<BrokerConnection, Failed> {
        let options = self.settings.connect.clone();
        let dialled = BrokerConnection::connect(&broker.host, broker.port, options).await;
        // not `NoAnswer`: nothing was sent, so the letter cannot have been written
        dialled.map_err(|error| Failed::later(Problem::NoLeader { why: error.to_string() }))
    }

    /// Chooses the letter's partition and finds its leader.
    async fn leader(&self, letter: &Addressed) -> Result<Destination, Failed> {
        let known = lock(&self.leaders).get(&letter.topic).cloned();
        let leaders = match known {
            Some(leaders) => leaders,
            None => self.look_up(letter).await?,
        };
        let count = i32::try_from(leaders.partitions_of(&letter.topic)).unwrap_or(i32::MAX).max(1);
        let partition = letter.envelope.partition.rem_euclid(count);
        let no_leader = |why: String| Failed::later(Problem::NoLeader { why });
        let led = leaders.of(&TopicPartition::new(Arc::clone(&letter.topic), partition));
        let led = led.map_err(|why| no_leader(format!("{}-{partition}: {why}", letter.topic)))?;
        let broker = leaders.brokers.iter().find(|broker| broker.id == led.broker).cloned();
        let broker = broker.ok_or_else(|| no_leader(format!("broker {} is not up", led.broker)))?;
        Ok(Destination { partition, broker })
    }

    async fn look_up(&self, letter: &Addressed) -> Result<Arc<Leaders>, Failed> {
        let unreached = |why: String| Failed::later(Problem::Unreached { why });
        let brokers = self.brokers.rotated();
        if brokers.is_empty() {
            return Err(unreached("no broker is known yet".to_owned()));
        }
        let options = self.settings.connect.clone();
        let found = find_leaders(brokers.clone(), options, [Arc::clone(&letter.topic)].into()).await;
        let (asked, leaders) = found.map_err(unreached)?;
        let broker = brokers.iter().find(|broker| broker.id == asked);
        let broker = broker
            .map_or("the cluster".to_owned(), |it| format!("broker {} at {}:{}", it.id, it.host, it.port));
        if let Some(problem) = letter.without_partitions(&leaders, broker) {
            return Err(Failed::of(problem));
        }
        let leaders = Arc::new(leaders);
        lock(&self.leaders).insert(Arc::clone(&letter.topic), Arc::clone(&leaders));
        Ok(leaders)
    }
}

/// Whether the connection uses the broker's current address, which a restart may change.
fn is_at(connection: &BrokerConnection, broker: &BrokerAddress) -> bool {
    let address = kafka_troupe_proto::config::ServerAddress::new(&broker.host, broker.port);
    connection.address() == address.to_string()
}
