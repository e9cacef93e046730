//! An actor-model Kafka consumer framework. You write a handler, as an async closure or an actix actor, and
//! Troupe runs the consumer group around it: retries, commits, rebalances and monitoring. Its groups are
//! coordinated by brokers, beside Java and librdkafka members, or through ZooKeeper, beside members of
//! Kafka's old Scala consumer (0.8.2 to 1.1).
//!
//! ```no_run
//! use kafka_troupe::{ConsumerConfig, ConsumerSystem, Subscription};
//!
//! #[tokio::main]
//! async fn main() -> anyhow::Result<()> {
//!     // Problems are reported through tracing.
//!     tracing_subscriber::fmt().with_env_filter("warn").init();
//!
//!     let config = ConsumerConfig::builder()
//!         .bootstrap_servers("localhost:9092") // or .zookeeper_connect("localhost:2181")
//!         .group_id("billing")
//!         .build()?;
//!
//!     // Four streams share the partitions, each on its own thread.
//!     let orders = Subscription::topic("orders").streams(4).handle_async(async |record| {
//!         println!("{}@{}: {}", record.partition(), record.offset(), record.text());
//!         anyhow::Ok(()) // on Err the record is retried, and its partition waits
//!     });
//!     let member = ConsumerSystem::builder(config).subscription(orders).spawn().await?;
//!
//!     // At Ctrl-C or SIGTERM, the member commits and leaves its group.
//!     member.run_until_terminated().await?;
//!     Ok(())
//! }
//! ```
//!
//! Five types make up every program:
//!
//! 1. A [`ConsumerConfig`] names the cluster and the group.
//! 2. A [`Subscription`] names the topics and their handler. To make the handler an actor, end it with
//!    [`handle`](Subscription::handle).
//! 3. The handler gets each [`Record`]. Its success acknowledges the record.
//! 4. [`ConsumerSystem::builder`] starts a member of the group with those subscriptions.
//! 5. Its [`ConsumerHandle`] watches, controls and stops the member.
//!
//! In a consumer group, every record is delivered at least once, and each partition has one reader at a time.
//! The [guarantees](guide::guarantees) say what a failure repeats.
//!
//! # Where to look
//!
//! The module [`guide`] is the manual. Begin with its [tutorial](guide::tutorial).
//!
//! | To | Read | Use |
//! |---|---|---|
//! | Consume with a closure, an actor or a stream | [Handlers](guide::handlers), [Actors](guide::actors) | [`Subscription`], [`decoder`], [`pull`] |
//! | Retry, skip or dead-letter records | [Failures](guide::failures) | [`FailurePolicy`], [`HandlerError`] |
//! | Write to a database | [Databases](guide::database) | [`Gather`] |
//! | Keep maps and timers that survive crashes | [Durable state](guide::durable_state) | The module `state` |
//! | Keep state per partition in your own store, and query it | [State](guide::state) | [`Subscription::handle_partitions`] |
//! | Produce records, also exactly once | [Producing](guide::producing), [Exactly once](guide::exactly_once) | [`producer`] |
//! | Commit, seek, skip, pause or shut down | [Guarantees](guide::guarantees) | [`ConsumerHandle`], [`Offsets`], [`messages`] |
//! | Read without a group, look up keys, or run a job | [Tables](guide::tables) | [`Table`], [`Job`] |
//! | Use a topic as a queue | [Share groups](guide::share_groups) | The feature `share` |
//! | Read and write with a schema registry | [The registry](guide::schema_registry), [Protobuf](guide::protobuf), [JSON Schema](guide::json_schema), [Avro](guide::avro) | The modules `schema_registry` and `avro` |
//! | Set properties, TLS and SASL | [Configuration](guide::configuration), [Security](guide::security) | [`config`] |
//! | Deploy and monitor | [Deployment](guide::deployment), [Operations](guide::operations) | [`status`], and the modules `web` and `metrics` |
//! | Test without a broker, and under crashes | [Testing](guide::testing) | The module `testkit` |
//! | Run beside Scala members, or move a group | [ZooKeeper groups](guide::zookeeper_groups), [Migration](guide::migration) | [`config::Coordination`] |
//! | Manage topics and groups | [Tools](guide::tools) | [`admin`] |
//!
//! # Features
//!
//! The default features are `json`, `sasl` and `tls`. The manual lists
//! [all Cargo features](crate::guide::configuration#cargo-features).
//!
//! # Design and stability
//!
//! An application needs only this crate, and this reference has every type that it can name. The crates
//! `kafka-troupe-actors` (mailboxes, sockets, timers and supervision) and `kafka-troupe-proto` (wire codecs,
//! znode formats and the group protocol, without I/O) are internal. Pure state machines decide every
//! rebalance and commit, and a model checker runs the same ones as production.
//!
//! A program that follows this reference and the manual keeps working in the next release, unless the
//! changelog has an upgrade step for it. An item that the reference does not show is public only for Troupe's
//! own crates, and may change at any time.
#![deny(missing_docs)]
#![cfg_attr(docsrs, feature(doc_cfg))]

#[cfg(feature = "avro")]
pub mod avro;
pub mod config;
pub mod decoder;
pub mod error;
pub mod files;
// Only rustdoc reads the manual, so an edit of a page rebuilds nothing.
#[cfg(any(doc, doctest))]
pub mod guide;
pub mod messages;
#[cfg(feature = "metrics")]
pub mod metrics;
pub mod producer;
pub mod pull;
pub mod record;
#[cfg(feature = "registry")]
pub mod schema_registry;
#[cfg(feature = "state")]
pub mod state;
pub mod status;
#[cfg(feature = "testkit")]
pub mod testkit;
#[cfg(any(feature = "web", feature = "axum"))]
pub mod web;

pub use kafka_troupe_actors::admin;

// The root has what a handler and its subscription need. Everything else belongs in a module.
pub use kafka_troupe_actors::consumer_system::{Builder, Job, PendingHandle, Subscribed};
pub use kafka_troupe_actors::rebalance_listener::AssignedPartitions;
pub use kafka_troupe_actors::{
    Attach, ConsumerHandle, ConsumerSystem, Flush, Gathered, HandlerError, HandlerResult, Header, MarkError,
    Offsets, Output, PartitionClaim, Receipt, Record, RecordBatch, RecordId, SharedActor, ShutdownOutcome,
    SkipOutcome, StreamRuntime, Subscription, Table, TableBuilder, TimestampType, on_runtime,
    on_runtime_cloned,
};
pub use kafka_troupe_proto::config::ConsumerConfig;
pub use kafka_troupe_proto::schemas::dead_letter::v1::DeadLetter;
pub use kafka_troupe_proto::{
    FailurePolicy, Gather, InFlight, LetterFormat, Origin, Then, TopicFilter, TopicPartition,
};
