//! One run, from its seed to its verdict.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt;
use std::rc::Rc;
use std::sync::{Arc, Once};
use std::time::Duration;

use futures_util::future::join;
use kafka_troupe_actors::testkit::clock::on_paused_clock;
use tokio::time::{Instant, sleep};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::{Identity, SubscriberExt as _};
use tracing_subscriber::{Layer, Registry};

use crate::combinations::{COMBINATION_SEEDS, Choice, Reports, Scene};
use crate::history::Counts;
use crate::service::Kind;
use crate::sharing::{self, SHARE_SEEDS};
use crate::skips::Warnings;
use crate::storage;
use crate::storing::{self, STORE_SEEDS};
use crate::trace::Trace;
use crate::world::{State, World};
use crate::{changes, faults, handling, load, progress, stateful, verdict, worker};

/// The time allowed for recovery after the last fault. It covers a session timeout, an actor's restart backoff (5 s), a
/// handler's retry backoff (10 s) and a few rebalances.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(180);
/// The time allowed for finishing the offset migration, which restarts each member four times.
const MIGRATION_TIMEOUT: Duration = Duration::from_secs(600);
const POLL: Duration = Duration::from_millis(500);

/// The result of a run.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Report {
    /// The seed of the run.
    pub seed: u64,
    /// The first violation, if any.
    pub wrong: Option<String>,
    /// How often each kind of event occurred.
    pub counts: Counts,
    /// The choices that have taken effect, for a seed that combines features.
    pub met: BTreeSet<Choice>,
    /// The simulated duration.
    pub lasted: Duration,
    /// A hash of all events, equal for identical runs.
    pub fingerprint: u64,
    /// The event log. Only [`replay`] fills it.
    pub trace: Vec<String>,
}

/// Runs a seed.
pub fn run(seed: u64) -> Report {
    in_a_thread(seed, false)
}

/// Runs a seed and keeps the event log, including the members' own logs.
pub fn replay(seed: u64) -> Report {
    in_a_thread(seed, true)
}

/// Gives the run its own thread, so that no thread-local state outlives it.
fn in_a_thread(seed: u64, traced: bool) -> Report {
    let thread = std::thread::Builder::new().name(format!("seed {seed}"));
    let running = thread.spawn(move || from_seed_to_verdict(seed, traced));
    match running.map(std::thread::JoinHandle::join) {
        Ok(Ok(report)) => report,
        _ => Report { seed, wrong: Some("the simulation itself panicked".to_owned()), ..Report::default() },
    }
}

thread_local! {
    /// The unexpected panics of this thread's run.
    static PANICS: RefCell<Option<Vec<String>>> = const { RefCell::new(None) };
}

/// Records the panics of a run instead of printing them.
fn note_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let usual = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            let noted = PANICS.with_borrow_mut(|panics| {
                let Some(panics) = panics else { return false };
                let what = panic.to_string();
                if !what.contains("was told to panic") && !what.contains(worker::INJECTED_PANIC) {
                    panics.push(what);
                }
                true
            });
            if !noted {
                usual(panic);
            }
        }));
    });
    PANICS.set(Some(Vec::new()));
}

