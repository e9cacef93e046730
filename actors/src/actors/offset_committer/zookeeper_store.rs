//! Stores offsets in ZooKeeper. Each partition's node holds the next offset to consume, in decimal.

use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::commit::{self, Resolution};
use kafka_troupe_proto::group::{Owner, SessionNumber};
use kafka_troupe_proto::zk::{offset, paths, paths::GroupPaths, topic_ids};

use super::sink::{Sink, Write};
use super::stores::Purpose;
use super::totals::Totals;
use super::{CommitError, CommitReset, Stored, TopicNodes};
use crate::actors::zk_session::{CreatePersistent, ReadData, ReadStat, SetData, ZkSession};
use crate::base::supervise::Slot;
use crate::clients::brokers::{Cluster, OffsetAccess};
use crate::clients::zookeeper::{ZkError, port::Stat};
use crate::data::lease::SessionEpoch;
use crate::data::registry::{NO_OFFSET, NO_VERSION, OwnedPartition, Position, Unanswered};

/// The number of attempts when other clients write the same node concurrently.
const ATTEMPTS: usize = 4;

/// Reads and writes the group's offset nodes through the session actor.
pub(super) struct ZookeeperStore {
    paths: GroupPaths,
    session: Slot<ZkSession>,
    totals: Arc<Totals>,
    cluster: Arc<Cluster>,
}

impl Sink for ZookeeperStore {
    /// Writes only if the offset is ahead of the stored one or undoes a failed seek.
    fn commit<'a>(&'a self, claim: &'a Arc<OwnedPartition>, offset: i64) -> Write<'a, bool> {
        Box::pin(async move {
            let takes_back = matches!(claim.commits.unanswered(), Some(Unanswered::Seek(_)));
            let offset = commit::to_write(offset, claim.commits.in_zookeeper(), takes_back);
            let offset = offset.filter(|offset| !claim.commits.is_above_reset(*offset));
            // a deleted topic's offset, if written now, would be attributed to the recreated topic
            let Some(offset) = offset.filter(|_| claim.commits.may_commit()) else { return Ok(false) };
            self.write(claim, claim.commits.incarnation.number(), offset, Purpose::Commit).await?;
            self.totals.to_zookeeper.add(1);
            Ok(true)
        })
    }

    fn reset<'a>(&'a self, asked: &'a CommitReset, offset: i64) -> Write<'a, i64> {
        let purpose = Purpose::Reset { instead_of: asked.instead_of };
        Box::pin(self.write(&asked.partition, asked.topic, offset, purpose))
    }

    /// Retries once if the outcome is unknown.
    fn seek<'a>(
        &'a self,
        claim: &'a Arc<OwnedPartition>,
        sought: &'a OwnedPartition,
        offset: i64,
    ) -> Write<'a, ()> {
        let seek = move || self.write(sought, claim.commits.incarnation.number(), offset, Purpose::Seek);
        Box::pin(async move {
            match seek().await {
                Err(CommitError::Store { .. }) => seek().await.map(drop),
                outcome => outcome.map(drop),
            }
        })
    }
}

impl ZookeeperStore {
    pub(super) fn new(
        paths: GroupPaths,
        session: Slot<ZkSession>,
        totals: Arc<Totals>,
        cluster: Arc<Cluster>,
    ) -> Self {
        Self { paths, session, totals, cluster }
    }

    /// Reads the offset and its node's version. A failed read or an invalid value is an error, never "no offset".
    pub(super) async fn read(&self, partition: &TopicPartition) -> Result<Position, CommitError> {
        self.read_node(partition).await.map(|(position, _)| position)
    }

    /// Reads the offset and checks whether it predates the recreation of its topic. Both nodes are in one ensemble, so
    /// their transaction ids are comparable.
    pub(super) async fn read_with_topic(
        &self,
        partition: &TopicPartition,
        nodes: TopicNodes,
    ) -> Result<Stored, CommitError> {
        // read the offset first, so that a topic recreated between the reads is detected as newer
        let (mut position, stored_in) = self.read_node(partition).await?;
        let since = self.since(partition, nodes).await?;
        // offset 0 skips nothing, and operators store it before they create a topic
        let may_be_earlier = position.offset != Some(0);
        position.earlier_topic = may_be_earlier && stored_in.is_some_and(|zxid| zxid < since);
        Ok(Stored { position, since: Some(since) })
    }

