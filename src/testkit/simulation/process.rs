//! The handle through which an application's calls leave its simulated process.

use std::cell::RefCell;
use std::fmt;
use std::future::pending;
use std::panic::resume_unwind;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, SystemTime};

use tokio::time::{sleep, sleep_until};

use super::chance::hash_of;
use super::effects::{Caller, EffectError, Effects, Response};
use super::outages::Obstacle;
use super::story::Call;
use super::trace::Trace;
use super::unsupported::StrayCall;

/// The time at which the testkit's clock starts, since the Unix epoch.
const CLOCK_START: Duration = Duration::from_secs(1);
/// How many blocking effects fail in a killed process before its code is unwound.
const MOST_ATTEMPTS_AFTER_KILL: u64 = 1_000;

/// One process of the application in a [`Simulation`](super::Simulation). Clones refer to the same process.
///
/// An *effect* is a call that leaves the process, such as a write to a database or a request to a service.
/// Let your fake make each such call through [`effect`](Self::effect), so that the simulation can aim its
/// faults at it:
///
/// ```
/// use std::sync::{Arc, Mutex};
/// use kafka_troupe::testkit::{EffectError, Process};
///
/// struct FakeLedger {
///     /// Shared by all processes of a story, like a real database.
///     bookings: Arc<Mutex<Vec<u64>>>,
///     process: Process,
/// }
///
/// impl FakeLedger {
///     async fn book(&self, cents: u64) -> Result<(), EffectError> {
///         let bookings = Arc::clone(&self.bookings);
///         self.process.effect("book", move || bookings.lock().unwrap().push(cents)).await
///     }
/// }
/// ```
#[derive(Clone, Debug)]
pub struct Process(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    caller: Caller,
    trace: Trace,
    seed: u64,
    numbers_drawn: AtomicU64,
    attempts_after_kill: AtomicU64,
    stray_call: Arc<StrayCall>,
}

thread_local! {
    /// Handlers must be `Send` and a run is not, so a process finds the effects of its run here.
    static EFFECTS: RefCell<Weak<Effects>> = const { RefCell::new(Weak::new()) };
}

impl Process {
    pub(super) fn new(caller: Caller, effects: &Rc<Effects>) -> Self {
        EFFECTS.set(Rc::downgrade(effects));

        let stage = effects.stage();
        let seed = hash_of(stage.seed, &caller.host.name);
        Self(Arc::new(Shared {
            caller,
            trace: stage.trace.clone(),
            seed,
            numbers_drawn: 0.into(),
            attempts_after_kill: 0.into(),
            stray_call: Arc::clone(&stage.stray_call),
        }))
    }

    /// The effects of the run, for the effect with this name.
    fn effects(&self, name: &str) -> Rc<Effects> {
        self.effects_for(format_args!("begins the effect {name:?}"))
    }

    /// The effects of the run. On another thread than the story's, this fails the story and unwinds.
    fn effects_for(&self, action: fmt::Arguments<'_>) -> Rc<Effects> {
        EFFECTS.with_borrow(Weak::upgrade).unwrap_or_else(|| {
            let explanation = self.0.stray_call.note(&format!("{} {action}", self.name()));

            // Unlike `panic!`, this prints nothing. The story's failure is then the only message.
            resume_unwind(Box::new(explanation))
        })
    }

    pub(super) fn caller(&self) -> &Caller {
        &self.0.caller
    }

    /// Returns the name of the process in the story, such as `member-2`. No other process of the story has
    /// that name.
    pub fn name(&self) -> &str {
        &self.0.caller.host.name
    }

