//! Avro schemas and data.

mod text;

pub use text::{compact, without_white_space};
