//! Output without a terminal: each update as tables or as one line of JSON.

use std::io::{self, Write};

use kafka_troupe::admin::MoveStage;
use serde::Serialize;

use super::super::Coordination;
use super::super::snapshot::Snapshot;
use super::cells;
use super::columns::{Column, lines};
use super::rows::{Member, Row};
use super::view::{Failure, Totals, View};
use crate::output::Output;
use crate::output::shown::shown;

/// The JSON line for a successful read.
#[derive(Serialize)]
struct Read<'a> {
    taken_ms: i64,
    group: &'a str,
    coordination: Coordination,
    #[serde(skip_serializing_if = "Option::is_none")]
    stage: Option<&'static str>,
    exists: bool,
    r#type: Option<String>,
    state: Option<String>,
    #[serde(flatten)]
    totals: Totals,
    members: Vec<Member<'a>>,
    partitions: Vec<Row<'a>>,
    errors: &'a [String],
}

/// The JSON line for a failed read.
#[derive(Serialize)]
struct NotRead<'a> {
    group: &'a str,
    error: &'a str,
    failing_since_ms: i64,
}

/// Prints the result of the last read.
pub fn print(out: &mut impl Write, output: Output, group: &str, view: &View) -> io::Result<()> {
    match (output, &view.failure, view.latest()) {
        (Output::Json, Some(failure), _) => json(out, &not_read(group, failure))?,
        (Output::Json, None, Some(latest)) => json(out, &read(view, latest))?,
        (_, None, Some(latest)) => tables(out, view, latest)?,
        // The caller writes the error to stderr.
        _ => {}
    }

    out.flush()
}

fn json(out: &mut impl Write, line: &impl Serialize) -> io::Result<()> {
    serde_json::to_writer(&mut *out, line)?;
    writeln!(out)
}

fn not_read<'a>(group: &'a str, failure: &'a Failure) -> NotRead<'a> {
    NotRead { group, error: &failure.why, failing_since_ms: failure.since_ms }
}

fn read<'a>(view: &'a View, latest: &'a Snapshot) -> Read<'a> {
    Read {
        taken_ms: latest.view.taken_ms,
        group: &latest.view.group,
        coordination: latest.coordination,
        stage: latest.stage.map(MoveStage::name),
        exists: latest.exists,
        r#type: latest.kafka_type(),
        state: latest.kafka_state(),
        totals: view.totals(),
        members: view.members(),
        partitions: view.rows(),
        errors: &latest.view.errors,
    }
}

/// Prints the title, the totals, the warnings and both lists. Ages are those at the time of the snapshot.
fn tables(out: &mut impl Write, view: &View, latest: &Snapshot) -> io::Result<()> {
    let taken_ms = latest.view.taken_ms;
    writeln!(out, "{}", cells::title(latest, taken_ms))?;
    writeln!(out, "{}", cells::totals(&view.totals()))?;
    for error in &latest.view.errors {
        writeln!(out, "warning: {}", shown(error))?;
    }

    table(out, cells::members(&view.members(), taken_ms, ""))?;
    table(out, cells::partitions(&view.rows(), taken_ms, ""))?;
    writeln!(out)
}

fn table(out: &mut impl Write, columns: Vec<Column>) -> io::Result<()> {
    let (head, rows) = lines(columns, usize::MAX);
    writeln!(out, "\n{head}")?;
    for row in rows {
        writeln!(out, "{row}")?;
    }

    Ok(())
}

#[cfg(test)]
mod tests;
