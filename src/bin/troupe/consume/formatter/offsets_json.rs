//! The JSON formatters for `__consumer_offsets` of Kafka 3.9 and later.
//!
//! Unlike Kafka's, these end each record with a newline. The number at the start of a key is printed as
//! `version`, as in 3.9; Kafka 4.x prints it as `type`.

use kafka_troupe::Record;
use kafka_troupe_proto::kafka::offsets_topic::{
    CommittedOffset, GroupMember, GroupMetadata, OffsetsRecord, RecordValue, decode,
};
use serde::Serialize;

use crate::consume::decoder::base64;

/// Prints either offset or group records, and ignores the other kind.
#[derive(Clone, Copy)]
pub enum OffsetsJson {
    /// `org.apache.kafka.tools.consumer.OffsetsMessageFormatter`
    Offsets,
    /// `org.apache.kafka.tools.consumer.GroupMetadataMessageFormatter`
    Groups,
}

impl OffsetsJson {
    pub fn of_class(name: &str) -> Option<Self> {
        match name.strip_prefix("org.apache.kafka.tools.consumer.")? {
            "OffsetsMessageFormatter" => Some(Self::Offsets),
            "GroupMetadataMessageFormatter" => Some(Self::Groups),
            _ => None,
        }
    }

    /// Formats a record. Returns `None` for a record of the other kind.
    pub fn line(self, record: &Record) -> Result<Option<String>, String> {
        // A key begins with its version.
        let version_bytes = record.key().and_then(|key| key.first_chunk());
        let version = version_bytes.map_or(0, |bytes| i16::from_be_bytes(*bytes));

        match (self, &decode(record.key(), record.value_bytes())) {
            (Self::Offsets, OffsetsRecord::Offset { group, partition, value }) => {
                let data = OffsetKey { group, topic: &partition.topic, partition: partition.partition };
                line(Versioned { version, data }, value, committed).map(Some)
            }
            (Self::Groups, OffsetsRecord::Group { group, value }) => {
                let data = GroupKey { group };
                line(Versioned { version, data }, value, group_of).map(Some)
            }
            (Self::Offsets, OffsetsRecord::Damaged { error, .. }) => Err(error.to_string()),
            _ => Ok(None),
        }
    }
}

/// The JSON of a record.
#[derive(Serialize)]
struct Pair<K, V> {
    key: Versioned<K>,
    /// `None` for a tombstone.
    value: Option<Versioned<V>>,
}

#[derive(Serialize)]
struct Versioned<T> {
    version: i16,
    data: T,
}

#[derive(Serialize)]
struct OffsetKey<'a> {
    group: &'a str,
    topic: &'a str,
    partition: i32,
}

#[derive(Serialize)]
struct GroupKey<'a> {
    group: &'a str,
}

/// Fields that the value's version lacks are omitted. Unset fields are -1.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Committed<'a> {
    offset: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    leader_epoch: Option<i32>,
    metadata: &'a str,
    commit_timestamp: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    expire_timestamp: Option<i64>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Group<'a> {
    protocol_type: &'a str,
    generation: i32,
    protocol: Option<&'a str>,
    leader: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    current_state_timestamp: Option<i64>,
    members: Vec<Member<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Member<'a> {
    member_id: &'a str,
    /// Omitted before version 3, and from then on null unless the member is static.
    #[serde(skip_serializing_if = "Option::is_none")]
    group_instance_id: Option<Option<&'a str>>,
    client_id: &'a str,
    client_host: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    rebalance_timeout: Option<i32>,
    session_timeout: i32,
    subscription: String,
    assignment: String,
}

/// Serializes a record. `convert` gives the JSON form of a value whose version is known.
fn line<'a, K: Serialize, T, V: Serialize>(
    key: Versioned<K>,
    value: &'a RecordValue<T>,
    convert: impl Fn(&'a T) -> Versioned<V>,
) -> Result<String, String> {
    let json = match value {
        RecordValue::Read(value) => serde_json::to_string(&Pair { key, value: Some(convert(value)) }),
        RecordValue::Tombstone => serde_json::to_string(&Pair::<K, &str> { key, value: None }),
        RecordValue::Unknown { version, .. } => {
            let unknown = Versioned { version: *version, data: "unknown" };
            serde_json::to_string(&Pair { key, value: Some(unknown) })
        }
        RecordValue::Damaged { error, .. } => return Err(error.to_string()),
        _ => return Err("unknown value type".to_owned()),
    };

    json.map_err(|error| error.to_string())
}

fn committed(value: &CommittedOffset) -> Versioned<Committed<'_>> {
    let version = value.version;
    let data = Committed {
        offset: value.offset,
        leader_epoch: (version >= 3).then(|| value.leader_epoch.unwrap_or(-1)),
        metadata: &value.metadata,
        commit_timestamp: value.commit_timestamp.unwrap_or(-1),
        expire_timestamp: (version == 1).then(|| value.expire_timestamp.unwrap_or(-1)),
    };

    Versioned { version, data }
}

fn group_of(value: &GroupMetadata) -> Versioned<Group<'_>> {
    let version = value.version;
    let data = Group {
        protocol_type: &value.protocol_type,
        generation: value.generation,
        protocol: value.protocol.as_deref(),
        leader: value.leader.as_deref(),
        current_state_timestamp: (version >= 2).then(|| value.state_timestamp.unwrap_or(-1)),
        members: value.members.iter().map(|member| member_of(version, member)).collect(),
    };

    Versioned { version, data }
}

fn member_of(version: i16, member: &GroupMember) -> Member<'_> {
    Member {
        member_id: &member.member_id,
        group_instance_id: (version >= 3).then_some(member.instance_id.as_deref()),
        client_id: &member.client_id,
        client_host: &member.client_host,
        rebalance_timeout: member.rebalance_timeout_ms,
        session_timeout: member.session_timeout_ms,
        subscription: base64(&member.subscription),
        assignment: base64(&member.assignment),
    }
}
