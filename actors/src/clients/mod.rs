//! Connections to brokers, ZooKeeper, token endpoints, schema registries and dashboards. No other layer opens a socket.

pub mod broker_connection;
pub(crate) mod brokers;
#[cfg(feature = "http-client")]
pub(crate) mod http;
mod routes;
#[cfg(feature = "sasl")]
pub(crate) mod sasl;
#[cfg(feature = "registry")]
pub(crate) mod schema_registry;
#[cfg(feature = "tls-pem")]
pub(crate) mod tls;
pub(crate) mod zookeeper;
