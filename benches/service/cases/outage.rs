//! The database is down, so that the actor cannot start.

use std::thread;
use std::time::{Duration, Instant};

use crate::Result;
use crate::clients::{Clients, Requests};
use crate::database::Database;
use crate::ledger::Work;
use crate::orders::Backlog;
use crate::process::{Exit, POLL, Service, first_seen};
use crate::service::{Figures, Settings};
use crate::table::Table;

const BACKLOG: u32 = 250;
/// The time from the first call to an outage during the backlog.
const GOOD_TIME: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
enum Onset {
    DuringBacklog,
    BeforeStart,
}

/// What `/readyz` has said during the outage.
#[derive(Default)]
struct Alarm {
    delay: Option<Duration>,
    /// The polls after the first failing one that have found another state.
    lapses: u32,
    last_reasons: Vec<String>,
}

/// The times from the repair.
struct Recovery {
    until_record: Option<Duration>,
    until_healthy: Option<Duration>,
}

struct Run {
    alarm: Alarm,
    recovery: Recovery,
    requests: Requests,
    missing: u32,
    wrong_totals: u32,
    dead_letters: u32,
    figures: Figures,
    exit: Exit,
}

pub fn measure(outage: Duration) -> Result {
    let backlog = Backlog::start(BACKLOG)?;
    let title = format!("An outage of {} s", outage.as_secs());
    let variants = [("During the backlog", Onset::DuringBacklog), ("From the start", Onset::BeforeStart)];
    let table = Table::measure(&title, &variants, 1, |onset| run(&backlog, onset, outage))?;

    table.seconds("Until health fails", "It fails", |run| run.alarm.delay);
    table.sum("Later polls at which it does not fail", "0", |run| run.alarm.lapses);
    table.seconds("From the repair to the next record", "It recovers", |run| run.recovery.until_record);
    table.seconds("From the repair until it is healthy", "It recovers", |run| run.recovery.until_healthy);
    table.sum("Records that are not stored", "0", |run| run.missing);
    table.sum("Dead letters", "0", |run| run.dead_letters);
    table.sum("Wrong totals", "0", |run| run.wrong_totals);
    table.sum("Requests that get 503", "", |run| run.requests.refused);
    table.sum("Requests without a response", "0", |run| run.requests.broken);
    table.lateness_and_exit(|run| (run.figures.lateness, &run.exit));

    for ((name, _), runs) in variants.iter().zip(table.columns()) {
        println!("\n{name}, health says before the repair:\n");
        runs.iter().flat_map(|run| &run.alarm.last_reasons).for_each(|reason| println!("- {reason}"));
    }
    Ok(())
}

fn run(backlog: &Backlog, onset: Onset, outage: Duration) -> Result<Run> {
    let earlier_letters = backlog.dead_letters()?;
    let database = Database::create()?;
    if let Onset::BeforeStart = onset {
        database.take_down()?;
    }

    let service = Service::start(&Settings::new(backlog, &database, Work::Blocking))?;
    let clients = Clients::start(&service.address);
    if let Onset::DuringBacklog = onset {
        service.first_call()?;
        thread::sleep(GOOD_TIME);
        database.take_down()?;
    }

    let alarm = watch_health(&service, outage)?;
    let recovery = repair(&service, &database)?;

    first_seen(|| Ok(database.stored()? == backlog.storable()))?;
    Ok(Run {
        alarm,
        recovery,
        requests: clients.stop(),
        missing: backlog.storable() - database.stored()?,
        wrong_totals: service.wrong_totals(backlog)?,
        figures: service.figures()?,
        exit: service.terminate()?,
        dead_letters: backlog.dead_letters()? - earlier_letters,
    })
}

fn watch_health(service: &Service, outage: Duration) -> Result<Alarm> {
    let began = Instant::now();
    let mut alarm = Alarm::default();

    while began.elapsed() < outage {
        let readiness = service.readiness()?;
        if readiness.health == "failing" {
            alarm.delay.get_or_insert_with(|| began.elapsed());
        } else if alarm.delay.is_some() {
            alarm.lapses += 1;
        }

        alarm.last_reasons = readiness.why;
        thread::sleep(POLL);
    }
    Ok(alarm)
}

fn repair(service: &Service, database: &Database) -> Result<Recovery> {
    let stored = database.stored()?;
    database.repair()?;
    let repaired = Instant::now();

    let (mut until_record, mut until_healthy) = (None, None);
    first_seen(|| {
        if database.stored()? > stored {
            until_record.get_or_insert_with(|| repaired.elapsed());
        }
        if service.readiness()?.health == "healthy" {
            until_healthy.get_or_insert_with(|| repaired.elapsed());
        }
        Ok(until_record.is_some() && until_healthy.is_some())
    })?;
    Ok(Recovery { until_record, until_healthy })
}
