//! Injects faults, and notes those that may end a lock.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kafka_troupe_actors::chaos::CrashChild;
use kafka_troupe_actors::testkit::{Fate, ScriptedRequest};
use kafka_troupe_proto::ErrorCode;
use kafka_troupe_proto::kafka::frame::ApiKey;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use super::Feature::*;
use super::application::{DRAIN, Member};
use super::journal::LockFault;
use super::{BROKERS, DEAD_LETTERS, GROUP, OUTPUT, RECOVERY_TIMEOUT, Scene};

pub struct Faults {
    scene: Arc<Scene>,
    /// The running members.
    members: Vec<Member>,
    /// The ends of outages, pauses and shutdowns.
    tasks: Vec<JoinHandle<()>>,
}

impl Scene {
    /// Notes a fault that may end each lock of one process, or of all, once.
    pub(super) fn may_end_locks(&self, process: Option<&str>, lasts: Duration, what: &str) {
        self.trace.log(format_args!("{}: {what}", process.unwrap_or("the cluster")));
        let (process, from) = (process.map(str::to_owned), Instant::now());
        self.journal().faults.push(LockFault { process, from, until: from + lasts });
    }

    fn fate(&self, request: &ScriptedRequest) -> Fate {
        let is = |api: ApiKey| request.api == api.code();
        if is(ApiKey::Produce) && self.strikes(SlowWrites, "slow writes", 2) {
            return Fate::ApplyLate(self.chance.millis(100, 1_500));
        }
        if (is(ApiKey::ShareFetch) || is(ApiKey::ShareAcknowledge))
            && self.strikes(LostResponses, "lost responses", 100)
        {
            self.may_end_locks(Some(&request.process), Duration::ZERO, "a response is lost");
            return Fate::LoseResponse;
        }
        Fate::Respond
    }
}

impl Faults {
    /// Starts the first members.
    pub async fn new(scene: &Arc<Scene>) -> Result<Self, String> {
        let weak = Arc::downgrade(scene);
        scene.brokers.set_script(move |request| weak.upgrade().map_or(Fate::Respond, |it| it.fate(request)));
        let mut members = Vec::new();
        for _ in 0..scene.plan.members {
            members.push(Member::start(scene).await?);
        }
        Ok(Self { scene: Arc::clone(scene), members, tasks: Vec::new() })
    }

    pub async fn inject(&mut self) -> Result<(), String> {
        self.restart_crashed().await?;
        self.disturb_brokers();
        self.disturb_member().await
    }

    /// Replaces the members whose process a job has ended.
    pub async fn restart_crashed(&mut self) -> Result<(), String> {
        for member in &mut self.members {
            if member.is_killed() {
                *member = Member::start(&self.scene).await?;
            }
        }
        Ok(())
    }

    /// Waits until every injected fault is over.
    pub async fn end(&mut self) -> Result<(), String> {
        timeout(RECOVERY_TIMEOUT, join_all(self.tasks.drain(..)))
            .await
            .map_err(|_| "a shutdown or a resume never ended")?;
        self.scene.trace.log(format_args!("the faults have ended"));
        Ok(())
    }

    pub fn members(&self) -> &[Member] {
        &self.members
    }

    fn after(&mut self, delay: Duration, action: impl AsyncFnOnce(&Scene) + 'static) {
        let scene = Arc::clone(&self.scene);
        self.tasks.push(actix::spawn(async move {
            sleep(delay).await;
            action(&scene).await;
        }));
    }

