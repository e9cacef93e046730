//! Listing, describing and deleting the brokers' groups of every type.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use futures_util::future::join_all;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::consumer_group_describe::ConsumerGroupDescribeRequest;
use kafka_troupe_proto::kafka::delete_groups::DeleteGroupsRequest;
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::frame::Extended;
use kafka_troupe_proto::kafka::list_groups::{ListGroupsRequest, ListedGroup};
use kafka_troupe_proto::kafka::offsets_topic::OFFSETS_TOPIC;

use super::kafka::AttemptError;
use super::kafka_describe::{consumers_at, describe_at};
use super::{AdminError, KafkaAdmin};
use crate::clients::broker_connection::BrokerConnection;
use crate::clients::brokers::{Acl, BrokerAddress, Topics};

/// The type of groups that use the protocol from before KIP-848.
pub(super) const CLASSIC: &str = "classic";

pub(super) const SHARE: &str = "share";

/// The group types that are consumer groups.
const TYPES: [&str; 2] = [CLASSIC, "consumer"];

/// A group as listed by [`KafkaAdmin::groups`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KafkaGroupListing {
    /// The group id.
    pub name: String,
    /// `classic`, `consumer` (KIP-848), `share` or `streams`; `None` on Kafka 3.7, which does not report the type.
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
    /// `Stable`, `Empty`, `PreparingRebalance`, `CompletingRebalance` (`AwaitingSync` below 1.1), `Assigning`,
    /// `Reconciling`.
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
    /// The assigned partitions, sorted; empty while a classic group rebalances, or if the member is not a consumer.
    pub partitions: Vec<TopicPartition>,
    /// The topics that the member subscribes to by name; empty while a classic group rebalances.
    pub topics: Vec<Arc<str>>,
}

impl KafkaAdmin {
    /// Lists the brokers' groups of every type, sorted by name, and any reasons why the list may be incomplete.
    ///
    /// # Errors
    /// [`AdminError::Unsupported`] if all brokers run 0.8; [`AdminError::Unreachable`] if no broker lists its groups;
    /// [`AdminError::Refused`] if access is denied.
    pub async fn groups(&self) -> Result<(Vec<KafkaGroupListing>, Vec<String>), AdminError> {
        let brokers =
            self.retry("brokers", async || Ok(self.client.metadata(Some(&Topics::new())).await?)).await?;
        let brokers = BrokerAddress::listed(&brokers);
        let asked = join_all(brokers.iter().map(async |broker| {
            let what = format!("groups of broker {}", broker.id);
            self.retry(what, async || list(&mut *self.client.connect_checked(broker).await?).await).await
        }));
        let (mut groups, mut errors) = (BTreeMap::new(), Vec::new());
        for reported in asked.await {
            match reported {
                Ok(reported) => groups.extend(reported.into_iter().map(|it| (it.name.clone(), it))),
                Err(error) => errors.push(error),
            }
        }
        let mut reasons: Vec<_> = errors.iter().map(ToString::to_string).collect();
        match errors.pop() {
            Some(error @ (AdminError::Unsupported { .. } | AdminError::Refused { .. }))
                if reasons.len() == brokers.len() =>
            {
                Err(error)
            }
            Some(_) if reasons.len() == brokers.len() => {
                Err(AdminError::Unreachable { why: reasons.join("; ") })
            }
            _ => {
                reasons.extend(self.retry("leaders", || self.leaderless()).await?);
                Ok((groups.into_values().collect(), reasons))
            }
        }
    }

    /// Reports leaderless partitions of the offsets topic: the only sign that a stopped broker's groups are missing.
    async fn leaderless(&self) -> Result<Option<String>, AttemptError> {
        let found = self.client.clone().leaders([OFFSETS_TOPIC.into()].into(), BTreeSet::new()).await;
        let leaders = found.map_err(AttemptError::Retriable)?;
        let count = leaders.partitions_of(OFFSETS_TOPIC);
        let keys = (0..i32::try_from(count).unwrap_or(0)).map(|it| TopicPartition::new(OFFSETS_TOPIC, it));
        let without = keys.filter(|key| leaders.of(key).is_err()).count();
        let why = || format!("{without} of {count} partitions of {OFFSETS_TOPIC} have no leader");
        Ok((without > 0).then(why))
    }

