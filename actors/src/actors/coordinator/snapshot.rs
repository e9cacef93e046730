//! What one read of the group returns, in every kind of group.

use std::sync::Arc;

use kafka_troupe_proto::collections::CollectTree;
use kafka_troupe_proto::group::{GroupSnapshot, Member};

use super::{CoordinatorParts, Core, Topics};
use crate::clients::brokers::BrokerAddress;

/// The result of one group read.
pub(super) struct GroupRead {
    pub(super) members: Vec<Member>,
    pub(super) brokers: Vec<BrokerAddress>,
    /// The topics that affect this member's assignment.
    pub(super) topics: Topics,
    /// Whether any member subscribes with a filter, so that the list of topics matters.
    pub(super) has_topic_filter: bool,
}

impl Core {
    /// Applies the brokers and topics of a read, and returns the machine's view of it.
    pub(super) fn apply(&mut self, read: GroupRead) -> GroupSnapshot {
        let GroupRead { members, brokers, topics, has_topic_filter } = read;
        let partitions =
            topics.iter().map(|(name, topic)| (Arc::clone(name), topic.partitions.clone())).collect_tree();
        let snapshot = GroupSnapshot { members, partitions, brokers: brokers.len() };

        if let Some(own) = snapshot.member(self.parts.consumer_id.as_str()) {
            self.subscribed = Some(own.topics.keys().cloned().collect_tree());
        }
        self.set_brokers(brokers);
        self.apply_topics(topics, has_topic_filter);

        snapshot
    }
}

/// Expands this member's subscription. A filter selects from `names`.
pub(super) fn own_member(parts: &CoordinatorParts, names: &[String]) -> Result<Member, String> {
    let id = parts.consumer_id.as_str();
    let mut member = Member::expand(id, &parts.subscription, names, parts.config.kept_out_topics())
        .map_err(|error| error.to_string())?;

    if let Some(Ok(filter)) = parts.subscription.topic_filter() {
        member.topics.retain(|topic, _| !parts.written_topics.contains(&**topic));

        if member.topics.is_empty() {
            tracing::warn!(
                filter = filter.pattern(),
                "no topic matches the filter so far; it is a regular expression for whole names"
            );
        }
    }

    // The topics that are subscribed to by name, each with its number of streams.
    member.topics.extend(parts.streams.named());
    Ok(member)
}
