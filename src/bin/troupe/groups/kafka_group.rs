//! Reads a group that Kafka coordinates, or that only stores its offsets there.

use std::collections::{BTreeMap, BTreeSet};

use kafka_troupe::TopicPartition;
use kafka_troupe::admin::{AdminError, Committed, KafkaAdmin, KafkaGroup, LogOffsets};
use kafka_troupe::proto::kafka::list_offsets::LATEST;

/// A group's description, offsets and log ends.
pub struct ReadGroup {
    pub group: KafkaGroup,
    pub committed: BTreeMap<TopicPartition, Committed>,
    /// The log ends of the partitions that exist.
    pub ends: LogOffsets,
}

impl ReadGroup {
    /// Returns `None` if the group does not exist.
    pub async fn read(admin: &KafkaAdmin, group: &str) -> Result<Option<Self>, AdminError> {
        let group = match admin.describe(group).await {
            Ok(group) => group,
            Err(AdminError::NoSuchGroup { .. }) => return Ok(None),
            Err(error) => return Err(error),
        };
        let committed = admin.committed(&group.name, None).await?;
        let mut read = Self { group, committed, ends: LogOffsets::new() };
        let known = admin.topics().await?;
        let exists = |key: &TopicPartition| {
            known.get(&key.topic).is_some_and(|topic| topic.partitions.contains(&key.partition))
        };
        // old brokers auto-create a topic that a request names
        let existing: Vec<_> = read.keys().into_iter().filter(exists).collect();
        read.ends = admin.log_offsets(&existing, LATEST).await;
        Ok(Some(read))
    }

    /// The partitions that have an offset or an owner.
    pub fn keys(&self) -> BTreeSet<TopicPartition> {
        let owned = self.group.members.iter().flat_map(|member| &member.partitions);
        self.committed.keys().chain(owned).cloned().collect()
    }
}

/// Whether the members of this type of group can be described.
pub fn shows_members(group_type: &str) -> bool {
    !matches!(group_type, "share" | "streams")
}

/// The note for a type of group whose members cannot be described.
pub fn hidden(group_type: &str) -> Option<String> {
    (!shows_members(group_type)).then(|| format!("a {group_type} group: its members are not shown"))
}
