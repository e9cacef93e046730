//! The part of a view that comes from the group coordinator: the members that are not registered in
//! ZooKeeper.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::CollectTree;
use kafka_troupe_proto::group::bridge;
use kafka_troupe_proto::schemas::group::v1::{GroupMember, GroupPartition, SubscribedTopic};

use crate::services::admin::{AdminError, KafkaAdmin, KafkaMember};

/// The states in which the coordinator of a classic group reports neither subscriptions nor assignments.
const REBALANCING: [&str; 3] = ["PreparingRebalance", "CompletingRebalance", "AwaitingSync"];

/// Members of a broker group.
#[derive(Default)]
pub(crate) struct BrokerGroup {
    members: Vec<KafkaMember>,
    /// The member id of each assigned partition's owner.
    owners: BTreeMap<TopicPartition, String>,
    /// The ids of the members that read each partition of a share group.
    pub(super) readers: BTreeMap<TopicPartition, Vec<String>>,
    /// The topics that the members subscribe to.
    pub(super) topics: BTreeSet<Arc<str>>,
    /// The group has members and is in one of the [`REBALANCING`] states, so the assignment is unknown.
    is_rebalancing: bool,
}

impl BrokerGroup {
    /// Asks the group coordinator for the members. Bridges whose consumer ids are `registered` in ZooKeeper
    /// are left out, because the view already has them from their nodes.
    pub(super) async fn read(
        kafka: &KafkaAdmin,
        group: &str,
        registered: &[&str],
    ) -> Result<Self, AdminError> {
        let Some(described) = kafka.consumers(group).await? else { return Ok(Self::default()) };

        let mut members = described.members;
        members.retain(|member| {
            let consumer_id = bridge::consumer_id(&member.client_id);
            consumer_id.is_none_or(|id| !registered.contains(&id))
        });

        let mut owners = BTreeMap::new();
        let mut topics = BTreeSet::new();
        for member in &members {
            owners.extend(member.partitions.iter().map(|key| (key.clone(), member.id.clone())));
            topics.extend(topics_of(member).into_iter().map(Arc::from));
        }

        let is_rebalancing = !members.is_empty() && REBALANCING.contains(&described.state.as_str());
        if is_rebalancing {
            // Without the topics that have offsets, the group's lag would seem to vanish in each rebalance.
            let committed = kafka.committed(group, None).await?;
            topics.extend(committed.into_keys().map(|key| key.topic));
        }
        Ok(Self { members, owners, readers: BTreeMap::new(), topics, is_rebalancing })
    }

    /// Describes a share group.
    pub(super) async fn read_share(kafka: &KafkaAdmin, group: &str) -> Result<Self, AdminError> {
        let Some(described) = kafka.share_group(group).await? else { return Ok(Self::default()) };

        let mut readers = BTreeMap::<_, Vec<_>>::new();
        let mut topics = BTreeSet::new();
        for member in &described.members {
            topics.extend(topics_of(member).into_iter().map(Arc::from));
            for key in &member.partitions {
                readers.entry(key.clone()).or_default().push(member.id.clone());
            }
        }
        Ok(Self { members: described.members, readers, topics, ..Self::default() })
    }

    /// The members as the view shows them.
    pub(super) fn members(&self) -> impl Iterator<Item = GroupMember> {
        self.members.iter().map(|member| {
            let topics = Vec::from_iter(topics_of(member));
            let text = format!("{} (client {} at {})", topics.join(", "), member.client_id, member.host);
            let subscribed = |topic: &str| SubscribedTopic { topic: topic.to_owned(), streams: 0 };

            GroupMember {
                id: member.id.clone(),
                pattern: GroupMember::IN_KAFKA.to_owned(),
                subscription: text.trim_start().to_owned(),
                topics: topics.into_iter().map(subscribed).collect(),
                ..GroupMember::default()
            }
        })
    }

    /// Adds the group coordinator's assignment to a partition that already shows its owner node.
    pub(super) fn assign(&self, key: &TopicPartition, shown: &mut GroupPartition) {
        if let Some(ids) = self.readers.get(key) {
            shown.owner_thread = Some(ids.join(","));
        }

        match (self.owners.get(key), &shown.owner_thread) {
            (Some(id), None) => {
                shown.owner_thread = Some(id.clone());
                shown.owner_member = id.clone();
            }
            (Some(id), Some(_)) => shown.error = format!("{} {id}", GroupPartition::ALSO_ASSIGNED),
            (None, None) if self.is_rebalancing => GroupPartition::REBALANCING.clone_into(&mut shown.error),
            (None, _) => {}
        }
    }
}

/// The topics that a member subscribes to or is assigned. The assigned ones count, because a KIP-848 member
/// that subscribes by a regular expression names none.
fn topics_of(member: &KafkaMember) -> BTreeSet<&str> {
    let assigned = member.partitions.iter().map(|key| &key.topic);
    member.topics.iter().chain(assigned).map(|topic| &**topic).collect_tree()
}
