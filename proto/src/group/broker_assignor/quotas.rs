//! Decides how many partitions of each pool each member gets.
//!
//! The result is as even as the subscriptions allow (the least sum of squared loads), and no equally even
//! result keeps more partitions with their owners. This is a minimum-cost flow from pools to members, found
//! by successive shortest paths: the member with the least load gets one more partition, either a *spare*
//! one, which is in no quota yet, or one that another member exchanges for a spare one. A partition that
//! stays with its owner costs -1, and any other costs 0.
//!
//! With unequal subscriptions, Java's assignor accepts less even results, because it makes no exchanges. A
//! complete assignment that it would accept is kept, so that a change of leader moves nothing.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

use crate::collections::SharedSort;

/// The partitions of all topics that have the same subscribers, and so are interchangeable.
pub(super) struct Pool<'a> {
    /// The number of partitions.
    pub(super) size: usize,
    /// The indexes of the subscribed members.
    pub(super) subscribers: &'a [usize],
    /// How many of the partitions each subscriber owns.
    pub(super) owned: Vec<usize>,
}

/// Returns the quota of each subscriber of each pool. `members` is the size of the group.
pub(super) fn balance(members: usize, pools: &[Pool]) -> Vec<Vec<usize>> {
    if is_balanced(members, pools) {
        return pools.iter().map(|pool| pool.owned.clone()).collect();
    }

    let mut flow = Flow::new(members, pools);
    flow.fill();

    let quotas_of = |pool: &Node| pool.edges.iter().map(|&edge| flow.edges[edge].quota).collect();
    flow.pools.iter().map(quotas_of).collect()
}

/// Whether every partition has an owner, whose load is at most one above that of any other subscriber.
fn is_balanced(members: usize, pools: &[Pool]) -> bool {
    let mut loads = vec![0; members];
    for (&member, owned) in pools.iter().flat_map(|pool| pool.subscribers.iter().zip(&pool.owned)) {
        loads[member] += owned;
    }

    pools.iter().all(|pool| {
        let loads = pool.subscribers.iter().map(|&member| loads[member]);
        let least: usize = loads.clone().min().unwrap_or(0);
        let is_fully_owned = pool.owned.iter().sum::<usize>() == pool.size;

        is_fully_owned && loads.zip(&pool.owned).all(|(load, &owned)| owned == 0 || load <= least + 1)
    })
}

/// The cost of a node that no spare partition can reach.
const UNREACHABLE: i32 = i32::MAX / 2;

/// A member's subscription to a pool, which is an edge of the flow network.
#[derive(Clone, Copy)]
struct Edge {
    pool: usize,
    member: usize,
    /// How many partitions of the pool the member owns.
    owned: usize,
    /// How many it gets so far.
    quota: usize,
}

impl Edge {
    /// The cost of one more partition: -1 if that lets the member keep one that it owns.
    fn cost_to_raise(self) -> i32 {
        -i32::from(self.quota < self.owned)
    }

    /// The cost of one partition less: 1 if the member must then give up one that it owns.
    fn cost_to_lower(self) -> i32 {
        i32::from(self.quota <= self.owned)
    }
}

/// A pool or a member.
#[derive(Clone, Default)]
struct Node {
    /// Indexes into the edges of the [`Flow`].
    edges: Vec<usize>,
    /// A pool's spare partitions, or a member's load.
    count: usize,
    /// A lower bound on the cost of bringing a spare partition here; exact after `update_costs`.
    cost: i32,
    /// The latest search that visited the node.
    search: usize,
    /// The edge by which that search arrived.
    via: usize,
}

/// The flow network from pools to members.
struct Flow {
    edges: Vec<Edge>,
    pools: Vec<Node>,
    members: Vec<Node>,
    /// The number of the current search.
    search: usize,
}

impl Flow {
    fn new(members: usize, pools: &[Pool]) -> Self {
        let nodes = pools.iter().map(|pool| Node { count: pool.size, ..Node::default() }).collect();
        let mut flow =
            Self { edges: Vec::new(), pools: nodes, members: vec![Node::default(); members], search: 0 };

        // Members try the pools with the fewest subscribers first, which avoids most exchanges.
        let mut pools = Vec::from_iter(pools.iter().enumerate());
        pools.shared_sort_by_key(|(_, pool)| pool.subscribers.len());
        for (index, pool) in pools {
            for (&member, &owned) in pool.subscribers.iter().zip(&pool.owned) {
                let edge = flow.edges.len();
                flow.pools[index].edges.push(edge);
                flow.members[member].edges.push(edge);
                flow.edges.push(Edge { pool: index, member, owned, quota: 0 });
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

            while let Some(Reverse((load, cost, member))) = queue.pop() {
                let Some(pool) = self.find_spare(member) else { break };
                self.transfer(pool, member);
                queue.push(Reverse((load + 1, cost, member)));
            }
        }
    }

    /// Runs Bellman-Ford from the pools with spare partitions. Transfers along cheapest paths leave no
    /// negative cycle.
    fn update_costs(&mut self) {
        for member in &mut self.members {
            member.cost = UNREACHABLE;
        }
        for pool in &mut self.pools {
            pool.cost = if pool.count > 0 { 0 } else { UNREACHABLE };
        }

        let mut changed = true;
        while changed {
            changed = false;
            for edge in &self.edges {
                let pool = &mut self.pools[edge.pool].cost;
                let member = &mut self.members[edge.member].cost;

                if *pool < UNREACHABLE && *pool + edge.cost_to_raise() < *member {
                    *member = *pool + edge.cost_to_raise();
                    changed = true;
                } else if edge.quota > 0 && *member + edge.cost_to_lower() < *pool {
                    *pool = *member + edge.cost_to_lower();
                    changed = true;
                }
            }
        }
    }

    /// Searches breadth first from `receiver` for a pool with a spare partition, along paths that meet the
    /// lower bounds.
    fn find_spare(&mut self, receiver: usize) -> Option<usize> {
        self.search += 1;

        let mut exhausted = VecDeque::new();
        if let Some(spare) = self.visit(receiver, &mut exhausted) {
            return Some(spare);
        }

        while let Some(pool) = exhausted.pop_front() {
            for at in 0..self.pools[pool].edges.len() {
                let index = self.pools[pool].edges[at];
                let edge = self.edges[index];
                let member = &mut self.members[edge.member];

                if edge.quota > 0
                    && member.search != self.search
                    && member.cost + edge.cost_to_lower() == self.pools[pool].cost
                {
                    member.via = index;
                    if let Some(spare) = self.visit(edge.member, &mut exhausted) {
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

        for &index in &member.edges {
            let edge = self.edges[index];
            let pool = &mut self.pools[edge.pool];
            if pool.search != self.search && pool.cost + edge.cost_to_raise() == member.cost {
                pool.search = self.search;
                pool.via = index;

                if pool.count > 0 {
                    return Some(edge.pool);
                }
                exhausted.push_back(edge.pool);
            }
        }
        None
    }

    /// Moves one partition along the path that the latest search found.
    fn transfer(&mut self, mut pool: usize, receiver: usize) {
        self.pools[pool].count -= 1;
        self.members[receiver].count += 1;

        loop {
            let raised = &mut self.edges[self.pools[pool].via];
            raised.quota += 1;
            let member = raised.member;
            if member == receiver {
                return;
            }

            let lowered = &mut self.edges[self.members[member].via];
            lowered.quota -= 1;
            pool = lowered.pool;
        }
    }
}
