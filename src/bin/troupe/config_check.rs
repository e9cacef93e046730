//! `troupe config check`.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};
use std::path::PathBuf;

use kafka_troupe::files;
use kafka_troupe_proto::config::{CheckedProperty, Treatment, check_file};
use kafka_troupe_proto::input::excerpt;

use crate::exit::{Answer, Failure, Outcome, finish};
use crate::output::old::print_lines;
use crate::output::{self, Column, Output, Row, or_dash};

/// How many rows of each treatment the table lists for keys that Troupe does not know and for overridden
/// lines.
const MAX_ROWS: usize = 20;

/// The table shows only an excerpt of a longer key.
const MAX_KEY_BYTES: usize = 100;

/// The table shows only an excerpt of a longer value.
const MAX_VALUE_BYTES: usize = 300;

#[derive(clap::Subcommand)]
pub enum Command {
    /// Show how Troupe treats each property of a consumer.properties file
    ///
    /// Exits with 0 if a consumer can start with this file alone, and with 1 if not. group.id, and
    /// bootstrap.servers or zookeeper.connect, must be in the file, even if you normally pass them as flags.
    Check(Args),
}

impl Command {
    pub async fn run(self, output: Output) -> Outcome {
        let Self::Check(args) = self;
        run(&args, output)
    }
}

#[derive(clap::Args)]
pub struct Args {
    /// The properties file (at most 1 MiB)
    file: PathBuf,
}

fn run(args: &Args, output: Output) -> Outcome {
    let text = files::read_properties(&args.file).map_err(Failure::usage)?;
    let checked = check_file(&text);

    let rows = if output == Output::Json { checked.clone() } else { table_rows(&checked) };
    let printed = match output {
        Output::Table if io::stdout().is_terminal() => print_lines(&narrow_table(&rows)),
        _ => output.print(&rows),
    };
    if printed.is_ok() && rows.len() < checked.len() {
        say!("{} more lines are not shown; --output json lists all", checked.len() - rows.len());
    }

    let (answer, summary) = summary(&checked);
    if printed.is_ok() || answer == Answer::No {
        say!("{}: {summary}", args.file.display());
    }

    finish(printed, Ok(answer))
}

/// Every property that is in effect, and the first [`MAX_ROWS`] other ones of each treatment.
fn table_rows(checked: &[CheckedProperty]) -> Vec<CheckedProperty> {
    let mut rows = Vec::new();
    let mut others_listed = BTreeMap::<Treatment, usize>::new();

    for property in checked {
        // Only a property that Troupe applies has a default.
        let is_in_effect = property.default.is_some() && property.treatment != Treatment::Overridden;
        if !is_in_effect {
            let listed = others_listed.entry(property.treatment).or_default();
            if *listed == MAX_ROWS {
                continue;
            }
            *listed += 1;
        }

        rows.push(property.clone());
    }

    rows
}

/// The table with each note below its row, so that it fits a terminal.
fn narrow_table(rows: &[CheckedProperty]) -> Vec<String> {
    let mut table = output::table(rows);
    if let Some(notes) = table.column_iter_mut().last() {
        notes.set_constraint(comfy_table::ColumnConstraint::Hidden);
    }

    // The header has no note.
    let notes = [""].into_iter().chain(rows.iter().map(|row| row.note.as_str()));
    let lines = table.lines().zip(notes).flat_map(|(row, note)| [row, format!("        {note}")]);
    lines.map(|line| line.trim_end().to_owned()).filter(|line| !line.is_empty()).collect()
}

/// Whether a consumer can start with these properties, and a sentence that says so.
fn summary(checked: &[CheckedProperty]) -> (Answer, String) {
    let count = |treatment| checked.iter().filter(|property| property.treatment == treatment).count();
    let refused = count(Treatment::Refused);
    let missing = count(Treatment::Missing);
    let unknown = match count(Treatment::Unknown) {
        0 => String::new(),
        unknown => format!("; {unknown} unknown"),
    };

    if refused + missing == 0 {
        return (Answer::Yes, format!("a consumer can start with this file{unknown}"));
    }

    let summary =
        format!("a consumer cannot start with this file: {refused} refused, {missing} missing{unknown}");
    (Answer::No, summary)
}

impl Row for CheckedProperty {
    const COLUMNS: &[Column<Self>] = &[
        ("LINE", |row| or_dash(row.line)),
        ("KEY", |row| excerpt(&row.key, MAX_KEY_BYTES).into_owned()),
        ("VALUE", |row| or_dash(row.value.as_ref().map(|value| excerpt(value, MAX_VALUE_BYTES)))),
        ("TROUPE", |row| row.treatment.words().to_owned()),
        ("DEFAULT", |row| or_dash(row.default.or(row.old_default))),
        ("NOTE", |row| row.note.clone()),
    ];
}
