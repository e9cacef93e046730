//! Encodes the producer's rounds for one broker, divides them among Produce requests, and interprets the
//! responses.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::kafka::init_producer_id::InitProducerIdRequest;
use kafka_troupe_proto::kafka::produce::{ProduceRequest, ProduceResponse, ProducedTopic, magic_of};
use kafka_troupe_proto::producer::{Outcome, RecordSet, RequestLimit, Sending};
use kafka_troupe_proto::{Compression, ErrorCode, OutputProblem as Problem, TopicPartition};
use tokio::sync::mpsc::UnboundedReceiver;

use crate::base::actor_meter::ActorMeter;
use crate::base::occupancy::Stay;
use crate::base::tasks;
use crate::clients::broker_connection::{ConnectionError, SentRequest};
use crate::clients::brokers::{BrokerAddress, ClusterClient, Connection};
use crate::data::traces::{self, FOLLOWS_CONVENTIONS};

/// A smaller batch is compressed in place, which takes less time than waking another thread.
const MIN_OFFLOADED_BYTES: usize = 1024;

/// A batch of a request that is not sent yet.
struct EncodedBatch {
    sending: Sending,
    /// An error leaves the batch out of the request.
    set: Result<RecordSet, Problem>,
}

impl EncodedBatch {
    fn parts(&self) -> Result<[&[u8]; 2], &Problem> {
        self.set.as_ref().map(|set| set.parts(&self.sending.batch))
    }

    fn bytes(&self) -> Result<usize, &Problem> {
        self.parts().map(|[head, body]| head.len() + body.len())
    }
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
    rounds: UnboundedReceiver<Vec<Sending>>,
    /// The remaining requests of the current round.
    unsent: VecDeque<Vec<EncodedBatch>>,
    unanswered: VecDeque<UnansweredRequest>,
    limit: RequestLimit,
    transactional_id: Option<Arc<str>>,
    answered: F,
}

impl<F: Fn(Vec<Outcome>, Duration)> ProduceConnection<F> {
    /// `answered` gets the outcomes of each request, in order, with the time for which the connection is
    /// muted.
    pub(super) fn new(
        rounds: UnboundedReceiver<Vec<Sending>>,
        limit: RequestLimit,
        transactional_id: Option<Arc<str>>,
        answered: F,
    ) -> Self {
        Self {
            rounds,
            unsent: VecDeque::new(),
            unanswered: VecDeque::new(),
            limit,
            transactional_id,
            answered,
        }
    }

    /// Sends the requests on one connection until none is left. If the connection fails, they all do.
    pub(super) async fn run(mut self, client: ClusterClient, broker: BrokerAddress) {
        let failure = match client.connect(&broker).await {
            // This is not `NoAnswer`, because nothing was sent, so nothing can have been stored.
            Err(error) => Outcome::Failed(Problem::NoLeader { why: error.to_string() }),
            Ok(mut connection) => {
                let Err(error) = self.exchange(&mut connection, &client.options.client_id).await else {
                    return;
                };
                let was_stale = connection.was_stale(&error);
                connection.abort_all();

                let problem = Problem::NoAnswer { why: self.explain(&error) };
                if was_stale { Outcome::Stale(problem) } else { Outcome::Failed(problem) }
            }
        };

        let fail = |batches: usize| (self.answered)(vec![failure.clone(); batches], Duration::ZERO);
        for request in &self.unanswered {
            fail(request.batches.len());
        }
        for request in &self.unsent {
            fail(request.len());
        }
        while let Ok(round) = self.rounds.try_recv() {
            fail(round.len());
        }
    }

    /// Why the connection has failed. A broker gives no reason when a request is too large for it.
    fn explain(&self, error: &ConnectionError) -> String {
        let batches = self.unanswered.iter().flat_map(|request| &request.batches);
        let largest = batches.filter_map(|batch| batch.bytes.as_ref().ok()).max();

        match largest {
            Some(&bytes) if error.problem.is_hang_up() && RequestLimit::DEFAULT.is_exceeded_by(bytes) => {
                format!(
                    "{error}; a record of {bytes} bytes may exceed the broker's socket.request.max.bytes; \
                     raise that, or set troupe.output.record.max.bytes=1000000 to fail such a record alone, \
                     unless it is a dead letter"
                )
            }
            _ => error.to_string(),
        }
    }

