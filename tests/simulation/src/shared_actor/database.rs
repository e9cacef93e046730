//! The database from which a supervised actor loads its state. While it is down, no instance can start.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kafka_troupe::HandlerResult;
use kafka_troupe::testkit::internals::Chance;
use tokio::time::{Instant, sleep};

use crate::INJECTED_PANIC;

/// What an outage does to a start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Symptom {
    FactoryFails,
    FactoryPanics,
    /// The factory returns only when the outage is over.
    FactoryWaits,
    StartedPanics,
}

#[derive(Clone, Copy)]
struct Outage {
    symptom: Symptom,
    until: Instant,
}

#[derive(Default)]
pub struct Database(Mutex<Option<Outage>>);

impl Database {
    /// How long after an outage an actor may still wait for its next start.
    pub const RESTART_DELAY: Duration = Duration::from_secs(5);

    /// Begins an outage of some seconds, which is over by `calm_at`.
    pub fn go_down(&self, chance: &Chance, calm_at: Instant) -> Symptom {
        use Symptom::*;

        let symptoms = [FactoryFails, FactoryPanics, FactoryWaits, StartedPanics];
        let symptom = chance.one_of(&symptoms).expect("there are symptoms");
        let until = calm_at.min(Instant::now() + chance.millis(200, 7_000));

        *self.last_outage() = Some(Outage { symptom, until });
        symptom
    }

    /// Does the work of a factory.
    pub async fn load(&self, chance: &Chance) -> HandlerResult {
        if chance.once_in(2) {
            sleep(chance.millis(1, 100)).await;
        }
        while self.symptom() == Some(Symptom::FactoryWaits) {
            sleep(Duration::from_millis(100)).await;
        }

        match self.symptom() {
            Some(Symptom::FactoryFails) => Err("the database is down".into()),
            Some(Symptom::FactoryPanics) => panic!("{INJECTED_PANIC}"),
            _ => Ok(()),
        }
    }

    /// Does the work of `Actor::started`.
    pub fn connect(&self) {
        assert!(self.symptom() != Some(Symptom::StartedPanics), "{INJECTED_PANIC}");
    }

    fn symptom(&self) -> Option<Symptom> {
        self.last_outage().filter(|outage| Instant::now() < outage.until).map(|outage| outage.symptom)
    }

    fn last_outage(&self) -> MutexGuard<'_, Option<Outage>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
