//! Health in both directions: no calm run is failing, and no stall is healthy.

use std::sync::PoisonError;
use std::time::Duration;

use kafka_troupe::testkit::Run;
use kafka_troupe_actors::chaos::CrashChild;
use kafka_troupe_proto::health::Health;
use tokio::time::{Instant, sleep};

use super::Choice::*;
use super::journal::Excuse;
use super::program::{self, Started};
use super::{INPUT, Scene, partitions};
use crate::shared_actor::Database;

/// The time between two looks at the members' health.
const LOOK: Duration = Duration::from_secs(2);
/// Longer than any limit after which health reports a wait.
const CALM: Duration = Duration::from_secs(60);
/// When a stall must be reported, and when it ends.
const STALL: (Duration, Duration) = (Duration::from_secs(70), Duration::from_secs(100));

/// What keeps partitions from advancing. Each cause outlasts or restarts the timer of the check that knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stall {
    /// The brokers answer no write within a transaction's time.
    LateWrites,
    LostFetches,
    /// Each call fails with a transient error, and the stream keeps being restarted.
    OutageWithRestarts,
    /// Each partition's actor stops before its flush.
    StoppingActors,
    /// The application's loop pulls no further record.
    IdleLoop,
}

impl Scene {
    pub(super) fn is_stalled_by(&self, stall: Stall) -> bool {
        *self.stall.lock().unwrap_or_else(PoisonError::into_inner) == Some(stall)
    }

    fn set_stall(&self, stall: Option<Stall>) {
        self.trace.log(format_args!("the stall is {stall:?}"));
        *self.stall.lock().unwrap_or_else(PoisonError::into_inner) = stall;
    }

    fn trickle(&self) {
        self.chance.one_of(&Vec::from_iter(partitions())).inspect(|key| self.produce(key, 1));
    }
}

/// Lets the members finish, and watches their health through a calm and a stall.
pub async fn run(run: &Run, scene: &Scene) -> Result<(), String> {
    // the records that always fail must come before the calm
    for partition in partitions() {
        scene.produce(&partition, (20 - scene.end(&partition)).max(1) as usize);
    }
    scene.finish(run).await?;

    let members = program::started(run).await?;
    if scene.has(FailingFactory) {
        // a member without partitions may still wait for its actor
        sleep(Database::RESTART_DELAY).await;
    }
    be_calm(scene, &members).await?;
    scene.finish(run).await?;

    stall(scene, &members).await
}

async fn be_calm(scene: &Scene, members: &[Started]) -> Result<(), String> {
    // a stopped stream also stops partitions that have nothing left, and the operator may not have resumed those yet
    let resumed_by = Instant::now() + CALM;
    for Started { handle, .. } in members {
        while handle.status().await.is_ok_and(|it| !it.halted.is_empty()) && Instant::now() < resumed_by {
            scene.trace.log(format_args!("the calm waits for a stopped partition"));
            sleep(LOOK).await;
        }
    }
    let began = Instant::now();
    while began.elapsed() < CALM {
        scene.trickle();
        sleep(LOOK).await;
        for member in members {
            if let Health::Failing { why } = member.handle.health().await {
                let name = member.name();
                return Err(format!("false alarm: {name} is failing in a calm run: {why:?}"));
            }
        }
    }
    Ok(())
}

async fn stall(scene: &Scene, members: &[Started]) -> Result<(), String> {
    let stalls = [
        (Stall::LateWrites, scene.has(Emits)),
        (Stall::LostFetches, true),
        (Stall::OutageWithRestarts, !scene.has(Pull)),
        (Stall::StoppingActors, scene.has(Deferral)),
        (Stall::IdleLoop, scene.has(Pull)),
    ];
    let stall = scene.chance.one_of(&Vec::from_iter(stalls.into_iter().filter(|it| it.1).map(|it| it.0)));
    scene.set_stall(stall);
    let began = Instant::now();
    scene.journal().excuse(Excuse::LostProgress, began, STALL.1 * 2);
    // a fetch that was waiting still delivers these
    partitions().for_each(|key| scene.produce(&key, 2));
    sleep(LOOK * 4).await;
    partitions().for_each(|key| scene.produce(&key, 2));
    let mut before = Vec::from_iter(partitions().map(|key| (scene.committed(&key), key)));
    for turn in 1.. {
        scene.trickle();
        sleep(LOOK).await;
        if began.elapsed() >= STALL.1 {
            break;
        }
        // an actor's timer can still store its state
        before.retain(|(at, key)| scene.committed(key) <= *at);
        for member in members {
            let name = member.name();
            if stall == Some(Stall::OutageWithRestarts) && turn % 10 == 0 {
                member.handle.address().do_send(CrashChild(format!("stream-queue/{INPUT}-0")));
            }
            let status =
                member.handle.status().await.map_err(|_| format!("unexpected end: {name} has no status"))?;
            let is_owned =
                |number| status.partitions.iter().any(|it| it.topic == INPUT && it.partition == number);
            // a loop may pull only when a request arrives, so the status reports it, and the member stays ready
            let is_reported_as_idle =
                |key| stall == Some(Stall::IdleLoop) && status.unpulled.contains_key(key);
            let stalled = before.iter().find(|(_, key)| is_owned(key.partition) && !is_reported_as_idle(key));
            if let Some((_, key)) =
                stalled.filter(|_| began.elapsed() >= STALL.0 && Health::of(&status).is_ready())
            {
                return Err(format!("hidden stall: {name} is ready, but {stall:?} has stalled {key}"));
            }
        }
    }
    scene.set_stall(None);
    Ok(())
}
