//! Reproduces the output of Kafka's console consumer formatters for the offsets topic.
//!
//! - The output changed between releases. Class names specific to 0.9 and 0.10 select those releases' format.
//!   Otherwise the value's version selects the format: that of Kafka 0.9 to 2.0 for offsets of versions 0 and
//!   1, that of Kafka 2.1 for later offsets, and that of Kafka 3.9 for groups from version 3.
//! - Java prints members in hash map order; Troupe keeps the record's order.
//! - A formatter ignores other record types. For an unreadable record of its own type it prints `UNKNOWN` or
//!   `DAMAGED`, where Java's formatters fail.

use super::{CommittedOffset, GroupMember, GroupMetadata, OffsetsRecord, RecordValue};
use crate::TopicPartition;
use std::fmt::Display;

const OFFSETS_CLASS: &str = "GroupMetadataManager$OffsetsMessageFormatter";
const GROUPS_CLASS: &str = "GroupMetadataManager$GroupMetadataMessageFormatter";

/// The first version of an offset's value that is printed in the format of Kafka 2.1.
const NEW_OFFSET_FORMAT_FROM: i16 = 2;
/// The first version of a group's value that has static members, and is printed in the format of Kafka 3.9.
const NEW_GROUP_FORMAT_FROM: i16 = 3;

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
    /// Looks up a formatter by the Java class name given to `--formatter`. Returns `None` if it is
    /// unsupported.
    pub fn of_class(name: &str) -> Option<Self> {
        // A shell keeps the backslash of `\$` inside single quotes.
        let name = name.trim().replace("\\$", "$");
        let (package, class) = name.split_at(name.rfind('.')? + 1);

        match (package, class) {
            ("kafka.server.", "OffsetManager$OffsetsMessageFormatter") => Some(Self::OffsetManager),
            ("kafka.coordinator." | "kafka.coordinator.group.", OFFSETS_CLASS) => Some(Self::Offsets),
            ("kafka.coordinator.", GROUPS_CLASS) => Some(Self::OldGroups),
            ("kafka.coordinator.group.", GROUPS_CLASS) => Some(Self::Groups),
            _ => None,
        }
    }

    /// Formats a record without a trailing newline. Returns `None` for other record types.
    pub fn line(self, record: &OffsetsRecord) -> Option<String> {
        match (self, record) {
            (Self::OffsetManager | Self::Offsets, OffsetsRecord::Offset { group, partition, value }) => {
                let TopicPartition { topic, partition } = partition;
                let value = value_text(value, |value| self.offset_text(value));
                Some(format!("[{group},{topic},{partition}]::{value}"))
            }
            (Self::OldGroups, OffsetsRecord::Group { group, value }) => {
                Some(format!("{group}::{}", value_text(value, |value| old_group_text(group, value))))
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

    fn offset_text(self, value: &CommittedOffset) -> String {
        let CommittedOffset { offset, metadata, .. } = value;
        let shown_metadata = if metadata.is_empty() { "NO_METADATA" } else { metadata };
        let committed = value.commit_timestamp.unwrap_or(-1);

        if self == Self::OffsetManager {
            let time = value.commit_timestamp.map_or(String::new(), |time| format!(",{time}"));
            return format!("OffsetAndMetadata[{offset},{shown_metadata}{time}]");
        }

        if value.version < NEW_OFFSET_FORMAT_FROM {
            let expires = value.expire_timestamp.unwrap_or(-1);
            let offset = format!("OffsetMetadata[{offset},{shown_metadata}]");
            return format!("[{offset},CommitTime {committed},ExpirationTime {expires}]");
        }

        let epoch =
            value.leader_epoch.map_or("Optional.empty".to_owned(), |epoch| format!("Optional[{epoch}]"));
        format!(
            "OffsetAndMetadata(offset={offset}, leaderEpoch={epoch}, metadata={metadata}, \
             commitTimestamp={committed}, expireTimestamp={})",
            scala_option(value.expire_timestamp),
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

/// Formats an option as Scala does.
fn scala_option(value: Option<impl Display>) -> String {
    value.map_or("None".to_owned(), |value| format!("Some({value})"))
}

fn state_name(group: &GroupMetadata) -> &'static str {
    if group.members.is_empty() { "Empty" } else { "Stable" }
}

fn members_text(group: &GroupMetadata, text: impl Fn(&GroupMember) -> String) -> String {
    let members = group.members.iter().map(|member| format!("{} -> {}", member.member_id, text(member)));
    members.collect::<Vec<_>>().join(", ")
}

/// The format of Kafka 0.9 (value version 0) or 0.10.
fn old_group_text(name: &str, group: &GroupMetadata) -> String {
    let protocol_type = match group.version {
        0 => group.protocol_type.to_string(),
        // Kafka ignores the protocol type of an empty group.
        _ => scala_option((!group.members.is_empty()).then_some(&group.protocol_type)),
    };

    let members = members_text(group, |member| {
        let GroupMember { member_id, client_id, client_host, session_timeout_ms, .. } = member;
        format!("[{member_id},{client_id},{client_host},{session_timeout_ms}]")
    });
    format!("[{name},{protocol_type},{},Map({members})]", state_name(group))
}

/// The format of Kafka 1.x, or of 3.9 for versions with static members.
fn group_text(name: &str, group: &GroupMetadata) -> String {
    let GroupMetadata { protocol_type, generation, .. } = group;
    let map = if group.version >= NEW_GROUP_FORMAT_FROM { "HashMap" } else { "Map" };
    format!(
        "GroupMetadata(groupId={name}, generation={generation}, protocolType=Some({protocol_type}), \
         currentState={}, members={map}({}))",
        state_name(group),
        members_text(group, |member| member_text(group, member)),
    )
}

fn member_text(group: &GroupMetadata, member: &GroupMember) -> String {
    let GroupMember { member_id, client_id, client_host, session_timeout_ms, .. } = member;
    let (instance, trailing_comma) = match group.version {
        ..NEW_GROUP_FORMAT_FROM => (String::new(), ", "),
        _ => (format!("groupInstanceId={}, ", scala_option(member.instance_id.as_ref())), ""),
    };

    format!(
        "MemberMetadata(memberId={member_id}, {instance}clientId={client_id}, clientHost={client_host}, \
         sessionTimeoutMs={session_timeout_ms}, rebalanceTimeoutMs={}, \
         supportedProtocols=List({}){trailing_comma})",
        // Kafka 0.9 uses the session timeout as the rebalance timeout.
        member.rebalance_timeout_ms.unwrap_or(*session_timeout_ms),
        group.protocol.as_deref().unwrap_or_default(),
    )
}
