//! The brokers of a cluster, and the lookups that several actors need: leaders, log offsets and the group coordinator.

mod acl;
mod group_coordinator;
mod known;
pub(crate) mod leaders;
pub(crate) mod log_ends;
mod security_check;

use actix::Message;
use kafka_troupe_proto::config::ServerAddress;

pub(crate) use acl::{Acl, denied_topics, topic_denial};
pub(crate) use group_coordinator::{find_coordinator, hint};
pub use known::KnownBrokers;
pub(crate) use leaders::{Leaders, Led, PATIENCE, ask_metadata, find_leaders, in_turn};
pub(crate) use log_ends::{LeaderConnection, Listed};
pub(crate) use security_check::check_security;

/// A broker's address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerAddress {
    /// The broker's `broker.id`.
    pub id: i32,
    /// Host name or address, without brackets.
    pub host: String,
    /// The TCP port.
    pub port: u16,
}

impl BrokerAddress {
    /// Numbers bootstrap servers. Negative ids, as in the Java client, cannot collide with broker ids.
    pub(crate) fn seeds(servers: &[ServerAddress]) -> Vec<Self> {
        (1..)
            .zip(servers)
            .map(|(number, it)| Self { id: -number, host: it.host.clone(), port: it.port })
            .collect()
    }
}

/// Replaces the list of registered brokers. Fetchers reconnect if their broker's address has changed.
#[derive(Message)]
#[rtype(result = "()")]
pub struct SetBrokers(pub Vec<BrokerAddress>);
