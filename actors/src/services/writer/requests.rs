//! The writer's requests: leaders, a topic's settings, a producer id, and the Produce requests to one broker.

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
use crate::clients::broker_connection::{ConnectionError, SentRequest};
use crate::clients::brokers::topic_settings::Keeping;
use crate::clients::brokers::{self, BrokerAddress, ClusterClient, Connection};
use crate::data::traces::{self, FOLLOWS_CONVENTIONS};

/// A smaller batch is compressed in place, which takes less time than waking another thread.
const MIN_OFFLOADED_BYTES: usize = 1024;
/// How long other brokers may take to give the producer id that an old one cannot.
const SECOND_BROKER_WAIT: Duration = Duration::from_secs(2);

/// The leaders of a topic's partitions, from the result of a lookup.
pub(super) fn leaders_of(topic: &Arc<str>, found: &Result<Arc<brokers::Leaders>, String>) -> Leaders {
    let found = found.as_ref().map_err(|why| Problem::Unreached { why: why.clone() })?;
    let broker = format!("broker {} at {}", found.source.id, found.source.address());

    let leader_of = |number| {
        let partition = TopicPartition::new(Arc::clone(topic), number as i32);
        found
            .broker_of(&partition)
            .map(|(leader, _)| leader.broker)
            .map_err(|why| format!("{partition}: {why}"))
    };

    match (found.refusal(topic), found.partitions_of(topic)) {
        (Some(ErrorCode::UnknownTopicOrPartition), _) | (None, 0) => Err(Problem::UnknownTopic { broker }),
        (Some(error), 0) => Err(Problem::refused(&broker, error)),
        (_, count) => Ok((0..count).map(leader_of).collect()),
    }
}

/// Fails if a dead-letter or retry topic could delete a letter before it is used.
pub(super) async fn check_keeping(
    client: &ClusterClient,
    topic: &str,
    delay: Option<Duration>,
) -> Result<(), Problem> {
    match client.keeping(topic, delay).await {
        Ok(Keeping::Safe | Keeping::Unknown) => Ok(()),
        Ok(Keeping::Unsafe { why }) => Err(Problem::UnsafeTopic { why }),
        Err(why) => Err(Problem::Unreached { why: why.into() }),
    }
}

/// The cluster's final answer to a request for a producer id.
pub(super) enum ProducerIdAnswer {
    Granted {
        id: i64,
        epoch: i16,
    },
    /// The cluster gives this client no id, so it has to write without idempotence.
    Refused {
        why: String,
    },
}

/// Requests a producer id and its epoch. After an error, the request should be repeated.
pub(super) async fn identify(client: ClusterClient) -> Result<ProducerIdAnswer, Problem> {
    // Yields `None` if the broker does not know the request.
    let request = |mut connection: Connection| async move {
        let no_transactional_id = None;
        match connection.version_of::<InitProducerIdRequest>() {
            Ok(_) => connection.call(&InitProducerIdRequest(no_transactional_id)).await.map(Some),
            Err(_) => Ok(None),
        }
    };
    let asked = client.ask_any(client.candidates(), request).await;
    let (mut broker, mut response) = asked.map_err(|why| Problem::Unreached { why: why.into() })?;

    // A broker that has dropped two connections can look as if it were old, so the others are asked too.
    let others = Vec::from_iter(client.candidates().into_iter().filter(|other| !other.is_at(&broker)));
    if response.is_none()
        && let Ok(Ok((other_broker, other_response))) =
            timeout(SECOND_BROKER_WAIT, client.ask_any(others, request)).await
    {
        broker = other_broker;
        response = other_response;
    }
    let Some(response) = response else {
        return Ok(ProducerIdAnswer::Refused { why: "the broker is older than Kafka 0.11".to_owned() });
    };

    let error = response.error;
    if error == ErrorCode::None {
        return Ok(ProducerIdAnswer::Granted { id: response.producer_id, epoch: response.epoch });
    }

    let problem = Problem::refused(&broker.address().to_string(), error);
    if matches!(problem, Problem::NotAuthorized { .. }) {
        let why =
            format!("{error}; grant IdempotentWrite on the cluster, or from Kafka 2.8 Write on a topic");
        return Ok(ProducerIdAnswer::Refused { why });
    }
    if problem.is_lasting() || error == ErrorCode::UnsupportedVersion {
        return Ok(ProducerIdAnswer::Refused { why: problem.to_string() });
    }

    // A broker that is loading its ids will have them sooner than another one, so it is asked again.
    if error != ErrorCode::CoordinatorLoadInProgress {
        client.rotate();
    }
    Err(problem)
}

