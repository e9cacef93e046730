//! The handle with which a test describes its application, and runs one story.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fmt::{self, Display};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use futures_util::FutureExt as _;
use kafka_troupe_actors::testkit::{Fate, ScriptedRequest};
use tokio::sync::mpsc;

use super::completion::Completion;
use super::decisions::Decisions;
use super::drawing::{self, Menu, Recurring};
use super::effects::Effects;
use super::fault::{AnyFault, Fault};
use super::fleet::{Fleet, Member, Program};
use super::inputs::{Input, Inputs, draw_arrivals};
use super::line::MOST_INPUTS;
use super::network::Network;
use super::process::Process;
use super::report::{Cause, Violation};
use super::scheduler::{Scheduler, applies};
use super::stage::{Event, Stage};
use super::story::{InputNumber, PlannedFault, Script, Story, Survey, Target};
use super::trace::Trace;
use super::{observing, probing};
use crate::config::ConsumerConfigBuilder;
use crate::testkit::{TestCluster, TestRecord};
use crate::{Builder, ConsumerConfig, ConsumerHandle};

/// Inputs are written within this time.
const INPUT_DURATION: Duration = Duration::from_secs(10);
/// Timed faults begin within this time, so that some follow the last input.
const FAULT_DURATION: Duration = Duration::from_secs(12);
const DEFAULT_FETCH_WAIT: Duration = Duration::from_millis(100);
const SIMULATED_FETCH_WAIT: Duration = Duration::from_secs(2);

/// One run of a story. The closure of a [`Simulation`](super::Simulation) describes the application with it,
/// calls [`finish`](Self::finish), and then asserts what the application has stored or sent.
#[derive(Clone)]
pub struct Run(Rc<State>);

struct State {
    script: Script,
    scheduler: Rc<Scheduler>,
    /// The inputs that the story has kept, until it begins.
    inputs: RefCell<Vec<Input>>,
    /// How many inputs the test has offered.
    offered_inputs: Cell<InputNumber>,
    recurring: RefCell<Vec<Recurring>>,
    fault_duration: Cell<Duration>,
    /// The story, once it has begun.
    story: RefCell<Option<Story>>,
    /// The test has begun to wait for the story, and that wait has not ended.
    is_awaited: Cell<bool>,
    on_begin: OnBegin,
    unique_name: String,
}

/// A callback that receives the story when it begins.
type OnBegin = Box<dyn Fn(&Story)>;

impl Run {
    pub(super) fn new(stage: &Rc<Stage>, script: Script, on_begin: OnBegin) -> Self {
        static RUNS: AtomicU64 = AtomicU64::new(0);

        let network = Network::new(stage);
        let inputs = Inputs::new(stage);
        let (hit_sender, hits) = mpsc::unbounded_channel();
        let effects = Effects::new(&network, &inputs, stage, hit_sender);

        let scheduler = Rc::new(Scheduler {
            stage: Rc::clone(stage),
            fleet: Fleet::new(stage, &effects),
            decisions: Decisions::new(stage, &inputs),
            network,
            inputs,
            effects,
            own_faults: RefCell::default(),
            input_partitions: RefCell::default(),
        });
        actix::spawn(Rc::clone(&scheduler).follow_hits(hits));

        Self(Rc::new(State {
            script,
            scheduler,
            inputs: RefCell::default(),
            offered_inputs: Cell::new(0),
            recurring: RefCell::default(),
            fault_duration: Cell::new(FAULT_DURATION),
            story: RefCell::default(),
            is_awaited: Cell::new(false),
            on_begin,
            unique_name: format!("story_{}_{}", std::process::id(), RUNS.fetch_add(1, Relaxed)),
        }))
    }

    fn stage(&self) -> &Rc<Stage> {
        &self.0.scheduler.stage
    }

    fn fleet(&self) -> &Rc<Fleet> {
        &self.0.scheduler.fleet
    }

