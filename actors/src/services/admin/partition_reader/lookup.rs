//! Looks up the leaders, and checks each topic id that may come from a stale broker.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::join_all;
use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::zk::topic_ids::TopicIds;

use super::ReadUntil;
use crate::clients::brokers::{ClusterClient, Dispute, Leaders, ReportedId};

/// What the lookups have shown of one topic's id.
#[derive(Clone, Default)]
pub(super) struct IdHistory {
    /// The ids that have counted so far.
    known: TopicIds,
    /// The last lookup has an id that does not count yet.
    dispute: Option<Dispute>,
}

pub(super) type IdHistories = OrderedMap<Arc<str>, IdHistory>;

/// The result of a lookup.
pub(super) struct Lookup {
    leaders: Arc<Leaders>,
    pub(super) ids: IdHistories,
}

impl Lookup {
    /// The leaders, unless the topic's id is disputed. Their epochs may then be those of another topic.
    pub(super) fn leaders_of(&self, topic: &Arc<str>) -> Result<&Leaders, String> {
        match self.ids[topic].dispute {
            Some(dispute) => Err(dispute.describe(topic)),
            None => Ok(&self.leaders),
        }
    }
}

/// Looks up the topics of `ids`, for a read that ends as `until` says.
pub(super) async fn look_up(
    client: ClusterClient,
    mut ids: IdHistories,
    until: ReadUntil,
) -> Result<Lookup, String> {
    let topics = ids.keys().cloned().collect_tree();
    let leaders = if until.ends_with_log() {
        client.clone().confirmed_leaders(topics).await?
    } else {
        client.clone().leaders(topics, BTreeSet::new()).await?
    };

    let mut updates = Vec::new();
    for (topic, history) in ids.iter_mut() {
        updates.push(history.update(&client, &leaders, topic));
    }
    join_all(updates).await;

    Ok(Lookup { leaders, ids })
}

impl IdHistory {
    async fn update(&mut self, client: &ClusterClient, leaders: &Leaders, topic: &Arc<str>) {
        let earlier_dispute = self.dispute.take();
        let Some(id) = leaders.topic_id(topic) else { return };

        let partitions = &Vec::from_iter((0..).take(leaders.partitions_of(topic)));
        let reported =
            ReportedId { client, brokers: &leaders.brokers, topic, partitions, id, earlier_dispute };

        match reported.confirm(&self.known).await {
            Ok(()) => self.known = self.known.succeeded_by(id.0),
            Err(dispute) => self.dispute = Some(dispute),
        }
    }
}
