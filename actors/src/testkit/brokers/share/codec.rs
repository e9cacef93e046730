//! The broker's side of ShareFetch 2 and ShareAcknowledge 2, which `kafka-protocol` 0.15 lacks.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_troupe_proto::kafka::share_fetch::Ack;
use kafka_troupe_proto::kafka::wire::{Reader, WireError, Writer};

use super::partition::{Acknowledgement, Acquired};
use super::{Error, PartitionId};

/// The acquire mode in which the record limit of a fetch is strict (KIP-1206).
const RECORD_LIMIT_MODE: i8 = 1;

/// The types of acknowledgement, in the order of their codes.
const ACK_TYPES: [Ack; 5] = [Ack::Gap, Ack::Accept, Ack::Release, Ack::Reject, Ack::Renew];

/// A ShareFetch or ShareAcknowledge request.
pub(super) struct Request {
    pub(super) group: Arc<str>,
    pub(super) member: Arc<str>,
    /// The epoch of the share session, not of the member.
    pub(super) epoch: i32,
    /// `None` in a ShareAcknowledge.
    pub(super) limits: Option<Limits>,
    /// Whether the request may renew locks (KIP-1222).
    pub(super) is_renewal: bool,
    pub(super) partitions: Vec<PartitionRequest>,
    /// The partitions that leave the session.
    pub(super) forgotten: Vec<PartitionId>,
}

pub(super) struct PartitionRequest {
    pub(super) id: PartitionId,
    /// `None` if the types of any acknowledgement are invalid.
    pub(super) acks: Option<Vec<Acknowledgement>>,
}

/// The limits of a ShareFetch. A negative limit is read as zero.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    pub(super) wait_ms: usize,
    pub(super) min_bytes: usize,
    pub(super) max_bytes: usize,
    pub(super) max_records: usize,
    /// Whether `max_records` is a strict limit, which may end a fetch within a batch.
    pub(super) is_strict: bool,
}

#[derive(Default)]
pub(super) struct Response {
    pub(super) throttle: Duration,
    pub(super) error: Option<Error>,
    pub(super) lock_duration: Duration,
    pub(super) partitions: BTreeMap<PartitionId, PartitionResponse>,
}

#[derive(Default)]
pub(super) struct PartitionResponse {
    pub(super) fetch_error: Option<Error>,
    pub(super) ack_error: Option<Error>,
    pub(super) acquired: Acquired,
}

impl Request {
    pub(super) fn decode(body: Bytes, is_fetch: bool) -> Result<Self, WireError> {
        let mut body = Reader::new(body).flexible(true);
        let group = body.string("group id")?;
        let member = body.string("member id")?;
        let epoch = body.i32("epoch")?;
        let limits = if is_fetch { Some(Limits::decode(&mut body)?) } else { None };
        let is_renewal = body.bool("is renewal")?;
        let partitions = read_topics(&mut body, |body, id| PartitionRequest::decode(body, id, is_renewal))?;
        let forgotten = if is_fetch { read_topics(&mut body, |_, id| Ok(id))? } else { Vec::new() };
        body.tagged_fields("request")?;
        body.finish("request")?;
        Ok(Self { group, member, epoch, limits, is_renewal, partitions, forgotten })
    }

    /// Whether this is a ShareFetch, and not a ShareAcknowledge.
    pub(super) fn is_fetch(&self) -> bool {
        self.limits.is_some()
    }

    /// The partitions that have acknowledgements, valid or not.
    pub(super) fn acknowledged(&self) -> impl Iterator<Item = &PartitionRequest> {
        self.partitions.iter().filter(|partition| partition.acks.as_ref().is_none_or(|acks| !acks.is_empty()))
    }
}

impl PartitionRequest {
    /// Decodes what follows the partition's number.
    fn decode(body: &mut Reader, id: PartitionId, is_renewal: bool) -> Result<Self, WireError> {
        let batches = body.array("acknowledgements", 18, |batch| read_acks(batch, is_renewal))?;
        body.tagged_fields("partition")?;

        let valid_batches: Option<Vec<_>> = batches.into_iter().collect();
        Ok(Self { id, acks: valid_batches.map(|batches| batches.concat()) })
    }
}

impl Limits {
    fn decode(body: &mut Reader) -> Result<Self, WireError> {
        let mut size = |what| body.i32(what).map(|size| usize::try_from(size).unwrap_or(0));
        let wait_ms = size("max wait")?;
        let min_bytes = size("min bytes")?;
        let max_bytes = size("max bytes")?;
        let max_records = size("max records")?;
        // Unlike a broker, the fetch does not divide what it acquires by this size.
        size("batch size")?;
        let is_strict = body.i8("acquire mode")? == RECORD_LIMIT_MODE;
        Ok(Self { wait_ms, min_bytes, max_bytes, max_records, is_strict })
    }

