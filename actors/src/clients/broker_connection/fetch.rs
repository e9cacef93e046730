//! Decodes fetch responses as they arrive. Each record set is read from the socket into its own buffer, so a slow
//! partition does not keep the whole response in memory.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::fetch::{FetchDecoder, FetchHead, FetchPart, FetchRequest, FetchedPartition};

use super::{BrokerConnection, ConnectionError, ConnectionProblem, MAX_RESPONSE_BYTES};

/// Bytes read ahead for the small fields between record sets. Record bytes among them are copied to their buffer.
const READ_AHEAD: usize = 4 << 10;

/// A decoded fetch response.
#[derive(Debug)]
#[non_exhaustive]
pub struct FetchAnswer {
    /// The top-level fields of the response, such as its throttle time and error code.
    pub head: FetchHead,
    /// The partitions and their record sets, in response order.
    pub partitions: Vec<(TopicPartition, FetchedPartition)>,
}

impl BrokerConnection {
    /// Sends a fetch request, and reads each record set of the response into a separate buffer.
    ///
    /// # Errors
    /// Fails like [`call`](Self::call), or if the response is far larger than requested. Drop the connection then.
    pub async fn fetch(&mut self, request: &FetchRequest) -> Result<FetchAnswer, ConnectionError> {
        let version = self.version_of::<FetchRequest>()?;
        let answered = self.fetch_in(request, version).await;
        answered.map_err(|problem| self.error(problem))
    }

    async fn fetch_in(
        &mut self,
        request: &FetchRequest,
        version: i16,
    ) -> Result<FetchAnswer, ConnectionProblem> {
        let id = self.send(request, version).await?;
        let body = self.read_head(id, i32::MAX as usize).await?;
        if body > MAX_RESPONSE_BYTES {
            let limit = MAX_RESPONSE_BYTES.saturating_add(requested_bytes(request, version));
            if body > limit {
                return Err(ConnectionProblem::FetchTooLarge { size: body, limit });
            }
        }
        let mut reader = FetchReader {
            decoder: FetchDecoder::new(version, body)?,
            ahead: BytesMut::with_capacity(READ_AHEAD),
            connection: self,
        };
        let answer = reader.answer().await?;
        self.throttled(answer.head.throttle_ms);
        Ok(answer)
    }
}

/// The record bytes that a request allows. Version 3 adds a total limit, which the first batch may exceed.
fn requested_bytes(request: &FetchRequest, version: i16) -> usize {
    let sizes = request.topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.max_bytes);
    let bytes = match version {
        3.. => sizes.fold(request.max_bytes, i32::max),
        _ => sizes.fold(0, i32::saturating_add),
    };
    usize::try_from(bytes).unwrap_or(0)
}

/// Reads one fetch response incrementally.
struct FetchReader<'a> {
    decoder: FetchDecoder,
    /// Bytes that have been read but not yet decoded.
    ahead: BytesMut,
    connection: &'a mut BrokerConnection,
}

impl FetchReader<'_> {
    async fn answer(&mut self) -> Result<FetchAnswer, ConnectionProblem> {
        let (mut head, mut topic, mut partitions) = (None, Arc::<str>::from(""), Vec::new());
        loop {
            match self.part().await? {
                FetchPart::Head(fields) => head = Some(fields),
                FetchPart::Topic(name) => topic = name,
                FetchPart::Partition { mut partition, records_size } => {
                    partition.records = self.records(records_size).await?;
                    partitions
                        .push((TopicPartition::new(Arc::clone(&topic), partition.partition), partition));
                }
                // the end of the response; the decoder always yields the head first
                _ => {
                    return head
                        .map(|head| FetchAnswer { head, partitions })
                        .ok_or(ConnectionProblem::Closed);
                }
            }
        }
    }

    async fn part(&mut self) -> Result<FetchPart, ConnectionProblem> {
        loop {
            if let Some((part, taken)) = self.decoder.next(&self.ahead)? {
                let _ = self.ahead.split_to(taken);
                return Ok(part);
            }
            // never read past the end of the response
            let missing = self.decoder.left() - self.ahead.len();
            self.ahead.reserve(READ_AHEAD);
            self.connection.read_some(&mut self.ahead, missing.min(READ_AHEAD)).await?;
        }
    }

    async fn records(&mut self, size: usize) -> Result<Bytes, ConnectionProblem> {
        if size == 0 {
            return Ok(Bytes::new());
        }
        let mut buffer = self.connection.record_buffers.take(size, super::FIRST_RESERVE);
        let here = self.ahead.split_to(self.ahead.len().min(size));
        buffer.bytes.extend_from_slice(&here);
        self.connection.fill(&mut buffer.bytes, size).await?;
        Ok(self.connection.record_buffers.freeze(buffer))
    }
}
