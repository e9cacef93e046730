//! Reads the responses of a share session into one buffer, because fresh memory costs more than reading into
//! it.

use bytes::BytesMut;
use kafka_troupe_proto::kafka::frame::Response as _;
use kafka_troupe_proto::kafka::share_fetch::{ShareFetchRequest, ShareResponse};

use super::{BrokerConnection, ConnectionError, Exchange, FIRST_RESERVE, MAX_RESPONSE_BYTES};

impl BrokerConnection {
    /// Like [`Self::call`]. The response uses the memory of `buffer` if no earlier response still does.
    pub(crate) async fn share_fetch(
        &mut self,
        request: &ShareFetchRequest,
        buffer: &mut BytesMut,
    ) -> Result<ShareResponse, ConnectionError> {
        let version = self.version_of::<ShareFetchRequest>()?;
        let requested_bytes = request.max_bytes.unsigned_abs() as usize;

        self.exchange = Exchange::Pending;
        let answered = async {
            let id = self.send(request, version).await?;
            let size = self.read_head(id, MAX_RESPONSE_BYTES + requested_bytes).await?;

            if !buffer.try_reclaim(size) {
                // The next response may be a little larger, and the announced size may be wrong.
                *buffer = BytesMut::with_capacity((size + size / 4).min(requested_bytes + FIRST_RESERVE));
            }
            self.fill(buffer, size).await?;

            let response = ShareResponse::decode(version, buffer.split().freeze())?;
            self.throttled(response.throttle_ms);
            Ok(response)
        };
        let answered = answered.await;
        self.record_outcome(answered)
    }
}
