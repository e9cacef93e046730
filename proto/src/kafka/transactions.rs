//! The requests of a transaction, in the original protocol, which every broker from Kafka 2.5 accepts.

use std::sync::Arc;

use bytes::Bytes;

use super::error_code::ErrorCode;
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::offset_commit::{MemberCommitRequest, OffsetCommitResponse};
use super::wire::{Reader, WireError, Writer};
use crate::TopicPartition;

/// The version of OffsetCommit whose response equals that of AddPartitionsToTxn 1.
const ADD_PARTITIONS_LAYOUT: i16 = 3;
/// The version of OffsetCommit that has the same response as TxnOffsetCommit 3, and the same request fields
/// from the generation on.
const TXN_COMMIT_LAYOUT: i16 = 8;

/// A transactional id, with the producer id and epoch that its coordinator has assigned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TxnProducer {
    pub transactional_id: Arc<str>,
    pub id: i64,
    pub epoch: i16,
}

impl TxnProducer {
    /// Writes the fields that each request begins with. Only TxnOffsetCommit has a `group` among them.
    fn encode(&self, group: Option<&str>, out: &mut Writer) {
        out.string("transactional_id", &self.transactional_id);
        if let Some(group) = group {
            out.string("group_id", group);
        }
        out.i64(self.id);
        out.i16(self.epoch);
    }
}

/// Adds partitions, which are sorted by topic, before the transaction's first write to them.
pub struct AddPartitionsToTxn<'a>(pub &'a TxnProducer, pub &'a [TopicPartition]);

/// Adds the partition of the offsets topic that holds a group's offsets.
pub struct AddOffsetsToTxn<'a>(pub &'a TxnProducer, pub &'a str);

/// Stores offsets that count once the transaction commits. The member's generation fences the request
/// (KIP-447).
pub struct TxnOffsetCommit<'a>(pub &'a TxnProducer, pub &'a MemberCommitRequest);

/// Commits the transaction.
pub struct EndTxn<'a>(pub &'a TxnProducer);

impl Request for AddPartitionsToTxn<'_> {
    const API: ApiKey = ApiKey::AddPartitionsToTxn;
    const NAME: &'static str = "AddPartitionsToTxnRequest";
    const VERSIONS: VersionRange = VersionRange::new(1, 1);
    type Response = ByPartition<ADD_PARTITIONS_LAYOUT>;

    fn encode(&self, _version: i16, out: &mut Writer) {
        let Self(producer, partitions) = self;
        producer.encode(None, out);

        let topics: Vec<_> = partitions.chunk_by(|one, other| one.topic == other.topic).collect();
        out.array("AddPartitionsToTxnRequest.topics", &topics, |out, keys| {
            out.string("AddPartitionsToTxnRequest.topics.name", &keys[0].topic);
            out.array("AddPartitionsToTxnRequest.topics.partitions", keys, |out, key| out.i32(key.partition));
        });
    }
}

impl Request for AddOffsetsToTxn<'_> {
    const API: ApiKey = ApiKey::AddOffsetsToTxn;
    const NAME: &'static str = "AddOffsetsToTxnRequest";
    const VERSIONS: VersionRange = VersionRange::new(1, 1);
    type Response = TxnResponse;

    fn encode(&self, _version: i16, out: &mut Writer) {
        let Self(producer, group) = self;
        producer.encode(None, out);
        out.string("AddOffsetsToTxnRequest.group_id", group);
    }
}

impl Request for TxnOffsetCommit<'_> {
    const API: ApiKey = ApiKey::TxnOffsetCommit;
    const NAME: &'static str = "TxnOffsetCommitRequest";
    const VERSIONS: VersionRange = VersionRange::new(3, 3);
    const FLEXIBLE_FROM: i16 = 3;
    type Response = ByPartition<TXN_COMMIT_LAYOUT>;

    fn encode(&self, _version: i16, out: &mut Writer) {
        let Self(producer, MemberCommitRequest { commit, instance, epochs }) = self;
        producer.encode(Some(&commit.group), out);
        commit.encode_after_group(instance.as_deref(), epochs, TXN_COMMIT_LAYOUT, out);
    }
}

impl Request for EndTxn<'_> {
    const API: ApiKey = ApiKey::EndTxn;
    const NAME: &'static str = "EndTxnRequest";
    const VERSIONS: VersionRange = VersionRange::new(1, 1);
    type Response = TxnResponse;

    fn encode(&self, _version: i16, out: &mut Writer) {
        let Self(producer) = self;
        producer.encode(None, out);
        out.i8(1); // committed
    }
}

/// An error code per partition, in the layout of version `LIKE` of the response to OffsetCommit.
pub struct ByPartition<const LIKE: i16>(pub OffsetCommitResponse);

impl<const LIKE: i16> Response for ByPartition<LIKE> {
    fn decode(_version: i16, body: Bytes) -> Result<Self, WireError> {
        OffsetCommitResponse::decode(LIKE, body).map(Self)
    }

    fn throttle_ms(&self) -> i32 {
        self.0.throttle_ms
    }
}

/// The response to AddOffsetsToTxn or EndTxn.
pub struct TxnResponse {
    throttle_ms: i32,
    pub error: ErrorCode,
}

impl Response for TxnResponse {
    fn decode(_version: i16, body: Bytes) -> Result<Self, WireError> {
        let mut reader = Reader::new(body);

        let throttle_ms = reader.i32("TxnResponse.throttle_time_ms")?;
        let error = reader.i16("TxnResponse.error_code")?.into();
        Ok(Self { throttle_ms, error })
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}
