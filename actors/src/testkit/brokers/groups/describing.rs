//! Responds to DescribeGroups, ConsumerGroupDescribe and DescribeConfigs.

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use kafka_protocol::messages::{
    GroupId, TopicName, consumer_group_describe_response as consumer, describe_groups_response as classic,
};

use super::super::answers::uuid;
use super::classic::Phase;
use super::consumer::{Partitions, by_topic, name_of};
use super::{Error, Group, Groups, Topics, require, text};

const CLIENT_HOST: &str = "/127.0.0.1";
const TOPIC_RESOURCE: i8 = 2;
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
        let state = match () {
            () if group.members.is_empty() => "Empty",
            () if group.epoch > group.target_epoch => "Assigning",
            () if group.is_stable() => "Stable",
            () => "Reconciling",
        };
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
            .with_group_state(text(state))
            .with_group_epoch(group.epoch)
            .with_assignment_epoch(group.target_epoch)
            .with_assignor_name(text(group.assignor()))
            .with_members(members.collect()))
    }

    /// Only groups and topics have a configuration here.
    pub(super) fn describe_config(
        &self,
        resource: &DescribeConfigsResource,
    ) -> Result<DescribeConfigsResult, Error> {
        if resource.resource_type == TOPIC_RESOURCE {
            let set = self.topic_configs.get(resource.resource_name.as_str()).into_iter().flatten();
            let configs = set.map(|(key, value)| {
                DescribeConfigsResourceResult::default().with_name(text(key)).with_value(Some(text(value)))
            });
            return Ok(DescribeConfigsResult::default().with_configs(configs.collect()));
        }
        require(resource.resource_type == GROUP_RESOURCE, Error::InvalidRequest)?;
        let all = [
            ("consumer.session.timeout.ms", self.session_timeout),
            ("consumer.heartbeat.interval.ms", self.heartbeat_interval),
        ];
        let keys = resource.configuration_keys.as_deref().unwrap_or_default();
        let asked = all.into_iter().filter(|(key, _)| keys.is_empty() || keys.contains(&text(key)));
        let configs = asked.map(|(key, time)| {
            let value = Some(time.as_millis().to_string().into());
            DescribeConfigsResourceResult::default().with_name(text(key)).with_value(value)
        });
        Ok(DescribeConfigsResult::default().with_configs(configs.collect()))
    }
}

fn assignment(partitions: &Partitions, topics: &Topics) -> consumer::Assignment {
    let topics = by_topic(partitions).into_iter().filter_map(|(id, partitions)| {
        let topic = consumer::TopicPartitions::default().with_topic_id(uuid(id)).with_partitions(partitions);
        Some(topic.with_topic_name(TopicName(text(name_of(id, topics)?))))
    });
    consumer::Assignment::default().with_topic_partitions(topics.collect())
}
