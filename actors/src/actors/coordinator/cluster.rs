//! Keeps a member on its group's Kafka cluster. It is checked before the member registers and at every read of the
//! group; from then on every new broker connection checks the id itself.
//!
//! Only members with `bootstrap.servers` record the id. For the others, Kafka's `/cluster/id` beside the group is the
//! record, and the group's nodes stay exactly those of the Scala consumer.

use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::group::Member;
use kafka_troupe_proto::zk::registration::Subscription;

use super::topics::Reading;
use super::{CoordinatorParts, Znodes};
use crate::clients::broker_connection::ConnectOptions;
use crate::clients::zookeeper::ZkError;
use crate::data::lease::SessionEpoch;
use crate::services::admin::KafkaAdmin;
use crate::services::admin::group::cluster::GroupCluster;
use crate::services::admin::group::nodes::Nodes;

/// Longest wait for log ends, which only a group without a cluster id needs.
const LOG_ENDS: Duration = Duration::from_secs(5);

/// Checks and records the cluster of one member.
pub(super) struct ClusterCheck {
    nodes: Nodes,
    config: Arc<ConsumerConfig>,
    subscription: Subscription,
    connect: ConnectOptions,
}

impl ClusterCheck {
    pub(super) fn new(parts: &CoordinatorParts) -> Self {
        Self {
            nodes: Nodes::new(&parts.config.group_id, Arc::new(parts.session.clone())),
            config: Arc::clone(&parts.config),
            subscription: parts.subscription.clone(),
            connect: parts.connect.clone(),
        }
    }

    /// Fails if the brokers belong to another cluster, and writes nothing. Returns the id to record, if one is due.
    /// The subscribed topics are considered, and those in `also`.
    pub(super) async fn verify(
        &self,
        reading: &Reading,
        also: &[Arc<str>],
    ) -> Result<Option<Arc<str>>, String> {
        let group = GroupCluster::read(&self.nodes).await.map_err(|error| error.to_string())?;
        let Reading::Metadata(_, _, picture, ..) = reading else {
            self.expect(group.recorded.as_ref().or(group.local.as_ref()));
            return group.refusal_by_id(group.local.as_deref()).map_or(Ok(None), Err);
        };
        // also when they are refused, so that the metadata poll looks for other brokers
        self.expect(group.recorded.as_ref());
        let names = reading.names(&self.config).await?;
        let own = Member::expand("", &self.subscription, &names, self.config.kept_out_topics());
        let topics = own.map_err(|error| error.to_string())?.topics.into_keys().chain(also.iter().cloned());
        let topics: Vec<_> = topics.filter(|name| picture.topics.contains_key(name)).collect();
        let kafka = KafkaAdmin::from_brokers(picture.brokers.clone(), self.connect.clone());
        let refusal = group.refusal(picture, &topics, &kafka.with_timeout(LOG_ENDS).asking_once()).await;
        // a cluster without any of the topics may well be the wrong one
        let due = picture.cluster_id.clone().filter(|_| group.recorded.is_none() && !topics.is_empty());
        refusal.map_err(|error| error.to_string())?.map_or(Ok(due), Err)
    }

    /// Verifies the brokers before `topics` are read from them, and records their cluster if the group has none.
    pub(super) async fn bind(
        &self,
        reading: &Reading,
        topics: &[Arc<str>],
        znodes: &Znodes,
        session: SessionEpoch,
    ) -> Result<(), String> {
        let Some(id) = self.verify(reading, topics).await? else { return Ok(()) };
        match znodes.create(session, &znodes.paths.cluster(), id.to_string()).await {
            Ok(()) => tracing::info!(cluster = &*id, "recorded the Kafka cluster of the group"),
            // another member was first
            Err(ZkError::NodeExists(_)) => return self.verify(reading, topics).await.map(drop),
            // an ACL or a quota that leaves no room for the node must not stop an existing group
            Err(error @ (ZkError::NoAuth(_) | ZkError::Refused(_))) => {
                tracing::warn!(%error, "the Kafka cluster of the group was not recorded");
            }
            Err(error) => return Err(error.to_string()),
        }
        self.expect(Some(&id));
        Ok(())
    }

    fn expect(&self, id: Option<&Arc<str>>) {
        if let Some(id) = id {
            self.connect.cluster.set(Arc::clone(id));
        }
    }
}