    fn disturb_brokers(&mut self) {
        let scene = Arc::clone(&self.scene);
        let (brokers, lasts) = (&scene.brokers, scene.chance.millis(200, 10_000));
        let broker = scene.chance.one_of(&brokers.up()).expect("one broker always runs");
        if scene.strikes(LeaderMoves, "leader moves", 8) {
            let partition = scene.any_partition();
            scene.trace.log(format_args!("broker {broker} leads {partition}"));
            brokers.set_leader(&partition, Some(broker));
        } else if brokers.up().len() == BROKERS as usize
            && scene.strikes(BrokerRestarts, "broker restarts", 30)
        {
            scene.trace.log(format_args!("broker {broker} stops for {lasts:?}"));
            brokers.stop(broker);
            brokers.elect();
            self.after(lasts, async move |scene| scene.brokers.start(broker));
        } else if scene.strikes(StateOutages, "failing state writes", 30) {
            scene.may_end_locks(None, lasts, &format!("state writes fail for {lasts:?}"));
            brokers.fail_share_writes(Some(ErrorCode::CoordinatorNotAvailable));
            self.after(lasts, async |scene| scene.brokers.fail_share_writes(None));
        } else if scene.strikes(WriteOutages, "write outages", 30) {
            let topic = if scene.chance.once_in(2) { OUTPUT } else { DEAD_LETTERS };
            scene.trace.log(format_args!("{topic} refuses writes for {lasts:?}"));
            brokers.refuse_produce(topic, Some(ErrorCode::NotEnoughReplicas));
            self.after(lasts, async move |scene| scene.brokers.refuse_produce(topic, None));
        } else if scene.strikes(CoordinatorFaults, "coordinator moves", 40) {
            scene.trace.log(format_args!("broker {broker} becomes the coordinator, and loads for {lasts:?}"));
            brokers.set_coordinator(Some(broker), lasts);
            self.after(lasts, async |_| ());
        }
    }

    async fn disturb_member(&mut self) -> Result<(), String> {
        let scene = Arc::clone(&self.scene);
        let index = scene.chance.draw(|rng| rng.usize(..self.members.len()));
        let member = self.members[index].clone();
        let name = member.name();
        if scene.strikes(Kills, "kills", 20) {
            scene.may_end_locks(Some(name), Duration::ZERO, "is killed");
            member.kill().await;
            self.members[index] = Member::start(&scene).await?;
        } else if scene.strikes(Shutdowns, "shutdowns", 25) {
            self.after(Duration::ZERO, async move |scene| shut_down(scene, &member).await);
            self.members[index] = Member::start(&scene).await?;
        } else if scene.strikes(Cuts, "cut connections", 15) {
            scene.may_end_locks(Some(name), Duration::ZERO, "loses its connections");
            scene.brokers.vanish(name);
        } else if scene.strikes(Crashes, "panics of actors", 15) {
            let Ok(status) = member.handle.status().await else {
                return if member.is_killed() { Ok(()) } else { Err(format!("{name} has ended")) };
            };
            let children =
                status.actors.iter().map(|it| it.name.to_string()).filter(|it| it != "consumer-system");
            let child = scene.chance.one_of(&Vec::from_iter(children)).ok_or("the status lists no actors")?;
            scene.may_end_locks(Some(name), Duration::ZERO, &format!("{child} crashes"));
            member.handle.address().do_send(CrashChild(child));
        } else if scene.strikes(CoordinatorFaults, "evictions", 40) {
            scene.trace.log(format_args!("{name} is evicted"));
            scene.brokers.evict(GROUP, name);
        } else if scene.strikes(Pauses, "pauses", 15) {
            let (partition, lasts) = (scene.any_partition(), scene.chance.millis(200, 20_000));
            let outcome = member.handle.pause([partition.clone()]).await;
            scene.trace.log(format_args!("{name} pauses {partition} for {lasts:?}: {outcome:?}"));
            // the member may have ended by then
            self.after(lasts, async move |_| _ = member.handle.resume([partition]).await);
        }
        Ok(())
    }
}

/// Only a shutdown whose drain times out may return records.
async fn shut_down(scene: &Scene, member: &Member) {
    scene.trace.log(format_args!("{} shuts down", member.name()));
    let began = Instant::now();
    let outcome = member.handle.shutdown().await;
    scene.trace.log(format_args!("{} has shut down: {outcome:?}", member.name()));
    if began.elapsed() >= DRAIN {
        let process = Some(member.name().to_owned());
        scene.journal().faults.push(LockFault { process, from: began, until: Instant::now() });
    }
}
