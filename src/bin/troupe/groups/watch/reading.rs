//! Polls a group, and reconnects after a failure.

use std::time::Duration;

use kafka_troupe::admin::{KafkaAdmin, ZooKeeperAdmin};
use kafka_troupe::proto::config::ServerAddress;
use tokio::sync::mpsc::Sender;
use tokio::time::{MissedTickBehavior, interval};

use super::super::Coordination;
use crate::exit::Failure;
use crate::groups::snapshot::Snapshot;
use crate::servers::{Servers, Settings};

pub struct Reader {
    servers: Servers,
    group: String,
    settings: Settings,
    bootstrap: Option<Vec<ServerAddress>>,
    /// The open session, which is closed after any failure.
    zookeeper: Option<ZooKeeperAdmin>,
}

impl Reader {
    /// Validates the arguments without connecting, because the command waits for unreachable servers.
    pub fn new(servers: Servers, group: String) -> Result<Self, Failure> {
        servers.require_one()?;
        if servers.zookeeper.is_some() {
            servers.connect_string()?;
        }
        let (settings, bootstrap) = (servers.settings()?, servers.bootstrap()?);
        Ok(Self { servers, group, settings, bootstrap, zookeeper: None })
    }

    /// Sends snapshots until the receiver is dropped.
    pub async fn read_for_ever(mut self, every: Duration, reads: Sender<Result<Snapshot, String>>) {
        let mut ticks = interval(every);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let read = async {
                ticks.tick().await;
                self.read().await
            };
            let read = tokio::select! {
                read = read => read,
                () = reads.closed() => break,
            };
            let is_failed = read.is_err();
            if reads.send(read.map_err(|why| why.to_string())).await.is_err() {
                break;
            }
            if is_failed {
                self.close().await;
            }
        }
        self.close().await;
    }

    async fn close(&mut self) {
        if let Some(zookeeper) = self.zookeeper.take() {
            zookeeper.close().await;
        }
    }

    async fn read(&mut self) -> Result<Snapshot, Failure> {
        if self.servers.zookeeper.is_none() {
            return self.of_kafka().await;
        }
        let in_zookeeper = self.of_zookeeper().await?;
        if in_zookeeper.exists || self.bootstrap.is_none() { Ok(in_zookeeper) } else { self.of_kafka().await }
    }

    async fn of_zookeeper(&mut self) -> Result<Snapshot, Failure> {
        let zookeeper = match self.zookeeper.take() {
            Some(zookeeper) => zookeeper,
            None => self.servers.zookeeper().await?,
        };
        let zookeeper = self.zookeeper.insert(zookeeper);
        if !zookeeper.group_exists(&self.group).await? {
            return Ok(Snapshot::absent(&self.group, Coordination::ZooKeeper));
        }
        // look up the brokers each time, because their registrations change
        let (brokers, warnings) = match &self.bootstrap {
            Some(servers) => bootstrapped(servers, &self.settings).await,
            None => registered(zookeeper, &self.settings).await,
        };
        let mut snapshot = Snapshot::read_zookeeper(zookeeper, brokers.as_ref(), &self.group).await?;
        snapshot.view.errors.splice(0..0, warnings);
        Ok(snapshot)
    }

    async fn of_kafka(&self) -> Result<Snapshot, Failure> {
        let servers = self.bootstrap.clone().unwrap_or_default();
        let kafka = KafkaAdmin::connect(servers, self.settings.connect_options()).await?;
        Ok(Snapshot::read_kafka(&kafka, &self.group).await?)
    }
}

/// Unreachable brokers are only a warning: the data in ZooKeeper is useful without them.
async fn bootstrapped(servers: &[ServerAddress], settings: &Settings) -> (Option<KafkaAdmin>, Vec<String>) {
    match KafkaAdmin::connect(servers.to_vec(), settings.connect_options()).await {
        Ok(kafka) => (Some(kafka), Vec::new()),
        Err(why) => (None, vec![why.to_string()]),
    }
}

async fn registered(zookeeper: &ZooKeeperAdmin, settings: &Settings) -> (Option<KafkaAdmin>, Vec<String>) {
    match zookeeper.brokers(settings.security.protocol()).await {
        Ok((brokers, warnings)) => {
            match KafkaAdmin::from_brokers(brokers, settings.connect_options()).verified().await {
                Ok(kafka) => (Some(kafka), warnings),
                Err(why) => (None, vec![why.to_string()]),
            }
        }
        Err(why) => (None, vec![why.to_string()]),
    }
}
