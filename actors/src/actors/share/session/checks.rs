//! Checks that the brokers can serve a share group, and that the group's settings fit the member.

use kafka_troupe_proto::kafka::describe_configs::{DescribeConfigsRequest, DescribeConfigsResponse};
use kafka_troupe_proto::kafka::describe_share_group_offsets::DescribeShareGroupOffsetsRequest;
use kafka_troupe_proto::kafka::metadata::MetadataRequest;
use kafka_troupe_proto::kafka::share_fetch::{Refusal, ShareFetchRequest};
use kafka_troupe_proto::kafka::share_group_describe::{
    ShareGroupDescribeRequest, ShareGroupDescribeResponse,
};
use kafka_troupe_proto::share::{BROKER_KEYS, GroupSettings};
use kafka_troupe_proto::{Disposition, ErrorCode};

use super::{MembershipFailure, ask_coordinator};
use crate::actors::share::{Member, Refused};
use crate::base::tasks::Erase as _;
use crate::clients::brokers::{BrokerAddress, Connection, RETRY_QUIET_PERIOD, Topics, check_security};

const STATE_TOPIC: &str = "__share_group_state";
const STATE_REPLICATION_KEY: &str = "share.coordinator.state.topic.replication.factor";
/// The resource type of a broker in DescribeConfigs.
const BROKER_RESOURCE: i8 = 4;

/// What to do if the brokers cannot create the topic in which they keep share groups.
pub(super) fn state_topic_advice(brokers: usize) -> String {
    format!(
        "the topic {STATE_TOPIC} needs {STATE_REPLICATION_KEY} live brokers; start more, or set \
         {STATE_REPLICATION_KEY}={brokers} and \
         share.coordinator.state.topic.min.isr=1 on the brokers and restart them"
    )
}

/// What the coordinator knows of a share group.
enum Presence {
    Missing,
    Empty,
    WithMembers,
}

/// Checks the brokers' version, the group's settings, that the brokers can store the group, and that a new
/// group skips no records.
pub(super) async fn before_joining(member: &Member) -> Result<(), MembershipFailure> {
    let client = &member.parts.client;
    let topics = &Topics::from([STATE_TOPIC.into()]);

    // This yields `None` for a broker that is too old.
    let read_metadata = |mut connection: Connection| async move {
        match connection.version_of::<ShareFetchRequest>() {
            Ok(_) => connection.metadata(Some(topics)).await.map(Some),
            // The port of a controller has no share fetch either, but it also lacks Metadata, and so gives an
            // error.
            Err(_) => connection.version_of::<MetadataRequest>().map(|_| None),
        }
    };
    let metadata = match client.ask_any(client.candidates(), read_metadata).erased().await {
        Ok((_, Some(metadata))) => metadata,
        Ok((broker, None)) => {
            return Err(MembershipFailure::lasting(format!(
                "the broker at {} is too old for troupe.coordination=share, which must renew locks; upgrade \
                 the brokers to Kafka 4.2 or later, or set troupe.coordination=kafka",
                broker.address()
            )));
        }
        Err(unanswered) => {
            let checked = Box::pin(check_security(&client.candidates(), &client.options)).await;
            checked.map_err(|why| MembershipFailure::Lasting(Refused::Security(why)))?;
            return Err(MembershipFailure::Passing(unanswered.into()));
        }
    };
    if let Some(id) = &metadata.cluster_id {
        client.options.cluster.set(id.clone());
    }

    if let Some(conflict) = read_settings(member).await? {
        return Err(MembershipFailure::lasting(conflict));
    }

    let lacks_state_topic =
        metadata.topics.iter().any(|topic| topic.error == ErrorCode::UnknownTopicOrPartition);
    if lacks_state_topic {
        let brokers = BrokerAddress::listed(&metadata);
        let live = brokers.len();

        // Without the ACL to read this, the missing assignment is reported instead.
        if let Some(needed) = replication(member, &brokers).await
            && needed > live
        {
            let advice = state_topic_advice(live);
            return Err(MembershipFailure::Passing(format!(
                "only {live} of {needed} brokers are live, and {advice}"
            )));
        }
    }

    let config = &member.parts.config;
    let skips_records = member.state().settings.skips_unasked(config);
    if skips_records && Box::pin(is_new_group(member)).await? {
        return Err(MembershipFailure::lasting(GroupSettings::explain_skipping_start(config)));
    }

    Ok(())
}

