//! Requests that follow unanswered ones. A broker executes a connection's requests one at a time, and
//! responds in order.

use bytes::BytesMut;
use kafka_troupe_proto::kafka::frame::{Request, Response};

use super::{BrokerConnection, ConnectionError, Exchange, MAX_RESPONSE_BYTES};

/// What is needed to read the response to a request.
#[derive(Clone, Copy)]
pub(crate) struct SentRequest {
    pub(crate) version: i16,
    pub(crate) correlation_id: i32,
}

impl BrokerConnection {
    /// Whether a request can follow the unanswered ones now. A new login must wait for their responses.
    pub(crate) fn can_pipeline(&self) -> bool {
        #[cfg(feature = "sasl")]
        if self.session.as_ref().is_some_and(|session| session.is_due()) {
            return false;
        }
        self.deaf_for().is_zero()
    }

    /// Sends a request in the highest common version, and leaves its response to [`Self::receive`].
    pub(crate) async fn begin_call<R: Request>(
        &mut self,
        request: &R,
    ) -> Result<SentRequest, ConnectionError> {
        let version = self.version_of::<R>()?;

        let is_idle = self.exchange == Exchange::Complete;
        self.exchange = Exchange::Pending;
        let sent = if is_idle {
            self.send(request, version).await
        } else {
            self.write_request(request, version).await
        };

        match sent {
            Ok(correlation_id) => Ok(SentRequest { version, correlation_id }),
            Err(problem) => self.record_outcome(Err(problem)),
        }
    }

    /// Waits for the next response to begin. Cancel safe: another call with the same `head` resumes the read.
    pub(crate) async fn response_begun(&mut self, head: &mut BytesMut) -> Result<(), ConnectionError> {
        match self.fill_head(head, MAX_RESPONSE_BYTES).await {
            Ok(()) => Ok(()),
            Err(problem) => self.record_outcome(Err(problem)),
        }
    }

    /// Reads the response to `request`, which must be the earliest unanswered one.
    pub(crate) async fn receive<R: Response>(
        &mut self,
        head: &mut BytesMut,
        request: SentRequest,
    ) -> Result<R, ConnectionError> {
        let read = async {
            let size = self.complete_head(head, request.correlation_id, MAX_RESPONSE_BYTES).await?;
            self.read_response(request.version, size).await
        };
        let outcome = read.await;

        let has_later_requests = request.correlation_id.wrapping_add(1) != self.next_correlation_id;
        match outcome {
            // The exchange stays pending until the last response has been read.
            Ok(response) if has_later_requests => Ok(response),
            outcome => self.record_outcome(outcome),
        }
    }
}
