//! Converts a snapshot to the rows of the three tables.

use std::cmp::Ordering;

use kafka_troupe_proto::schemas::group::PartitionProblem;
use kafka_troupe_proto::schemas::group::v1::{GroupMember, GroupPartition};

use super::super::snapshot::{Snapshot, hidden_members, non_empty};
use super::super::{Coordination, zookeeper_state};
use super::rows::{MemberRow, Owned, PartitionRow, StateRow, Store};
use crate::output::joined;
use crate::time;

/// The rows of one group.
pub struct Described {
    pub state: StateRow,
    pub members: Vec<MemberRow>,
    pub partitions: Vec<PartitionRow>,
}

impl Described {
    pub fn new(group: &Snapshot) -> Self {
        let members: Vec<_> = group.view.members.iter().map(|member| member_row(group, member)).collect();

        let mut partitions: Vec<_> =
            group.view.partitions.iter().map(|partition| partition_row(group, partition)).collect();
        let idle_members = members.iter().filter(|member| member.owned == 0);
        partitions.extend(idle_members.map(|member| idle_member_row(group, member)));

        Self { state: state_row(group), members, partitions }
    }
}

fn state_row(group: &Snapshot) -> StateRow {
    let state = match group.coordination {
        Coordination::Kafka => group.kafka_state(),
        Coordination::ZooKeeper => Some(zookeeper_state(group.view.members.len()).to_owned()),
    };
    let members_note = group.kafka.as_ref().and_then(hidden_members);
    let stage_note = group.stage.map(|stage| format!("stage of the move: {stage}"));

    StateRow {
        group: group.view.group.clone(),
        coordination: group.coordination,
        r#type: group.kafka_type(),
        state,
        assignor: group.kafka.as_ref().and_then(|kafka| non_empty(&kafka.assignor)),
        members: group.member_count(),
        partitions: group.view.partitions.len(),
        lag: group.lag(),
        note: members_note.or(stage_note),
    }
}

fn member_row(group: &Snapshot, member: &GroupMember) -> MemberRow {
    let client = group.kafka_member(&member.id);
    let in_zookeeper = client.is_none() && member.is_registered();
    let is_persistent = in_zookeeper && member.session_id == 0;
    let persistent_note =
        is_persistent.then(|| "the registration is a persistent node, which never expires".to_owned());

    let by_topic = group.owned_by(&member.id).into_iter();
    let partitions: Vec<_> =
        by_topic.map(|(topic, partitions)| Owned { topic: topic.to_owned(), partitions }).collect();

    MemberRow {
        group: group.view.group.clone(),
        coordination: group.coordination,
        member: member.id.clone(),
        client_id: client.map(|client| client.client_id.clone()),
        client_host: host(group, &member.id),
        instance: client.and_then(|client| client.instance.clone()),
        subscription: subscription(member),
        streams: (in_zookeeper && member.error.is_empty()).then_some(member.streams),
        owned: partitions.iter().map(|owned| owned.partitions.len()).sum(),
        partitions,
        since: time::text(member.since_ms).filter(|_| in_zookeeper),
        note: non_empty(&member.error).or(persistent_note),
    }
}

/// A member's subscription in ZooKeeper: its topics, or a filter such as `white list orders.*`.
fn subscription(member: &GroupMember) -> Option<String> {
    match member.pattern.as_str() {
        "" | GroupMember::IN_KAFKA => None,
        "static" => Some(member.subscription.clone()),
        pattern => Some(format!("{} {}", pattern.replace('_', " "), member.subscription)),
    }
}

/// The row in the table of partitions for a member that owns none.
fn idle_member_row(group: &Snapshot, member: &MemberRow) -> PartitionRow {
    let placeholder = GroupPartition { owner_member: member.member.clone(), ..GroupPartition::default() };
    PartitionRow {
        topic: None,
        partition: None,
        note: Some("a member without partitions".to_owned()),
        ..partition_row(group, &placeholder)
    }
}

fn partition_row(group: &Snapshot, partition: &GroupPartition) -> PartitionRow {
    // A missing owner needs no note, because the column OWNER shows it.
    let problems = partition.problems().filter(|problem| *problem != PartitionProblem::Unowned);

    PartitionRow {
        group: group.view.group.clone(),
        coordination: group.coordination,
        topic: Some(partition.topic.clone()),
        partition: Some(partition.partition),
        committed: partition.committed(),
        offset_store: offset_store(group, partition),
        committed_zookeeper: partition.committed_zookeeper,
        committed_kafka: partition.committed_kafka,
        log_end: partition.log_end,
        lag: partition.lag,
        owner: partition.owner_thread.clone(),
        member: non_empty(&partition.owner_member),
        shared_by: group.shared_by(partition),
        client_host: host(group, &partition.owner_member),
        since: partition.thread_since_ms.and_then(time::text),
        note: non_empty(&joined(problems, "; ")),
    }
}

/// The store that has the offset from which the group resumes, or `None` if there is no offset.
fn offset_store(group: &Snapshot, partition: &GroupPartition) -> Option<Store> {
    // The larger offset applies, and `None` is less than any offset.
    let store = match partition.committed_zookeeper.cmp(&partition.committed_kafka) {
        _ if group.is_share() => Store::Share,
        Ordering::Less => Store::Kafka,
        Ordering::Equal => Store::Both,
        Ordering::Greater => Store::ZooKeeper,
    };

    partition.committed().is_some().then_some(store)
}

/// A member's host. In ZooKeeper it is part of the id, unless `consumer.id` is set.
fn host(group: &Snapshot, member: &str) -> Option<String> {
    if let Some(client) = group.kafka_member(member) {
        return Some(client.host.clone());
    }

    GroupMember::host_in_id(&group.view.group, member).map(str::to_owned)
}
