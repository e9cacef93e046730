//! Bounds what a member keeps about deleted topics, of which a filter can match any number.
//!
//! A topic is not forgotten as soon as it disappears. It may only be hidden by an ACL or by stale metadata,
//! and the counters of its partitions continue if it is created again.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_troupe_proto::collections::CollectTree;

use super::TopicRegistry;
use crate::base::sync::lock;

/// The topics that exist or still have claims, and the latest that were deleted. Whatever keeps entries by
/// topic or by partition beyond the end of a claim drops those of all other topics.
pub(crate) struct RememberedTopics(BTreeSet<Arc<str>>);

impl RememberedTopics {
    pub(crate) fn contains(&self, topic: &str) -> bool {
        self.0.contains(topic)
    }
}

impl TopicRegistry {
    /// `None` while the member remembers every topic that it has seen.
    pub(crate) fn remembered_topics(&self) -> Option<RememberedTopics> {
        let mut names = self.history.remaining_topics()?;
        for claims in [&self.partitions, &self.retired] {
            names.extend(claims.iter().map(|claim| Arc::clone(&claim.topic_partition.topic)));
        }

        Some(RememberedTopics(names.into_iter().collect_tree()))
    }

    /// Drops the entries of all topics but the `remembered` ones.
    pub(crate) fn retain_topics(&self, remembered: &RememberedTopics) {
        self.paused.retain_warnings(remembered);
        self.named.retain_topics(remembered);
        self.give_up_counts.retain_topics(remembered);

        let mut forgotten = lock(&self.forgotten_deliveries);
        self.past_deliveries.retain(|partition, deliveries| {
            let is_remembered = remembered.contains(&partition.topic);
            if !is_remembered {
                forgotten.add(*deliveries);
            }
            is_remembered
        });
    }

    /// Drops the entries of the claims whose final commit has ended. A `Weak` keeps its claim's allocation.
    pub(crate) fn drop_ended_claims(&self) {
        self.in_final_commit.retain(|_, claim| claim.strong_count() > 0);
    }
}
