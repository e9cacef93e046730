//! Starts and stops the threads of a member or a producer.

use std::cell::Cell;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::{Builder, JoinHandle};
use std::time::{Duration, Instant};

use actix::{Arbiter, ArbiterHandle, System};
use tokio::runtime::Runtime;

use super::stream_runtime::StreamRuntime;
use crate::base::platform;
use crate::base::tasks;

// The names of threads.
pub(super) const CONTROL: &str = "troupe-control";
pub(super) const FETCHING: &str = "troupe-fetch";
/// Runs the `System` of an application that has none.
pub(super) const HOST: &str = "troupe-system";
pub(super) const PRODUCER: &str = "troupe-producer";
pub(super) const STREAM: &std::ffi::CStr = c"troupe-stream";

/// How often a join looks whether its deadline has moved.
const DEADLINE_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A handle for stopping and joining a thread.
pub(super) struct Thread {
    /// How a failed [`join`](Self::join) describes the thread.
    name: String,
    kind: ThreadKind,
    /// Disconnects when all of the thread's actors have been dropped.
    alive: Receiver<()>,
}

enum ThreadKind {
    /// A `System` of our own.
    Own(System, JoinHandle<()>),
    /// The arbiter of a handler.
    Handler(Arbiter),
}

impl Thread {
    /// Spawns a thread with an actix `System` that is independent of the application's. `at_end` runs after
    /// the thread's actors have been dropped.
    pub(super) fn own(name: &str, at_end: impl FnOnce() + Send + 'static) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (system_sender, system_receiver) = channel();
        let (alive_sender, alive) = channel();

        let run = move || {
            enter_until_thread_ends(&runtime);
            run_system(runtime, &system_sender);
            at_end();
            drop(alive_sender);
        };
        let thread = Builder::new().name(name.to_owned()).spawn(run)?;

        let Ok(system) = system_receiver.recv() else {
            return Err(io::Error::other("the thread exited during startup"));
        };
        Ok(Self { name: name.to_owned(), kind: ThreadKind::Own(system, thread), alive })
    }

    /// An arbiter for code of the application, which `name` describes. Its `System::current()` is the
    /// application's, but `System::stop` does not end it: the member first lets its handlers finish, as in
    /// any shutdown.
    ///
    /// The arbiter uses the `shared` runtime if there is one, and otherwise creates its own.
    pub(super) fn of_handler(
        name: String,
        application: System,
        shared: Option<&StreamRuntime>,
    ) -> io::Result<Self> {
        let (alive_sender, alive) = channel();
        let shared = shared.map(StreamRuntime::started).transpose()?;

        let arbiter = detached_arbiter(move || {
            platform::name_thread(STREAM);
            let runtime = match shared {
                Some(runtime) => {
                    DROPPED_AT_EXIT.set(Some(alive_sender));
                    runtime
                }
                None => Arc::new(runtime_holding(alive_sender)?),
            };

            enter_until_thread_ends(&runtime);
            Ok(runtime)
        })?;

        arbiter.spawn_fn(|| System::set_current(application));
        Ok(Self { name, kind: ThreadKind::Handler(arbiter), alive })
    }

    pub(super) fn arbiter(&self) -> ArbiterHandle {
        match &self.kind {
            ThreadKind::Own(system, _) => system.arbiter().clone(),
            ThreadKind::Handler(arbiter) => arbiter.handle(),
        }
    }

    /// Asks the thread to stop after its current work.
    pub(super) fn stop(&self) {
        match &self.kind {
            ThreadKind::Own(system, _) => system.stop(),
            ThreadKind::Handler(arbiter) => {
                arbiter.stop();
            }
        }
    }

    /// Waits for the thread to end, or returns its name at the deadline, which may move meanwhile.
    pub(super) fn join(self, deadline: impl Fn() -> Instant) -> Result<(), String> {
        loop {
            let next_look = deadline().min(Instant::now() + DEADLINE_POLL_INTERVAL);
            if has_ended(&self.alive, next_look) {
                break;
            }
            if Instant::now() >= deadline() {
                return Err(self.name);
            }
        }

        // a handler's thread is not joined: it may still wait for the application's blocking tasks
        if let ThreadKind::Own(_, thread) = self.kind {
            // the thread's actors report any panic
            let _ = thread.join();
        }
        Ok(())
    }

    /// Returns the `System` that stops the thread, and the channel that signals its end.
    pub(super) fn into_parts(self) -> (Option<System>, Receiver<()>) {
        (self.system(), self.alive)
    }

    /// The `System` that the thread runs, unless it is a handler's.
    pub(super) fn system(&self) -> Option<System> {
        match &self.kind {
            ThreadKind::Own(system, _) => Some(system.clone()),
            ThreadKind::Handler(_) => None,
        }
    }
}

thread_local! {
    /// Signals the end of a handler's thread whose runtime continues.
    static DROPPED_AT_EXIT: Cell<Option<Sender<()>>> = const { Cell::new(None) };
}

/// Creates a runtime for one handler's thread, which drops `alive_sender` as it ends.
///
/// That happens after the arbiter's local tasks have been dropped, and so after every `Actor::stopped`. It
/// happens before the runtime waits for the application's blocking tasks, so those do not delay a join.
fn runtime_holding(alive_sender: Sender<()>) -> io::Result<Runtime> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;

    tasks::spawn_on(runtime.handle(), async move {
        let _alive_sender = alive_sender;
        std::future::pending::<()>().await;
    });

    Ok(runtime)
}

/// Makes `runtime` the current one until the calling thread ends.
///
/// actix drops an arbiter's actors and tasks after it has left the runtime. A destructor that spawns would
/// panic there, as that of a pooled connection does, and a second such panic would abort the process.
fn enter_until_thread_ends(runtime: &Runtime) {
    // the thread's own state holds the runtime's handle, so nothing leaks
    std::mem::forget(runtime.enter());
}

/// An arbiter that no `System` stops. An arbiter registers with the `System` of the thread that creates it,
/// so a short-lived thread with a `System` of its own creates this one.
fn detached_arbiter(
    runtime: impl FnOnce() -> io::Result<Arc<Runtime>> + Send + 'static,
) -> io::Result<Arbiter> {
    let create = move || {
        let own = tokio::runtime::Builder::new_current_thread().build()?;
        let _system = System::with_tokio_rt(|| own);
        Arbiter::try_with_tokio_rt(runtime)
    };

    let creator = Builder::new().spawn(create)?;
    match creator.join() {
        Ok(created) => created,
        Err(_) => Err(io::Error::other("creating an arbiter panicked")),
    }
}

/// Waits for the sender to be dropped; returns `false` at the deadline.
pub(super) fn has_ended(alive: &Receiver<()>, until: Instant) -> bool {
    let left = until.saturating_duration_since(Instant::now());
    !matches!(alive.recv_timeout(left), Err(RecvTimeoutError::Timeout))
}

/// Creates a `System` on `runtime`, sends it to the thread's creator, and runs it until it is stopped.
fn run_system(runtime: Runtime, system_sender: &Sender<System>) {
    let runtime = Arc::new(runtime);
    let shared = Arc::clone(&runtime);
    let runner = System::with_tokio_rt(move || shared);

    // cannot fail: `Thread::own` is waiting
    let _ = system_sender.send(System::current());

    // only the member stops this `System`, so the exit code carries no information
    let _ = runner.run();

    if let Some(runtime) = Arc::into_inner(runtime) {
        // do not wait for a slow DNS lookup
        runtime.shutdown_background();
    }
}