/// A request whose outcomes are not reported yet.
struct UnansweredRequest {
    /// The request's correlation id; `None` if no batch could be sent.
    id: Option<i32>,
    batches: Vec<RequestedBatch>,
    /// Counts the time until the response in the actor's meter.
    _request: Stay,
}

/// A batch of an [`UnansweredRequest`].
struct RequestedBatch {
    partition: TopicPartition,
    /// The size of the encoded batch, or why it was left out of the request.
    bytes: Result<usize, Problem>,
}

/// Sends the Produce requests for one broker on one connection, and reports their outcomes in order.
pub(super) struct ProduceConnection<F> {
    requests: UnboundedReceiver<Vec<Sending>>,
    unanswered: VecDeque<UnansweredRequest>,
    transactional_id: Option<Arc<str>>,
    answered: F,
}

impl<F: Fn(Vec<Outcome>, Duration)> ProduceConnection<F> {
    /// `answered` gets the outcomes of each request, in order, with the time for which the connection is
    /// muted.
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
            // This is not `NoAnswer`, because nothing was sent, so nothing can have been stored.
            Err(error) => Outcome::Failed(Problem::NoLeader { why: error.to_string() }),
            Ok(mut connection) => {
                let Err(error) = self.exchange(&mut connection).await else { return };
                let was_stale = connection.was_stale(&error);
                connection.abort_all();

                let problem = Problem::NoAnswer { why: error.to_string() };
                if was_stale { Outcome::Stale(problem) } else { Outcome::Failed(problem) }
            }
        };

        let fail = |batches: usize| (self.answered)(vec![failure.clone(); batches], Duration::ZERO);
        for request in &self.unanswered {
            fail(request.batches.len());
        }
        while let Ok(unsent) = self.requests.try_recv() {
            fail(unsent.len());
        }
    }

    /// Sends requests and reads responses, until none of either is left.
    async fn exchange(&mut self, connection: &mut Connection) -> Result<(), ConnectionError> {
        let version = connection.version_of::<ProduceRequest>()?;
        let mut head = BytesMut::new();

        loop {
            let batches = match self.unanswered.front() {
                None => match self.requests.try_recv() {
                    Ok(batches) => batches,
                    Err(_) => return Ok(()),
                },
                // Nothing of this request was sent, but its outcomes had to wait for those of the earlier
                // ones.
                Some(UnansweredRequest { id: None, .. }) => {
                    self.report_outcomes(None, connection);
                    continue;
                }
                Some(&UnansweredRequest { id: Some(id), .. }) => tokio::select! {
                    biased;
                    begun = connection.response_begun(&mut head) => {
                        begun?;
                        let request = SentRequest { version, correlation_id: id };
                        let response = connection.receive(&mut head, request).await?;
                        self.report_outcomes(Some(response), connection);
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
        let transactional_id = self.transactional_id.as_deref();
        let in_transaction = transactional_id.is_some();
        let encodings =
            batches.iter().map(|sending| encode(sending, version, in_transaction, connection.address()));
        let sets = tasks::join_all(encodings).await;

        let encoded = batches.iter().zip(&sets).map(|(sending, set)| {
            let parts = set.as_ref().map(|set| set.parts(&sending.batch));
            (&sending.partition, parts)
        });
        let to_send: Vec<_> =
            encoded.clone().filter_map(|(partition, parts)| Some((partition, parts.ok()?))).collect();

        let sent = if magic_of(version) < 2 && batches.iter().any(|sending| sending.has_sequences) {
            // This version has no sequences, but the partition has stored batches with them. So the broker
            // only looks old, because lost connections have misled the negotiation of versions. Writing
            // without the sequences could duplicate a batch. Asking for a request that old brokers lack
            // yields an error, which ends the connection.
            connection.version_of::<InitProducerIdRequest>().map(|_| None)
        } else if to_send.is_empty() {
            Ok(None)
        } else {
            connection.send_produce(version, transactional_id, &to_send).await.map(Some)
        };

        // The request is recorded even if it has failed, because the writer expects outcomes for each one.
        let requested = encoded.map(|(partition, parts)| RequestedBatch {
            partition: partition.clone(),
            bytes: parts.map(|[head, body]| head.len() + body.len()).map_err(Problem::clone),
        });
        self.unanswered.push_back(UnansweredRequest {
            id: sent.as_ref().ok().copied().flatten(),
            batches: requested.collect(),
            _request: ActorMeter::current().begin_request(),
        });

        sent.map(drop)
    }

    /// Reports the outcomes of the earliest unanswered request. It has no `response` if none of its batches
    /// was sent.
    fn report_outcomes(&mut self, response: Option<ProduceResponse>, connection: &Connection) {
        let broker = connection.address();

        let topics = response.iter().flat_map(|response| &response.topics);
        let results = topics.flat_map(|topic| {
            topic.partitions.iter().map(move |result| ((&*topic.topic, result.partition), (topic, result)))
        });
        let results: OrderedMap<_, _> = results.collect_tree();

        let offset_of = |RequestedBatch { partition, bytes }| {
            let bytes = bytes?;
            let Some(&(topic, result)) = results.get(&(&*partition.topic, partition.partition)) else {
                return Err(Problem::NoAnswer {
                    why: format!("{broker} omitted {partition} from its response"),
                });
            };

            let message = topic.messages.iter().find(|(number, _)| *number == partition.partition);
            let message = message.map(|(_, message)| &**message);
            match result.error {
                // A duplicate was stored by an earlier attempt.
                ErrorCode::None | ErrorCode::DuplicateSequenceNumber => Ok(result.base_offset),
                error => Err(problem_of_batch(broker, &partition, bytes, error, message)),
            }
        };

        let batches = self.unanswered.pop_front().into_iter().flat_map(|request| request.batches);
        let outcomes = batches.map(|batch| match offset_of(batch) {
            Ok(offset) => Outcome::Stored(offset),
            Err(problem @ Problem::Unverified { .. }) => Outcome::Stale(problem),
            Err(problem) => Outcome::Failed(problem),
        });
        let outcomes = outcomes.collect();
        let throttle = connection.deaf_for();
        (self.answered)(outcomes, throttle);
    }
}

/// Interprets the error with which a broker has answered a batch of `bytes`. `message` is the broker's
/// explanation.
fn problem_of_batch(
    broker: &str,
    partition: &TopicPartition,
    bytes: usize,
    error: ErrorCode,
    message: Option<&str>,
) -> Problem {
    match error {
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => Problem::TooLarge { bytes, error },
        // Brokers before 2.4 report an invalid record as corrupt.
        ErrorCode::InvalidRecord | ErrorCode::InvalidTimestamp | ErrorCode::CorruptMessage => {
            let usual_causes =
                "check the record's timestamp, and that it has a key if the topic is compacted";
            let why = message.unwrap_or(usual_causes).to_owned();
            Problem::Rejected { broker: broker.to_owned(), error, why }
        }
        // Kafka gives a failed verification this code, because old clients retry it.
        ErrorCode::NotEnoughReplicas if message.is_some_and(|message| message.contains("transaction")) => {
            Problem::unverified(broker, message.unwrap_or_default())
        }
        _ => {
            tracing::debug!(broker, %partition, %error, explanation = message, "a batch was refused");
            Problem::refused(broker, error)
        }
    }
}

/// Encodes a batch for a Produce request of `version`.
///
/// Compression runs on tokio's blocking pool, because the writer shares its thread with the fetchers.
async fn encode(
    sending: &Sending,
    version: i16,
    in_transaction: bool,
    broker: &str,
) -> Result<RecordSet, Problem> {
    let &Sending { codec, sequence, .. } = sending;
    let error = ErrorCode::UnsupportedForMessageFormat;

    // Troupe adds the headers of the application's propagator by itself, so they must not fail a record in an
    // old format.
    let is_old_request = magic_of(version) < 2;
    let without_context = if FOLLOWS_CONVENTIONS && (sending.is_legacy || is_old_request) {
        Arc::new(sending.batch.omitting_headers(&traces::header_names()))
    } else {
        Arc::clone(&sending.batch)
    };

    if sending.is_legacy && without_context.has_headers() {
        let why = "headers need brokers and a message.format.version of 0.11 or later".to_owned();
        return Err(Problem::Rejected { broker: broker.to_owned(), error, why });
    }

    // A newer request sends the bytes of the original batch, whose headers the broker drops.
    let batch = if is_old_request { without_context } else { Arc::clone(&sending.batch) };

    let set = if codec != Compression::None && batch.bytes() >= MIN_OFFLOADED_BYTES {
        let task =
            tokio::task::spawn_blocking(move || batch.encode(version, codec, sequence, in_transaction));
        task.await.map_err(|_| Problem::NotRunning)?
    } else {
        batch.encode(version, codec, sequence, in_transaction)
    };
    set.ok_or_else(|| Problem::refused(broker, error))
}
