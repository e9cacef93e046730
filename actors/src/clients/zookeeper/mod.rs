//! The ZooKeeper client: the traits in [`port`], and their implementation on `zookeeper-async` (`relayed`)
//! or, if the settings ask for TLS or SASL, on `zookeeper-client` (`direct`).
//!
//! | File | Job |
//! |---|---|
//! | `port`, `config`, `error` | The interface that the rest of Troupe uses, its settings and its errors |
//! | `establish` | Opens a session, and chooses the library for it |
//! | `servers`, `transport`, `probe` | Find a server that grants sessions |
//! | `negotiation` | Keeps the lease shorter than the session timeout |
//! | `client` | Adds timeouts, concurrency limits and the chroot to either library |
//! | `client_thread` | Runs a library on its own thread, and reports its events |
//! | `relayed` | Adapts `zookeeper-async`, which connects through a loopback proxy |
//! | `direct` | Adapts `zookeeper-client`, which connects to the servers itself |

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
