//! What all parts of one run share: its cluster, its log, its counts, its checks and its first violation.

use std::cell::{Cell, OnceCell, RefCell, RefMut};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

use super::chance::hash_of;
use super::fault::AnyFault;
use super::panics;
use super::report::{Cause, Report, Violation};
use super::settings::Settings;
use super::trace::Trace;
use super::unsupported::StrayCall;
use crate::testkit::TestCluster;

pub(super) struct Stage {
    pub(super) seed: u64,
    pub(super) settings: Settings,
    pub(super) trace: Trace,
    pub(super) cluster: OnceCell<TestCluster>,
    pub(super) stray_call: Arc<StrayCall>,
    /// When the last outage or delay of a probe has ended.
    pub(super) recovered_at: Cell<Option<Instant>>,
    report: RefCell<Report>,
    checks: RefCell<Vec<Rc<Check>>>,
    listeners: RefCell<Vec<Listener>>,
    /// The number of [`Disturbance`]s.
    disturbances: Cell<usize>,
    /// How many of those are [injected waits](Stage::inject_wait).
    injected_waits: Cell<usize>,
    violation: RefCell<Option<Violation>>,
    violated: Notify,
}

type Listener = Rc<dyn Fn(&Event)>;

/// A condition that must always hold.
struct Check {
    name: String,
    holds: Box<dyn Fn() -> bool>,
}

/// What happens to a process or the cluster, for checks that excuse the consequences.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// A fault has occurred. `process` is its victim, unless it concerns the cluster.
    Fault {
        /// The kind of fault.
        fault: AnyFault,
        /// The name of the victim.
        process: Option<String>,
    },
    /// The process with this name has started.
    Started(String),
    /// The process with this name has begun to shut down.
    Leaving(String),
    /// The process with this name has ended, for whatever reason.
    Ended(String),
}

/// A fault that has not ended yet. A run cannot finish while one exists.
pub(super) struct Disturbance {
    stage: Rc<Stage>,
    is_injected_wait: bool,
}

impl Drop for Disturbance {
    fn drop(&mut self) {
        self.stage.disturbances.update(|count| count - 1);
        self.stage.injected_waits.update(|count| count - usize::from(self.is_injected_wait));
    }
}

impl Stage {
    pub(super) fn new(seed: u64, settings: Settings) -> Rc<Self> {
        Rc::new(Self {
            seed,
            settings,
            trace: Trace::new(),
            cluster: OnceCell::new(),
            stray_call: Arc::default(),
            recovered_at: Cell::new(None),
            report: RefCell::new(Report { stories: 1, ..Report::default() }),
            checks: RefCell::default(),
            listeners: RefCell::default(),
            disturbances: Cell::new(0),
            injected_waits: Cell::new(0),
            violation: RefCell::default(),
            violated: Notify::new(),
        })
    }

    #[track_caller]
    pub(super) fn cluster(&self) -> &TestCluster {
        self.cluster.get().expect("the story has no cluster; call run.cluster(..) first")
    }

    pub(super) fn report(&self) -> RefMut<'_, Report> {
        self.report.borrow_mut()
    }

    /// A duration between two numbers of milliseconds. It depends only on the seed and on `purpose`, so it
    /// stays the same while the story shrinks.
    pub(super) fn duration(&self, purpose: &str, shortest: u64, longest: u64) -> Duration {
        Duration::from_millis(shortest + hash_of(self.seed, purpose) % (longest - shortest + 1))
    }

    /// Adds a sentence to the story.
    pub(super) fn tell(&self, sentence: String) {
        self.tell_and_quote(sentence, None);
    }

    /// Adds a sentence to the story, followed by words of the application that are not compared between runs.
    pub(super) fn tell_and_quote(&self, sentence: String, quote: Option<String>) {
        // what follows a violation within its instant explains nothing
        if self.violation.borrow().is_none() {
            self.trace.tell(sentence, quote);
        }
    }

    /// Tells and counts a fault that occurs now. `process` is its victim.
    pub(super) fn note_fault(&self, fault: impl Into<AnyFault>, process: Option<&str>, sentence: String) {
        let fault = fault.into();

        self.tell(sentence);
        *self.report().faults.entry(fault.clone()).or_default() += 1;
        self.announce(&Event::Fault { fault, process: process.map(str::to_owned) });
    }

    pub(super) fn listen(&self, listener: impl Fn(&Event) + 'static) {
        self.listeners.borrow_mut().push(Rc::new(listener));
    }

    pub(super) fn announce(&self, event: &Event) {
        let listeners = self.listeners.borrow().clone();
        for listener in listeners {
            listener(event);
        }
    }

    /// Begins a disturbance whose end depends on the test or the application, so that it may be a stall.
    pub(super) fn disturb(self: &Rc<Self>) -> Disturbance {
        self.disturbances.update(|count| count + 1);
        Disturbance { stage: Rc::clone(self), is_injected_wait: false }
    }

    /// Begins a disturbance that the simulation ends itself. Its time does not count towards a stall.
    pub(super) fn inject_wait(self: &Rc<Self>) -> Disturbance {
        self.disturbances.update(|count| count + 1);
        self.injected_waits.update(|count| count + 1);
        Disturbance { stage: Rc::clone(self), is_injected_wait: true }
    }

    pub(super) fn has_injected_wait(&self) -> bool {
        self.injected_waits.get() > 0
    }

    pub(super) fn is_disturbed(&self) -> bool {
        self.disturbances.get() > 0
    }

    pub(super) fn add_check(&self, name: &str, holds: impl Fn() -> bool + 'static) {
        let check = Check { name: name.to_owned(), holds: Box::new(holds) };
        self.checks.borrow_mut().push(Rc::new(check));
    }

    pub(super) fn run_checks(&self) {
        let checks = self.checks.borrow().clone();

        for check in checks {
            let name = &check.name;
            let message = match panics::catch(&check.holds) {
                Ok(true) => continue,
                Ok(false) => format!("The condition {name:?} no longer holds."),
                Err(panic) => format!("The condition {name:?} fails at {}:\n{}", panic.place, panic.message),
            };
            self.fail(Violation::new(Cause::Check, name, message));
        }
    }

    /// Ends the run, unless an earlier violation has.
    pub(super) fn fail(&self, violation: Violation) {
        self.violation.borrow_mut().get_or_insert(violation);
        self.violated.notify_one();
    }

    /// Waits for the first violation.
    pub(super) async fn failed(&self) {
        tokio::select! {
            biased;
            () = self.violated.notified() => {}
            () = self.stray_call.noted() => {}
        }
    }

    /// The first violation. A stray call takes precedence, because its panic may have caused the other.
    pub(super) fn violation(&self) -> Option<Violation> {
        self.stray_call.violation().or_else(|| self.violation.borrow().clone())
    }

    /// Drops the test's closures, which may hold this stage.
    pub(super) fn clear(&self) {
        self.checks.take();
        self.listeners.take();
    }
}
