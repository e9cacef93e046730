//! What a member knows about the application's actor for one partition.

use std::any::Any;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::*};
use std::sync::{Arc, Mutex, OnceLock};

use kafka_troupe_proto::progress::Caller;
use tokio::sync::Notify;

use super::Retried;
use super::state::StateReport;
use crate::base::sync::lock;

/// The `Addr` of an actor whose type only the application knows.
pub(crate) type AnyAddress = Arc<dyn Any + Send + Sync>;

/// The value of [`PartitionActor::calling_thread`] while no call is running.
const NO_THREAD: usize = 0;

/// The state of the application's actor under one claim. Empty unless the subscription has one actor per
/// partition.
#[derive(Default)]
pub(crate) struct PartitionActor {
    address: Mutex<Option<AnyAddress>>,
    /// How many actors have run under this claim.
    instances: AtomicUsize,
    /// The actor may hold results that it has not stored.
    is_unflushed: AtomicBool,
    failure: Mutex<Option<Box<FailedStep>>>,
    /// The step that is in progress.
    running: Mutex<Option<ActorStep>>,
    start: Mutex<StartFacts>,
    /// A seek or an offset reset waits for the deferred records.
    must_finish: AtomicBool,
    /// The thread that is running a call of the actor, or [`NO_THREAD`].
    calling_thread: AtomicUsize,
    /// Empty unless the actor has durable state.
    pub(super) state: OnceLock<Box<Mutex<StateReport>>>,
    /// Notified when the actor has started, handled records or ended.
    pub(crate) changed: Notify,
}

/// The last step that has failed and has not succeeded since.
#[derive(Clone)]
struct FailedStep {
    step: ActorStep,
    /// The failed attempts. Its `offset` was the position to commit at the last of them.
    report: Retried,
}

/// What decides where an actor starts, apart from its factory.
#[derive(Clone, Copy, Default)]
struct StartFacts {
    /// The target of the application's seek.
    sought: Option<i64>,
    /// The actor's factory has answered under this claim. A renewed copy of the claim begins with `false`.
    has_loaded: bool,
    /// The acknowledged position is that of an actor's state. It is not while a replay has yet to begin:
    /// between two actors, the position is at the committed offset.
    is_at_position: bool,
    /// The incarnation of the topic whose records an actor has last flushed.
    flushed_in: Option<u64>,
    /// The log was truncated, and no actor has flushed since.
    awaits_flush_after_truncation: bool,
}

/// A number that no other running thread has: the address of a thread-local variable.
#[inline]
fn this_thread() -> usize {
    thread_local!(static PLACE: u8 = const { 0 });
    PLACE.with(|place| std::ptr::from_ref(place).addr())
}

/// What a partition's actor does apart from handling records.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ActorStep {
    Load,
    Flush,
}

impl PartitionActor {
    /// A copy without the running actor.
    pub(super) fn renewed(&self) -> Self {
        let start = StartFacts { has_loaded: false, is_at_position: false, ..*lock(&self.start) };
        let failure = lock(&self.failure).clone();
        let state = match self.state.get() {
            Some(report) => OnceLock::from(Box::new(Mutex::new(lock(report).renewed()))),
            None => OnceLock::new(),
        };

        Self { failure: Mutex::new(failure), start: Mutex::new(start), state, ..Self::default() }
    }

    pub(super) fn has_loaded(&self) -> bool {
        lock(&self.start).has_loaded
    }

    pub(crate) fn set_loaded(&self) {
        let mut start = lock(&self.start);
        start.has_loaded = true;
        start.is_at_position = true;
    }

    pub(super) fn is_at_position(&self) -> bool {
        lock(&self.start).is_at_position
    }

    pub(super) fn leave_position(&self) {
        lock(&self.start).is_at_position = false;
    }

    pub(super) fn flushed_in(&self) -> Option<u64> {
        lock(&self.start).flushed_in
    }

    pub(super) fn set_flushed_in(&self, incarnation: u64) {
        let mut start = lock(&self.start);
        start.flushed_in = Some(incarnation);
        start.awaits_flush_after_truncation = false;
    }

    pub(super) fn awaits_flush_after_truncation(&self) -> bool {
        lock(&self.start).awaits_flush_after_truncation
    }

    pub(crate) fn log_truncated(&self) {
        lock(&self.start).awaits_flush_after_truncation = true;
    }

    pub(super) fn must_finish(&self) -> bool {
        self.must_finish.load(SeqCst)
    }

    pub(super) fn set_must_finish(&self, must_finish: bool) {
        self.must_finish.store(must_finish, SeqCst);
    }

    /// Sets whether all that this thread does for the partition belongs to the actor's running call.
    pub(crate) fn set_calling(&self, is_calling: bool) {
        let thread = if is_calling { this_thread() } else { NO_THREAD };
        self.calling_thread.store(thread, Relaxed);
    }

    /// Whether this thread acts within the actor's running call, or apart from it.
    #[inline]
    pub(crate) fn caller(&self) -> Caller {
        if self.calling_thread.load(Relaxed) == this_thread() { Caller::Call } else { Caller::Other }
    }

    pub(crate) fn set_sought(&self, offset: Option<i64>) {
        lock(&self.start).sought = offset;
    }

    /// Whether the claim's `position` is still the target of the application's seek.
    ///
    /// The application seeks to 40, while the actor's store has the offset 100. Until the position moves,
    /// that store knows nothing of the seek, and so its offset must not decide where the next actor starts.
    pub(crate) fn is_sought(&self, position: i64) -> bool {
        lock(&self.start).sought == Some(position)
    }

    /// The address of the running actor. Its state includes every record before the acknowledged position.
    pub(crate) fn address(&self) -> Option<AnyAddress> {
        lock(&self.address).clone()
    }

    pub(crate) fn set_address(&self, address: Option<AnyAddress>) {
        if address.is_some() {
            self.instances.fetch_add(1, Relaxed);
        }

        *lock(&self.address) = address;
        self.changed.notify_waiters();
    }

    /// How often the actor was recreated under this claim.
    pub(crate) fn restarts(&self) -> usize {
        self.instances.load(Relaxed).saturating_sub(1)
    }

    pub(crate) fn is_unflushed(&self) -> bool {
        self.is_unflushed.load(SeqCst)
    }

    pub(crate) fn set_unflushed(&self, is_unflushed: bool) {
        self.is_unflushed.store(is_unflushed, SeqCst);
    }

    pub(crate) fn running_step(&self) -> Option<ActorStep> {
        *lock(&self.running)
    }

    pub(crate) fn set_running_step(&self, step: Option<ActorStep>) {
        *lock(&self.running) = step;
    }

    /// Records that a step failed while `offset` was the position to commit.
    pub(crate) fn failed(&self, step: ActorStep, offset: i64, why: String) {
        let earlier = self.failure(offset);
        let report = Retried::after(earlier, offset, why);
        *lock(&self.failure) = Some(Box::new(FailedStep { step, report }));
    }

    pub(crate) fn succeeded(&self, step: ActorStep) {
        lock(&self.failure).take_if(|failed| failed.step == step);
    }

    /// The report on the step that keeps failing. A failed flush is forgotten once `settled` has passed the
    /// position at which it failed.
    pub(super) fn failure(&self, settled: i64) -> Option<Retried> {
        let mut failure = lock(&self.failure);
        failure.take_if(|failed| failed.step == ActorStep::Flush && failed.report.offset < settled);

        failure.as_ref().map(|failed| failed.report.clone())
    }
}