    pub(super) fn are_zero(self) -> bool {
        [self.wait_ms, self.min_bytes, self.max_bytes, self.max_records] == [0; 4]
    }
}

/// Reads the partitions of an array of topics. `rest` reads what follows a partition's number.
fn read_topics<T>(
    body: &mut Reader,
    rest: impl Fn(&mut Reader, PartitionId) -> Result<T, WireError>,
) -> Result<Vec<T>, WireError> {
    let topics = body.array("topics", 18, |topic| {
        let id = u128::from_be_bytes(topic.uuid("topic id")?);
        let partitions = topic.array("partitions", 4, |partition| {
            let number = partition.i32("partition")?;
            rest(partition, PartitionId { topic: id, number })
        })?;
        topic.tagged_fields("topic")?;
        Ok(partitions)
    })?;
    Ok(topics.into_iter().flatten().collect())
}

/// Reads one batch of acknowledgements, or `None` if its types are invalid.
///
/// A batch has one type for all of its offsets, or one for each (`KafkaApis.validateAcknowledgementBatches`).
/// Only a request that is marked as a renewal may renew (KIP-1222).
fn read_acks(batch: &mut Reader, is_renewal: bool) -> Result<Option<Vec<Acknowledgement>>, WireError> {
    let first = batch.i64("first offset")?;
    let end = batch.i64("last offset")?.saturating_add(1);
    let codes = batch.array("types", 1, |code| code.i8("type"))?;
    batch.tagged_fields("acknowledgement")?;

    let acknowledgement = |offsets: Range<i64>, code: i8| {
        let ack = *ACK_TYPES.get(code as usize)?;
        (is_renewal || ack != Ack::Renew).then_some(Acknowledgement { offsets, ack })
    };
    let has_one_for_each = end.checked_sub(first) == Some(codes.len() as i64);

    Ok(match codes[..] {
        [] => None,
        [code] => acknowledgement(first..end, code).map(|for_all| vec![for_all]),
        _ if has_one_for_each => {
            (first..end).zip(codes).map(|(offset, code)| acknowledgement(offset..offset + 1, code)).collect()
        }
        _ => None,
    })
}

impl Response {
    pub(super) fn encode(&self, is_fetch: bool, out: &mut Writer) {
        out.i32(self.throttle.as_millis() as i32);
        write_error(out, self.error);
        out.i32(self.lock_duration.as_millis() as i32);

        let partitions = Vec::from_iter(&self.partitions);
        let topics = Vec::from_iter(partitions.chunk_by(|(id, _), (next_id, _)| id.topic == next_id.topic));
        out.array("topics", &topics, |out, partitions| {
            let (first_id, _) = partitions[0];
            out.uuid(first_id.topic.to_be_bytes());
            out.array("partitions", partitions, |out, (id, partition)| {
                out.i32(id.number);
                partition.encode(is_fetch, out);
            });
            out.no_tagged_fields();
        });

        out.array("node endpoints", &[], |_, ()| ());
    }
}

impl PartitionResponse {
    fn encode(&self, is_fetch: bool, out: &mut Writer) {
        if is_fetch {
            write_error(out, self.fetch_error);
        }
        write_error(out, self.ack_error);

        out.i32(-1); // no suggested leader
        out.i32(-1); // nor its epoch
        out.no_tagged_fields();

        if is_fetch {
            out.nullable_bytes("records", Some(&self.acquired.batches));
            out.array("acquired records", &self.acquired.ranges, |out, range| {
                out.i64(range.offsets.start);
                out.i64(range.offsets.end - 1);
                out.i16(range.delivery_count);
                out.no_tagged_fields();
            });
        }
        out.no_tagged_fields();
    }
}

/// Writes an error code, and a null message.
pub fn write_error(out: &mut Writer, error: Option<Error>) {
    out.i16(error.map_or(0, Error::code));
    out.nullable_string("error message", None);
}

/// Appends a flexible message whose fields `write` supplies.
pub fn write_flexible(out: &mut BytesMut, write: impl FnOnce(&mut Writer)) -> Result<(), WireError> {
    let mut writer = Writer::new(out.split());
    writer.begin_flexible();
    write(&mut writer);
    writer.no_tagged_fields();
    *out = writer.finish()?;
    Ok(())
}
