//! Remembers the leader epochs of earlier lookups, so that one stale broker cannot undo an election.

use std::sync::Arc;

use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::kafka::metadata::TopicId;
use tokio::time::Instant;

use super::{Leaders, Standing};
use crate::clients::brokers::LEADER_LIFETIME;

/// The latest known epochs of the topics that were looked up within [`LEADER_LIFETIME`].
#[derive(Debug, Default)]
pub(in super::super) struct SeenEpochs(OrderedMap<Arc<str>, SeenTopic>);

#[derive(Debug)]
struct SeenTopic {
    id: Option<TopicId>,
    /// By partition.
    epochs: OrderedMap<i32, i32>,
    at: Instant,
}

impl SeenEpochs {
    /// Notes the epochs of a lookup, and disputes each leader whose epoch is earlier than a known one.
    ///
    /// Such an epoch counts only if the brokers agree on it. Before Kafka 2.8, that is how a recreated topic
    /// looks.
    pub(in super::super) fn compare(&mut self, leaders: &mut Leaders) {
        for (topic, partitions) in leaders.partitions.iter_mut() {
            if partitions.values().all(|replicas| replicas.epoch.is_none()) {
                continue;
            }
            let seen = self.of(topic, leaders.ids.get(topic).copied());

            for (number, replicas) in partitions.iter_mut() {
                let Some(epoch) = replicas.epoch else { continue };
                let latest = seen.entry(*number).or_insert(epoch);

                if epoch >= *latest || replicas.standing == Standing::Agreed {
                    *latest = epoch;
                } else {
                    replicas.standing = Standing::Disputed("a broker names the leader of an earlier epoch");
                }
            }
        }

        self.0.retain(|_, seen| seen.at.elapsed() < LEADER_LIFETIME);
    }

    /// The epochs of the topic with this id.
    fn of(&mut self, topic: &Arc<str>, id: Option<TopicId>) -> &mut OrderedMap<i32, i32> {
        let at = Instant::now();
        let seen = self.0.entry(Arc::clone(topic)).or_insert(SeenTopic { id, epochs: OrderedMap::new(), at });

        seen.at = at;
        if std::mem::replace(&mut seen.id, id) != id {
            seen.epochs.clear();
        }
        &mut seen.epochs
    }
}
