//! One member: the two real machines, and a model of the actors that connect them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::{Move, Mutation, REBALANCE, SESSION, Scenario, Shared, TICK, TOPIC, World, tp};
use crate::config::GroupProtocol;
use crate::group::membership::{Effect, Input, MembershipMachine, Request, Settings, Track};
use crate::group::{self, Generation, GroupSnapshot, Machine, SessionNumber, Strategy};
use crate::kafka::error_code::ErrorCode;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Stage {
    Positioning,
    Delivering,
    /// Waiting for the handler and then for the final commit, until the deadline.
    Stopping {
        generation: Generation,
        deadline: u64,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Reader {
    pub stage: Stage,
    pub first: u32,
    pub next: u32,
    /// The highest offset that may be stored; `None` before the position is known.
    written: Option<u32>,
    committed: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Progress {
    Sent(Request),
    /// The coordinator holds the request back, or something was lost.
    Waiting,
    Answered(Input),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Call {
    pub progress: Progress,
    /// When the request or its response arrives.
    pub arrives: u64,
    /// How long the response will take.
    pub response_delay: u64,
    pub deadline: u64,
}

/// A commit whose outcome is on its way to the member.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Commit {
    pub arrives: u64,
    /// `None` if the response is lost.
    pub answer: Option<Input>,
    offsets: BTreeMap<i32, u32>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Member {
    pub membership: Shared<MembershipMachine>,
    pub machine: Shared<Machine>,
    session: i64,
    pub identity: Option<(Arc<str>, i32)>,
    pub lease: u64,
    pub readers: BTreeMap<i32, Reader>,
    pub calls: [Option<Call>; 2],
    pub commit: Option<Commit>,
    commit_at: u64,
    pub paused_until: u64,
    pub handlers_busy_until: u64,
    /// Until when the requests of each track, and the committer's, fail.
    pub cut_until: [u64; 3],
    /// Until when the group session and the committer find an isolated former coordinator.
    pub misled_until: [u64; 2],
    /// The id of that broker, which stays the same if its successor is replaced too.
    pub misled_by: u8,
}

impl Member {
    pub fn new(scenario: &Scenario, name: usize, now: u64) -> Self {
        let settings = Settings {
            group: "g".into(),
            protocol: scenario.protocol,
            assignors: vec![scenario.assignor],
            fallback: Vec::new(),
            remote_assignor: None,
            instance_id: scenario.is_static.then(|| name.to_string().into()),
            session_timeout: Some(SESSION),
            heartbeat_interval: TICK,
            max_poll_interval: REBALANCE,
            metadata_max_age: SESSION,
            needs_commits: scenario.auto_commit,
        };
        let is_classic = scenario.protocol == GroupProtocol::Classic;
        let mut membership = MembershipMachine::new(
            settings,
            if is_classic { "".into() } else { format!("{name}-{now}").into() },
        );
        if let Some(Mutation::Without(proof)) = scenario.mutation {
            membership.waive(proof);
        }
        let (consumer_id, strategy, drain) = ("g_m".to_owned(), Strategy::Range, REBALANCE / 2);
        let machine = Machine::for_grants(group::Settings {
            consumer_id,
            strategy,
            backoff: TICK,
            max_retries: 4,
            drain,
        });
        Self {
            membership: membership.into(),
            machine: machine.into(),
            session: 0,
            identity: None,
            lease: 0,
            readers: BTreeMap::new(),
            calls: [None, None],
            commit: None,
            commit_at: 0,
            paused_until: 0,
            handlers_busy_until: 0,
            cut_until: [0; 3],
            misled_until: [0; 2],
            misled_by: 0,
        }
    }

    pub fn moves(&self, name: usize, world: &World, moves: &mut Vec<Move>) {
        let now = world.now;
        let is_running = now >= self.paused_until;
        for track in [Track::Main, Track::Heartbeat] {
            let is_due = self.calls[track as usize].as_ref().is_some_and(|call| match call.progress {
                Progress::Sent(_) if call.arrives <= now.min(call.deadline) => true,
                Progress::Answered(_) if call.arrives <= now => is_running,
                _ => is_running && call.deadline <= now,
            });
            moves.extend(is_due.then_some(Move::Call(name, track)));
        }
        if !is_running {
            return;
        }
        let can_read =
            now >= self.cut_until[2].max(self.misled_until[1]).max(world.coordinator.loading_until);
        if can_read && self.readers.values().any(|it| it.stage == Stage::Positioning) {
            moves.push(Move::Position(name));
        }
        let has_offsets = || self.identity.is_some() && self.readers.values().any(|it| it.written.is_some());
        if self.commit.as_ref().map_or(self.commit_at <= now && has_offsets(), |it| it.arrives <= now) {
            moves.push(Move::Commit(name));
        }
        moves.extend(self.drained(now).map(|_| Move::Drain(name)));
        moves.extend(self.membership.wake_at().filter(|at| *at <= now).map(|_| Move::Wake(name)));
    }

    /// A stopped partition that can be released.
    fn drained(&self, now: u64) -> Option<(i32, Generation)> {
        self.readers.iter().find_map(|(partition, reader)| {
            let Stage::Stopping { generation, deadline } = reader.stage else { return None };
            let is_done = reader.committed == reader.next || now >= deadline;
            (is_done && self.commit.is_none() && now >= self.handlers_busy_until)
                .then_some((*partition, generation))
        })
    }
}

impl World {
    pub fn subscribe(&mut self, scenario: &Scenario, name: usize) {
        self.input(scenario, name, Input::Subscribe([TOPIC.into()].into()));
    }

    /// Steps the membership machine, as the group session does.
    pub fn input(&mut self, scenario: &Scenario, name: usize, input: Input) {
        let (now, member) = (self.now, &mut *self.members[name]);
        let mut events = Vec::new();
        for effect in member.membership.step(now, input) {
            match effect {
                Effect::Send { track, request, timeout } => {
                    // the margin of a JoinGroup's timeout is scaled down like all other times
                    let deadline = now + timeout.min(REBALANCE + 2 * TICK);
                    let call =
                        Call { progress: Progress::Sent(request), arrives: now, response_delay: 0, deadline };
                    assert_eq!(member.calls[track as usize].replace(call), None, "two requests on one track");
                }
                Effect::Cancel => member.calls = [None, None],
                Effect::Joined => member.session += i64::from(!scenario.breaks(Mutation::LossIgnored)),
                Effect::Identified { member_id, generation, .. } => {
                    (member.identity, member.commit_at) = (Some((member_id, generation)), now);
                }
                Effect::Granted(grant) => {
                    events.push(group::Input::GrantedIn { session: SessionNumber(member.session), grant });
                }
                Effect::Renewed { until } => member.lease = until,
                Effect::Lost(_) => {
                    (member.identity, member.lease, member.commit) = (None, 0, None);
                    events.extend(
                        (!scenario.breaks(Mutation::LossIgnored)).then_some(group::Input::SessionExpired),
                    );
                }
                Effect::Refused(why) => panic!("{why}"),
                Effect::FellBack => panic!("no member has a fallback"),
                Effect::FindCoordinator | Effect::Failing(_) | Effect::Unassignable(_) | Effect::Left => {}
            }
        }
        self.rebalance(scenario, name, events);
    }

    /// Steps the rebalance machine, as the rebalance coordinator does without ZooKeeper.
    pub fn rebalance(&mut self, scenario: &Scenario, name: usize, inputs: Vec<group::Input>) {
        use group::{Effect as E, Input as I};
        let (now, member) = (self.now, &mut *self.members[name]);
        let (mut inputs, mut replies) = (VecDeque::from(inputs), Vec::new());
        while let Some(input) = inputs.pop_front() {
            if let (I::GrantedIn { grant, .. }, true) =
                (&input, scenario.breaks(Mutation::RevocationNotAwaited))
            {
                replies.push(Input::Revoked(grant.number));
            }
            for effect in member.machine.step(now, input) {
                match effect {
                    E::ReadGroup { generation } => {
                        let members =
                            vec![group::Member { id: "g_m".to_owned(), topics: [(TOPIC.into(), 1)].into() }];
                        let partitions = [(TOPIC.into(), (0..self.coordinator.partitions).collect())].into();
                        let outcome = Ok(GroupSnapshot { members, partitions, brokers: 1 });
                        inputs.push_back(I::GroupRead { generation, outcome });
                    }
                    E::Claim { .. } | E::Rethread { .. } | E::ReadOwner { .. } => {
                        panic!("a member without owner nodes was asked for {effect:?}")
                    }
                    E::Start { partition, .. } => {
                        let reader = Reader {
                            stage: Stage::Positioning,
                            first: 0,
                            next: 0,
                            written: None,
                            committed: 0,
                        };
                        member.readers.insert(partition.partition, reader);
                    }
                    E::Stop { generation, partitions, deadline } => {
                        member.commit_at = now;
                        for (_, reader) in
                            member.readers.iter_mut().filter(|(it, _)| partitions.contains(&tp(**it)))
                        {
                            reader.stage = Stage::Stopping { generation, deadline };
                            match scenario.mutation {
                                Some(Mutation::NoFinalCommit) => reader.next = reader.committed,
                                Some(Mutation::FetchedCommitted) => reader.next += 1,
                                _ => {}
                            }
                        }
                    }
                    E::Drop { partitions, .. } => {
                        member.readers.retain(|it, _| !partitions.contains(&tp(*it)));
                    }
                    E::Revoked { .. } if scenario.breaks(Mutation::RevocationNotReported) => {}
                    E::Revoked { grant } => replies.push(Input::Revoked(grant)),
                    E::Leave => replies.push(Input::Leave),
                    E::Register { .. } | E::Release { .. } | E::SetTimer { .. } | E::Report(_) => {}
                }
            }
        }
        replies.into_iter().for_each(|reply| self.input(scenario, name, reply));
    }

    pub fn advance_call(&mut self, scenario: &Scenario, name: usize, track: Track) {
        let (now, member) = (self.now, &mut *self.members[name]);
        let call = member.calls[track as usize].take().expect("a call is due");
        match call.progress {
            Progress::Sent(request) if call.arrives <= now.min(call.deadline) => {
                member.calls[track as usize] = Some(Call { progress: Progress::Waiting, ..call });
                self.execute(scenario, name, track, request);
            }
            Progress::Answered(input) if call.arrives <= now => self.input(scenario, name, input),
            _ => self.input(scenario, name, Input::Failed { track, why: String::new(), is_urgent: false }),
        }
    }

    /// Sends a commit, or takes its outcome. A commit needs no lease, because the coordinator fences it.
    pub fn advance_commit(&mut self, scenario: &Scenario, name: usize) {
        let (now, member) = (self.now, &mut *self.members[name]);
        if let Some(Commit { answer, offsets, .. }) = member.commit.take() {
            let Some(answer) = answer else { return };
            if matches!(answer, Input::Committed { error: ErrorCode::None, .. }) {
                for (partition, offset) in offsets {
                    member.readers.entry(partition).and_modify(|it| it.committed = offset);
                }
            }
            return self.input(scenario, name, answer);
        }
        member.commit_at = now + TICK;
        let mut offsets = BTreeMap::new();
        for (partition, reader) in &mut member.readers {
            let Some(written) = &mut reader.written else { continue };
            // positions advance in every other periodic commit, so that final commits matter
            let is_final = reader.stage != Stage::Delivering;
            let advances = is_final || (scenario.auto_commit && now.is_multiple_of(2 * TICK));
            if advances {
                *written = reader.next.max(*written);
            }
            offsets.extend((advances || scenario.auto_commit).then_some((*partition, *written)));
        }
        if let Some((id, generation)) = member.identity.clone().filter(|_| !offsets.is_empty()) {
            let answer = self.store(scenario, name, &id, generation, &offsets);
            self.members[name].commit = Some(Commit { arrives: now, answer, offsets });
        }
    }

    pub fn position(&mut self, name: usize) {
        let member = &mut *self.members[name];
        member.commit_at = self.now;
        for (partition, reader) in member.readers.iter_mut().filter(|(_, it)| it.stage == Stage::Positioning)
        {
            let next = self.coordinator.offsets.get(partition).copied().unwrap_or(0);
            *reader =
                Reader { stage: Stage::Delivering, first: next, next, written: Some(next), committed: next };
        }
    }

    pub fn drain(&mut self, scenario: &Scenario, name: usize) {
        let (partition, generation) = self.members[name].drained(self.now).expect("a partition has drained");
        self.members[name].readers.remove(&partition);
        self.rebalance(
            scenario,
            name,
            vec![group::Input::Stopped { generation, partitions: [tp(partition)].into() }],
        );
    }
}
