//! The model behind `describe` and `watch`. A group that Kafka coordinates is converted to a
//! [`GroupView`] too.

use std::collections::{BTreeMap, BTreeSet};

use kafka_troupe::TopicPartition;
use kafka_troupe::admin::{AdminError, KafkaAdmin, KafkaGroup, KafkaMember, MoveStage, ZooKeeperAdmin};
use kafka_troupe::status::GroupView;
use kafka_troupe_proto::kafka::describe_share_group_offsets::ShareProgress;
use kafka_troupe_proto::kafka::list_offsets::LATEST;
use kafka_troupe_proto::schemas::group::total_lag;
use kafka_troupe_proto::schemas::group::v1::{GroupMember, GroupPartition};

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
        match stage {
            Ok(MoveStage::ZooKeeper) => {}
            Ok(stage) => snapshot.stage = Some(stage),
            Err(why) => snapshot.view.errors.push(why.to_string()),
        }

        if snapshot.stage.is_some_and(MoveStage::is_moved) {
            snapshot.coordination = Coordination::Kafka;
            if let Some(brokers) = brokers {
                // `admin.view` has made the same request and reports its failure, so the error is dropped
                // here.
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
        let partitions = if is_share(&group) && shows_members(&group) {
            read_shared_partitions(admin, &group).await?
        } else {
            read_partitions(admin, &group).await?
        };

        let errors: BTreeSet<_> =
            partitions.iter().filter_map(|partition| non_empty(&partition.error)).collect();
        let members = group
            .members
            .iter()
            .map(|member| GroupMember { id: member.id.clone(), ..GroupMember::default() });
        let view = GroupView {
            group: group.name.clone(),
            taken_ms: now_ms(),
            members: members.collect(),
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

    /// Whether this is a share group. Its partitions have no owner, and their committed offset is the start
    /// offset.
    pub fn is_share(&self) -> bool {
        self.kafka.as_ref().is_some_and(is_share)
    }

    /// The ids of the members that read a partition, if this is a share group.
    pub fn shared_by(&self, partition: &GroupPartition) -> Option<Vec<String>> {
        let group = self.kafka.as_ref().filter(|group| is_share(group))?;
        let key = TopicPartition::new(partition.topic.as_str(), partition.partition);
        let readers = group.members.iter().filter(|member| member.partitions.binary_search(&key).is_ok());

        Some(readers.map(|member| member.id.clone()).collect())
    }

    /// The group coordinator's description of a member.
    pub fn kafka_member(&self, id: &str) -> Option<&KafkaMember> {
        self.kafka.as_ref()?.members.iter().find(|member| member.id == id)
    }

    /// The number of members, or `None` for a type of group whose members cannot be described.
    pub fn member_count(&self) -> Option<usize> {
        self.kafka.as_ref().is_none_or(shows_members).then_some(self.view.members.len())
    }

    /// The sum of the known lags.
    pub fn lag(&self) -> Option<i64> {
        total_lag(self.view.partitions.iter().map(|partition| partition.lag))
    }

    /// A member's partition numbers by topic.
    pub fn owned_by(&self, id: &str) -> BTreeMap<&str, Vec<i32>> {
        let mut owned = BTreeMap::<_, Vec<_>>::new();

        // A custom assignor can give a partition to several members, but the view names only the first.
        if let Some(member) = self.kafka_member(id) {
            for key in &member.partitions {
                owned.entry(&*key.topic).or_default().push(key.partition);
            }
        } else {
            for partition in self.view.partitions.iter().filter(|partition| partition.owner_member == id) {
                owned.entry(&*partition.topic).or_default().push(partition.partition);
            }
        }

        owned
    }
}

/// Reads the partitions that have an offset or an owner, in order.
async fn read_partitions(admin: &KafkaAdmin, group: &KafkaGroup) -> Result<Vec<GroupPartition>, AdminError> {
    let committed = admin.committed(&group.name, None).await?;
    let mut owners: BTreeMap<_, _> = committed.keys().map(|key| (key, None)).collect();
    // The order is reversed, so that the first of several owners is the one that remains.
    for member in group.members.iter().rev() {
        owners.extend(member.partitions.iter().map(|key| (key, Some(member.id.clone()))));
    }

    let keys: Vec<_> = owners.keys().copied().collect();
    let logs = read_logs(admin, &keys).await?;

    let partitions = owners.into_iter().zip(logs).map(|((key, owner), log)| GroupPartition {
        owner_member: owner.clone().unwrap_or_default(),
        owner_thread: owner,
        committed_kafka: committed.get(key).map(|committed| committed.offset),
        ..log
    });
    Ok(partitions.map(GroupPartition::with_lag).collect())
}

/// Reads the partitions of a share group that have a state or a reader, in order.
async fn read_shared_partitions(
    admin: &KafkaAdmin,
    group: &KafkaGroup,
) -> Result<Vec<GroupPartition>, AdminError> {
    let mut progress = BTreeMap::from_iter(admin.share_progress(&group.name).await?);
    for key in group.members.iter().flat_map(|member| &member.partitions) {
        progress.entry(key.clone()).or_insert(Ok(ShareProgress::default()));
    }

    let keys: Vec<_> = progress.keys().collect();
    let logs = read_logs(admin, &keys).await?;

    let partitions = progress.into_values().zip(logs).map(|(progress, log)| match progress {
        Ok(ShareProgress { start_offset, lag }) => {
            GroupPartition { committed_kafka: start_offset, lag, ..log }
        }
        Err(why) => GroupPartition { error: format!("start offset: {why}"), ..log },
    });
    Ok(partitions.collect())
}

/// Reads whether each partition exists and where its log ends, in the order of `keys`.
async fn read_logs(admin: &KafkaAdmin, keys: &[&TopicPartition]) -> Result<Vec<GroupPartition>, AdminError> {
    // Old brokers auto-create a topic that a request names, so only listed partitions are looked up.
    let topics = admin.topics().await?;
    let is_listed = |key: &TopicPartition| {
        topics.get(&key.topic).is_some_and(|topic| topic.partitions.contains(&key.partition))
    };
    let listed: Vec<_> = keys.iter().copied().filter(|key| is_listed(key)).cloned().collect();

    // A topic that is not listed may still exist, if access to it is denied.
    let unlisted_topics: Vec<_> =
        keys.iter().map(|key| key.topic.clone()).filter(|name| !topics.contains_key(name)).collect();
    let access = admin.check_access(unlisted_topics).await.map_err(|error| error.to_string());
    let mut ends = admin.log_offsets(&listed, LATEST).await;

    let mut partitions = Vec::new();
    for &key in keys {
        let end = match (ends.remove(key), &access) {
            // The partition is listed.
            (Some(end), _) => end,
            // It is not listed, and access is granted, so it does not exist.
            (None, Ok(())) => Ok(None),
            // It is not listed, but may exist.
            (None, Err(why)) => Err(why.clone()),
        };

        let is_existence_known = is_listed(key) || access.is_ok();
        let mut partition = GroupPartition {
            topic: key.topic.to_string(),
            partition: key.partition,
            exists: is_existence_known.then_some(is_listed(key)),
            ..GroupPartition::default()
        };
        match end {
            Ok(end) => partition.log_end = end,
            Err(why) => partition.error = format!("log end: {why}"),
        }

        partitions.push(partition);
    }

    Ok(partitions)
}

fn is_share(group: &KafkaGroup) -> bool {
    group.group_type == "share"
}

/// Whether the description has the group's members.
pub fn shows_members(group: &KafkaGroup) -> bool {
    // Brokers that only list their share groups, such as those of Kafka 4.0, name no assignor.
    if is_share(group) { !group.assignor.is_empty() } else { group.group_type != "streams" }
}

/// The note for a group whose members cannot be described.
pub fn hidden_members(group: &KafkaGroup) -> Option<String> {
    (!shows_members(group)).then(|| format!("a {} group: its members are not shown", group.group_type))
}

pub fn non_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}
