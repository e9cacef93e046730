//! Produce requests, of which several may be in flight. Their records are sent without a copy.

use std::io::{ErrorKind, IoSlice};

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::frame::{ApiKey, RequestHeader};
use kafka_troupe_proto::kafka::produce::frame_around;
use tokio::io::AsyncWriteExt;

use super::{BrokerConnection, ConnectionError, ConnectionProblem, Exchange, within};

impl BrokerConnection {
    /// Sends the record sets, which are sorted by topic, with `acks=all`. Returns the correlation id.
    ///
    /// Each record set is given as two slices, which are sent one after the other.
    pub(crate) async fn send_produce(
        &mut self,
        version: i16,
        transactional_id: Option<&str>,
        sets: &[(&TopicPartition, [&[u8]; 2])],
    ) -> Result<i32, ConnectionError> {
        let sent = self.write_produce(version, transactional_id, sets).await;
        match sent {
            Ok(correlation_id) => Ok(correlation_id),
            Err(problem) => self.record_outcome(Err(problem)),
        }
    }

    async fn write_produce(
        &mut self,
        version: i16,
        transactional_id: Option<&str>,
        sets: &[(&TopicPartition, [&[u8]; 2])],
    ) -> Result<i32, ConnectionProblem> {
        let is_idle = self.exchange == Exchange::Complete;
        self.exchange = Exchange::Pending;
        if is_idle {
            self.prepare_request().await?;
        }

        let correlation_id = self.take_correlation_id();
        let header = RequestHeader {
            api: ApiKey::Produce,
            version,
            correlation_id,
            client_id: &self.options.client_id,
        };
        let limit = self.options.socket_timeout;
        // The broker's wait for replicas must end before the socket timeout.
        let timeout_ms = i32::try_from((limit / 4 * 3).as_millis()).unwrap_or(i32::MAX);
        let sizes: Vec<_> = sets.iter().map(|(key, [head, body])| (*key, head.len() + body.len())).collect();
        // For each record set, this has the bytes of the request that precede it.
        let frame = frame_around(header, transactional_id, timeout_ms, &sizes)?;

        let parts = frame.iter().zip(sets).flat_map(|(before, (_, [head, body]))| [&before[..], head, body]);
        let mut parts: Vec<_> = parts.map(IoSlice::new).collect();

        let mut rest = &mut parts[..];
        while !rest.is_empty() {
            match within(limit, "to send a request", self.stream.write_vectored(rest)).await? {
                0 => return Err(ConnectionProblem::Io(ErrorKind::WriteZero.into())),
                written => IoSlice::advance_slices(&mut rest, written),
            }
        }

        within(limit, "to send a request", self.stream.flush()).await?;
        Ok(correlation_id)
    }
}
