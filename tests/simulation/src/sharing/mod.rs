//! The seeds from [`SHARE_SEEDS`] on, whose members form a share group.
//!
//! The brokers keep every lock of every record. After the run, `journal` compares those locks with the handlers' calls,
//! the stored output and the injected faults.
//!
//! Each delivery that a record has used needs its own fault or a failed call during a shutdown, or is a
//! return that the member has earned. A record that ends its process may take no other with it, records that
//! must run alone never overlap, and no member may hoard slow records.
//!
//! One seed in four has a supervised actor. Its ends may give up only the record that causes them, and
//! `shared_actor` checks the replies to the application's requests.

mod application;
mod fairness;
mod faults;
mod journal;
mod load;
mod plan;
mod scene;
mod supervised;

use std::sync::Arc;
use std::time::Duration;

use kafka_troupe::testkit::Run;
use kafka_troupe::testkit::internals::Chance;
use kafka_troupe_proto::health::Health;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::layer::Identity;
use troupe_ways::Group;

use crate::GROUP;
use crate::findings::Findings;
use crate::member_log::MemberLog;
use plan::Plan;
use scene::Scene;

/// The first seed of a share group.
pub const SHARE_SEEDS: u64 = 130_000_000_000;

/// The time allowed after the last fault. It covers a hung call's timeout, and the time for which health remembers a fault.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(400);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub async fn run(run: &Run, seed: u64, log: MemberLog) -> Findings {
    let _reading = log.read(run, Identity::new(), LevelFilter::WARN);

    let chance = Chance::new(seed, 0);
    let scene = Scene::new(run, Plan::draw(seed, &chance));
    journal::observe_writes(&scene);
    load::produce_backlogs(&scene, &chance);

    application::add(run, &scene);
    faults::add(run, &scene, chance);
    let result = run_story(run, &scene).await;

    let journal = scene.journal();
    let wrong = journal.violation.clone().or(result.err());
    Findings { wrong, counts: journal.counts.clone(), group: Some(Group::Share), ..Findings::default() }
}

/// Injects faults, waits until the group has recovered, and checks what became of each record.
async fn run_story(run: &Run, scene: &Arc<Scene>) -> Result<(), String> {
    run.inject_faults().await;
    sleep_until(scene.calm_at).await;
    await_end_of_faults(run).await?;
    scene.trace.log(format_args!("the faults have ended"));

    // every partition must still flow
    for partition in scene.partitions() {
        scene.brokers().append(&partition, &[load::JOB]);
    }
    recover(run, scene).await?;

    let shutdown = timeout(RECOVERY_TIMEOUT, run.shut_down()).await;
    shutdown.map_err(|_| format!("endless shutdown: a member still runs after {RECOVERY_TIMEOUT:?}"))?;
    if let Some(member) = scene.brokers().group(GROUP).members.first() {
        return Err(format!("a member is still in the group after its shutdown: {}", member.process));
    }

    journal::check(scene)
}

async fn await_end_of_faults(run: &Run) -> Result<(), String> {
    let deadline = Instant::now() + RECOVERY_TIMEOUT;

    while run.is_disturbed() {
        if Instant::now() >= deadline {
            return Err("endless fault: a shutdown or a resume never ended".to_owned());
        }
        sleep(POLL_INTERVAL).await;
    }

    Ok(())
}

async fn recover(run: &Run, scene: &Scene) -> Result<(), String> {
    let deadline = Instant::now() + RECOVERY_TIMEOUT;

    while let Err(pending) = check_recovery(run, scene).await {
        if Instant::now() >= deadline {
            return Err(format!("no recovery: {pending}"));
        }
        sleep(POLL_INTERVAL).await;

        for member in run.running() {
            if let Some(handle) = member.handle() {
                follow_advice(scene, &handle.health().await);
            }
        }
    }

    Ok(())
}

/// Raises the limit of locks, as a fault advises for a partition that an aborted transaction has blocked.
fn follow_advice(scene: &Scene, health: &Health) {
    let Health::Failing { why } = health else { return };
    let Some((_, advice)) = why.iter().find_map(|fault| fault.split_once("--add-config ")) else {
        return;
    };

    let setting = advice.split(';').next().and_then(|setting| setting.split_once('='));
    scene.journal().count("raised limits of locks");
    scene.brokers().set_group_config(GROUP, setting.as_slice());
}

/// Every record is settled, and exactly the running members are in the group, healthy and without locks.
async fn check_recovery(run: &Run, scene: &Scene) -> Result<(), String> {
    let brokers = scene.brokers();

    for partition in scene.partitions() {
        if brokers.share_progress(GROUP, &partition).is_none_or(|(_, lag)| lag > 0) {
            let records = brokers.share_records(GROUP, &partition);
            let first = records.iter().find(|record| !record.state.is_settled());
            let first = first.map(|record| journal::describe(scene, record));
            return Err(format!("{partition}{}", first.as_deref().unwrap_or(" was never fetched")));
        }
    }
    if run.is_disturbed() {
        return Err("a process is restarting".to_owned());
    }

    let mut ids = Vec::new();
    for member in run.running() {
        let name = member.process().name();
        let handle = member.handle().ok_or_else(|| format!("{name} has not started"))?;
        let status = handle.status().await.map_err(|_| format!("{name} has ended"))?;
        let share = status.share.as_ref().ok_or("the status has no share group")?;

        let health = Health::of(&status);
        let locked: u64 = share.partitions.values().map(|partition| partition.locked).sum();
        if health != Health::Healthy || locked > 0 {
            return Err(format!("{name} is {health:?}, with {locked} locks"));
        }
        ids.extend(share.member_ids.iter().cloned());
    }
    ids.sort();

    let joined = Vec::from_iter(brokers.group(GROUP).members.into_iter().map(|member| member.id));
    if joined == ids { Ok(()) } else { Err(format!("the group has {joined:?}, and the members are {ids:?}")) }
}
