//! The harness and the imports that the tests in memory share with those in tests/integration/actors.
#![allow(dead_code, unused_imports, reason = "each test binary uses a part")]

pub mod conformance;
mod fetching;
mod member;
mod other;
mod scripted_zookeeper;
mod session;

pub use std::collections::BTreeMap;
pub use std::ops::Range;
pub use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
pub use std::sync::{Arc, Mutex};
pub use std::time::Duration;

pub use actix::prelude::*;
pub use futures_util::future::{join, join_all};
pub use kafka_troupe_actors::admin::{AdminError, ZooKeeperAdmin};
pub use kafka_troupe_actors::broker_connection::{BrokerConnection, ConnectOptions, Transport};
pub use kafka_troupe_actors::fetcher_manager::{BrokerAddress, FetchSettings, SetBrokers};
pub use kafka_troupe_actors::lease::SessionEpoch;
pub use kafka_troupe_actors::offset_committer::{CommitError, TopicNodes};
pub use kafka_troupe_actors::registry::OwnedPartition;
pub use kafka_troupe_actors::stream_queue::Credit;
pub use kafka_troupe_actors::testkit::{Fate, MemoryBrokers, MemoryZooKeeper, fetch_settings};
pub use kafka_troupe_actors::zk_session::port::{ConnectSpec, NodeMode, ZkClient, ZkConnector};
pub use kafka_troupe_actors::zk_session::{
    CreateEphemeral, CreatePersistent, Delete, ReadData, Registered, SessionEvent, Shutdown, WaitConnected,
    ZkError, ZkSession, ZooKeeperAsync,
};
pub use kafka_troupe_actors::{ConsumerHandle, ConsumerSystem};
pub use kafka_troupe_proto::TopicPartition;
pub use kafka_troupe_proto::config::{ConsumerConfig, OffsetReset};
pub use kafka_troupe_proto::kafka::error_code::ErrorCode;
pub use tokio::time::{Instant, sleep, timeout};
pub use troupe_cluster::{Cluster, KafkaVersion, PATIENCE, ProduceRecord, ZooKeeperVersion, until_async};

pub use self::{fetching::*, member::*, other::*, scripted_zookeeper::*, session::*};

pub type Result<T = (), E = Box<dyn std::error::Error>> = std::result::Result<T, E>;

pub fn key(topic: &str, number: i32) -> TopicPartition {
    TopicPartition::new(topic, number)
}

/// How to connect to real or in-memory brokers.
pub trait Reachable {
    fn addresses(&self) -> Vec<BrokerAddress>;

    fn options(&self) -> ConnectOptions;

    fn settings(&self, reset: OffsetReset) -> FetchSettings {
        let mut settings = fetch_settings(self.options());
        settings.offset_reset = reset;
        settings.is_reset_chosen = true;
        settings
    }
}

impl Reachable for Cluster {
    fn addresses(&self) -> Vec<BrokerAddress> {
        let brokers = self.brokers().iter();
        brokers.map(|it| BrokerAddress { id: it.id(), host: it.host().into(), port: it.port() }).collect()
    }

    fn options(&self) -> ConnectOptions {
        ConnectOptions::new("test", Duration::from_secs(30))
    }
}

impl Reachable for MemoryBrokers {
    fn addresses(&self) -> Vec<BrokerAddress> {
        let address = |id| BrokerAddress { id, host: format!("broker-{id}"), port: 9092 };
        self.up().into_iter().map(address).collect()
    }

    fn options(&self) -> ConnectOptions {
        let mut options = ConnectOptions::new("test", Duration::from_secs(10));
        options.transport = Transport::Memory { brokers: self.clone(), client: "test".into() };
        options
    }
}
