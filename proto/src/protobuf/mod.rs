//! Protobuf files as schema registries serve them, and messages as JSON.
//!
//! | Module | Job |
//! |---|---|
//! | `tokens`, `statements`, `text` | From the text of a `.proto` file to its descriptor |
//! | `file` | A file in either of a registry's forms |
//! | `built_in` | The messages of the files that need no reference |
//! | `json` | Prints a message without generated code, for the console consumer |
//!
//! No crate serves for this, because they all enforce the rules of `protoc`, and registries do not. Karapace,
//! for example, serves `reserved 2, "email";`, and Kafka Connect registers
//! `package shop-prod.public.orders;`.

mod built_in;
mod file;
#[cfg(feature = "protobuf-json")]
mod json;
mod statements;
mod text;
mod tokens;

pub use file::File;
#[cfg(feature = "protobuf-json")]
pub use json::{Catalog, files_of_set};
pub use text::is_map_entry;

#[cfg(test)]
mod tests;
