//! Polls a group, and reconnects after a failure.

use std::time::Duration;

use kafka_troupe::admin::ZooKeeperAdmin;
use tokio::sync::mpsc::Sender;
use tokio::time::{MissedTickBehavior, interval};

use super::super::Coordination;
use crate::exit::Failure;
use crate::groups::snapshot::Snapshot;
use crate::servers::Servers;

/// Takes snapshots of one group.
pub struct Reader {
    servers: Servers,
    group: String,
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
        servers.settings()?;
        servers.bootstrap()?;

        Ok(Self { servers, group, zookeeper: None })
    }

    /// Sends snapshots until the receiver is dropped.
    pub async fn read_for_ever(mut self, every: Duration, reads: Sender<Result<Snapshot, String>>) {
        let mut ticks = interval(every);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

        loop {
            let next_read = async {
                ticks.tick().await;
                self.read().await
            };
            let read = tokio::select! {
                read = next_read => read,
                () = reads.closed() => break,
            };

            let has_failed = read.is_err();
            let sent = reads.send(read.map_err(|why| why.to_string())).await;
            if sent.is_err() {
                break;
            }
            if has_failed {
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

    /// Takes one snapshot. With both kinds of servers, a group in ZooKeeper takes precedence.
    async fn read(&mut self) -> Result<Snapshot, Failure> {
        if self.servers.zookeeper.is_some() {
            let in_zookeeper = self.read_zookeeper().await?;
            if in_zookeeper.exists || self.servers.bootstrap_server.is_none() {
                return Ok(in_zookeeper);
            }
        }

        let kafka = self.servers.kafka().await?;
        Ok(Snapshot::read_kafka(&kafka, &self.group).await?)
    }

    /// Reads the group in ZooKeeper, and opens a session if there is none.
    async fn read_zookeeper(&mut self) -> Result<Snapshot, Failure> {
        let zookeeper = match self.zookeeper.take() {
            Some(zookeeper) => zookeeper,
            None => self.servers.zookeeper().await?,
        };
        let zookeeper = self.zookeeper.insert(zookeeper);
        if !zookeeper.group_exists(&self.group).await? {
            return Ok(Snapshot::absent(&self.group, Coordination::ZooKeeper));
        }

        // The brokers are looked up each time, because their registrations change.
        let mut warnings = Vec::new();
        let brokers = self.servers.kafka_with_warnings(zookeeper, |warning| warnings.push(warning)).await;
        if let Err(why) = &brokers {
            // Unreachable brokers are only a warning: the data in ZooKeeper is useful without them.
            warnings = vec![why.to_string()];
        }

        let mut snapshot = Snapshot::read_zookeeper(zookeeper, brokers.as_ref().ok(), &self.group).await?;
        snapshot.view.errors.splice(0..0, warnings);
        Ok(snapshot)
    }
}