    /// Makes `cluster` the story's cluster, and returns it. Call this first, and once.
    ///
    /// # Panics
    /// Panics if the story has a cluster already.
    #[track_caller]
    pub fn cluster(&self, cluster: TestCluster) -> TestCluster {
        let is_first = self.stage().cluster.set(cluster.clone()).is_ok();
        assert!(is_first, "a story has one cluster; create any other without run.cluster(..)");

        self.0.scheduler.network.connect();
        cluster
    }

    /// Keeps `count` processes of the application running, each with one member. `subscribe` adds the
    /// subscriptions of a process, and is called again for each one that replaces another. Call this method
    /// again for a second group.
    ///
    /// Create inside `subscribe` whatever a crash destroys, such as a cache or an actor. Create the store
    /// outside it.
    ///
    /// Each process gets its own `consumer.id`, and a `group.instance.id` gets a suffix such as `-2`. The
    /// default `fetch.wait.max.ms` is raised to 2 s, which makes the story faster to compute. A partition
    /// that starts or seeks can then wait that long for its first record.
    ///
    /// # Panics
    /// Panics if `count` is 0, if the configuration is invalid, or after the story has begun.
    #[track_caller]
    pub fn members(
        &self,
        count: usize,
        config: ConsumerConfigBuilder,
        subscribe: impl Fn(Builder, Process) -> Builder + 'static,
    ) {
        self.processes(count, config, async move |builder, process| {
            subscribe(builder, process).spawn().await.map(drop)
        });
    }

    /// Like [`members`](Self::members), but `main` starts the member itself. Use this if the application
    /// pulls its records, or awaits something before it subscribes.
    ///
    /// A process lasts until `main` has returned and its member has ended. An error of `main` shuts the
    /// member down. A kill drops `main`, with the actors and the tasks of `actix::spawn` that it has started.
    ///
    /// ```
    /// use futures_util::StreamExt as _;
    /// use kafka_troupe::Subscription;
    /// use kafka_troupe::testkit::{Run, TestCluster};
    ///
    /// fn add_billing(run: &Run, cluster: &TestCluster) {
    ///     run.processes(2, cluster.config("billing"), async |builder, process| {
    ///         let member = builder.subscription(Subscription::topic("orders").pull()).spawn().await?;
    ///         let mut orders = member.streams("orders").remove(0);
    ///
    ///         while let Some(order) = orders.next().await {
    ///             let text = order?.text().into_owned();
    ///             let print = move || println!("{text}");
    ///             while process.effect("print", print.clone()).await.is_err() {}
    ///         }
    ///         anyhow::Ok(())
    ///     });
    /// }
    /// ```
    ///
    /// # Panics
    /// Panics if `count` is 0, if the configuration is invalid, or after the story has begun.
    #[track_caller]
    pub fn processes<E: Display>(
        &self,
        count: usize,
        config: ConsumerConfigBuilder,
        main: impl AsyncFn(Builder, Process) -> Result<(), E> + 'static,
    ) {
        self.assert_not_begun();
        assert!(count > 0, "a program needs at least one process");

        let mut config = match config.build() {
            Ok(config) => config,
            Err(errors) => panic!("{errors}"),
        };
        lengthen_idle_fetches(&mut config);

        let main = Rc::new(main);
        let main = move |builder, process| {
            let main = Rc::clone(&main);
            async move { main(builder, process).await.map_err(|error| format!("{error:#}")) }.boxed_local()
        };

        let count = self.0.script.members(count);
        self.fleet().add_program(Program { count, config, main: Box::new(main) });
    }

