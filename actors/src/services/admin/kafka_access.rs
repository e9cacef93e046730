//! Tells topics and groups that an ACL hides from those that do not exist.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_troupe_proto::collections::CollectTree;
use kafka_troupe_proto::kafka::describe_groups::DescribeGroupsRequest;
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::list_groups::ListGroupsRequest;

use super::kafka::AttemptError;
use super::{AdminError, KafkaAdmin};
use crate::clients::brokers::{Acl, BrokerAddress, Connection, Topics, denied_topics, topic_denial};
use crate::services::topic_metadata::KnownTopic;

impl KafkaAdmin {
    /// Lists all topics like [`topics`](Self::topics), and checks that no ACL hides one of `names`.
    ///
    /// # Errors
    /// [`AdminError::Refused`] with the ACLs to grant; [`AdminError::TimedOut`] if no broker responds.
    pub async fn topics_including(
        &self,
        names: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Result<BTreeMap<Arc<str>, KnownTopic>, AdminError> {
        let names: Topics = names.into_iter().map(|name| name.as_ref().into()).collect_tree();
        let mut topics = self.topics().await?;
        self.add_newer_partitions(&names, &mut topics).await?;

        self.check_access(names.iter().filter(|name| !topics.contains_key(*name))).await?;
        Ok(topics)
    }

    /// Adds the partitions of the topics `names` that the broker which has listed `topics` may not know yet.
    async fn add_newer_partitions(
        &self,
        names: &Topics,
        topics: &mut BTreeMap<Arc<str>, KnownTopic>,
    ) -> Result<(), AdminError> {
        if names.is_empty() {
            return Ok(());
        }

        let lookup = async || {
            self.client.clone().confirmed_leaders(names.clone()).await.map_err(AttemptError::Retriable)
        };
        let leaders = self.retry("topics", lookup).await?;

        for name in names.iter().filter(|name| leaders.partitions_of(name) > 0) {
            let listed = || KnownTopic { id: leaders.topic_id(name), ..KnownTopic::default() };
            let partitions = &mut topics.entry(Arc::clone(name)).or_insert_with(listed).partitions;
            partitions.extend(partitions.len() as i32..leaders.partitions_of(name) as i32);
        }
        Ok(())
    }

    /// Checks that the client may describe `topics`, whether or not they exist.
    ///
    /// # Errors
    /// [`AdminError::Refused`] with the ACLs to grant; [`AdminError::TimedOut`] if no broker responds.
    pub async fn check_access(
        &self,
        topics: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Result<(), AdminError> {
        let topics: Topics = topics.into_iter().map(|name| name.as_ref().into()).collect_tree();
        if topics.is_empty() {
            return Ok(());
        }

        self.retry("topics", async || {
            let topics = &topics;
            let request = |mut connection: Connection| async move {
                denied_topics(&mut connection, topics.clone()).await
            };
            let (_, denied) = self.client.ask_any(self.client.candidates(), request).await?;
            if denied.is_empty() {
                return Ok(());
            }

            let denials: Vec<_> = denied.iter().map(|topic| topic_denial(topic)).collect();
            Err(AttemptError::Permanent(denials.join("; ")))
        })
        .await
    }

    /// Whether `broker` may be the coordinator of an existing `group`. Fails if the client may not describe
    /// the group.
    pub(super) async fn may_coordinate(
        &self,
        broker: &BrokerAddress,
        group: &str,
    ) -> Result<bool, AttemptError> {
        let mut connection = self.client.connect_checked(broker).await?;
        let listed = connection.call(&ListGroupsRequest).await?;

        // Before Kafka 2.1, the list needs an ACL on the cluster, without which nothing is known. Later
        // versions omit the denied groups, so DescribeGroups must tell those from missing ones.
        let is_list_denied = listed.error == ErrorCode::ClusterAuthorizationFailed;
        if is_list_denied || listed.groups.iter().any(|listed| *listed.group == *group) {
            return Ok(true);
        }
        listed.error.ok()?;

        let response = connection.call(&DescribeGroupsRequest { groups: vec![group.into()] }).await?;
        match response.groups.first().map(|described| described.error) {
            Some(error @ ErrorCode::GroupAuthorizationFailed) => {
                Err(AttemptError::needing(Acl::Describe, group, error))
            }
            _ => Ok(false),
        }
    }
}