    /// Returns the transaction that recorded the current topic, or 0 if it has no node.
    pub(super) async fn since(
        &self,
        partition: &TopicPartition,
        nodes: TopicNodes,
    ) -> Result<i64, CommitError> {
        let path = match nodes {
            TopicNodes::Kafka => paths::topic(&partition.topic),
            TopicNodes::Group => self.paths.topic(&partition.topic),
        };
        // Kafka's node lists all partitions, so reading its data for each of them would take quadratic time
        let stat = self.session.send(ReadStat { path: path.clone() }).await;
        match (stat.unwrap_or_else(|_| Err(gone(&path))), nodes) {
            (Ok(Some(stat)), TopicNodes::Kafka) => Ok(stat.czxid),
            (Ok(Some(stat)), TopicNodes::Group) => Ok(topic_ids::since(stat.version, stat.mzxid)),
            // just deleted or never recorded: any future topic is newer
            (Ok(None), _) => Ok(0),
            (Err(error), _) => {
                Err(CommitError::Store { partition: partition.clone(), why: error.to_string() })
            }
        }
    }

    /// Notes whether an ACL has denied the latest access to a partition's offset.
    fn note_denial(&self, partition: &TopicPartition, access: OffsetAccess, error: Option<&ZkError>) {
        let denial = error.filter(|error| matches!(error, ZkError::NoAuth(_))).map(ToString::to_string);
        self.cluster.offset_refusals.note(partition, access, denial.as_deref());
    }

    /// The position, and the transaction that stored it.
    async fn read_node(&self, partition: &TopicPartition) -> Result<(Position, Option<i64>), CommitError> {
        let path = self.paths.offset(partition);
        let failed = |why: String| CommitError::Store { partition: partition.clone(), why };

        let read = self.data(path.clone()).await;
        self.note_denial(partition, OffsetAccess::ReadFromZookeeper, read.as_ref().err());

        match read {
            Ok((data, stat)) => {
                let offset = offset::parse_offset(&path, &data).map_err(|error| failed(error.to_string()))?;
                Ok((
                    Position { offset, in_zookeeper: offset, version: stat.version, ..Position::NONE },
                    Some(stat.mzxid),
                ))
            }
            Err(ZkError::NoNode(_)) => Ok((Position::NONE, None)),
            Err(error) => Err(failed(error.to_string())),
        }
    }

    /// Writes an offset and returns the value now stored. Fails if `topic` is no longer the current topic number.
    async fn write(
        &self,
        partition: &OwnedPartition,
        topic: u64,
        offset: i64,
        purpose: Purpose,
    ) -> Result<i64, CommitError> {
        let tp = &partition.topic_partition;
        let path = self.paths.offset(tp);
        let (mut value, mut version) = (offset, partition.commits.offset_version());
        let unanswered = partition.commits.unanswered();
        for _ in 0..ATTEMPTS {
            if partition.gate.lease_left().is_zero() {
                return Err(CommitError::Fenced(tp.clone()));
            }
            if partition.commits.incarnation.number() != topic {
                let why = "not committed, the topic was recreated".to_owned();
                return Err(CommitError::Store { partition: tp.clone(), why });
            }
            if let Purpose::Reset { instead_of } = purpose {
                partition.commits.set_unanswered(topic, Some(Unanswered::Reset { instead_of, made: value }));
            }

            let written = self.put(partition.epoch, path.clone(), value, version).await;
            self.note_denial(tp, OffsetAccess::CommitToZookeeper, written.as_ref().err());

            match written {
                Ok(version) => {
                    partition.commits.set_in_zookeeper(value, version);
                    return Ok(value);
                }
                Err(ZkError::BadVersion(_) | ZkError::NodeExists(_) | ZkError::NoNode(_)) => {
                    partition.commits.set_unanswered(topic, unanswered);
                    let stored;
                    (stored, value, version) = self.resolve(partition, offset).await?;
                    match (purpose, stored) {
                        (Purpose::Reset { instead_of }, Some(stored))
                            if keeps_stored(partition, instead_of, stored, offset) =>
                        {
                            tracing::warn!(partition = %tp, stored, offset, why = "stored meanwhile", "using the stored offset instead of resetting");
                            partition.commits.set_in_zookeeper(stored, version);
                            return Ok(stored);
                        }
                        // after failed seeks the stored value may come from any of them, so it is overwritten
                        (Purpose::Commit, Some(_))
                            if !matches!(unanswered, Some(Unanswered::Seek(_)))
                                && !partition.commits.is_zookeeper_overruled() => {}
                        _ => value = offset,
                    }
                }
                Err(error) => {
                    return Err(CommitError::Store { partition: tp.clone(), why: error.to_string() });
                }
            }
        }
        let why = format!("{path}: too many concurrent writes by other clients");
        Err(CommitError::Store { partition: tp.clone(), why })
    }

