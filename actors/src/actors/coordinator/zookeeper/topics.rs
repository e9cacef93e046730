//! Reads the nodes that describe topics and brokers, and records topic ids in the group's nodes.

use std::sync::Arc;

use kafka_troupe_proto::group::start::TopicIdentity;
use kafka_troupe_proto::zk::broker::{BrokerError, BrokerRegistration, SecurityProtocol};
use kafka_troupe_proto::zk::topic_ids::{self, Standing, TopicIds};
use kafka_troupe_proto::zk::{paths, topic};

use super::Znodes;
use crate::actors::coordinator::topics::{Incarnation, Topic};
use crate::actors::zk_session::{NO_WATCH, WATCH};
use crate::base::tasks;
use crate::clients::brokers::{BrokerAddress, Dispute, ReportedId};
use crate::clients::zookeeper::{ZkError, port::Stat};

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
    /// Another id is the current one, until the brokers confirm this.
    Disputed(Dispute),
}

impl Znodes {
    /// Reads and watches a topic's node. An invalid node yields no partitions, so that other topics are not
    /// affected.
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

        // Parsing a large topic takes longer than computing its assignment, so an unchanged node is not
        // parsed again.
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

    /// Records the topic's id in the group's node. The incarnation is the transaction since which that id is
    /// current.
    ///
    /// The node is watched, so all members learn of a recreation from the first that notices it.
    pub async fn record_topic_id(&self, reported: &ReportedId<'_>) -> Result<IdRecord, String> {
        let ReportedId { topic: name, id, .. } = *reported;
        let path = self.paths.topic(name);

        for _ in 0..ATTEMPTS {
            let written = match self.data(&path, WATCH).await {
                Ok((data, stat)) => {
                    let known = TopicIds::parse(&data);
                    if known.standing(id.0) == Standing::Present {
                        let since = topic_ids::since(stat.version, stat.mzxid);
                        return Ok(IdRecord::Current(Incarnation(since)));
                    }

                    if let Err(dispute) = reported.confirm(&known).await {
                        return Ok(IdRecord::Disputed(dispute));
                    }
                    self.supersede_topic_id(reported, &known, &stat).await
                }
                Err(ZkError::NoNode(_)) => {
                    let ids = TopicIds::default().succeeded_by(id.0);
                    self.create(&path, ids.to_string()).await
                }
                Err(error) => Err(error),
            };

            match written {
                // Whether this write or another member's was first, the next iteration reads and watches the
                // node.
                Ok(()) | Err(ZkError::BadVersion(_) | ZkError::NodeExists(_) | ZkError::NoNode(_)) => {}
                Err(error) => return Err(error.to_string()),
            }
        }

        Err(format!("{path}: too many concurrent writes by other clients; retrying"))
    }

    /// Makes a confirmed id the current one in a node that has the `known` ids.
    ///
    /// That invalidates all offsets so far. But suppose that the node's only change was false, because a
    /// member with stale metadata has superseded the true id. Unless an offset was written since, all offsets
    /// belong to the true id. The node is then created anew, which invalidates none.
    async fn supersede_topic_id(
        &self,
        reported: &ReportedId<'_>,
        known: &TopicIds,
        stat: &Stat,
    ) -> Result<(), ZkError> {
        let path = self.paths.topic(reported.topic);
        let ids = known.succeeded_by(reported.id.0).to_string();

        let undoes_only_change = stat.version == 1 && known.is_previous(reported.id.0);
        if !undoes_only_change || self.has_offsets_since(reported.topic, stat.mzxid).await? {
            return self.set(&path, ids, stat.version).await;
        }

        self.delete(&path, stat.version).await?;
        self.create(&path, ids).await
    }

    /// Whether any offset of a topic was written after the transaction `zxid`.
    async fn has_offsets_since(&self, topic: &str, zxid: i64) -> Result<bool, ZkError> {
        let parent = self.paths.offsets_topic(topic);

        for partition in self.children(&parent, NO_WATCH).await? {
            let stat = self.stat(&format!("{parent}/{partition}")).await?;
            if stat.is_some_and(|stat| stat.mzxid > zxid) {
                return Ok(true);
            }
        }
        Ok(false)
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
