//! The load, and the faults of the store, the brokers and the processes. The application injects its own.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe::testkit::internals::{AnyFault, Chance, Event};
use kafka_troupe::testkit::{Fault, Run};
use kafka_troupe_actors::testkit::Fate;
use kafka_troupe_proto::ErrorCode;
use kafka_troupe_proto::kafka::frame::ApiKey;
use tokio::time::{Instant, sleep_until};

use super::input::{DEAD_LETTERS, OUTPUT, PARTITIONS, RETRIES};
use super::plan::Feature;
use super::recreation::stop_leader;
use super::scene::{Scene, TROUBLED};
use super::store::Outage;

struct Faults {
    run: Run,
    scene: Arc<Scene>,
    has_long_outage_begun: Cell<bool>,
    are_letters_refused: Cell<bool>,
}

/// Adds the faults of the scene's plan to a run.
pub fn add(run: &Run, scene: &Arc<Scene>) {
    let faults = Rc::new(Faults {
        run: run.clone(),
        scene: Arc::clone(scene),
        has_long_outage_begun: Cell::new(false),
        are_letters_refused: Cell::new(false),
    });
    run.set_fault_duration(TROUBLED);

    let listening = Rc::clone(&faults);
    run.listen(move |event| listening.note(event));

    faults.begin_first_outages();
    faults.add_recurring();
    if scene.plan.has(Feature::SlowWrites) {
        faults.delay_writes();
    }
}

impl Faults {
    /// Begins the outages that the first member meets. They are the same in each story of a seed.
    fn begin_first_outages(self: &Rc<Self>) {
        let scene = &self.scene;
        let chance = Chance::new(scene.plan.seed, 0);

        if scene.strikes(Feature::LongOutage, 2, &chance) {
            self.begin_long_outage(&chance);
        } else if scene.strikes(Feature::ShortOutages, 12, &chance) {
            self.begin_short_outage(&chance);
        }

        if scene.strikes(Feature::LetterOutages, 6, &chance) {
            let faults = Rc::clone(self);
            actix::spawn(async move { faults.refuse_letters(&chance).await });
        }
    }

