//! The requests to the transaction coordinator, and what each error leads to.

use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::kafka::error_code::{Disposition, ErrorCode};
use kafka_troupe_proto::kafka::find_coordinator::CoordinatorKey;
use kafka_troupe_proto::kafka::frame::{ApiKey, Request};
use kafka_troupe_proto::kafka::init_producer_id::InitProducerIdRequest;
use kafka_troupe_proto::kafka::transactions::{
    AddOffsetsToTxn, AddPartitionsToTxn, ByPartition, TxnOffsetCommit,
};
use kafka_troupe_proto::producer::transaction::{Setback, Step};
use kafka_troupe_proto::{OutputProblem, TopicPartition};
use tokio::time::error::Elapsed;
use tokio::time::{sleep, timeout};

use super::{MAX_BACKOFF, Transactor};
use crate::base::retry::backoff;
use crate::clients::broker_connection::ConnectionError;
use crate::clients::brokers::{Acl, BrokerAddress, Connection};

/// The first delay of a transaction that follows an abort.
const ABORT_BACKOFF: Duration = Duration::from_millis(20);

/// Why a step did not succeed.
pub(super) enum StepError {
    /// The step has to wait, which is normal: the coordinator is still ending the previous transaction, or a
    /// static member has not rejoined yet.
    Busy,
    /// A failure and its description. The machine decides between a retry and an abort.
    Setback(Setback, String),
    /// The member must stop.
    Fatal(String),
}

fn retriable(why: impl Into<String>) -> StepError {
    StepError::Setback(Setback::Retriable, why.into())
}

/// Whether an error of AddPartitionsToTxn concerns only its partition.
fn is_of_partition(error: ErrorCode) -> bool {
    use ErrorCode::*;
    matches!(error, None | UnknownTopicOrPartition | TopicAuthorizationFailed | OperationNotAttempted)
}

/// The error of AddPartitionsToTxn that concerns the whole request.
pub(super) fn error_of_request(response: &ByPartition<3>) -> ErrorCode {
    let partitions = response.0.topics.iter().flat_map(|topic| &topic.partitions);
    let mut errors = partitions.map(|(_, error)| *error);
    errors.find(|error| !is_of_partition(*error)).unwrap_or(ErrorCode::None)
}

/// Describes a request and its broker in messages.
fn place_of(api: ApiKey, broker: &BrokerAddress) -> String {
    format!("{api:?} at the transaction coordinator {}", broker.address())
}

/// A response without an error, and the connection that it came on.
pub(super) struct Answer<T> {
    pub(super) response: T,
    pub(super) connection: Connection,
}

impl Transactor {
    pub(super) async fn perform(&mut self, step: Step) -> Result<(), StepError> {
        match step {
            Step::Fence => self.fence().await,
            Step::Resolve => self.resolve().await,
            Step::AddPartitions => match self.early_request.take() {
                Some(request) => self.finish_early_request(request).await,
                None => self.add_partitions().await,
            },
            Step::AddGroup => {
                let request = AddOffsetsToTxn(&self.producer, &self.setup.group);
                self.ask(&request, |response| response.error).await.map(drop)
            }
            Step::SendOffsets => self.send_offsets().await,
            Step::End => self.end().await,
        }
    }

    /// Gets a new producer epoch, which ends the last transaction and fences its requests.
    async fn fence(&mut self) -> Result<(), StepError> {
        let is_first_fence = !self.setup.shared.acceptance.borrow().is_decided();
        if is_first_fence {
            self.check_broker_version().await?;
        } else if self.setup.is_static && self.member.membership.identity().is_none() {
            // The new epoch would abort a transaction of the process that has replaced this one.
            return Err(StepError::Busy);
        }

        let timeout_ms = i32::try_from(self.setup.timeout.as_millis()).unwrap_or(i32::MAX);
        let request = InitProducerIdRequest(Some((Arc::clone(&self.producer.transactional_id), timeout_ms)));
        let response = self.ask(&request, |response| response.error).await?;
        self.producer.id = response.producer_id;
        self.producer.epoch = response.epoch;

        if self.aborts > 0 {
            sleep(backoff(ABORT_BACKOFF, self.aborts, MAX_BACKOFF)).await;
        }
        Ok(())
    }