fn from_seed_to_verdict(seed: u64, traced: bool) -> Report {
    note_panics();
    on_paused_clock(async move {
        let trace = Trace::new(traced);
        let began = Instant::now();
        let lines = traced.then(|| trace.clone());
        let (wrong, violation, counts, met) = if seed >= STORE_SEEDS {
            let scene = storing::Scene::new(seed, trace.clone());
            let _log = read_logs(Identity::new(), LevelFilter::WARN, lines);
            let wrong = storing::run(&scene).await.err();
            let journal = scene.journal();
            (wrong, journal.violation.clone(), journal.counts.clone(), BTreeSet::new())
        } else if seed >= SHARE_SEEDS {
            let scene = sharing::Scene::new(seed, trace.clone());
            let _log = read_logs(Identity::new(), LevelFilter::WARN, lines);
            (scene.run().await.err(), None, scene.journal().counts.clone(), BTreeSet::new())
        } else if seed >= COMBINATION_SEEDS {
            let scene = Scene::new(seed, trace.clone());
            let _log = read_logs(Reports(Arc::clone(&scene)), LevelFilter::INFO, lines);
            let (wrong, journal) = (scene.run().await.err(), scene.journal());
            (wrong, journal.violation.clone(), [("calls", journal.attempts)].into(), journal.met.clone())
        } else {
            let world = World::new(seed, trace.clone());
            let _log = read_logs(Warnings::new(&world), LevelFilter::WARN, lines);
            (
                whole_run(&world).await.err(),
                world.history.violation(),
                world.history.counts(),
                BTreeSet::new(),
            )
        };
        let panics = PANICS.take().unwrap_or_default();
        let panicked = panics.first().map(|what| format!("an actor panicked: {what}"));
        Report {
            seed,
            wrong: violation.or(panicked).or(wrong),
            counts,
            met,
            lasted: began.elapsed(),
            fingerprint: trace.fingerprint(),
            trace: trace.lines(),
        }
    })
}

/// Passes the members' log from `level` on to the checks, and from `INFO` on to `trace`.
fn read_logs(
    checks: impl Layer<Registry> + Send + Sync,
    level: LevelFilter,
    trace: Option<Trace>,
) -> tracing::subscriber::DefaultGuard {
    let level = if trace.is_some() { LevelFilter::INFO } else { level };
    let lines = trace.map(|trace| {
        let lines = tracing_subscriber::fmt::layer().with_ansi(false).with_target(false);
        lines.with_timer(trace.clone()).with_writer(move || trace.clone())
    });
    // the checks need every abort, and a repeated one is logged at `debug`
    let transactor = "kafka_troupe_actors::actors::offset_committer::transactor::offsets";
    let levels = Targets::new().with_default(level).with_target(transactor, LevelFilter::DEBUG);
    tracing::subscriber::set_default(tracing_subscriber::registry().with(checks).with(lines).with(levels))
}

/// Injects faults, waits for recovery and shuts all members down. Returns the first failure.
async fn whole_run(world: &Rc<World>) -> Result<(), String> {
    if world.plan.per_record.is_some() {
        world.partitions().iter().for_each(|partition| load::add_backlog(world, partition));
        actix::spawn(progress::watch(Rc::clone(world)));
    }
    for _ in 0..world.plan.members {
        world.join(false);
    }
    actix::spawn(storage::migrate(Rc::clone(world)));
    actix::spawn(handling::resume(Rc::clone(world)));
    if world.plan.service.as_ref().is_some_and(|it| matches!(it.kind, Kind::Partitions { .. })) {
        actix::spawn(stateful::ask(Rc::clone(world)));
    }
    if world.plan.changes {
        join(trouble(world), changes::combine(world)).await;
    } else {
        trouble(world).await;
    }
    // healing would let ZooKeeper hear the members before their pause is over
    while world.freezes.is_within(POLL) {
        sleep(POLL).await;
    }
    faults::heal(world);
    if !someone_takes_all(world) {
        world.join(true);
    }
    if !world.plan.auto_commit {
        commit_by_hand(world);
    }
    until_empty(world, "the offset migration is incomplete", MIGRATION_TIMEOUT, not_migrated).await?;
    until_empty(world, "the group has not recovered", RECOVERY_TIMEOUT, verdict::missing).await?;
    let again = world.history.counted("redelivered");
    // by key, a revocation discards records that wait for their key, so later finished ones are redelivered
    let in_order = !world.plan.in_flight.is_by_key();
    let times_out = world.plan.by_brokers.is_some_and(|it| it.can_time_out_rebalances(&world.plan));
    if world.plan.calm && !times_out && world.plan.auto_commit && in_order && again > 0 {
        return Err(format!("{again} records were handled again although nothing had failed"));
    }
    count_rebalances(world).await;
    for member in world.running() {
        world.leave(&member);
    }
    until_empty(world, "the shutdown is incomplete", RECOVERY_TIMEOUT, |world| {
        let there = world.members(&[State::Running, State::Leaving]);
        let mut left = verdict::left_behind(world);
        left.extend(there.iter().map(|member| format!("{} is still there", member.name)));
        left
    })
    .await
}

