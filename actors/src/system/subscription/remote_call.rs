//! Runs calls as tasks of another runtime, and lets their caller cancel them.
//!
//! A batch of calls enters the runtime as one task, the *spawner*, which spawns the tasks of the calls from
//! there. That wakes the runtime once. No task is tied to a call before it runs: it then takes the oldest
//! call of a queue. So calls start in their order, although tokio runs the tasks that a worker spawns in
//! another.
//!
//! A task costs as much as the rest of a call's delivery. So a task whose call has ended takes a further one,
//! if the spawner has not reached that yet. No call waits for another, because the spawner goes on meanwhile.

use std::any::Any;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::{Arc, Mutex, TryLockError};
use std::task::{Context, Poll, Waker};

use futures_util::future::BoxFuture;
use tokio::runtime::Handle;

use crate::actors::stream_queue::leave_to_driver;
use crate::actors::stream_queue::outbound::{self, Destination};
use crate::base::clock;
use crate::base::sync::lock;
use crate::data::observed::ObservedCall;
use crate::data::record::HandlerResult;

type CallFuture = BoxFuture<'static, HandlerResult>;

/// How many tasks a spawner spawns before it lets them run.
const TASKS_PER_POLL: usize = 8;
/// The most calls that a task begins before the worker's other tasks run. It also stops at a tick of the
/// coarse clock.
const CALLS_PER_POLL: usize = 32;

/// How a call has ended.
pub(super) enum Outcome {
    Returned(HandlerResult),
    Panicked(Box<dyn Any + Send>),
    /// The runtime has shut down, or the caller has cancelled the call.
    Dropped,
}

/// The runtime on which the calls of one closure run.
pub(super) struct RemoteRuntime {
    handle: Handle,
    unstarted: Mutex<Unstarted>,
}

/// The calls that no task has taken yet.
#[derive(Default)]
struct Unstarted {
    /// Oldest first.
    calls: VecDeque<Arc<SharedCall>>,
    /// How many of them lack a task. While any does, a spawner is running.
    without_task: usize,
}

impl RemoteRuntime {
    pub(super) fn new(handle: Handle) -> Arc<Self> {
        Arc::new(Self { handle, unstarted: Mutex::default() })
    }

    /// Runs `future` as a task, from the first poll of the returned future on. Dropping that cancels the
    /// call.
    pub(super) fn call<'a>(self: &'a Arc<Self>, future: CallFuture) -> Call<'a> {
        let future = Mutex::new(Some(future));
        let shared = SharedCall { future, observed: ObservedCall::current(), state: Mutex::default() };

        Call { runtime: self, shared: Arc::new(shared), stage: Stage::New }
    }

    /// Tests with an empty task whether the runtime has stopped working.
    pub(super) async fn has_shut_down(&self) -> bool {
        self.handle.spawn(async {}).await.is_err()
    }

    /// Takes the oldest call for a task that is free again, unless every call has a task already.
    fn take_call_without_task(&self) -> Option<Arc<SharedCall>> {
        let mut unstarted = lock(&self.unstarted);
        unstarted.without_task = unstarted.without_task.checked_sub(1)?;
        unstarted.calls.pop_front()
    }

    /// Counts up to `max_tasks` more calls as having a task, which the caller must create. Returns how many.
    fn reserve_tasks(&self, max_tasks: usize) -> usize {
        let mut unstarted = lock(&self.unstarted);
        let tasks = unstarted.without_task.min(max_tasks);
        unstarted.without_task -= tasks;
        tasks
    }
}

impl Destination for RemoteRuntime {
    type Call = Arc<SharedCall>;

    fn start_all(self: &Arc<Self>, calls: Vec<Self::Call>) {
        let count = calls.len();
        let mut unstarted = lock(&self.unstarted);
        unstarted.calls.extend(calls);

        if count == 1 {
            drop(unstarted);
            self.handle.spawn(CallTask::new(self));
        } else {
            unstarted.without_task += count;
            drop(unstarted);
            self.handle.spawn(Spawner { runtime: Arc::clone(self), has_finished: false });
        }
    }
}

/// What the caller and the task of one call share.
///
/// A call that has timed out must have ended before the next attempt at its record begins, but aborting a
/// task does not wait for it. So the task does not own the future: it polls it under a lock, and the caller
/// drops it under the same lock.
pub(super) struct SharedCall {
    future: Mutex<Option<CallFuture>>,
    observed: ObservedCall,
    state: Mutex<CallState>,
}

#[derive(Default)]
struct CallState {
    /// Set once none of the handler's code runs for this call any more.
    outcome: Option<Outcome>,
    is_cancelled: bool,
    caller: Option<Waker>,
    /// Ends the task after a cancellation, when its future no longer wakes it.
    task: Option<Waker>,
}

impl SharedCall {
    /// Polls the handler's future, on the task's thread.
    fn poll_future(&self, task: &mut Context<'_>) -> Poll<Outcome> {
        let mut future = lock(&self.future);
        let Some(running) = &mut *future else { return Poll::Ready(Outcome::Dropped) };

        let poll = || self.observed.in_scope(|| running.as_mut().poll(task));
        match catch_unwind(AssertUnwindSafe(poll)) {
            Ok(Poll::Ready(result)) => return Poll::Ready(Outcome::Returned(result)),
            Err(panic) => return Poll::Ready(Outcome::Panicked(panic)),
            Ok(Poll::Pending) => drop(future),
        }

        let mut state = lock(&self.state);
        if state.is_cancelled {
            return Poll::Ready(Outcome::Dropped);
        }

        // A task's waker never changes.
        state.task.get_or_insert_with(|| task.waker().clone());
        Poll::Pending
    }