    async fn put(
        &self,
        session: SessionEpoch,
        path: String,
        value: i64,
        version: i32,
    ) -> Result<i32, ZkError> {
        let data = offset::format_offset(value).into();
        if version == NO_VERSION {
            self.session
                .send(CreatePersistent { session, path: path.clone(), data })
                .await
                .map_err(|_| gone(&path))??;
            return Ok(0);
        }
        let set = SetData { session, path: path.clone(), data, version };
        let stat = self.session.send(set).await.map_err(|_| gone(&path))??;
        Ok(stat.version)
    }

    /// Resolves a version conflict. Returns the stored offset and the value and version to write, or an error if the
    /// partition is lost.
    async fn resolve(
        &self,
        partition: &OwnedPartition,
        ours: i64,
    ) -> Result<(Option<i64>, i64, i32), CommitError> {
        let tp = &partition.topic_partition;
        // read the offset BEFORE the owner, or a commit of the next owner could be overwritten (rule 10)
        let stored = self.read(tp).await?;
        let owner = self.owner(tp).await?;
        let known = (stored.offset, stored.version);
        match commit::resolve(known, owner.as_ref(), partition.session, &partition.thread, ours) {
            Resolution::Write { value, version } => Ok((stored.offset, value, version)),
            Resolution::Lost => {
                let why = match owner {
                    Some(owner) => format!("{} of session {} owns it", owner.thread, owner.session),
                    None => "nobody owns it".to_owned(),
                };
                Err(CommitError::Lost { partition: tp.clone(), why })
            }
        }
    }

    async fn owner(&self, tp: &TopicPartition) -> Result<Option<Owner>, CommitError> {
        match self.data(self.paths.owner(tp)).await {
            Ok((data, stat)) => Ok(Some(Owner {
                session: SessionNumber(stat.ephemeral_owner),
                thread: String::from_utf8_lossy(&data).into_owned(),
            })),
            Err(ZkError::NoNode(_)) => Ok(None),
            Err(error) => Err(CommitError::Store { partition: tp.clone(), why: error.to_string() }),
        }
    }

    async fn data(&self, path: String) -> Result<(Vec<u8>, Stat), ZkError> {
        let read = ReadData { path: path.clone(), watch: false };
        self.session.send(read).await.map_err(|_| gone(&path))?
    }
}

/// Whether a concurrently stored offset takes precedence over a reset to `offset`.
fn keeps_stored(partition: &OwnedPartition, instead_of: i64, stored: i64, offset: i64) -> bool {
    has_no_position(partition)
        || (partition.commits.unanswered_reset(instead_of) == Some(stored) && stored <= offset)
}

/// Whether the partition has no position at all, not even one in a deleted topic.
pub(super) fn has_no_position(partition: &OwnedPartition) -> bool {
    partition.positions.acked() == NO_OFFSET && !partition.commits.incarnation.is_outdated()
}

/// The error for a request that failed because the session actor is restarting.
fn gone(path: &str) -> ZkError {
    ZkError::ConnectionLoss(crate::clients::zookeeper::ZkCall::new("ask the session actor for", path))
}
