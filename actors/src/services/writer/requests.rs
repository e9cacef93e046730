//! The writer's requests: leaders, a producer id, and the Produce requests to one broker.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::kafka::init_producer_id::InitProducerIdRequest;
use kafka_troupe_proto::kafka::produce::{ProduceRequest, ProduceResponse, magic_of};
use kafka_troupe_proto::producer::{Leaders, Outcome, RecordSet, Sending};
use kafka_troupe_proto::{Compression, ErrorCode, OutputProblem as Problem, TopicPartition};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::timeout;

use crate::base::actor_meter::ActorMeter;
use crate::base::occupancy::Stay;
use crate::base::tasks;
use crate::clients::broker_connection::ConnectionError;
use crate::clients::brokers::{self, BrokerAddress, ClusterClient, Connection};

/// A smaller batch is compressed sooner than another thread would wake.
const SMALL: usize = 1024;
/// How long other brokers may take to give the producer id that an old one cannot.
const SECOND_OPINION: Duration = Duration::from_secs(2);

/// The leaders of a topic's partitions, from the result of a lookup.
pub(super) fn leaders_of(topic: &Arc<str>, found: &Result<Arc<brokers::Leaders>, String>) -> Leaders {
    let found = found.as_ref().map_err(|why| Problem::Unreached { why: why.clone() })?;
    let broker = format!("broker {} at {}", found.source.id, found.source.address());
    let leader = |partition| {
        let key = TopicPartition::new(Arc::clone(topic), partition as i32);
        found.broker_of(&key).map(|(led, _)| led.broker).map_err(|why| format!("{key}: {why}"))
    };
    match (found.refusal(topic), found.partitions_of(topic)) {
        (Some(ErrorCode::UnknownTopicOrPartition), _) | (None, 0) => Err(Problem::UnknownTopic { broker }),
        (Some(error), 0) => Err(Problem::refused(&broker, error)),
        (_, count) => Ok((0..count).map(leader).collect()),
    }
}

/// Requests a producer id and its epoch. The inner error says why the cluster gives this client none.
pub(super) async fn identify(client: ClusterClient) -> Result<Result<(i64, i16), String>, Problem> {
    let request = |mut connection: Connection| async move {
        match connection.version_of::<InitProducerIdRequest>() {
            Ok(_) => connection.call(&InitProducerIdRequest(None)).await.map(Some),
            Err(_) => Ok(None),
        }
    };
    let asked = client.ask_any(client.candidates(), request).await;
    let (mut broker, mut response) = asked.map_err(|why| Problem::Unreached { why: why.into() })?;
    // a broker that has dropped two connections can look as if it were old
    let others = Vec::from_iter(client.candidates().into_iter().filter(|it| !it.is_at(&broker)));
    if response.is_none()
        && let Ok(Ok(second)) = timeout(SECOND_OPINION, client.ask_any(others, request)).await
    {
        (broker, response) = second;
    }
    let Some(response) = response else { return Ok(Err("the broker is older than Kafka 0.11".to_owned())) };
    match (response.error, Problem::refused(&broker.address().to_string(), response.error)) {
        (ErrorCode::None, _) => Ok(Ok((response.producer_id, response.epoch))),
        (error, Problem::NotAuthorized { .. }) => Ok(Err(format!(
            "{error}; grant IdempotentWrite on the cluster, or from Kafka 2.8 Write on a topic"
        ))),
        (error, problem) if problem.is_lasting() || error == ErrorCode::UnsupportedVersion => {
            Ok(Err(problem.to_string()))
        }
        // a broker that is loading its ids will have them first
        (ErrorCode::CoordinatorLoadInProgress, problem) => Err(problem),
        (_, problem) => {
            client.rotate();
            Err(problem)
        }
    }
}

/// A request whose outcomes are not reported yet.
struct Unanswered {
    /// `None` if no batch could be sent.
    id: Option<i32>,
    /// The size of each batch, or why it was left out.
    batches: Vec<(TopicPartition, Result<usize, Problem>)>,
    /// Counts the time until the response.
    _request: Stay,
}

/// The requests for one broker.
pub(super) struct Link<F> {
    requests: UnboundedReceiver<Vec<Sending>>,
    unanswered: VecDeque<Unanswered>,
    transactional_id: Option<Arc<str>>,
    answered: F,
}

impl<F: Fn(Vec<Outcome>, Duration)> Link<F> {
    /// `answered` gets the outcomes of each request, in order, with the time for which the connection is muted.
    pub(super) fn new(
        requests: UnboundedReceiver<Vec<Sending>>,
        transactional_id: Option<Arc<str>>,
        answered: F,
    ) -> Self {
        Self { requests, unanswered: VecDeque::new(), transactional_id, answered }
    }

    /// Sends the requests on one connection until none is left. If the connection fails, they all do.
    pub(super) async fn run(mut self, client: ClusterClient, broker: BrokerAddress) {
        let failure = match client.connect(&broker).await {
            // not `NoAnswer`: nothing was sent, so nothing can have been stored
            Err(error) => Outcome::Failed(Problem::NoLeader { why: error.to_string() }),
            Ok(mut connection) => {
                let Err(error) = self.exchange(&mut connection).await else { return };
                let outcome = if connection.was_stale(&error) { Outcome::Stale } else { Outcome::Failed };
                connection.abort_all();
                outcome(Problem::NoAnswer { why: error.to_string() })
            }
        };
        let unsent = std::iter::from_fn(|| self.requests.try_recv().ok().map(|it| it.len()));
        for batches in self.unanswered.iter().map(|it| it.batches.len()).chain(unsent) {
            (self.answered)(vec![failure.clone(); batches], Duration::ZERO);
        }
    }

