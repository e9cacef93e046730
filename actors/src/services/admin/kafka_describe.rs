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
use super::kafka_groups::{CLASSIC, CONSUMER, KafkaGroup, KafkaMember, SHARE, list_groups};
use crate::clients::broker_connection::BrokerConnection;
use crate::clients::brokers::Acl;

/// The state that DescribeGroups reports for an unknown group.
const DEAD: &str = "Dead";

/// Describes a classic or KIP-848 group. ConsumerGroupDescribe does not find the former, and DescribeGroups
/// reports the latter as `Dead`.
pub(super) async fn describe_consumer_group(
    connection: &mut BrokerConnection,
    group: &str,
) -> Result<Option<KafkaGroup>, AttemptError> {
    if let Some(found) = describe_kip848_group(connection, group).await? {
        return Ok(Some(found));
    }
    if let Some(found) = describe_classic_group(connection, group).await? {
        return Ok(Some(found));
    }

    // A KIP-848 member may have converted the group between the two requests.
    describe_kip848_group(connection, group).await
}

/// Describes a group of any type. A streams group has only what ListGroups reports.
pub(super) async fn describe_any_group(
    connection: &mut BrokerConnection,
    group: &str,
) -> Result<KafkaGroup, AttemptError> {
    if let Some(found) = describe_consumer_group(connection, group).await? {
        return Ok(found);
    }

    let listed = list_groups(connection).await?.into_iter().find(|listed| listed.name == group);
    let listed = listed.ok_or(AttemptError::NoSuchGroup)?;
    if listed.group_type.as_deref() == Some(SHARE)
        && let Some(found) = describe_share_group(connection, group).await?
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

/// Returns `None` if the broker has no KIP-848 group of that name, or does not support such groups.
async fn describe_kip848_group(
    connection: &mut BrokerConnection,
    group: &str,
) -> Result<Option<KafkaGroup>, AttemptError> {
    if connection.version_of::<ConsumerGroupDescribeRequest>().is_err() {
        return Ok(None);
    }

    let request = ConsumerGroupDescribeRequest { groups: vec![group.into()] };
    let response = connection.call(&request).await?;
    only_group(group, CONSUMER, response.groups)
}

/// Returns `None` if the broker has no share group of that name, or cannot describe share groups.
pub(super) async fn describe_share_group(
    connection: &mut BrokerConnection,
    group: &str,
) -> Result<Option<KafkaGroup>, AttemptError> {
    if connection.version_of::<ShareGroupDescribeRequest>().is_err() {
        return Ok(None);
    }

    let request = ShareGroupDescribeRequest { groups: vec![group.into()] };
    let response = connection.call(&request).await?;
    only_group(group, SHARE, response.groups)
}

/// Reads the only group of a ConsumerGroupDescribe or ShareGroupDescribe response.
fn only_group(
    group: &str,
    group_type: &str,
    groups: Vec<DescribedConsumerGroup>,
) -> Result<Option<KafkaGroup>, AttemptError> {
    let Some(described) = groups.into_iter().next() else { return Ok(None) };

    match described.error {
        ErrorCode::None => Ok(Some(convert_group(described, group_type))),
        // The group is unknown or of another type, or the broker has this type disabled.
        ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion => Ok(None),
        error => {
            let why = Acl::Describe.explain_offset(error, group, "subscriptions of the group");
            Err(AttemptError::refused(error, why))
        }
    }
}

fn convert_group(group: DescribedConsumerGroup, group_type: &str) -> KafkaGroup {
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

/// Returns `None` if the broker has no classic group of that name.
async fn describe_classic_group(
    connection: &mut BrokerConnection,
    group: &str,
) -> Result<Option<KafkaGroup>, AttemptError> {
    let request = DescribeGroupsRequest { groups: vec![group.into()] };
    let response = connection.call(&request).await?;

    let Some(described) = response.groups.into_iter().next() else { return Ok(None) };
    described.error.ok().map_err(|error| AttemptError::needing(Acl::Describe, group, error))?;
    if &*described.state == DEAD {
        return Ok(None);
    }
    Ok(Some(convert_classic_group(described)))
}

fn convert_classic_group(group: DescribedGroup) -> KafkaGroup {
    let are_consumers = &*group.protocol_type == "consumer";
    let members = group.members.into_iter().map(|member| convert_classic_member(member, are_consumers));

    KafkaGroup {
        name: group.group.to_string(),
        group_type: CLASSIC.to_owned(),
        state: group.state.to_string(),
        assignor: group.protocol.to_string(),
        members: in_order(members.collect()),
    }
}

/// Converts a member of a classic group. An assignment or a subscription that cannot be decoded is in another
/// format, and counts as empty.
fn convert_classic_member(member: DescribedMember, is_consumer: bool) -> KafkaMember {
    let mut partitions = Vec::new();
    let mut topics = Vec::new();
    if is_consumer {
        if let Ok(assignment) = ConsumerAssignment::decode(member.assignment) {
            partitions = assignment.partitions;
        }
        if let Ok(subscription) = ConsumerSubscription::decode(member.metadata) {
            topics = subscription.topics;
        }
    }

    KafkaMember {
        id: member.member.to_string(),
        client_id: member.client_id.to_string(),
        host: host(&member.client_host),
        instance: member.instance.map(|instance| instance.to_string()),
        partitions,
        topics,
    }
}

/// Removes the slash with which Java writes an address that has no name, as in `/127.0.0.1`.
fn host(reported: &str) -> String {
    reported.trim_start_matches('/').to_owned()
}

/// Sorts the members by id, and the partitions of each.
fn in_order(mut members: Vec<KafkaMember>) -> Vec<KafkaMember> {
    for member in &mut members {
        member.partitions.shared_sort();
    }
    members.shared_sort_by(|one, other| one.id.cmp(&other.id));
    members
}
