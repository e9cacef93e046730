//! The assignors that the leader of a classic broker group runs.
//!
//! Range and round-robin give the results of Java's `RangeAssignor` and `RoundRobinAssignor`, which differ
//! from the Scala consumer's. No assignor considers racks.

mod quotas;
mod sticky;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use crate::TopicPartition;
use crate::collections::{CollectTree, SharedSort};
use crate::config::Assignor;

/// A member of the group, as its JoinGroup request describes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Subscriber {
    /// The member id, which is unique in the group.
    pub id: Arc<str>,
    /// Kafka property `group.instance.id`, if set.
    pub instance_id: Option<Arc<str>>,
    /// The subscribed topics.
    pub topics: BTreeSet<Arc<str>>,
    /// The partitions that the member has not revoked.
    pub owned: BTreeSet<TopicPartition>,
    /// The generation in which `owned` was assigned, or -1 if unknown.
    pub generation: i32,
}

/// Assigns each topic in `partitions`, which holds partition counts, to its subscribers. The result has an
/// entry for every member id, and does not depend on the order of `members`.
///
/// Cooperative-sticky omits the partitions that a member must revoke first. That member then rejoins, and the
/// next round assigns them.
pub(crate) fn assign(
    assignor: Assignor,
    members: &[Subscriber],
    partitions: &BTreeMap<Arc<str>, i32>,
) -> BTreeMap<Arc<str>, BTreeSet<TopicPartition>> {
    // This is Java's order: static members by instance id, which survives their restart, then the others by
    // member id.
    let mut members = Vec::from_iter(members);
    members.shared_sort_by_key(|member| {
        let name = member.instance_id.as_ref().unwrap_or(&member.id);
        (member.instance_id.is_none(), Vec::from_iter(name.encode_utf16()))
    });

    let topics = subscribed_topics(&members, partitions);
    let mut shares = vec![Vec::new(); members.len()];
    let grant = |member: usize, topic: &Topic, partition| {
        shares[member].push(TopicPartition::new(Arc::clone(&topic.name), partition));
    };
    match assignor {
        Assignor::Range => range(&topics, grant),
        Assignor::RoundRobin => round_robin(&topics, grant),
        Assignor::CooperativeSticky => sticky::assign(&members, &topics, grant),
    }

    let ids = members.iter().map(|member| Arc::clone(&member.id));
    let shares = shares.into_iter().map(BTreeSet::from_iter);
    ids.zip(shares).collect_tree()
}

/// Like [`assign`], but cooperative-sticky divides each of the `spread` topics evenly by itself, as the
/// others always do. Otherwise it evens out only the totals, and a further member may get no partition of
/// such a topic.
pub(crate) fn assign_spreading(
    assignor: Assignor,
    members: &[Subscriber],
    partitions: &BTreeMap<Arc<str>, i32>,
    spread: &BTreeSet<Arc<str>>,
) -> BTreeMap<Arc<str>, BTreeSet<TopicPartition>> {
    let mut others = partitions.clone();
    let spread = spread.iter().filter(|_| assignor == Assignor::CooperativeSticky);
    let apart = Vec::from_iter(spread.filter_map(|topic| others.remove_entry(topic)));

    let mut shares = assign(assignor, members, &others);
    for topic in apart {
        for (member, share) in assign(assignor, members, &BTreeMap::from([topic])) {
            shares.entry(member).or_default().extend(share);
        }
    }
    shares
}

/// A topic with at least one partition and one subscriber.
struct Topic {
    name: Arc<str>,
    partitions: i32,
    /// Indexes into the sorted members, ascending.
    subscribers: Vec<usize>,
}

fn subscribed_topics(members: &[&Subscriber], partitions: &BTreeMap<Arc<str>, i32>) -> Vec<Topic> {
    let mut subscribers = HashMap::<&str, Vec<usize>>::new();
    for (index, member) in members.iter().enumerate() {
        for topic in &member.topics {
            subscribers.entry(topic).or_default().push(index);
        }
    }

    let mut topics = Vec::new();
    for (name, &partitions) in partitions {
        if partitions <= 0 {
            continue;
        }
        if let Some(subscribers) = subscribers.remove(&**name) {
            topics.push(Topic { name: Arc::clone(name), partitions, subscribers });
        }
    }

    topics
}

/// Gives each subscriber consecutive partitions of each topic. The first ones get one more if they do not
/// divide evenly.
fn range(topics: &[Topic], mut grant: impl FnMut(usize, &Topic, i32)) {
    for topic in topics {
        let mut rest = 0..topic.partitions;
        for (served, &member) in topic.subscribers.iter().enumerate() {
            let share = rest.len().div_ceil(topic.subscribers.len() - served);
            for partition in rest.by_ref().take(share) {
                grant(member, topic, partition);
            }
        }
    }
}

/// Deals the partitions to the members in turn. Each topic continues with the member after the one served
/// last.
fn round_robin(topics: &[Topic], mut grant: impl FnMut(usize, &Topic, i32)) {
    let mut next = 0;
    for topic in topics {
        let first = topic.subscribers.partition_point(|&member| member < next);
        let in_turn = topic.subscribers.iter().cycle().skip(first);

        for (partition, &member) in (0..topic.partitions).zip(in_turn) {
            grant(member, topic, partition);
            next = member + 1;
        }
    }
}

#[cfg(test)]
mod tests;