/// Whether one member subscribes to all planned topics. Only a partition's owner migrates its offset, so a run with a
/// migration needs the topics created later too.
fn someone_takes_all(world: &World) -> bool {
    let all: Vec<_> = match world.plan.storages.len() {
        1 => world.plan.topics.iter().map(|(topic, _)| Arc::from(topic.as_str())).collect(),
        _ => world.topics().into_keys().collect(),
    };
    let there = world.members(&[State::Starting, State::Running]);
    there.iter().any(|member| all.iter().all(|topic| member.takes(topic)))
}

/// Describes the current step of an unfinished migration.
fn not_migrated(world: &World) -> Vec<String> {
    match world.migrated.get() {
        true => Vec::new(),
        false => vec![format!("members start with {:?}", world.storage.get())],
    }
}

/// Commits periodically, as an application without automatic commits would.
fn commit_by_hand(world: &Rc<World>) {
    let world = Rc::clone(world);
    actix::spawn(async move {
        loop {
            for member in world.running() {
                if let Some(handle) = world.handle(&member) {
                    // the next round retries a failed commit
                    let _ = handle.commit().await;
                }
            }
            sleep(POLL).await;
        }
    });
}

/// Adds the rebalance metrics of the remaining members to the counts.
async fn count_rebalances(world: &World) {
    for member in world.running() {
        let Some(handle) = world.handle(&member) else { continue };
        let Ok(snapshot) = handle.metrics().await else { continue };
        let Some(rebalances) = snapshot.rebalances else { continue };
        world.history.add("rebalances", rebalances.count);
        for rebalance in rebalances.last {
            world.history.add("kept", rebalance.kept.into());
            world.history.add("moved between threads", rebalance.moved.into());
            world.history.add("waits for another", rebalance.waited_for.len() as u64);
        }
        let restarts = snapshot.actors.iter().map(|actor| actor.restarts).sum();
        world.history.add("restarts", restarts);
        world.history.add("handler restarts", snapshot.streams.iter().map(|it| it.handler_restarts).sum());
    }
}

/// Injects faults while records are produced.
async fn trouble(world: &Rc<World>) {
    let end = Instant::now() + world.plan.troubled;
    let producing = Rc::clone(world);
    actix::spawn(async move {
        while Instant::now() < end {
            if let Some(partition) = producing.chance.one_of(&producing.partitions()) {
                load::produce_to(&producing, &partition, producing.chance.draw(|rng| rng.usize(1..=5)));
            }
            sleep(producing.chance.millis(10, 400)).await;
        }
    });
    while Instant::now() < end && world.history.violation().is_none() {
        sleep(world.chance.millis(10, world.plan.between_faults)).await;
        faults::strike(world);
    }
}

/// Waits until `missing` is empty. On timeout, returns a message that lists its items.
async fn until_empty(
    world: &Rc<World>,
    what: &str,
    patience: Duration,
    missing: impl Fn(&World) -> Vec<String>,
) -> Result<(), String> {
    let end = Instant::now() + patience;
    loop {
        let missing = missing(world);
        if missing.is_empty() || world.history.violation().is_some() {
            return Ok(());
        }
        if Instant::now() >= end {
            return Err(format!("{what} after {patience:?}: {}", missing.join("; ")));
        }
        sleep(POLL).await;
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts = self.counts.iter().map(|(what, count)| format!("{count} {what}"));
        let counts: Vec<_> = counts.chain(self.met.iter().map(|choice| format!("{choice:?}"))).collect();
        write!(f, "seed {}: ", self.seed)?;
        match &self.wrong {
            Some(wrong) => write!(f, "FAILED: {wrong}")?,
            None => write!(f, "ok")?,
        }
        write!(f, " ({:.0} s; {})", self.lasted.as_secs_f64(), counts.join(", "))
    }
}
