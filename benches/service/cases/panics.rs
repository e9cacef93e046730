//! One record early in each partition's backlog panics in every attempt.

use std::time::Duration;

use crate::Result;
use crate::clients::{Clients, Requests};
use crate::database::Database;
use crate::ledger::Work;
use crate::orders::{ALL_PARTITIONS, Backlog};
use crate::process::{Exit, Service, first_seen};
use crate::service::{Figures, Settings};
use crate::table::Table;

const BACKLOG: u32 = 500;
const BAD_OFFSET: usize = 10;

struct Run {
    until_last_letter: Option<Duration>,
    dead_letters: u32,
    requests: Requests,
    wrong_totals: u32,
    figures: Figures,
    exit: Exit,
}

pub fn measure(runs: u32) -> Result {
    let backlog = Backlog::with_bad_order(BACKLOG, BAD_OFFSET)?;
    let variants = [("Records block", Work::Blocking), ("Records await", Work::Awaiting)];
    let table = Table::measure("Panics", &variants, runs, |work| run(&backlog, work))?;

    table.seconds("From the first call to the eighth dead letter", "At most 5", |run| run.until_last_letter);
    table.median("Dead letters of a run", "8", 0, |run| run.dead_letters.into());
    table.median("Restarts of a run", "", 0, |run| run.figures.restarts as f64);
    table.sum("Failed requests", "0", |run| run.requests.failed());
    table.sum("Answered requests", "", |run| run.requests.answered);
    table.seconds("The slowest request", "", |run| run.requests.slowest);
    table.sum("Wrong totals", "0", |run| run.wrong_totals);
    table.lateness_and_exit(|run| (run.figures.lateness, &run.exit));
    Ok(())
}

fn run(backlog: &Backlog, work: Work) -> Result<Run> {
    let earlier_letters = backlog.dead_letters()?;
    let dead_letters = || backlog.dead_letters().map(|all| all - earlier_letters);

    let database = Database::create()?;
    let service = Service::start(&Settings::new(backlog, &database, work))?;
    let clients = Clients::start(&service.address);

    let first_call = service.first_call()?;
    let last_letter = first_seen(|| Ok(dead_letters()? >= ALL_PARTITIONS))?;

    // orders that are still missing after this wait show as wrong totals
    first_seen(|| Ok(database.stored()? == backlog.storable()))?;
    Ok(Run {
        until_last_letter: last_letter.map(|time| time - first_call),
        requests: clients.stop(),
        wrong_totals: service.wrong_totals(backlog)?,
        figures: service.figures()?,
        exit: service.terminate()?,
        dead_letters: dead_letters()?,
    })
}
