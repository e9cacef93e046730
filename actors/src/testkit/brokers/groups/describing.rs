//! Responds to ListGroups, DescribeGroups, ConsumerGroupDescribe and DescribeConfigs.

use std::collections::BTreeSet;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{
    GroupId, TopicName, consumer_group_describe_response as consumer, describe_groups_response as classic,
};

use super::super::answers::uuid;
use super::classic::Phase;
use super::consumer::Consumer;
use super::topics::{Partitions, Topics, by_topic, name_of};
use super::{Error, Group, Groups, State, text};

/// The host that is reported for every member.
pub(super) const CLIENT_HOST: &str = "/127.0.0.1";

// The ids of Kafka's `ConfigResource.Type`.
const TOPIC_RESOURCE: i8 = 2;
const BROKER_RESOURCE: i8 = 4;
const GROUP_RESOURCE: i8 = 32;

impl Groups {
    /// Describes one group for DescribeGroups.
    ///
    /// A group that is unknown or not classic is `Dead`. Only a stable group reports its protocol,
    /// subscriptions and assignments (`GroupMetadataManager.describeGroups`).
    pub(super) fn describe_classic(&self, id: &GroupId) -> classic::DescribedGroup {
        let described = classic::DescribedGroup::default();
        let Some(Group::Classic(group)) = self.by_id.get(id.as_str()) else {
            return described.with_group_state(text("Dead"));
        };

        let protocol = (group.phase == Phase::Stable).then_some(&group.roster.protocol);
        let members = group.roster.members.iter().map(|(id, member)| {
            let described_member = classic::DescribedGroupMember::default()
                .with_member_id(id.clone())
                .with_group_instance_id(member.join.group_instance_id.clone())
                .with_client_id(member.sender.client_id.clone())
                .with_client_host(text(CLIENT_HOST));
            let Some(protocol) = protocol else { return described_member };

            described_member
                .with_member_metadata(member.metadata(protocol))
                .with_member_assignment(member.assignment.clone())
        });

        described
            .with_group_state(format!("{:?}", group.phase).into())
            .with_protocol_type(group.roster.protocol_type.clone())
            .with_protocol_data(protocol.cloned().unwrap_or_default())
            .with_members(members.collect())
    }

    pub(super) fn describe_consumer(
        &mut self,
        id: &GroupId,
        topics: &Topics,
    ) -> Result<consumer::DescribedGroup, Error> {
        let group = self.consumer(id)?;
        let members = group.members.iter().map(|(id, member)| {
            let subscribed = member.topics.iter().map(|name| TopicName(text(name)));
            consumer::Member::default()
                .with_member_id(id.clone())
                .with_instance_id(member.instance.as_deref().map(text))
                .with_member_epoch(member.epoch)
                .with_client_id(member.sender.client_id.clone())
                .with_client_host(text(CLIENT_HOST))
                .with_subscribed_topic_names(subscribed.collect())
                .with_assignment(assignment(&(&member.assigned | &member.revoking), topics))
                .with_target_assignment(assignment(&member.target, topics))
        });

        Ok(consumer::DescribedGroup::default()
            .with_group_state(text(consumer_state(group)))
            .with_group_epoch(group.epoch)
            .with_assignment_epoch(group.target_epoch)
            .with_assignor_name(text(group.assignor()))
            .with_members(members.collect()))
    }
}

impl State {
    /// Lists all groups. One that has only offsets is listed as an empty classic group.
    pub(super) fn list_groups(&mut self) -> Vec<ListedGroup> {
        let groups = &self.coordinator.groups().by_id;
        let with_offsets = self.offsets.stored.keys().map(|(id, _)| &**id);
        let ids = BTreeSet::from_iter(groups.keys().map(String::as_str).chain(with_offsets));

        ids.into_iter().map(|id| listed(groups.get(id)).with_group_id(GroupId(text(id)))).collect()
    }

    /// Describes one resource for DescribeConfigs. A topic reports the settings that were set for it. A group
    /// or a broker reports only the settings that this cluster models, which include those that Troupe reads.
    pub(super) fn describe_config(
        &mut self,
        resource: &DescribeConfigsResource,
    ) -> Result<DescribeConfigsResult, Error> {
        let groups = self.coordinator.groups();
        if resource.resource_type == TOPIC_RESOURCE {
            let set = groups.topic_configs.get(resource.resource_name.as_str()).into_iter().flatten();
            let configs = set.map(|(key, value)| config_entry(key, value));
            return Ok(DescribeConfigsResult::default().with_configs(configs.collect()));
        }

        let all = match resource.resource_type {
            GROUP_RESOURCE => [
                vec![
                    ("consumer.session.timeout.ms", groups.session_timeout.as_millis().to_string()),
                    ("consumer.heartbeat.interval.ms", groups.heartbeat_interval.as_millis().to_string()),
                ],
                self.share_group_configs(&resource.resource_name),
            ]
            .concat(),
            BROKER_RESOURCE => self.share_broker_configs(),
            _ => return Err(Error::InvalidRequest),
        };

        let keys = resource.configuration_keys.as_deref().unwrap_or_default();
        let asked = all.into_iter().filter(|(key, _)| keys.is_empty() || keys.contains(&text(key)));
        let configs = asked.map(|(key, value)| config_entry(key, &value));
        Ok(DescribeConfigsResult::default().with_configs(configs.collect()))
    }
}

fn config_entry(key: &str, value: &str) -> DescribeConfigsResourceResult {
    DescribeConfigsResourceResult::default().with_name(text(key)).with_value(Some(text(value)))
}

/// A group's entry in a ListGroups response, without its id. `None` is a group that has only offsets.
fn listed(group: Option<&Group>) -> ListedGroup {
    let entry = |group_type: &str, protocol_type: &str, state: &str| {
        ListedGroup::default()
            .with_group_type(text(group_type))
            .with_protocol_type(text(protocol_type))
            .with_group_state(text(state))
    };

    match group {
        None => entry("classic", "", "Empty"),
        Some(Group::Classic(group)) => {
            entry("classic", &group.roster.protocol_type, &format!("{:?}", group.phase))
        }
        Some(Group::Consumer(group)) => entry("consumer", "consumer", consumer_state(group)),
        Some(Group::Share(group)) => entry("share", "share", group.state()),
    }
}

/// The name of a KIP-848 group's state (`ConsumerGroup.maybeUpdateGroupState`).
fn consumer_state(group: &Consumer) -> &'static str {
    if group.members.is_empty() {
        "Empty"
    } else if group.epoch > group.target_epoch {
        "Assigning"
    } else if group.is_stable() {
        "Stable"
    } else {
        "Reconciling"
    }
}

/// Describes an assignment. Deleted topics are omitted.
fn assignment(partitions: &Partitions, topics: &Topics) -> consumer::Assignment {
    let topics = by_topic(partitions).into_iter().filter_map(|(id, numbers)| {
        let name = name_of(id, topics)?;
        let topic = consumer::TopicPartitions::default()
            .with_topic_id(uuid(id))
            .with_topic_name(TopicName(text(name)))
            .with_partitions(numbers);
        Some(topic)
    });
    consumer::Assignment::default().with_topic_partitions(topics.collect())
}
