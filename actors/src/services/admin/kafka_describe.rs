//! Describes one of the brokers' groups, of any type.

use kafka_troupe_proto::collections::SharedSort;
use kafka_troupe_proto::kafka::consumer_group_describe::{
    ConsumerGroupDescribeRequest, DescribedConsumerGroup,
};
use kafka_troupe_proto::kafka::consumer_protocol::ConsumerSubscription;
use kafka_troupe_proto::kafka::describe_groups::{DescribeGroupsRequest, DescribedGroup, DescribedMember};
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::offsets_topic::ConsumerAssignment;
use kafka_troupe_proto::kafka::share_group_describe::ShareGroupDescribeRequest;

use super::kafka::AttemptError;
use super::kafka_groups::{CLASSIC, KafkaGroup, KafkaMember, SHARE, list};
use crate::clients::broker_connection::BrokerConnection;
use crate::clients::brokers::Acl;

/// The state that DescribeGroups reports for an unknown group.
const DEAD: &str = "Dead";

/// Describes a classic or KIP-848 group. ConsumerGroupDescribe does not find the former, and DescribeGroups reports the
/// latter as `Dead`.
pub(super) async fn consumers_at(
    connection: &mut BrokerConnection,
    group: &str,
) -> Result<Option<KafkaGroup>, AttemptError> {
    if let Some(found) = consumer(connection, group).await? {
        return Ok(Some(found));
    }
    match classic(connection, group).await? {
        // a KIP-848 member may have converted the group between the two requests
        None => consumer(connection, group).await,
        found => Ok(found),
    }
}

/// Describes a group of any type. A streams group has only what ListGroups reports.
pub(super) async fn describe_at(
    connection: &mut BrokerConnection,
    group: &str,
) -> Result<KafkaGroup, AttemptError> {
    if let Some(found) = consumers_at(connection, group).await? {
        return Ok(found);
    }
    let listed = list(connection).await?.into_iter().find(|listed| listed.name == group);
    let listed = listed.ok_or(AttemptError::NoSuchGroup)?;
    if listed.group_type.as_deref() == Some(SHARE)
        && let Some(found) = share(connection, group).await?
    {
        return Ok(found);
    }
    Ok(KafkaGroup {
        name: listed.name,
        group_type: listed.group_type.unwrap_or_else(|| CLASSIC.to_owned()),
        state: listed.state.unwrap_or_default(),
        assignor: String::new(),
        members: Vec::new(),
    })
}

async fn consumer(
    connection: &mut BrokerConnection,
    group: &str,
) -> Result<Option<KafkaGroup>, AttemptError> {
    if connection.version_of::<ConsumerGroupDescribeRequest>().is_err() {
        return Ok(None);
    }
    let request = ConsumerGroupDescribeRequest { groups: vec![group.into()] };
    found(group, "consumer", connection.call(&request).await?.groups)
}

pub(super) async fn share(
    connection: &mut BrokerConnection,
    group: &str,
) -> Result<Option<KafkaGroup>, AttemptError> {
    if connection.version_of::<ShareGroupDescribeRequest>().is_err() {
        return Ok(None);
    }
    let request = ShareGroupDescribeRequest { groups: vec![group.into()] };
    found(group, SHARE, connection.call(&request).await?.groups)
}

fn found(
    group: &str,
    group_type: &str,
    answer: Vec<DescribedConsumerGroup>,
) -> Result<Option<KafkaGroup>, AttemptError> {
    let Some(described) = answer.into_iter().next() else { return Ok(None) };
    match described.error {
        ErrorCode::None => Ok(Some(of_consumers(described, group_type))),
        // the group is unknown or of another type, or the broker has this type disabled
        ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion => Ok(None),
        error => Err(AttemptError::refused(
            error,
            Acl::Describe.explain_offset(error, group, "subscriptions of the group"),
        )),
    }
}

fn of_consumers(group: DescribedConsumerGroup, group_type: &str) -> KafkaGroup {
    let members = group.members.into_iter().map(|member| KafkaMember {
        id: member.member.to_string(),
        client_id: member.client_id.to_string(),
        host: host(&member.client_host),
        instance: member.instance.map(|instance| instance.to_string()),
        partitions: member.partitions,
        topics: member.topics,
    });
    KafkaGroup {
        name: group.group.to_string(),
        group_type: group_type.to_owned(),
        state: group.state.to_string(),
        assignor: group.assignor.to_string(),
        members: in_order(members.collect()),
    }
}

async fn classic(connection: &mut BrokerConnection, group: &str) -> Result<Option<KafkaGroup>, AttemptError> {
    let request = DescribeGroupsRequest { groups: vec![group.into()] };
    let answer = connection.call(&request).await?;
    let Some(described) = answer.groups.into_iter().next() else { return Ok(None) };
    described.error.ok().map_err(|error| AttemptError::needing(Acl::Describe, group, error))?;
    Ok((&*described.state != DEAD).then(|| of_classic(described)))
}

fn of_classic(group: DescribedGroup) -> KafkaGroup {
    let are_consumers = &*group.protocol_type == "consumer";
    let members = group.members.into_iter().map(|member| of_member(member, are_consumers));
    KafkaGroup {
        name: group.group.to_string(),
        group_type: CLASSIC.to_owned(),
        state: group.state.to_string(),
        assignor: group.protocol.to_string(),
        members: in_order(members.collect()),
    }
}

/// An assignment that cannot be decoded is in another format, and counts as empty.
fn of_member(member: DescribedMember, is_consumer: bool) -> KafkaMember {
    let assignment = is_consumer.then(|| ConsumerAssignment::decode(member.assignment).ok()).flatten();
    let subscription = is_consumer.then(|| ConsumerSubscription::decode(member.metadata).ok()).flatten();
    KafkaMember {
        id: member.member.to_string(),
        client_id: member.client_id.to_string(),
        host: host(&member.client_host),
        instance: member.instance.map(|instance| instance.to_string()),
        partitions: assignment.map(|it| it.partitions).unwrap_or_default(),
        topics: subscription.map(|it| it.topics).unwrap_or_default(),
    }
}

/// Java writes an address without a name as `/127.0.0.1`.
fn host(reported: &str) -> String {
    reported.trim_start_matches('/').to_owned()
}

fn in_order(mut members: Vec<KafkaMember>) -> Vec<KafkaMember> {
    members.iter_mut().for_each(|member| member.partitions.shared_sort());
    members.shared_sort_by(|one, other| one.id.cmp(&other.id));
    members
}
