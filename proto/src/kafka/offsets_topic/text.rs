//! Reproduces the output of Kafka's console consumer formatters for the offsets topic.
//!
//! - The output changed between releases. Class names specific to 0.9 and 0.10 select those releases' format. Otherwise
//!   the value version selects it: 0.9 to 2.0 for offsets of versions 0 and 1, 2.1 for later offsets, and 3.9 for
//!   groups from version 3.
//! - Java prints members in hash map order; Troupe keeps the record's order.
//! - A formatter ignores other record types. For an unreadable record of its own type it prints `UNKNOWN` or `DAMAGED`,
//!   where Java's formatters fail.

use super::{CommittedOffset, GroupMember, GroupMetadata, OffsetsRecord, RecordValue};
use std::fmt::Display;

const OFFSETS: &str = "GroupMetadataManager$OffsetsMessageFormatter";
const GROUPS: &str = "GroupMetadataManager$GroupMetadataMessageFormatter";

/// A formatter of Kafka's console consumer (its option `--formatter`) for records of the offsets topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum OffsetsFormatter {
    /// `kafka.server.OffsetManager$OffsetsMessageFormatter` of 0.8.2: offsets.
    OffsetManager,
    /// `kafka.coordinator.GroupMetadataManager$OffsetsMessageFormatter` of 0.9 and 0.10, and
    /// `kafka.coordinator.group.GroupMetadataManager$OffsetsMessageFormatter` since 0.11: offsets.
    Offsets,
    /// `kafka.coordinator.GroupMetadataManager$GroupMetadataMessageFormatter` of 0.9 and 0.10: groups.
    OldGroups,
    /// `kafka.coordinator.group.GroupMetadataManager$GroupMetadataMessageFormatter` since 0.11: groups.
    Groups,
}

impl OffsetsFormatter {
    /// Looks up a formatter by the Java class name given to `--formatter`. Returns `None` if it is unsupported.
    pub fn of_class(name: &str) -> Option<Self> {
        // A shell keeps the backslash of `\$` inside single quotes.
        let name = name.trim().replace("\\$", "$");
        let (package, class) = name.split_at(name.rfind('.')? + 1);
        match (package, class) {
            ("kafka.server.", "OffsetManager$OffsetsMessageFormatter") => Some(Self::OffsetManager),
            ("kafka.coordinator." | "kafka.coordinator.group.", OFFSETS) => Some(Self::Offsets),
            ("kafka.coordinator.", GROUPS) => Some(Self::OldGroups),
            ("kafka.coordinator.group.", GROUPS) => Some(Self::Groups),
            _ => None,
        }
    }

    /// Formats a record without a trailing newline. Returns `None` for other record types.
    pub fn line(self, record: &OffsetsRecord) -> Option<String> {
        match (self, record) {
            (Self::OffsetManager | Self::Offsets, OffsetsRecord::Offset { group, partition, value }) => {
                let (topic, partition) = (&partition.topic, partition.partition);
                let value = value_text(value, |value| self.offset(value));
                Some(format!("[{group},{topic},{partition}]::{value}"))
            }
            (Self::OldGroups, OffsetsRecord::Group { group, value }) => {
                Some(format!("{group}::{}", value_text(value, |value| old_group(group, value))))
            }
            (Self::Groups, OffsetsRecord::Group { group, value }) => {
                Some(format!("{group}::{}", value_text(value, |value| group_text(group, value))))
            }
            // The record type is unknown. Only the offsets formatters report it, so that it appears once.
            (Self::OffsetManager | Self::Offsets, OffsetsRecord::Damaged { key: Some(key), error, .. }) => {
                Some(format!("DAMAGED[key of {} bytes: {error}]", key.len()))
            }
            _ => None,
        }
    }

