//! The processes of a story. Like a process supervisor, the fleet starts them and replaces those that end.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::{LocalBoxFuture, join_all};
use kafka_troupe_actors::chaos::{end_of, kill_process};
use kafka_troupe_actors::consumer_system::PendingHandle;
use kafka_troupe_actors::testkit::MemoryProcess;
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::effects::{Caller, Effects};
use super::network::Host;
use super::process::Process;
use super::report::{Cause, Violation};
use super::stage::{Event, Stage};
use crate::testkit::TestGroup;
use crate::testkit::cluster::name_at_brokers;
use crate::{Builder, ConsumerConfig, ConsumerHandle};

/// How long `main` may continue after its member has ended.
const GRACE_PERIOD: Duration = Duration::from_secs(30);
/// The time between a member's end and that of its process, in which its actors finish stopping.
const EXIT_TIME: Duration = Duration::from_millis(1);
/// How often the fleet looks whether `main` has started its member.
const START_POLL: Duration = Duration::from_millis(100);

/// The words of the errors that a job rightly returns if the story shuts it down: `CatchUpError::Ended`, or
/// `NotCommitted` if the shutdown interrupts the job's own commit. The error of `main` may be of any type, so
/// only its text can tell.
const ERRORS_OF_INTERRUPTED_JOBS: [&str; 2] =
    ["the member ended before it had caught up", "the job's last records are not committed"];

/// The `main` function of a process, with its error as text.
pub(super) type Main = Box<dyn Fn(Builder, Process) -> LocalBoxFuture<'static, Result<(), String>>>;

/// One program of the application, of which several processes run.
pub(super) struct Program {
    /// How many processes the fleet keeps running.
    pub(super) count: usize,
    pub(super) config: ConsumerConfig,
    pub(super) main: Main,
}

/// One process with its member.
pub struct Member {
    pub(super) program: Rc<Program>,
    process: Process,
    pending: PendingHandle,
    /// Numbers the live processes of a program from 1. A replacement takes the number over, and with it the
    /// instance id.
    slot: usize,
    is_leaving: Cell<bool>,
}

impl Member {
    /// Returns the member's process.
    pub fn process(&self) -> &Process {
        &self.process
    }

    /// Returns the member's handle, once its process has started it.
    pub fn handle(&self) -> Option<&ConsumerHandle> {
        self.pending.get().ok()
    }

    pub(super) fn name(&self) -> &str {
        self.process.name()
    }

    pub(super) fn host(&self) -> &Host {
        &self.process.caller().host
    }

    /// The name under which the cluster knows the progress of the member's group, or of a member without one.
    pub(super) fn group(&self) -> &str {
        let config = &self.program.config;
        if config.has_group() { &config.group_id } else { &self.host().at_brokers }
    }

    fn is_running(&self) -> bool {
        !self.is_leaving.get() && !self.process.is_killed()
    }

    /// Waits until the member has ended, and returns its error.
    async fn end(&self) -> Result<(), String> {
        let handle = loop {
            match self.handle() {
                Some(handle) => break handle,
                None => sleep(START_POLL).await,
            }
        };

        end_of(handle).await.into_result().map_err(|error| error.to_string())
    }

    /// Waits until the process would exit: `main` has returned, and the member has ended.
    async fn exit(&self, main: oneshot::Receiver<Result<(), String>>) -> Result<(), String> {
        let outlasts_member = async {
            let result = self.end().await;
            sleep(GRACE_PERIOD).await;
            result
        };
        let returned = tokio::select! {
            biased;
            returned = main => returned.unwrap_or_else(|_| Err("its main function has panicked".to_owned())),
            result = outlasts_member => return result,
        };

        let result = match (returned, self.handle()) {
            (Ok(()), Some(_)) => self.end().await,
            (Ok(()), None) => Err("its main function has returned without starting the member".to_owned()),
            (Err(error), Some(handle)) => {
                handle.shutdown().await;
                Err(error)
            }
            (Err(error), None) => Err(error),
        };

        sleep(EXIT_TIME).await;
        result
    }
}

pub(super) struct Fleet {
    stage: Rc<Stage>,
    effects: Rc<Effects>,
    programs: RefCell<Vec<Rc<Program>>>,
    /// The processes that have not ended, oldest first.
    members: RefCell<Vec<Rc<Member>>>,
    /// The processes that have ended, and whose members may still be in their groups.
    departed: RefCell<Vec<Departed>>,
    /// Whether a process that ends is replaced.
    restarts: Cell<bool>,
}

/// The member of a process that has ended.
struct Departed {
    group: TestGroup,
    consumer_id: String,
}

impl Fleet {
    pub(super) fn new(stage: &Rc<Stage>, effects: &Rc<Effects>) -> Rc<Self> {
        Rc::new(Self {
            stage: Rc::clone(stage),
            effects: Rc::clone(effects),
            programs: RefCell::default(),
            members: RefCell::default(),
            departed: RefCell::default(),
            restarts: Cell::new(true),
        })
    }

    pub(super) fn add_program(&self, program: Program) {
        self.programs.borrow_mut().push(Rc::new(program));
    }

    pub(super) fn programs(&self) -> Vec<Rc<Program>> {
        self.programs.borrow().clone()
    }

    /// The processes that have not ended, oldest first.
    pub(super) fn members(&self) -> Vec<Rc<Member>> {
        self.members.borrow().clone()
    }

    /// The processes that are neither killed nor shutting down, oldest first.
    pub(super) fn running(&self) -> Vec<Rc<Member>> {
        self.members().into_iter().filter(|member| member.is_running()).collect()
    }