/// Whether the group has neither members nor start offsets, so that this member's fetches would decide where
/// it starts.
async fn is_new_group(member: &Member) -> Result<bool, MembershipFailure> {
    let group = member.parts.config.group_id.as_str();

    let request = ShareGroupDescribeRequest { groups: vec![group.into()] };
    match ask_coordinator(member, &request, read_presence).await? {
        Presence::Missing => return Ok(true),
        Presence::WithMembers => return Ok(false),
        Presence::Empty => {}
    }

    let request = DescribeShareGroupOffsetsRequest { group: group.into() };
    let partitions =
        ask_coordinator(member, &request, |response| response.result.map(|()| response.partitions)).await?;

    // A partition with an error may have a start offset.
    Ok(partitions
        .iter()
        .all(|(_, progress)| progress.as_ref().is_ok_and(|known| known.start_offset.is_none())))
}

fn read_presence(response: ShareGroupDescribeResponse) -> Result<Presence, Refusal> {
    let Some(group) = response.groups.into_iter().next() else { return Ok(Presence::Missing) };

    // Only the message tells a group of another type from a missing one.
    let is_of_other_type = group.message.as_ref().is_some_and(|text| text.contains("not a share group"));

    match group.error {
        ErrorCode::None if group.members.is_empty() => Ok(Presence::Empty),
        // The brokers hide a group whose members read a topic that this client may not describe.
        ErrorCode::None | ErrorCode::TopicAuthorizationFailed => Ok(Presence::WithMembers),
        ErrorCode::GroupIdNotFound if !is_of_other_type => Ok(Presence::Missing),
        error => Err(Refusal { error, message: group.message }),
    }
}

/// The replication factor with which the brokers would create the state topic.
async fn replication(member: &Member, brokers: &[BrokerAddress]) -> Option<usize> {
    let response = describe_broker(member, brokers, &[STATE_REPLICATION_KEY]).await;
    response.ok()?.value(STATE_REPLICATION_KEY)?.parse().ok()
}

/// Reads settings of any of these brokers. A broker describes only itself.
async fn describe_broker(
    member: &Member,
    brokers: &[BrokerAddress],
    keys: &[&str],
) -> Result<DescribeConfigsResponse, MembershipFailure> {
    let mut result = Err(MembershipFailure::Passing("the metadata lists no broker".to_owned()));

    for broker in brokers {
        let request = DescribeConfigsRequest {
            resource_type: BROKER_RESOURCE,
            name: broker.id.to_string().into(),
            keys: Some(keys.iter().map(|key| (*key).into()).collect()),
        };
        result = describe(member, vec![broker.clone()], &request).await;
        if result.is_ok() {
            break;
        }
    }
    result
}

/// Reads the group's settings, and warns of new ways to lose records. Returns how the settings contradict the
/// member's.
pub(super) async fn read_settings(member: &Member) -> Result<Option<String>, MembershipFailure> {
    let client = &member.parts.client;
    let config = &member.parts.config;

    let name = config.group_id.as_str().into();
    let request = DescribeConfigsRequest { resource_type: DescribeConfigsRequest::GROUP, name, keys: None };
    let response = describe(member, client.candidates(), &request).await?;
    let retriable = response.results.iter().find(|result| result.error.disposition() == Disposition::Retry);
    if let Some(result) = retriable {
        return Err(MembershipFailure::Passing(format!(
            "cannot read the settings of the share group: {}",
            result.error
        )));
    }

    let mut settings = GroupSettings::from(&response);
    if settings.lacks_limits() {
        let metadata = client.metadata(Some(&member.parts.topics)).await;
        let metadata = metadata.map_err(|unanswered| MembershipFailure::Passing(unanswered.into()))?;
        let brokers = BrokerAddress::listed(&metadata);
        let of_broker = describe_broker(member, &brokers, &BROKER_KEYS).await?;
        settings.complete(&of_broker);
    }

    member.backlog.set_delivery_limit(settings.delivery_limit);
    let previous = std::mem::replace(&mut member.state().settings, settings.clone());
    let has_changed = previous != settings;

    let conflict = settings.conflict(config);
    if conflict.is_none() && (has_changed || member.joined.borrow().is_none()) {
        for warning in settings.warnings(config) {
            let is_new_warning = client.cluster.is_new_cause("settings", &warning, RETRY_QUIET_PERIOD);
            if is_new_warning {
                tracing::warn!(group = config.group_id, "{warning}");
            }
        }
    }

    Ok(conflict)
}

async fn describe(
    member: &Member,
    brokers: Vec<BrokerAddress>,
    request: &DescribeConfigsRequest,
) -> Result<DescribeConfigsResponse, MembershipFailure> {
    let ask = |mut connection: Connection| async move { connection.call(request).await };
    let answered = member.parts.client.ask_any(brokers, ask).erased().await;
    answered.map(|(_, response)| response).map_err(|unanswered| MembershipFailure::Passing(unanswered.into()))
}
