//! What the members, the handles and the supervisor of one supervised actor know of its life.
//!
//! ```text
//! running ── stop ──▶ its members drain ── the last has ended ──▶ closing ── `stopped` has run ──▶ ended
//! ```

use std::fmt;
use std::panic::RefUnwindSafe;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kafka_troupe_proto::health::{Fault, FaultKind};
use slab::Slab;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use super::SharedParts;
use super::restarts::{End, Outage, Restarts};
use crate::base::clock;
use crate::base::sync::lock;

/// How long a closing actor may take for its waiting messages, before it is terminated.
const CLOSING_LIMIT: Duration = Duration::from_secs(10);
/// The time for `Actor::stopped`, and for the threads to end.
const END_MARGIN: Duration = Duration::from_secs(2);

/// The life of one supervised actor, over all its instances.
pub(crate) struct Supervision {
    /// The name of the actor's type.
    pub(crate) name: &'static str,
    pub(crate) shared: Arc<SharedParts>,
    state: Mutex<State>,
    changed: Notify,
}

/// No code of the application runs under its lock.
impl RefUnwindSafe for Supervision {}

struct State {
    restarts: Restarts,
    members: Slab<Member>,
    is_stopped: bool,
    /// When the actor began to close.
    closing_since: Option<Instant>,
    has_ended: bool,
}

/// A running member that delivers records to the actor.
struct Member {
    shut_down: Box<dyn Fn() + Send>,
    shutdown_timeout: Duration,
}

/// Keeps a stopped actor running until this is dropped, so that a member can finish its records.
pub(crate) struct ServedMember {
    supervision: Arc<Supervision>,
    key: usize,
}

impl Drop for ServedMember {
    fn drop(&mut self) {
        self.supervision.update(|state| drop(state.members.remove(self.key)));
    }
}

impl Supervision {
    pub(crate) fn new(name: &'static str) -> Arc<Self> {
        let state = State {
            restarts: Restarts::new(),
            members: Slab::new(),
            is_stopped: false,
            closing_since: None,
            has_ended: false,
        };
        let shared = Arc::<SharedParts>::default();
        shared.meter.count_own_messages();

        Arc::new(Self { name, shared, state: Mutex::new(state), changed: Notify::new() })
    }

    fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = lock(&self.state);
        let result = change(&mut state);
        if state.is_stopped && state.members.is_empty() {
            state.closing_since.get_or_insert_with(Instant::now);
        }

        drop(state);
        self.changed.notify_waiters();
        result
    }

    async fn until<T>(&self, find: impl Fn(&State) -> Option<T>) -> T {
        loop {
            let changed = self.changed.notified();
            if let Some(found) = find(&lock(&self.state)) {
                return found;
            }
            changed.await;
        }
    }

    /// Adds a member. When the actor is stopped, `shut_down` asks it to leave within its `shutdown_timeout`.
    pub(crate) fn serve(
        self: &Arc<Self>,
        shutdown_timeout: Duration,
        shut_down: Box<dyn Fn() + Send>,
    ) -> ServedMember {
        let key = self.update(|state| {
            if state.is_stopped {
                shut_down();
            }
            state.members.insert(Member { shut_down, shutdown_timeout })
        });

        ServedMember { supervision: Arc::clone(self), key }
    }

    /// Shuts the actor's members down, after which it closes. Returns how long all that may take.
    pub(crate) fn stop(&self) -> Duration {
        self.update(|state| {
            state.is_stopped = true;

            let mut longest_shutdown = Duration::ZERO;
            for (_, member) in &state.members {
                (member.shut_down)();
                longest_shutdown = longest_shutdown.max(member.shutdown_timeout);
            }
            longest_shutdown + CLOSING_LIMIT + END_MARGIN
        })
    }

    pub(crate) fn is_stopped(&self) -> bool {
        let state = lock(&self.state);
        state.is_stopped || state.has_ended
    }

    /// Waits until the actor is stopped and its members have ended. Returns since when that is so.
    pub(crate) async fn closing(&self) -> Instant {
        self.until(|state| state.closing_since).await
    }

    /// Waits until the closing has used up its time.
    pub(crate) async fn closing_overdue(&self) {
        sleep_until(self.closing().await + CLOSING_LIMIT).await;
    }

    /// Notes that no further instance will run.
    pub(crate) fn note_final_end(&self) {
        self.update(|state| state.has_ended = true);
    }

    pub(crate) fn has_ended(&self) -> bool {
        lock(&self.state).has_ended
    }

    pub(crate) async fn ended(&self) {
        self.until(|state| state.has_ended.then_some(())).await;
    }

    pub(crate) fn has_instance(&self) -> bool {
        lock(&self.state).restarts.has_instance()
    }

    pub(crate) fn note_factory_call(&self) {
        lock(&self.state).restarts.note_factory_call(Instant::now());
    }

    pub(crate) fn note_start(&self) {
        lock(&self.state).restarts.note_start(Instant::now());
    }

    /// Notes the end of an instance or the failure of the factory. Returns the delay of the next start.
    pub(crate) fn note_end(&self, end: End, why: &str) -> Duration {
        lock(&self.state).restarts.note_end(end, why.to_owned(), Instant::now())
    }

    /// Notes that the instances get work done, although they end.
    pub(crate) fn note_progress(&self) {
        lock(&self.state).restarts.note_progress();
    }

    /// Why the last instance has ended, if that was recently.
    pub(crate) fn recent_end(&self) -> Option<String> {
        lock(&self.state).restarts.recent_end(Instant::now()).map(str::to_owned)
    }

    /// The fault of each member that uses the actor, while that does not run. `stuck_after` is
    /// `troupe.handler.stuck.ms`.
    pub(crate) fn fault(&self, stuck_after: Duration) -> Option<Fault> {
        let name = self.name;
        let state = lock(&self.state);
        if state.has_ended {
            let sentence = format!("the actor {name} has ended with its thread; restart the process");
            return Some(Fault::of_member(FaultKind::ActorEnded, sentence));
        }

        let Outage { kind, lasted, predicate } = state.restarts.outage(stuck_after, Instant::now())?;
        let now = clock::now();
        let fault = Fault::of_member(kind, format!("the actor {name} {predicate}"));
        Some(fault.lasting(clock::millis(now - lasted), clock::millis(now)))
    }
}

impl fmt::Debug for Supervision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}
