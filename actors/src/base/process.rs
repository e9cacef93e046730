//! A process in memory: tasks that share a test's thread, and that a kill ends together (feature `testkit`).
//!
//! Each process has its own `LocalSet`, so whatever its tasks start with `actix::spawn` or `Actor::start`
//! belongs to it too. A task of `tokio::spawn` belongs to the runtime, and outlasts a kill.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::future::{pending, poll_fn};
use std::pin::pin;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::task::Poll;

use futures_util::future::LocalBoxFuture;
use tokio::sync::Notify;
use tokio::task::LocalSet;

/// The tasks of one simulated process. Clones refer to the same process.
#[doc(hidden)]
#[derive(Clone)]
pub struct MemoryProcess(Arc<Shared>);

struct Shared {
    /// The key in [`TASKS`].
    id: u64,
    name: Arc<str>,
    is_killed: AtomicBool,
    killed: Notify,
}

thread_local! {
    /// The process whose code is running.
    static CURRENT: RefCell<Option<MemoryProcess>> = const { RefCell::new(None) };
    /// The tasks of each process that has any. They are not `Send`, so a process cannot hold them itself.
    static TASKS: RefCell<BTreeMap<u64, Weak<LocalSet>>> = const { RefCell::new(BTreeMap::new()) };
}

impl MemoryProcess {
    /// Creates a process without tasks. `name` identifies its connections to the brokers in memory.
    pub fn new(name: &str) -> Self {
        static LAST_ID: AtomicU64 = AtomicU64::new(0);

        let id = LAST_ID.fetch_add(1, SeqCst);
        Self(Arc::new(Shared { id, name: name.into(), is_killed: false.into(), killed: Notify::new() }))
    }

    /// Returns the process whose code is running, or `None` in the test's own code.
    pub fn current() -> Option<Self> {
        // A destructor may ask while the thread ends.
        CURRENT.try_with(|current| current.borrow().clone()).ok().flatten()
    }

    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// Runs `work` as code of this process, so that the internal actors that it starts belong to the process.
    pub(crate) fn enter<T>(&self, work: impl FnOnce() -> T) -> T {
        let _previous = Restore(CURRENT.replace(Some(self.clone())));
        work()
    }

    /// Runs `task` in this process. A killed process drops it.
    pub fn spawn(&self, task: LocalBoxFuture<'static, ()>) {
        if self.is_killed() {
            return;
        }

        let tasks = self.tasks().unwrap_or_else(|| self.start());
        tasks.spawn_local(task);
    }

    /// Kills the process. Its tasks are dropped before the clock advances.
    pub fn kill(&self) {
        self.0.is_killed.store(true, SeqCst);
        self.0.killed.notify_waiters();
    }

    pub fn is_killed(&self) -> bool {
        self.0.is_killed.load(SeqCst)
    }

    /// Waits for the kill.
    pub async fn killed(&self) {
        let notified = self.0.killed.notified();
        if !self.is_killed() {
            notified.await;
        }
    }

    /// Waits until a kill has dropped the tasks.
    pub async fn ended(&self) {
        self.killed().await;

        while self.tasks().is_some() {
            tokio::task::yield_now().await;
        }
    }

    fn tasks(&self) -> Option<Rc<LocalSet>> {
        TASKS.with_borrow(|all| all.get(&self.0.id)?.upgrade())
    }

    fn start(&self) -> Rc<LocalSet> {
        let tasks = Rc::new(LocalSet::new());
        TASKS.with_borrow_mut(|all| {
            all.retain(|_, tasks| tasks.strong_count() > 0);
            all.insert(self.0.id, Rc::downgrade(&tasks));
        });

        actix::spawn(self.clone().run(Rc::clone(&tasks)));
        tasks
    }

    /// Polls the tasks until the kill, and then drops them.
    async fn run(self, tasks: Rc<LocalSet>) {
        {
            let mut killed = pin!(self.killed());
            let mut running = pin!(tasks.run_until(pending::<()>()));

            poll_fn(|task| match killed.as_mut().poll(task) {
                Poll::Ready(()) => Poll::Ready(()),
                Poll::Pending => self.enter(|| running.as_mut().poll(task)),
            })
            .await;
        }

        // What a destructor starts must also belong to the killed process.
        self.enter(|| drop(tasks));
    }
}

impl fmt::Debug for MemoryProcess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("MemoryProcess").field(&self.name()).finish()
    }
}

/// Makes a process the current one again when it is dropped.
struct Restore(Option<MemoryProcess>);

impl Drop for Restore {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}
