//! Services for the actors and the tools: metadata, producing, dead letters, listener calls, administration and
//! schemas.

pub mod admin;
#[cfg(feature = "avro")]
pub mod avro;
pub mod dead_letters;
pub mod rebalance_listener;
pub mod topic_metadata;
pub(crate) mod writer;
