//! Connects to the systems that hold groups: ZooKeeper, Kafka, or both.

use kafka_troupe::admin::{AdminError, KafkaAdmin, KafkaGroup, KafkaGroupListing, ZooKeeperAdmin};

use crate::exit::Failure;
use crate::servers::Servers;

/// Clients for the servers on the command line.
pub struct Places {
    /// `--zookeeper`
    pub zookeeper: Option<ZooKeeperAdmin>,
    /// `--bootstrap-server`
    pub kafka: Option<KafkaAdmin>,
}

impl Places {
    /// Connects. At least one of the two flags is required.
    pub async fn of(servers: &Servers) -> Result<Self, Failure> {
        servers.require_one()?;

        let zookeeper = match &servers.zookeeper {
            Some(_) => Some(servers.zookeeper().await?),
            None => None,
        };
        let kafka = match &servers.bootstrap_server {
            Some(_) => Some(servers.kafka().await?),
            None => None,
        };

        Ok(Self { zookeeper, kafka })
    }

    /// The distinct names of all groups, and a failure if the list may be incomplete.
    pub async fn names(&self) -> Result<(Vec<String>, Option<Failure>), AdminError> {
        let mut names = Vec::new();
        if let Some(zookeeper) = &self.zookeeper {
            names.extend(zookeeper.groups().await?);
        }
        let (groups, failed) = self.kafka_groups().await?;
        names.extend(groups.into_iter().map(|group| group.name));

        names.sort_unstable();
        names.dedup();
        Ok((names, failed))
    }

    /// The consumer groups of the brokers that respond, and a failure if any broker does not.
    pub async fn kafka_groups(&self) -> Result<(Vec<KafkaGroupListing>, Option<Failure>), AdminError> {
        let Some(kafka) = &self.kafka else { return Ok((Vec::new(), None)) };
        let (mut groups, broker_errors) = match kafka.groups().await {
            // Brokers of Kafka 0.8 coordinate no groups.
            Err(AdminError::Unsupported { .. }) if self.zookeeper.is_some() => return Ok((Vec::new(), None)),
            listed => listed?,
        };

        let others =
            groups.extract_if(.., |group| !CONSUMER_PROTOCOLS.contains(&group.protocol_type.as_str()));
        for KafkaGroupListing { name, protocol_type, .. } in others {
            say!("group {name:?} is left out: it is a {protocol_type} group, not a consumer group");
        }

        if broker_errors.is_empty() {
            return Ok((groups, None));
        }
        let incomplete = Failure::work(format!("groups may be missing: {}", broker_errors.join("; ")));
        Ok((groups, Some(incomplete)))
    }

    /// Closes the ZooKeeper session.
    pub async fn close(self) {
        if let Some(zookeeper) = self.zookeeper {
            zookeeper.close().await;
        }
    }
}

/// The protocol types of consumer groups, as opposed to Kafka Connect's, for example.
const CONSUMER_PROTOCOLS: [&str; 4] = ["", "consumer", "share", "streams"];

/// The description of a group that Kafka coordinates, or `None` if there is no such group.
pub async fn describe_if_exists(kafka: &KafkaAdmin, group: &str) -> Result<Option<KafkaGroup>, AdminError> {
    match kafka.describe(group).await {
        // Brokers of Kafka 0.8 coordinate no groups.
        Err(AdminError::NoSuchGroup { .. } | AdminError::Unsupported { .. }) => Ok(None),
        described => described.map(Some),
    }
}
