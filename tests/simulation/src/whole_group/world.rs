//! The simulated servers and members, and the members' life cycle.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use kafka_troupe::testkit::internals::{Chance, RequestFaults, Trace};
use kafka_troupe_actors::chaos::{CrashChild, Vanish};
use kafka_troupe_actors::consumer_system::Builder;
use kafka_troupe_actors::testkit::{MemoryBrokers, MemoryZooKeeper};
use kafka_troupe_actors::{ConsumerHandle, ConsumerSystem, Subscription};
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::zk::topic_filter::TopicFilter;

use super::faults::{self, Fault};
use super::freezing::Freezes;
use super::group_faults;
use super::history::History;
use super::letters;
use super::load::Load;
use super::offset_storage::Storage;
use super::plan::Plan;
use super::worker::{HandlerState, Patient, Quick, pull};

pub struct World {
    pub plan: Plan,
    pub zookeeper: MemoryZooKeeper,
    pub brokers: MemoryBrokers,
    pub history: History,
    pub load: Arc<Load>,
    pub freezes: Arc<Freezes>,
    pub request_faults: Arc<RequestFaults>,
    /// The faults enabled in this run.
    pub faults: Vec<Fault>,
    /// The offset store for members that start now.
    pub storage: Cell<Storage>,
    /// Whether the offset migration has finished.
    pub migrated: Cell<bool>,
    /// Chooses faults and their timing.
    pub chance: Chance,
    /// Chooses handler behaviour.
    handling: Chance,
    /// Chooses record keys and questions.
    pub keys: Chance,
    /// While set, handlers do not fail.
    pub steady: Arc<AtomicBool>,
    /// The current maximum network latency, in milliseconds.
    pub pace: Arc<AtomicU64>,
    members: RefCell<Vec<Rc<Member>>>,
}

/// One start in this many reuses the name of a killed member.
const COMES_BACK: u32 = 3;

/// One process of the group.
pub struct Member {
    pub name: String,
    pub state: Cell<State>,
    subscribed: Subscribed,
    handle: RefCell<Option<ConsumerHandle>>,
    pub shared: Arc<HandlerState>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Starting,
    Running,
    Leaving,
    Gone,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Subscribed {
    /// Topic names and stream counts. With `pulls`, the last topic is pulled.
    Topics { topics: Vec<(String, u32)>, pulls: bool },
    /// Every topic, on this many shared streams.
    All(u32),
}

impl World {
    /// Creates a cluster with topics and no members.
    pub fn new(seed: u64, trace: Trace) -> Rc<Self> {
        let plan = Plan::new(seed);
        trace.log(format_args!("{plan:?}"));
        let (zookeeper, brokers) = (MemoryZooKeeper::default(), MemoryBrokers::new(plan.brokers));
        let pace = Arc::new(AtomicU64::new(plan.pace));
        let (under_way, longest) = (Chance::new(seed, 1), Arc::clone(&pace));
        let delay = move || {
            let longest = longest.load(Ordering::SeqCst);
            // most messages are quick
            let most = if under_way.once_in(4) { longest } else { longest / 10 };
            under_way.millis(0, most)
        };
        let delay: kafka_troupe_actors::testkit::Pace = Arc::new(delay);
        zookeeper.set_pace(Arc::clone(&delay));
        brokers.set_pace(delay);
        let history = History::new(trace, &zookeeper, &brokers, &plan);
        match plan.by_brokers {
            Some(by_brokers) => {
                by_brokers.prepare(&plan, &brokers);
                history.count(by_brokers.kind());
            }
            None => brokers.register(&zookeeper),
        }
        for (topic, partitions) in &plan.topics {
            brokers.create_topic(topic, *partitions);
        }
        if plan.writes_letters() {
            letters::prepare(&brokers, &history);
        }
        history.count(if plan.calm { "calm runs" } else { "troubled runs" });
        history.count(match plan.in_flight {
            one if one.is_one() => "one in flight",
            by_key if by_key.is_by_key() => "by key",
            _ => "windows",
        });
        let chance = Chance::new(seed, 2);
        let world = Self {
            request_faults: Arc::default(),
            load: Arc::default(),
            freezes: Freezes::watch(&zookeeper, &brokers, &history, &plan),
            zookeeper,
            brokers,
            history,
            faults: faults::draw(&chance, &plan),
            storage: Cell::new(plan.storages[0]),
            migrated: Cell::new(false),
            chance,
            handling: Chance::new(seed, 3),
            keys: Chance::new(seed, 5),
            steady: Arc::new(AtomicBool::new(plan.calm)),
            pace,
            members: RefCell::default(),
            plan,
        };
        if world.plan.changes {
            world.partitions().iter().for_each(|partition| world.brokers.set_leader_epoch(partition, 0));
        }
        if world.plan.by_brokers.is_some() {
            group_faults::install_script(&world);
        }
        Rc::new(world)
    }

