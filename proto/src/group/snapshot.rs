//! One read of the group's znodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::collections::CollectTree;
use crate::zk::ConsumerThreadId;
use crate::zk::registration::Subscription;
use crate::zk::topic_filter::TopicFilterError;

/// One registered member with its subscription already expanded to topics.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Member {
    /// The consumer id: the name of its node under `ids`.
    pub id: String,
    /// The number of streams for each topic, at least 1.
    pub topics: BTreeMap<Arc<str>, u32>,
}

impl Member {
    /// Expands a member's subscription to topics, in the way that all members must.
    ///
    /// Named topics are kept even if they do not exist. A filter selects from `all`, the existing topics,
    /// except the internal topics that the *caller* excludes
    /// ([`kept_out_topics`](crate::config::ConsumerConfig::kept_out_topics)). Fails if the filter is invalid
    /// or unsupported.
    pub fn expand(
        id: impl Into<String>,
        subscription: &Subscription,
        all: &[String],
        kept_out: &[&str],
    ) -> Result<Self, TopicFilterError> {
        let topics = match subscription {
            Subscription::Static(topics) => {
                topics.iter().map(|(topic, streams)| (topic.as_str().into(), *streams)).collect_tree()
            }
            Subscription::WhiteList { streams, .. } | Subscription::BlackList { streams, .. } => {
                let filter = subscription.topic_filter().transpose()?;
                let is_allowed =
                    |topic: &&String| filter.as_ref().is_some_and(|filter| filter.allows(topic, kept_out));
                all.iter().filter(is_allowed).map(|topic| (topic.as_str().into(), *streams)).collect_tree()
            }
        };

        Ok(Self { id: id.into(), topics })
    }
}

/// The group as read at one rebalance. The reads are not atomic (ZooKeeper gives no such read); a change
/// during them fires a watch, and so another rebalance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct GroupSnapshot {
    /// The members that are registered, in any order.
    pub members: Vec<Member>,
    /// The partition numbers of each topic, ascending. A topic that does not exist is absent or empty.
    pub partitions: BTreeMap<Arc<str>, Vec<i32>>,
    /// The number of registered brokers. At 0, a member keeps its partitions and waits.
    pub brokers: usize,
}

impl GroupSnapshot {
    /// The member with this consumer id.
    pub fn member(&self, id: &str) -> Option<&Member> {
        self.members.iter().find(|member| member.id == id)
    }

    /// All thread ids subscribed to a topic, in the order that every member sorts them (UTF-16 text).
    pub(crate) fn threads(&self, topic: &str) -> BTreeSet<ConsumerThreadId> {
        self.members
            .iter()
            .filter_map(|member| member.topics.get(topic).map(|streams| (member, *streams)))
            .flat_map(|(member, streams)| (0..streams).map(|index| ConsumerThreadId::new(&member.id, index)))
            .collect_tree()
    }

    /// Every topic that any member subscribes to.
    pub(crate) fn subscribed_topics(&self) -> BTreeSet<Arc<str>> {
        self.members.iter().flat_map(|member| member.topics.keys().cloned()).collect_tree()
    }

    /// The partitions of a topic, ascending; empty when it does not exist.
    pub(crate) fn partitions_of(&self, topic: &str) -> &[i32] {
        self.partitions.get(topic).map_or(&[], Vec::as_slice)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::zk::topic_filter::INTERNAL_TOPICS;

    impl GroupSnapshot {
        /// A group with one broker: its members' streams by topic, and the number of partitions of each topic.
        pub(in crate::group) fn of(members: &[(&str, &[(&str, u32)])], topics: &[(&str, i32)]) -> Self {
            let member = |(id, topics): &(&str, &[(&str, u32)])| Member {
                id: (*id).to_owned(),
                topics: topics.iter().map(|(topic, streams)| ((*topic).into(), *streams)).collect(),
            };
            let partitions = topics.iter().map(|(topic, n)| ((*topic).into(), (0..*n).collect())).collect();
            Self { members: members.iter().map(member).collect(), partitions, brokers: 1 }
        }
    }

    fn topics(subscription: &Subscription) -> Result<Vec<(String, u32)>, TopicFilterError> {
        let all = ["a", "b", "__consumer_offsets"].map(str::to_owned);
        let member = Member::expand("m", subscription, &all, INTERNAL_TOPICS)?;
        Ok(member.topics.iter().map(|(topic, streams)| (topic.to_string(), *streams)).collect())
    }

    #[test]
    fn a_filter_takes_what_exists_and_a_name_is_kept() {
        let named = Subscription::Static(vec![("absent".into(), 2), ("__consumer_offsets".into(), 1)]);
        assert_eq!(topics(&named), Ok(vec![("__consumer_offsets".into(), 1), ("absent".into(), 2)]));
        let white = Subscription::WhiteList { filter: ".*".into(), streams: 3 };
        assert_eq!(topics(&white), Ok(vec![("a".into(), 3), ("b".into(), 3)]));
        let black = Subscription::BlackList { filter: "a".into(), streams: 1 };
        assert_eq!(topics(&black), Ok(vec![("b".into(), 1)]));
    }

    #[test]
    fn a_filter_that_cannot_be_used_is_an_error_not_an_empty_member() {
        assert!(topics(&Subscription::WhiteList { filter: "(".into(), streams: 1 }).is_err());
    }
}
