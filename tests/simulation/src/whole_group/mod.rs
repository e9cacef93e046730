//! The seeds below [`COMBINATION_SEEDS`](crate::COMBINATION_SEEDS), which check each delivery and commit of a group.
//!
//! Their faults and checks depend on the members' internal state, so these runs start their own members and draw their
//! faults as they go. Such a run cannot be shrunk.
//!
//! | Purpose | Modules |
//! |---|---|
//! | Setting up a run | `plan`, `coordination`, `world`, `offset_storage` |
//! | The application | `worker`, `handling`, `service`, `sink`, `stateful` |
//! | Faults | `faults`, `changes`, `group_faults`, `offsets_faults`, `letters`, `load`, `freezing`, `aborting` |
//! | Checks during the run | `history` (safety), `skips` (reports), `progress` (deadlines) |
//! | Checks after the last fault | `verdict` |

mod aborting;
mod changes;
mod coordination;
mod faults;
mod freezing;
mod group_faults;
mod handling;
mod history;
mod letters;
mod load;
mod offset_storage;
mod offsets_faults;
mod plan;
mod progress;
mod service;
mod sink;
mod skips;
mod stateful;
mod verdict;
mod worker;
mod world;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use kafka_troupe::testkit::Run;
use kafka_troupe::testkit::internals::Chance;
use tokio::time::{Instant, sleep};
use tracing_subscriber::filter::LevelFilter;
use troupe_ways::Group;

use crate::findings::Findings;
use crate::member_log::MemberLog;
pub use changes::CHANGE_SEEDS;
pub use coordination::BROKER_SEEDS;
use coordination::ByBrokers;
use service::Kind;
pub use service::{PIPELINE_SEEDS, SERVICE_SEEDS};
use skips::Warnings;
use world::{State, World};

/// The time allowed for recovery after the last fault. It covers a session timeout, an actor's restart backoff (5 s), a
/// handler's retry backoff (10 s) and a few rebalances.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(180);
/// The time allowed for finishing the offset migration, which restarts each member four times.
const MIGRATION_TIMEOUT: Duration = Duration::from_secs(600);
const POLL: Duration = Duration::from_millis(500);

pub async fn run(run: &Run, seed: u64, log: MemberLog) -> Findings {
    run.begin_without_members();

    let world = World::new(seed, run.trace());
    let _reading = log.read(run, Warnings::new(&world), LevelFilter::WARN);
    if world.plan.aborts {
        actix::spawn(aborting::abort_input(Rc::clone(&world), Chance::new(seed, 22)));
    }
    let result = whole_run(&world).await;

    Findings {
        wrong: world.history.violation().or(result.err()),
        counts: world.history.counts(),
        group: Some(world.plan.by_brokers.map_or(Group::ZooKeeper, ByBrokers::group)),
        ..Findings::default()
    }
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
    actix::spawn(offset_storage::migrate(Rc::clone(world)));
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
        let Ok(snapshot) = handle.status().await.map(|status| status.snapshot) else { continue };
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
