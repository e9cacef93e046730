//! Protobuf keys and values whose schemas are in a schema registry. The module
//! `kafka_troupe::schema_registry` has an example.
//!
//! A record names a file by its schema id, and a message of that file by its indexes. prost's generated code
//! does the decoding and the encoding, so the schema only translates between indexes and names.

#[cfg(feature = "protobuf-json")]
mod console;
mod decoder;
mod encoder;
mod indexing;
mod messages;

#[cfg(feature = "protobuf-json")]
pub use console::MessagePrinter;
pub use decoder::CheckedProtobuf;
pub use encoder::{ProtobufEncoder, ProtobufSubject};
pub use indexing::{IndexCounting, Indexing};
use kafka_troupe_proto::protobuf::File;
use prost_types::FileDescriptorProto;

/// Parses a Protobuf file of a registry and gives it a name, for tests that need a descriptor.
///
/// # Errors
/// Returns the reason if the schema is neither valid text nor a descriptor in Base64.
pub fn parse_file(name: &str, schema: &str) -> Result<FileDescriptorProto, String> {
    let descriptor = File::parse(schema)?.descriptor;
    Ok(FileDescriptorProto { name: Some(name.to_owned()), ..descriptor })
}
