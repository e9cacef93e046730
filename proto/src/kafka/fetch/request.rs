use super::{
    FetchResponse, LAST_FETCHED_EPOCH_FROM, LEADER_EPOCH_FROM, LOG_START_OFFSET_FROM, MAX_BYTES_FROM,
    RACKS_FROM, SESSIONS_FROM, TRANSACTIONS_FROM,
};
use crate::kafka::frame::{ApiKey, Request, VersionRange};
use crate::kafka::wire::Writer;
use std::sync::Arc;

/// The session epoch that asks for no session (with session id 0), or ends one.
pub const NO_SESSION_EPOCH: i32 = -1;
/// The session epoch that asks for a new session (session id 0, or that of the session to replace).
/// The next request then sends epoch 1, and so on; after `i32::MAX` comes 1.
pub const NEW_SESSION_EPOCH: i32 = 0;

/// Requests the record sets of some partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchRequest {
    /// How long the broker may wait for `min_bytes`, in ms (`fetch.wait.max.ms`).
    pub max_wait_ms: i32,
    /// The bytes that the broker waits for before it responds (`fetch.min.bytes`).
    pub min_bytes: i32,
    /// Bytes that the response should not exceed; sent from version 3.
    pub max_bytes: i32,
    /// From version 4: read only up to the last stable offset. The response still contains aborted batches,
    /// and lists their transactions.
    pub read_committed: bool,
    /// From version 7: the session, or 0.
    pub session_id: i32,
    /// From version 7: [`NO_SESSION_EPOCH`], [`NEW_SESSION_EPOCH`], or the count within the session.
    pub session_epoch: i32,
    /// The partitions to fetch; within a session, only new or changed ones.
    pub topics: Vec<FetchTopic>,
    /// From version 7: the partitions to remove from the session.
    pub forgotten: Vec<ForgottenTopic>,
    /// From version 11: the client's rack (`client.rack`), or empty.
    pub rack: Arc<str>,
}

/// Partitions of one topic to read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchTopic {
    /// The topic name.
    pub topic: Arc<str>,
    /// The partitions and their fetch offsets.
    pub partitions: Vec<FetchPartition>,
}

/// One partition to read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchPartition {
    /// The partition index.
    pub partition: i32,
    /// From version 9: the leader epoch from metadata, or -1 to skip the check.
    pub leader_epoch: i32,
    /// The first offset wanted.
    pub offset: i64,
    /// Bytes of this partition that the response should not exceed (`fetch.message.max.bytes`).
    pub max_bytes: i32,
}

/// The partitions of one topic to remove from a session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForgottenTopic {
    /// The topic name.
    pub topic: Arc<str>,
    /// The partition indexes.
    pub partitions: Vec<i32>,
}

impl Request for FetchRequest {
    const API: ApiKey = ApiKey::Fetch;
    const NAME: &'static str = "FetchRequest";
    const VERSIONS: VersionRange = VersionRange::new(0, 11);
    type Response = FetchResponse;

    fn encode(&self, version: i16, out: &mut Writer) {
        self.encode_with(version, out, &Writer::string);
    }
}

/// Writes the field that identifies a topic, given the name of that field and the name of the topic.
type WriteTopic<'a> = dyn Fn(&mut Writer, &'static str, &str) + 'a;

impl FetchRequest {
    pub(super) fn encode_with(&self, version: i16, out: &mut Writer, write_topic: &WriteTopic<'_>) {
        out.i32(-1); // replica_id: a consumer
        out.i32(self.max_wait_ms);
        out.i32(self.min_bytes);
        if version >= MAX_BYTES_FROM {
            out.i32(self.max_bytes);
        }
        if version >= TRANSACTIONS_FROM {
            out.i8(self.read_committed.into()); // isolation_level
        }
        if version >= SESSIONS_FROM {
            out.i32(self.session_id);
            out.i32(self.session_epoch);
        }

        out.array("FetchRequest.topics", &self.topics, |out, topic| {
            write_topic(out, "FetchRequest.topics.topic", &topic.topic);
            out.array("FetchRequest.topics.partitions", &topic.partitions, |out, partition| {
                partition.encode(version, out);
            });
            out.no_tagged_fields();
        });

        if version >= SESSIONS_FROM {
            out.array("FetchRequest.forgotten_topics_data", &self.forgotten, |out, forgotten| {
                write_topic(out, "FetchRequest.forgotten_topics_data.topic", &forgotten.topic);
                let what = "FetchRequest.forgotten_topics_data.partitions";
                out.array(what, &forgotten.partitions, |out, partition| out.i32(*partition));
                out.no_tagged_fields();
            });
        }

        if version >= RACKS_FROM {
            out.string("FetchRequest.rack_id", &self.rack);
        }
        out.no_tagged_fields();
    }
}

impl FetchPartition {
    fn encode(&self, version: i16, out: &mut Writer) {
        out.i32(self.partition);
        if version >= LEADER_EPOCH_FROM {
            out.i32(self.leader_epoch);
        }
        out.i64(self.offset);
        if version >= LAST_FETCHED_EPOCH_FROM {
            out.i32(-1); // last_fetched_epoch: OffsetForLeaderEpoch detects a truncation instead
        }
        if version >= LOG_START_OFFSET_FROM {
            out.i64(-1); // log_start_offset: followers only
        }
        out.i32(self.max_bytes);
        out.no_tagged_fields();
    }
}
