//! ShareFetch 2 and ShareAcknowledge 2: the requests of a share session (KIP-932). They require Kafka 4.2,
//! which added record limits (KIP-1206) and the renewal of locks (KIP-1222).

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::error_code::ErrorCode;
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::metadata::TopicId;
use super::wire::{Reader, WireError, Writer};

// The fewest bytes of an element of each array.
const MIN_TOPIC_BYTES: usize = 18;
const MIN_PARTITION_BYTES: usize = 17;
const MIN_ACQUIRED_BYTES: usize = 19;

/// A topic's id and a partition's number.
pub type PartitionId = (TopicId, i32);

/// The acknowledgements of each partition, in ascending order and without overlaps.
pub type Acknowledgements = BTreeMap<PartitionId, Vec<(Range<i64>, Ack)>>;

/// What an acknowledgement says about its offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(i8)]
pub enum Ack {
    /// The offsets have no record.
    Gap = 0,
    /// The records are handled.
    Accept = 1,
    /// The records may be delivered again, unless that was their last delivery.
    Release = 2,
    /// The records must not be delivered again.
    Reject = 3,
    /// The records are still being handled, so the timeouts of their locks begin again.
    Renew = 4,
}

/// The fields that identify a share session, and the place of a request in it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareSession {
    /// Kafka property `group.id`.
    pub group: Arc<str>,
    /// The member id.
    pub member: Arc<str>,
    /// [`Self::OPEN`], [`Self::CLOSE`], or one more than in the previous request.
    pub epoch: i32,
}

impl ShareSession {
    /// The epoch of the fetch that opens a session. That fetch must acknowledge nothing.
    pub const OPEN: i32 = 0;
    /// The epoch that closes a session, and releases the locks in its partitions.
    pub const CLOSE: i32 = -1;

    /// Returns the fields for the next request, and increments the epoch. After `i32::MAX` comes 1.
    pub fn advance(&mut self) -> Self {
        let current = self.clone();
        self.epoch = self.epoch.checked_add(1).unwrap_or(1);
        current
    }

    fn encode(&self, out: &mut Writer) {
        out.string("ShareSession.group_id", &self.group);
        out.string("ShareSession.member_id", &self.member);
        out.i32(self.epoch);
    }
}

/// Acknowledges records, and acquires others from all partitions of the session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareFetchRequest {
    /// The session.
    pub session: ShareSession,
    /// How long the broker may wait for records.
    pub max_wait_ms: i32,
    /// The bytes for which the broker waits.
    pub min_bytes: i32,
    /// The most bytes of records, unless the first batch is larger.
    pub max_bytes: i32,
    /// The most offsets to acquire, in all partitions together.
    pub max_records: i32,
    /// Whether `max_records` is strict (acquire mode 1). Otherwise the broker locks whole batches.
    pub is_exact: bool,
    /// Each of these partitions joins the session, with or without acknowledgements.
    pub partitions: Acknowledgements,
    /// The partitions that leave the session, in ascending order. Their locks remain.
    pub forgotten: Vec<PartitionId>,
}

/// Acknowledges records or renews their locks. The session's partitions stay as they are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareAcknowledgeRequest {
    /// The session.
    pub session: ShareSession,
    /// The acknowledgements of one partition succeed or fail together.
    pub partitions: Acknowledgements,
}

/// The response to a [`ShareFetchRequest`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareResponse {
    /// How long to wait before the next request, in ms.
    pub throttle_ms: i32,
    /// The result of the whole request.
    pub result: Result<(), Refusal>,
    /// How long a new or renewed lock lasts, in ms.
    pub lock_ms: i32,
    /// The partitions that have something to report.
    pub partitions: Vec<SharePartition>,
}

/// The response to a [`ShareAcknowledgeRequest`], in the form of a fetch response without records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareAcknowledgeResponse(pub ShareResponse);

/// One partition of a [`ShareResponse`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SharePartition {
    /// The partition.
    pub id: PartitionId,
    /// The result of the fetch.
    pub fetched: Result<(), Refusal>,
    /// The result of the acknowledgements.
    pub acknowledged: Result<(), Refusal>,
    /// Whole batches, which can include records that the member has not acquired.
    pub records: Bytes,
    /// The acquired offsets, with their delivery counts.
    pub acquired: Vec<(Range<i64>, i16)>,
}

/// A broker's error code with its message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{error}{}", message.as_ref().map(|message| format!(" ({message})")).unwrap_or_default())]
pub struct Refusal {
    /// The error code.
    pub error: ErrorCode,
    /// The broker's explanation.
    pub message: Option<Arc<str>>,
}

impl Refusal {
    /// Reads an error code and its message. The outer result is that of reading, and the inner one the
    /// broker's.
    pub(super) fn decode(reader: &mut Reader, what: &'static str) -> Result<Result<(), Self>, WireError> {
        let error = ErrorCode::from(reader.i16(what)?);
        let message = reader.nullable_string(what)?.filter(|message| !message.is_empty());
        Ok(error.ok().map_err(|error| Self { error, message }))
    }
}

impl Request for ShareFetchRequest {
    const API: ApiKey = ApiKey::ShareFetch;
    const NAME: &'static str = "ShareFetchRequest";
    const VERSIONS: VersionRange = VersionRange::new(2, 2);
    const FLEXIBLE_FROM: i16 = 0;
    type Response = ShareResponse;

    fn encode(&self, _version: i16, out: &mut Writer) {
        self.session.encode(out);
        out.i32(self.max_wait_ms);
        out.i32(self.min_bytes);
        out.i32(self.max_bytes);
        out.i32(self.max_records);
        out.i32(self.max_records); // batch_size
        out.i8(self.is_exact.into()); // share_acquire_mode
        encode_acknowledgements(&self.partitions, out);
        encode_forgotten(&self.forgotten, out);
        out.no_tagged_fields();
    }
}

