//! Connections to brokers, ZooKeeper, token endpoints, schema registries and dashboards. No other layer opens
//! a socket.
//!
//! | Module | Job |
//! |---|---|
//! | `broker_connection` | One connection to one broker: versions, login, requests and responses |
//! | `brokers` | A whole cluster: which broker to ask, idle connections, leaders and coordinators |
//! | `zookeeper` | ZooKeeper sessions, with two clients behind one interface |
//! | `schema_registry` | Requests to a schema registry |
//! | `http` | HTTP requests to token endpoints, schema registries and dashboards |
//! | `tls` | TLS for all of these: stores, verification and the explanation of failures |
//! | `sasl` | SASL mechanisms and their credentials |
//! | `routes` | TCP connections to a host name with several addresses |
//!
//! A *member* is one running consumer of a group. A *tool* is any other user of these clients, such as the
//! admin.
//!
//! Begin with `broker_connection`, and then read `brokers`.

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
