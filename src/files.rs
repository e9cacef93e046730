//! Reads input files as the `troupe` tools do: within a size limit, and without a guess at their encoding.
//!
//! ```no_run
//! use kafka_troupe::{ConsumerConfig, files};
//!
//! let parsed = ConsumerConfig::from_properties(&files::read_properties("consumer.properties")?)?;
//! for warning in &parsed.report {
//!     eprintln!("{warning}");
//! }
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! These functions block. Every error message starts with the file's path.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use kafka_troupe_proto::config::java_properties;
pub use kafka_troupe_proto::input::FileKind;
use kafka_troupe_proto::input::InputError;

/// Reads the text of a Java properties file in UTF-8, or in UTF-16 with a byte order mark.
///
/// # Errors
/// The file cannot be read, exceeds 1 MiB or 10,000 properties, has a property in another encoding, or is not
/// a properties file. A file counts as another format if no line looks like a property, or if more than 10
/// lines and more than half of the file do not.
pub fn read_properties(path: impl AsRef<Path>) -> io::Result<String> {
    let bytes = read(&path, FileKind::Properties)?;
    java_properties::decode(&bytes).map_err(|error| with_path(path.as_ref(), &invalid(error)))
}

/// Reads the bytes of a file or pipe. [`FileKind::decode`] turns them into text.
///
/// # Errors
/// The file cannot be read, or exceeds [`FileKind::max_bytes`]. Reading stops at that limit.
pub fn read(path: impl AsRef<Path>, kind: FileKind) -> io::Result<Vec<u8>> {
    read_limited(path.as_ref(), kind).map_err(|error| with_path(path.as_ref(), &error))
}

fn read_limited(path: &Path, kind: FileKind) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();

    // One byte beyond the limit shows that the file exceeds it.
    File::open(path)?.take(kind.max_bytes() + 1).read_to_end(&mut bytes)?;
    kind.check_size(bytes.len() as u64).map_err(invalid)?;

    Ok(bytes)
}

fn invalid(error: InputError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

fn with_path(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}
