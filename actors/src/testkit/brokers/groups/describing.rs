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
use super::consumer::{Consumer, Partitions, by_topic, name_of};
use super::{Error, Group, Groups, State, Topics, text};

pub(super) const CLIENT_HOST: &str = "/127.0.0.1";
const TOPIC_RESOURCE: i8 = 2;
#[cfg(feature = "share")]
const BROKER_RESOURCE: i8 = 4;
const GROUP_RESOURCE: i8 = 32;

impl Groups {
    /// A group that is unknown or not classic is `Dead`. Only a stable group reports its assignments.
    pub(super) fn describe_classic(&self, id: &GroupId) -> classic::DescribedGroup {
        let described = classic::DescribedGroup::default();
        let Some(Group::Classic(group)) = self.by_id.get(id.as_str()) else {
            return described.with_group_state(text("Dead"));
        };
        let protocol = Some(&group.roster.protocol).filter(|_| group.phase == Phase::Stable);
        let members = group.roster.members.iter().map(|(id, member)| {
            classic::DescribedGroupMember::default()
                .with_member_id(id.clone())
                .with_group_instance_id(member.join.group_instance_id.clone())
                .with_client_id(member.sender.client_id.clone())
                .with_client_host(text(CLIENT_HOST))
                .with_member_metadata(protocol.map(|it| member.metadata(it)).unwrap_or_default())
                .with_member_assignment(protocol.map(|_| member.assignment.clone()).unwrap_or_default())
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
        let group = self.consumer(id, false)?;
        let members = group.members.iter().map(|(id, member)| {
            consumer::Member::default()
                .with_member_id(id.clone())
                .with_instance_id(member.instance.as_deref().map(text))
                .with_member_epoch(member.epoch)
                .with_client_id(member.sender.client_id.clone())
                .with_client_host(text(CLIENT_HOST))
                .with_subscribed_topic_names(member.topics.iter().map(|it| TopicName(text(it))).collect())
                .with_assignment(assignment(&member.assigned, topics))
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
    /// A group that has only offsets is an empty classic group.
    pub(super) fn list_groups(&mut self) -> Vec<ListedGroup> {
        let groups = &self.coordinator.groups().by_id;
        let with_offsets = self.offsets.stored.keys().map(|(id, _)| &**id);
        let ids = BTreeSet::from_iter(groups.keys().map(String::as_str).chain(with_offsets));
        let listed = ids.into_iter().map(|id| {
            let (kind, protocol, state) = match groups.get(id) {
                None => ("classic", "", text("Empty")),
                Some(Group::Classic(group)) => {
                    ("classic", group.roster.protocol_type.as_str(), format!("{:?}", group.phase).into())
                }
                Some(Group::Consumer(group)) => ("consumer", "consumer", text(consumer_state(group))),
                #[cfg(feature = "share")]
                Some(Group::Share(group)) => ("share", "share", text(group.state())),
            };
            ListedGroup::default()
                .with_group_id(GroupId(text(id)))
                .with_group_type(text(kind))
                .with_protocol_type(text(protocol))
                .with_group_state(state)
        });
        listed.collect()
    }

    /// Reports only the settings that Troupe reads.
    pub(super) fn describe_config(
        &mut self,
        resource: &DescribeConfigsResource,
    ) -> Result<DescribeConfigsResult, Error> {
        let groups = self.coordinator.groups();
        if resource.resource_type == TOPIC_RESOURCE {
            let set = groups.topic_configs.get(resource.resource_name.as_str()).into_iter().flatten();
            let configs = set.map(|(key, value)| {
                DescribeConfigsResourceResult::default().with_name(text(key)).with_value(Some(text(value)))
            });
            return Ok(DescribeConfigsResult::default().with_configs(configs.collect()));
        }
        let all = match resource.resource_type {
            GROUP_RESOURCE => [
                vec![
                    ("consumer.session.timeout.ms", groups.session_timeout.as_millis().to_string()),
                    ("consumer.heartbeat.interval.ms", groups.heartbeat_interval.as_millis().to_string()),
                ],
                #[cfg(feature = "share")]
                self.share_group_configs(&resource.resource_name),
            ]
            .concat(),
            #[cfg(feature = "share")]
            BROKER_RESOURCE => self.share_broker_configs(),
            _ => return Err(Error::InvalidRequest),
        };
        let keys = resource.configuration_keys.as_deref().unwrap_or_default();
        let asked = all.into_iter().filter(|(key, _)| keys.is_empty() || keys.contains(&text(key)));
        let configs = asked.map(|(key, value)| {
            DescribeConfigsResourceResult::default().with_name(text(key)).with_value(Some(value.into()))
        });
        Ok(DescribeConfigsResult::default().with_configs(configs.collect()))
    }
}

fn consumer_state(group: &Consumer) -> &'static str {
    match () {
        () if group.members.is_empty() => "Empty",
        () if group.epoch > group.target_epoch => "Assigning",
        () if group.is_stable() => "Stable",
        () => "Reconciling",
    }
}

fn assignment(partitions: &Partitions, topics: &Topics) -> consumer::Assignment {
    let topics = by_topic(partitions).into_iter().filter_map(|(id, partitions)| {
        let topic = consumer::TopicPartitions::default().with_topic_id(uuid(id)).with_partitions(partitions);
        Some(topic.with_topic_name(TopicName(text(name_of(id, topics)?))))
    });
    consumer::Assignment::default().with_topic_partitions(topics.collect())
}
