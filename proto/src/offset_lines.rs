//! Shared parsing for files with one partition offset per line.

use std::collections::BTreeMap;
use std::fmt;

use thiserror::Error;

use crate::input::{self, FOREIGN_WORD, GARBLED, excerpt, is_garbled};

/// Why a line is refused or skipped.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("line {number}: {text:?} {why}")]
#[non_exhaustive]
pub struct LineError {
    /// The line, from 1.
    pub(crate) number: usize,
    /// The text of the line, shortened if it is long.
    pub(crate) text: String,
    /// Why the line is invalid or skipped.
    pub(crate) why: String,
}

/// The invalid lines of a file, one per line of the message. Reading stops at the twentieth.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LineErrors(Vec<LineError>);

/// The content of a file of offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OffsetRows<R> {
    /// The rows, sorted, with each partition once.
    pub rows: Vec<R>,
    /// The title lines above the rows. Show them to the user: one could be a badly damaged row.
    pub skipped: Vec<LineError>,
}

/// The maximum bytes of an invalid line that an error quotes.
const MAX_QUOTED: usize = 160;
/// Like [`MAX_QUOTED`], for a line with control characters. They are printed as escapes, which are several
/// times as long.
const MAX_QUOTED_BINARY: usize = MAX_QUOTED / 4;
/// The maximum bytes of the reason in an error, which may quote a part of the line.
const MAX_REASON: usize = 2 * MAX_QUOTED;
const MAX_ERRORS: usize = 20;
/// The maximum bytes of a line: twice the longest string that Kafka's protocol allows for a name.
const MAX_LINE: usize = 64 << 10;

impl LineErrors {
    /// Iterates over the errors in file order. There is at least one.
    pub(crate) fn iter(&self) -> std::slice::Iter<'_, LineError> {
        self.0.iter()
    }
}

impl fmt::Display for LineErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lines: Vec<_> = self.iter().map(ToString::to_string).collect();
        f.write_str(&lines.join("\n  "))?;
        if lines.len() == MAX_ERRORS {
            write!(
                f,
                "\n  reading stopped after {MAX_ERRORS} invalid lines: check that it is the right file"
            )?;
        }
        Ok(())
    }
}

impl std::error::Error for LineErrors {}

/// A valid line.
pub(crate) enum Line<K> {
    Row(K, i64),
    /// The names of the columns.
    Header,
}

/// The first line of a file that gives a partition its offset.
struct FirstRow {
    offset: i64,
    line_number: usize,
}

/// Reads a file line by line with `parse`, and builds the result with `row`.
///
/// Invalid lines above the first valid one may be titles, which are skipped. All of them are if that line is
/// a header. If it is a row, only those are for which `may_be_title` holds.
///
/// # Errors
/// The lines that are garbled or that `parse` refuses, except titles and comments, and those that contradict
/// an earlier line.
pub(crate) fn read<K: Ord, R>(
    text: &str,
    mut parse: impl FnMut(&str) -> Result<Line<K>, String>,
    may_be_title: impl Fn(&str) -> bool,
    row: impl Fn(K, i64) -> R,
) -> Result<OffsetRows<R>, LineErrors> {
    let mut first_rows = BTreeMap::<K, FirstRow>::new();
    let mut errors = Vec::<LineError>::new();
    // This is `None` until the first valid line, which decides which of the errors above it are titles.
    let mut titles: Option<Vec<LineError>> = None;

    for (number, line) in input::lines(text) {
        if line.chars().all(is_filler) {
            continue;
        }

        let parsed = if is_garbled(line) {
            Err(GARBLED.to_owned())
        } else if line.len() > MAX_LINE {
            Err(format!("is longer than {} KiB", MAX_LINE >> 10))
        } else {
            parse(line)
        };
        if titles.is_none()
            && let Ok(first_valid) = &parsed
        {
            let is_header = matches!(first_valid, Line::Header);
            titles = Some(errors.extract_if(.., |error| is_header || may_be_title(&error.text)).collect());
        }

        let why = match parsed {
            Ok(Line::Header) => continue,
            Ok(Line::Row(key, offset)) => {
                let first = first_rows.entry(key).or_insert(FirstRow { offset, line_number: number });
                if first.offset == offset {
                    continue;
                }
                format!("conflicts with line {}", first.line_number)
            }
            Err(_) if is_comment(line.trim()) => continue,
            Err(_) if !line.contains(|character: char| character.is_ascii()) => FOREIGN_WORD.to_owned(),
            Err(why) => excerpt(&why, MAX_REASON).into_owned(),
        };

        errors.push(LineError { number, text: quoted_part(line), why });
        if errors.len() == MAX_ERRORS {
            break;
        }
    }

    if !errors.is_empty() {
        return Err(LineErrors(errors));
    }

    let as_skipped = |title| LineError { why: "is skipped as a title".to_owned(), ..title };
    Ok(OffsetRows {
        rows: first_rows.into_iter().map(|(key, first)| row(key, first.offset)).collect(),
        skipped: titles.into_iter().flatten().map(as_skipped).collect(),
    })
}

/// Shortens an invalid line for its error.
fn quoted_part(line: &str) -> String {
    let is_binary = line.contains(|character: char| character.is_control() && character != '\t');
    let max_bytes = if is_binary { MAX_QUOTED_BINARY } else { MAX_QUOTED };
    excerpt(line, max_bytes).into_owned()
}

/// Whether a character can occur in a spreadsheet's row of empty cells, such as `"",,`.
pub(crate) fn is_filler(character: char) -> bool {
    character.is_whitespace() || matches!(character, ',' | ';' | '|' | '"')
}

/// Whether a line is a comment, a Markdown fence or Excel's `sep=` line. Not every line that begins with
/// `#` is a comment, because a spreadsheet's errors, such as `#REF!`, begin with it too.
fn is_comment(line: &str) -> bool {
    line == "#" || ["# ", "#/", "```", "sep="].iter().any(|start| line.starts_with(start))
}
