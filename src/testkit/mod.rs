//! Tests your application without a broker.
//!
#![doc = include_str!("../../docs/testing.md")]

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
