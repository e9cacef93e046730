//! The JSON form of a record of `__consumer_offsets`.

use kafka_troupe::Record;
use kafka_troupe_proto::kafka::offsets_topic::{
    CommittedOffset, ConsumerAssignment, GroupMember, GroupMetadata, OffsetsRecord, RecordValue,
};
use serde::Serialize;

/// One record of the topic.
#[derive(Serialize)]
pub struct DumpedRow<'a> {
    /// The type of the key: `offset`, `group`, `unknown` or `damaged`.
    kind: &'static str,
    group: Option<&'a str>,
    topic: Option<&'a str>,
    partition: Option<i32>,
    /// Null for a tombstone or an undecodable value.
    value: Option<Value<'a>>,
    /// Whether the record is a tombstone.
    deleted: bool,
    /// The decode error.
    problem: Option<String>,
    record: Place,
}

/// A record's position in the topic.
#[derive(Clone, Copy, Serialize)]
pub struct Place {
    partition: i32,
    offset: i64,
    timestamp: Option<i64>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Value<'a> {
    Offset {
        version: i16,
        offset: i64,
        leader_epoch: Option<i32>,
        metadata: &'a str,
        commit_timestamp: Option<i64>,
        expire_timestamp: Option<i64>,
        topic_id: Option<String>,
    },
    Group {
        version: i16,
        protocol_type: &'a str,
        generation: i32,
        protocol: Option<&'a str>,
        leader: Option<&'a str>,
        state_timestamp: Option<i64>,
        members: Vec<Member<'a>>,
    },
}

#[derive(Serialize)]
struct Member<'a> {
    member_id: &'a str,
    instance_id: Option<&'a str>,
    client_id: &'a str,
    client_host: &'a str,
    rebalance_timeout_ms: Option<i32>,
    session_timeout_ms: i32,
    /// The assignment as `topic-partition`, for consumer groups only.
    partitions: Option<Vec<String>>,
}

impl Place {
    pub fn of(record: &Record) -> Self {
        Self { partition: record.partition(), offset: record.offset(), timestamp: record.timestamp() }
    }

    /// The sort key.
    pub fn order(&self) -> (i32, i64) {
        (self.partition, self.offset)
    }
}

impl<'a> DumpedRow<'a> {
    pub fn new(place: Place, deleted: bool, decoded: &'a OffsetsRecord) -> Self {
        let mut row = Self {
            kind: "unknown",
            group: None,
            topic: None,
            partition: None,
            value: None,
            deleted,
            problem: None,
            record: place,
        };

        match decoded {
            OffsetsRecord::Offset { group, partition, value } => {
                row.kind = "offset";
                row.group = Some(&**group);
                row.topic = Some(&*partition.topic);
                row.partition = Some(partition.partition);
                row.set_value(value, offset_value);
            }
            OffsetsRecord::Group { group, value } => {
                row.kind = "group";
                row.group = Some(&**group);
                row.set_value(value, group_value);
            }
            OffsetsRecord::Unknown { version, .. } => {
                row.problem = Some(format!("unknown key version {version}"));
            }
            OffsetsRecord::Damaged { error, .. } => {
                row.kind = "damaged";
                row.problem = Some(error.to_string());
            }
            _ => {}
        }

        row
    }

    /// Sets the row's value, or its problem if the value could not be decoded.
    fn set_value<T>(&mut self, value: &'a RecordValue<T>, to_json: impl Fn(&'a T) -> Value<'a>) {
        match value {
            RecordValue::Read(value) => self.value = Some(to_json(value)),
            RecordValue::Unknown { version, .. } => {
                self.problem = Some(format!("unknown value version {version}"));
            }
            RecordValue::Damaged { error, .. } => self.problem = Some(error.to_string()),
            _ => {}
        }
    }
}

fn offset_value(value: &CommittedOffset) -> Value<'_> {
    Value::Offset {
        version: value.version,
        offset: value.offset,
        leader_epoch: value.leader_epoch,
        metadata: &value.metadata,
        commit_timestamp: value.commit_timestamp,
        expire_timestamp: value.expire_timestamp,
        topic_id: value.topic_id.map(|id| id.iter().map(|byte| format!("{byte:02x}")).collect()),
    }
}

fn group_value(value: &GroupMetadata) -> Value<'_> {
    Value::Group {
        version: value.version,
        protocol_type: &value.protocol_type,
        generation: value.generation,
        protocol: value.protocol.as_deref(),
        leader: value.leader.as_deref(),
        state_timestamp: value.state_timestamp,
        members: value.members.iter().map(|member| member_value(member, &value.protocol_type)).collect(),
    }
}

fn member_value<'a>(member: &'a GroupMember, protocol_type: &str) -> Member<'a> {
    let assignment = match protocol_type {
        "consumer" => ConsumerAssignment::decode(member.assignment.clone()).ok(),
        _ => None,
    };

    Member {
        member_id: &member.member_id,
        instance_id: member.instance_id.as_deref(),
        client_id: &member.client_id,
        client_host: &member.client_host,
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        session_timeout_ms: member.session_timeout_ms,
        partitions: assignment.map(|assigned| assigned.partitions.iter().map(ToString::to_string).collect()),
    }
}
