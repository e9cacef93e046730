//! Queries that block the actor compete with a backlog.

use std::thread;
use std::time::Duration;

use crate::Result;
use crate::clients::{Clients, Requests};
use crate::database::Database;
use crate::ledger::{Calls, Work};
use crate::orders::Backlog;
use crate::process::{Exit, Service};
use crate::service::Settings;
use crate::table::Table;

const SLOW_QUERY: Duration = Duration::from_millis(150);
const MEASURED: Duration = Duration::from_secs(10);
/// Enough for 25 s, because a partition gets through at most 200 records a second.
const BACKLOG: u32 = 5_000;

struct Run {
    seconds: f64,
    records: Calls,
    queries: Calls,
    requests: Requests,
    lateness: Duration,
    exit: Exit,
}

impl Run {
    fn percent(&self, calls: Calls) -> f64 {
        100.0 * calls.time.as_secs_f64() / self.seconds
    }

    fn rate(&self, calls: Calls) -> f64 {
        f64::from(calls.count) / self.seconds
    }
}

pub fn measure(runs: u32) -> Result {
    let backlog = Backlog::start(BACKLOG)?;
    let variants = [
        ("Records block", (Work::Blocking, SLOW_QUERY)),
        ("Records await", (Work::Awaiting, SLOW_QUERY)),
        ("Records await, quick queries", (Work::Awaiting, Duration::ZERO)),
    ];
    let table = Table::measure("Fairness", &variants, runs, |(work, query)| run(&backlog, work, query))?;

    table.median("Records' share of the time, %", "At least 33 if they block", 0, |run| {
        run.percent(run.records)
    });
    table.median("Queries' share of the time, %", "At least 33 if they block", 0, |run| {
        run.percent(run.queries)
    });
    table.median("Records/s", "", 0, |run| run.rate(run.records));
    table.median("Queries/s", "", 1, |run| run.rate(run.queries));
    table.sum("Failed requests", "", |run| run.requests.failed());
    table.seconds("The slowest request", "", |run| run.requests.slowest);
    table.lateness_and_exit(|run| (run.lateness, &run.exit));
    Ok(())
}

fn run(backlog: &Backlog, work: Work, query_time: Duration) -> Result<Run> {
    let database = Database::create()?;
    let service = Service::start(&Settings { query_time, ..Settings::new(backlog, &database, work) })?;
    let clients = Clients::start(&service.address);

    service.first_call()?;
    let before = service.figures()?;
    thread::sleep(MEASURED);
    let after = service.figures()?;
    backlog.require_rest(database.furthest_end()?)?;

    Ok(Run {
        seconds: (after.uptime - before.uptime).as_secs_f64(),
        records: after.usage.records.since(before.usage.records),
        queries: after.usage.queries.since(before.usage.queries),
        lateness: after.lateness,
        requests: clients.stop(),
        exit: service.terminate()?,
    })
}
