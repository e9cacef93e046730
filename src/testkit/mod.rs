//! Tests your application without a broker.
//!
//! [`run`] runs a test on a paused clock, a [`TestCluster`] holds its brokers and ZooKeeper in memory, and a
//! [`TestRecord`] tests a handler alone. A [`Simulation`] searches for the crash, repeat or zombie that
//! corrupts your data. The guide to [testing](crate::guide::testing) has whole tests.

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
    BrokerGroup, BrokerGroupMember, Generation, MemoryBrokers, MemoryZooKeeper, StoredRecord, gathered,
};
#[cfg(feature = "share")]
pub use kafka_troupe_actors::testkit::{ShareRecord, ShareState};
pub use kafka_troupe_proto::kafka::error_code::ErrorCode;
pub use record::TestRecord;
#[doc(hidden)]
pub use simulation::internals;
pub use simulation::{Cause, EffectError, Failure, Fault, Process, Report, Run, Simulation};
pub use waiting::{until, until_async};
