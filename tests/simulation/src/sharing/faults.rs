//! Adds the faults of a plan to its run, and notes those that may end a lock.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe::testkit::internals::{AnyFault, Chance, Event, Member};
use kafka_troupe::testkit::{Fault, Run};
use kafka_troupe_actors::chaos::CrashChild;
use kafka_troupe_actors::testkit::{Fate, ScriptedRequest};
use kafka_troupe_proto::ErrorCode;
use kafka_troupe_proto::kafka::frame::ApiKey;
use tokio::time::{Instant, sleep};

use super::application::DRAIN;
use super::journal::LockFault;
use super::load;
use super::plan::Feature::*;
use super::scene::{DEAD_LETTERS, OUTPUT, Scene, TROUBLED};
use crate::GROUP;

struct Faults {
    run: Run,
    scene: Arc<Scene>,
    /// The processes that have not ended, by name.
    processes: RefCell<BTreeMap<String, Watched>>,
}

/// A process, and the reasons for which it may end.
struct Watched {
    name_at_brokers: String,
    leaving_since: Option<Instant>,
    is_killed: bool,
}

/// Adds the load and the faults. `requests` decides which requests to the brokers are hit.
pub fn add(run: &Run, scene: &Arc<Scene>, requests: Chance) {
    let faults =
        Rc::new(Faults { run: run.clone(), scene: Arc::clone(scene), processes: RefCell::default() });

    run.set_fault_duration(TROUBLED);
    faults.repeat("records", Duration::from_millis(500), async |faults, chance| {
        load::produce(&faults.scene, chance);
    });
    faults.add_faults_of_brokers();
    faults.add_faults_of_members();

    let listening = Rc::clone(&faults);
    run.listen(move |event| listening.note(event));
    run.set_script(move |request| faults.fate(request, &requests));
}

impl Faults {
    fn add_faults_of_brokers(self: &Rc<Self>) {
        let scene = &self.scene;
        let seconds = Duration::from_secs;

        if scene.has(LeaderMoves) {
            self.repeat("leader-move", seconds(4), async |faults, chance| faults.move_leader(chance));
        }
        if scene.has(BrokerRestarts) {
            self.run.repeat(Fault::BrokerOutage, seconds(16));
        }
        if scene.has(StateOutages) {
            self.repeat("state-outage", seconds(15), Self::fail_state_writes);
        }
        if scene.has(WriteOutages) {
            self.repeat("write-outage", seconds(15), Self::refuse_writes);
        }
        if scene.has(CoordinatorFaults) {
            self.run.repeat(Fault::CoordinatorMove, seconds(19));
        }
    }

    fn add_faults_of_members(self: &Rc<Self>) {
        let scene = &self.scene;
        let seconds = Duration::from_secs;

        if scene.has(Kills) {
            self.run.repeat(Fault::Kill, seconds(10));
        }
        if scene.has(Shutdowns) {
            self.run.repeat(Fault::Leave, seconds(12));
        }
        if scene.has(Cuts) {
            self.repeat("cut", seconds(8), async |faults, chance| faults.cut_connections(chance));
        }
        if scene.has(Crashes) {
            self.repeat("actor-panic", seconds(8), Self::crash_actor);
        }
        if scene.has(CoordinatorFaults) {
            self.repeat("eviction", seconds(19), async |faults, chance| faults.evict(chance));
        }
        if scene.has(FailingFactory) {
            self.repeat("database-outage", seconds(10), async |faults, chance| faults.stop_database(chance));
        }
        if scene.has(Pauses) {
            self.repeat("pause", seconds(8), Self::pause);
        }
    }

    /// Adds a recurring fault. Each occurrence has its own random numbers, so removing one changes no other.
    fn repeat(
        self: &Rc<Self>,
        name: &str,
        mean_gap: Duration,
        inject: impl AsyncFn(&Self, &Chance) + 'static,
    ) {
        let faults = Rc::clone(self);
        self.run.fault(name, async move |choice| inject(&faults, &Chance::new(choice, 0)).await);
        self.run.repeat(name, mean_gap);
    }

    /// Notes a fault that may end each lock of one process, or of all, once.
    fn may_end_locks(&self, process: Option<&str>, lasts: Duration, what: &str) {
        self.scene.trace.log(format_args!("{}: {what}", process.unwrap_or("the cluster")));

        let from = Instant::now();
        let fault = LockFault { process: process.map(str::to_owned), from, until: from + lasts };
        self.scene.journal().faults.push(fault);
    }

    fn violated(&self, what: String) {
        self.scene.journal().violation.get_or_insert(what);
    }

    fn count(&self, event: &'static str) {
        self.scene.journal().count(event);
    }

    /// Follows the processes, and counts the simulation's faults.
    fn note(&self, event: &Event) {
        match event {
            Event::Started(name) => self.note_start(name),
            Event::Leaving(name) => self.note_shutdown(name),
            Event::Ended(name) => self.note_end(name),
            Event::Fault { fault: AnyFault::BuiltIn(fault), process } => match (fault, process) {
                (Fault::Kill, Some(name)) => self.note_kill(name),
                (Fault::Leave, _) => self.count("shutdowns"),
                (Fault::BrokerOutage, _) => self.count("broker restarts"),
                (Fault::CoordinatorMove, _) => self.count("coordinator moves"),
                _ => {}
            },
            _ => {}
        }
    }

    fn note_start(&self, name: &str) {
        let member = self.run.running().pop().expect("the newest process has just started");
        let name_at_brokers = member.process().name_at_brokers().to_owned();

        let process = Watched { name_at_brokers, leaving_since: None, is_killed: false };
        self.processes.borrow_mut().insert(name.to_owned(), process);
        self.count("starts");
    }

