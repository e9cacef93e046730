//! Reads the nodes that describe topics and brokers, and records topic ids in the group's nodes.

use std::sync::Arc;

use kafka_troupe_proto::group::start::TopicIdentity;
use kafka_troupe_proto::kafka::metadata::TopicId;
use kafka_troupe_proto::zk::broker::{BrokerError, BrokerRegistration, SecurityProtocol};
use kafka_troupe_proto::zk::topic_ids::{self, Standing, TopicIds};
use kafka_troupe_proto::zk::{paths, topic};

use super::Znodes;
use crate::actors::coordinator::topics::{Incarnation, Topic};
use crate::actors::zk_session::{NO_WATCH, WATCH};
use crate::base::tasks;
use crate::clients::brokers::BrokerAddress;
use crate::clients::zookeeper::ZkError;

/// The number of attempts when other members write the same node concurrently.
const ATTEMPTS: usize = 4;

/// The brokers that are registered in ZooKeeper.
#[derive(Default)]
pub(in crate::actors::coordinator) struct RegisteredBrokers {
    pub usable: Vec<BrokerAddress>,
    /// Why each of the other brokers has no address.
    pub unusable: Vec<BrokerError>,
}

/// The result of recording a topic's id.
pub(in crate::actors::coordinator) enum IdRecord {
    /// The id is that of the current topic, which has this incarnation.
    Current(Incarnation),
    /// Another member has recorded a newer id.
    Superseded,
}

impl Znodes {
    /// Reads and watches a topic's node. An invalid node yields no partitions, so that other topics are not affected.
    pub async fn topic(&self, name: &Arc<str>, previous: Option<&Topic>) -> Result<Topic, String> {
        let (data, stat) = match self.data(&paths::topic(name), WATCH).await {
            Ok(node) => node,
            Err(ZkError::NoNode(_)) => {
                tracing::warn!(
                    topic = %name,
                    path = paths::topic(name),
                    "topic does not exist; waiting for it to be created"
                );
                return Ok(Topic::default());
            }
            Err(error) => return Err(error.to_string()),
        };

        // Parsing a large topic takes longer than computing its assignment, so an unchanged node is not parsed again.
        let partitions = match previous {
            Some(previous) if !previous.partitions.is_empty() && *previous.node == *data => {
                previous.partitions.clone()
            }
            _ => parse_partitions(name, &data),
        };

        Ok(Topic {
            exists: true,
            partitions,
            node: data.into(),
            incarnation: Some(Incarnation(stat.czxid)),
            identity: Some(TopicIdentity::Node(stat.czxid)),
            ..Topic::default()
        })
    }

    /// Returns the addresses of the listeners for `protocol`, and an error for each broker without one.
    pub async fn brokers(
        &self,
        protocol: SecurityProtocol,
        watch: bool,
    ) -> Result<RegisteredBrokers, String> {
        let ids = self.children(paths::BROKER_IDS, watch).await.map_err(|error| error.to_string())?;
        let ids = ids.iter().filter_map(|id| id.parse::<i32>().ok());
        let reads = ids.map(async |id| (id, self.data(&paths::broker(id), NO_WATCH).await));

        let mut brokers = RegisteredBrokers::default();
        for (id, read) in tasks::join_all(reads).await {
            match read {
                Ok((data, _)) => match address(id, &data, protocol) {
                    Ok(address) => brokers.usable.push(address),
                    Err(error) => brokers.unusable.push(error),
                },
                Err(ZkError::NoNode(_)) => {}
                Err(error) => return Err(error.to_string()),
            }
        }
        Ok(brokers)
    }

    /// Records the topic's id in the group's node. The incarnation is the transaction since which that id is current.
    ///
    /// The node is watched, so all members learn of a recreation from the first that notices it.
    pub async fn record_topic_id(&self, name: &str, id: TopicId) -> Result<IdRecord, String> {
        let path = self.paths.topic(name);

        for _ in 0..ATTEMPTS {
            let written = match self.data(&path, WATCH).await {
                Ok((data, stat)) => {
                    let known = TopicIds::parse(&data);
                    match known.standing(id.0) {
                        Standing::Present => {
                            let since = topic_ids::since(stat.version, stat.mzxid);
                            return Ok(IdRecord::Current(Incarnation(since)));
                        }
                        Standing::Earlier => {
                            let why = format!(
                                "{path} shows that topic {name} was recreated, but the brokers still report its \
                                 old id; if the group was moved back to another cluster, delete this node"
                            );
                            tracing::warn!(
                                topic = %name,
                                why,
                                "brokers report an outdated topic id; commits and new partitions of the topic are on hold"
                            );
                            return Ok(IdRecord::Superseded);
                        }
                        Standing::New => {}
                    }

                    let ids = known.succeeded_by(id.0);
                    self.set(&path, ids.to_string(), stat.version).await
                }
                Err(ZkError::NoNode(_)) => {
                    let ids = TopicIds::default().succeeded_by(id.0);
                    self.create(&path, ids.to_string()).await
                }
                Err(error) => Err(error),
            };

            match written {
                // Whether this write or another member's was first, the next iteration reads and watches the node.
                Ok(()) | Err(ZkError::BadVersion(_) | ZkError::NodeExists(_) | ZkError::NoNode(_)) => {}
                Err(error) => return Err(error.to_string()),
            }
        }

        Err(format!("{path}: too many concurrent writes by other clients; retrying"))
    }
}

/// Parses the data of a topic's node. An invalid node is logged, and has no partitions.
fn parse_partitions(name: &str, data: &[u8]) -> Vec<i32> {
    match topic::partition_ids(name, data) {
        Ok(partitions) => partitions,
        Err(error) => {
            tracing::warn!(
                topic = %name,
                %error,
                "cannot parse the topic's partitions; waiting for its node to change"
            );
            Vec::new()
        }
    }
}

fn address(id: i32, data: &[u8], protocol: SecurityProtocol) -> Result<BrokerAddress, BrokerError> {
    let broker = BrokerRegistration::parse(id, data)?;
    let (host, port) = broker.address(protocol)?;
    Ok(BrokerAddress { id, host: host.to_owned(), port })
}
