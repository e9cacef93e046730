//! Keeps a member on its group's Kafka cluster. It is checked before the member registers and at every read
//! of the group; from then on every new broker connection checks the id itself.
//!
//! Only members with `bootstrap.servers` record the id. For the others, Kafka's `/cluster/id` beside the
//! group is the record, and the group's nodes stay exactly those of the Scala consumer.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::collections::CollectTree;
use kafka_troupe_proto::group::Member;

use super::Znodes;
use crate::actors::coordinator::topics::TopicReader;
use crate::actors::coordinator::{CoordinatorParts, GroupError};
use crate::clients::zookeeper::ZkError;
use crate::services::admin::KafkaAdmin;
use crate::services::admin::group::cluster::GroupCluster;
use crate::services::admin::group::nodes::Nodes;
use crate::services::topic_metadata::read;

/// Longest wait for log ends, which only a group without a cluster id needs.
const LOG_ENDS_TIMEOUT: Duration = Duration::from_secs(5);

/// Fails if the brokers belong to another cluster, and writes nothing. Returns the cluster id if it should be
/// recorded.
///
/// The check considers the subscribed topics and `extra_topics`.
pub(super) async fn verify(
    parts: &CoordinatorParts,
    reader: &TopicReader,
    extra_topics: &BTreeSet<Arc<str>>,
) -> Result<Option<Arc<str>>, GroupError> {
    let nodes = Nodes::new(&parts.config.group_id, Arc::new(parts.session.clone()));
    let group = GroupCluster::read(&nodes).await.map_err(|error| error.to_string())?;

    let TopicReader::Metadata { snapshot, metadata, .. } = reader else {
        // `recorded` is the id in the group's own node, and `local` that in Kafka's `/cluster/id`.
        expect_cluster(parts, group.recorded.as_ref().or(group.local.as_ref()));
        return match group.refusal_by_id(group.local.as_deref()) {
            Some(why) => Err(why.into()),
            None => Ok(None),
        };
    };

    // The id is set even if these brokers are refused below, so that the metadata poll looks for other
    // brokers.
    expect_cluster(parts, group.recorded.as_ref());

    let names = reader.names(&parts.config).await?;
    // Only the topics of the result are used, so it needs no consumer id.
    let own = Member::expand("", &parts.subscription, &names, parts.config.kept_out_topics())
        .map_err(|error| error.to_string())?;
    let considered = own.topics.into_keys().chain(extra_topics.iter().cloned());
    let topics: Vec<_> = considered.filter(|name| snapshot.topics.contains_key(name)).collect();

    let kafka = KafkaAdmin::with(parts.client.clone()).with_timeout(LOG_ENDS_TIMEOUT).asking_once();
    let mut refusal = group.refusal(snapshot, &topics, &kafka).await;

    // Without two cluster ids to compare, the id of any other topic that the group has read can still confirm
    // the brokers.
    let lacks_cluster_id = group.recorded.is_none() || snapshot.cluster_id.is_none();
    if matches!(refusal, Ok(Some(_))) && lacks_cluster_id {
        let recorded = nodes.children(&nodes.paths.topics()).await.map_err(|error| error.to_string())?;
        let all_topics = recorded.into_iter().map(Arc::from).chain(topics.iter().cloned());
        let scope = Some(all_topics.collect_tree());

        if !snapshot.covers(&scope) {
            let wider_snapshot = read(metadata, scope).await?;
            refusal = group.refusal(&wider_snapshot, &topics, &kafka).await;
        }
    }
    if let Some(why) = refusal.map_err(|error| error.to_string())? {
        return Err(why.into());
    }

    // A cluster without any of the topics may well be the wrong one, so its id is not recorded.
    let should_record = group.recorded.is_none() && !topics.is_empty();
    Ok(if should_record { snapshot.cluster_id.clone() } else { None })
}

/// Verifies the brokers before `topics` are read from them, and records their cluster if the group has none.
pub(super) async fn verify_and_record(
    parts: &CoordinatorParts,
    reader: &TopicReader,
    topics: &BTreeSet<Arc<str>>,
    znodes: &Znodes,
) -> Result<(), String> {
    let Some(id) = verify(parts, reader, topics).await? else { return Ok(()) };

    match znodes.create(&znodes.paths.cluster(), id.to_string()).await {
        Ok(()) => tracing::info!(cluster = &*id, "recorded the Kafka cluster of the group"),
        // Another member was first, and may have recorded another cluster.
        Err(ZkError::NodeExists(_)) => {
            return verify(parts, reader, topics).await.map(drop).map_err(String::from);
        }
        // An ACL or a quota that leaves no room for the node must not stop an existing group.
        Err(error @ (ZkError::NoAuth(_) | ZkError::Refused(_))) => {
            tracing::warn!(%error, "the Kafka cluster of the group was not recorded");
        }
        Err(error) => return Err(error.to_string()),
    }

    expect_cluster(parts, Some(&id));
    Ok(())
}

/// Makes every new broker connection check that it has reached the cluster with this id.
fn expect_cluster(parts: &CoordinatorParts, id: Option<&Arc<str>>) {
    if let Some(id) = id {
        parts.client.options.cluster.set(Arc::clone(id));
    }
}
