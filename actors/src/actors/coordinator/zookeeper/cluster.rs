//! Keeps a member on its group's Kafka cluster. It is checked before the member registers and at every read of the
//! group; from then on every new broker connection checks the id itself.
//!
//! Only members with `bootstrap.servers` record the id. For the others, Kafka's `/cluster/id` beside the group is the
//! record, and the group's nodes stay exactly those of the Scala consumer.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::collections::CollectTree;
use kafka_troupe_proto::group::Member;

use super::Znodes;
use crate::actors::coordinator::CoordinatorParts;
use crate::actors::coordinator::topics::Reading;
use crate::clients::zookeeper::ZkError;
use crate::services::admin::KafkaAdmin;
use crate::services::admin::group::cluster::GroupCluster;
use crate::services::admin::group::nodes::Nodes;
use crate::services::topic_metadata::read;

/// Longest wait for log ends, which only a group without a cluster id needs.
const LOG_ENDS: Duration = Duration::from_secs(5);

/// Fails if the brokers belong to another cluster, and writes nothing. Returns the id to record, if one is due.
/// The subscribed topics are considered, and those in `also`.
pub(super) async fn verify(
    parts: &CoordinatorParts,
    reading: &Reading,
    also: &BTreeSet<Arc<str>>,
) -> Result<Option<Arc<str>>, String> {
    let nodes = Nodes::new(&parts.config.group_id, Arc::new(parts.session.clone()));
    let group = GroupCluster::read(&nodes).await.map_err(|error| error.to_string())?;
    let Reading::Metadata(_, _, picture, metadata) = reading else {
        expect(parts, group.recorded.as_ref().or(group.local.as_ref()));
        return group.refusal_by_id(group.local.as_deref()).map_or(Ok(None), Err);
    };
    // also when they are refused, so that the metadata poll looks for other brokers
    expect(parts, group.recorded.as_ref());
    let names = reading.names(&parts.config).await?;
    let own = Member::expand("", &parts.subscription, &names, parts.config.kept_out_topics());
    let topics = own.map_err(|error| error.to_string())?.topics.into_keys().chain(also.iter().cloned());
    let topics: Vec<_> = topics.filter(|name| picture.topics.contains_key(name)).collect();
    let kafka = KafkaAdmin::with(parts.client.clone()).with_timeout(LOG_ENDS).asking_once();
    let mut refusal = group.refusal(picture, &topics, &kafka).await;
    if matches!(refusal, Ok(Some(_))) && (group.recorded.is_none() || picture.cluster_id.is_none()) {
        // the id of any other topic that the group has read can still confirm the brokers
        let recorded = nodes.children(&nodes.paths.topics()).await.map_err(|error| error.to_string())?;
        let scope = Some(recorded.into_iter().map(Arc::from).chain(topics.iter().cloned()).collect_tree());
        if !picture.covers(&scope) {
            refusal = group.refusal(&*read(metadata, scope).await?, &topics, &kafka).await;
        }
    }
    // a cluster without any of the topics may well be the wrong one
    let due = picture.cluster_id.clone().filter(|_| group.recorded.is_none() && !topics.is_empty());
    refusal.map_err(|error| error.to_string())?.map_or(Ok(due), Err)
}

/// Verifies the brokers before `topics` are read from them, and records their cluster if the group has none.
pub(super) async fn bind(
    parts: &CoordinatorParts,
    reading: &Reading,
    topics: &BTreeSet<Arc<str>>,
    znodes: &Znodes,
) -> Result<(), String> {
    let Some(id) = verify(parts, reading, topics).await? else { return Ok(()) };
    match znodes.create(&znodes.paths.cluster(), id.to_string()).await {
        Ok(()) => tracing::info!(cluster = &*id, "recorded the Kafka cluster of the group"),
        // another member was first
        Err(ZkError::NodeExists(_)) => return verify(parts, reading, topics).await.map(drop),
        // an ACL or a quota that leaves no room for the node must not stop an existing group
        Err(error @ (ZkError::NoAuth(_) | ZkError::Refused(_))) => {
            tracing::warn!(%error, "the Kafka cluster of the group was not recorded");
        }
        Err(error) => return Err(error.to_string()),
    }
    expect(parts, Some(&id));
    Ok(())
}

fn expect(parts: &CoordinatorParts, id: Option<&Arc<str>>) {
    if let Some(id) = id {
        parts.client.options.cluster.set(Arc::clone(id));
    }
}
