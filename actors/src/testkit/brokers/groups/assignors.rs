//! The server-side assignors of KIP-848. They balance like Kafka's, but may choose other partitions.

use super::Topics;
use super::consumer::Member;

pub(super) const UNIFORM: &str = "uniform";
pub(super) const RANGE: &str = "range";

/// Divides each topic among its subscribers in contiguous ranges.
pub(super) fn range(members: &mut [&mut Member], topics: &Topics) {
    members.iter_mut().for_each(|it| it.target.clear());
    for (name, (id, count)) in topics {
        let mut subscribers: Vec<_> = members.iter_mut().filter(|it| it.topics.contains(name)).collect();
        let shares = subscribers.len();
        for index in 0..*count {
            subscribers[index as usize * shares / *count as usize].target.insert((*id, index));
        }
    }
}

/// Balances all partitions, and moves one only if that improves the balance.
pub(super) fn uniform(members: &mut [&mut Member], topics: &Topics) {
    for member in &mut *members {
        let ids: Vec<_> = member.topics.iter().filter_map(|name| Some(topics.get(name)?.0)).collect();
        member.target.retain(|(id, _)| ids.contains(id));
    }
    let partitions =
        topics.iter().flat_map(|(name, (id, count))| (0..*count).map(move |index| (name, (*id, index))));
    let mut partitions: Vec<_> = partitions.collect();
    // unassigned partitions come first
    partitions.sort_by_cached_key(|(_, partition)| members.iter().any(|it| it.target.contains(partition)));
    let mut is_balanced = false;
    while !std::mem::replace(&mut is_balanced, true) {
        for (name, partition) in &partitions {
            let load = |member: usize| members[member].target.len();
            let subscribers = (0..members.len()).filter(|it| members[*it].topics.contains(*name));
            let Some(least) = subscribers.min_by_key(|it| load(*it)) else { continue };
            match members.iter().position(|it| it.target.contains(partition)) {
                Some(owner) if load(owner) <= load(least) + 1 => continue,
                Some(owner) => _ = members[owner].target.remove(partition),
                None => {}
            }
            members[least].target.insert(*partition);
            is_balanced = false;
        }
    }
}
