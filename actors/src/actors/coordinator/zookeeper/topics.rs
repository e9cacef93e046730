//! Reads the nodes that describe topics and brokers, and records topic ids in the group's nodes.

use std::sync::Arc;

use kafka_troupe_proto::group::start::TopicIdentity;
use kafka_troupe_proto::kafka::metadata::TopicId;
use kafka_troupe_proto::zk::broker::{BrokerError, BrokerRegistration, SecurityProtocol};
use kafka_troupe_proto::zk::topic_ids::{self, Standing, TopicIds};
use kafka_troupe_proto::zk::{paths, topic};

use super::Znodes;
use crate::actors::coordinator::topics::{Incarnation, Topic};
use crate::base::tasks;
use crate::clients::brokers::BrokerAddress;
use crate::clients::zookeeper::ZkError;

/// The number of attempts when other members write the same node concurrently.
const ATTEMPTS: usize = 4;

impl Znodes {
    /// Reads and watches a topic's node. An invalid node yields no partitions, so that other topics are not affected.
    pub async fn topic(&self, name: &Arc<str>, before: Option<&Topic>) -> Result<Topic, String> {
        match self.data(&paths::topic(name), true).await {
            Ok((data, stat)) => {
                // parsing a large topic takes longer than computing its assignment
                let same = before.filter(|it| !it.partitions.is_empty() && *it.node == *data);
                let partitions =
                    same.map_or_else(|| topic::partition_ids(name, &data), |it| Ok(it.partitions.clone()));
                let unreadable = |error: &topic::TopicError| tracing::warn!(topic = %name, %error, "cannot parse the topic's partitions; waiting for its node to change");
                let partitions = partitions.inspect_err(unreadable).unwrap_or_default();
                Ok(Topic {
                    exists: true,
                    partitions,
                    node: data.into(),
                    incarnation: Some(Incarnation(stat.czxid)),
                    identity: Some(TopicIdentity::Node(stat.czxid)),
                    ..Topic::default()
                })
            }
            Err(ZkError::NoNode(_)) => {
                tracing::warn!(topic = %name, path = paths::topic(name), "topic does not exist; waiting for it to be created");
                Ok(Topic::default())
            }
            Err(error) => Err(error.to_string()),
        }
    }

    /// Returns the addresses of the listeners for `protocol`, and an error for each broker without one.
    pub async fn brokers(
        &self,
        protocol: SecurityProtocol,
        watch: bool,
    ) -> Result<(Vec<BrokerAddress>, Vec<BrokerError>), String> {
        let ids = self.children(paths::BROKER_IDS, watch).await.map_err(|error| error.to_string())?;
        let ids = ids.iter().filter_map(|id| id.parse::<i32>().ok());
        let reads = ids.map(async |id| (id, self.data(&paths::broker(id), false).await));
        let (mut usable, mut unusable) = (Vec::new(), Vec::new());
        for (id, read) in tasks::join_all(reads).await {
            match read {
                Ok((data, _)) => match address(id, &data, protocol) {
                    Ok(address) => usable.push(address),
                    Err(error) => unusable.push(error),
                },
                Err(ZkError::NoNode(_)) => {}
                Err(error) => return Err(error.to_string()),
            }
        }
        Ok((usable, unusable))
    }

    /// Records the topic's id in the group's node and returns the transaction since which that id is current, or `None`
    /// if another member has recorded a newer id. The node is watched, so all members learn of a recreation from the
    /// first that notices it.
    pub async fn record_topic_id(&self, name: &str, id: TopicId) -> Result<Option<Incarnation>, String> {
        let path = self.paths.topic(name);
        for _ in 0..ATTEMPTS {
            let noted = match self.data(&path, true).await {
                Ok((data, stat)) => {
                    let known = TopicIds::parse(&data);
                    match known.standing(id.0) {
                        Standing::Present => {
                            return Ok(Some(Incarnation(topic_ids::since(stat.version, stat.mzxid))));
                        }
                        Standing::Earlier => {
                            let why = format!(
                                "{path} shows that topic {name} was recreated, but the brokers still report its \
                                 old id; if the group was moved back to another cluster, delete this node"
                            );
                            tracing::warn!(topic = %name, why, "brokers report an outdated topic id; commits and new partitions of the topic are on hold");
                            return Ok(None);
                        }
                        Standing::New => {}
                    }
                    self.set(&path, known.succeeded_by(id.0).to_string(), stat.version).await
                }
                Err(ZkError::NoNode(_)) => {
                    self.create(&path, TopicIds::default().succeeded_by(id.0).to_string()).await
                }
                Err(error) => Err(error),
            };
            match noted {
                // the next iteration reads and watches the node
                Ok(()) | Err(ZkError::BadVersion(_) | ZkError::NodeExists(_) | ZkError::NoNode(_)) => {}
                Err(error) => return Err(error.to_string()),
            }
        }
        Err(format!("{path}: too many concurrent writes by other clients; retrying"))
    }
}

fn address(id: i32, data: &[u8], protocol: SecurityProtocol) -> Result<BrokerAddress, BrokerError> {
    let broker = BrokerRegistration::parse(id, data)?;
    let (host, port) = broker.address(protocol)?;
    Ok(BrokerAddress { id, host: host.to_owned(), port })
}
