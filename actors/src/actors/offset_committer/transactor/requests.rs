//! The requests to the transaction coordinator, and what each error leads to.

use std::sync::Arc;

use kafka_troupe_proto::kafka::error_code::{Disposition, ErrorCode};
use kafka_troupe_proto::kafka::find_coordinator::CoordinatorKey;
use kafka_troupe_proto::kafka::frame::Request;
use kafka_troupe_proto::kafka::init_producer_id::InitProducerIdRequest;
use kafka_troupe_proto::kafka::transactions::{
    AddOffsetsToTxn, AddPartitionsToTxn, ByPartition, EndTxn, TxnOffsetCommit,
};
use kafka_troupe_proto::producer::transaction::{Setback, Step};
use kafka_troupe_proto::{OutputProblem, TopicPartition};
use tokio::time::{sleep, timeout};

use super::{Transactor, backoff};
use crate::clients::brokers::{Acl, Connection};

/// Why a step did not succeed.
pub(super) enum Trouble {
    /// The coordinator is still ending the previous transaction, which is normal.
    Busy,
    Setback(Setback, String),
    /// The member must stop.
    Fatal(String),
}

fn retriable(why: impl Into<String>) -> Trouble {
    Trouble::Setback(Setback::Retriable, why.into())
}

/// Whether an error of AddPartitionsToTxn concerns only its partition.
fn is_of_partition(error: ErrorCode) -> bool {
    use ErrorCode::*;
    matches!(error, None | UnknownTopicOrPartition | TopicAuthorizationFailed | OperationNotAttempted)
}

impl Transactor {
    pub(super) async fn perform(&mut self, step: Step) -> Result<(), Trouble> {
        match step {
            Step::Fence => self.fence().await,
            Step::Resolve => self.resolve().await,
            Step::AddPartitions => self.add_partitions().await,
            Step::AddGroup => {
                self.ask(&AddOffsetsToTxn(&self.producer, &self.setup.group), |it| it.error).await.map(drop)
            }
            Step::SendOffsets => self.send_offsets().await,
            Step::End => self.ask(&EndTxn(&self.producer), |it| it.error).await.map(drop),
        }
    }

    async fn fence(&mut self) -> Result<(), Trouble> {
        let client = &self.setup.client;
        if self.setup.shared.verdict.borrow().is_none() {
            let is_recent =
                |it: Connection| async move { Ok(it.version_of::<TxnOffsetCommit<'_>>().is_ok()) };
            if let (broker, false) =
                client.ask_any(client.candidates(), is_recent).await.map_err(retriable)?
            {
                let why = format!(
                    "troupe.exactly.once needs Kafka 2.5 or later, and {} is older",
                    broker.address()
                );
                return Err(Trouble::Fatal(why));
            }
        } else if self.setup.is_static && self.member.membership.identity().is_none() {
            // the new epoch would abort a transaction of the process that has replaced this one
            return Err(Trouble::Busy);
        }
        let timeout_ms = i32::try_from(self.setup.timeout.as_millis()).unwrap_or(i32::MAX);
        let request = InitProducerIdRequest(Some((Arc::clone(&self.producer.transactional_id), timeout_ms)));
        let response = self.ask(&request, |it| it.error).await?;
        (self.producer.id, self.producer.epoch) = (response.producer_id, response.epoch);
        if self.aborts > 0 {
            sleep(backoff(10, self.aborts)).await;
        }
        Ok(())
    }

    async fn add_partitions(&self) -> Result<(), Trouble> {
        let wanted = self.with(|ledger, _| ledger.producer.wanted());
        let verdict = |response: &ByPartition<3>| {
            let mut errors = response.0.topics.iter().flat_map(|it| &it.partitions).map(|(_, error)| *error);
            errors.find(|error| !is_of_partition(*error)).unwrap_or(ErrorCode::None)
        };
        let response = self.ask(&AddPartitionsToTxn(&self.producer, &wanted), verdict).await?;
        self.with(|ledger, _| {
            for topic in response.0.topics {
                for (partition, error) in topic.partitions {
                    let result =
                        error.ok().map_err(|it| OutputProblem::refused("the transaction coordinator", it));
                    if error != ErrorCode::OperationNotAttempted {
                        ledger
                            .producer
                            .added(TopicPartition::new(Arc::clone(&topic.topic), partition), result);
                    }
                }
            }
        });
        Ok(())
    }

    /// Makes one attempt at a request. Connecting and the response may each take a third of the transaction timeout.
    async fn ask<R: Request>(
        &self,
        request: &R,
        error_of: impl Fn(&R::Response) -> ErrorCode,
    ) -> Result<R::Response, Trouble> {
        let (client, limit) = (&self.setup.client, self.setup.timeout / 3);
        let key = CoordinatorKey::Transaction(Arc::clone(&self.producer.transactional_id));
        let found = timeout(limit, client.coordinator(&key)).await;
        let broker =
            match found.map_err(|_| retriable("no broker has named the transaction coordinator in time"))? {
                Ok(broker) => broker,
                Err(errors) => {
                    return Err(match errors.refusal() {
                        Some((address, error)) => {
                            self.trouble(error, format!("the coordinator lookup at {address}"))
                        }
                        None => retriable(errors),
                    });
                }
            };
        let place = format!("{:?} at the transaction coordinator {}", R::API, broker.address());
        let leave = |setback, why: String| {
            client.cluster.forget_coordinator(&key, &broker);
            Trouble::Setback(setback, format!("{place}: {why}"))
        };
        let mut connection = match timeout(limit, client.connect(&broker)).await {
            Ok(connected) => {
                connected.map_err(|error| leave(Setback::Retriable, error.problem.to_string()))?
            }
            Err(_) => return Err(leave(Setback::Retriable, format!("not connected in {limit:?}"))),
        };
        let response = match timeout(limit, connection.call(request)).await {
            Ok(response) => response.map_err(|error| leave(Setback::Silent, error.problem.to_string()))?,
            Err(_) => {
                connection.abort_all();
                return Err(leave(Setback::Silent, format!("no response in {limit:?}")));
            }
        };
        let error = error_of(&response);
        if error.disposition() == Disposition::Reconnect || error == ErrorCode::RequestTimedOut {
            client.cluster.forget_coordinator(&key, &broker);
        }
        error.ok().map(|()| response).map_err(|error| self.trouble(error, place.clone()))
    }

    fn trouble(&self, error: ErrorCode, place: String) -> Trouble {
        let (id, group) = (&self.producer.transactional_id, &self.setup.group);
        let why = format!("{place} failed with {}", Acl::Read.explain(error, group));
        match error {
            ErrorCode::ConcurrentTransactions => Trouble::Busy,
            ErrorCode::TransactionalIdAuthorizationFailed => Trouble::Fatal(format!(
                "{why}; grant Write on the transactional id {id}, or on its prefix, to this client's principal"
            )),
            ErrorCode::InvalidTransactionTimeout
            | ErrorCode::InvalidRequest
            | ErrorCode::UnsupportedVersion => Trouble::Fatal(why),
            ErrorCode::CoordinatorNotAvailable => retriable(format!(
                "{place} failed: no transaction coordinator is available; if this lasts, check that the cluster has \
                 enough brokers for the replicas of __transaction_state"
            )),
            _ if error.ends_transaction() || error.disposition() == Disposition::Fatal => {
                Trouble::Setback(Setback::Abortable, why)
            }
            _ => retriable(why),
        }
    }
}