    /// Offers records that the story writes to `topic`, in this order, while its faults occur. Returns those
    /// that it will write.
    ///
    /// **Derive your expectations from the result**, because a failing story is shrunk by leaving inputs out.
    /// A few dozen inputs with a few keys are enough, and each story must offer the same ones.
    ///
    /// # Panics
    /// Panics if the topic or a record's partition does not exist, without inputs or beyond 100,000, or after
    /// the story has begun.
    #[track_caller]
    pub fn inputs<T: Clone + Into<TestRecord>>(
        &self,
        topic: &str,
        inputs: impl IntoIterator<Item = T>,
    ) -> Vec<T> {
        self.assert_not_begun();
        let cluster = self.stage().cluster();
        self.0.scheduler.input_partitions.borrow_mut().extend(cluster.partitions(topic));

        let first = self.0.offered_inputs.get() + 1;
        let offered: Vec<T> = inputs.into_iter().take(MOST_INPUTS + 1).collect();
        assert!(!offered.is_empty(), "there are no inputs for {topic}, so the story would test nothing");
        self.0.offered_inputs.set(first - 1 + offered.len());
        assert!(
            self.0.offered_inputs.get() <= MOST_INPUTS,
            "a story has at most {MOST_INPUTS} inputs; a few dozen are enough"
        );

        // Each input gets its time and its partition before any is left out, so that the others keep theirs.
        let arrivals = draw_arrivals(self.stage().seed, first, offered.len(), INPUT_DURATION);

        let mut kept = Vec::new();
        for (index, input) in offered.into_iter().enumerate() {
            let number = first + index;
            let record: TestRecord = input.clone().into();
            let partition = cluster.partition_for(topic, &record);

            if self.0.script.has_input(number) {
                let record = record.partition(partition);
                self.0.inputs.borrow_mut().push(Input {
                    number,
                    topic: topic.to_owned(),
                    record,
                    at: arrivals[index],
                });
                kept.push(input);
            }
        }

        kept
    }

    /// Adds a condition that must hold throughout the story. It is checked after each effect, and twice a
    /// second once the inputs are written. The story fails as soon as `holds` returns `false` or panics.
    pub fn always(&self, name: &str, holds: impl Fn() -> bool + 'static) {
        self.stage().add_check(name, holds);
    }

    /// Adds a kind of fault, such as a failover of your store. A story may call `inject` at any time and more
    /// than once, with a random number from which to choose the details. The fault must be over when `inject`
    /// returns.
    ///
    /// # Panics
    /// Panics after the story has begun.
    #[track_caller]
    pub fn fault(&self, name: &str, inject: impl AsyncFn(u64) + 'static) {
        self.assert_not_begun();

        let inject = Rc::new(inject);
        let inject = move |choice| {
            let inject = Rc::clone(&inject);
            async move { inject(choice).await }.boxed_local()
        };
        self.0.scheduler.own_faults.borrow_mut().insert(name.to_owned(), Rc::new(inject));
    }

