//! Wire codecs, znode formats and the group protocol of Troupe: pure functions of bytes and values.
//!
//! This crate has no async code, clock, randomness, logging or I/O, so the actors, the model checker and the
//! simulation all run the same code. The one exception is that [`config`] reads the environment variables and
//! files to which a property refers.
//!
//! **This crate is internal, and has no public API.** Any release may change any of it. Applications use the
//! crate `kafka-troupe`. Its main modules are:
//!
//! - `kafka`: codecs for requests, responses and record batches.
//! - `zk`: znode paths and formats, and topic filters.
//! - `group`: partition assignment, the state machines of groups, and failure policies.
//! - `lineage`: whether a log was recreated or truncated under a position.
//! - `input`, `offset_lines`: size limits, encodings and errors of the files that users supply.
//! - `java`: the Java hash arithmetic that Kafka uses.
#![deny(missing_docs)]
#![allow(rustdoc::private_intra_doc_links, reason = ".ci/reference checks the pages that users read")]
#![cfg_attr(docsrs, feature(doc_cfg))]

#[cfg(feature = "avro")]
#[doc(hidden)]
pub mod avro;
mod backoff;
#[doc(hidden)]
pub mod collections;
pub mod config;
#[doc(hidden)]
pub mod escaping;
#[doc(hidden)]
pub mod group;
pub mod health;
#[doc(hidden)]
pub mod input;
#[doc(hidden)]
pub mod java;
#[cfg(feature = "json-schema")]
#[doc(hidden)]
pub mod json_schema;
#[doc(hidden)]
pub mod json_text;
#[doc(hidden)]
pub mod kafka;
#[doc(hidden)]
pub mod letters;
#[doc(hidden)]
pub mod lineage;
#[doc(hidden)]
pub mod offset_lines;
mod partitioner;
#[doc(hidden)]
pub mod producer;
#[doc(hidden)]
pub mod progress;
#[cfg(feature = "protobuf")]
#[doc(hidden)]
pub mod protobuf;
pub mod schemas;
mod secrets;
mod servers;
#[doc(hidden)]
pub mod share;
#[cfg(feature = "state")]
#[doc(hidden)]
pub mod state;
mod topic_partition;
#[doc(hidden)]
pub mod zk;

#[doc(hidden)]
pub use backoff::backoff;
#[doc(hidden)]
pub use group::Decision;
pub use group::assignor::Plan;
pub use group::{FailurePolicy, Gather, Generation, InFlight, Then};
pub use input::InputError;
#[doc(hidden)]
pub use kafka::compression::Compression;
#[doc(hidden)]
pub use kafka::error_code::Disposition;
pub use kafka::error_code::ErrorCode;
pub use kafka::list_offsets::LATEST;
pub use kafka::metadata::TopicId;
#[doc(hidden)]
pub use kafka::records::NewRecord;
pub use letters::{LetterFormat, Origin};
pub use partitioner::Partitioner;
pub use producer::{IntoField, Outgoing, OutputProblem};
pub use topic_partition::TopicPartition;
pub use zk::connect_string::{ConnectString, ConnectStringError};
pub use zk::consumer_id::ConsumerThreadId;
pub use zk::topic_filter::{TopicFilter, TopicFilterError};
