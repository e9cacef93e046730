//! The faults. Each one uses up budget or follows from one that did.

use std::collections::VecDeque;

use super::follower::is_read;
use super::restart::may_panic;
use super::state::{Note, Path, Process, State};
use super::{Action, Group, Mutation};
use crate::TopicPartition;
use crate::group::{ClaimAnswer, Effect, Input, Phase, SessionNumber};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Fault {
    /// The process ends; its session lives on until it expires.
    Crash(usize),
    /// The process is paused or disconnected beyond its lease, after this many pending requests were executed.
    LeaseEnds(usize, usize),
    /// The lease ends because an isolated follower answers no heartbeats.
    LeaseRunsOut(usize),
    /// The process reconnects within its session.
    Return(usize),
    /// The server ends the session.
    Expire(usize),
    /// The client replaces its expired session. If the flag is set, a pending write is executed in the new one. The
    /// driver undoes such a create, but a delete or an update hits whichever node exists.
    NewSession(usize, bool),
    /// The connection breaks after this many pending requests were executed. All responses are lost.
    Cut(usize, usize),
    /// The process's follower falls behind.
    Lag(usize),
    /// The process's follower loses the leader.
    Isolate(usize),
    /// The process's follower rejoins the leader within the session.
    Rejoin(usize),
    /// The coordinator panics and is restarted.
    Panic(usize),
    /// Somebody else (a Scala member, a tool) deletes an owner node.
    Theft(TopicPartition),
    Leave(usize),
    /// The member restarts with the same id and one more stream.
    ComeBack(usize),
    Grow,
    Shrink,
    /// The next request fails, after being executed if the flag is set.
    Timeout(usize, bool),
    /// The member's registration is deleted. If the flag is set, its client notices that before the watch on `ids`.
    Deregister(usize, bool),
    /// All brokers go down, or come back.
    BrokersDown(bool),
    Recreate(TopicPartition),
    /// A tool sets the committed offset to the end of the log.
    Seek(TopicPartition),
}

impl Group {
    pub fn faults(&self, state: &State, actions: &mut Vec<Action>) {
        for (name, process) in state.processes.iter().enumerate() {
            self.faults_of(state, name, process, actions);
            match process.scala {
                Some(_) => {}
                None => self.faults_of_machine(state, name, process, actions),
            }
        }
        let budget = state.budget;
        let mut push = |possible: bool, fault: Fault| {
            if possible {
                actions.push(Action::Fault(fault));
            }
        };
        for tp in state.server.tree.owners.keys() {
            push(budget.thefts > 0, Fault::Theft(tp.clone()));
            push(budget.recreations > 0, Fault::Recreate(tp.clone()));
            push(budget.seeks > 0, Fault::Seek(tp.clone()));
        }
        push(budget.growths > 0, Fault::Grow);
        push(budget.shrinks > 0 && state.server.tree.partitions > 0, Fault::Shrink);
        let down = state.server.tree.brokers_down;
        push(budget.outages > 0 || down, Fault::BrokersDown(!down));
    }

    fn faults_of(&self, state: &State, name: usize, process: &Process, actions: &mut Vec<Action>) {
        let mut push = |possible: bool, fault: Fault| {
            if possible {
                actions.push(Action::Fault(fault));
            }
        };
        let budget = state.budget;
        let session = state.server.sessions.contains(&process.session);
        let early = self.breaks(Mutation::ExpiryWithinLease) || process.scala.is_some();
        let unheard = self.breaks(Mutation::ReadsExtendLease) && process.cut_off;
        let expires = !process.alive || !process.lease || unheard || (early && budget.pauses > 0);
        push(process.alive && process.lease && session && budget.crashes > 0, Fault::Crash(name));
        push(session && expires, Fault::Expire(name));
        push(process.alive && !session, Fault::NewSession(name, false));
        push(!process.alive && !session && budget.returns > 0, Fault::ComeBack(name));
    }

    fn faults_of_machine(&self, state: &State, name: usize, process: &Process, actions: &mut Vec<Action>) {
        let mut push = |possible: bool, fault: Fault| {
            if possible {
                actions.push(Action::Fault(fault));
            }
        };
        let budget = state.budget;
        let session = state.server.sessions.contains(&process.session);
        let live = process.alive && process.lease && session;
        push(process.alive && session && (!process.lease || process.cut_off), Fault::Return(name));
        push(process.alive && session && process.cut_off, Fault::Rejoin(name));
        let reads_count = self.breaks(Mutation::ReadsExtendLease);
        push(process.alive && process.lease && process.cut_off && !reads_count, Fault::LeaseRunsOut(name));
        push(process.alive && !session && late_write(process).is_some(), Fault::NewSession(name, true));
        let sent = process.calls.len();
        let times_out = live && budget.timeouts > 0 && sent > 0 && process.orphans == 0;
        push(times_out, Fault::Timeout(name, false));
        push(times_out && !process.cut_off && !is_read(&process.calls[0]), Fault::Timeout(name, true));
        let deregisters = live && budget.deregistrations > 0 && state.server.tree.ids.contains_key(&name);
        push(deregisters, Fault::Deregister(name, false));
        push(deregisters, Fault::Deregister(name, true));
        for &executed in &[0, 1, sent][..=sent.min(2)] {
            push(live && !process.cut_off && budget.pauses > 0, Fault::LeaseEnds(name, executed));
            push(live && !process.cut_off && budget.cuts > 0, Fault::Cut(name, executed));
        }
        push(live && process.view.is_none() && budget.lags > 0, Fault::Lag(name));
        push(live && process.view.is_none() && budget.isolations > 0, Fault::Isolate(name));
        push(live && budget.panics > 0 && may_panic(process), Fault::Panic(name));
        let leaving = process.machine.phase() == Phase::Leaving;
        push(live && !leaving && process.listing.is_none() && budget.leaves > 0, Fault::Leave(name));
    }
}

