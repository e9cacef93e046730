//! The seeds from [`END_SEEDS`] on, whose applications act on the ends of logs.
//!
//! Three brokers serve them. One at a time is deposed, and keeps answering from its old state. Each seed picks
//! the kind of group, whether the brokers report leader epochs, and whether a quota slows all fetches. A run
//! fails if:
//!
//! - a table that has started or caught up lacks a key that was written before that call;
//! - a job has returned `Ok` without such a key, or so has `caught_up` for a member that was just added;
//! - a join has expired an order that was paid in time;
//! - one of them fails, or has not finished long after the last fault.
//!
//! | Purpose | Modules |
//! |---|---|
//! | The servers and the notes of a run | `scene` |
//! | The compacted topic, and its readers | `prices` |
//! | The join | `checkout` |

mod checkout;
mod prices;
mod scene;

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use kafka_troupe::testkit::Run;
use kafka_troupe::testkit::internals::Chance;
use tokio::time::{Instant, sleep};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::layer::Identity;

use crate::findings::Findings;
use crate::member_log::MemberLog;
use scene::{BROKERS, Scene};

/// The first seed whose applications act on the ends of logs.
pub const END_SEEDS: u64 = 150_000_000_000;

/// How long records arrive and faults begin.
const TROUBLED: Duration = Duration::from_secs(30);
/// The time allowed for each wait. It covers a deposal, the timeouts of its writes, and a load under the quota.
const PATIENCE: Duration = Duration::from_secs(400);

pub async fn run(run: &Run, seed: u64, log: MemberLog) -> Findings {
    let _reading = log.read(run, Identity::new(), LevelFilter::WARN);

    let scene = Scene::new(run, seed);
    run.set_fault_duration(TROUBLED);
    prices::add(run, &scene);
    checkout::add(run, &scene);
    add_deposals(run, &scene);

    run.inject_faults().await;
    recover(run, &scene).await;
    run.shut_down().await;

    checkout::check(&scene);
    scene.findings()
}

fn add_deposals(run: &Run, scene: &Rc<Scene>) {
    let has_deposed = Cell::new(false);

    scene.repeat(run, "deposal", Duration::from_secs(12), async move |scene, chance| {
        if !has_deposed.replace(true) {
            depose_for_a_while(scene, &chance).await;
            has_deposed.set(false);
        }
    });
}

async fn depose_for_a_while(scene: &Scene, chance: &Chance) {
    let broker = chance.draw(|rng| rng.i32(0..BROKERS));
    let successor = (broker + chance.draw(|rng| rng.i32(1..BROKERS))) % BROKERS;

    scene.note("deposals", format_args!("broker {broker} is deposed in favour of {successor}"));
    scene.brokers().depose(broker, successor);
    sleep(chance.millis(3_000, 40_000)).await;

    scene.note("returns", format_args!("broker {broker} returns"));
    scene.brokers().thaw(broker);
}

/// Waits until all faults have ended, and each order has its result.
async fn recover(run: &Run, scene: &Scene) {
    let deadline = Instant::now() + PATIENCE * 2;

    while run.is_disturbed() || checkout::open_orders(scene) > 0 {
        if Instant::now() >= deadline {
            return scene.violated(format!("no recovery: {} orders are open", checkout::open_orders(scene)));
        }
        sleep(Duration::from_secs(1)).await;
    }
}
