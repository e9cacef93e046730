//! The ZooKeeper client: the traits in [`port`], and their implementation on `zookeeper-async` (`relayed`) or, if the
//! settings ask for TLS or SASL, on `zookeeper-client` (`direct`).

mod client;
mod client_thread;
mod config;
#[cfg(feature = "zookeeper-secure")]
mod direct;
mod error;
mod establish;
pub(crate) mod negotiation;
pub mod port;
mod probe;
mod relayed;
mod servers;
mod transport;

pub use client::{ZOOKEEPER_LOG_FILTER, ZooKeeperAsync};
pub use client_thread::CLIENT_THREAD;
pub use config::SessionConfig;
pub use error::{ZkCall, ZkError};
