//! The throughput of each partition that this process owns. Reads no clock.

use std::collections::BTreeMap;

use kafka_troupe_proto::schemas::group::per_second;

use super::commits::round;
use crate::web::picture::Group;

/// The acknowledged positions at the previous sample.
#[derive(Default)]
pub(super) struct PartitionRates {
    at: i64,
    positions: BTreeMap<(String, i32), Position>,
}

struct Position {
    owned_since: Option<i64>,
    acked: i64,
}

impl PartitionRates {
    /// Sets by how many offsets each position has advanced in a second. A partition has no rate just after it
    /// was claimed, or has been moved back.
    pub(super) fn note(&mut self, group: &mut Group) {
        let before = std::mem::replace(self, Self { at: group.at, positions: BTreeMap::new() });

        for (topic, partitions) in &mut group.topics {
            for (number, partition) in partitions {
                let Some(acked) = partition.acked.filter(|acked| *acked >= 0) else { continue };
                let key = (topic.clone(), *number);

                let is_continued =
                    |last: &&Position| last.owned_since == partition.since && last.acked <= acked;
                let last = before.positions.get(&key).filter(is_continued);
                let rate = last.and_then(|last| per_second(acked - last.acked, group.at - before.at));

                partition.rate = rate.map(round);
                self.positions.insert(key, Position { owned_since: partition.since, acked });
            }
        }
    }
}
