//! Finds out whether the messages of `send_to` keep an actor's thread from its timers, signals and sockets.
//!
//! Actix serves a mailbox until it is empty. Suppose that an actor works for 5 ms on each record, and that two streams
//! have a backlog. Each sends its next record during the other's call, so the thread does nothing else. An actor that only
//! awaits looks the same from outside. So a *probe* tells them apart: a task on the thread from which a reply has come.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Context as Task, Wake, Waker};
use std::thread::{self, ThreadId};
use std::time::Duration;

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::yield_now;

use crate::base::clock::{self, Tick};
use crate::base::sync::lock;
use crate::base::tasks;

/// The time between two probes, and the time after which one that has not run is overdue.
const INTERVAL: Duration = Duration::from_millis(50);

/// The probes of one actor's thread.
#[derive(Default)]
pub(crate) struct ThreadProbe(Mutex<State>);

#[derive(Default)]
struct State {
    /// When the next call is to lead to a probe.
    next_due: Tick,
    /// When the oldest probe was spawned that has not run yet.
    spawned: Option<Tick>,
}

impl ThreadProbe {
    /// Waits for the reply to a message. From time to time, that reply spawns a probe.
    pub(crate) async fn watch<T>(self: &Arc<Self>, reply: impl Future<Output = T>) -> T {
        let mut reply = pin!(reply);
        if !self.take_due() {
            return reply.await;
        }

        let caller_thread = thread::current().id();
        poll_fn(|task| {
            let waker = ReplyWaker { probe: Arc::clone(self), caller: task.waker().clone(), caller_thread };
            reply.as_mut().poll(&mut Task::from_waker(&Arc::new(waker).into()))
        })
        .await
    }

    fn take_due(&self) -> bool {
        let now = clock::tick();
        let mut state = lock(&self.0);

        let is_due = now >= state.next_due && state.spawned.is_none();
        if is_due {
            state.next_due = now + INTERVAL;
        }
        is_due
    }

    /// Whether the actor's thread has not come to a probe in time.
    pub(crate) fn is_overdue(&self) -> bool {
        lock(&self.0).spawned.is_some_and(|spawned| clock::tick().since(spawned) >= INTERVAL)
    }

    pub(super) fn forget(&self) {
        lock(&self.0).spawned = None;
    }

    /// Spawns a probe on this thread. A pool's thread has no runtime, and so has nothing else to run.
    fn spawn_here(self: &Arc<Self>) {
        let Ok(runtime) = Handle::try_current() else { return };
        if runtime.runtime_flavor() != RuntimeFlavor::CurrentThread {
            return;
        }

        lock(&self.0).spawned.get_or_insert_with(clock::tick);

        let probe = Arc::clone(self);
        tasks::spawn_on(&runtime, async move {
            // The runtime looks at its timers and sockets before it continues a task that has yielded.
            yield_now().await;
            probe.forget();
        });
    }
}

/// A caller's waker that also spawns a probe on the thread that wakes it.
struct ReplyWaker {
    probe: Arc<ThreadProbe>,
    caller: Waker,
    caller_thread: ThreadId,
}

impl Wake for ReplyWaker {
    fn wake(self: Arc<Self>) {
        if thread::current().id() != self.caller_thread {
            self.probe.spawn_here();
        }
        self.caller.wake_by_ref();
    }
}