    pub fn log(&self, event: std::fmt::Arguments<'_>) {
        self.history.trace.log(event);
    }

    /// The partition count of each topic except the dead-letter topic.
    pub fn topics(&self) -> BTreeMap<Arc<str>, usize> {
        let mut topics = self.brokers.topics();
        topics.remove(letters::TOPIC);
        topics
    }

    pub fn partitions(&self) -> Vec<TopicPartition> {
        let topics = self.topics().into_iter();
        let partitions = |(topic, count): (Arc<str>, usize)| {
            (0..count as i32).map(move |partition| TopicPartition::new(Arc::clone(&topic), partition))
        };
        topics.flat_map(partitions).collect()
    }

    /// Members in these states.
    pub fn members(&self, states: &[State]) -> Vec<Rc<Member>> {
        let members = self.members.borrow();
        members.iter().filter(|member| states.contains(&member.state.get())).cloned().collect()
    }

    pub fn running(&self) -> Vec<Rc<Member>> {
        self.members(&[State::Running])
    }

    /// Starts a member that subscribes to all planned topics if `whole`, or else to a random selection.
    pub fn join(self: &Rc<Self>, whole: bool) {
        let back = self.killed().filter(|_| self.chance.once_in(COMES_BACK));
        let name = back.unwrap_or_else(|| format!("m{}", self.members.borrow().len() + 1));
        self.join_as(name, self.draw_subscription(whole));
    }

    /// Restarts a member that has left, under the same name.
    pub fn join_again(self: &Rc<Self>, member: &Member) {
        self.join_as(member.name.clone(), member.subscribed.clone());
    }

    fn join_as(self: &Rc<Self>, name: String, subscribed: Subscribed) {
        let number = self.members.borrow().len() + 1;
        let member = Rc::new(Member {
            state: Cell::new(State::Starting),
            subscribed,
            handle: RefCell::default(),
            shared: Arc::new(HandlerState {
                member: name.clone(),
                process: format!("{name}#{number}"),
                storage: self.storage.get(),
                alive: AtomicBool::new(true),
                history: self.history.clone(),
                chance: self.handling.clone(),
                steady: Arc::clone(&self.steady),
                plan: self.plan.clone(),
                load: Arc::clone(&self.load),
                freezes: Arc::clone(&self.freezes),
                output: std::sync::OnceLock::new(),
            }),
            name,
        });
        self.log(format_args!("{} starts with {:?}, {:?}", member.name, member.subscribed, member.storage()));
        self.members.borrow_mut().push(Rc::clone(&member));
        let world = Rc::clone(self);
        actix::spawn(async move { world.start(&member).await });
    }

    /// Picks the name of a killed member that has not restarted.
    fn killed(&self) -> Option<String> {
        let members = self.members.borrow();
        let killed = members.iter().filter(|member| !member.shared.is_alive());
        let mut names: Vec<_> = killed.map(|member| member.name.clone()).collect();
        names.retain(|name| members.iter().all(|it| it.name != *name || it.state.get() == State::Gone));
        self.chance.one_of(&names)
    }

    async fn start(&self, member: &Member) {
        match self.builder(member).start().await {
            Ok(handle) => {
                self.log(format_args!("{} runs", member.name));
                self.history.count("starts");
                for (topic, _) in member.pulled() {
                    for stream in handle.streams(topic) {
                        actix::spawn(pull(Arc::clone(&member.shared), stream));
                    }
                }
                member.handle.replace(Some(handle));
                member.state.set(State::Running);
            }
            Err(error) => {
                self.log(format_args!("{} did not start: {error}", member.name));
                self.history.count("failed starts");
                member.state.set(State::Gone);
            }
        }
    }

    fn draw_subscription(&self, whole: bool) -> Subscribed {
        let chance = &self.chance;
        let streams = || chance.draw(|rng| rng.u32(1..=2));
        if chance.once_in(4) || whole && self.plan.storages.len() > 1 {
            return Subscribed::All(streams());
        }
        let named = self.plan.topics.iter().map(|(topic, _)| (topic.clone(), streams()));
        let mut topics: Vec<_> = named.collect();
        if !whole && chance.once_in(5) {
            topics.pop();
        }
        Subscribed::Topics { topics, pulls: chance.once_in(3) }
    }

