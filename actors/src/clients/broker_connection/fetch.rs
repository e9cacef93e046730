//! Decodes fetch responses as they arrive. Each record set is read from the socket into its own buffer, so a
//! slow partition does not keep the whole response in memory. A fetcher reads a large response in parts, so
//! that it never holds all of it.
//!
//! | Term | Meaning |
//! |---|---|
//! | record set | The record batches of one partition in a response |
//! | chunk | A size in bytes, which the caller chooses. Only a single batch may exceed it |
//! | piece | A whole record set, or as many of its batches as fit in a chunk |
//! | part | The pieces that one call of `read_fetched` returns: about one chunk of records |
//! | head | Here, the top-level fields of the response's body ([`FetchHead`]) |

use std::cmp::Reverse;
use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::{OrderedMap, SharedSort};
use kafka_troupe_proto::kafka::compression::Decompressor;
use kafka_troupe_proto::kafka::fetch::{
    AbortedTransaction, FetchByIdRequest, FetchDecoder, FetchHead, FetchPart, FetchRequest, FetchedPartition,
    TopicIds,
};
use kafka_troupe_proto::kafka::records::{ControlType, DecodeOptions, RecordBatches, extent};

use super::{BrokerConnection, ConnectionError, ConnectionProblem, Exchange, MAX_RESPONSE_BYTES};
use crate::base::sync::lock;

/// Bytes read ahead for the small fields between record sets. Record bytes among them are copied to their
/// buffer.
const READ_AHEAD: usize = 4 << 10;

/// The most memory that is allocated for a record set before its bytes arrive: the default size of a chunk.
const FIRST_RECORDS_RESERVE: usize = 1 << 20;

/// A decoded fetch response.
#[derive(Debug)]
#[non_exhaustive]
pub struct FetchAnswer {
    /// The top-level fields of the response, such as its throttle time and error code.
    pub head: FetchHead,
    /// The partitions and their record sets, in response order.
    pub partitions: Vec<(TopicPartition, FetchedPartition)>,
}

/// Reads a fetch response in parts, after its head has arrived.
///
/// A record set that exceeds `chunk_bytes` is split between batches into *pieces*. Each piece looks like the
/// response for a partition, so the same partition may appear several times in a row.
pub(crate) struct FetchReader {
    pub(crate) head: FetchHead,
    input: Input,
    /// The topic whose partitions are being read.
    topic: Arc<str>,
    /// Larger record sets are split between two batches.
    chunk_bytes: usize,
    /// The rest of the record set, if the last piece did not reach its end.
    split: Option<Unread>,
    is_complete: bool,
}

/// The decoder of a response, with its input.
struct Input {
    decoder: FetchDecoder,
    /// Bytes that have been read but not yet decoded.
    ahead: BytesMut,
}

/// The rest of a record set.
struct Unread {
    /// Its `records` are the start of a batch that the previous piece could not hold. Its `aborted` are the
    /// aborted transactions that began before that batch, and whose markers are still to come.
    partition: FetchedPartition,
    /// The aborted transactions that no piece has reached yet, latest first.
    to_begin: Vec<AbortedTransaction>,
    /// The number of bytes of the record set after `partition.records`.
    left: usize,
}

impl Unread {
    /// A record set of which nothing has been read. If it will be split, its aborted transactions are set
    /// aside, so that each piece can take its own.
    fn new(mut partition: FetchedPartition, records_size: usize, chunk_bytes: usize) -> Self {
        let mut to_begin = Vec::new();
        if records_size > chunk_bytes {
            to_begin = std::mem::take(&mut partition.aborted);
            to_begin.shared_sort_by_key(|aborted| Reverse(aborted.first_offset));
        }

        Self { partition, to_begin, left: records_size }
    }
}

/// Where a piece of a record set ends.
struct PieceEnd {
    bytes: usize,
    /// The offset after the piece, or `i64::MAX` if the piece takes all remaining aborted transactions.
    next_offset: i64,
}

impl BrokerConnection {
    /// Sends a fetch request, and reads each record set of the response into a separate buffer.
    ///
    /// # Errors
    /// Fails like [`call`](Self::call), or if the response is far larger than requested. Drop the connection
    /// then.
    pub async fn fetch(&mut self, request: &FetchRequest) -> Result<FetchAnswer, ConnectionError> {
        self.fetch_by_id(request, None).await
    }

    /// Like [`fetch`](Self::fetch), but sends topic ids instead of names, if the broker supports that and
    /// `ids` has all topics of the request.
    ///
    /// # Errors
    /// Fails like [`fetch`](Self::fetch).
    pub async fn fetch_by_id(
        &mut self,
        request: &FetchRequest,
        ids: Option<&Arc<TopicIds>>,
    ) -> Result<FetchAnswer, ConnectionError> {
        self.exchange = Exchange::Pending;
        let mut reader = self.begin_fetch(request, ids, usize::MAX).await?;
        let partitions = self.read_fetched(&mut reader).await?;

        self.record_outcome(Ok(FetchAnswer { partitions, head: reader.head }))
    }

