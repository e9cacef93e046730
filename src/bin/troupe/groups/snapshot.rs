//! The model behind `describe` and `watch`. A broker-coordinated group is converted to a [`GroupView`] too.

use std::collections::{BTreeMap, BTreeSet};

use kafka_troupe::admin::{AdminError, KafkaAdmin, KafkaGroup, KafkaMember, MoveStage, ZooKeeperAdmin};
use kafka_troupe::proto::kafka::list_offsets::LATEST;
use kafka_troupe::proto::schemas::group::total_lag;
use kafka_troupe::proto::schemas::group::v1::{GroupMember, GroupPartition};
use kafka_troupe::{GroupView, TopicPartition};

use super::Coordination;
use crate::time::now_ms;

/// A group at one moment.
#[derive(Clone, Debug, PartialEq)]
pub struct Snapshot {
    pub view: GroupView,
    pub coordination: Coordination,
    pub exists: bool,
    /// The group coordinator's description, if the group is in Kafka.
    pub kafka: Option<KafkaGroup>,
    /// The stage, if the group has bridges or has moved to the brokers.
    pub stage: Option<MoveStage>,
}

impl Snapshot {
    /// A group in ZooKeeper.
    pub fn of_view(view: GroupView) -> Self {
        Self { view, coordination: Coordination::ZooKeeper, exists: true, kafka: None, stage: None }
    }

    /// Reads a group that exists in ZooKeeper. If it has moved, the snapshot covers the broker group too.
    pub async fn read_zookeeper(
        admin: &ZooKeeperAdmin,
        brokers: Option<&KafkaAdmin>,
        name: &str,
    ) -> Result<Self, AdminError> {
        let (view, stage) = tokio::join!(admin.view(name, brokers), admin.move_stage(name));
        let mut snapshot = Self::of_view(view?);
        let stage = stage.map_err(|why| snapshot.view.errors.push(why.to_string()));
        snapshot.stage = stage.ok().filter(|stage| *stage != MoveStage::ZooKeeper);
        if stage.is_ok_and(MoveStage::is_moved) {
            snapshot.coordination = Coordination::Kafka;
            if let Some(brokers) = brokers {
                // the view makes the same request, and reports its failure
                snapshot.kafka = brokers.describe(name).await.ok();
            }
        }
        Ok(snapshot)
    }

    /// A group that does not exist.
    pub fn absent(group: &str, coordination: Coordination) -> Self {
        let view = GroupView { group: group.to_owned(), taken_ms: now_ms(), ..GroupView::default() };
        Self { view, coordination, exists: false, kafka: None, stage: None }
    }

    /// Reads a group that Kafka coordinates, or that only stores its offsets there.
    pub async fn read_kafka(admin: &KafkaAdmin, name: &str) -> Result<Self, AdminError> {
        let group = match admin.describe(name).await {
            Err(AdminError::NoSuchGroup { .. }) => return Ok(Self::absent(name, Coordination::Kafka)),
            described => described?,
        };
        let partitions = read_partitions(admin, &group).await?;
        let errors: BTreeSet<_> = partitions.iter().filter_map(|it| non_empty(&it.error)).collect();
        let member = |it: &KafkaMember| GroupMember { id: it.id.clone(), ..GroupMember::default() };
        let view = GroupView {
            group: group.name.clone(),
            taken_ms: now_ms(),
            members: group.members.iter().map(member).collect(),
            partitions,
            errors: hidden_members(&group).into_iter().chain(errors).collect(),
            ..GroupView::default()
        };
        Ok(Self { view, coordination: Coordination::Kafka, exists: true, kafka: Some(group), stage: None })
    }

    /// The type of a group in Kafka, such as `classic`.
    pub fn kafka_type(&self) -> Option<String> {
        Some(self.kafka.as_ref()?.group_type.clone())
    }

    /// The state of a group in Kafka, such as `Stable`.
    pub fn kafka_state(&self) -> Option<String> {
        non_empty(&self.kafka.as_ref()?.state)
    }

    pub fn kafka_member(&self, id: &str) -> Option<&KafkaMember> {
        self.kafka.as_ref()?.members.iter().find(|it| it.id == id)
    }

    /// `None` for a type of group whose members cannot be described.
    pub fn member_count(&self) -> Option<usize> {
        self.kafka.as_ref().is_none_or(|it| shows_members(&it.group_type)).then_some(self.view.members.len())
    }

    pub fn lag(&self) -> Option<i64> {
        total_lag(self.view.partitions.iter().map(|it| it.lag))
    }

    /// A member's partition numbers by topic.
    pub fn owned_by(&self, id: &str) -> BTreeMap<&str, Vec<i32>> {
        let mut owned = BTreeMap::<_, Vec<_>>::new();
        let mut add = |topic, partition| owned.entry(topic).or_default().push(partition);
        // a custom assignor can give a partition to several members, but the view names only the first
        if let Some(member) = self.kafka_member(id) {
            member.partitions.iter().for_each(|it| add(&*it.topic, it.partition));
        } else {
            let partitions = self.view.partitions.iter().filter(|it| it.owner_member == id);
            partitions.for_each(|it| add(&*it.topic, it.partition));
        }
        owned
    }
}

/// Reads the partitions that have an offset or an owner, in order.
async fn read_partitions(admin: &KafkaAdmin, group: &KafkaGroup) -> Result<Vec<GroupPartition>, AdminError> {
    let committed = admin.committed(&group.name, None).await?;
    let mut owners: BTreeMap<_, _> = committed.keys().map(|key| (key, None)).collect();
    for member in group.members.iter().rev() {
        owners.extend(member.partitions.iter().map(|key| (key, Some(member.id.clone()))));
    }
    // old brokers auto-create a topic that a request names
    let topics = admin.topics().await?;
    let exists = |key: &&TopicPartition| {
        topics.get(&key.topic).is_some_and(|topic| topic.partitions.contains(&key.partition))
    };
    let existing: Vec<_> = owners.keys().copied().filter(exists).cloned().collect();
    let hidden = owners.keys().map(|key| key.topic.clone()).filter(|name| !topics.contains_key(name));
    let access = admin.check_access(Vec::from_iter(hidden)).await.map_err(|error| error.to_string());
    let mut ends = admin.log_offsets(&existing, LATEST).await;
    let partitions = owners.into_iter().map(|(key, owner)| {
        let end = ends.remove(key).unwrap_or_else(|| access.clone().map(|()| None));
        GroupPartition {
            topic: key.topic.to_string(),
            partition: key.partition,
            owner_member: owner.clone().unwrap_or_default(),
            owner_thread: owner,
            committed_kafka: committed.get(key).map(|it| it.offset),
            exists: Some(exists(&key)).filter(|exists| *exists || access.is_ok()),
            error: end.as_ref().err().map(|why| format!("log end: {why}")).unwrap_or_default(),
            log_end: end.unwrap_or(None),
            ..GroupPartition::default()
        }
    });
    Ok(partitions.map(GroupPartition::with_lag).collect())
}

/// Whether the members of this type of group can be described.
pub fn shows_members(group_type: &str) -> bool {
    !matches!(group_type, "share" | "streams")
}

/// The note for a type of group whose members cannot be described.
pub fn hidden_members(KafkaGroup { group_type, .. }: &KafkaGroup) -> Option<String> {
    (!shows_members(group_type)).then(|| format!("a {group_type} group: its members are not shown"))
}

pub fn non_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}