    async fn exchange(&mut self, connection: &mut Connection) -> Result<(), ConnectionError> {
        let (version, mut head) = (connection.version_of::<ProduceRequest>()?, BytesMut::new());
        loop {
            let batches = match self.unanswered.front().map(|it| it.id) {
                None => match self.requests.try_recv() {
                    Ok(batches) => batches,
                    Err(_) => return Ok(()),
                },
                Some(None) => {
                    self.answer(None, connection);
                    continue;
                }
                Some(Some(id)) => tokio::select! {
                    biased;
                    begun = connection.response_begun(&mut head) => {
                        begun?;
                        let response = connection.receive_produce(&mut head, version, id).await?;
                        self.answer(Some(response), connection);
                        continue;
                    }
                    Some(batches) = self.requests.recv(), if connection.can_pipeline() => batches,
                },
            };
            self.send(connection, version, &batches).await?;
        }
    }

    async fn send(
        &mut self,
        connection: &mut Connection,
        version: i16,
        batches: &[Sending],
    ) -> Result<(), ConnectionError> {
        let id = self.transactional_id.as_deref();
        let sets =
            tasks::join_all(batches.iter().map(|it| encode(it, version, id.is_some(), connection.address())))
                .await;
        let parts = batches
            .iter()
            .zip(&sets)
            .map(|(it, set)| (&it.partition, set.as_ref().map(|set| set.parts(&it.batch))));
        let sent: Vec<_> = parts.clone().filter_map(|(key, parts)| Some((key, parts.ok()?))).collect();
        let id = if magic_of(version) < 2 && batches.iter().any(|it| it.has_sequences) {
            // Lost connections have misled the negotiation. This
            // error ends the connection; writing without the sequences could duplicate a batch.
            connection.version_of::<InitProducerIdRequest>().map(|_| None)
        } else if sent.is_empty() {
            Ok(None)
        } else {
            connection.send_produce(version, id, &sent).await.map(Some)
        };
        let size = |[head, body]: [&[u8]; 2]| head.len() + body.len();
        let batches =
            parts.map(|(key, parts)| (key.clone(), parts.map(size).map_err(Problem::clone))).collect();
        self.unanswered.push_back(Unanswered {
            id: *id.as_ref().unwrap_or(&None),
            batches,
            _request: ActorMeter::current().begin_request(),
        });
        id.map(drop)
    }

    fn answer(&mut self, response: Option<ProduceResponse>, connection: &Connection) {
        use ErrorCode::*;
        let broker = connection.address();
        let topics = response.iter().flat_map(|it| &it.topics);
        let results = topics.flat_map(|topic| {
            topic.partitions.iter().map(move |it| ((&*topic.topic, it.partition), (topic, it)))
        });
        let results: OrderedMap<_, _> = results.collect_tree();
        let outcome = |(key, bytes): (TopicPartition, Result<usize, Problem>)| {
            let omitted = || Problem::NoAnswer { why: format!("{broker} omitted {key} from its response") };
            let (bytes, (topic, result)) =
                (bytes?, *results.get(&(&*key.topic, key.partition)).ok_or_else(omitted)?);
            let message = topic.messages.iter().find(|(partition, _)| *partition == key.partition);
            let message = message.map(|(_, message)| &**message);
            match result.error {
                None | DuplicateSequenceNumber => Ok(result.base_offset),
                error @ (MessageTooLarge | RecordListTooLarge) => Err(Problem::TooLarge { bytes, error }),
                // brokers before 2.4 report an invalid record as corrupt
                error @ (InvalidRecord | InvalidTimestamp | CorruptMessage) => {
                    let usual =
                        "check the record's timestamp, and that it has a key if the topic is compacted";
                    let why = message.unwrap_or(usual).to_owned();
                    Err(Problem::Rejected { broker: broker.to_owned(), error, why })
                }
                // Kafka gives a failed verification this code, because old clients retry it
                NotEnoughReplicas if message.is_some_and(|it| it.contains("transaction")) => {
                    Err(Problem::unverified(broker, message.unwrap_or_default()))
                }
                error => {
                    tracing::debug!(broker, partition = %key, %error, explanation = message, "a batch was refused");
                    Err(Problem::refused(broker, error))
                }
            }
        };
        let batches = self.unanswered.pop_front().into_iter().flat_map(|it| it.batches);
        let outcomes = batches.map(|it| match outcome(it) {
            Ok(offset) => Outcome::Stored(offset),
            Err(problem @ Problem::Unverified { .. }) => Outcome::Stale(problem),
            Err(problem) => Outcome::Failed(problem),
        });
        (self.answered)(outcomes.collect(), connection.deaf_for());
    }
}

/// Compression runs on tokio's blocking pool, because the writer shares its thread with the fetchers.
async fn encode(
    sending: &Sending,
    version: i16,
    in_transaction: bool,
    broker: &str,
) -> Result<RecordSet, Problem> {
    let (batch, codec, sequence) = (Arc::clone(&sending.batch), sending.codec, sending.sequence);
    let error = ErrorCode::UnsupportedForMessageFormat;
    if sending.is_legacy && batch.has_headers() {
        let why = "headers need brokers and a message.format.version of 0.11 or later".to_owned();
        return Err(Problem::Rejected { broker: broker.to_owned(), error, why });
    }
    let set = if codec != Compression::None && batch.bytes() >= SMALL {
        tokio::task::spawn_blocking(move || batch.encode(version, codec, sequence, in_transaction))
            .await
            .or(Err(Problem::NotRunning))?
    } else {
        batch.encode(version, codec, sequence, in_transaction)
    };
    set.ok_or_else(|| Problem::refused(broker, error))
}
