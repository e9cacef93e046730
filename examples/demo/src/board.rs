//! The latest status that each member reported.

use std::sync::{Mutex, MutexGuard, PoisonError};

use kafka_troupe::status::{RebalanceTrace, StatusSnapshot};

use crate::producing::PARTITIONS;

/// The state of a member's process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    Running,
    Killed,
    Left,
}

/// A member and its latest status.
#[derive(Debug, Clone)]
pub struct Member {
    pub name: String,
    pub pid: u32,
    pub state: State,
    pub snapshot: StatusSnapshot,
}

impl Member {
    /// The number of partitions that the member owns.
    pub fn owned(&self) -> usize {
        if self.state == State::Running { self.snapshot.partitions.len() } else { 0 }
    }

    pub fn rebalances(&self) -> u64 {
        self.snapshot.rebalances.as_ref().map_or(0, |rebalances| rebalances.count)
    }

    /// The member's recent rebalances, oldest first.
    pub fn traces(&self) -> impl DoubleEndedIterator<Item = &RebalanceTrace> {
        self.snapshot.rebalances.iter().flat_map(|rebalances| rebalances.last.iter().rev())
    }
}

/// All members, in the order in which they joined.
#[derive(Default)]
pub struct Board(Mutex<Reports>);

#[derive(Default)]
struct Reports {
    members: Vec<Member>,
    /// Per partition, the furthest position that any member acknowledged.
    acked: Vec<i64>,
}

impl Board {
    pub fn add(&self, name: &str, pid: u32) {
        let member =
            Member { name: name.to_owned(), pid, state: State::Running, snapshot: StatusSnapshot::default() };
        self.lock().members.push(member);
    }

    pub fn update(&self, name: &str, snapshot: StatusSnapshot) {
        let mut reports = self.lock();

        reports.acked.resize(PARTITIONS as usize, 0);
        for partition in &snapshot.partitions {
            if let Some(acked) = reports.acked.get_mut(partition.partition as usize) {
                *acked = partition.acked.max(*acked);
            }
        }

        if let Some(member) = reports.members.iter_mut().find(|member| member.name == name) {
            member.snapshot = snapshot;
        }
    }

    pub fn set_state(&self, name: &str, state: State) {
        if let Some(member) = self.lock().members.iter_mut().find(|member| member.name == name) {
            member.state = state;
        }
    }

    pub fn members(&self) -> Vec<Member> {
        self.lock().members.clone()
    }

    /// How many partitions a member owns and reads.
    pub fn owned_by(&self, name: &str) -> usize {
        self.lock().members.iter().find(|member| member.name == name).map_or(0, Member::owned)
    }

    /// Whether a member has handled more than it has committed.
    pub fn is_ahead_of_commits(&self, name: &str) -> bool {
        let reports = self.lock();
        let Some(member) = reports.members.iter().find(|member| member.name == name) else { return false };

        member.snapshot.partitions.iter().any(|partition| partition.committed < Some(partition.acked))
    }

    /// The number of acknowledged records, without duplicates.
    pub fn acked(&self) -> u64 {
        self.lock().acked.iter().map(|acked| acked.unsigned_abs()).sum()
    }

    fn lock(&self) -> MutexGuard<'_, Reports> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
