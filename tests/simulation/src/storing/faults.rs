//! The faults of the store, the brokers and the processes. The application injects its own.

use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_actors::testkit::Fate;
use kafka_troupe_proto::ErrorCode;
use kafka_troupe_proto::kafka::frame::ApiKey;
use tokio::time::Instant;

use super::fleet::Fleet;
use super::input::{DEAD_LETTERS, RETRIES};
use super::plan::Feature;
use super::scene::Scene;
use super::store::Outage;

pub struct Faults {
    scene: Arc<Scene>,
    /// When the long outage of the store begins, unless the run has none or it has begun.
    long_outage_at: Option<Instant>,
    /// When the brokers accept letters again, while they refuse them.
    letters_refused_until: Option<Instant>,
}

impl Faults {
    /// Injects the faults that are present when the first member starts.
    pub fn begin(scene: &Arc<Scene>) -> Self {
        let mut faults = Self { scene: Arc::clone(scene), long_outage_at: None, letters_refused_until: None };

        if scene.plan.has(Feature::LongOutage) {
            // in half of the runs, the first listener meets the outage
            let delay = if scene.chance.once_in(2) { Duration::ZERO } else { scene.chance.millis(0, 10_000) };
            faults.long_outage_at = Some(Instant::now() + delay);
        }
        if scene.plan.has(Feature::SlowWrites) {
            faults.delay_writes();
        }
        faults.disturb_store();
        faults.disturb_letters();

        faults
    }

    pub async fn inject(&mut self, fleet: &mut Fleet) -> Result<(), String> {
        self.disturb_store();
        self.disturb_letters();

        let scene = &self.scene;
        if scene.strikes(Feature::Aborts, 8) && scene.brokers.abort_transactions() > 0 {
            scene.count("aborts");
        }

        // a kill is most dangerous while a letter exists only in the process
        let are_letters_refused = self.letters_refused_until.is_some();
        if scene.strikes(Feature::Kills, if are_letters_refused { 10 } else { 30 }) {
            scene.count(if are_letters_refused { "kills while letters are refused" } else { "kills" });
            fleet.kill_and_replace().await?;
        } else if scene.strikes(Feature::HandOvers, 12) {
            scene.count("hand-overs");
            fleet.hand_over().await?;
        }

        Ok(())
    }

    /// Ends the faults that do not end by themselves.
    pub fn end(mut self) {
        self.accept_letters();
    }

    fn disturb_store(&mut self) {
        let scene = &self.scene;
        let now = Instant::now();

        let duration = if self.long_outage_at.is_some_and(|begins| begins <= now) {
            self.long_outage_at = None;
            scene.count("long outages");
            scene.chance.millis(35_000, 50_000)
        } else if scene.store.outage().is_none() && scene.strikes(Feature::ShortOutages, 12) {
            scene.count("short outages");
            scene.chance.millis(500, 8_000)
        } else {
            return;
        };

        let hangs = scene.chance.once_in(2);
        scene.trace.log(format_args!("the store is down for {duration:?}; requests hang: {hangs}"));
        scene.store.go_down(Outage { until: now + duration, hangs });
    }

    fn disturb_letters(&mut self) {
        match self.letters_refused_until {
            Some(until) if until <= Instant::now() => self.accept_letters(),
            None if self.scene.strikes(Feature::LetterOutages, 6) => self.refuse_letters(),
            _ => {}
        }
    }

    fn refuse_letters(&mut self) {
        let scene = &self.scene;
        let duration = scene.chance.millis(2_000, 20_000);
        scene.count("outages of letters");
        scene.trace.log(format_args!("the brokers refuse letters for {duration:?}"));

        self.letters_refused_until = Some(Instant::now() + duration);
        for topic in [DEAD_LETTERS, RETRIES] {
            scene.brokers.refuse_produce(topic, Some(ErrorCode::NotEnoughReplicas));
        }
    }

    fn accept_letters(&mut self) {
        self.scene.trace.log(format_args!("the brokers accept letters"));

        self.letters_refused_until = None;
        for topic in [DEAD_LETTERS, RETRIES] {
            self.scene.brokers.refuse_produce(topic, None);
        }
    }

    fn delay_writes(&self) {
        // the brokers belong to the scene, so a strong reference would never be freed
        let scene = Arc::downgrade(&self.scene);

        self.scene.brokers.set_script(move |request| match scene.upgrade() {
            Some(scene) if request.api == ApiKey::Produce.code() && scene.is_troubled() => {
                scene.count("slow writes");
                Fate::ApplyLate(scene.chance.millis(100, 2_000))
            }
            _ => Fate::Respond,
        });
    }
}
