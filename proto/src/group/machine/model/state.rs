//! The model's state: the members and an abstract ZooKeeper.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::super::{Machine, Settings};
use super::follower::View;
use super::restart::Listing;
use super::scala::Scala;
use super::shared::Shared;
use crate::TopicPartition;
use crate::group::{Effect, Generation, GroupSnapshot, Input, Member, Owner, SessionNumber, Strategy};
use crate::zk::ConsumerThreadId;

pub const TOPIC: &str = "t";

/// How many backoffs of a Scala member a revocation may last (rule 6). Its fourth and last attempt follows the third.
pub const PATIENCE: u8 = 2;

/// The stages of a delivery, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Stage {
    Positioning,
    /// The offset is missing or out of range, so a broker is asked for one.
    Resolving,
    /// The resolved offset is being stored (rule 8).
    Storing(u8),
    Delivering,
    /// The partition is revoked, and a handler is still running.
    Draining(Generation),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Delivery {
    pub session: SessionNumber,
    pub thread: ConsumerThreadId,
    pub stage: Stage,
    pub next: u8,
    /// Whether the partition was added under a running group.
    pub appeared: bool,
    /// Whether a record has been delivered, so that there is something to commit.
    pub handed: bool,
    /// The remainder of [`PATIENCE`].
    pub patience: u8,
}

/// A response or watch event for the driver, queued in ZooKeeper's order.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Note {
    Input(Input),
    /// The watch on an owner node fired: it is read again.
    OwnerChanged(TopicPartition),
    /// The stored offset of a starting partition.
    Position {
        session: SessionNumber,
        partition: TopicPartition,
        next: Option<u8>,
    },
}

/// One process with its machine, driver and ZooKeeper client.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Process {
    pub alive: bool,
    pub streams: u32,
    pub machine: Shared<Machine>,
    /// The client's session. The machine learns it by registering.
    pub session: SessionNumber,
    /// Whether the lease is valid (rule 9). Without it the client is disconnected, unless `cut_off` is set.
    pub lease: bool,
    /// The state of the process's follower, while that lags.
    pub view: Option<Box<View>>,
    /// Whether the follower has lost the leader and serves only reads.
    pub cut_off: bool,
    /// Requests that were sent but not yet executed.
    pub calls: VecDeque<Effect>,
    /// How many of `calls` were sent before a coordinator panic. Their responses are discarded.
    pub orphans: usize,
    pub listing: Option<Listing>,
    pub inbox: VecDeque<Note>,
    /// Results from an expired session, which may arrive at any time.
    pub late: Vec<Input>,
    pub deliveries: BTreeMap<TopicPartition, Delivery>,
    pub timer: Option<Generation>,
    /// Owner nodes that the driver wants watched.
    pub watched: BTreeSet<TopicPartition>,
    /// Offsets read before the claim. Only a mutation uses these.
    pub early: BTreeMap<TopicPartition, u8>,
    /// Stream counts cached by member name. Only a mutation uses these.
    pub cached: BTreeMap<usize, u32>,
    /// The state of a Scala member, which replaces the machine and its driver.
    pub scala: Option<Box<Scala>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Registration {
    pub session: SessionNumber,
    pub streams: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Tree {
    pub ids: BTreeMap<usize, Registration>,
    pub owners: BTreeMap<TopicPartition, Owner>,
    pub stored: BTreeMap<TopicPartition, u8>,
    pub partitions: i32,
    pub brokers_down: bool,
}

/// A watchable znode.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Path {
    Ids,
    Topics,
    Owner(TopicPartition),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Server {
    pub sessions: BTreeSet<SessionNumber>,
    /// The leader's state.
    pub tree: Tree,
    pub watches: BTreeSet<(usize, Path)>,
    pub last_session: i64,
}

/// Faults that may still happen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Budget {
    pub crashes: u8,
    /// A lease ends, followed by an expiry or a reconnect. A Scala member has no lease and simply expires.
    pub pauses: u8,
    /// A connection breaks: requests in flight are executed or not, watches are lost.
    pub cuts: u8,
    /// Somebody else deletes an owner node.
    pub thefts: u8,
    /// A wait for another's node is ended by its timer.
    pub rings: u8,
    /// A member shuts down cleanly.
    pub leaves: u8,
    /// A member restarts with the same id and one more stream.
    pub returns: u8,
    /// A follower falls behind.
    pub lags: u8,
    /// A follower loses the leader, and answers reads for a while.
    pub isolations: u8,
    /// A coordinator panics and is restarted.
    pub panics: u8,
    /// Records that are appended to some partition.
    pub appends: u8,
    /// A partition is added.
    pub growths: u8,
    /// The topic is recreated, empty.
    pub recreations: u8,
    /// A tool sets a committed offset to the end of the log.
    pub seeks: u8,
    /// The last partition is removed, as when a topic is recreated with fewer.
    pub shrinks: u8,
    /// A single request fails while the connection stays up.
    pub timeouts: u8,
    /// An operator deletes a member's registration.
    pub deregistrations: u8,
    /// All brokers are down for a while.
    pub outages: u8,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    pub processes: Vec<Shared<Process>>,
    pub server: Shared<Server>,
    pub budget: Budget,
    /// The log ends that have changed since the initial state.
    pub ends: BTreeMap<TopicPartition, u8>,
    /// Recreated logs that no member has noticed yet.
    pub recreated: BTreeSet<TopicPartition>,
    /// The offset after the highest handled record of each partition.
    pub delivered: BTreeMap<TopicPartition, u8>,
    /// Nodes of live sessions that another client deleted. Their owners notice only later.
    pub stolen: BTreeSet<(SessionNumber, TopicPartition)>,
    /// Partitions that a Scala member started at an offset that it read too early.
    pub repeated: BTreeSet<TopicPartition>,
    /// Violations that show in a transition but not in a state.
    pub broken: BTreeSet<&'static str>,
    /// The number of removed partitions, whose owner nodes may still exist.
    pub removed: i32,
    pub faulty: bool,
}

