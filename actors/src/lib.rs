//! The actors of Troupe: mailboxes, sockets and timers around the pure decisions of `kafka-troupe-proto`. Applications
//! use the crate `kafka-troupe`, whose `docs/architecture.md` describes this one.
//!
//! A [`ConsumerSystem`] supervises five kinds of actor:
//!
//! | Actor | Job |
//! |---|---|
//! | [`zk_session`] | Holds the ZooKeeper session and its watches, and renews the [`lease`]. |
//! | [`coordinator`] | Runs the rebalance machine, which decides which partitions the member owns. |
//! | [`broker_fetcher`] | Fetches from one broker, as directed by the [`fetcher_manager`]. |
//! | [`stream_queue`] | Delivers the records of one consumer thread to a handler or a [`KafkaStream`]. |
//! | [`offset_committer`] | Commits the acknowledged positions in the [`registry`]. |
#![deny(missing_docs)]

// The layers, from the bottom. Each imports only those before it, which `layer_tests` checks.
mod base;

mod data;

mod clients;

mod services;

mod actors;

mod system;

#[cfg(feature = "chaos")]
pub mod chaos;
mod compat;
#[cfg(test)]
mod layer_tests;
#[cfg(feature = "testkit")]
pub mod testkit;

pub use actors::{broker_fetcher, coordinator, fetcher_manager, stream_queue, zk_session};
pub use base::supervise;
pub use clients::broker_connection;
pub use compat::offset_committer;
pub use data::record::{batch as record_batch, decoder};
pub use data::{lease, registry};
pub use services::{admin, dead_letters, rebalance_listener, topic_metadata};
pub use system::{consumer_system, group_view, subscription};

pub use consumer_system::{ConsumerHandle, ConsumerSystem, Offsets, ShutdownOutcome, StartError};
pub use data::record::{ConsumeError, HandlerError, HandlerResult, Header, Record, TimestampType};
pub use decoder::{DecodeError, Decoder};
pub use record_batch::RecordBatch;
pub use stream_queue::{Attach, BlockingStream, KafkaStream, PullError};
pub use subscription::Subscription;
