//! # The cluster client: how a member or a tool reaches its brokers
//!
//! One [`Cluster`] holds what is known about brokers, leaders and coordinators, and the idle connections.
//! Each actor has a [`ClusterClient`] for it. Every request goes through that client, except those of the
//! fetchers, which keep their own connections.
//!
//! The *seeds* are the addresses to begin with: `bootstrap.servers`, or the brokers that a [`SeedFinder`] has
//! found.
//!
//! # Rules
//! * A request that any broker can answer goes to the broker that answered last, or after a
//!   [rotation](ClusterClient::rotate) to the next one. While no response arrives, further brokers are asked
//!   at the same time, and brokers that have already failed are asked again.
//! * A connection is opened only if the pool has no idle one to that broker.
//! * [`ClusterClient::ask`] repeats a request on a new connection if a reused one fails or is silent. A
//!   caller that borrows a connection itself decides whether to repeat a request, and backs off after a
//!   second failure at the latest.
//! * The end of a log is asked only of a leader that was looked up at two brokers (`two_brokers`).
//! * Metadata is requested by name, except where an old broker would create a named topic.
//! * A failure is logged once per broker and cause ([`Cluster::is_new_cause`]).
//!
//! # Files
//! | File | Job |
//! |---|---|
//! | `cluster` | The state that all actors share |
//! | `client` | Chooses the broker and the connection for a request |
//! | `pool` | Keeps idle connections, and lends them |
//! | `lookups`, `leaders` | Request metadata and coordinators, and index the leaders of a response |
//! | `two_brokers` | Adds a second broker's answer to a lookup |
//! | `each_leader` | Divides a question about several partitions among their leaders |
//! | `log_ends` | Asks a leader for offsets |
//! | `id_disputes` | Asks all brokers about a topic id that may be stale |
//! | `topic_settings` | Asks whether a topic is compacted, or deletes its records early |
//! | `seed_finder` | Finds the first brokers without `bootstrap.servers` |
//! | `security_check` | Checks at startup that the brokers accept the security settings |
//! | `acl`, `refusals` | Explain denials, and track the partitions whose offsets are refused |

mod acl;
mod client;
mod cluster;
pub(crate) mod each_leader;
mod id_disputes;
mod leaders;
pub(crate) mod log_ends;
mod lookups;
mod pool;
mod refusals;
mod security_check;
mod seed_finder;
#[cfg(test)]
mod tests;
pub(crate) mod topic_settings;
mod two_brokers;

use std::collections::BTreeSet;
use std::sync::Arc;

use actix::Message;
use kafka_troupe_proto::collections::SharedSort;
use kafka_troupe_proto::config::ServerAddress;
use kafka_troupe_proto::kafka::metadata::MetadataResponse;

pub(crate) use acl::{Acl, denied_topics, hint, topic_denial};
pub(crate) use client::{ClusterClient, Unanswered};
pub(crate) use cluster::Cluster;
pub(crate) use cluster::{LEADER_LIFETIME, OUTAGE_QUIET_PERIOD, RETRY_QUIET_PERIOD};
pub(crate) use id_disputes::{Dispute, ReportedId};
pub(crate) use leaders::{Leaders, Led};
pub(crate) use log_ends::{LeaderConnection, Listed};
pub(crate) use lookups::metadata_request;
pub(crate) use pool::Connection;
pub(crate) use refusals::{OffsetAccess, OffsetRefusals};
pub(crate) use security_check::check_security;
pub(crate) use seed_finder::SeedFinder;

/// Topic names.
pub(crate) type Topics = BTreeSet<Arc<str>>;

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
            .map(|(number, server)| Self { id: -number, host: server.host.clone(), port: server.port })
            .collect()
    }

    /// The brokers of a response that advertise a valid address, sorted by id.
    pub(crate) fn listed(response: &MetadataResponse) -> Vec<Self> {
        let mut brokers: Vec<_> = response
            .brokers
            .iter()
            .filter_map(|broker| Self::advertised(broker.id, &broker.host, broker.port))
            .collect();

        brokers.shared_sort_by_key(|broker| broker.id);
        brokers
    }

    /// The address that a broker advertises, or `None` if its host is empty or its port is invalid.
    fn advertised(id: i32, host: &str, port: i32) -> Option<Self> {
        let port = u16::try_from(port).ok().filter(|port| *port != 0 && !host.is_empty())?;
        Some(Self { id, host: host.to_owned(), port })
    }

    /// Whether the id was made up by [`Self::seeds`].
    fn is_bootstrap_server(&self) -> bool {
        self.id < 0
    }

    pub(crate) fn address(&self) -> ServerAddress {
        ServerAddress::new(&self.host, self.port)
    }

    /// Whether both have the same host and port, whatever their ids.
    pub(crate) fn is_at(&self, other: &Self) -> bool {
        self.port == other.port && self.host == other.host
    }
}

/// Replaces the list of registered brokers. Fetchers reconnect if their broker's address has changed.
#[derive(Message)]
#[rtype(result = "()")]
pub struct SetBrokers(pub Vec<BrokerAddress>);
