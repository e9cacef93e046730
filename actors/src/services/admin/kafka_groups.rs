//! Listing, describing and deleting the brokers' groups of every type.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use futures_util::future::join_all;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::consumer_group_describe::ConsumerGroupDescribeRequest;
use kafka_troupe_proto::kafka::delete_groups::DeleteGroupsRequest;
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::list_groups::{ListGroupsRequest, ListedGroup};
use kafka_troupe_proto::kafka::offsets_topic::OFFSETS_TOPIC;

use super::kafka::AttemptError;
use super::kafka_describe::{describe_any_group, describe_consumer_group};
use super::{AdminError, KafkaAdmin};
use crate::clients::broker_connection::BrokerConnection;
use crate::clients::brokers::{Acl, BrokerAddress, Topics};

/// The type of groups that use the protocol from before KIP-848.
pub(super) const CLASSIC: &str = "classic";

/// The type of groups that use the protocol of KIP-848.
pub(super) const CONSUMER: &str = "consumer";

/// The type of share groups (KIP-932).
pub(super) const SHARE: &str = "share";

/// The group types that are consumer groups.
const CONSUMER_GROUP_TYPES: [&str; 2] = [CLASSIC, CONSUMER];

/// A group as listed by [`KafkaAdmin::groups`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KafkaGroupListing {
    /// The group id.
    pub name: String,
    /// `classic`, `consumer` (KIP-848), `share` or `streams`; `None` on Kafka 3.7, which does not report the
    /// type.
    pub group_type: Option<String>,
    /// The group state, such as `Stable` or `Empty`; `None` before Kafka 2.6.
    pub state: Option<String>,
    /// The members' protocol type, such as `consumer` or `connect`; empty if the group only stores offsets.
    pub protocol_type: String,
}

/// A group as its coordinator describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KafkaGroup {
    /// The group id.
    pub name: String,
    /// `classic`, `consumer` (KIP-848), `share` or `streams`.
    pub group_type: String,
    /// `Stable`, `Empty`, `PreparingRebalance`, `CompletingRebalance` (`AwaitingSync` below 1.1),
    /// `Assigning`, `Reconciling`.
    pub state: String,
    /// The assignor; empty without members.
    pub assignor: String,
    /// The members, sorted by id; always empty for streams groups, and for share groups before Kafka 4.1.
    pub members: Vec<KafkaMember>,
}

impl KafkaGroup {
    /// Whether each member has its assignment. Otherwise the members' partitions may be incomplete.
    pub(crate) fn is_stable(&self) -> bool {
        self.state == "Stable"
    }
}

/// A member of a [`KafkaGroup`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct KafkaMember {
    /// The member id.
    pub id: String,
    /// Kafka property `client.id`.
    pub client_id: String,
    /// The member's address as the group coordinator sees it, such as `127.0.0.1`.
    pub host: String,
    /// Kafka property `group.instance.id`; `None` if it is not set, and before Kafka 2.4.
    pub instance: Option<String>,
    /// The assigned partitions, sorted; empty while a classic group rebalances, or if the member is not a
    /// consumer.
    pub partitions: Vec<TopicPartition>,
    /// The topics that the member subscribes to by name; empty while a classic group rebalances.
    pub topics: Vec<Arc<str>>,
}