    /// Makes a call that leaves the process. `apply` runs in one step, like a statement or a whole
    /// transaction.
    ///
    /// The call and its response each take a few milliseconds. A story may kill the process before or after
    /// `apply`, run `apply` much later, or let all such calls fail or hang for minutes. In a killed process
    /// the call is not made, and this future never completes.
    ///
    /// `name` appears in the story. Give each kind of call its own, because faults are spread evenly over the
    /// names.
    ///
    /// # Errors
    /// Fails if the story says so. `apply` may or may not have run then.
    ///
    /// # Panics
    /// Panics and fails the story on any thread other than the story's, as in `spawn_blocking`.
    pub async fn effect<T: 'static>(
        &self,
        name: &str,
        apply: impl FnOnce() -> T + 'static,
    ) -> Result<T, EffectError> {
        self.cross_network(name).await;

        let response = loop {
            let obstacle = self.effects(name).obstacle(self.caller(), name, Call::Effect);
            match obstacle {
                None => break self.effects(name).perform(self.caller(), name, Call::Effect, apply),
                Some(Obstacle::Fails) => break Response::Error,
                Some(Obstacle::HangsUntil(end)) => sleep_until(end).await,
            }
            self.cross_network(name).await;
        };

        let result = match response {
            Response::Value(value) => Ok(value),
            Response::Error => Err(EffectError::new(name)),
            Response::Later(response) => response.await.map_err(|_| EffectError::new(name)),
            Response::Never => pending().await,
        };

        self.cross_network(name).await;
        result
    }

    /// Like [`effect`](Self::effect), for a handler that does not await. The call takes no simulated time.
    ///
    /// Code that does not await cannot be interrupted. So after a kill it continues to its end, while all its
    /// effects fail without being applied, and nothing that it does reaches the brokers. After 1,000 such
    /// effects it is unwound, so that a loop of retries ends too.
    ///
    /// No commit can overtake this call, and it never hangs. So prefer `effect` in a spawned task or in
    /// another actor. An outage ends early if the caller tries one effect more than ten times without
    /// awaiting.
    ///
    /// # Errors
    /// Fails if the story says so, or if the process has been killed. `apply` may or may not have run then.
    ///
    /// # Panics
    /// Panics and fails the story on any thread other than the story's, as in `spawn_blocking`.
    pub fn blocking_effect<T: 'static>(
        &self,
        name: &str,
        apply: impl FnOnce() -> T + 'static,
    ) -> Result<T, EffectError> {
        if self.is_killed() {
            self.end_endless_retries();
            return Err(EffectError::new(name));
        }

        let effects = self.effects(name);
        if effects.obstacle(self.caller(), name, Call::BlockingEffect).is_some() {
            return Err(EffectError::new(name));
        }

        match effects.perform(self.caller(), name, Call::BlockingEffect, apply) {
            Response::Value(value) => Ok(value),
            Response::Error | Response::Later(_) | Response::Never => Err(EffectError::new(name)),
        }
    }

    /// Unwinds the code of a killed process that keeps repeating its effects, because none of them can
    /// succeed.
    fn end_endless_retries(&self) {
        let attempts = self.0.attempts_after_kill.fetch_add(1, Relaxed);

        if attempts >= MOST_ATTEMPTS_AFTER_KILL && !std::thread::panicking() {
            resume_unwind(Box::new("the process has been killed"));
        }
    }

    /// Like [`effect`](Self::effect), for a call to a real server such as a database.
    ///
    /// `call` runs on a second runtime, which has sockets and a real clock, while the whole story waits. It
    /// must therefore be a whole transaction: a lock that it keeps would block the next call forever. Create
    /// its connection pool with [`Run::outside`](super::Run::outside).
    ///
    /// # Errors
    /// Fails if the story says so. `call` may or may not have run then.
    ///
    /// # Panics
    /// Panics if `call` panics, or exceeds the [real time limit](super::Simulation::real_time_limit).
    pub async fn outside<T: Send + 'static>(
        &self,
        name: &str,
        call: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, EffectError> {
        let process = self.clone();
        let apply = move || process.effects_for(format_args!("makes a call")).outside().block_on(call);
        self.effect(name, apply).await
    }

    /// Returns the simulated time. Use it instead of `SystemTime::now`, which differs between the runs of a
    /// story.
    pub fn now(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + CLOCK_START + self.0.trace.elapsed()
    }

    /// Returns a random number. Each process has its own sequence, which is the same in each run of a story.
    pub fn random(&self) -> u64 {
        let drawn = self.0.numbers_drawn.fetch_add(1, Relaxed);
        hash_of(self.0.seed.wrapping_add(drawn), "random")
    }

    /// Kills the process, as a record does that exhausts its memory. Another process replaces it.
    ///
    /// The calling code continues until it awaits, but nothing that it does leaves the process.
    ///
    /// # Panics
    /// Panics on any thread other than the story's.
    pub fn kill(&self) {
        let effects = self.effects_for(format_args!("calls Process::kill"));
        effects.kill(self.caller(), format!("{} is killed.", self.name()));
    }

    /// Whether the process has been killed, or has ended.
    #[doc(hidden)]
    pub fn is_killed(&self) -> bool {
        self.caller().tasks.is_killed()
    }

    /// The name under which the brokers know the process, which is its member's consumer id.
    #[doc(hidden)]
    pub fn name_at_brokers(&self) -> &str {
        &self.caller().host.at_brokers
    }

    /// Waits for a call or its response to arrive, which never happens in a killed process.
    async fn cross_network(&self, name: &str) {
        if !self.is_killed() {
            let latency = self.effects(name).latency(name);
            sleep(latency).await;
        }

        if self.is_killed() {
            pending::<()>().await;
        }
    }
}
