//! Decides how many partitions of each pool each member gets.
//!
//! The result is as even as the subscriptions allow (the least sum of squared loads), and no equally even result keeps
//! more partitions with their owners. This is a minimum-cost flow from pools to members, found by successive shortest
//! paths: the member with the least load gets one more partition, either a spare one or one that another member
//! exchanges for a spare one. A partition that stays with its owner costs -1, and any other costs 0.
//!
//! With unequal subscriptions, Java's assignor accepts less even results, because it makes no exchanges. A complete
//! assignment that it would accept is kept, so that a change of leader moves nothing.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

use crate::collections::SharedSort;

/// Interchangeable partitions.
pub(super) struct Pool<'a> {
    pub(super) size: usize,
    pub(super) subscribers: &'a [usize],
    /// How many of the partitions each subscriber owns.
    pub(super) owned: Vec<usize>,
}

/// Returns the quota of each subscriber of each pool.
pub(super) fn balance(members: usize, pools: &[Pool]) -> Vec<Vec<usize>> {
    if is_settled(members, pools) {
        return pools.iter().map(|pool| pool.owned.clone()).collect();
    }
    let mut flow = Flow::new(members, pools);
    flow.fill();
    flow.pools.iter().map(|pool| pool.links.iter().map(|&link| flow.links[link].quota).collect()).collect()
}

/// Whether every partition has an owner, whose load is at most one above that of any other subscriber.
fn is_settled(members: usize, pools: &[Pool]) -> bool {
    let mut loads = vec![0; members];
    for (&member, owned) in pools.iter().flat_map(|pool| pool.subscribers.iter().zip(&pool.owned)) {
        loads[member] += owned;
    }
    pools.iter().all(|pool| {
        let loads = pool.subscribers.iter().map(|&member| loads[member]);
        let least: usize = loads.clone().min().unwrap_or(0);
        pool.owned.iter().sum::<usize>() == pool.size
            && loads.zip(&pool.owned).all(|(load, &owned)| owned == 0 || load <= least + 1)
    })
}

/// The cost of a node that no spare partition can reach.
const UNREACHABLE: i32 = i32::MAX / 2;

/// A member's subscription to a pool.
#[derive(Clone, Copy)]
struct Link {
    pool: usize,
    member: usize,
    owned: usize,
    quota: usize,
}

impl Link {
    fn cost_to_raise(self) -> i32 {
        -i32::from(self.quota < self.owned)
    }

    fn cost_to_lower(self) -> i32 {
        i32::from(self.quota <= self.owned)
    }
}

/// A pool or a member.
#[derive(Clone, Default)]
struct Node {
    links: Vec<usize>,
    /// A pool's spare partitions, or a member's load.
    count: usize,
    /// A lower bound on the cost of bringing a spare partition here; exact after `update_costs`.
    cost: i32,
    /// The latest search that visited the node, and the link by which it arrived.
    search: usize,
    via: usize,
}

struct Flow {
    links: Vec<Link>,
    pools: Vec<Node>,
    members: Vec<Node>,
    search: usize,
}

impl Flow {
    fn new(members: usize, pools: &[Pool]) -> Self {
        let nodes = pools.iter().map(|pool| Node { count: pool.size, ..Node::default() }).collect();
        let mut flow =
            Self { links: Vec::new(), pools: nodes, members: vec![Node::default(); members], search: 0 };
        // Members try the pools with the fewest subscribers first, which avoids most exchanges.
        let mut pools = Vec::from_iter(pools.iter().enumerate());
        pools.shared_sort_by_key(|(_, pool)| pool.subscribers.len());
        for (index, pool) in pools {
            for (&member, &owned) in pool.subscribers.iter().zip(&pool.owned) {
                flow.pools[index].links.push(flow.links.len());
                flow.members[member].links.push(flow.links.len());
                flow.links.push(Link { pool: index, member, owned, quota: 0 });
            }
        }
        flow
    }

    /// Assigns all spare partitions. Costs only rise, so they are updated only when a search fails.
    fn fill(&mut self) {
        while self.pools.iter().any(|pool| pool.count > 0) {
            self.update_costs();
            let reachable = self.members.iter().enumerate().filter(|(_, node)| node.cost < UNREACHABLE);
            let mut queue: BinaryHeap<_> =
                reachable.map(|(member, node)| Reverse((node.count, node.cost, member))).collect();
            while let Some(Reverse((load, cost, member))) = queue.pop()
                && let Some(pool) = self.find_spare(member)
            {
                self.transfer(pool, member);
                queue.push(Reverse((load + 1, cost, member)));
            }
        }
    }

    /// Runs Bellman-Ford from the pools with spare partitions. Transfers along cheapest paths leave no negative cycle.
    fn update_costs(&mut self) {
        self.members.iter_mut().for_each(|member| member.cost = UNREACHABLE);
        self.pools.iter_mut().for_each(|pool| pool.cost = if pool.count > 0 { 0 } else { UNREACHABLE });
        let mut changed = true;
        while std::mem::take(&mut changed) {
            for link in &self.links {
                let (pool, member) = (&mut self.pools[link.pool].cost, &mut self.members[link.member].cost);
                if *pool < UNREACHABLE && *pool + link.cost_to_raise() < *member {
                    *member = *pool + link.cost_to_raise();
                    changed = true;
                } else if link.quota > 0 && *member + link.cost_to_lower() < *pool {
                    *pool = *member + link.cost_to_lower();
                    changed = true;
                }
            }
        }
    }

    /// Searches breadth first from `receiver` for a pool with a spare partition, along paths that meet the lower bounds.
    fn find_spare(&mut self, receiver: usize) -> Option<usize> {
        self.search += 1;
        let mut exhausted = VecDeque::new();
        if let Some(spare) = self.visit(receiver, &mut exhausted) {
            return Some(spare);
        }
        while let Some(pool) = exhausted.pop_front() {
            for at in 0..self.pools[pool].links.len() {
                let index = self.pools[pool].links[at];
                let link = self.links[index];
                let member = &mut self.members[link.member];
                if link.quota > 0
                    && member.search != self.search
                    && member.cost + link.cost_to_lower() == self.pools[pool].cost
                {
                    member.via = index;
                    if let Some(spare) = self.visit(link.member, &mut exhausted) {
                        return Some(spare);
                    }
                }
            }
        }
        None
    }

    /// Returns a pool from which `member` can take a spare partition, and queues its exhausted pools.
    fn visit(&mut self, member: usize, exhausted: &mut VecDeque<usize>) -> Option<usize> {
        let member = &mut self.members[member];
        member.search = self.search;
        for &index in &member.links {
            let link = self.links[index];
            let pool = &mut self.pools[link.pool];
            if pool.search != self.search && pool.cost + link.cost_to_raise() == member.cost {
                (pool.search, pool.via) = (self.search, index);
                if pool.count > 0 {
                    return Some(link.pool);
                }
                exhausted.push_back(link.pool);
            }
        }
        None
    }

    /// Moves one partition along the path that the latest search found.
    fn transfer(&mut self, mut pool: usize, receiver: usize) {
        self.pools[pool].count -= 1;
        self.members[receiver].count += 1;
        loop {
            let raised = &mut self.links[self.pools[pool].via];
            raised.quota += 1;
            let member = raised.member;
            if member == receiver {
                return;
            }
            let lowered = &mut self.links[self.members[member].via];
            lowered.quota -= 1;
            pool = lowered.pool;
        }
    }
}
