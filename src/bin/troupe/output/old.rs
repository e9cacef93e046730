//! The output formats of Kafka's own tools, used when `troupe` is called by one of their names.

use std::io::{self, Write};

use super::shown::shown;

/// The tool whose standard output is reproduced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OldFormat {
    /// `ConsumerGroupCommand`, with or without `--verbose`.
    Groups { release: Release, verbose: bool },
    /// `ConsumerOffsetChecker` of 0.8.2.2, with or without `--broker-info`.
    OffsetChecker { broker_info: bool },
    /// `GetOffsetShell` of 3.9.1.
    GetOffsets,
    /// `ImportZkOffsets` of 1.1.1.
    Import,
    /// `UpdateOffsetsInZK` of 1.1.1.
    UpdateOffsets,
    /// `VerifyConsumerRebalance` of 1.1.1.
    Verify,
}

/// The Kafka release whose `ConsumerGroupCommand` is imitated, named by its major version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    /// Kafka 1.1.1, the last that takes `--zookeeper`.
    V1,
    /// Kafka 3.9.1, whose tables begin with a `GROUP` column.
    V3,
}

impl Release {
    /// The lines of an error, which this tool prints to stdout.
    pub fn error(self, message: &str) -> Vec<String> {
        let error = format!("Error: {message}");

        match self {
            Self::V1 => vec![error],
            Self::V3 => vec![String::new(), error],
        }
    }
}

/// Left-aligned columns, one blank apart, as Java's `%-15s %s` prints them.
pub struct Columns<'a, R> {
    rows: &'a [R],
    /// The padded cells of the header and of each row.
    lines: Vec<Vec<String>>,
}

impl<'a, R> Columns<'a, R> {
    pub fn of(rows: &'a [R]) -> Self {
        Self { rows, lines: vec![Vec::new(); rows.len() + 1] }
    }

    /// Adds a column of a fixed width. A cell longer than `width` shifts the rest of its line.
    pub fn fixed(&mut self, head: &str, width: usize, cell: impl Fn(&R) -> String) {
        let cells = [head.to_owned()].into_iter().chain(self.rows.iter().map(cell));

        for (line, cell) in self.lines.iter_mut().zip(cells) {
            line.push(format!("{cell:width$}"));
        }
    }

    /// Adds a column that is as wide as its longest cell, and at least `width`.
    pub fn at_least(&mut self, head: &str, width: usize, cell: impl Fn(&R) -> String) {
        let width = self.rows.iter().map(|row| cell(row).chars().count()).fold(width, usize::max);
        self.fixed(head, width, cell);
    }

    /// The header and the rows.
    pub fn lines(self) -> Vec<String> {
        self.lines.iter().map(|cells| cells.join(" ")).collect()
    }

    /// An empty line, the header and the rows.
    pub fn paragraph(self) -> Vec<String> {
        [vec![String::new()], self.lines()].concat()
    }
}

/// Prints lines to stdout. Control characters are escaped, so that a name cannot pose as another line.
pub fn print_lines(lines: &[String]) -> io::Result<()> {
    let mut out = io::stdout().lock();
    for line in lines {
        writeln!(out, "{}", shown(line))?;
    }
    out.flush()
}
