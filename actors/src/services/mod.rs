//! Services for the five actors and the tools: metadata, producing, dead letters, listener calls and administration.

pub mod admin;
pub mod dead_letters;
pub mod rebalance_listener;
pub mod topic_metadata;
pub(crate) mod writer;
