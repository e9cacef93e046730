//! Services for the actors and the tools: metadata, producing, dead letters, listener calls, administration,
//! the ends of logs, durable state, joins and schemas.

pub mod admin;
#[cfg(feature = "avro")]
pub mod avro;
pub(crate) mod dead_letters;
pub(crate) mod joins;
#[cfg(feature = "registry")]
pub(crate) mod json_schema;
pub(crate) mod log_ends;
#[cfg(feature = "protobuf")]
pub(crate) mod protobuf;
pub mod rebalance_listener;
#[cfg(feature = "registry")]
pub(crate) mod schema_registry;
#[cfg(feature = "state")]
pub mod state;
pub mod topic_metadata;
pub(crate) mod writer;
