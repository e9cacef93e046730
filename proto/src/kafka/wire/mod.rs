//! Primitive types of the Kafka protocol, read from a frame and written to one.

mod error;
mod reader;
pub(crate) mod varint;
mod writer;

pub use error::{ForeignPrefix, WireError, WireProblem};
pub use reader::Reader;
pub use writer::Writer;

/// The length or count that stands for null.
pub(crate) const NULL_LENGTH: i32 = -1;

/// Returns `None` for a negative offset, timestamp, epoch or broker id, which means that there is none.
pub(crate) fn known<N: Copy + Into<i64>>(number: N) -> Option<N> {
    (number.into() >= 0).then_some(number)
}

#[cfg(test)]
mod tests;