    /// Fails for good if the first broker that responds is too old for transactional commits with a
    /// generation.
    async fn check_broker_version(&self) -> Result<(), StepError> {
        let client = &self.setup.client;
        let check = |connection: Connection| async move {
            Ok(connection.version_of::<TxnOffsetCommit<'_>>().is_ok())
        };

        let (broker, is_recent) = client.ask_any(client.candidates(), check).await.map_err(retriable)?;
        if !is_recent {
            let why =
                format!("troupe.exactly.once needs Kafka 2.5 or later, and {} is older", broker.address());
            return Err(StepError::Fatal(why));
        }
        Ok(())
    }

    async fn add_partitions(&self) -> Result<(), StepError> {
        let wanted = self.with(|writer, _| writer.producer.wanted());
        let response = self.ask(&AddPartitionsToTxn(&self.producer, &wanted), error_of_request).await?;

        self.with(|writer, _| {
            for topic in response.0.topics {
                for (partition, error) in topic.partitions {
                    // Another partition's error has kept this one from being added, so it stays wanted.
                    if error == ErrorCode::OperationNotAttempted {
                        continue;
                    }

                    let partition = TopicPartition::new(Arc::clone(&topic.topic), partition);
                    let result = error
                        .ok()
                        .map_err(|error| OutputProblem::refused("the transaction coordinator", error));
                    writer.producer.added(partition, result);
                }
            }
        });
        Ok(())
    }

    /// How long finding the coordinator, connecting and a response may each take.
    pub(super) fn request_limit(&self) -> Duration {
        self.setup.timeout / 3
    }

    fn coordinator_key(&self) -> CoordinatorKey {
        CoordinatorKey::Transaction(Arc::clone(&self.producer.transactional_id))
    }

    /// Makes one attempt at a request.
    async fn ask<R: Request>(
        &self,
        request: &R,
        error_of: impl Fn(&R::Response) -> ErrorCode,
    ) -> Result<R::Response, StepError> {
        let mut connection = self.connect(R::API).await?;
        let received = timeout(self.request_limit(), connection.call(request)).await;

        let answer = self.check_response(R::API, connection, received, error_of)?;
        Ok(answer.response)
    }

    /// Connects to the transaction coordinator for a request of this `api`.
    pub(super) async fn connect(&self, api: ApiKey) -> Result<Connection, StepError> {
        let limit = self.request_limit();
        let broker = self.find_coordinator(&self.coordinator_key(), limit).await?;

        let why = match timeout(limit, self.setup.client.connect(&broker)).await {
            Ok(Ok(connection)) => return Ok(connection),
            Ok(Err(error)) => error.problem.to_string(),
            Err(_) => format!("not connected in {limit:?}"),
        };

        self.forget_coordinator(&broker);
        Err(retriable(format!("{}: {why}", place_of(api, &broker))))
    }

    /// Interprets what has become of a request that was sent. The broker may execute it even if no response
    /// arrives.
    pub(super) fn check_response<T>(
        &self,
        api: ApiKey,
        connection: Connection,
        received: Result<Result<T, ConnectionError>, Elapsed>,
        error_of: impl Fn(&T) -> ErrorCode,
    ) -> Result<Answer<T>, StepError> {
        let broker = connection.broker.clone();
        let place = place_of(api, &broker);
        let leave_broker = |why: String| {
            self.forget_coordinator(&broker);
            StepError::Setback(Setback::Silent, format!("{place}: {why}"))
        };

        let response = match received {
            Ok(Ok(response)) => response,
            Ok(Err(error)) => return Err(leave_broker(error.problem.to_string())),
            Err(_) => {
                connection.abort_all();
                return Err(leave_broker(format!("no response in {:?}", self.request_limit())));
            }
        };

        let error = error_of(&response);
        if error.disposition() == Disposition::Reconnect || error == ErrorCode::RequestTimedOut {
            self.forget_coordinator(&broker);
        }

        match error.ok() {
            Ok(()) => Ok(Answer { response, connection }),
            Err(error) => Err(self.classify(error, &place)),
        }
    }

    fn forget_coordinator(&self, broker: &BrokerAddress) {
        self.setup.client.cluster.forget_coordinator(&self.coordinator_key(), broker);
    }

    async fn find_coordinator(
        &self,
        key: &CoordinatorKey,
        limit: Duration,
    ) -> Result<BrokerAddress, StepError> {
        let errors = match timeout(limit, self.setup.client.coordinator(key)).await {
            Ok(Ok(broker)) => return Ok(broker),
            Ok(Err(errors)) => errors,
            Err(_) => return Err(retriable("no broker has named the transaction coordinator in time")),
        };

        match errors.refusal() {
            Some((address, error)) => {
                Err(self.classify(error, &format!("the coordinator lookup at {address}")))
            }
            None => Err(retriable(errors)),
        }
    }

    /// Decides what an error code means for the transaction. `place` describes the request and its broker.
    fn classify(&self, error: ErrorCode, place: &str) -> StepError {
        let id = &self.producer.transactional_id;
        let why = format!("{place} failed with {}", Acl::Read.explain(error, &self.setup.group));

        match error {
            ErrorCode::ConcurrentTransactions => StepError::Busy,
            ErrorCode::TransactionalIdAuthorizationFailed => StepError::Fatal(format!(
                "{why}; grant Write on the transactional id {id}, or on its prefix, to this client's \
                 principal"
            )),
            ErrorCode::InvalidTransactionTimeout
            | ErrorCode::InvalidRequest
            | ErrorCode::UnsupportedVersion => StepError::Fatal(why),
            ErrorCode::CoordinatorNotAvailable => retriable(format!(
                "{place} failed: no transaction coordinator is available; if this lasts, check that the \
                 cluster has enough brokers for the replicas of __transaction_state"
            )),
            _ if error.ends_transaction() || error.disposition() == Disposition::Fatal => {
                StepError::Setback(Setback::Abortable, why)
            }
            _ => retriable(why),
        }
    }
}