    /// Describes a group's state and members.
    ///
    /// # Errors
    /// [`AdminError::NoSuchGroup`]; [`AdminError::Unsupported`] before Kafka 0.9, unless the group has offsets there.
    pub async fn describe(&self, group: &str) -> Result<KafkaGroup, AdminError> {
        let what = format!("description of group {group:?}");
        let described = async || match self.coordinator_if_any(group).await? {
            Some(mut connection) => describe_at(&mut connection, group).await,
            None => Err(AttemptError::NoSuchGroup),
        };
        match self.retry_for_group(what, group, described).await {
            // brokers before 0.10.1 cannot describe a group that only has offsets; before 0.9, any group
            Err(AdminError::NoSuchGroup { .. } | AdminError::Unsupported { .. })
                if !self.committed(group, None).await?.is_empty() =>
            {
                Ok(KafkaGroup::of_offsets(group))
            }
            described => described,
        }
    }

    /// Describes a classic or KIP-848 group without listing groups. `None` if the coordinator has no such group.
    pub(crate) async fn consumers(&self, group: &str) -> Result<Option<KafkaGroup>, AdminError> {
        let described = async || match self.coordinator_if_any(group).await? {
            Some(mut coordinator) => consumers_at(&mut coordinator, group).await,
            None => Ok(None),
        };
        self.retry_for_group(format!("members of group {group:?}"), group, described).await
    }

    /// Deletes an empty group and its offsets.
    ///
    /// # Errors
    /// [`AdminError::NoSuchGroup`], [`AdminError::Active`], [`AdminError::OfAnotherType`]; [`AdminError::Unsupported`]
    /// before Kafka 1.1, if the group exists.
    pub async fn delete_group(&self, group: &str) -> Result<(), AdminError> {
        self.check_type(group).await?;
        let request = Extended(DeleteGroupsRequest { groups: vec![group.into()] });
        let was_sent = AtomicBool::new(false);
        let deleted = async || {
            let coordinator = self.coordinator_if_any(group).await?;
            let was_sent = was_sent.swap(true, Relaxed);
            let answer = coordinator.ok_or(AttemptError::NoSuchGroup)?.call(&request).await?;
            let error = answer.results.first().map_or(ErrorCode::UnknownServerError, |(_, error)| *error);
            match error.ok().map_err(|error| AttemptError::needing(Acl::Delete, group, error)) {
                // an earlier attempt deleted the group, and its response was lost
                Err(AttemptError::NoSuchGroup) if was_sent => Ok(()),
                deleted => deleted,
            }
        };
        match self.retry_for_group(format!("deletion of group {group:?}"), group, deleted).await {
            Err(AdminError::Active { group, .. }) => Err(self.active(group).await),
            Err(why @ AdminError::Unsupported { .. }) => match self.describe(group).await {
                Err(AdminError::NoSuchGroup { .. } | AdminError::Unsupported { .. }) => {
                    Err(AdminError::NoSuchGroup { group: group.to_owned() })
                }
                _ => Err(why),
            },
            deleted => deleted,
        }
    }

    /// Rejects share and streams groups, which brokers would delete too. A group that cannot be described passes.
    pub(super) async fn check_type(&self, group: &str) -> Result<(), AdminError> {
        match self.describe(group).await {
            Ok(KafkaGroup { name: group, group_type, .. }) if !TYPES.contains(&group_type.as_str()) => {
                Err(AdminError::OfAnotherType { group, group_type })
            }
            Err(missing @ AdminError::NoSuchGroup { .. }) => Err(missing),
            _ => Ok(()),
        }
    }

    /// Builds [`AdminError::Active`] with the group's member ids.
    pub(super) async fn active(&self, group: String) -> AdminError {
        let members = self.describe(&group).await.map(|it| it.members).unwrap_or_default();
        AdminError::Active { group, members: members.into_iter().map(|it| it.id).collect() }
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

/// The groups of one broker.
pub(super) async fn list(connection: &mut BrokerConnection) -> Result<Vec<KafkaGroupListing>, AttemptError> {
    let answer = connection.call(&ListGroupsRequest).await?;
    answer.error.ok().map_err(|error| AttemptError::needing(Acl::Describe, "", error))?;
    // a broker without ConsumerGroupDescribe has only classic groups
    let all_classic = connection.version_of::<ConsumerGroupDescribeRequest>().is_err();
    Ok(answer.groups.into_iter().map(|group| listing(group, all_classic)).collect())
}

fn listing(group: ListedGroup, is_classic: bool) -> KafkaGroupListing {
    let reported = group.group_type.map(|it| it.to_lowercase()).filter(|it| !it.is_empty());
    KafkaGroupListing {
        name: group.group.to_string(),
        group_type: reported.or(is_classic.then(|| CLASSIC.to_owned())),
        state: group.state.map(|state| state.to_string()),
        protocol_type: group.protocol_type.to_string(),
    }
}