impl Request for ShareAcknowledgeRequest {
    const API: ApiKey = ApiKey::ShareAcknowledge;
    const NAME: &'static str = "ShareAcknowledgeRequest";
    const VERSIONS: VersionRange = ShareFetchRequest::VERSIONS;
    const FLEXIBLE_FROM: i16 = 0;
    type Response = ShareAcknowledgeResponse;

    fn encode(&self, _version: i16, out: &mut Writer) {
        self.session.encode(out);
        encode_acknowledgements(&self.partitions, out);
        out.no_tagged_fields();
    }
}

fn encode_forgotten(forgotten: &[PartitionId], out: &mut Writer) {
    let what = "ShareFetchRequest.forgotten_topics_data";
    let topics = Vec::from_iter(forgotten.chunk_by(|(topic, _), (next_topic, _)| topic == next_topic));
    out.array(what, &topics, |out, partitions| {
        let (topic, _) = partitions[0];
        out.uuid(topic.0);
        out.array(what, partitions, |out, (_, partition)| out.i32(*partition));
        out.no_tagged_fields();
    });
}

/// Writes the fields `is_renew_ack` and `topics`, which both requests have.
fn encode_acknowledgements(acknowledgements: &Acknowledgements, out: &mut Writer) {
    let has_renewal = acknowledgements.values().flatten().any(|(_, ack)| *ack == Ack::Renew);
    out.bool(has_renewal);

    let what = "ShareRequest.topics";
    let partitions = Vec::from_iter(acknowledgements);
    let topics =
        Vec::from_iter(partitions.chunk_by(|((topic, _), _), ((next_topic, _), _)| topic == next_topic));
    out.array(what, &topics, |out, partitions| {
        let ((topic, _), _) = partitions[0];
        out.uuid(topic.0);
        out.array(what, partitions, |out, ((_, partition), batches)| {
            out.i32(*partition);
            out.array(what, batches, |out, (offsets, ack)| {
                out.i64(offsets.start); // first_offset
                out.i64(offsets.end - 1); // last_offset
                out.array(what, &[*ack], |out, ack| out.i8(*ack as i8)); // one type for all offsets
                out.no_tagged_fields();
            });
            out.no_tagged_fields();
        });
        out.no_tagged_fields();
    });
}

impl Response for ShareResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        decode(version, body, ResponseTo::Fetch)
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}

impl Response for ShareAcknowledgeResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        decode(version, body, ResponseTo::Acknowledge).map(Self)
    }

    fn throttle_ms(&self) -> i32 {
        self.0.throttle_ms
    }
}

/// The request that a response belongs to. The response to a fetch has all fields of the other, and more.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ResponseTo {
    Fetch,
    Acknowledge,
}

/// Decodes either response. It ignores the leaders that a response suggests, because a member looks them up.
fn decode(version: i16, body: Bytes, request: ResponseTo) -> Result<ShareResponse, WireError> {
    ShareFetchRequest::VERSIONS.check("ShareResponse", version)?;
    let mut reader = Reader::new(body).flexible(true);
    reader.tagged_fields("ShareResponse.header")?;

    let throttle_ms = reader.i32("ShareResponse.throttle_time_ms")?;
    let result = Refusal::decode(&mut reader, "ShareResponse.error")?;
    let lock_ms = reader.i32("ShareResponse.acquisition_lock_timeout_ms")?;

    let what = "ShareResponse.responses";
    let mut partitions = Vec::new();
    reader.array(what, MIN_TOPIC_BYTES, |reader| {
        let topic = TopicId(reader.uuid(what)?);
        reader.array(what, MIN_PARTITION_BYTES, |reader| {
            partitions.push(read_partition(reader, topic, request)?);
            Ok(())
        })?;
        reader.tagged_fields(what)
    })?;

    Ok(ShareResponse { throttle_ms, result, lock_ms, partitions })
}

fn read_partition(
    reader: &mut Reader,
    topic: TopicId,
    request: ResponseTo,
) -> Result<SharePartition, WireError> {
    let what = "ShareResponse.responses.partitions";
    let index = reader.i32(what)?;
    let fetched = match request {
        ResponseTo::Fetch => Refusal::decode(reader, what)?,
        ResponseTo::Acknowledge => Ok(()),
    };
    let acknowledged = Refusal::decode(reader, what)?;

    // The struct `current_leader` has its own tagged fields.
    reader.i32("ShareResponse.responses.partitions.leader_id")?;
    reader.i32("ShareResponse.responses.partitions.leader_epoch")?;
    reader.tagged_fields(what)?;

    let mut records = Bytes::new();
    let mut acquired = Vec::new();
    if request == ResponseTo::Fetch {
        records = reader.nullable_bytes("ShareResponse.responses.partitions.records")?.unwrap_or_default();
        acquired = read_acquired(reader)?;
    }
    reader.tagged_fields(what)?;

    Ok(SharePartition { id: (topic, index), fetched, acknowledged, records, acquired })
}

fn read_acquired(reader: &mut Reader) -> Result<Vec<(Range<i64>, i16)>, WireError> {
    let what = "ShareResponse.responses.partitions.acquired_records";
    reader.array(what, MIN_ACQUIRED_BYTES, |reader| {
        let first_offset = reader.i64(what)?;
        let last_offset = reader.i64(what)?;
        let delivery_count = reader.i16(what)?;
        reader.tagged_fields(what)?;
        Ok((first_offset..last_offset.saturating_add(1), delivery_count))
    })
}
