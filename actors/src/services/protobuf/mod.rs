//! Protobuf keys and values whose schemas are in a schema registry. The module `kafka_troupe::schema_registry` has an
//! example.
//!
//! A record names a file by its schema id, and a message of that file by its indexes. prost's generated code does the
//! decoding and the encoding, so the schema only translates between indexes and names.

mod decoder;
mod described;
mod encoder;
mod file;
mod messages;

pub use decoder::CheckedProtobuf;
pub use described::{DescribedMessage, MessageDescriber};
pub use encoder::{ProtobufEncoder, ProtobufSubject};
pub use file::parse_file;
