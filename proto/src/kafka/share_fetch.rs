//! ShareFetch 2 and ShareAcknowledge 2: the requests of a share session (KIP-932). They require Kafka 4.2, which added
//! record limits (KIP-1206) and the renewal of locks (KIP-1222).

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::error_code::ErrorCode;
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::metadata::TopicId;
use super::wire::{Reader, WireError, Writer};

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
    /// The locks begin again.
    Renew = 4,
}

/// The place of a request in its share session.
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

    /// Returns the place of the next request, and moves past it.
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

/// The response to a [`ShareAcknowledgeRequest`], as that to a fetch without records.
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
#[error("{error}{}", message.as_ref().map(|it| format!(" ({it})")).unwrap_or_default())]
pub struct Refusal {
    /// The error code.
    pub error: ErrorCode,
    /// The broker's explanation.
    pub message: Option<Arc<str>>,
}

impl Refusal {
    /// Reads an error code and its message.
    pub(super) fn decode(r: &mut Reader, what: &'static str) -> Result<Result<(), Self>, WireError> {
        let error = ErrorCode::from(r.i16(what)?);
        let message = r.nullable_string(what)?.filter(|it| !it.is_empty());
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
        out.i8(self.is_exact.into());
        encode_acknowledgements(&self.partitions, out);
        let what = "ShareFetchRequest.forgotten_topics_data";
        out.array(what, &Vec::from_iter(self.forgotten.chunk_by(|a, b| a.0 == b.0)), |out, partitions| {
            let (topic, _) = partitions[0];
            out.uuid(topic.0);
            out.array(what, partitions, |out, (_, number)| out.i32(*number));
            out.no_tagged_fields();
        });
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

fn encode_acknowledgements(all: &Acknowledgements, out: &mut Writer) {
    out.bool(all.values().flatten().any(|(_, ack)| *ack == Ack::Renew));
    let what = "ShareRequest.topics";
    let all = Vec::from_iter(all.iter().map(|((topic, number), acks)| (topic.0, *number, acks)));
    out.array(what, &Vec::from_iter(all.chunk_by(|a, b| a.0 == b.0)), |out, partitions| {
        out.uuid(partitions[0].0);
        out.array(what, partitions, |out, (_, number, acks)| {
            out.i32(*number);
            out.array(what, acks, |out, (offsets, ack)| {
                out.i64(offsets.start);
                out.i64(offsets.end - 1);
                out.array(what, &[*ack], |out, ack| out.i8(*ack as i8));
                out.no_tagged_fields();
            });
            out.no_tagged_fields();
        });
        out.no_tagged_fields();
    });
}

impl Response for ShareResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        decode(version, body, true)
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}

impl Response for ShareAcknowledgeResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        decode(version, body, false).map(Self)
    }

    fn throttle_ms(&self) -> i32 {
        self.0.throttle_ms
    }
}

/// Ignores the leaders that a response suggests, because a member looks them up.
fn decode(version: i16, body: Bytes, is_fetch: bool) -> Result<ShareResponse, WireError> {
    ShareFetchRequest::VERSIONS.check("ShareResponse", version)?;
    let mut r = Reader::new(body).flexible(true);
    r.tagged_fields("ShareResponse.header")?;
    let (throttle_ms, result) =
        (r.i32("ShareResponse.throttle_time_ms")?, Refusal::decode(&mut r, "ShareResponse.error")?);
    let lock_ms = r.i32("ShareResponse.acquisition_lock_timeout_ms")?;
    let (what, mut partitions) = ("ShareResponse.responses", Vec::new());
    r.array(what, 18, |r| {
        let topic = TopicId(r.uuid(what)?);
        r.array(what, 17, |r| partition(r, topic, is_fetch).map(|it| partitions.push(it)))?;
        r.tagged_fields(what)
    })?;
    Ok(ShareResponse { throttle_ms, result, lock_ms, partitions })
}

fn partition(r: &mut Reader, topic: TopicId, is_fetch: bool) -> Result<SharePartition, WireError> {
    let what = "ShareResponse.responses.partitions";
    let id = (topic, r.i32(what)?);
    let fetched = if is_fetch { Refusal::decode(r, what)? } else { Ok(()) };
    let acknowledged = Refusal::decode(r, what)?;
    let mut partition =
        SharePartition { id, fetched, acknowledged, records: Bytes::new(), acquired: Vec::new() };
    r.i32("ShareResponse.responses.partitions.leader_id")?;
    r.i32("ShareResponse.responses.partitions.leader_epoch")?;
    r.tagged_fields(what)?;
    if is_fetch {
        partition.records =
            r.nullable_bytes("ShareResponse.responses.partitions.records")?.unwrap_or_default();
        let what = "ShareResponse.responses.partitions.acquired_records";
        partition.acquired = r.array(what, 19, |r| {
            let acquired = (r.i64(what)?..r.i64(what)?.saturating_add(1), r.i16(what)?);
            r.tagged_fields(what).map(|()| acquired)
        })?;
    }
    r.tagged_fields(what).map(|()| partition)
}
