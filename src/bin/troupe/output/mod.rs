//! Prints rows as a table or as JSON.
//!
//! Only results go to stdout. Notes, warnings, counts and progress go to stderr.

pub mod bytes;
pub mod diagnostics;
pub mod old;
pub mod progress;
pub mod shown;
mod stdout;

use std::fmt::Display;
use std::io::{self, IsTerminal, Write};

use comfy_table::{CellAlignment, Table, presets};
use serde::Serialize;

pub use stdout::stdout;

/// How rows are printed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Output {
    /// Aligned columns with a header
    #[default]
    Table,
    /// One JSON array; unknown values are null
    Json,
    /// The format of the Kafka tool by whose name the program was called. Each command prints it itself.
    #[value(skip)]
    Old(old::OldFormat),
}

/// A row of a table, or an element of a JSON array.
pub trait Row: Serialize + 'static {
    /// The columns of the table, from left to right.
    const COLUMNS: &[Column<Self>];
}

/// A column's header, and the function that formats its cell, with `-` for an unknown value.
pub type Column<R> = (&'static str, fn(&R) -> String);

impl Output {
    /// Prints rows to stdout. If stdout is closed (`| head`), `?` turns the error into a silent exit.
    pub fn print<R: Row>(self, rows: &[R]) -> io::Result<()> {
        let mut out = stdout();
        self.write(rows, &mut out)?;
        out.flush()
    }

    /// Prints rows to a writer.
    pub fn write<R: Row>(self, rows: &[R], out: &mut impl Write) -> io::Result<()> {
        match self {
            Self::Table | Self::Old(_) => {
                for line in table(rows).lines() {
                    writeln!(out, "{}", line.trim_end())?;
                }
                Ok(())
            }
            Self::Json => json(rows, out),
        }
    }
}

/// Formats a cell, with `-` for `None`.
pub fn or_dash(value: Option<impl Display>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Formats the values, with `separator` between them.
pub fn joined(values: impl IntoIterator<Item: Display>, separator: &str) -> String {
    values.into_iter().map(|value| value.to_string()).collect::<Vec<_>>().join(separator)
}

/// Prints a value to stdout as JSON.
pub fn print_json(value: &(impl Serialize + ?Sized)) -> io::Result<()> {
    let mut out = stdout();
    json(value, &mut out)?;
    out.flush()
}

fn json(value: &(impl Serialize + ?Sized), out: &mut impl Write) -> io::Result<()> {
    serde_json::to_writer_pretty(&mut *out, value)?;
    writeln!(out)
}

/// Whether to use colours: the stream is a terminal, and `NO_COLOR` is not set (<https://no-color.org>).
pub fn colours(stream: &impl IsTerminal) -> bool {
    stream.is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
}

/// Builds the table. Integer columns are right-aligned.
pub fn table<R: Row>(rows: &[R]) -> Table {
    let rows: Vec<Vec<String>> = rows.iter().map(escaped_cells).collect();
    let headers = R::COLUMNS.iter().map(|(header, _)| header);

    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header(headers).add_rows(&rows);

    for (index, column) in table.column_iter_mut().enumerate() {
        column.set_padding((0, 2));
        if are_numbers(rows.iter().filter_map(|cells| cells.get(index))) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }

    table
}

fn escaped_cells<R: Row>(row: &R) -> Vec<String> {
    R::COLUMNS.iter().map(|(_, cell)| shown::shown(&cell(row)).into_owned()).collect()
}

/// Whether all known cells of a column are integers, and at least one is known.
fn are_numbers<'a>(cells: impl Iterator<Item = &'a String>) -> bool {
    let known: Vec<_> = cells.filter(|cell| *cell != "-").collect();
    !known.is_empty() && known.iter().all(|cell| cell.parse::<i128>().is_ok())
}

#[cfg(test)]
mod tests;
