//! The PostgreSQL server of the case `postgres`. Each run gets empty tables, whose rows are then compared with its report
//! and with its group's offsets.

use troupe_cluster::Postgres;

use crate::Result;
use crate::cases::{GATHERED, Workload};
use crate::contender::Report;
use crate::servers::Servers;

const SCHEMA: &str = include_str!("../../examples/postgres/schema.sql");

/// Starts the server, and creates the topic that the recipes name for their dead letters.
pub fn start(servers: &Servers) -> Result<Postgres> {
    servers.create_topic("invoices.dead", 1, 1)?;

    eprintln!("starting PostgreSQL");
    let database = Postgres::start();

    // it would take a core during some runs and not during others
    database.query("alter system set autovacuum = off")?;
    database.query("select pg_reload_conf()")?;
    Ok(database)
}

/// Returns the bytes that a tuned contender fetches per partition. With 32 KiB, rdkafka would gather too slowly.
pub fn fetch_bytes(workload: &Workload) -> i32 {
    if workload.variant == GATHERED { 128 << 10 } else { 32 << 10 }
}

/// Creates empty tables, and adds the database and the recipe to a contender's command.
pub fn prepare<'a>(
    command: &mut Vec<String>,
    workload: &Workload,
    servers: &'a Servers,
) -> Result<&'a Postgres> {
    let database = servers.database.as_ref().ok_or("the setup has no database")?;

    database.query("drop schema public cascade; create schema public")?;
    database.query(SCHEMA)?;
    // or one would begin during a later run
    database.query("checkpoint")?;

    command.push(format!("database={}", database.url()));
    command.push(format!("recipe={}", workload.variant));
    Ok(database)
}

/// Runs a contender once in a new group. It must have stored one row for each record that it reports, and committed them.
pub fn run(mut command: Vec<String>, workload: &Workload, servers: &Servers) -> Result<Report> {
    let database = prepare(&mut command, workload, servers)?;
    let group = format!("postgres-{:08x}", fastrand::u32(..));
    command.push(format!("group.id={group}"));

    let report = Report::of(&command, workload)?;
    let handled = report.get("records").unwrap_or_default() as i64;

    let is_gathered = workload.variant == GATHERED;
    let table = if is_gathered { "invoices" } else { "keyed_invoices" };
    let rows = number(database, &format!("select count(*) from {table}"))?;
    if rows != handled {
        return Err(format!("the table {table} has {rows} rows, but the contender reports {report}").into());
    }

    let offsets = servers.client().committed_offsets(&group, &workload.topic.name())?;
    for (&partition, &offset) in &offsets {
        let sql = if is_gathered {
            format!("select next_offset from kafka_offsets where part = {partition}")
        } else {
            format!("select count(*) from keyed_invoices where part = {partition} and position < {offset}")
        };

        let stored = number(database, &sql)?;
        if stored != offset {
            let commit = format!("group {group} has committed offset {offset} of partition {partition}");
            return Err(format!("{commit}, but `{sql}` returns {stored}").into());
        }
    }

    // at the end of a run, calls by key can finish beyond a record whose call never began
    let least = if is_gathered { rows } else { rows - rows / 100 };
    let committed: i64 = offsets.values().sum();
    if !(least..=rows).contains(&committed) {
        return Err(
            format!("group {group} has committed {committed} records, but {table} has {rows} rows").into()
        );
    }
    Ok(report)
}

fn number(database: &Postgres, sql: &str) -> Result<i64> {
    let text = database.query(sql)?;
    text.parse().map_err(|_| format!("`{sql}` returns {text:?} instead of a number").into())
}
