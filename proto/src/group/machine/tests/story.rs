//! Drives a single machine step by step.

use std::collections::BTreeSet;

use super::super::{ClaimAnswer, Effect, Generation, Input, Machine, Owner, Phase, Progress, Reason};
use super::super::{SessionNumber, Settings};
use crate::TopicPartition;
use crate::group::{GroupSnapshot, Strategy};

pub const SESSION: SessionNumber = SessionNumber(7);
pub const OTHER: SessionNumber = SessionNumber(8);
pub const NOTHING: [&str; 0] = [];

pub fn tp(name: &str) -> TopicPartition {
    let (topic, number) = name.split_once('-').expect("topic-number");
    TopicPartition::new(topic, number.parse().expect("a number"))
}

pub fn names<'a>(partitions: impl IntoIterator<Item = &'a TopicPartition>) -> String {
    partitions.into_iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

/// Summarises an effect. All reports except `Failing` are omitted.
fn summary(effect: &Effect) -> Option<String> {
    Some(match effect {
        Effect::Register { .. } => "register".to_owned(),
        Effect::ReadGroup { .. } => "read group".to_owned(),
        Effect::Stop { partitions, .. } => format!("stop {}", names(partitions)),
        Effect::Release { partition, .. } => format!("release {partition}"),
        Effect::Claim { partition, thread, .. } => format!("claim {partition} for {thread}"),
        Effect::Rethread { partition, thread, .. } => format!("move {partition} to {thread}"),
        Effect::ReadOwner { partition, .. } => format!("read owner {partition}"),
        Effect::Start { partition, thread, appeared: true, .. } => {
            format!("start new {partition} for {thread}")
        }
        Effect::Start { partition, thread, .. } => format!("start {partition} for {thread}"),
        Effect::Drop { partitions, .. } => format!("drop {}", names(partitions)),
        Effect::SetTimer { at, .. } => format!("wake at {at}"),
        Effect::Revoked { grant } => format!("revoked {grant}"),
        Effect::Leave => "leave".to_owned(),
        Effect::Report(Progress::Failing { why, .. }) => format!("failing: {why}"),
        Effect::Report(_) => return None,
    })
}

/// The member and its clock.
pub struct Story {
    pub machine: Machine,
    pub now: u64,
}

impl Story {
    pub fn new() -> Self {
        Self::of(Machine::new)
    }

    pub fn of(machine: fn(Settings) -> Machine) -> Self {
        let settings = Settings {
            consumer_id: "g_b".to_owned(),
            strategy: Strategy::Range,
            backoff: 2_000,
            max_retries: 4,
            drain: 4_000,
        };
        Self { machine: machine(settings), now: 0 }
    }

    /// Registered, and about to read the group.
    pub fn just_registered() -> Self {
        let mut b = Self::new();
        b.step(Input::SessionStarted);
        b.registered(SESSION);
        b
    }

    /// Registered, alone with one thread, and the owner of `a-0` and `a-1`.
    pub fn owner_of_two() -> Self {
        let mut b = Self::just_registered();
        b.group(&[("g_b", 1)], 2);
        b.created("a-0");
        b.created("a-1");
        assert_eq!(b.machine.phase(), Phase::Stable);
        b
    }

    /// The owner of two partitions, which stops `a-1` because `g_c` has joined.
    pub fn stopping_one() -> Self {
        let mut b = Self::owner_of_two();
        assert_eq!(b.triggered(Reason::ConsumersChanged), ["read group"]);
        assert_eq!(b.group(&[("g_b", 1), ("g_c", 1)], 2), ["stop a-1"]);
        b
    }

    /// The owner of two partitions, which waits for `g_c` to release the new `a-2`.
    pub fn waiting_for_a_third() -> Self {
        let mut b = Self::owner_of_two();
        b.triggered(Reason::PartitionsChanged);
        b.group(&[("g_b", 1)], 3);
        b.occupied("a-2", OTHER, "g_c-0");
        b
    }

    pub fn step(&mut self, input: Input) -> Vec<String> {
        self.machine.step(self.now, input).iter().filter_map(summary).collect()
    }

    pub fn generation(&self) -> Generation {
        self.machine.generation()
    }

    pub fn registered(&mut self, session: SessionNumber) -> Vec<String> {
        self.step(Input::Registered { generation: self.generation(), outcome: Ok(session) })
    }

    /// Supplies a snapshot with these members and stream counts, and this many partitions of topic `a`.
    pub fn group(&mut self, members: &[(&str, u32)], partitions: i32) -> Vec<String> {
        let topics = Vec::from_iter(members.iter().map(|(_, threads)| [("a", *threads)]));
        let members = Vec::from_iter(members.iter().zip(&topics).map(|((id, _), topics)| (*id, &topics[..])));
        let outcome = Ok(GroupSnapshot::of(&members, &[("a", partitions)]));
        self.step(Input::GroupRead { generation: self.generation(), outcome })
    }

    pub fn triggered(&mut self, reason: Reason) -> Vec<String> {
        self.step(Input::Trigger(reason))
    }

    pub fn claimed(&mut self, partition: &str, answer: ClaimAnswer) -> Vec<String> {
        self.step(Input::Claimed { session: SESSION, partition: tp(partition), answer })
    }

    pub fn created(&mut self, partition: &str) -> Vec<String> {
        self.claimed(partition, ClaimAnswer::Created)
    }

    pub fn unknown(&mut self, partition: &str) -> Vec<String> {
        self.claimed(partition, ClaimAnswer::Unknown("connection loss".to_owned()))
    }

    pub fn occupied(&mut self, partition: &str, session: SessionNumber, thread: &str) -> Vec<String> {
        self.claimed(partition, ClaimAnswer::Held(Owner { session, thread: thread.to_owned() }))
    }

    pub fn owner_is(&mut self, partition: &str, owner: Option<(SessionNumber, &str)>) -> Vec<String> {
        let outcome = Ok(owner.map(|(session, thread)| Owner { session, thread: thread.to_owned() }));
        self.step(Input::OwnerRead { session: SESSION, partition: tp(partition), outcome })
    }

    pub fn owner_unknown(&mut self, partition: &str) -> Vec<String> {
        let outcome = Err("connection loss".to_owned());
        self.step(Input::OwnerRead { session: SESSION, partition: tp(partition), outcome })
    }

    pub fn stopped(&mut self, partition: &str) -> Vec<String> {
        self.step(Input::Stopped {
            generation: self.generation(),
            partitions: BTreeSet::from([tp(partition)]),
        })
    }

    pub fn released(&mut self, partition: &str) -> Vec<String> {
        self.step(Input::Released { session: SESSION, partition: tp(partition), outcome: Ok(()) })
    }

    pub fn not_released(&mut self, partition: &str) -> Vec<String> {
        let outcome = Err("connection loss".to_owned());
        self.step(Input::Released { session: SESSION, partition: tp(partition), outcome })
    }

    pub fn rings(&mut self, later: u64) -> Vec<String> {
        self.now += later;
        self.step(Input::TimerRang { generation: self.generation() })
    }
}