    /// Sends a fetch request and waits for the head of the response. The rest must be read with
    /// [`read_fetched`](Self::read_fetched) before the next request. See [`fetch_by_id`](Self::fetch_by_id)
    /// for `ids`.
    pub(crate) async fn begin_fetch(
        &mut self,
        request: &FetchRequest,
        ids: Option<&Arc<TopicIds>>,
        chunk_bytes: usize,
    ) -> Result<FetchReader, ConnectionError> {
        let version = self.version_of::<FetchRequest>()?;
        let begun = self.fetch_head(request, version, ids).await;
        let (head, input) = begun.map_err(|problem| self.error(problem))?;

        Ok(FetchReader { head, input, topic: Arc::default(), chunk_bytes, split: None, is_complete: false })
    }

    /// Reads the next part of a response: about one chunk of records. A partition whose record set exceeds a
    /// chunk appears several times in a row.
    pub(crate) async fn read_fetched(
        &mut self,
        reader: &mut FetchReader,
    ) -> Result<Vec<(TopicPartition, FetchedPartition)>, ConnectionError> {
        let part = reader.read(self).await.map_err(|problem| self.error(problem))?;

        if reader.is_complete {
            self.throttled(reader.head.throttle_ms);
        }
        Ok(part)
    }

    /// Sends the request by topic id if it can, and otherwise by name in `version`.
    async fn fetch_head(
        &mut self,
        request: &FetchRequest,
        version: i16,
        ids: Option<&Arc<TopicIds>>,
    ) -> Result<(FetchHead, Input), ConnectionProblem> {
        let version_by_id = self.versions.choose_for::<FetchByIdRequest<'_>>();
        let by_id = ids.and_then(|ids| FetchByIdRequest::new(request, ids)).zip(version_by_id);
        let id = match by_id {
            Some((request, version)) => self.send(&request, version).await?,
            None => self.send(request, version).await?,
        };

        // One system call reads the whole of a small response.
        let mut ahead = BytesMut::with_capacity(READ_AHEAD);
        self.read_some(&mut ahead, READ_AHEAD).await?;
        let body_size = self.complete_head(&mut ahead, id, i32::MAX as usize).await?;

        if body_size > MAX_RESPONSE_BYTES {
            let limit = MAX_RESPONSE_BYTES.saturating_add(requested_bytes(request, version));
            if body_size > limit {
                return Err(ConnectionProblem::FetchTooLarge { size: body_size, limit });
            }
        }
        if ahead.len() > body_size {
            let why = "the broker sent more data than its response announced";
            return Err(std::io::Error::new(std::io::ErrorKind::InvalidData, why).into());
        }

        let decoder = match ids {
            Some(ids) if by_id.is_some() => FetchDecoder::by_id(Arc::clone(ids), body_size),
            _ => FetchDecoder::new(version, body_size)?,
        };
        let mut input = Input { decoder, ahead };
        match input.decode_next(self).await? {
            FetchPart::Head(head) => Ok((head, input)),
            _ => unreachable!("the decoder yields the head first"),
        }
    }
}

/// The record bytes that a request allows. Before version 3, that is the sum of the partitions' limits. From
/// version 3, it is the request's total limit, or the largest limit of a partition if that is greater.
fn requested_bytes(request: &FetchRequest, version: i16) -> usize {
    let partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
    let sizes = partitions.map(|partition| partition.max_bytes);

    let bytes = match version {
        3.. => sizes.fold(request.max_bytes, i32::max),
        _ => sizes.fold(0, i32::saturating_add),
    };
    usize::try_from(bytes).unwrap_or(0)
}

impl FetchReader {
    /// Whether the whole response has been read.
    pub(crate) fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Reads pieces until they exceed half a chunk, or the response ends.
    async fn read(
        &mut self,
        connection: &mut BrokerConnection,
    ) -> Result<Vec<(TopicPartition, FetchedPartition)>, ConnectionProblem> {
        let mut partitions = Vec::new();
        let mut bytes = 0;

        while bytes <= self.chunk_bytes / 2 || self.is_past_last_record_set() {
            let unread = match self.split.take() {
                Some(unread) => unread,
                None => match self.input.decode_next(connection).await? {
                    FetchPart::Partition { partition, records_size } => {
                        Unread::new(partition, records_size, self.chunk_bytes)
                    }
                    FetchPart::Topic(name) => {
                        self.topic = name;
                        continue;
                    }
                    // The response has ended.
                    _ => {
                        self.is_complete = true;
                        break;
                    }
                },
            };

            let piece = self.read_piece(unread, connection).await?;
            bytes += piece.records.len();
            partitions.push((TopicPartition::new(Arc::clone(&self.topic), piece.partition), piece));
        }

        Ok(partitions)
    }

