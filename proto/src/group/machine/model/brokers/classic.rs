//! The group coordinator's side of the classic protocol, as in Kafka 3.2 and later.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{REBALANCE, SESSION, Shared};
use crate::config::Assignor;
use crate::group::broker_assignor::Subscriber;
use crate::group::membership::{Partitions, Request, Response, Round};
use crate::kafka::error_code::ErrorCode;

/// Replaces the process of a request whose connection is closed.
const CLOSED: usize = usize::MAX;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Phase {
    #[default]
    Stable,
    /// Waiting for JoinGroups until this time.
    Preparing(u64),
    /// Waiting for the leader's SyncGroup until this time.
    Completing(u64),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Entry {
    /// The process that joined.
    name: usize,
    subscriber: Shared<Subscriber>,
    assignment: Shared<Partitions>,
    /// Whether a JoinGroup or SyncGroup is held back, which suspends the session timer.
    is_waiting: bool,
    expires: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Roster {
    generation: i32,
    leader: Arc<str>,
    members: BTreeMap<Arc<str>, Entry>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ClassicGroup {
    phase: Phase,
    roster: Roster,
    /// What the log holds: the last generation that was assigned or empty.
    stored: Shared<Roster>,
    assignor: &'static str,
    ids: u32,
    /// Responses that are no longer held back.
    pub responses: Vec<(usize, Response)>,
}

impl ClassicGroup {
    pub fn is_stable(&self, members: usize) -> bool {
        self.phase == Phase::Stable && self.roster.members.len() == members
    }

    fn has_timed_out(&self, now: u64) -> bool {
        matches!(self.phase, Phase::Preparing(end) | Phase::Completing(end) if end <= now)
    }

    pub fn is_due(&self, now: u64) -> bool {
        self.has_timed_out(now) || self.roster.members.values().any(|it| !it.is_waiting && it.expires <= now)
    }

    /// Restores the group from the log, and restarts its timers at `now`.
    pub fn load(&mut self, now: u64) {
        (self.roster, self.phase) = ((*self.stored).clone(), Phase::Stable);
        self.roster.members.values_mut().for_each(|it| it.expires = now + SESSION);
    }

    pub fn evict(&mut self, now: u64) {
        if self.is_due(now) {
            let (has_timed_out, is_preparing) =
                (self.has_timed_out(now), matches!(self.phase, Phase::Preparing(_)));
            // a static member that misses a round stays, with its last subscription
            let is_late =
                |it: &Entry| has_timed_out && !(is_preparing && it.subscriber.instance_id.is_some());
            self.roster.members.retain(|_, it| it.is_waiting || (now < it.expires && !is_late(it)));
            self.rebalance(now);
        }
    }

    /// Starts a rebalance if none is running, and completes its join phase if it can.
    fn rebalance(&mut self, now: u64) {
        if !matches!(self.phase, Phase::Preparing(_)) {
            self.release(now, |_, _| ErrorCode::RebalanceInProgress.into());
            self.phase = Phase::Preparing(now + REBALANCE);
        }
        let members = &self.roster.members;
        if !self.has_timed_out(now) && !members.values().all(|it| it.is_waiting) {
            return;
        }
        let joined = members.iter().filter(|(_, it)| it.is_waiting).map(|(id, _)| id);
        match joined.min_by_key(|id| **id != self.roster.leader).cloned() {
            Some(leader) => {
                self.roster.generation += 1;
                (self.roster.leader, self.phase) = (leader, Phase::Completing(now + REBALANCE));
                self.release(now, |group, id| group.round(id, false));
            }
            None if members.is_empty() => {
                self.roster.generation += 1;
                (self.stored, self.phase) = (self.roster.clone().into(), Phase::Stable);
            }
            None => self.phase = Phase::Preparing(now + REBALANCE),
        }
    }

    fn release(&mut self, now: u64, response: impl Fn(&Self, &Arc<str>) -> Response) {
        let waiting = self.roster.members.iter().filter(|(_, it)| it.is_waiting);
        let responses: Vec<_> = waiting.map(|(id, it)| (it.name, response(self, id))).collect();
        self.responses.extend(responses.into_iter().filter(|(name, _)| *name != CLOSED));
        for entry in self.roster.members.values_mut().filter(|it| it.is_waiting) {
            (entry.is_waiting, entry.expires) = (false, now + SESSION);
        }
    }

    fn round(&self, id: &Arc<str>, skip_assignment: bool) -> Response {
        let is_leader = *id == self.roster.leader;
        Response::Joined(Round {
            member_id: Arc::clone(id),
            generation: self.roster.generation,
            assignor: self.assignor.into(),
            is_leader,
            skip_assignment,
            members: self
                .roster
                .members
                .values()
                .filter(|_| is_leader)
                .map(|it| (*it.subscriber).clone())
                .collect(),
        })
    }

    fn share(&self, id: &Arc<str>) -> Response {
        Response::Synced((*self.roster.members[id].assignment).clone())
    }

    /// Checks a member's id and generation, and restarts its session timer.
    fn check(&mut self, now: u64, id: &str, generation: i32) -> Result<(), ErrorCode> {
        let entry = self.roster.members.get_mut(id).ok_or(ErrorCode::UnknownMemberId)?;
        if generation != self.roster.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        entry.expires = now + SESSION;
        Ok(())
    }

    pub fn commit(&mut self, now: u64, id: &str, generation: i32) -> ErrorCode {
        match (self.check(now, id, generation), self.phase) {
            (Err(code), _) => code,
            (_, Phase::Completing(_)) => ErrorCode::RebalanceInProgress,
            _ => ErrorCode::None,
        }
    }

    /// Returns `None` if the response goes through `responses`.
    pub fn handle(
        &mut self,
        now: u64,
        name: usize,
        assignor: Assignor,
        request: Request,
    ) -> Option<Response> {
        self.assignor = assignor.protocol_name();
        if let Request::Heartbeat { member_id, generation } | Request::Sync { member_id, generation, .. } =
            &request
        {
            match (self.check(now, member_id, *generation), self.phase) {
                (Err(code), _) => return Some(code.into()),
                (_, Phase::Preparing(_)) => return Some(ErrorCode::RebalanceInProgress.into()),
                _ => {}
            }
        }
        match request {
            Request::Join { member, .. } => {
                // the process has closed the connection of any earlier request
                self.roster.members.values_mut().filter(|it| it.name == name).for_each(|it| it.name = CLOSED);
                self.join(now, name, member)
            }
            Request::Sync { member_id, .. } if self.phase == Phase::Stable => Some(self.share(&member_id)),
            Request::Sync { member_id, mut assignments, .. } => {
                let entry = self.roster.members.get_mut(&member_id)?;
                (entry.name, entry.is_waiting) = (name, true);
                if member_id == self.roster.leader {
                    for (id, entry) in &mut self.roster.members {
                        entry.assignment = assignments.remove(id).unwrap_or_default().into();
                    }
                    self.release(now, Self::share);
                    (self.stored, self.phase) = (self.roster.clone().into(), Phase::Stable);
                }
                None
            }
            Request::Leave { member_id } => {
                if self.roster.members.remove(&member_id).is_some() {
                    self.rebalance(now);
                }
                Some(Response::Accepted)
            }
            Request::Describe => {
                let assigned = self.roster.members.values().flat_map(|it| it.assignment.iter().cloned());
                Some(Response::Described((self.phase == Phase::Stable).then(|| assigned.collect())))
            }
            _ => Some(Response::Accepted),
        }
    }

    fn join(&mut self, now: u64, name: usize, mut member: Subscriber) -> Option<Response> {
        let (is_new, roster) = (member.id.is_empty(), &mut self.roster);
        let is_same = |it: &Subscriber| match is_new {
            true => it.instance_id.is_some() && it.instance_id == member.instance_id,
            false => it.id == member.id,
        };
        let old = roster.members.values().find(|it| is_same(&it.subscriber)).cloned();
        if is_new {
            self.ids += 1;
            member.id = format!("{name}-{}", self.ids).into();
        } else if old.is_none() {
            return Some(ErrorCode::UnknownMemberId.into());
        }
        let id = Arc::clone(&member.id);
        let mut entry = Entry {
            name,
            subscriber: member.into(),
            assignment: Shared::default(),
            is_waiting: false,
            expires: now + SESSION,
        };
        if let Some(old) = old {
            let is_unchanged = old.subscriber == entry.subscriber;
            let is_leader = old.subscriber.id == roster.leader;
            match self.phase {
                Phase::Completing(_) if is_unchanged => return Some(self.round(&id, false)),
                Phase::Stable if is_unchanged && !is_leader => return Some(self.round(&id, false)),
                _ => roster.members.remove(&old.subscriber.id),
            };
            if is_leader {
                roster.leader = Arc::clone(&id);
            }
            if is_new && self.phase == Phase::Stable {
                entry.assignment = old.assignment;
                roster.members.insert(Arc::clone(&id), entry);
                self.stored = roster.clone().into();
                return Some(self.round(&id, true));
            }
        }
        roster.members.insert(Arc::clone(&id), entry);
        if !matches!(self.phase, Phase::Preparing(_)) {
            self.rebalance(now);
        }
        self.roster.members.get_mut(&id)?.is_waiting = true;
        self.rebalance(now);
        None
    }
}
