//! Tests your application without a broker.
//!
//! [`run`] runs a test on a paused clock, a [`TestCluster`] holds its brokers and ZooKeeper in memory, and a
//! [`TestRecord`] tests a handler alone. The guide to [testing](crate::guide::testing) has a whole test.

mod cluster;
mod group;
mod record;
mod waiting;

pub use cluster::TestCluster;
pub use group::TestGroup;
#[cfg(feature = "avro")]
pub use kafka_troupe_actors::testkit::MemoryRegistry;
pub use kafka_troupe_actors::testkit::clock::on_paused_clock as run;
pub use kafka_troupe_actors::testkit::{
    BrokerGroup, BrokerGroupMember, Generation, MemoryBrokers, MemoryZooKeeper, StoredRecord, gathered,
};
#[cfg(feature = "share")]
pub use kafka_troupe_actors::testkit::{ShareRecord, ShareState};
pub use kafka_troupe_proto::kafka::error_code::ErrorCode;
pub use record::TestRecord;
pub use waiting::{until, until_async};