    fn offset(self, value: &CommittedOffset) -> String {
        let CommittedOffset { offset, metadata, .. } = value;
        let or_none = if metadata.is_empty() { "NO_METADATA" } else { metadata };
        let committed = or_minus_1(value.commit_timestamp);
        if self == Self::OffsetManager {
            let time = value.commit_timestamp.map_or(String::new(), |time| format!(",{time}"));
            return format!("OffsetAndMetadata[{offset},{or_none}{time}]");
        }
        if value.version <= 1 {
            let expires = or_minus_1(value.expire_timestamp);
            let offset = format!("OffsetMetadata[{offset},{or_none}]");
            return format!("[{offset},CommitTime {committed},ExpirationTime {expires}]");
        }
        let epoch = value.leader_epoch.map_or("Optional.empty".to_owned(), |it| format!("Optional[{it}]"));
        format!(
            "OffsetAndMetadata(offset={offset}, leaderEpoch={epoch}, metadata={metadata}, \
             commitTimestamp={committed}, expireTimestamp={})",
            option(value.expire_timestamp),
        )
    }
}

fn value_text<T>(value: &RecordValue<T>, text: impl Fn(&T) -> String) -> String {
    match value {
        RecordValue::Read(value) => text(value),
        RecordValue::Tombstone => "NULL".to_owned(),
        RecordValue::Unknown { version, bytes } => {
            format!("UNKNOWN[value of version {version}, {} bytes]", bytes.len())
        }
        RecordValue::Damaged { bytes, error } => format!("DAMAGED[value of {} bytes: {error}]", bytes.len()),
    }
}

fn or_minus_1(time: Option<i64>) -> i64 {
    time.unwrap_or(-1)
}

/// Formats an option as Scala does.
fn option(value: Option<impl Display>) -> String {
    value.map_or("None".to_owned(), |value| format!("Some({value})"))
}

fn state(group: &GroupMetadata) -> &'static str {
    if group.members.is_empty() { "Empty" } else { "Stable" }
}

fn members(group: &GroupMetadata, text: impl Fn(&GroupMember) -> String) -> String {
    let members = group.members.iter().map(|member| format!("{} -> {}", member.member_id, text(member)));
    members.collect::<Vec<_>>().join(", ")
}

/// The format of Kafka 0.9 (value version 0) or 0.10.
fn old_group(name: &str, group: &GroupMetadata) -> String {
    let kind = match group.version {
        0 => group.protocol_type.to_string(),
        // Kafka ignores the protocol type of an empty group.
        _ => option((!group.members.is_empty()).then_some(&group.protocol_type)),
    };
    let members = members(group, |member| {
        let GroupMember { member_id, client_id, client_host, session_timeout_ms, .. } = member;
        format!("[{member_id},{client_id},{client_host},{session_timeout_ms}]")
    });
    format!("[{name},{kind},{},Map({members})]", state(group))
}

/// The format of Kafka 1.x, or of 3.9 for versions with static members.
fn group_text(name: &str, group: &GroupMetadata) -> String {
    let GroupMetadata { protocol_type, generation, .. } = group;
    let map = if group.version >= 3 { "HashMap" } else { "Map" };
    format!(
        "GroupMetadata(groupId={name}, generation={generation}, protocolType=Some({protocol_type}), \
         currentState={}, members={map}({}))",
        state(group),
        members(group, |member| member_text(group, member)),
    )
}

fn member_text(group: &GroupMetadata, member: &GroupMember) -> String {
    let GroupMember { member_id, client_id, client_host, session_timeout_ms, .. } = member;
    let (instance, end) = match group.version {
        ..=2 => (String::new(), ", "),
        _ => (format!("groupInstanceId={}, ", option(member.instance_id.as_ref())), ""),
    };
    format!(
        "MemberMetadata(memberId={member_id}, {instance}clientId={client_id}, clientHost={client_host}, \
         sessionTimeoutMs={session_timeout_ms}, rebalanceTimeoutMs={}, supportedProtocols=List({}){end})",
        // Kafka 0.9 uses the session timeout as the rebalance timeout.
        member.rebalance_timeout_ms.unwrap_or(*session_timeout_ms),
        group.protocol.as_deref().unwrap_or_default(),
    )
}
