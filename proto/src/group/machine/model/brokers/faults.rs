//! What can go wrong, and the ordinary changes of a group. A `u64` is a duration.

use super::member::{Member, Progress};
use super::{Move, REBALANCE, SESSION, Scenario, TICK, World};
use crate::config::GroupProtocol;
use crate::group::membership::Track;
use crate::group::{Input, Phase};

/// Durations within the lease, between the lease and the session timeout, and past each of the two timeouts.
const SHORT: u64 = TICK;
const MEDIUM: u64 = SESSION - TICK;
const LONG: u64 = SESSION + 4 * TICK;
const VERY_LONG: u64 = REBALANCE + SESSION;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A request is late. It is lost if it misses its timeout.
    LateRequest(usize, Track, u64),
    LateResponse(usize, Track, u64),
    /// A connection breaks after the broker has received the request.
    Reset(usize, Track),
    /// The response to a commit is late, or lost.
    LateCommit(usize, bool),
    Pause(usize, u64),
    /// The chosen connections fail: those of the two tracks, and the committer's.
    Cut(usize, [bool; 3], u64),
    SlowRevocation(usize, u64),
    /// The process is killed, and perhaps restarted.
    Kill(usize, bool),
    Leave(usize),
    AddPartition,
    /// The coordinator restarts and loads the group.
    Load(u64),
    /// The coordinator is replaced, but one member's heartbeats, and perhaps its commits, still go there.
    Isolate(usize, bool, u64),
}

impl World {
    /// The faults that would affect the move `next`.
    pub fn faults(&self, scenario: &Scenario, next: Move) -> Vec<Fault> {
        let mut faults = Vec::new();
        match next {
            Move::Call(name, track) => match self.members[name].calls[track as usize]
                .as_ref()
                .map(|it| &it.progress)
            {
                Some(Progress::Sent(_)) => {
                    faults.extend([SHORT, VERY_LONG].map(|time| Fault::LateRequest(name, track, time)));
                    faults.extend([SHORT, VERY_LONG].map(|time| Fault::LateResponse(name, track, time)));
                    faults.extend([Fault::Reset(name, track), Fault::Cut(name, [true; 3], LONG)]);
                    faults.push(Fault::Cut(
                        name,
                        [track == Track::Main, track == Track::Heartbeat, false],
                        VERY_LONG,
                    ));
                    // only commits can detect these coordinators
                    if scenario.auto_commit {
                        faults.extend([SHORT, LONG].map(Fault::Load));
                        faults.extend([false, true].map(|commits| Fault::Isolate(name, commits, VERY_LONG)));
                    }
                }
                _ => {
                    faults.extend([MEDIUM, LONG].map(|time| Fault::Pause(name, time)));
                    let stays =
                        |it: &Member| it.membership.is_active() && it.machine.phase() != Phase::Leaving;
                    faults.push(Fault::Kill(name, true));
                    if self.members.iter().filter(|it| stays(it)).count() > 1 {
                        faults.extend([Fault::Kill(name, false), Fault::Leave(name)]);
                    }
                }
            },
            Move::Commit(name) if self.members[name].commit.is_some() => {
                faults.extend([false, true].map(|is_lost| Fault::LateCommit(name, is_lost)));
            }
            Move::Commit(name) | Move::Position(name) => {
                faults.extend([Fault::Pause(name, LONG), Fault::Cut(name, [false, false, true], LONG)]);
            }
            Move::Drain(name) => {
                faults.extend([MEDIUM, VERY_LONG].map(|time| Fault::SlowRevocation(name, time)));
            }
            Move::Tick if self.coordinator.partitions < 7 => faults.push(Fault::AddPartition),
            Move::Tick | Move::Wake(_) | Move::Evict => {}
        }
        faults
    }

    /// Returns the end of a fault that lasts for `time`.
    fn lasting(&mut self, time: u64) -> u64 {
        self.calm_at = self.calm_at.max(self.now + time);
        self.now + time
    }

    pub fn strike(&mut self, scenario: &Scenario, fault: Fault) {
        self.is_unclean |=
            !matches!(fault, Fault::Leave(_) | Fault::AddPartition | Fault::SlowRevocation(_, MEDIUM));
        let now = self.lasting(0);
        match fault {
            Fault::LateRequest(name, track, time) => {
                self.members[name].calls[track as usize].iter_mut().for_each(|it| it.arrives = now + time);
            }
            Fault::LateResponse(name, track, time) => {
                self.members[name].calls[track as usize].iter_mut().for_each(|it| it.response_delay = time);
            }
            Fault::Reset(name, track) => {
                self.advance_call(scenario, name, track);
                self.members[name].calls[track as usize]
                    .iter_mut()
                    .for_each(|it| it.progress = Progress::Waiting);
                self.disconnect(name, track);
            }
            Fault::LateCommit(name, is_lost) => {
                let commit = self.members[name].commit.as_mut().expect("a commit is in flight");
                commit.arrives = now + 2 * TICK;
                commit.answer.take_if(|_| is_lost);
            }
            Fault::Pause(name, time) => self.members[name].paused_until = self.lasting(time),
            Fault::Cut(name, connections, time) => {
                let end = self.lasting(time);
                self.members[name].cut_until = connections.map(|is_cut| if is_cut { end } else { 0 });
            }
            Fault::SlowRevocation(name, time) => self.members[name].handlers_busy_until = self.lasting(time),
            Fault::Kill(name, restarts) => {
                // the remaining budget makes the new member id unique
                self.members[name] = Member::new(scenario, name, now + 1 + u64::from(self.budget)).into();
                if restarts {
                    self.subscribe(scenario, name);
                }
            }
            Fault::Leave(name) => self.rebalance(scenario, name, vec![Input::Shutdown]),
            Fault::AddPartition => {
                let coordinator = &mut *self.coordinator;
                coordinator.partitions += 1;
                coordinator.consumer.retarget(coordinator.partitions);
            }
            Fault::Load(time) => self.load(time),
            Fault::Isolate(name, commits, time) => {
                let end = self.lasting(time);
                self.members[name].misled_by = self.coordinator.broker;
                self.coordinator.broker += 1;
                // a former coordinator refuses a member that it evicted itself, as the new one does
                let is_evicted = |(id, _): &(_, _)| !self.coordinator.consumer.members.contains_key(id);
                let is_refused = scenario.protocol == GroupProtocol::Consumer
                    && self.members[name].identity.as_ref().is_some_and(is_evicted);
                self.members[name].misled_until = [!is_refused, commits].map(|it| if it { end } else { 0 });
                self.load(0);
            }
        }
    }

    fn load(&mut self, time: u64) {
        let end = self.lasting(time);
        self.coordinator.loading_until = end;
        self.coordinator.classic.load(end);
        self.coordinator.consumer.load(end);
        (0..self.members.len()).for_each(|name| self.disconnect(name, Track::Main));
    }
}
