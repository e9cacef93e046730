//! The services of one group follow each other through a backlog, and each is ended by SIGTERM.

use std::thread;
use std::time::Duration;

use crate::Result;
use crate::clients::{Clients, Requests};
use crate::database::Database;
use crate::ledger::Work;
use crate::orders::{ALL_PARTITIONS, Backlog};
use crate::process::{Exit, Service, first_seen};
use crate::service::Settings;
use crate::table::{Table, spread};

/// The signals are spread evenly over this time after the first call.
const LONGEST_ROUND: Duration = Duration::from_millis(400);
/// Enough for 1.5 s, because a partition gets through at most 200 records a second.
const BACKLOG_PER_ROUND: u32 = 300;
/// The backlog that remains for the service that looks for repeats.
const RESERVE: u32 = 2_000;

struct Round {
    requests: Requests,
    exit: Exit,
}

struct Run {
    rounds: Vec<Round>,
    stored: u32,
    skipped: u32,
    repeats: u32,
    dead_letters: u32,
}

impl Run {
    fn sum(&self, count: impl Fn(&Round) -> u32) -> u32 {
        self.rounds.iter().map(count).sum()
    }
}

pub fn measure(signals: u32) -> Result {
    let backlog = Backlog::start(signals * BACKLOG_PER_ROUND + RESERVE)?;
    let name = format!("{signals} SIGTERMs");
    let table = Table::measure("Signals", &[(&name, signals)], 1, |signals| run(&backlog, signals))?;

    table.sum("Dead letters", "0", |run| run.dead_letters);
    table.sum("Repeated records", "0", |run| run.repeats);
    table.sum("Skipped records", "0", |run| run.skipped);
    table.sum("Stored records", "", |run| run.stored);
    table.sum("Exit codes other than 0", "0", |run| run.sum(|round| u32::from(!round.exit.status.success())));
    table.row("From SIGTERM to the exit, s", "", |runs| {
        spread(runs.iter().flat_map(|run| &run.rounds).map(|round| round.exit.took.as_secs_f64()), 2)
    });
    table.sum("Requests that get 503", "", |run| run.sum(|round| round.requests.refused));
    table.sum("Answered requests", "", |run| run.sum(|round| round.requests.answered));
    Ok(())
}

fn run(backlog: &Backlog, signals: u32) -> Result<Run> {
    let database = Database::create()?;
    let settings = Settings { retries: 0, ..Settings::new(backlog, &database, Work::Awaiting) };

    let mut rounds = Vec::new();
    for number in 0..signals {
        let work = if number.is_multiple_of(2) { Work::Awaiting } else { Work::Blocking };
        let round = round(&Settings { work, ..settings.clone() }, LONGEST_ROUND * number / signals)?;
        if !round.exit.status.success() {
            eprintln!("Signal {}: {}", number + 1, round.exit.status);
        }
        rounds.push(round);
    }

    backlog.require_rest(database.furthest_end()?)?;
    advance_each_partition(&settings, &database)?;

    let stored = database.stored()?;
    Ok(Run {
        rounds,
        stored,
        skipped: database.ends()?.values().sum::<u32>() - stored,
        repeats: database.repeats()?,
        dead_letters: backlog.dead_letters()?,
    })
}

fn round(settings: &Settings, length: Duration) -> Result<Round> {
    let service = Service::start(settings)?;
    let clients = Clients::start(&service.address);

    // a service that responds has installed its signal handlers
    service.figures()?;
    service.first_call()?;
    thread::sleep(length);

    Ok(Round { exit: service.terminate()?, requests: clients.stop() })
}

/// Runs one more service until each partition has a new order, because only a successor shows a repeat.
fn advance_each_partition(settings: &Settings, database: &Database) -> Result {
    let before = database.ends()?;
    let service = Service::start(settings)?;
    service.figures()?;

    let advanced = first_seen(|| {
        let ends = database.ends()?;
        let advanced = ends.iter().filter(|&(partition, end)| Some(end) > before.get(partition));
        Ok(advanced.count() == ALL_PARTITIONS as usize)
    })?;

    service.terminate()?;
    advanced.map(drop).ok_or_else(|| "the last service has not read every partition".into())
}
