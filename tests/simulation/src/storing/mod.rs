//! The seeds from [`STORE_SEEDS`] on, whose application keeps results and offsets in a store of its own.
//!
//! Such an application ignores a record that lies before its stored offset, so a redelivery cannot repair a loss. The
//! runs are therefore judged by what the store and the topics hold at the end.
//!
//! | Purpose | Modules |
//! |---|---|
//! | What a seed chooses | `plan`, `input` |
//! | The servers, the store and the notes of a run | `scene`, `store`, `journal` |
//! | The manual's recipes | `application` |
//! | Processes, and what happens to them | `fleet`, `faults`, `operator` |
//! | The checks at the end | `verdict` |

mod application;
mod faults;
mod fleet;
mod input;
mod journal;
mod operator;
mod plan;
mod scene;
mod store;
mod verdict;

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use faults::Faults;
use fleet::Fleet;
use input::PARTITIONS;
use plan::Recipe;
pub use scene::Scene;

/// The first seed of an application with its own store.
pub const STORE_SEEDS: u64 = 140_000_000_000;

/// The records that each partition has before the first member starts.
const BACKLOG: usize = 12;
/// The time allowed after the last fault. It covers a transaction timeout, and an operator who gives up the records of
/// a partition one by one.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(400);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Injects faults while records arrive, waits until the group has recovered, and checks what became of each input.
pub async fn run(scene: &Arc<Scene>) -> Result<(), String> {
    for partition in 0..PARTITIONS {
        scene.produce(partition, BACKLOG);
    }

    let mut faults = Faults::begin(scene);
    let mut fleet = Fleet::start(scene).await?;
    while scene.is_troubled() {
        sleep(scene.chance.millis(100, 2_000)).await;

        let partition = scene.chance.draw(|rng| rng.i32(0..PARTITIONS));
        let count = scene.chance.draw(|rng| rng.usize(1..=4));
        scene.produce(partition, count);

        faults.inject(&mut fleet).await?;
        fleet.restart_where_advised().await?;
    }
    faults.end();

    // manual commits pass a record that is given up only with a later result
    for partition in 0..PARTITIONS {
        scene.produce_good_record(partition);
    }

    let recovery = recover(scene, &mut fleet).await;
    fleet.shut_down().await;

    // a wrong result explains more than the stall that it may have caused
    verdict::check_nothing_is_wrong(scene)?;
    if scene.uncommitted().is_empty() {
        verdict::check_nothing_is_lost(scene)?;
    }
    recovery
}

/// Waits until every record is committed and every member is ready.
async fn recover(scene: &Scene, fleet: &mut Fleet) -> Result<(), String> {
    let deadline = Instant::now() + RECOVERY_TIMEOUT;
    loop {
        fleet.restart_where_advised().await?;

        // A handler does not repeat a failed commit. A buffer does, and only its own commits are safe, because it
        // acknowledges records before it stores them.
        if !scene.plan.commits_automatically() && scene.plan.recipe != Recipe::Buffer {
            fleet.commit().await;
        }

        let mut pending = scene.uncommitted();
        pending.extend(fleet.unready().await);
        if pending.is_empty() {
            return Ok(());
        }
        if Instant::now() >= deadline || scene.journal().violation.is_some() {
            return Err(format!("no recovery: {}", pending.join("; ")));
        }

        sleep(POLL_INTERVAL).await;
    }
}
