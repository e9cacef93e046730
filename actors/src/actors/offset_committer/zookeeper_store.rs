//! Stores offsets in ZooKeeper. Each partition's node holds the next offset to consume, in decimal.

use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::commit::{self, Resolution};
use kafka_troupe_proto::group::{Owner, SessionNumber};
use kafka_troupe_proto::zk::{offset, paths, paths::GroupPaths, topic_ids};

use super::error::CommitError;
use super::sink::{CommitReset, Purpose, Sink, Write, WriteOutcome};
use super::status::Totals;
use super::stored::{Stored, TopicNodes};
use crate::actors::zk_session::{CreatePersistent, ReadData, ReadStat, SetData, ZkSession};
use crate::base::supervise::Slot;
use crate::clients::brokers::{Cluster, OffsetAccess};
use crate::clients::zookeeper::{ZkCall, ZkError, port::Stat};
use crate::data::lease::SessionEpoch;
use crate::data::registry::{NO_OFFSET, NO_VERSION, OwnedPartition, Position, Unanswered};

/// The number of attempts when other clients write the same node concurrently.
const MAX_ATTEMPTS: usize = 4;

/// The version of a node that has just been created.
const FIRST_VERSION: i32 = 0;

/// Reads and writes the group's offset nodes through the session actor.
pub(super) struct ZookeeperStore {
    paths: GroupPaths,
    session: Slot<ZkSession>,
    totals: Arc<Totals>,
    cluster: Arc<Cluster>,
}

/// What a read of a partition's offset node has found.
struct OffsetNode {
    position: Position,
    /// The ZooKeeper transaction that last wrote the node; `None` if there is no node.
    written_in: Option<i64>,
}

/// What follows from a version conflict on the offset node of a partition that the member still owns.
struct ResolvedConflict {
    /// The offset that the node holds.
    stored: Option<i64>,
    /// The larger of the stored offset and the one that was to be written.
    raised: i64,
    /// The version that the next write must match.
    version: i32,
}

impl Sink for ZookeeperStore {
    /// Writes only if the offset is ahead of the stored one or undoes a failed seek.
    fn commit<'a>(&'a self, claim: &'a Arc<OwnedPartition>, offset: i64) -> Write<'a, WriteOutcome> {
        Box::pin(async move {
            let commits = &claim.commits;
            let undoes_seek = matches!(commits.unanswered(), Some(Unanswered::Seek(_)));
            let Some(offset) = commit::to_write(offset, commits.in_zookeeper(), undoes_seek) else {
                return Ok(WriteOutcome::Skipped);
            };

            if commits.is_above_reset(offset) {
                return Ok(WriteOutcome::Skipped);
            }
            // A deleted topic's offset, if written at this point, would be attributed to the recreated topic.
            if !commits.may_commit() {
                return Ok(WriteOutcome::Skipped);
            }

            self.write(claim, commits.incarnation.number(), offset, Purpose::Commit).await?;
            self.totals.to_zookeeper.add(1);
            Ok(WriteOutcome::Written)
        })
    }

