//! Wire codecs, znode formats and the group protocol of Troupe: pure functions of bytes and values.
//!
//! This crate has no async code, clock, randomness, logging or I/O, so the actors, the model checker and the simulation
//! all run the same code. The one exception is that [`config`] reads the environment variables and files to which a
//! property refers.
//!
//! - [`kafka`]: codecs for requests, responses and record batches.
//! - [`zk`]: znode paths and formats, and topic filters.
//! - [`group`]: partition assignment, the rebalance state machine and failure policies.
//! - [`config`]: properties, with their defaults and validation.
//! - [`schemas`]: Protobuf messages for status, rebalances, dead letters and groups.
//! - [`health`]: a member's health, derived from its status.
//! - [`input`]: size limits and encodings of the files that users supply.
//! - [`offset_lines`]: shared parsing and errors for files with one offset per line.
//! - [`java`]: the Java hash arithmetic that Kafka uses.
#![deny(missing_docs)]

pub mod config;
pub mod group;
pub mod health;
pub mod input;
pub mod java;
pub mod kafka;
pub mod offset_lines;
pub mod schemas;
mod secrets;
mod servers;
mod topic_partition;
pub mod zk;

pub use topic_partition::TopicPartition;