pub fn settings(name: usize) -> Settings {
    Settings { consumer_id: id(name), strategy: Strategy::Range, backoff: 1, max_retries: 4, drain: 1 }
}

impl Delivery {
    pub fn new(session: SessionNumber, thread: ConsumerThreadId, stage: Stage) -> Self {
        Self { session, thread, stage, next: 0, appeared: false, handed: false, patience: 0 }
    }
}

impl Process {
    pub fn new(name: usize, streams: u32, session: SessionNumber) -> Self {
        Self {
            alive: true,
            streams,
            machine: Machine::new(settings(name)).into(),
            session,
            lease: true,
            view: None,
            cut_off: false,
            calls: VecDeque::new(),
            orphans: 0,
            listing: None,
            inbox: VecDeque::from([Note::Input(Input::SessionStarted)]),
            late: Vec::new(),
            deliveries: BTreeMap::new(),
            timer: None,
            watched: BTreeSet::new(),
            early: BTreeMap::new(),
            cached: BTreeMap::new(),
            scala: None,
        }
    }

    pub fn scala(name: usize, streams: u32, session: SessionNumber) -> Self {
        let scala = Some(Box::default());
        Self { scala, inbox: VecDeque::new(), ..Self::new(name, streams, session) }
    }

    /// Whether records of `delivery` may be delivered now or are still being handled.
    pub fn serves(&self, delivery: &Delivery) -> bool {
        let placed = matches!(delivery.stage, Stage::Delivering | Stage::Draining(_));
        self.alive && self.lease && delivery.session == self.session && placed
    }

    pub fn is_idle(&self) -> bool {
        let done = self.lease && self.calls.is_empty() && self.inbox.is_empty() && self.late.is_empty();
        !self.alive || (done && self.view.is_none() && self.scala.as_ref().is_none_or(|it| it.is_settled()))
    }

    pub fn timer_is_due(&self) -> bool {
        self.alive && self.timer == Some(self.machine.generation())
    }
}

impl Tree {
    pub fn snapshot(&self) -> GroupSnapshot {
        let member = |(name, registration): (&usize, &Registration)| Member {
            id: id(*name),
            topics: BTreeMap::from([(TOPIC.into(), registration.streams)]),
        };
        GroupSnapshot {
            members: self.ids.iter().map(member).collect(),
            partitions: BTreeMap::from([(TOPIC.into(), (0..self.partitions).collect())]),
            brokers: usize::from(!self.brokers_down),
        }
    }

    pub fn partitions(&self) -> impl Iterator<Item = TopicPartition> + use<> {
        (0..self.partitions).map(|number| TopicPartition::new(TOPIC, number))
    }
}

impl State {
    pub fn new_session(&mut self) -> SessionNumber {
        self.server.last_session += 1;
        let session = SessionNumber(self.server.last_session);
        self.server.sessions.insert(session);
        session
    }

    pub fn owns(&self, delivery: &Delivery, tp: &TopicPartition) -> bool {
        self.server.tree.owners.get(tp).is_some_and(|owner| owner.is(delivery.session, &delivery.thread))
    }
}

pub fn id(name: usize) -> String {
    format!("g_{}", char::from(b'a' + u8::try_from(name).expect("few members")))
}
