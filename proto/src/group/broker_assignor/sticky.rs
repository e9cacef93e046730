//! The cooperative-sticky assignor (KIP-429).
//!
//! Topics with the same subscribers form a *pool*, whose partitions are interchangeable. `quotas` decides how
//! many partitions of each pool a member gets, and this module decides which.

use std::cmp::Ordering;
use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap, VecDeque};

use super::quotas::{self, Pool};
use super::{Subscriber, Topic};

/// The newest report in a JoinGroup that a member owns a partition. A claim of any generation counts, because
/// its member may still be reading (KAFKA-14639).
#[derive(Clone, Copy)]
struct Claim {
    generation: i32,
    /// `None` if several members claim the partition in that generation. All of them must revoke it
    /// (KAFKA-12984).
    owner: Option<usize>,
}

#[derive(Clone, Copy)]
struct Partition<'a> {
    topic: &'a Topic,
    index: i32,
    claim: Option<Claim>,
}

impl Partition<'_> {
    /// The owner's position among the subscribers, if the partition has one owner that still subscribes.
    fn owner(&self) -> Option<usize> {
        self.topic.subscribers.binary_search(&self.claim?.owner?).ok()
    }
}

/// Calls `grant` with the index of a member, a topic and a partition, for each partition that can be assigned
/// now.
pub(super) fn assign(members: &[&Subscriber], topics: &[Topic], mut grant: impl FnMut(usize, &Topic, i32)) {
    let claims = newest_claims(members);
    let mut by_subscribers = BTreeMap::<&[usize], Vec<Partition>>::new();
    for topic in topics {
        let partition =
            |index| Partition { topic, index, claim: claims.get(&(&*topic.name, index)).copied() };
        by_subscribers.entry(&topic.subscribers).or_default().extend((0..topic.partitions).map(partition));
    }

    let mut pools = Vec::with_capacity(by_subscribers.len());
    for (subscribers, partitions) in &by_subscribers {
        let mut owned = vec![0; subscribers.len()];
        for owner in partitions.iter().filter_map(Partition::owner) {
            owned[owner] += 1;
        }
        pools.push(Pool { size: partitions.len(), subscribers, owned });
    }

    let quotas = quotas::balance(members.len(), &pools);
    for ((pool, partitions), quotas) in pools.iter().zip(by_subscribers.values()).zip(quotas) {
        distribute(pool, partitions, &quotas, &mut grant);
    }
}

fn newest_claims<'a>(members: &[&'a Subscriber]) -> HashMap<(&'a str, i32), Claim> {
    let mut claims = HashMap::<_, Claim>::new();
    for (index, member) in members.iter().enumerate() {
        let claim = Claim { generation: member.generation, owner: Some(index) };
        for owned in &member.owned {
            match claims.entry((&*owned.topic, owned.partition)) {
                Entry::Vacant(unclaimed) => {
                    unclaimed.insert(claim);
                }
                Entry::Occupied(mut other) => match claim.generation.cmp(&other.get().generation) {
                    Ordering::Greater => *other.get_mut() = claim,
                    Ordering::Equal => other.get_mut().owner = None,
                    Ordering::Less => {}
                },
            }
        }
    }

    claims
}

/// Grants owned partitions up to their owner's quota, and unclaimed ones in turn. All others are withheld, so
/// that their owners revoke them and the next rebalance can assign them.
fn distribute(
    pool: &Pool,
    partitions: &[Partition],
    quotas: &[usize],
    grant: &mut impl FnMut(usize, &Topic, i32),
) {
    let room = quotas.iter().zip(&pool.owned).map(|(quota, owned)| quota.saturating_sub(*owned));
    let mut receivers: VecDeque<_> = room.enumerate().filter(|(_, room)| *room > 0).collect();

    // Each owner revokes at even intervals and from its own starting point, so receivers get a mix of topics.
    let mut turns = Vec::from_iter(0..quotas.len() as u64);

    for partition in partitions {
        if let Some(owner) = partition.owner() {
            // Of `owned` consecutive turns, exactly `quota` pass this test, or all if the quota is larger.
            let quota = quotas[owner] as u64;
            let owned = pool.owned[owner] as u64;
            let is_kept = turns[owner] * quota % owned < quota;

            if is_kept {
                grant(pool.subscribers[owner], partition.topic, partition.index);
            }
            turns[owner] += 1;
        } else if partition.claim.is_none()
            && let Some((receiver, room)) = receivers.pop_front()
        {
            grant(pool.subscribers[receiver], partition.topic, partition.index);
            if room > 1 {
                receivers.push_back((receiver, room - 1));
            }
        }
    }
}