    fn note_shutdown(&self, name: &str) {
        let mut processes = self.processes.borrow_mut();
        let process = processes.get_mut(name).expect("only a running process shuts down");
        process.leaving_since = Some(Instant::now());
        self.scene.journal().shutdowns.insert(process.name_at_brokers.clone(), Instant::now());
    }

    fn note_kill(&self, name: &str) {
        let mut processes = self.processes.borrow_mut();
        let process = processes.get_mut(name).expect("only a running process is killed");
        process.is_killed = true;
        self.may_end_locks(Some(&process.name_at_brokers), Duration::ZERO, "is killed");

        let is_ended_by_job = self.scene.journal().ended_by_job.contains(name);
        self.count(if is_ended_by_job { "crashes by a job" } else { "kills" });
    }

    fn note_end(&self, name: &str) {
        let process = self.processes.borrow_mut().remove(name).expect("a process ends once");

        match process.leaving_since {
            // only a shutdown whose drain times out may return records that have not failed
            Some(from) if from.elapsed() >= DRAIN => {
                let fault = LockFault { process: Some(process.name_at_brokers), from, until: Instant::now() };
                self.scene.journal().faults.push(fault);
            }
            None if !process.is_killed => {
                self.violated(format!("unexpected end: {name} has ended by itself"));
            }
            _ => {}
        }
    }

    fn fate(&self, request: &ScriptedRequest, chance: &Chance) -> Fate {
        let scene = &self.scene;
        let is = |api: ApiKey| request.api == api.code();

        if is(ApiKey::Produce) && scene.strikes(SlowWrites, "slow writes", 2, chance) {
            return Fate::ApplyLate(chance.millis(100, 1_500));
        }

        let concerns_locks = is(ApiKey::ShareFetch) || is(ApiKey::ShareAcknowledge);
        if concerns_locks && scene.strikes(LostResponses, "lost responses", 100, chance) {
            self.may_end_locks(Some(&request.process), Duration::ZERO, "a response is lost");
            return Fate::LoseResponse;
        }

        Fate::Respond
    }

    fn stop_database(&self, chance: &Chance) {
        let scene = &self.scene;
        let symptom = scene.database.go_down(chance, scene.calm_at);

        self.count("database outages");
        scene.trace.log(format_args!("the actors' database is down: {symptom:?}"));
    }

    fn move_leader(&self, chance: &Chance) {
        let scene = &self.scene;
        let Some(broker) = chance.one_of(&scene.brokers().up()) else { return };
        let partition = scene.any_partition(chance);

        self.count("leader moves");
        scene.trace.log(format_args!("broker {broker} leads {partition}"));
        scene.brokers().set_leader(&partition, Some(broker));
    }

    async fn fail_state_writes(&self, chance: &Chance) {
        let brokers = self.scene.brokers();
        let lasts = chance.millis(200, 10_000);

        self.count("failing state writes");
        self.may_end_locks(None, lasts, &format!("state writes fail for {lasts:?}"));
        brokers.fail_share_writes(Some(ErrorCode::CoordinatorNotAvailable));

        sleep(lasts).await;
        brokers.fail_share_writes(None);
    }

    async fn refuse_writes(&self, chance: &Chance) {
        let scene = &self.scene;
        let topic = if chance.once_in(2) { OUTPUT } else { DEAD_LETTERS };
        let lasts = chance.millis(200, 10_000);

        self.count("write outages");
        scene.trace.log(format_args!("{topic} refuses writes for {lasts:?}"));
        scene.brokers().refuse_produce(topic, Some(ErrorCode::NotEnoughReplicas));

        sleep(lasts).await;
        scene.brokers().refuse_produce(topic, None);
    }

    /// Picks a process, unless all are shutting down or restarting.
    fn any_member(&self, chance: &Chance) -> Option<Rc<Member>> {
        chance.one_of(&self.run.running())
    }

    fn cut_connections(&self, chance: &Chance) {
        let Some(member) = self.any_member(chance) else { return };
        let name = member.process().name_at_brokers();

        self.count("cut connections");
        self.may_end_locks(Some(name), Duration::ZERO, "loses its connections");
        self.scene.brokers().disconnect(name);
    }

    async fn crash_actor(&self, chance: &Chance) {
        let Some(member) = self.any_member(chance) else { return };
        let Some(handle) = member.handle() else { return };
        // `note_end` judges a member that has ended
        let Ok(status) = handle.status().await else { return };

        let actors = status.actors.iter().map(|actor| actor.name.to_string());
        let children = Vec::from_iter(actors.filter(|name| name != "consumer-system"));
        let Some(child) = chance.one_of(&children) else {
            return self.violated(format!("a status lists no actors: {}", member.process().name()));
        };

        self.count("panics of actors");
        self.may_end_locks(
            Some(member.process().name_at_brokers()),
            Duration::ZERO,
            &format!("{child} crashes"),
        );
        handle.address().do_send(CrashChild(child));
    }

    fn evict(&self, chance: &Chance) {
        let Some(member) = self.any_member(chance) else { return };
        let process = member.process();

        self.count("evictions");
        self.scene.trace.log(format_args!("{} is evicted", process.name()));
        self.scene.brokers().evict(GROUP, process.name_at_brokers());
    }

    async fn pause(&self, chance: &Chance) {
        let Some(member) = self.any_member(chance) else { return };
        let Some(handle) = member.handle() else { return };
        let partition = self.scene.any_partition(chance);
        let lasts = chance.millis(200, 20_000);

        self.count("pauses");
        let outcome = handle.pause([partition.clone()]).await;
        let name = member.process().name();
        self.scene.trace.log(format_args!("{name} pauses {partition} for {lasts:?}: {outcome:?}"));

        sleep(lasts).await;
        // the member may have ended by now
        let _ = handle.resume([partition]).await;
    }
}
