//! The text files that commands read. Every failure names the file and has exit code 2.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::path::Path;

use kafka_troupe::files::{self, FileKind};
use kafka_troupe_proto::config::java_properties;
use kafka_troupe_proto::offset_lines::{LineErrors, OffsetRows};

use crate::exit::Failure;

/// The properties in a file. Only the last value of a repeated key is returned.
pub fn properties(path: &Path) -> Result<Vec<(String, String)>, Failure> {
    let text = files::read_properties(path).map_err(Failure::usage)?;
    let parsed = java_properties::parse(&text);
    let mut pairs = parsed.map_err(|error| Failure::usage(format!("{}: {error}", path.display())))?;

    for notice in java_properties::lost_backslashes(&text) {
        say!("{notice}");
    }

    keep_last_values(&mut pairs);
    Ok(pairs)
}

/// Removes each pair whose key occurs again later.
fn keep_last_values(pairs: &mut Vec<(String, String)>) {
    let mut seen = BTreeSet::new();

    pairs.reverse();
    pairs.retain(|(key, _)| seen.insert(key.clone()));
    pairs.reverse();
}

/// The rows of a file of offsets, at least one. Skipped title lines are reported on stderr.
pub fn offsets<R>(
    path: &Path,
    kind: FileKind,
    read: fn(&str) -> Result<OffsetRows<R>, LineErrors>,
) -> Result<Vec<R>, Failure> {
    let failure = |why: &dyn Display| Failure::usage(format!("{}: {why}", path.display()));

    let bytes = files::read(path, kind).map_err(Failure::usage)?;
    let text = kind.decode(&bytes).map_err(|why| failure(&why))?;
    let OffsetRows { rows, skipped, .. } = read(&text).map_err(|why| failure(&why))?;

    for title in &skipped {
        say!("{}: {title}", path.display());
    }

    if rows.is_empty() {
        return Err(failure(&"the file has no offsets: check that the export that wrote it succeeded"));
    }
    Ok(rows)
}