    /// Sends requests and reads responses, until none of either is left.
    async fn exchange(
        &mut self,
        connection: &mut Connection,
        client_id: &str,
    ) -> Result<(), ConnectionError> {
        let version = connection.version_of::<ProduceRequest>()?;
        let mut head = BytesMut::new();

        loop {
            let next_round = match self.unanswered.front() {
                None if !self.unsent.is_empty() => None,
                None => match self.rounds.try_recv() {
                    Ok(round) => Some(round),
                    Err(_) => return Ok(()),
                },
                // Nothing of this request was sent, but its outcomes had to wait for those of the earlier
                // ones.
                Some(UnansweredRequest { id: None, .. }) => {
                    self.report_outcomes(None, connection);
                    continue;
                }
                Some(&UnansweredRequest { id: Some(id), .. }) => {
                    let can_pipeline = connection.can_pipeline();
                    let continues_round = can_pipeline && self.may_continue_round();

                    tokio::select! {
                        biased;
                        begun = connection.response_begun(&mut head) => {
                            begun?;
                            let request = SentRequest { version, correlation_id: id };
                            let response = connection.receive(&mut head, request).await?;
                            self.report_outcomes(Some(response), connection);
                            continue;
                        }
                        () = std::future::ready(()), if continues_round => None,
                        Some(round) = self.rounds.recv(), if can_pipeline && self.unsent.is_empty() => {
                            Some(round)
                        }
                    }
                }
            };

            if let Some(round) = next_round {
                self.prepare(round, version, client_id, connection.address()).await;
            }
            if let Some(batches) = self.unsent.pop_front() {
                self.send(connection, version, &batches).await?;
            }
        }
    }

    /// Whether the round has a further request that need not wait for the earlier responses.
    ///
    /// A write fails if the broker closes the connection, or is muted for long. The responses that have
    /// arrived meanwhile are lost. If the retry overlapped in the same way, no batch might ever be confirmed.
    fn may_continue_round(&self) -> bool {
        self.unsent.front().is_some_and(|request| !request.iter().any(|batch| batch.sending.is_in_doubt))
    }

    /// Encodes all batches of a round at once, and queues its requests.
    async fn prepare(&mut self, round: Vec<Sending>, version: i16, client_id: &str, broker: &str) {
        let in_transaction = self.transactional_id.is_some();
        let encodings = round.iter().map(|sending| encode(sending, version, in_transaction, broker));
        let sets = tasks::join_all(encodings).await;
        let batches =
            Vec::from_iter(round.into_iter().zip(sets).map(|(sending, set)| EncodedBatch { sending, set }));

        let id_bytes = client_id.len() + self.transactional_id.as_deref().map_or(0, str::len);
        let sizes = batches.iter().map(|batch| (&batch.sending, batch.bytes().unwrap_or(0)));
        let counts = self.limit.divide(sizes, id_bytes);

        let mut batches = batches.into_iter();
        for count in counts {
            self.unsent.push_back(batches.by_ref().take(count).collect());
        }
    }

    async fn send(
        &mut self,
        connection: &mut Connection,
        version: i16,
        batches: &[EncodedBatch],
    ) -> Result<(), ConnectionError> {
        let transactional_id = self.transactional_id.as_deref();
        let to_send = Vec::from_iter(
            batches.iter().filter_map(|batch| Some((&batch.sending.partition, batch.parts().ok()?))),
        );

        let sent = if magic_of(version) < 2 && batches.iter().any(|batch| batch.sending.has_sequences) {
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
        let requested = batches.iter().map(|batch| RequestedBatch {
            partition: batch.sending.partition.clone(),
            bytes: batch.bytes().map_err(Problem::clone),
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

        let outcome_of = |RequestedBatch { partition, bytes }| {
            let bytes = match bytes {
                Ok(bytes) => bytes,
                Err(problem) => return Outcome::Failed(problem),
            };
            let Some(&(topic, result)) = results.get(&(&*partition.topic, partition.partition)) else {
                let why = format!("{broker} omitted {partition} from its response");
                return Outcome::Failed(Problem::NoAnswer { why });
            };

            match result.error {
                // A duplicate was stored by an earlier attempt.
                ErrorCode::None | ErrorCode::DuplicateSequenceNumber => Outcome::Stored(result.base_offset),
                error => failure_in(topic, partition.partition, |message| {
                    problem_of_batch(broker, &partition, bytes, error, message)
                }),
            }
        };

        let batches = self.unanswered.pop_front().into_iter().flat_map(|request| request.batches);
        let outcomes = batches.map(outcome_of).collect();
        let throttle = connection.deaf_for();
        (self.answered)(outcomes, throttle);
    }
}

/// The outcome of a partition's batch that has failed. `problem_of` interprets its error, given the broker's
/// explanation.
fn failure_in(
    topic: &ProducedTopic,
    partition: i32,
    problem_of: impl Fn(Option<&str>) -> Problem,
) -> Outcome {
    let of_batch = topic.messages.iter().find(|(number, _)| *number == partition);
    let of_batch = of_batch.map(|(_, message)| &**message);

    match problem_of(of_batch) {
        problem @ Problem::Unverified { .. } => Outcome::Stale(problem),
        problem @ Problem::Rejected { .. } => {
            let errors = topic.record_errors.iter().filter(|error| error.partition == partition);
            let named = errors.filter_map(|error| {
                let index = usize::try_from(error.index).ok()?;
                Some((index, problem_of(error.message.as_deref().or(of_batch))))
            });
            Outcome::Rejected { problem, named: named.collect_tree() }
        }
        problem => Outcome::Failed(problem),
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