    fn add_recurring(self: &Rc<Self>) {
        let plan = &self.scene.plan;
        let seconds = Duration::from_secs;

        self.repeat("records", seconds(1), async |faults, chance| faults.produce(chance));

        if plan.has(Feature::LongOutage) && !self.has_long_outage_begun.get() {
            // only its first occurrence has an effect, within 10 s
            self.repeat("long-outage", seconds(5), async |faults, chance| {
                faults.begin_long_outage(chance);
                faults.await_store().await;
            });
        }
        if plan.has(Feature::ShortOutages) {
            self.repeat("short-outage", seconds(13), async |faults, chance| {
                faults.begin_short_outage(chance);
                faults.await_store().await;
            });
        }
        if plan.has(Feature::LetterOutages) {
            self.repeat("letter-outage", seconds(8), Self::refuse_letters);
        }

        if plan.has(Feature::StaleBroker) {
            self.repeat("leader-outage", seconds(20), async |faults, chance| {
                stop_leader(&faults.scene, chance.millis(5_000, 40_000)).await;
            });
        }

        if plan.has(Feature::Aborts) {
            self.run.repeat(Fault::AbortedTransaction, seconds(9));
        }
        if plan.has(Feature::HandOvers) {
            self.run.repeat(Fault::Join, seconds(22));
            self.run.repeat(Fault::Leave, seconds(22));
        }
        if plan.has(Feature::Kills) {
            self.run.repeat(Fault::Kill, seconds(26));
        }
        if plan.has(Feature::Kills) && plan.has(Feature::LetterOutages) {
            self.repeat("kill-during-letter-outage", seconds(14), async |faults, _| {
                faults.kill_if_letters_are_refused();
            });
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

    /// Counts the simulation's faults, and checks that no process ends by itself.
    fn note(self: &Rc<Self>, event: &Event) {
        let scene = &self.scene;
        scene.journal().has_had_fault |= matches!(event, Event::Fault { .. });

        match event {
            Event::Fault { fault: AnyFault::BuiltIn(Fault::Kill), process: Some(name) } => {
                let are_letters_refused = self.are_letters_refused.get();
                scene.count(if are_letters_refused { "kills while letters are refused" } else { "kills" });
                scene.journal().departing.insert(name.clone());
            }
            Event::Fault { fault: AnyFault::BuiltIn(Fault::Join | Fault::Leave), .. } => {
                scene.count("hand-overs");
            }
            Event::Fault { fault: AnyFault::BuiltIn(Fault::AbortedTransaction), .. } => scene.count("aborts"),
            Event::Leaving(name) => {
                scene.journal().departing.insert(name.clone());
                self.refuse_writes_of_shutdown(name);
            }
            Event::Ended(name) => {
                let is_expected = scene.journal().departing.remove(name);
                if !is_expected {
                    scene.violated(format!("unexpected end: {name} has ended by itself"));
                }
            }
            _ => {}
        }
    }

    fn refuse_writes_of_shutdown(self: &Rc<Self>, process: &str) {
        if !self.scene.plan.has(Feature::RefusalsAtShutdown) || !self.scene.is_troubled() {
            return;
        }

        self.scene.count("shutdowns while writes are refused");
        let chance = Chance::new(self.scene.plan.seed, process.bytes().map(u64::from).sum());
        let faults = Rc::clone(self);
        actix::spawn(async move { faults.refuse_letters(&chance).await });
    }

    fn produce(&self, chance: &Chance) {
        if self.scene.journal().awaits_recreation {
            return;
        }

        let partition = chance.draw(|rng| rng.i32(0..PARTITIONS));
        let count = chance.draw(|rng| rng.usize(1..=4));
        self.scene.produce(partition, count);
    }

    fn begin_long_outage(&self, chance: &Chance) {
        if !self.has_long_outage_begun.replace(true) {
            self.scene.count("long outages");
            self.take_store_down(chance.millis(35_000, 50_000), chance);
        }
    }

    fn begin_short_outage(&self, chance: &Chance) {
        if self.scene.store.outage().is_none() {
            self.scene.count("short outages");
            self.take_store_down(chance.millis(500, 8_000), chance);
        }
    }

    fn take_store_down(&self, duration: Duration, chance: &Chance) {
        let scene = &self.scene;
        let hangs = chance.once_in(2);

        scene.trace.log(format_args!("the store is down for {duration:?}; requests hang: {hangs}"));
        scene.store.go_down(Outage { until: Instant::now() + duration, hangs });
    }

    async fn await_store(&self) {
        if let Some(outage) = self.scene.store.outage() {
            sleep_until(outage.until).await;
        }
    }

    /// Lets the topics of letters and retries, and perhaps that of the output, lack replicas for a while, unless they already do.
    async fn refuse_letters(&self, chance: &Chance) {
        if self.are_letters_refused.get() {
            return;
        }

        let scene = &self.scene;
        let until = scene.calm_at.min(Instant::now() + chance.millis(2_000, 20_000));
        scene.count("outages of letters");

        scene.trace.log(format_args!("the brokers refuse letters"));
        self.set_error_of_letters(Some(ErrorCode::NotEnoughReplicas));
        sleep_until(until).await;

        scene.trace.log(format_args!("the brokers accept letters"));
        self.set_error_of_letters(None);
    }

    fn set_error_of_letters(&self, error: Option<ErrorCode>) {
        self.are_letters_refused.set(error.is_some());
        for topic in [DEAD_LETTERS, RETRIES] {
            self.scene.brokers().refuse_produce(topic, error);
        }

        if self.scene.plan.has(Feature::OutputOutages) {
            self.scene.brokers().refuse_produce(OUTPUT, error);
        }
    }

    /// A kill is most dangerous while a letter exists only in the process.
    fn kill_if_letters_are_refused(&self) {
        if self.are_letters_refused.get()
            && let Some(oldest) = self.run.running().first()
        {
            oldest.process().kill();
        }
    }

    fn delay_writes(&self) {
        let scene = Arc::clone(&self.scene);
        let chance = Chance::new(scene.plan.seed, 1);

        self.run.set_script(move |request| {
            if request.api != ApiKey::Produce.code() || !scene.is_troubled() {
                return Fate::Respond;
            }

            scene.count("slow writes");
            Fate::ApplyLate(chance.millis(100, 2_000))
        });
    }
}