    fn builder(&self, member: &Member) -> Builder {
        let builder = ConsumerSystem::builder(self.plan.config(&member.name, member.storage()))
            .connector(Arc::new(self.zookeeper.connector(&member.shared.process)))
            .in_memory(self.brokers.for_process(member.process()));
        if self.plan.emits {
            member.shared.output.get_or_init(|| builder.output());
        }
        let handle =
            |subscription: Subscription, is_quick| match (&self.plan.service, Arc::clone(&member.shared)) {
                (Some(service), shared) => service.handle(subscription, shared),
                (None, shared) if is_quick => subscription.handle(move || Quick(Arc::clone(&shared))),
                (None, shared) => subscription.handle(move || Patient(Arc::clone(&shared))),
            };
        match &member.subscribed {
            Subscribed::All(streams) => {
                let subscription = self.as_planned(Subscription::matching(self.all_topics()), *streams);
                builder.subscription(handle(subscription, false))
            }
            Subscribed::Topics { topics, pulls } => {
                let last = topics.len() - 1;
                topics.iter().enumerate().fold(builder, |builder, (index, (topic, streams))| {
                    let subscription = self.as_planned(Subscription::topic(topic), *streams);
                    builder.subscription(match index {
                        _ if *pulls && index == last => subscription.pull(),
                        _ => handle(subscription, index > 0),
                    })
                })
            }
        }
    }

    fn all_topics(&self) -> TopicFilter {
        let filter = match self.plan.writes_letters() {
            true => TopicFilter::black_list(letters::TOPIC),
            false => TopicFilter::white_list(".*"),
        };
        filter.unwrap_or_else(|error| unreachable!("invalid topic filter: {error}"))
    }

    fn as_planned(&self, subscription: Subscription, streams: u32) -> Subscription {
        let subscription = subscription.streams(streams).in_flight(self.plan.in_flight);
        self.plan.on_failure.policy().into_iter().fold(subscription, Subscription::on_failure)
    }

    /// Shuts a member down cleanly.
    pub fn leave(self: &Rc<Self>, member: &Rc<Member>) {
        let Some(handle) = member.handle.take() else { return };
        self.log(format_args!("{} leaves", member.name));
        member.state.set(State::Leaving);
        let (world, member) = (Rc::clone(self), Rc::clone(member));
        actix::spawn(async move {
            handle.shutdown().await;
            world.log(format_args!("{} has left", member.name));
            member.state.set(State::Gone);
        });
    }

    /// Kills a member without notifying any server.
    pub fn kill(&self, member: &Member) {
        let Some(handle) = member.handle.take() else { return };
        self.log(format_args!("{} is killed", member.name));
        member.shared.alive.store(false, Ordering::SeqCst);
        self.zookeeper.vanish(&member.shared.process);
        self.brokers.cut(&member.name);
        handle.address().do_send(Vanish);
        member.state.set(State::Gone);
    }

    /// Makes one of the member's actors panic.
    pub fn crash(&self, member: &Member, child: &str) {
        self.history.count("panics of actors");
        if let Some(handle) = &*member.handle.borrow() {
            self.log(format_args!("{}: {child} panics", member.name));
            handle.address().do_send(CrashChild(child.to_owned()));
        }
    }

    /// The handle of a running member.
    pub fn handle(&self, member: &Member) -> Option<ConsumerHandle> {
        member.handle.borrow().clone()
    }

    pub fn after(self: &Rc<Self>, delay: Duration, later: impl FnOnce(&Rc<Self>) + 'static) {
        let world = Rc::clone(self);
        actix::spawn(async move {
            tokio::time::sleep(delay).await;
            later(&world);
        });
    }
}

impl Member {
    /// The name that identifies this process's sessions and connections.
    pub fn process(&self) -> &str {
        &self.shared.process
    }

    pub fn storage(&self) -> Storage {
        self.shared.storage
    }

    /// The topics whose streams the member pulls.
    fn pulled(&self) -> &[(String, u32)] {
        match &self.subscribed {
            Subscribed::Topics { topics, pulls: true } => &topics[topics.len() - 1..],
            Subscribed::Topics { .. } | Subscribed::All(_) => &[],
        }
    }

    /// Whether the member subscribes to `topic`.
    pub fn takes(&self, topic: &str) -> bool {
        match &self.subscribed {
            Subscribed::Topics { topics, .. } => topics.iter().any(|(name, _)| name == topic),
            Subscribed::All(_) => true,
        }
    }
}