    pub(super) fn running_of(&self, program: &Rc<Program>) -> Vec<Rc<Member>> {
        self.running().into_iter().filter(|member| Rc::ptr_eq(&member.program, program)).collect()
    }

    pub(super) fn find(&self, name: &str) -> Option<Rc<Member>> {
        self.members().into_iter().find(|member| member.name() == name)
    }

    /// Whether a group still waits for the session of a killed process to expire.
    pub(super) fn awaits_expiry(&self) -> bool {
        let mut departed = self.departed.borrow_mut();
        departed.retain(|member| member.group.has_member(&member.consumer_id));
        !departed.is_empty()
    }

    pub(super) fn set_restarts(&self, restarts: bool) {
        self.restarts.set(restarts);
    }

    /// Starts processes until each program has its number.
    pub(super) fn fill(self: &Rc<Self>) {
        for program in self.programs() {
            for _ in self.running_of(&program).len()..program.count {
                self.start(&program);
            }
        }
    }

    pub(super) fn start(self: &Rc<Self>, program: &Rc<Program>) -> Rc<Member> {
        let cluster = self.stage.cluster();
        let slot = self.free_slot(program);

        let mut config = program.config.clone();
        config.consumer_id = None;
        config.group_instance_id = config.group_instance_id.map(|id| format!("{id}-{slot}"));
        let name = cluster.name_member(&mut config);

        let tasks = MemoryProcess::new(&name);
        let host = Host { name: name.clone(), at_brokers: name_at_brokers(&config) };
        let process = Process::new(Caller { host, tasks: tasks.clone() }, &self.effects);
        let builder = cluster.builder_in(config, tasks.clone());

        let member = Rc::new(Member {
            program: Rc::clone(program),
            process: process.clone(),
            pending: builder.pending_handle(),
            slot,
            is_leaving: Cell::new(false),
        });
        self.members.borrow_mut().push(Rc::clone(&member));
        self.stage.tell(format!("{name} starts."));
        self.stage.announce(&Event::Started(name));

        let (sender, returned) = oneshot::channel();
        let program = Rc::clone(program);
        tasks.spawn(Box::pin(async move {
            let _ = sender.send((program.main)(builder, process).await);
        }));

        actix::spawn(Rc::clone(self).supervise(Rc::clone(&member), returned));
        member
    }

    fn free_slot(&self, program: &Rc<Program>) -> usize {
        let members = self.members();
        let is_taken =
            |slot| members.iter().any(|member| Rc::ptr_eq(&member.program, program) && member.slot == slot);

        (1..).find(|slot| !is_taken(*slot)).expect("there are fewer members than numbers")
    }

    /// Waits for the end of a process, and replaces it.
    async fn supervise(self: Rc<Self>, member: Rc<Member>, main: oneshot::Receiver<Result<(), String>>) {
        let caller = member.process.caller();
        tokio::select! {
            biased;
            () = caller.tasks.killed() => {}
            result = member.exit(main) => self.note_exit(&member, result),
        }

        let _disturbance = self.stage.disturb();
        if let Some(handle) = member.handle() {
            kill_process(handle);
        }
        self.effects.end(caller);

        self.members.borrow_mut().retain(|other| !Rc::ptr_eq(other, &member));
        self.departed.borrow_mut().push(Departed {
            group: self.stage.cluster().group(member.group()),
            consumer_id: member.host().at_brokers.clone(),
        });
        self.stage.announce(&Event::Ended(member.name().to_owned()));

        if self.restarts.get() {
            sleep(self.stage.duration(member.name(), 10, 2_000)).await;
        }
        if self.restarts.get() && self.running_of(&member.program).len() < member.program.count {
            self.start(&member.program);
        }
    }

    fn note_exit(&self, member: &Member, result: Result<(), String>) {
        let name = member.name();

        let Err(error) = result else {
            if !member.is_leaving.get() {
                self.stage.tell(format!("{name} ends."));
            }
            return;
        };

        // After a fault, an exit is a valid way to recover. A process that keeps exiting causes a stall.
        let sentence = format!("{name} ends with an error: {error}");
        let is_error_of_job = ERRORS_OF_INTERRUPTED_JOBS.iter().any(|words| error.contains(words));
        let is_interrupted_job = member.is_leaving.get() && is_error_of_job;
        let is_excused = is_interrupted_job || self.stage.report().all_faults() > 0;
        if is_excused {
            self.stage.tell(sentence);
        } else {
            self.stage.fail(Violation::new(Cause::Exit, "", sentence));
        }
    }

    /// Asks a process to shut down, as SIGTERM does.
    pub(super) fn dismiss(&self, member: &Rc<Member>) {
        if !member.is_running() {
            return;
        }
        member.is_leaving.set(true);
        self.stage.announce(&Event::Leaving(member.name().to_owned()));

        let Some(handle) = member.handle().cloned() else {
            // it handles no signal yet
            return self.effects.end(member.process.caller());
        };

        let disturbance = self.stage.disturb();
        let tasks = member.process.caller().tasks.clone();
        actix::spawn(async move {
            let _disturbance = disturbance;
            handle.shutdown().await;
            tasks.killed().await;
        });
    }

    /// Shuts all processes down, without replacing them.
    pub(super) async fn shut_down(&self) {
        self.set_restarts(false);

        let members = self.members();
        for member in &members {
            self.dismiss(member);
        }

        join_all(members.iter().map(|member| member.process.caller().tasks.ended())).await;
    }

    /// Ends all processes at once, and drops the test's programs, which may hold this fleet.
    pub(super) fn clear(&self) {
        self.set_restarts(false);
        self.programs.take();

        for member in self.members.take() {
            member.process.caller().tasks.kill();
        }
    }
}