    /// Runs `call` on the runtime of [`Process::outside`], and returns its result. No fault hits it. Use it
    /// to connect to a real server, to create the story's tables, and to read them at its end.
    ///
    /// # Panics
    /// Panics if `call` panics, or exceeds the [real time limit](super::Simulation::real_time_limit).
    pub fn outside<T: Send + 'static>(&self, call: impl Future<Output = T> + Send + 'static) -> T {
        self.0.scheduler.effects.outside().block_on(call)
    }

    /// Returns a name such as `story_4711_12`, which no other run on this machine has at the same time. Use
    /// it for the story's schema or file, because stories run in parallel and each needs empty tables.
    pub fn unique_name(&self) -> &str {
        &self.0.unique_name
    }

    /// Runs the story: starts the members, writes the inputs and injects the faults. Returns when all faults
    /// have ended, every record is committed, and the members have shut down.
    ///
    /// That includes retry topics and any other topic that the members read. Without a group every record
    /// must be handled instead, and without automatic commits that is enough after
    /// [70 s](super::Simulation::patience).
    pub async fn finish(&self) {
        loop {
            self.settle().await;

            let faults = self.stage().report().all_faults();
            self.stage().tell("Every record is finished, and the members shut down.".to_owned());
            self.fleet().shut_down().await;

            // A fault that has hit a final flush leaves work for further members.
            if self.stage().report().all_faults() == faults {
                break;
            }
            self.fleet().set_restarts(true);
            self.fleet().fill();
        }

        self.stage().run_checks();
    }

    /// Like [`finish`](Self::finish), but leaves the members running and returns them, for example to ask
    /// their actors. You can call `finish` afterwards.
    pub async fn settle(&self) -> Vec<ConsumerHandle> {
        self.0.is_awaited.set(true);
        self.inject_faults().await;

        let partitions = self.0.scheduler.input_partitions.borrow().clone();
        let topics: BTreeSet<Arc<str>> = partitions.into_iter().map(|partition| partition.topic).collect();
        Completion::new(self.stage(), self.fleet(), topics).wait().await;
        self.0.is_awaited.set(false);

        self.fleet().running().iter().filter_map(|member| member.handle().cloned()).collect()
    }

    /// Begins the story, unless it has begun. Returns when the last input is written and the last timed fault
    /// has begun.
    #[doc(hidden)]
    pub async fn inject_faults(&self) {
        if self.0.story.borrow().is_some() {
            return;
        }
        if self.fleet().programs().is_empty() {
            let message = "the story has no members; call run.members(..) before run.finish()";
            self.stage().fail(Violation::new(Cause::Setup, "", message));
            return std::future::pending().await;
        }

        let story = self.write_story();
        self.0.story.replace(Some(story.clone()));
        (self.0.on_begin)(&story);
        self.prepare_inputs();

        let mut timed_faults = Vec::new();
        for fault in story.faults {
            match fault {
                PlannedFault::Timed(timed) => timed_faults.push(timed),
                PlannedFault::Aimed(aimed) => self.0.scheduler.effects.aim(aimed),
            }
        }

        self.0.scheduler.run(self.0.inputs.take(), timed_faults).await;
    }

    /// Returns the story that this run follows. A drawn story gets its faults here.
    fn write_story(&self) -> Story {
        let faults = match &self.0.script {
            Script::Given(story) => story.faults.clone(),
            Script::Calm { .. } => Vec::new(),
            Script::Drawn { seed, number, survey } => self.draw_faults(*seed, *number, survey),
        };

        Story {
            seed: self.stage().seed,
            members: self.fleet().programs().iter().map(|program| program.count).max().unwrap_or(1),
            inputs: self.0.inputs.borrow().iter().map(|input| input.number).collect(),
            faults,
        }
    }

    fn draw_faults(&self, seed: u64, number: usize, survey: &Survey) -> Vec<PlannedFault> {
        let duration = self.0.fault_duration.get();
        let recurring = self.0.recurring.borrow();
        if !recurring.is_empty() {
            return drawing::draw_recurring(seed, &recurring, duration);
        }

        let programs = self.fleet().programs();
        let enabled = self.stage().settings.faults.iter().copied();
        let built_in = enabled.filter(|fault| programs.iter().any(|program| applies(*fault, program)));

        let mut faults: Vec<_> = built_in.map(AnyFault::BuiltIn).collect();
        faults.extend(self.0.scheduler.own_faults.borrow().keys().cloned().map(AnyFault::Own));

        let has_manual_commits = programs.iter().any(|program| !program.config.auto_commit_enable);
        let menu = Menu { faults, survey, duration, has_manual_commits };

        let mut drawn = drawing::draw(seed, &menu);
        drawn.extend(probing::draw(seed, number, &menu, &drawn).map(PlannedFault::Aimed));
        drawn
    }

    fn prepare_inputs(&self) {
        let partitions = self.0.scheduler.input_partitions.borrow();
        if partitions.is_empty() {
            return;
        }

        observing::begin(&self.0.scheduler);

        // a member notices a truncation by the leader epoch
        if self.stage().settings.faults.contains(&Fault::Truncation) {
            for partition in partitions.iter() {
                self.stage().cluster().brokers().set_leader_epoch(partition, 0);
            }
        }
    }

    #[track_caller]
    fn assert_not_begun(&self) {
        assert!(self.0.story.borrow().is_none(), "the story has begun; call this before run.finish()");
    }

    /// The story that this run has begun.
    pub(super) fn story(&self) -> Option<Story> {
        self.0.story.borrow().clone()
    }

    /// Whether the test has stopped waiting for the story before its end.
    pub(super) fn is_abandoned(&self) -> bool {
        self.0.is_awaited.get()
    }

    pub(super) fn targets(&self) -> Vec<Target> {
        self.0.scheduler.effects.targets()
    }

    /// Ends all processes, and drops the test's closures. Those may hold this run, which would then never be
    /// freed.
    pub(super) fn clear(&self) {
        self.fleet().clear();
        self.0.scheduler.own_faults.take();
        self.0.scheduler.network.set_script(None);
        self.stage().clear();
    }
}