    fn reset<'a>(&'a self, reset: &'a CommitReset, offset: i64) -> Write<'a, i64> {
        let purpose = Purpose::Reset { instead_of: reset.instead_of };
        Box::pin(self.write(&reset.partition, reset.topic, offset, purpose))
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

    /// Reads the offset and its node's version. A failed read or an invalid value is an error, never "no
    /// offset".
    pub(super) async fn read(&self, partition: &TopicPartition) -> Result<Position, CommitError> {
        Ok(self.read_node(partition).await?.position)
    }

    /// Reads the offset and checks whether it predates the recreation of its topic. Both nodes are in one
    /// ensemble, so their transaction ids are comparable.
    pub(super) async fn read_with_topic(
        &self,
        partition: &TopicPartition,
        nodes: TopicNodes,
    ) -> Result<Stored, CommitError> {
        // The offset is read first, so that a topic recreated between the reads is detected as newer.
        let OffsetNode { mut position, written_in } = self.read_node(partition).await?;
        let since = self.topic_zxid(partition, nodes).await?;

        // Offset 0 skips nothing, and operators store it before they create a topic.
        let may_be_earlier = position.offset != Some(0);
        position.earlier_topic = may_be_earlier && written_in.is_some_and(|zxid| zxid < since);

        Ok(Stored { position, since: Some(since) })
    }

    /// Returns the id of the ZooKeeper transaction that recorded the current topic, or 0 if it has no node.
    pub(super) async fn topic_zxid(
        &self,
        partition: &TopicPartition,
        nodes: TopicNodes,
    ) -> Result<i64, CommitError> {
        let path = match nodes {
            TopicNodes::Kafka => paths::topic(&partition.topic),
            TopicNodes::Group => self.paths.topic(&partition.topic),
        };

        // Kafka's node lists all partitions, so reading its data for each of them would take quadratic time.
        let reply = self.session.send(ReadStat { path: path.clone() }).await;
        let stat = reply.unwrap_or_else(|_| Err(session_restarting(&path)));

        match (stat, nodes) {
            (Ok(Some(stat)), TopicNodes::Kafka) => Ok(stat.czxid),
            (Ok(Some(stat)), TopicNodes::Group) => Ok(topic_ids::since(stat.version, stat.mzxid)),
            // The topic was just deleted or never recorded, so any future topic is newer.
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

    /// Reads a partition's offset node, which need not exist.
    async fn read_node(&self, partition: &TopicPartition) -> Result<OffsetNode, CommitError> {
        let path = self.paths.offset(partition);
        let failed = |why: String| CommitError::Store { partition: partition.clone(), why };

        let read = self.data(path.clone()).await;
        self.note_denial(partition, OffsetAccess::ReadFromZookeeper, read.as_ref().err());

        match read {
            Ok((data, stat)) => {
                let offset = offset::parse_offset(&path, &data).map_err(|error| failed(error.to_string()))?;
                let position =
                    Position { offset, in_zookeeper: offset, version: stat.version, ..Position::NONE };
                Ok(OffsetNode { position, written_in: Some(stat.mzxid) })
            }
            Err(ZkError::NoNode(_)) => Ok(OffsetNode { position: Position::NONE, written_in: None }),
            Err(error) => Err(failed(error.to_string())),
        }
    }

    /// Writes an offset, and returns the value that is then stored. Fails if the topic has been recreated
    /// since the offset was chosen for this `incarnation`.
    async fn write(
        &self,
        claim: &OwnedPartition,
        incarnation: u64,
        offset: i64,
        purpose: Purpose,
    ) -> Result<i64, CommitError> {
        let partition = &claim.topic_partition;
        let commits = &claim.commits;
        let path = self.paths.offset(partition);
        let failed = |why: String| CommitError::Store { partition: partition.clone(), why };

        let mut value = offset;
        let mut version = commits.offset_version();
        let earlier_unanswered = commits.unanswered();

        for _ in 0..MAX_ATTEMPTS {
            if claim.gate.lease_left().is_zero() {
                return Err(CommitError::Fenced(partition.clone()));
            }
            if commits.incarnation.number() != incarnation {
                return Err(failed("not committed, the topic was recreated".to_owned()));
            }
            if purpose != Purpose::Seek && commits.is_on_hold() {
                return Err(failed("not committed, the brokers report an outdated topic id".to_owned()));
            }

            if let Purpose::Reset { instead_of } = purpose {
                commits.set_unanswered(incarnation, Some(Unanswered::Reset { instead_of, made: value }));
            }
            let written = self.put(claim.epoch, path.clone(), value, version).await;
            self.note_denial(partition, OffsetAccess::CommitToZookeeper, written.as_ref().err());

            match written {
                Ok(new_version) => {
                    commits.set_in_zookeeper(value, new_version);
                    return Ok(value);
                }
                Err(ZkError::BadVersion(_) | ZkError::NodeExists(_) | ZkError::NoNode(_)) => {}
                Err(error) => return Err(failed(error.to_string())),
            }

            // The node has changed since the claim last saw it. This write was refused, so its outcome is
            // known.
            commits.set_unanswered(incarnation, earlier_unanswered);
            let conflict = self.resolve_conflict(claim, offset).await?;
            version = conflict.version;

            if let Purpose::Reset { instead_of } = purpose
                && let Some(stored) = conflict.stored
                && keeps_stored(claim, instead_of, stored, offset)
            {
                tracing::warn!(
                    %partition,
                    stored,
                    offset,
                    why = "stored meanwhile",
                    "using the stored offset instead of resetting"
                );
                commits.set_in_zookeeper(stored, version);
                return Ok(stored);
            }

            // A commit of 40 that finds 50 normally writes 50. But after failed seeks, the 50 may be the
            // target of any of them, and would skip records. It is then overwritten, as is an offset that
            // Kafka's has overruled.
            let never_lowers = purpose == Purpose::Commit
                && conflict.stored.is_some()
                && !matches!(earlier_unanswered, Some(Unanswered::Seek(_)))
                && !commits.is_zookeeper_overruled();
            value = if never_lowers { conflict.raised } else { offset };
        }

        Err(failed(format!("{path}: too many concurrent writes by other clients")))
    }

    /// Creates the node, or sets it on condition that it has `version`. Returns its new version.
    async fn put(
        &self,
        session: SessionEpoch,
        path: String,
        value: i64,
        version: i32,
    ) -> Result<i32, ZkError> {
        let data = offset::format_offset(value).into();

        if version == NO_VERSION {
            let create = CreatePersistent { session, path: path.clone(), data };
            self.session.send(create).await.map_err(|_| session_restarting(&path))??;
            return Ok(FIRST_VERSION);
        }

        let set = SetData { session, path: path.clone(), data, version };
        let stat = self.session.send(set).await.map_err(|_| session_restarting(&path))??;
        Ok(stat.version)
    }

    /// Resolves a version conflict that a write of `offset` has met. Fails if the partition is lost.
    async fn resolve_conflict(
        &self,
        claim: &OwnedPartition,
        offset: i64,
    ) -> Result<ResolvedConflict, CommitError> {
        let partition = &claim.topic_partition;

        // The offset must be read before the owner (rule 10). In the other order, this member could see
        // itself as the owner, lose the partition, and then read the version of the next owner's commit. Its
        // write would match that version, and overwrite the commit.
        let stored = self.read(partition).await?;
        let owner = self.owner(partition).await?;

        let node = (stored.offset, stored.version);
        match commit::resolve(node, owner.as_ref(), claim.session, &claim.thread, offset) {
            Resolution::Write { value, version } => {
                Ok(ResolvedConflict { stored: stored.offset, raised: value, version })
            }
            Resolution::Lost => {
                let why = match owner {
                    Some(owner) => format!("{} of session {} owns it", owner.thread, owner.session),
                    None => "nobody owns it".to_owned(),
                };
                Err(CommitError::Lost { partition: partition.clone(), why })
            }
        }
    }

    async fn owner(&self, partition: &TopicPartition) -> Result<Option<Owner>, CommitError> {
        match self.data(self.paths.owner(partition)).await {
            Ok((data, stat)) => Ok(Some(Owner {
                session: SessionNumber(stat.ephemeral_owner),
                thread: String::from_utf8_lossy(&data).into_owned(),
            })),
            Err(ZkError::NoNode(_)) => Ok(None),
            Err(error) => Err(CommitError::Store { partition: partition.clone(), why: error.to_string() }),
        }
    }

    async fn data(&self, path: String) -> Result<(Vec<u8>, Stat), ZkError> {
        let read = ReadData { path: path.clone(), watch: false };
        self.session.send(read).await.map_err(|_| session_restarting(&path))?
    }
}

/// Whether a concurrently stored offset takes precedence over a reset to `offset`.
///
/// It does if it is a late commit of the previous owner, or if it is this claim's own unanswered reset and
/// `offset` is not lower.
fn keeps_stored(claim: &OwnedPartition, instead_of: i64, stored: i64, offset: i64) -> bool {
    has_no_position(claim) || (claim.commits.unanswered_reset(instead_of) == Some(stored) && stored <= offset)
}

/// Whether the partition has no position at all, not even one in a deleted topic.
pub(super) fn has_no_position(claim: &OwnedPartition) -> bool {
    claim.positions.acked() == NO_OFFSET && !claim.commits.incarnation.is_outdated()
}

/// The error for a request that failed because the session actor is restarting.
fn session_restarting(path: &str) -> ZkError {
    ZkError::ConnectionLoss(ZkCall::new("ask the session actor for", path))
}