impl State {
    pub fn strike(&mut self, group: &Group, fault: Fault) {
        match fault {
            Fault::Leave(name) => {
                self.budget.leaves -= 1;
                return self.input(group, name, Input::Shutdown);
            }
            Fault::ComeBack(name) => {
                self.budget.returns -= 1;
                let session = self.new_session();
                self.processes[name] = Process::new(name, self.processes[name].streams + 1, session).into();
                return;
            }
            Fault::Lag(name) => {
                self.budget.lags -= 1;
                return self.fall_behind(name);
            }
            Fault::Grow => {
                self.budget.growths -= 1;
                self.server.tree.partitions += 1;
                return self.fire(&Path::Topics);
            }
            Fault::Shrink => {
                self.budget.shrinks -= 1;
                self.removed += 1;
                self.server.tree.partitions -= 1;
                return self.fire(&Path::Topics);
            }
            Fault::BrokersDown(down) => {
                self.budget.outages -= u8::from(down);
                self.server.tree.brokers_down = down;
                self.fire(&Path::Topics);
            }
            Fault::Theft(tp) => {
                self.budget.thefts -= 1;
                self.delete_blindly(None, &tp);
            }
            Fault::Recreate(tp) => {
                self.budget.recreations -= 1;
                self.ends.insert(tp.clone(), 0);
                self.delivered.remove(&tp);
                self.recreated.insert(tp);
            }
            Fault::Seek(tp) => {
                self.budget.seeks -= 1;
                let end = self.end(group, &tp);
                self.server.tree.stored.insert(tp.clone(), end);
                self.delivered.insert(tp, end);
            }
            fault => self.strike_one(group, fault),
        }
        self.faulty = true;
    }

    fn strike_one(&mut self, group: &Group, fault: Fault) {
        match fault {
            Fault::Crash(name) => {
                self.budget.crashes -= 1;
                self.processes[name].alive = false;
                self.lose_watches(name);
                self.clear_process(name);
            }
            Fault::LeaseEnds(name, executed) => {
                self.budget.pauses -= 1;
                for _ in 0..executed {
                    self.execute_next(group, name);
                }
                self.processes[name].lease = false;
            }
            Fault::LeaseRunsOut(name) => self.processes[name].lease = false,
            Fault::Isolate(name) => {
                self.budget.isolations -= 1;
                self.fall_behind(name);
                self.processes[name].cut_off = true;
            }
            Fault::Rejoin(name) => {
                self.processes[name].lease = true;
                self.processes[name].cut_off = false;
                self.catch_up(name);
            }
            Fault::Return(name) => {
                self.processes[name].lease = true;
                self.reconnect(group, name, 0);
            }
            Fault::Expire(name) => {
                let process = &self.processes[name];
                let session = process.session;
                if process.scala.is_some() && process.alive {
                    self.budget.pauses -= 1;
                }
                self.lose_watches(name);
                self.end_session(session);
            }
            Fault::NewSession(name, _) if self.processes[name].scala.is_some() => {
                self.scala_session_replaced(name);
            }
            Fault::NewSession(name, late) => self.replace_session(group, name, late),
            Fault::Cut(name, executed) => {
                self.budget.cuts -= 1;
                self.reconnect(group, name, executed);
            }
            Fault::Timeout(name, executed) => {
                self.budget.timeouts -= 1;
                let executed = executed || undoes_late_create(&self.processes[name]);
                let call = self.processes[name].calls.pop_front().expect("a pending request");
                if executed {
                    self.execute(group, name, call.clone());
                }
                self.processes[name].inbox.extend(lost(call).map(Note::Input));
            }
            Fault::Deregister(name, noticed) => {
                self.budget.deregistrations -= 1;
                self.server.tree.ids.remove(&name);
                self.processes[name].inbox.extend(noticed.then_some(Note::Input(Input::RegistrationMissing)));
                self.fire(&Path::Ids);
            }
            Fault::Panic(name) => {
                self.budget.panics -= 1;
                self.panic(group, name);
            }
            fault => unreachable!("{fault:?}"),
        }
    }

