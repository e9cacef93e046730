//! EndTxn, and the *early request* that follows it: the next transaction's AddPartitionsToTxn.
//!
//! No output can be sent from the last Produce of one transaction until the next one has its partitions. If
//! output is waiting, the busy partitions are therefore added before EndTxn has its response, which saves a
//! round trip.
//!
//! - Both requests use one connection, so the coordinator executes them in order. If EndTxn has succeeded,
//!   the early request belongs to the next transaction.
//! - Otherwise the early request counts as unanswered, and the next transaction gets a new epoch. It may have
//!   added partitions to the old transaction, which has them already. It may also have opened an empty
//!   transaction after a commit whose response was lost. A repeated EndTxn commits that one, and so still
//!   reports the right outcome.
//! - The coordinator refuses the early request while it writes the markers, so that is sent after a short
//!   [`Delay`].

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::frame::ApiKey;
use kafka_troupe_proto::kafka::transactions::{AddPartitionsToTxn, EndTxn, TxnResponse};
use kafka_troupe_proto::producer::transaction::{Setback, Step};
use tokio::time::{Instant, sleep, timeout};

use super::requests::error_of_request;
use super::{StepError, Transactor};
use crate::clients::broker_connection::{ConnectionError, SentRequest};
use crate::clients::brokers::Connection;

const MIN_DELAY: Duration = Duration::from_millis(2);
const MAX_DELAY: Duration = Duration::from_millis(100);

/// The time from EndTxn to the early request. It follows the time that the coordinator needs for its markers.
pub(super) struct Delay(Duration);

impl Default for Delay {
    fn default() -> Self {
        Self(MIN_DELAY)
    }
}

impl Delay {
    fn lengthen(&mut self) {
        self.0 = (self.0 * 2).min(MAX_DELAY);
    }

    fn shorten(&mut self) {
        self.0 = (self.0 - self.0 / 32).max(MIN_DELAY);
    }
}

/// An early request whose response is still to be read.
pub(super) struct EarlyRequest {
    connection: Connection,
    sent: SentRequest,
    /// The coordinator times the next transaction from no earlier than this.
    pub(super) since: Instant,
}

impl Transactor {
    /// Makes one attempt to commit the transaction. If that succeeds, it may leave an early request.
    pub(super) async fn end(&mut self) -> Result<(), StepError> {
        let mut connection = self.connect(ApiKey::EndTxn).await?;

        let since = Instant::now();
        let mut early = None;
        let received = timeout(self.request_limit(), self.send_end(&mut connection, &mut early)).await;
        let answer = self.check_response(ApiKey::EndTxn, connection, received, |response| response.error);

        let Some(sent) = early else {
            self.early_delay.shorten();
            return answer.map(drop);
        };

        match answer {
            Ok(answer) => {
                self.early_request = Some(EarlyRequest { connection: answer.connection, sent, since });
                Ok(())
            }
            Err(error) => {
                let _ = self.with(|_, open| open.machine.answered(Step::AddPartitions, Err(Setback::Silent)));
                Err(error)
            }
        }
    }

    /// Sends EndTxn, and returns its response. Sets `early` if it has also sent an early request.
    async fn send_end(
        &self,
        connection: &mut Connection,
        early: &mut Option<SentRequest>,
    ) -> Result<TxnResponse, ConnectionError> {
        let end = connection.begin_call(&EndTxn(&self.producer)).await?;
        let mut head = BytesMut::new();

        let partitions = self.with(|_, open| open.expected_partitions());
        if !partitions.is_empty() {
            tokio::select! {
                biased;
                begun = connection.response_begun(&mut head) => begun?,
                () = sleep(self.early_delay.0) => {
                    if connection.can_pipeline() {
                        let request = AddPartitionsToTxn(&self.producer, &partitions);
                        *early = Some(connection.begin_call(&request).await?);
                    }
                }
            }
        }

        connection.receive(&mut head, end).await
    }

    /// Reads the response to the early request.
    pub(super) async fn finish_early_request(&mut self, request: EarlyRequest) -> Result<(), StepError> {
        let EarlyRequest { mut connection, sent, .. } = request;
        let received = timeout(self.request_limit(), connection.receive(&mut BytesMut::new(), sent)).await;
        let answer = self.check_response(ApiKey::AddPartitionsToTxn, connection, received, error_of_request);

        if matches!(answer, Err(StepError::Busy)) {
            self.early_delay.lengthen();
        } else {
            self.early_delay.shorten();
        }
        let topics = answer?.response.0.topics;

        // A refused partition may get no further output. If it does, an ordinary request reports the error.
        self.with(|writer, _| {
            for topic in topics {
                for (partition, error) in topic.partitions {
                    if error == ErrorCode::None {
                        writer
                            .producer
                            .added(TopicPartition::new(Arc::clone(&topic.topic), partition), Ok(()));
                    }
                }
            }
        });
        Ok(())
    }
}
