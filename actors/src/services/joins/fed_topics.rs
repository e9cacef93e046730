//! The topics that other subscriptions of the member feed, and the order in which records pass through them.
//!
//! A topic that nobody feeds has the *stage* 0. A fed topic has the stage after the last of its sources. If
//! `orders` and `payments` feed `checkout`, and that feeds `revenue`, their stages are 0, 0, 1 and 2.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::clients::brokers::Topics;

/// The sources of each fed topic of a member. They form no cycle.
#[derive(Default)]
pub(crate) struct FedTopics(BTreeMap<Arc<str>, Arc<[Arc<str>]>>);

impl FedTopics {
    /// Adds a fed topic, which must not be [upstream](Self::upstream_of) of one of its sources.
    pub(crate) fn insert(&mut self, topic: Arc<str>, sources: Arc<[Arc<str>]>) {
        self.0.insert(topic, sources);
    }

    pub(crate) fn topics(&self) -> Topics {
        self.0.keys().cloned().collect()
    }

    /// The topics that feed any topic.
    pub(crate) fn sources(&self) -> Topics {
        self.0.values().flat_map(|sources| sources.iter().cloned()).collect()
    }

    fn sources_of(&self, topic: &str) -> &[Arc<str>] {
        self.0.get(topic).map_or(&[], |sources| sources)
    }

    /// The sources of a topic, their sources, and so on.
    pub(crate) fn upstream_of(&self, topic: &str) -> Topics {
        let mut upstream = Topics::new();

        for source in self.sources_of(topic) {
            upstream.insert(Arc::clone(source));
            upstream.extend(self.upstream_of(source));
        }
        upstream
    }

    pub(crate) fn stage_of(&self, topic: &str) -> usize {
        self.sources_of(topic).iter().map(|source| self.stage_of(source) + 1).max().unwrap_or(0)
    }

    /// Groups topics by their stages, the earliest first.
    pub(crate) fn in_stages(&self, topics: Topics) -> Vec<Topics> {
        let mut stages = BTreeMap::<usize, Topics>::new();

        for topic in topics {
            stages.entry(self.stage_of(&topic)).or_default().insert(topic);
        }
        stages.into_values().collect()
    }
}
