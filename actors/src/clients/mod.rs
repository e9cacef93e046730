//! Connections to brokers and to ZooKeeper. No other layer opens a socket.

pub mod broker_connection;
pub(crate) mod brokers;
pub(crate) mod zookeeper;