impl KafkaAdmin {
    /// Lists the brokers' groups of every type, sorted by name, and any reasons why the list may be
    /// incomplete.
    ///
    /// # Errors
    /// [`AdminError::Unsupported`] if all brokers run 0.8; [`AdminError::Unreachable`] if no broker lists its
    /// groups; [`AdminError::Refused`] if access is denied.
    pub async fn groups(&self) -> Result<(Vec<KafkaGroupListing>, Vec<String>), AdminError> {
        let fetch_metadata = async || Ok(self.client.metadata(Some(&Topics::new())).await?);
        let metadata = self.retry("brokers", fetch_metadata).await?;
        let brokers = BrokerAddress::listed(&metadata);
        let results = join_all(brokers.iter().map(|broker| self.groups_of(broker))).await;

        let mut groups = BTreeMap::new();
        let mut errors = Vec::new();
        for result in results {
            match result {
                Ok(listed) => groups.extend(listed.into_iter().map(|group| (group.name.clone(), group))),
                Err(error) => errors.push(error),
            }
        }

        let mut reasons: Vec<_> = errors.iter().map(ToString::to_string).collect();
        let have_all_failed = errors.len() == brokers.len();
        if have_all_failed && let Some(last_error) = errors.pop() {
            return Err(match last_error {
                AdminError::Unsupported { .. } | AdminError::Refused { .. } => last_error,
                _ => AdminError::Unreachable { why: reasons.join("; ") },
            });
        }

        reasons.extend(self.retry("leaders", || self.describe_leaderless()).await?);
        Ok((groups.into_values().collect(), reasons))
    }

    /// Lists the groups that one broker coordinates, with retries.
    async fn groups_of(&self, broker: &BrokerAddress) -> Result<Vec<KafkaGroupListing>, AdminError> {
        let attempt = async || {
            let mut connection = self.client.connect_checked(broker).await?;
            list_groups(&mut connection).await
        };
        self.retry(format!("groups of broker {}", broker.id), attempt).await
    }

    /// Reports leaderless partitions of the offsets topic: the only sign that a stopped broker's groups are
    /// missing.
    async fn describe_leaderless(&self) -> Result<Option<String>, AttemptError> {
        let found = self.client.clone().leaders([OFFSETS_TOPIC.into()].into(), BTreeSet::new()).await;
        let leaders = found.map_err(AttemptError::Retriable)?;

        let count = leaders.partitions_of(OFFSETS_TOPIC);
        let numbers = 0..i32::try_from(count).unwrap_or(0);
        let keys = numbers.map(|number| TopicPartition::new(OFFSETS_TOPIC, number));
        let leaderless = keys.filter(|key| leaders.of(key).is_err()).count();
        if leaderless == 0 {
            return Ok(None);
        }

        Ok(Some(format!("{leaderless} of {count} partitions of {OFFSETS_TOPIC} have no leader")))
    }

    /// Describes a group's state and members.
    ///
    /// # Errors
    /// [`AdminError::NoSuchGroup`]; [`AdminError::Unsupported`] before Kafka 0.9, unless the group has
    /// offsets there.
    pub async fn describe(&self, group: &str) -> Result<KafkaGroup, AdminError> {
        let what = format!("description of group {group:?}");
        let attempt = async || match self.coordinator_if_any(group).await? {
            Some(mut coordinator) => describe_any_group(&mut coordinator, group).await,
            None => Err(AttemptError::NoSuchGroup),
        };
        let described = self.retry_for_group(what, group, attempt).await;

        // Brokers before 0.10.1 cannot describe a group that only has offsets, and brokers before 0.9 cannot
        // describe any group.
        if let Err(AdminError::NoSuchGroup { .. } | AdminError::Unsupported { .. }) = described {
            let has_offsets = !self.committed(group, None).await?.is_empty();
            if has_offsets {
                return Ok(KafkaGroup::of_offsets(group));
            }
        }
        described
    }

    /// Describes a classic or KIP-848 group without listing groups. `None` if the coordinator has no such
    /// group.
    pub(crate) async fn consumers(&self, group: &str) -> Result<Option<KafkaGroup>, AdminError> {
        let attempt = async || match self.coordinator_if_any(group).await? {
            Some(mut coordinator) => describe_consumer_group(&mut coordinator, group).await,
            None => Ok(None),
        };
        self.retry_for_group(format!("members of group {group:?}"), group, attempt).await
    }

