//! Tests your application without a broker.
//!
//! [`run`] runs a test on a paused clock, a [`TestCluster`] holds its brokers and ZooKeeper in memory, and a
//! [`TestRecord`] tests a handler alone. A [`Simulation`] searches for the crash, repeat or zombie that
//! corrupts your data. The guide to [testing](crate::guide::testing) has whole tests.
//!
//! # The clock
//!
//! `tokio::time::sleep` advances the paused clock. To simulate hours quickly, raise `fetch.wait.max.ms`.
//!
//! Sockets and other threads are not supported, except `spawn_blocking`. A blocking call blocks every member,
//! so test a blocking iterator in real time, under `actix::System::new().block_on`.
//!
//! # Differences from Kafka
//!
//! The group coordinator has no initial rebalance delay, does not mix classic and KIP-848 members, and may
//! assign other partitions than Kafka's. Share groups lock, redeliver and drop records as in Kafka 4.4, and a
//! waiting fetch gets a freed record at once.

mod cluster;
mod group;
mod record;
mod simulation;
mod waiting;

pub use cluster::TestCluster;
pub use group::TestGroup;
#[cfg(feature = "registry")]
pub use kafka_troupe_actors::testkit::MemoryRegistry;
pub use kafka_troupe_actors::testkit::clock::on_paused_clock as run;
pub use kafka_troupe_actors::testkit::{
    BrokerGroup, BrokerGroupMember, Fate, Generation, MemoryBrokers, MemoryZooKeeper, OffsetsFault, Pace,
    ScriptedRequest, Spoilt, StoredRecord, TopicAccess, gathered,
};
pub use kafka_troupe_actors::testkit::{ShareRecord, ShareState};
pub use kafka_troupe_proto::kafka::error_code::ErrorCode;
pub use record::TestRecord;
#[doc(hidden)]
pub use simulation::internals;
pub use simulation::{Cause, EffectError, Failure, Fault, Process, Report, Run, Simulation};
pub use waiting::{until, until_async};
