//! Produce requests, of which several may be in flight. Their records are sent without a copy.

use std::io::{ErrorKind, IoSlice};

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::frame::{ApiKey, RequestHeader};
use kafka_troupe_proto::kafka::produce::frame_around;
use tokio::io::AsyncWriteExt;

use super::{BrokerConnection, ConnectionError, ConnectionProblem, Exchange, within};

impl BrokerConnection {
    /// Sends the record sets, which are sorted by topic, with `acks=all`. Returns the correlation id.
    pub(crate) async fn send_produce(
        &mut self,
        version: i16,
        transactional_id: Option<&str>,
        sets: &[(&TopicPartition, [&[u8]; 2])],
    ) -> Result<i32, ConnectionError> {
        let sent = self.write_produce(version, transactional_id, sets).await;
        sent.or_else(|problem| self.ended(Err(problem)))
    }

    async fn write_produce(
        &mut self,
        version: i16,
        transactional_id: Option<&str>,
        sets: &[(&TopicPartition, [&[u8]; 2])],
    ) -> Result<i32, ConnectionProblem> {
        if std::mem::replace(&mut self.exchange, Exchange::Pending) == Exchange::Complete {
            self.prepare_request().await?;
        }
        let (correlation_id, limit) = (self.next_correlation_id, self.options.socket_timeout);
        self.next_correlation_id = correlation_id.wrapping_add(1);
        let header = RequestHeader {
            api: ApiKey::Produce,
            version,
            correlation_id,
            client_id: &self.options.client_id,
        };
        // the broker's wait for replicas must end before the socket timeout
        let timeout_ms = i32::try_from((limit / 4 * 3).as_millis()).unwrap_or(i32::MAX);
        let sizes: Vec<_> = sets.iter().map(|(key, [head, body])| (*key, head.len() + body.len())).collect();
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
