//! The server-side assignors of KIP-848.
//!
//! They balance like Kafka's `RangeAssignor` and `UniformAssignor`, but are simpler and may choose other
//! partitions.

use super::consumer::Member;
use super::topics::Topics;

pub(super) const UNIFORM: &str = "uniform";
pub(super) const RANGE: &str = "range";

/// Divides each topic among its subscribers in contiguous ranges. Every topic must have a subscriber.
pub(super) fn range(members: &mut [&mut Member], topics: &Topics) {
    for member in &mut *members {
        member.target.clear();
    }

    for (name, topic) in topics {
        let mut subscribers: Vec<_> =
            members.iter_mut().filter(|member| member.topics.contains(name)).collect();
        for partition in topic.partitions() {
            let owner = partition.number as usize * subscribers.len() / topic.partition_count as usize;
            subscribers[owner].target.insert(partition);
        }
    }
}

/// Balances all partitions, and moves one only if that improves the balance.
///
/// Each pass offers every partition to the subscriber that has the fewest. That subscriber takes it if it has
/// no owner, or if its owner has at least two partitions more. The passes end when one changes nothing.
pub(super) fn uniform(members: &mut [&mut Member], topics: &Topics) {
    for member in &mut *members {
        let subscribed: Vec<_> = member.topics.iter().filter_map(|name| Some(topics.get(name)?.id)).collect();
        member.target.retain(|partition| subscribed.contains(&partition.topic));
    }

    let mut partitions = Vec::new();
    for (name, topic) in topics {
        partitions.extend(topic.partitions().map(|partition| (name, partition)));
    }
    // Unassigned partitions come first, so that they level the loads before any partition moves.
    partitions
        .sort_by_cached_key(|(_, partition)| members.iter().any(|member| member.target.contains(partition)));

    let mut is_balanced = false;
    while !is_balanced {
        is_balanced = true;
        for (name, partition) in &partitions {
            let load = |index: usize| members[index].target.len();
            let subscribers = (0..members.len()).filter(|index| members[*index].topics.contains(*name));
            let Some(least_loaded) = subscribers.min_by_key(|index| load(*index)) else { continue };

            if let Some(owner) = members.iter().position(|member| member.target.contains(partition)) {
                if load(owner) <= load(least_loaded) + 1 {
                    continue;
                }
                members[owner].target.remove(partition);
            }
            members[least_loaded].target.insert(*partition);
            is_balanced = false;
        }
    }
}
