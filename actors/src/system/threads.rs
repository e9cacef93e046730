//! Starts and stops the threads of a member or a producer.
//!
//! A socket works only while the runtime that has opened it runs, and a handler may put a connection into a
//! pool that the whole application uses. So the runtime of a handler's thread never ends. It belongs to a
//! *keeper*: a thread that sleeps while a handler's thread runs the runtime, and otherwise runs it itself.
//! The next member reuses the runtime, so a process has only as many keepers as it has had handlers at once.
//!
//! Each handler still gets a new thread, because actix keeps an arbiter's services in thread-local storage.

use std::cell::Cell;
use std::io;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, SyncSender, channel, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread::{Builder, JoinHandle};
use std::time::{Duration, Instant};

use actix::{Arbiter, ArbiterHandle, System};
use tokio::runtime::Runtime;
use tokio::sync::oneshot;

use super::stream_runtime::StreamRuntime;
use crate::base::platform;
use crate::base::sync::lock;

// The names of threads.
pub(super) const CONTROL: &str = "troupe-control";
pub(super) const FETCHING: &str = "troupe-fetch";
/// Runs the `System` of an application that has none.
pub(super) const HOST: &str = "troupe-system";
const KEEPER: &str = "troupe-keeper";
pub(super) const PRODUCER: &str = "troupe-producer";
pub(super) const STREAM: &std::ffi::CStr = c"troupe-stream";

/// How often a join looks whether its deadline has moved.
const DEADLINE_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How long a start waits for an idle keeper. A task that an earlier handler has spawned may block it.
const KEEPER_WAIT: Duration = Duration::from_millis(500);

/// The keepers whose runtimes have no handler. Each takes one request.
static IDLE_KEEPERS: Mutex<Vec<oneshot::Sender<ArbiterRequest>>> = Mutex::new(Vec::new());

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
    Handler(ArbiterHandle),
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
    /// The arbiter uses the `shared` runtime if there is one, and otherwise that of a keeper.
    pub(super) fn of_handler(
        name: String,
        application: System,
        shared: Option<&StreamRuntime>,
    ) -> io::Result<Self> {
        let HandlerThread { arbiter, alive } = match shared {
            Some(shared) => HandlerThread::on_shared_runtime(shared)?,
            None => HandlerThread::on_kept_runtime()?,
        };

        arbiter.spawn_fn(|| System::set_current(application));
        Ok(Self { name, kind: ThreadKind::Handler(arbiter), alive })
    }

    pub(super) fn arbiter(&self) -> ArbiterHandle {
        match &self.kind {
            ThreadKind::Own(system, _) => system.arbiter().clone(),
            ThreadKind::Handler(arbiter) => arbiter.clone(),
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
    /// Signals the end of a handler's thread that uses a [`StreamRuntime`].
    static DROPPED_AT_EXIT: Cell<Option<Sender<()>>> = const { Cell::new(None) };
    static IS_OF_HANDLER: Cell<bool> = const { Cell::new(false) };
}

/// The arbiter of the calling thread, if that is a handler's. Its tasks end with the member, unlike those of
/// its runtime.
pub(super) fn current_handler_arbiter() -> Option<ArbiterHandle> {
    Arbiter::try_current().filter(|_| IS_OF_HANDLER.get())
}

/// Asks a keeper for an arbiter on its runtime. The channel has no buffer, so that the keeper notices if the
/// member has stopped waiting.
type ArbiterRequest = SyncSender<io::Result<HandlerThread>>;

struct HandlerThread {
    arbiter: ArbiterHandle,
    /// Disconnects when the thread has ended, and so after every `Actor::stopped`.
    alive: Receiver<()>,
}

impl HandlerThread {
    fn on_shared_runtime(shared: &StreamRuntime) -> io::Result<Self> {
        let (alive_sender, alive) = channel();
        let at_start = move || DROPPED_AT_EXIT.set(Some(alive_sender));

        let arbiter = handler_arbiter(shared.started()?, at_start)?;
        Ok(Self { arbiter: arbiter.handle(), alive })
    }

    /// Uses the runtime of an idle keeper, or else of a new one.
    fn on_kept_runtime() -> io::Result<Self> {
        while let Some(keeper) = take_idle_keeper() {
            let (request, reply) = sync_channel(0);
            if keeper.send(request).is_ok()
                && let Ok(started) = reply.recv_timeout(KEEPER_WAIT)
            {
                return started;
            }
        }

        let (request, reply) = sync_channel(0);
        Builder::new().name(KEEPER.to_owned()).spawn(move || keep_runtime(request))?;
        reply.recv().unwrap_or_else(|_| Err(io::Error::other("the thread exited during startup")))
    }
}

fn take_idle_keeper() -> Option<oneshot::Sender<ArbiterRequest>> {
    lock(&IDLE_KEEPERS).pop()
}

/// The life of a keeper. Nothing joins its thread, so it does not delay the end of the process.
fn keep_runtime(mut request: ArbiterRequest) {
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => Arc::new(runtime),
        Err(error) => return drop(request.send(Err(error))),
    };

    loop {
        let (alive_sender, alive) = channel();
        lend_runtime(&runtime, &request, alive);

        // In this order, so that a member that starts right after a shutdown finds this keeper.
        let (idle, next_request) = oneshot::channel();
        lock(&IDLE_KEEPERS).push(idle);
        drop(alive_sender);

        request = runtime.block_on(next_request).expect("whoever takes an idle keeper sends it a request");
    }
}

/// Starts the requested arbiter, and waits until its thread has ended.
fn lend_runtime(runtime: &Arc<Runtime>, request: &ArbiterRequest, alive: Receiver<()>) {
    let at_start = || {};
    let arbiter = match handler_arbiter(Arc::clone(runtime), at_start) {
        Ok(arbiter) => arbiter,
        Err(error) => return drop(request.send(Err(error))),
    };

    let is_taken = request.send(Ok(HandlerThread { arbiter: arbiter.handle(), alive })).is_ok();
    if !is_taken {
        arbiter.stop();
    }

    // the thread's actors report any panic
    let _ = arbiter.join();
}

/// Starts the thread of a handler, which first calls `at_start`.
fn handler_arbiter(runtime: Arc<Runtime>, at_start: impl FnOnce() + Send + 'static) -> io::Result<Arbiter> {
    detached_arbiter(move || {
        platform::name_thread(STREAM);
        IS_OF_HANDLER.set(true);
        at_start();

        enter_until_thread_ends(&runtime);
        Ok(runtime)
    })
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