    /// Whether the rest of the response has no records, so that it needs no part of its own.
    fn is_past_last_record_set(&self) -> bool {
        self.split.is_none() && self.input.decoder.is_past_last_partition()
    }

    /// Reads the rest of a record set if it fits in a chunk, or else the batches that fit, but at least one.
    /// A piece lists only the aborted transactions that overlap it, so that its cost does not depend on the
    /// whole set.
    async fn read_piece(
        &mut self,
        Unread { mut partition, mut to_begin, left }: Unread,
        connection: &mut BrokerConnection,
    ) -> Result<FetchedPartition, ConnectionProblem> {
        let carried = std::mem::take(&mut partition.records);
        let total = carried.len() + left;
        if total == 0 {
            return Ok(partition);
        }

        let mut size = total.min(self.chunk_bytes.max(carried.len()));
        let mut buffer = lock(&connection.options.record_buffers).take(size, FIRST_RECORDS_RESERVE);
        buffer.bytes.extend_from_slice(&carried);
        let end = loop {
            self.input.move_ahead_to(&mut buffer.bytes, size);
            connection.fill(&mut buffer.bytes, size).await?;
            if size == total {
                break PieceEnd { bytes: total, next_offset: i64::MAX };
            }

            let extent = extent(&buffer.bytes);
            if extent.complete_bytes > 0 {
                let next_offset = extent.next_offset.unwrap_or(i64::MAX);
                break PieceEnd { bytes: extent.complete_bytes, next_offset };
            }

            // The first batch exceeds a chunk. Until its header tells its size, the piece grows byte by byte.
            let needed = match extent.partial {
                Some(partial) => partial.size.unwrap_or(size + 1),
                // The batch is invalid, so the rest of the record set cannot be split.
                None => total,
            };
            size = needed.min(total);
            lock(&connection.options.record_buffers).enlarge(&mut buffer, size, FIRST_RECORDS_RESERVE);
        };

        partition.records = lock(&connection.options.record_buffers).freeze(buffer);
        while let Some(begun) = to_begin.pop_if(|aborted| aborted.first_offset < end.next_offset) {
            partition.aborted.push(begun);
        }

        if end.bytes < total {
            let rest = split_off_rest(&mut partition, end.bytes);
            self.split = Some(Unread { partition: rest, to_begin, left: total - size });
        }
        Ok(partition)
    }
}

/// Cuts the records of `piece` at byte `end`. Returns what follows, with the transactions that are open
/// there.
fn split_off_rest(piece: &mut FetchedPartition, end: usize) -> FetchedPartition {
    let mut rest = piece.clone();
    rest.records = piece.records.split_off(end);
    if rest.records.len() > end / 32 {
        // Without a copy, the piece would keep the memory of the partial batch alive, which no memory limit
        // counts.
        piece.records = Bytes::copy_from_slice(&piece.records);
    }

    remove_ended(&mut rest.aborted, &piece.records);
    rest
}

/// Removes the transactions whose abort markers are in `records`. If a later piece still listed them, the
/// records that their producers committed afterwards would be dropped too.
fn remove_ended(aborted: &mut Vec<AbortedTransaction>, records: &Bytes) {
    // With this start offset, only control batches are decoded.
    let mut markers = RecordBatches::new(records.clone(), i64::MAX, DecodeOptions::default());
    let mut decompressor = Decompressor::default();
    let mut last_aborts = OrderedMap::new();
    while !aborted.is_empty()
        && let Some(Ok(marker)) = markers.next_batch(&mut decompressor)
    {
        if marker.control_type() == Some(ControlType::Abort) {
            last_aborts.insert(marker.producer_id, marker.base_offset);
        }
    }

    aborted.retain(|transaction| {
        let last_abort = last_aborts.get(&transaction.producer_id);
        last_abort.is_none_or(|marker_offset| transaction.first_offset > *marker_offset)
    });
}

impl Input {
    /// Moves bytes that were read ahead to `buffer`, until it holds `size` bytes or none are left.
    #[inline]
    fn move_ahead_to(&mut self, buffer: &mut BytesMut, size: usize) {
        let moved = self.ahead.len().min(size - buffer.len());
        buffer.extend_from_slice(&self.ahead[..moved]);
        self.ahead.advance(moved);
    }

    /// Reads until the decoder yields the next [`FetchPart`]. The caller reads the records that follow a
    /// partition.
    async fn decode_next(
        &mut self,
        connection: &mut BrokerConnection,
    ) -> Result<FetchPart, ConnectionProblem> {
        loop {
            if let Some((part, taken)) = self.decoder.next(&self.ahead)? {
                self.ahead.advance(taken);
                return Ok(part);
            }

            // The read must not pass the end of the response.
            let missing = self.decoder.left() - self.ahead.len();
            self.ahead.reserve(READ_AHEAD);
            connection.read_some(&mut self.ahead, missing.min(READ_AHEAD)).await?;
        }
    }
}
