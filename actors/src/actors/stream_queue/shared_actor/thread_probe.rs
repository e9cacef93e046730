//! Finds out whether the messages of `send_to` keep an actor's thread from its timers, signals and sockets.
//!
//! Actix serves a mailbox until it is empty. Suppose that an actor works for 5 ms on each record, and that
//! two streams have a backlog. Each sends its next record during the other's call, so the thread does nothing
//! else. An actor that only awaits looks the same from outside. So a *probe* tells them apart: a task on the
//! thread from which a reply has come.
//!
//! That thread also shows when an actor's end is over. Only then does an open mailbox prove that the actor
//! has survived.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context as Task, Wake, Waker};
use std::thread::{self, ThreadId};
use std::time::Duration;

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::yield_now;
use tokio::time::{sleep, timeout};

use crate::base::clock::{self, SharedTick, Tick};
use crate::base::sync::lock;
use crate::base::tasks;

/// The time between two probes, and the time after which one that has not run is overdue.
const INTERVAL: Duration = Duration::from_millis(50);
/// The least time for a pool's thread to unwind, after it has dropped the message at which it has panicked.
const UNWINDING: Duration = Duration::from_millis(100);
/// The time for an end whose thread is not known, which may include a panic hook.
const UNSEEN_END: Duration = Duration::from_secs(1);
/// The longest wait for the thread on which a message was dropped.
const SLOWEST_END: Duration = Duration::from_secs(10);

thread_local! {
    /// A clone of [`State::unwinding`] for each actor whose message this thread has dropped in a panic.
    static UNWINDING_FOR: RefCell<Vec<Arc<()>>> = const { RefCell::new(Vec::new()) };
}

/// The probes of one actor's thread.
#[derive(Default)]
pub(crate) struct ThreadProbe {
    state: Mutex<State>,
    /// No call before this time leads to a probe, so it needs no lock. Written under the lock.
    quiet_until: SharedTick,
}

#[derive(Default)]
struct State {
    /// When the next call is to lead to a probe.
    next_due: Tick,
    /// When the message was sent whose reply has spawned the oldest probe that has not run yet. A reply that
    /// has taken long may have kept the thread all that time.
    spawned: Option<Tick>,
    last_thread: ReplyThread,
    /// Each thread of a pool that is known to have panicked holds a clone, until it has ended.
    unwinding: Arc<()>,
}

/// The thread that has answered or dropped a message.
#[derive(Clone, Default)]
enum ReplyThread {
    /// The message was finished before its caller began to wait.
    #[default]
    Unseen,
    /// A thread without a runtime, as those of a `SyncArbiter`.
    Pool,
    Runtime(Handle),
}

impl ThreadProbe {
    /// Waits for the reply to a message. That reply spawns a probe from time to time, and always if the call
    /// is alone.
    #[inline]
    pub(crate) fn watch<F: Future>(
        self: &Arc<Self>,
        mut reply: Pin<&mut F>,
        began: Tick,
        is_alone: bool,
    ) -> impl Future<Output = F::Output> {
        if is_alone {
            self.set_last_thread(ReplyThread::Unseen);
        }
        let is_probed = is_alone || (began >= self.quiet_until.get() && self.take_due());
        let sent = is_probed.then(clock::tick);

        poll_fn(move |task| {
            let Some(sent) = sent else { return reply.as_mut().poll(task) };

            let caller = task.waker().clone();
            let caller_thread = thread::current().id();
            let waker = ReplyWaker { probe: Arc::clone(self), caller, caller_thread, sent };
            reply.as_mut().poll(&mut Task::from_waker(&Arc::new(waker).into()))
        })
    }

    #[cold]
    fn take_due(&self) -> bool {
        let now = clock::tick();
        let mut state = lock(&self.state);

        // Each reply of a pool may be the last of its thread.
        if !matches!(state.last_thread, ReplyThread::Runtime(_)) && !clock::is_paused() {
            return true;
        }

        let is_due = now >= state.next_due && state.spawned.is_none();
        if is_due {
            state.next_due = now + INTERVAL;
        }

        self.quiet_until.set(state.next_due);
        is_due
    }

    fn set_last_thread(&self, thread: ReplyThread) {
        let mut state = lock(&self.state);
        state.last_thread = thread;
        self.quiet_until.set(Tick::default());
    }

    /// Waits until the end that has dropped a message is over. `is_alone` means that a record's retry is at
    /// stake.
    ///
    /// Suppose that record 5 ends the last thread of a pool, and the suspect 6 is sent next. While that
    /// thread unwinds, it still discards 6. Afterwards, actix drops 6, panics, and only then closes the
    /// mailbox. Either way, 6 seems to have ended a thread of a pool that runs on.
    pub(crate) async fn let_end_finish(&self, is_alone: bool) {
        // On the testkit's clock, the actor has ended on the caller's own thread.
        if clock::is_paused() {
            return;
        }

        let last_thread = lock(&self.state).last_thread.clone();
        match last_thread {
            ReplyThread::Unseen if is_alone => sleep(UNSEEN_END).await,
            ReplyThread::Unseen | ReplyThread::Pool => {
                let _ = timeout(SLOWEST_END, self.let_threads_end()).await;
            }
            ReplyThread::Runtime(runtime) => {
                // This task follows the poll in which the message was dropped.
                let _ = timeout(SLOWEST_END, tasks::spawn_on(&runtime, async {})).await;
            }
        }
    }

    /// Waits for the threads of a pool that have panicked. An actor's `Drop` may take long, for example to
    /// flush a file.
    async fn let_threads_end(&self) {
        loop {
            sleep(UNWINDING).await;

            if Arc::strong_count(&lock(&self.state).unwinding) == 1 {
                return;
            }
        }
    }

    /// Whether the actor's thread has not come to a probe in time.
    pub(crate) fn is_overdue(&self) -> bool {
        lock(&self.state).spawned.is_some_and(|spawned| clock::tick().since(spawned) >= INTERVAL)
    }

    pub(super) fn forget(&self) {
        lock(&self.state).spawned = None;
    }

    /// Notes this thread, and spawns a probe on it. A pool's thread has no runtime, and so has nothing else
    /// to run.
    fn spawn_here(self: &Arc<Self>, sent: Tick) {
        let runtime = Handle::try_current().ok();
        self.set_last_thread(runtime.clone().map_or(ReplyThread::Pool, ReplyThread::Runtime));

        let Some(runtime) = runtime else {
            if thread::panicking() {
                let unwinding = Arc::clone(&lock(&self.state).unwinding);
                let _ = UNWINDING_FOR.try_with(|actors| actors.borrow_mut().push(unwinding));
            }
            return;
        };
        if runtime.runtime_flavor() != RuntimeFlavor::CurrentThread {
            return;
        }

        lock(&self.state).spawned.get_or_insert(sent);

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
    sent: Tick,
}

impl Wake for ReplyWaker {
    fn wake(self: Arc<Self>) {
        if thread::current().id() != self.caller_thread {
            self.probe.spawn_here(self.sent);
        }
        self.caller.wake_by_ref();
    }
}
