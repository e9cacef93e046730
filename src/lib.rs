//! An actor-model Kafka consumer framework, with retries, dead letters, ordered concurrency, probes and tests without a
//! broker. Its groups are coordinated by brokers, beside Java and librdkafka members, or through ZooKeeper, beside
//! members of Kafka's old Scala consumer (0.8.2 to 1.1).
//!
//! ```no_run
//! use actix::prelude::*;
//! use kafka_troupe::{ConsumerConfig, ConsumerSystem, HandlerResult, Record};
//!
//! struct Orders;
//!
//! impl Actor for Orders {
//!     type Context = Context<Self>;
//! }
//!
//! impl Handler<Record> for Orders {
//!     type Result = HandlerResult;
//!
//!     fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
//!         println!("{}-{}@{}: {}", record.topic(), record.partition(), record.offset(), record.text());
//!         Ok(()) // on Err the record is retried, and its partition waits
//!     }
//! }
//!
//! #[actix::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     tracing_subscriber::fmt().with_env_filter("warn").init(); // problems are reported through tracing
//!     let config = ConsumerConfig::builder()
//!         .bootstrap_servers("localhost:9092") // or, for a ZooKeeper group: .zookeeper_connect("localhost:2181")
//!         .group_id("billing")
//!         .property("auto.offset.reset", "earliest") // by default, a new group starts at the end
//!         .build()?;
//!     // four streams share the partitions; each has its own thread and handler
//!     let system = ConsumerSystem::builder(config).handle("orders", 4, || Orders).spawn().await?;
//!     system.run_until_terminated().await?.into_result()?;
//!     Ok(())
//! }
//! ```
//!
//! In a consumer group, every record is delivered at least once, and each partition has one reader at a time. [`committing`] states the
//! guarantees and their limits.
//!
//! # Where to look
//!
//! | To | See |
//! |---|---|
//! | Build a first service, and deploy it | `docs/tutorial.md` and `docs/deployment.md` in the package |
//! | Configure and start a member | [`ConsumerConfig`], [`Builder`], [`Builder::spawn`] |
//! | Use TLS, SASL or ZooKeeper credentials | [`SecurityConfig`], and `docs/security.md` in the package |
//! | Consume with a closure, an actor or a stream | [`Subscription`], and `docs/handlers.md` in the package |
//! | Write to a database from a tokio service | [`StreamRuntime`], [`Builder::on_assigned`], and `docs/database.md` in the package |
//! | Use actors in an actix-web application, supervise them, and find the slow one | [`ActorMetrics`], and `docs/actors.md` in the package |
//! | Keep state per partition, and query it | [`Subscription::handle_partitions`], and `docs/state.md` in the package |
//! | Produce records, also exactly once | [`Producer`], [`Output`], and `docs/producing.md` and `docs/exactly-once.md` in the package |
//! | Read and write Avro with a schema registry | The module `avro`, and `docs/avro.md` in the package |
//! | Run a group through ZooKeeper, or replace the Scala consumer | `docs/zookeeper-groups.md` in the package |
//! | Run without ZooKeeper | [`broker_groups`] |
//! | Use a topic as a queue, in a share group | `docs/share-groups.md` in the package |
//! | Read without a group, look up keys in a topic, or run a job | [`Table`], [`ConsumerHandle::run_to_end`], and `docs/tables.md` in the package |
//! | Retry, skip or dead-letter records | [`FailurePolicy`], and `docs/failures.md` in the package |
//! | Commit, seek, skip, pause or shut down | [`ConsumerHandle`], [`Offsets`] |
//! | Monitor health, metrics and traces | [`observing`] |
//! | Manage topics, or inspect or reset a group without joining it | [`admin`] |
//! | Run beside Scala members, or move a group | [`migration`] |
//!
//! # Features
//!
//! | Feature | Adds |
//! |---|---|
//! | `json` (default) | The `Json` decoder |
//! | `avro` | The module `avro`: Avro keys and values, with a schema registry |
//! | `share` | Share groups: `troupe.coordination=share` |
//! | `tls` (default) | TLS for brokers |
//! | `tls-pem` | The part of `tls` that reads PEM files with unencrypted keys, which builds faster |
//! | `tls-ring` | TLS by ring, for processors that the default provider does not support |
//! | `sasl` (default) | SASL for brokers: PLAIN, SCRAM and OAUTHBEARER |
//! | `kerberos` | SASL/GSSAPI, through the system's library |
//! | `zookeeper-secure` | TLS and SASL for ZooKeeper |
//! | `metrics` | The module `metrics`: Prometheus text |
//! | `opentelemetry` | A record's trace headers become the parent of its handler's span |
//! | `web` | The module `web`: health, metrics, status and a dashboard for an actix-web app |
//! | `axum` | The module `web` for an axum app, without actix-web |
//! | `cli` | The program `troupe`; in the library only `avro` and `share` |
//! | `testkit` | The module `testkit`: in-memory servers for your application's tests |
//!
//! # Design and stability
//!
//! This crate is a facade over [`actors`] (mailboxes, sockets, timers and supervision) and [`proto`] (wire codecs,
//! znode formats and the group protocol, without I/O). Their pages hold the less common types that appear in this
//! crate's signatures. Pure state machines decide every rebalance and commit, and a model checker runs the same ones
//! as production.
//!
//! Programs written for any 0.1 release keep working, including those that use items which are now hidden from the
//! documentation. An item that is hidden from its first release on is public only for Troupe's own crates, and may
//! change at any time.
#![deny(missing_docs)]

