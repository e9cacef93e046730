//! Converts a snapshot to the rows of the three tables.

use std::cmp::Ordering;

use kafka_troupe::proto::schemas::group::PartitionProblem;
use kafka_troupe::proto::schemas::group::v1::{GroupMember, GroupPartition};

use super::super::Coordination;
use super::super::snapshot::{Snapshot, hidden_members, non_empty};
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
        let members: Vec<_> = group.view.members.iter().map(|it| member(group, it)).collect();
        let idle = members.iter().filter(|it| it.owned == 0).map(|it| PartitionRow {
            topic: None,
            partition: None,
            note: Some("a member without partitions".to_owned()),
            ..partition(group, &GroupPartition { owner_member: it.member.clone(), ..Default::default() })
        });
        let partitions = group.view.partitions.iter().map(|it| partition(group, it)).chain(idle).collect();
        Self { state: state(group), members, partitions }
    }
}

fn state(group: &Snapshot) -> StateRow {
    StateRow {
        group: group.view.group.clone(),
        coordination: group.coordination,
        r#type: group.kafka_type(),
        state: match group.coordination {
            Coordination::Kafka => group.kafka_state(),
            Coordination::ZooKeeper => Some(Coordination::state(group.view.members.len()).to_owned()),
        },
        assignor: group.kafka.as_ref().and_then(|it| non_empty(&it.assignor)),
        members: group.member_count(),
        partitions: group.view.partitions.len(),
        lag: group.lag(),
        note: group
            .kafka
            .as_ref()
            .and_then(hidden_members)
            .or(group.stage.map(|it| format!("stage of the move: {it}"))),
    }
}

fn member(group: &Snapshot, member: &GroupMember) -> MemberRow {
    let (client, owned) = (group.kafka_member(&member.id), group.owned_by(&member.id));
    let in_zookeeper = client.is_none() && member.is_registered();
    let persistent = (in_zookeeper && member.session_id == 0)
        .then(|| "the registration is a persistent node, which never expires".to_owned());
    let of_topic = |(topic, partitions): (&str, _)| Owned { topic: topic.to_owned(), partitions };
    MemberRow {
        group: group.view.group.clone(),
        coordination: group.coordination,
        member: member.id.clone(),
        client_id: client.map(|it| it.client_id.clone()),
        client_host: host(group, &member.id),
        instance: client.and_then(|it| it.instance.clone()),
        subscription: match member.pattern.as_str() {
            "" | GroupMember::IN_KAFKA => None,
            "static" => Some(member.subscription.clone()),
            pattern => Some(format!("{} {}", pattern.replace('_', " "), member.subscription)),
        },
        streams: (in_zookeeper && member.error.is_empty()).then_some(member.streams),
        owned: owned.values().map(Vec::len).sum(),
        partitions: owned.into_iter().map(of_topic).collect(),
        since: time::text(member.since_ms).filter(|_| in_zookeeper),
        note: non_empty(&member.error).or(persistent),
    }
}

fn partition(group: &Snapshot, partition: &GroupPartition) -> PartitionRow {
    let problems = partition.problems().filter(|it| *it != PartitionProblem::Unowned);
    let store = match partition.committed_zookeeper.cmp(&partition.committed_kafka) {
        _ if group.is_share() => Store::Share,
        Ordering::Less => Store::Kafka,
        Ordering::Equal => Store::Both,
        Ordering::Greater => Store::ZooKeeper,
    };
    PartitionRow {
        group: group.view.group.clone(),
        coordination: group.coordination,
        topic: Some(partition.topic.clone()),
        partition: Some(partition.partition),
        committed: partition.committed(),
        offset_store: partition.committed().map(|_| store),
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

/// A member's host. In ZooKeeper it is part of the id, unless `consumer.id` is set.
fn host(group: &Snapshot, member: &str) -> Option<String> {
    if let Some(client) = group.kafka_member(member) {
        return Some(client.host.clone());
    }
    GroupMember::host_in_id(&group.view.group, member).map(str::to_owned)
}
