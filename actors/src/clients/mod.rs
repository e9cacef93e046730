//! Connections to brokers, ZooKeeper, token endpoints and schema registries. No other layer opens a socket.

pub mod broker_connection;
pub(crate) mod brokers;
#[cfg(feature = "sasl")]
mod http;
mod routes;
#[cfg(feature = "sasl")]
pub(crate) mod sasl;
#[cfg(feature = "avro")]
pub(crate) mod schema_registry;
#[cfg(feature = "tls-pem")]
pub(crate) mod tls;
pub(crate) mod zookeeper;