pub mod broker_groups;
pub mod committing;
pub mod files;
#[cfg(feature = "metrics")]
pub mod metrics;
pub mod migration;
pub mod observing;
#[cfg(feature = "testkit")]
pub mod testkit;
#[cfg(any(feature = "web", feature = "axum"))]
pub mod web;

/// Makes the code in these pages of the manual doctests.
macro_rules! test_pages {
    ($($page:ident)*) => {$(
        #[cfg(doctest)]
        #[doc = include_str!(concat!("../docs/", stringify!($page), ".md"))]
        mod $page {}
    )*};
}

mod manual {
    test_pages!(actors avro configuration deployment failures handlers producing rdkafka security state tables tutorial);

    #[cfg(doctest)]
    #[doc = include_str!("../README.md")]
    mod readme {}

    #[cfg(doctest)]
    #[doc = include_str!("../docs/share-groups.md")]
    mod share_groups {}
}

pub use kafka_troupe_actors as actors;
pub use kafka_troupe_proto as proto;

pub use kafka_troupe_actors::admin;
#[cfg(feature = "avro")]
pub use kafka_troupe_actors::avro;
pub use kafka_troupe_actors::consumer_system::{
    ActorMetrics, ActorPanic, Ask, AskError, Builder, CatchUpError, Commit, DiscardError, Group,
    GroupMembership, HandlerStatus, Job, Offsets, Pause, PauseError, PauseTopic, PendingHandle,
    RebalanceEvents, ReplaceError, Resume, ResumeTopic, Seek, SeekError, SharePartitionStatus, ShareStatus,
    Shutdown, ShutdownError, SkipError, Status, Subscribed, TableStatus,
};
#[cfg_attr(not(semver_checks), doc(hidden))]
pub use kafka_troupe_actors::consumer_system::{Metrics, StatusDetails};
#[cfg(feature = "json")]
pub use kafka_troupe_actors::decoder::Json;
pub use kafka_troupe_actors::decoder::{self, Decoder, Protobuf, Utf8};
pub use kafka_troupe_actors::rebalance_listener::{
    AssignedPartitions, BeforeReleasingPartitions, BeforeStartingPartitions, OwnershipLost, ReleaseReason,
    StartOffsets,
};
pub use kafka_troupe_actors::{
    AckToken, AckTokenError, Attach, BlockingStream, CommitError, CommitOutcome, CommittedOffset,
    ConsumeError, ConsumerHandle, ConsumerSystem, DeadLetterError, DeadLetterProblem, DecodeError,
    DecodedStream, Delivery, Flush, Gathered, GroupViewError, HandlerError, HandlerResult, Header,
    KafkaStream, MarkError, MarkedError, Output, OutputError, OutputStatus, PartitionClaim, Producer,
    ProducerStatus, PullError, Receipt, Record, RecordBatch, Reply, ReplyStream, ShutdownOutcome, StartError,
    StreamRuntime, Subscription, Table, TableBuilder, TableError, TableProblem, TimestampType, ToCommit,
    TransactionStatus, Undelivered, Written, on_runtime, on_runtime_cloned,
};
pub use kafka_troupe_proto::config::{
    Assignor, ConsumerConfig, ConsumerConfigBuilder, Coordination, GroupIds, GroupProtocol, KerberosConfig,
    OAuthConfig, OAuthToken, OffsetReset, ProducerConfig, SaslConfig, Secret, SecurityConfig, Store,
    TlsConfig, TlsVersion, TokenEndpoint, TopicPartitioners, ZooKeeperSasl, ZooKeeperSecurity,
};
pub use kafka_troupe_proto::health::{Fault, FaultKind, Health};
pub use kafka_troupe_proto::schemas::dead_letter::v1::DeadLetter;
pub use kafka_troupe_proto::schemas::group::v1::GroupView;
pub use kafka_troupe_proto::schemas::status::v1::StatusSnapshot;
pub use kafka_troupe_proto::{
    FailurePolicy, Gather, InFlight, IntoField, LetterFormat, Origin, Outgoing, OutputProblem, Partitioner,
    Then, TopicFilter, TopicFilterError, TopicPartition,
};