    /// Deletes an empty group and its offsets.
    ///
    /// # Errors
    /// [`AdminError::NoSuchGroup`], [`AdminError::Active`], [`AdminError::OfAnotherType`];
    /// [`AdminError::Unsupported`] before Kafka 1.1, if the group exists.
    pub async fn delete_group(&self, group: &str) -> Result<(), AdminError> {
        self.check_type(group).await?;

        let request = DeleteGroupsRequest { groups: vec![group.into()] };
        let was_sent = AtomicBool::new(false);
        let attempt = async || {
            let coordinator = self.coordinator_if_any(group).await?;
            let is_repeated = was_sent.swap(true, Relaxed);
            let response = coordinator.ok_or(AttemptError::NoSuchGroup)?.call(&request).await?;

            let error = response.results.first().map_or(ErrorCode::UnknownServerError, |(_, error)| *error);
            match error.ok().map_err(|error| AttemptError::needing(Acl::Delete, group, error)) {
                // An earlier attempt deleted the group, and its response was lost.
                Err(AttemptError::NoSuchGroup) if is_repeated => Ok(()),
                deleted => deleted,
            }
        };

        match self.retry_for_group(format!("deletion of group {group:?}"), group, attempt).await {
            Err(AdminError::Active { group, .. }) => Err(self.active_error(group).await),
            // If the brokers cannot delete groups, a missing group is still reported as missing.
            Err(unsupported @ AdminError::Unsupported { .. }) => match self.describe(group).await {
                Err(AdminError::NoSuchGroup { .. } | AdminError::Unsupported { .. }) => {
                    Err(AdminError::NoSuchGroup { group: group.to_owned() })
                }
                _ => Err(unsupported),
            },
            deleted => deleted,
        }
    }

    /// Rejects share and streams groups, which brokers would delete too. A group that cannot be described
    /// passes.
    pub(super) async fn check_type(&self, group: &str) -> Result<(), AdminError> {
        match self.describe(group).await {
            Ok(KafkaGroup { name: group, group_type, .. })
                if !CONSUMER_GROUP_TYPES.contains(&group_type.as_str()) =>
            {
                Err(AdminError::OfAnotherType { group, group_type })
            }
            Err(missing @ AdminError::NoSuchGroup { .. }) => Err(missing),
            _ => Ok(()),
        }
    }

    /// Builds [`AdminError::Active`] with the group's member ids.
    pub(super) async fn active_error(&self, group: String) -> AdminError {
        let members = match self.describe(&group).await {
            Ok(described) => described.members.into_iter().map(|member| member.id).collect(),
            Err(_) => Vec::new(),
        };
        AdminError::Active { group, members }
    }
}

impl KafkaGroup {
    /// Describes a group that only has offsets.
    fn of_offsets(group: &str) -> Self {
        Self {
            name: group.to_owned(),
            group_type: CLASSIC.to_owned(),
            state: "Empty".to_owned(),
            assignor: String::new(),
            members: Vec::new(),
        }
    }
}

/// Sends one ListGroups request, for the groups that the broker coordinates.
pub(super) async fn list_groups(
    connection: &mut BrokerConnection,
) -> Result<Vec<KafkaGroupListing>, AttemptError> {
    let response = connection.call(&ListGroupsRequest).await?;
    response.error.ok().map_err(|error| AttemptError::needing(Acl::Describe, "", error))?;

    // A broker without ConsumerGroupDescribe has only classic groups.
    let has_only_classic = connection.version_of::<ConsumerGroupDescribeRequest>().is_err();
    let default_type = has_only_classic.then_some(CLASSIC);
    Ok(response.groups.into_iter().map(|group| listing(group, default_type)).collect())
}

/// Converts a listed group, which has `default_type` if the broker reports no type.
fn listing(group: ListedGroup, default_type: Option<&str>) -> KafkaGroupListing {
    let reported_type = group.group_type.map(|name| name.to_lowercase()).filter(|name| !name.is_empty());

    KafkaGroupListing {
        name: group.group.to_string(),
        group_type: reported_type.or(default_type.map(str::to_owned)),
        state: group.state.map(|state| state.to_string()),
        protocol_type: group.protocol_type.to_string(),
    }
}
