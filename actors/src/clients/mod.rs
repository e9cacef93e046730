//! Connections to brokers and to ZooKeeper. No other layer opens a socket.

pub mod broker_connection;
pub(crate) mod brokers;
mod routes;
#[cfg(feature = "sasl")]
pub(crate) mod sasl;
#[cfg(feature = "tls")]
pub(crate) mod tls;
pub(crate) mod zookeeper;