    /// Passes the outcome to the caller.
    fn end(self: Arc<Self>, outcome: Outcome) {
        let mut state = lock(&self.state);
        state.outcome = Some(outcome);
        let caller = state.caller.take();
        let task = state.task.take();
        drop(state);

        // Memory is cheapest to free on the thread that has allocated it, so the caller should have the last
        // reference.
        drop((self, task));
        if let Some(caller) = caller {
            caller.wake();
        }
    }

    fn poll_outcome(&self, caller: &mut Context<'_>) -> Poll<Outcome> {
        let mut state = lock(&self.state);
        if let Some(outcome) = state.outcome.take() {
            return Poll::Ready(outcome);
        }

        state.caller = Some(caller.waker().clone());
        Poll::Pending
    }

    /// Blocks until the future is not being polled, and drops it.
    fn drop_future(&self, runtime: &Handle) {
        // The future's destructors may spawn tasks, as a pooled connection does to return to its pool.
        let _entered = runtime.enter();
        *lock(&self.future) = None;
    }

    /// Drops the future, or returns `false` if another thread is polling it now.
    fn try_drop_future(&self, runtime: &Handle) -> bool {
        let _entered = runtime.enter();
        match self.future.try_lock() {
            Ok(mut future) => *future = None,
            Err(TryLockError::Poisoned(panicked)) => *panicked.into_inner() = None,
            Err(TryLockError::WouldBlock) => return false,
        }
        true
    }
}

/// Spawns tasks until every call has one. If the runtime shuts down before, the other calls end as dropped.
struct Spawner {
    runtime: Arc<RemoteRuntime>,
    has_finished: bool,
}

impl Future for Spawner {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<()> {
        let tasks = self.runtime.reserve_tasks(TASKS_PER_POLL);
        for _ in 0..tasks {
            self.runtime.handle.spawn(CallTask::new(&self.runtime));
        }

        if tasks < TASKS_PER_POLL {
            self.has_finished = true;
            return Poll::Ready(());
        }

        // This puts the spawner behind its tasks, where an idle worker can take it if one of them blocks.
        task.waker().wake_by_ref();
        Poll::Pending
    }
}

impl Drop for Spawner {
    fn drop(&mut self) {
        if self.has_finished {
            return;
        }

        while let Some(call) = self.runtime.take_call_without_task() {
            call.end(Outcome::Dropped);
        }
    }
}

/// A task that runs one call at a time.
struct CallTask {
    runtime: Arc<RemoteRuntime>,
    stage: TaskStage,
}

enum TaskStage {
    Unstarted,
    Running(Arc<SharedCall>),
    Ended,
}

impl CallTask {
    fn new(runtime: &Arc<RemoteRuntime>) -> Self {
        Self { runtime: Arc::clone(runtime), stage: TaskStage::Unstarted }
    }

    /// Removes the task's call from it. A task that has not started takes the oldest one.
    fn take_call(&mut self) -> Option<Arc<SharedCall>> {
        match std::mem::replace(&mut self.stage, TaskStage::Ended) {
            TaskStage::Unstarted => lock(&self.runtime.unstarted).calls.pop_front(),
            TaskStage::Running(call) => Some(call),
            TaskStage::Ended => None,
        }
    }
}

impl Future for CallTask {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<()> {
        let began = clock::tick();
        let mut ended_calls = 0;

        let mut next = self.take_call();
        while let Some(call) = next {
            let Poll::Ready(outcome) = call.poll_future(task) else {
                self.stage = TaskStage::Running(call);
                return Poll::Pending;
            };
            call.end(outcome);
            ended_calls += 1;

            if ended_calls == CALLS_PER_POLL || clock::tick() != began {
                break;
            }
            next = self.runtime.take_call_without_task();
        }

        Poll::Ready(())
    }
}

impl Drop for CallTask {
    fn drop(&mut self) {
        if let Some(call) = self.take_call() {
            call.end(Outcome::Dropped);
        }
    }
}

/// The caller's side of a call. Dropping it drops the handler's future. If the task is polling that just
/// then, the driver that cancels the call takes over the wait. Without such a driver, the drop blocks.
pub(super) struct Call<'a> {
    runtime: &'a Arc<RemoteRuntime>,
    shared: Arc<SharedCall>,
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    New,
    Started,
    /// The handler's future has returned or panicked, so it holds nothing of the application any more.
    Finished,
}

impl Future for Call<'_> {
    type Output = Outcome;

    fn poll(mut self: Pin<&mut Self>, caller: &mut Context<'_>) -> Poll<Outcome> {
        let polled = self.shared.poll_outcome(caller);

        if self.stage == Stage::New {
            self.stage = Stage::Started;
            outbound::start(self.runtime, Arc::clone(&self.shared), caller);
        }
        if matches!(polled, Poll::Ready(Outcome::Returned(_) | Outcome::Panicked(_))) {
            self.stage = Stage::Finished;
        }
        polled
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        if self.stage == Stage::Finished {
            // This closes the call's span.
            *lock(&self.shared.future) = None;
            return;
        }

        let task = {
            let mut state = lock(&self.shared.state);
            state.is_cancelled = true;
            state.task.take()
        };

        let runtime = &self.runtime.handle;
        let is_dropped = self.shared.try_drop_future(runtime);
        if let Some(task) = task {
            task.wake();
        }
        if is_dropped {
            return;
        }

        let shared = Arc::clone(&self.shared);
        let own_runtime = runtime.clone();
        let remainder = async move {
            // The call has timed out, whatever its outcome is.
            poll_fn(|caller| shared.poll_outcome(caller)).await;
            shared.drop_future(&own_runtime);
        };

        let driver_waits = leave_to_driver(Box::pin(remainder));
        if !driver_waits {
            self.shared.drop_future(runtime);
        }
    }
}