/// What Troupe's own simulation needs beyond an application's test.
#[doc(hidden)]
impl Run {
    pub fn trace(&self) -> Trace {
        self.stage().trace.clone()
    }

    /// Makes a fault recur throughout the story. A story with such faults has no others.
    pub fn repeat(&self, fault: impl Into<AnyFault>, mean_gap: Duration) {
        self.0.recurring.borrow_mut().push(Recurring { fault: fault.into(), mean_gap });
    }

    /// Sets the time within which timed faults begin.
    pub fn set_fault_duration(&self, duration: Duration) {
        self.0.fault_duration.set(duration);
    }

    /// Lets `script` decide the fate of each request to the brokers that no built-in fault has hit.
    pub fn set_script(&self, script: impl Fn(&ScriptedRequest) -> Fate + 'static) {
        self.0.scheduler.network.set_script(Some(Rc::new(script)));
    }

    pub fn listen(&self, listener: impl Fn(&Event) + 'static) {
        self.stage().listen(listener);
    }

    /// The processes that are neither killed nor shutting down, oldest first.
    pub fn running(&self) -> Vec<Rc<Member>> {
        self.fleet().running()
    }

    /// Whether a fault has not ended yet, or a process is shutting down or restarting.
    pub fn is_disturbed(&self) -> bool {
        self.stage().is_disturbed()
    }

    /// Sets whether a process that ends is replaced. If so, also starts the missing ones.
    pub fn set_restarts(&self, restarts: bool) {
        self.fleet().set_restarts(restarts);
        if restarts {
            self.fleet().fill();
        }
    }

    /// Asks a process to shut down.
    pub fn dismiss(&self, member: &Rc<Member>) {
        self.fleet().dismiss(member);
    }

    /// Shuts all processes down, without replacing them.
    pub async fn shut_down(&self) {
        self.fleet().shut_down().await;
    }

    /// Fails the story. Shrinking keeps a story only if it fails the check with the same name.
    pub fn fail(&self, check: &str, message: String) {
        self.stage().fail(Violation::new(Cause::Check, check, message));
    }

    /// Declares that the test starts its own members and injects its own faults, and never calls `finish`.
    pub fn begin_without_members(&self) {
        self.0.story.replace(Some(self.write_story()));
    }
}

impl fmt::Debug for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Run").field("seed", &self.stage().seed).finish_non_exhaustive()
    }
}

/// Most of a story is spent waiting for a session timeout, and empty fetches would be most of its work. A
/// broker responds as soon as it has a record, so their length changes little else, unless it waits for more
/// bytes.
fn lengthen_idle_fetches(config: &mut ConsumerConfig) {
    if config.fetch_wait_max == DEFAULT_FETCH_WAIT && config.fetch_min_bytes <= 1 {
        config.fetch_wait_max = SIMULATED_FETCH_WAIT.min(config.socket_timeout / 2).max(DEFAULT_FETCH_WAIT);
    }
}
