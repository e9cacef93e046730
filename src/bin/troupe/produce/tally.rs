//! What became of the lines that were sent.

use std::fmt::{self, Display};

use kafka_troupe::error::OutputError;
use serde::Serialize;

use crate::output::joined;

/// How many ranges of lines a message names.
const SHOWN_RANGES: usize = 20;

/// The results of the lines that were sent, and the output of `--output json`.
///
/// Reading stops at the first failure, so the lists hold no more lines than were in flight.
#[derive(Default, Serialize)]
pub struct Tally {
    /// The number of the last line that was sent.
    pub lines_sent: u64,
    pub stored: u64,
    /// The empty lines at the end of the input.
    pub blank_lines_skipped: u64,
    lines_not_stored: Vec<u64>,
    lines_in_doubt: Vec<u64>,
    #[serde(skip)]
    pub first_error: Option<String>,
}

impl Tally {
    /// Counts the next line as stored.
    pub fn add_stored(&mut self) {
        self.lines_sent += 1;
        self.stored += 1;
    }

    /// Counts the next line as failed.
    pub fn add_failed(&mut self, error: OutputError) {
        self.lines_sent += 1;

        let lines = if error.may_be_stored() { &mut self.lines_in_doubt } else { &mut self.lines_not_stored };
        lines.push(self.lines_sent);

        if self.first_error.is_none() {
            self.first_error = Some(format!("line {}: {error}", self.lines_sent));
        }
    }
}

impl Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "records stored: {}", self.stored)?;
        if self.blank_lines_skipped > 0 {
            write!(f, "; blank lines skipped at the end: {}", self.blank_lines_skipped)?;
        }

        for (what, lines) in
            [("not stored", &self.lines_not_stored), ("possibly stored", &self.lines_in_doubt)]
        {
            match lines.len() {
                0 => {}
                1 => write!(f, "; {what}: 1 (line {})", lines[0])?,
                count => write!(f, "; {what}: {count} (lines {})", ranges(lines))?,
            }
        }
        Ok(())
    }
}

/// Formats ascending line numbers as ranges, such as `3-5, 9`.
fn ranges(lines: &[u64]) -> String {
    let mut ranges = lines.chunk_by(|line, next| line + 1 == *next).map(|run| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    });

    let shown = joined(ranges.by_ref().take(SHOWN_RANGES), ", ");
    if ranges.next().is_some() { format!("{shown} and more") } else { shown }
}
