//! Prints a message in Protobuf's canonical JSON, with the files that define its type.
//!
//! The files are never linked or checked. A type is looked up when a record uses it, so a missing import or a
//! broken rule of the language only affects the records that depend on it.

mod built_in;
mod catalog;
mod descriptor_set;
mod imports;
mod printer;
mod scalar;
mod wire;

pub use catalog::Catalog;
pub use descriptor_set::files_of_set;

#[cfg(test)]
mod tests;
