//! Shared parsing for files with one partition offset per line.

use std::collections::BTreeMap;
use std::fmt;

use thiserror::Error;

use crate::input::{self, HAS_NUL, excerpt};

/// Why a line is refused or skipped.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("line {number}: {text:?} {why}")]
#[non_exhaustive]
pub struct LineError {
    /// The line, from 1.
    pub number: usize,
    /// The text of the line, shortened if it is long.
    pub text: String,
    /// Why the line is invalid or skipped.
    pub why: String,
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
const MAX_ERRORS: usize = 20;
/// Twice the longest string that Kafka's protocol allows for a name.
const MAX_LINE: usize = 64 << 10;

impl LineErrors {
    /// Iterates over the errors in file order. There is at least one.
    pub fn iter(&self) -> std::slice::Iter<'_, LineError> {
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

/// Reads a file line by line with `parse`, and builds the result with `row`.
///
/// Invalid lines at the top are titles if a header follows them, or if a row follows and `may_be_title` agrees.
///
/// # Errors
/// The other lines that `parse` refuses, and those that contradict an earlier line.
pub(crate) fn read<K: Ord, R>(
    text: &str,
    mut parse: impl FnMut(&str) -> Result<Line<K>, String>,
    may_be_title: impl Fn(&str) -> bool,
    row: impl Fn(K, i64) -> R,
) -> Result<OffsetRows<R>, LineErrors> {
    let mut known = BTreeMap::<K, (i64, usize)>::new();
    let (mut errors, mut titles) = (Vec::<LineError>::new(), None::<Vec<_>>);
    for (number, line) in input::lines(text).filter(|(_, line)| !line.chars().all(is_filler)) {
        let parsed = match line.len() > MAX_LINE {
            true => Err(format!("is longer than {} KiB", MAX_LINE >> 10)),
            false => parse(line),
        };
        if let (Ok(first), None) = (&parsed, &titles) {
            let is_header = matches!(first, Line::Header);
            titles = Some(errors.extract_if(.., |error| is_header || may_be_title(&error.text)).collect());
        }
        let why = match parsed {
            Ok(Line::Header) => continue,
            Ok(Line::Row(key, offset)) => match *known.entry(key).or_insert((offset, number)) {
                (earlier, _) if earlier == offset => continue,
                (_, earlier) => format!("conflicts with line {earlier}"),
            },
            Err(_) if line.contains('\0') => HAS_NUL.to_owned(),
            Err(_) if is_comment(line.trim()) => continue,
            Err(why) => excerpt(&why, 2 * MAX_QUOTED).into_owned(),
        };
        // control characters are printed as escapes, which are several times as long
        let is_binary = line.contains(|c: char| c.is_control() && c != '\t');
        let text = excerpt(line, if is_binary { MAX_QUOTED / 4 } else { MAX_QUOTED }).into_owned();
        errors.push(LineError { number, text, why });
        if errors.len() == MAX_ERRORS {
            break;
        }
    }
    if !errors.is_empty() {
        return Err(LineErrors(errors));
    }
    let skipped = |title| LineError { why: "is skipped as a title".to_owned(), ..title };
    Ok(OffsetRows {
        rows: known.into_iter().map(|(key, (offset, _))| row(key, offset)).collect(),
        skipped: titles.into_iter().flatten().map(skipped).collect(),
    })
}

/// Whether a character can be part of a spreadsheet's empty cells.
pub(crate) fn is_filler(c: char) -> bool {
    c.is_whitespace() || matches!(c, ',' | ';' | '|' | '"')
}

/// A comment, a Markdown fence or Excel's `sep=` line. A spreadsheet's `#REF!` is not a comment.
fn is_comment(line: &str) -> bool {
    line == "#" || ["# ", "#/", "```", "sep="].iter().any(|start| line.starts_with(start))
}
