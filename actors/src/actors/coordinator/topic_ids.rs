//! Keeps partitions from starting while their topic's id is [disputed](kafka_troupe_proto::lineage::IdCheck).
//! Running partitions keep their positions meanwhile.

use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::start::{Stamp, TopicIdentity};
use kafka_troupe_proto::health::GRACE;
use kafka_troupe_proto::zk::topic_ids::TopicIds;

use super::{CoordinatorParts, Core};
use crate::clients::brokers::ReportedId;
use crate::services::topic_metadata::{Confirmed, Outdated};

/// Fails if a partition's `stored` stamp has another topic id than the `current` one, and no leader serves
/// the latter.
///
/// A member that has just started knows no earlier id. If its first broker is stale, only the stamp shows
/// that.
pub(super) async fn confirm_against_stamp(
    parts: &CoordinatorParts,
    partition: &TopicPartition,
    current: Stamp,
    stored: Option<Stamp>,
) -> Result<(), String> {
    let Some(TopicIdentity::Id(id)) = current.topic else { return Ok(()) };
    let stored = stored.filter(|stored| stored.cluster == current.cluster);
    let Some(TopicIdentity::Id(stored_id)) = stored.and_then(|stored| stored.topic) else { return Ok(()) };
    if stored_id == id {
        return Ok(());
    }

    // A bootstrap address has a negative id.
    let mut brokers = parts.client.candidates();
    brokers.retain(|broker| broker.id >= 0);

    let topic = &partition.topic;
    let reported = ReportedId {
        client: &parts.client,
        brokers: &brokers,
        topic,
        partitions: &[partition.partition],
        id,
        earlier_dispute: None,
    };

    let known = TopicIds::default().succeeded_by(stored_id.0);
    if let Err(dispute) = reported.confirm(&known).await {
        parts.metadata.do_send(Outdated { topic: Arc::clone(topic), id });
        return Err(dispute.describe(topic));
    }

    parts.metadata.do_send(Confirmed { topic: Arc::clone(topic), id });
    Ok(())
}

impl Core {
    /// Describes a topic whose id has been disputed for longer than a new topic needs to get its leaders.
    pub(super) fn lasting_dispute(&self) -> Option<String> {
        self.topics.iter().find_map(|(name, topic)| {
            let dispute = topic.dispute.filter(|dispute| dispute.since.elapsed() >= GRACE)?;
            Some(dispute.describe(name))
        })
    }
}
