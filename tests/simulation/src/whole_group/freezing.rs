//! Process pauses, as by SIGSTOP or a suspended virtual machine, and the rule for the time after one.
//!
//! All members share one thread, so they pause together: the clock jumps, and then every timer is due at once, while
//! mailboxes and queues still hold what they held. ZooKeeper hears nothing from the pause's start until a little after
//! its end. If the pause outlasted the lease, no member may deliver a record or send a commit in that time.
//! A group coordinator hears nothing for the same time, but members may send it commits, because it checks them.

use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kafka_troupe_actors::testkit::{MemoryBrokers, MemoryZooKeeper};
use kafka_troupe_proto::kafka::frame::ApiKey;
use tokio::time::{Instant, advance, sleep};

use super::history::History;
use super::plan::Plan;
use super::world::World;

/// The least time between pauses, which lets the deadlines of `progress` run out in between.
const APART: Duration = Duration::from_secs(30);
/// Enough turns of the scheduler to finish the work of the current instant.
const SETTLING_TURNS: usize = 64;

/// The last pause.
pub struct Freezes {
    zookeeper: MemoryZooKeeper,
    history: History,
    last: Mutex<Option<Freeze>>,
}

struct Freeze {
    /// When ZooKeeper hears the members again.
    until: Instant,
    /// The sessions whose leases the pause has outlasted, until then.
    fenced: Option<Vec<i64>>,
}

impl Freezes {
    /// Starts to check commits to Kafka. ZooKeeper itself refuses those of an expired session.
    pub fn watch(
        zookeeper: &MemoryZooKeeper,
        brokers: &MemoryBrokers,
        history: &History,
        plan: &Plan,
    ) -> Arc<Self> {
        let freezes =
            Arc::new(Self { zookeeper: zookeeper.clone(), history: history.clone(), last: Mutex::default() });
        let (watching, is_unfenced) = (Arc::clone(&freezes), plan.by_brokers.is_none());
        brokers.set_watch(Arc::new(move |request| {
            if is_unfenced && request.api == ApiKey::OffsetCommit.code() {
                watching.check(format_args!("a commit was sent to Kafka"));
            }
        }));
        freezes
    }

    fn last(&self) -> MutexGuard<'_, Option<Freeze>> {
        self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether a pause is under way, or ended less than `time` ago.
    pub fn is_within(&self, time: Duration) -> bool {
        self.last().as_ref().is_some_and(|last| Instant::now() < last.until + time)
    }

    /// The time until just after the servers hear the members again, if a pause is under way.
    pub fn unheard_for(&self) -> Option<Duration> {
        Some(self.last().as_ref()?.until.checked_duration_since(Instant::now())? + Duration::from_millis(1))
    }

    /// Reports `action` as a violation if no session can hold a lease now.
    pub fn check(&self, action: std::fmt::Arguments<'_>) {
        let Some(fenced) = self.last().as_ref().and_then(|last| last.fenced.clone()) else { return };
        if self.zookeeper.sessions().iter().all(|session| fenced.contains(session)) {
            self.history.violated(format!("beyond the lease: {action} after a process pause"));
        }
    }
}

/// Pauses the members for less than the lease, for longer, or for longer than the session timeout.
pub fn freeze(world: &Rc<World>) {
    if world.freezes.is_within(APART) {
        return;
    }
    let (world, timeout) = (Rc::clone(world), world.plan.session_timeout);
    let (time, unheard) = (world.chance.millis(timeout / 3, timeout * 3 / 2), world.chance.millis(50, 1_000));
    let until = Instant::now() + time + unheard;
    *world.freezes.last() = Some(Freeze { until, fenced: None });
    actix::spawn(async move {
        // no lease can stop a record that has passed its check and is on its way to the handler
        for _ in 0..SETTLING_TURNS {
            tokio::task::yield_now().await;
        }
        world.log(format_args!("all processes pause for {time:?}"));
        let sessions = world.zookeeper.sessions();
        sessions.iter().for_each(|id| world.zookeeper.cut_off(*id));
        // lets the sessions' expiry timers start before the clock jumps
        tokio::task::yield_now().await;
        let outlasts = time > Duration::from_millis(timeout) * 2 / 3;
        let what = if outlasts { "process pauses beyond the lease" } else { "short process pauses" };
        world.history.count(what);
        *world.freezes.last() = Some(Freeze { until, fenced: outlasts.then(|| sessions.clone()) });
        advance(time).await;
        sleep(unheard).await;
        *world.freezes.last() = Some(Freeze { until, fenced: None });
        sessions.iter().for_each(|id| world.zookeeper.catch_up(*id));
    });
}
