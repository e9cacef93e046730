//! In-memory ZooKeeper and brokers and a paused clock, which let a test run a whole group on one thread.
//! Requires the `testkit` feature.
//!
//! The fakes pass the same conformance tests as the real servers (`tests/support/conformance`). Injected
//! faults, such as a lost connection, an expired session or a leader change, take effect immediately. A
//! [`Pace`] adds network latency.

pub mod clock;

mod brokers;
mod records;
#[cfg(feature = "registry")]
mod registry;
mod zookeeper;

use std::sync::Arc;
use std::time::Duration;

pub use brokers::{
    BrokerGroup, BrokerGroupMember, Fate, Generation, MemoryBrokers, OffsetsFault, Quota, ScriptedRequest,
    Spoilt, StoredRecord, TopicAccess,
};
pub use brokers::{LockEnd, ShareLock, ShareRecord, ShareState, ShareSupport};
#[doc(hidden)]
pub use brokers::{OffsetStored, RequestSeen};
use kafka_troupe_proto::config::ConsumerConfig;
pub use records::gathered;
#[doc(hidden)]
pub use records::record_at;
#[cfg(feature = "registry")]
pub use registry::MemoryRegistry;
pub use zookeeper::MemoryZooKeeper;
#[doc(hidden)]
pub use zookeeper::Znode;

use crate::actors::broker_fetcher::FetchSettings;
#[doc(hidden)]
pub use crate::base::process::MemoryProcess;
use crate::clients::broker_connection::ConnectOptions;
#[doc(hidden)]
pub use crate::data::decisions::{Committed, Decision, Judged, Reset, Verdict, observe_decisions};
#[doc(hidden)]
pub use crate::data::observed::{Delivery, observe, records_of_call};
#[cfg(feature = "state-disk")]
#[doc(hidden)]
pub use crate::services::state::MemoryDisk;
#[doc(hidden)]
pub use crate::services::writer::HeldRecord;
#[doc(hidden)]
pub use crate::system::producer::observing::{Enqueued, observe_enqueues};

/// Returns the latency of the next request or response, and is called once for each. The default latency is
/// zero.
pub type Pace = Arc<dyn Fn() -> Duration + Send + Sync>;

/// Returns the fetch settings of the default configuration, with the given connection options.
#[doc(hidden)]
pub fn fetch_settings(connect: ConnectOptions) -> FetchSettings {
    let config = ConsumerConfig::builder().zookeeper_connect("memory").group_id("g").build();
    let config = config.expect("this fixed configuration is valid");
    FetchSettings { connect, ..FetchSettings::from(&config) }
}

/// Sleeps until `at`, without yielding if that time has passed.
async fn pause_until(at: tokio::time::Instant) {
    if at > tokio::time::Instant::now() {
        tokio::time::sleep_until(at).await;
    }
}
