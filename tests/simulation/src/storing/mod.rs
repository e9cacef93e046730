//! The seeds from [`STORE_SEEDS`] on, whose application keeps results and offsets in a store of its own.
//!
//! Such an application ignores a record that lies before its stored offset, so a redelivery cannot repair a loss. The
//! runs are therefore judged by what the store and the topics hold at the end.
//!
//! | Recipe | The application |
//! |---|---|
//! | Unique key | Writes a row whose key is the record's `id()` |
//! | Offset with the result | Stores both in one transaction, and ignores the records before that offset |
//! | Seeking listener | Does the same, and `on_assigned` or a listener chooses the stored offset |
//! | Buffer | Collects records, which a timer and `on_revoked` or a listener store and then commit. With two streams, each has its own buffer. |
//! | Snapshots | Stores the state of a partition's actor with its offset, and restores both with `start_at` |
//! | Windows | Defers records, emits a total for each key, and acknowledges the last receipt |
//!
//! Each seed picks one of these recipes of the manual, the kind of group, transactions, manual commits and
//! faults. The store is slow, or down for up to 50 s. Listeners are late or panic, calls fail after a
//! receipt, dead letters are delayed, totals are rejected, and members join, leave and are killed. An
//! operator does what health advises. From seed 10,000 on, each recipe can also emit, have two streams and
//! run as a job. Writes are then refused during shutdowns too, and the input can be recreated beside a broker
//! that misses that. A run fails if:
//!
//! - an input has neither its result and output nor its dead letter, and nobody has chosen to give it up;
//! - a job has returned `Ok` before that holds for its inputs;
//! - a good input has a dead letter, or health advises skipping it;
//! - a result or an output counts twice, although the recipe rules that out;
//! - a record stays uncommitted, or a member stays unready.
//!
//! | Purpose | Modules |
//! |---|---|
//! | What a seed chooses | `plan`, `input` |
//! | The servers, the store and the notes of a run | `scene`, `store`, `journal` |
//! | The manual's recipes | `application` |
//! | What happens to the application | `faults`, `recreation`, `operator` |
//! | The checks at the end | `verdict` |

mod application;
mod faults;
mod input;
mod journal;
mod operator;
mod plan;
mod recreation;
mod scene;
mod store;
mod verdict;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use kafka_troupe::testkit::Run;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::layer::Identity;

use crate::findings::Findings;
use crate::member_log::MemberLog;
use input::PARTITIONS;
use plan::{Feature, Recipe};
use scene::Scene;

/// The first seed of an application with its own store.
pub const STORE_SEEDS: u64 = 140_000_000_000;

/// The records that each partition has before the first member starts.
const BACKLOG: usize = 12;
/// The time allowed after the last fault. It covers a transaction timeout, and an operator who gives up the records of
/// a partition one by one.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(400);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub async fn run(run: &Run, seed: u64, log: MemberLog) -> Findings {
    let _reading = log.read(run, Identity::new(), LevelFilter::WARN);

    let scene = Scene::new(run, seed);
    application::add(run, &scene);
    faults::add(run, &scene);
    let result = run_story(run, &scene).await;

    let journal = scene.journal();
    let wrong = journal.violation.clone().or(result.err());
    Findings { wrong, counts: journal.counts.clone(), group: Some(scene.plan.group), ..Findings::default() }
}

/// Injects faults while records arrive, waits until the group has recovered, and checks what became of each input.
async fn run_story(run: &Run, scene: &Arc<Scene>) -> Result<(), String> {
    let fill_input = async {
        if scene.plan.has(Feature::Recreation) {
            recreation::recreate_input(scene).await;
        }
        for partition in 0..PARTITIONS {
            scene.produce(partition, BACKLOG);
        }
    };

    join(fill_input, run.inject_faults()).await;
    sleep_until(scene.calm_at).await;
    scene.brokers().thaw(recreation::STALE_BROKER);

    // manual commits pass a record that is given up only with a later result
    for partition in 0..PARTITIONS {
        scene.produce_good_record(partition);
    }

    let recovery = recover(run, scene).await;
    let shutdown = timeout(RECOVERY_TIMEOUT, run.shut_down()).await;

    // a wrong result explains more than the stall that it may have caused
    verdict::check_nothing_is_wrong(scene)?;
    if scene.uncommitted().is_empty() {
        verdict::check_nothing_is_lost(scene, scene.inputs())?;
    }
    recovery?;
    shutdown.map_err(|_| format!("endless shutdown: a member still runs after {RECOVERY_TIMEOUT:?}"))
}

/// Waits until every record is committed and every member is ready.
async fn recover(run: &Run, scene: &Scene) -> Result<(), String> {
    let deadline = Instant::now() + RECOVERY_TIMEOUT;
    loop {
        // A handler does not repeat a failed commit. A buffer does, and only its own commits are safe, because it
        // acknowledges records before it stores them.
        if !scene.plan.commits_automatically() && scene.plan.recipe != Recipe::Buffer {
            commit(run).await;
        }

        let mut pending = scene.uncommitted();
        pending.extend(unready(run).await);
        if run.is_disturbed() {
            pending.push("a fault, a shutdown or a restart has not ended".to_owned());
        }

        if pending.is_empty() {
            return Ok(());
        }
        if Instant::now() >= deadline || scene.journal().violation.is_some() {
            return Err(format!("no recovery: {}", pending.join("; ")));
        }

        sleep(POLL_INTERVAL).await;
    }
}

/// Commits the acknowledged records of each member.
async fn commit(run: &Run) {
    for member in run.running() {
        if let Some(handle) = member.handle() {
            // the caller repeats the commit until the group's offsets are complete
            let _ = handle.commit().await;
        }
    }
}

/// Describes each member that would fail a readiness probe.
async fn unready(run: &Run) -> Vec<String> {
    let mut unready = Vec::new();
    for member in run.running() {
        let name = member.process().name();
        let Some(handle) = member.handle() else {
            unready.push(format!("{name} has not started"));
            continue;
        };

        let health = handle.health().await;
        if !health.is_ready() {
            unready.push(format!("{name} is {health:?}"));
        }
    }

    unready
}
