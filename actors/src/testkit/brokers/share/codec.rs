//! The broker's side of ShareFetch 2 and ShareAcknowledge 2, which `kafka-protocol` 0.15 lacks.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_troupe_proto::kafka::share_fetch::Ack;
use kafka_troupe_proto::kafka::wire::{Reader, WireError, Writer};

use super::partition::Acquired;
use super::{Error, PartitionId};

/// The acknowledgements of a partition, or `None` if their types are invalid.
pub(super) type Acks = Option<Vec<(Range<i64>, Ack)>>;

pub(super) struct Request {
    pub(super) group: Arc<str>,
    pub(super) member: Arc<str>,
    pub(super) epoch: i32,
    /// `None` in a ShareAcknowledge.
    pub(super) limits: Option<Limits>,
    pub(super) is_renewal: bool,
    pub(super) partitions: Vec<(PartitionId, Acks)>,
    pub(super) forgotten: Vec<PartitionId>,
}

#[derive(Clone, Copy)]
pub(super) struct Limits {
    pub(super) wait_ms: usize,
    pub(super) min_bytes: usize,
    pub(super) max_bytes: usize,
    pub(super) max_records: usize,
    pub(super) is_exact: bool,
}

#[derive(Default)]
pub(super) struct Response {
    pub(super) throttle: Duration,
    pub(super) error: Option<Error>,
    pub(super) lock: Duration,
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
        let (group, member, epoch) =
            (body.string("group id")?, body.string("member id")?, body.i32("epoch")?);
        let limits = is_fetch.then(|| Limits::decode(&mut body)).transpose()?;
        let is_renewal = body.bool("is renewal")?;
        let partitions = read_topics(&mut body, |partition, id| {
            let batches = partition.array("acknowledgements", 18, |it| read_acks(it, is_renewal))?;
            let acks: Option<Vec<_>> = batches.into_iter().collect();
            partition.tagged_fields("partition").map(|()| (id, acks.map(|it| it.concat())))
        })?;
        let forgotten = if is_fetch { read_topics(&mut body, |_, id| Ok(id))? } else { Vec::new() };
        body.tagged_fields("request")?;
        body.finish("request")?;
        Ok(Self { group, member, epoch, limits, is_renewal, partitions, forgotten })
    }

    /// The partitions that have acknowledgements.
    pub(super) fn acknowledged(&self) -> impl Iterator<Item = &(PartitionId, Acks)> {
        self.partitions.iter().filter(|(_, acks)| acks.as_ref().is_none_or(|it| !it.is_empty()))
    }
}

impl Limits {
    fn decode(body: &mut Reader) -> Result<Self, WireError> {
        let mut size = |what| body.i32(what).map(|it| usize::try_from(it).unwrap_or(0));
        let (wait_ms, min_bytes) = (size("max wait")?, size("min bytes")?);
        let (max_bytes, max_records) = (size("max bytes")?, size("max records")?);
        size("batch size")?;
        Ok(Self { wait_ms, min_bytes, max_bytes, max_records, is_exact: body.i8("acquire mode")? == 1 })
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
        let partitions = topic
            .array("partitions", 4, |it| it.i32("partition").and_then(|number| rest(it, (id, number))))?;
        topic.tagged_fields("topic").map(|()| partitions)
    })?;
    Ok(topics.into_iter().flatten().collect())
}

/// A batch has one type for all of its offsets, or one for each.
fn read_acks(batch: &mut Reader, is_renewal: bool) -> Result<Acks, WireError> {
    let offsets = batch.i64("first offset")?..batch.i64("last offset")?.saturating_add(1);
    let types = batch.array("types", 1, |it| it.i8("type"))?;
    batch.tagged_fields("acknowledgement")?;
    let ack = |code: i8| {
        let all = [Ack::Gap, Ack::Accept, Ack::Release, Ack::Reject, Ack::Renew];
        all.get(code as usize).copied().filter(|it| is_renewal || *it != Ack::Renew)
    };
    Ok(match types[..] {
        [] => None,
        [code] => ack(code).map(|ack| vec![(offsets, ack)]),
        _ if offsets.end.checked_sub(offsets.start) != Some(types.len() as i64) => None,
        _ => offsets.zip(types).map(|(offset, code)| Some((offset..offset + 1, ack(code)?))).collect(),
    })
}

impl Response {
    pub(super) fn encode(&self, is_fetch: bool, out: &mut Writer) {
        out.i32(self.throttle.as_millis() as i32);
        write_error(out, self.error);
        out.i32(self.lock.as_millis() as i32);
        let all = Vec::from_iter(self.partitions.iter().map(|(&(topic, number), it)| (topic, number, it)));
        out.array("topics", &Vec::from_iter(all.chunk_by(|a, b| a.0 == b.0)), |out, partitions| {
            out.uuid(partitions[0].0.to_be_bytes());
            out.array("partitions", partitions, |out, (_, number, partition)| {
                out.i32(*number);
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
            out.array("acquired records", &self.acquired.ranges, |out, (offsets, count)| {
                out.i64(offsets.start);
                out.i64(offsets.end - 1);
                out.i16(*count);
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