    /// Executes `executed` requests, loses all responses and watches, and resumes the session. The new server is up to
    /// date, because the first request is a heartbeat. The driver rereads the owner nodes and the group.
    fn reconnect(&mut self, group: &Group, name: usize, executed: usize) {
        let executed = executed.max(undoes_late_create(&self.processes[name]).into());
        let calls = std::mem::take(&mut self.processes[name].calls);
        for call in calls.iter().take(executed) {
            let _ = self.execute(group, name, call.clone());
        }
        self.lose_watches(name);
        let process = &mut *self.processes[name];
        process.view = None;
        process.cut_off = false;
        let orphans = std::mem::take(&mut process.orphans);
        if process.listing.is_some() {
            process.inbox.clear();
            return self.list(name);
        }
        process.inbox.extend(calls.into_iter().skip(orphans).filter_map(lost).map(Note::Input));
        process.inbox.push_back(Note::Input(Input::Reconnected));
        let session = process.session;
        let reads = process.watched.iter().map(|tp| Effect::ReadOwner { session, partition: tp.clone() });
        if !group.breaks(Mutation::ReconnectIgnored) {
            process.calls = reads.collect();
        }
    }

    /// Executes a write of the previous session. A delete or an update checks only the version, which also matches any
    /// new node. Returns the partition if a node was created.
    fn execute_in(&mut self, session: SessionNumber, write: Effect) -> Option<TopicPartition> {
        match write {
            Effect::Claim { partition, thread, .. } => {
                let made = self.create(session, &partition, &thread) == ClaimAnswer::Created;
                return made.then_some(partition);
            }
            Effect::Release { partition, .. } => self.delete_blindly(Some(session), &partition),
            Effect::Rethread { partition, thread, .. } => self.set_blindly(&partition, &thread),
            _ => {}
        }
        None
    }

    /// Answers of the old session may reach the machine at any later time.
    fn replace_session(&mut self, group: &Group, name: usize, late: bool) {
        self.lose_watches(name);
        let session = self.new_session();
        let orphans = self.processes[name].orphans;
        let write = late_write(&self.processes[name]).filter(|_| late);
        let made = write.and_then(|write| self.execute_in(session, write));
        let process = &mut *self.processes[name];
        process.session = session;
        process.lease = true;
        process.view = None;
        process.cut_off = false;
        process.orphans = 0;
        process.watched.clear();
        let told = process.inbox.drain(..).filter_map(|note| match note {
            Note::Input(input) => Some(input),
            Note::OwnerChanged(_) | Note::Position { .. } => None,
        });
        let unanswered = std::mem::take(&mut process.calls).into_iter().skip(orphans).filter_map(lost);
        let answers = told.chain(unanswered).filter(is_answer);
        let answers = answers.collect();
        process.late = if process.listing.is_some() { Vec::new() } else { answers };
        let news = [Input::SessionExpired, Input::SessionStarted];
        process.inbox = VecDeque::from(news.map(Note::Input));
        if let Some(partition) = made
            && !group.breaks(Mutation::NextSessionCreateKept)
        {
            process.calls.push_back(Effect::Release { session, partition });
        }
    }
}

/// The first pending write, which may be executed in the next session.
fn late_write(process: &Process) -> Option<Effect> {
    let mut sent = process.calls.iter().skip(process.orphans);
    let is_write = |call: &&Effect| {
        matches!(call, Effect::Claim { .. } | Effect::Release { .. } | Effect::Rethread { .. })
    };
    sent.find(is_write).cloned()
}

/// Whether the next request deletes a node that was created in the wrong session. A real client abandons such a session,
/// so the server deletes the node, and no fault can lose that delete.
fn undoes_late_create(process: &Process) -> bool {
    let is_unknown = process.orphans == 0 && process.machine.session() != Some(process.session);
    is_unknown
        && matches!(process.calls.front(), Some(Effect::Release { session, .. }) if *session == process.session)
}

fn is_answer(input: &Input) -> bool {
    !matches!(input, Input::Trigger(_) | Input::SessionStarted | Input::SessionExpired | Input::Reconnected)
        && *input != Input::RegistrationMissing
}

pub fn session_of(call: &Effect) -> Option<SessionNumber> {
    match call {
        Effect::Release { session, .. }
        | Effect::Claim { session, .. }
        | Effect::Rethread { session, .. }
        | Effect::ReadOwner { session, .. }
        | Effect::Start { session, .. } => Some(*session),
        _ => None,
    }
}

/// The input that the driver produces when a response is lost.
pub fn lost(call: Effect) -> Option<Input> {
    let why = || "no answer".to_owned();
    Some(match call {
        Effect::Register { generation } => Input::Registered { generation, outcome: Err(why()) },
        Effect::ReadGroup { generation } => Input::GroupRead { generation, outcome: Err(why()) },
        Effect::Release { session, partition } => Input::Released { session, partition, outcome: Err(why()) },
        Effect::Claim { session, partition, .. } | Effect::Rethread { session, partition, .. } => {
            Input::Claimed { session, partition, answer: ClaimAnswer::Unknown(why()) }
        }
        Effect::ReadOwner { session, partition } => {
            Input::OwnerRead { session, partition, outcome: Err(why()) }
        }
        Effect::Start { generation, partition, .. } => {
            Input::StartFailed { generation, partition, why: why() }
        }
        _ => return None,
    })
}
