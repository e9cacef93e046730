//! Accesses the group's nodes through the session actor.

use std::collections::BTreeSet;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::CollectTree;
use kafka_troupe_proto::group::{ClaimAnswer, Owner, SessionNumber};
use kafka_troupe_proto::zk::ConsumerThreadId;
use kafka_troupe_proto::zk::paths::{self, GroupPaths};

use crate::actors::coordinator::CoordinatorParts;
use crate::actors::zk_session::{
    CheckVersions, Claim, CreateEphemeral, CreatePersistent, Delete, NO_WATCH, NodeVersion, ReadChildren,
    ReadData, ReadStat, Register, Registered, RetainWatches, SetData, Unwatch, WATCH, ZkSession,
};
use crate::base::supervise::Slot;
use crate::clients::zookeeper::{ZkCall, ZkError, port::Stat};
use crate::data::lease::SessionEpoch;

/// The operations on owner and registration nodes that implement the machine's effects.
#[derive(Clone)]
pub(in crate::actors::coordinator) struct Znodes {
    pub paths: GroupPaths,
    actor: Slot<ZkSession>,
    /// The only session in which writes may run.
    epoch: SessionEpoch,
}

impl Znodes {
    /// Returns access for reads. Writes need [`in_session`](Self::in_session).
    pub fn new(parts: &CoordinatorParts) -> Self {
        let paths = GroupPaths::new(&parts.config.group_id);
        Self { paths, actor: parts.session.clone(), epoch: SessionEpoch::default() }
    }

    /// Returns access whose writes run in the session `epoch`, and fail once that has ended.
    pub fn in_session(&self, epoch: SessionEpoch) -> Self {
        Self { epoch, ..self.clone() }
    }

    /// Parses the path of an owner node.
    pub fn owner_partition(&self, path: &str) -> Option<TopicPartition> {
        let rest = path.strip_prefix(&self.paths.owners())?.strip_prefix('/')?;
        let (topic, number) = rest.split_once('/')?;
        Some(TopicPartition::new(topic, number.parse().ok()?))
    }

    pub async fn register(&self, consumer_id: &str, record: String) -> Result<Registered, ZkError> {
        let path = self.paths.id(consumer_id);
        let register = Register { path: path.clone(), data: record.into_bytes() };
        self.actor.send(register).await.unwrap_or_else(|_| Err(session_gone("register", &path)))
    }

    /// Lists the children of `path`. A missing node has none.
    pub async fn children(&self, path: &str, watch: bool) -> Result<Vec<String>, ZkError> {
        let read = ReadChildren { path: path.to_owned(), watch };
        let children =
            self.actor.send(read).await.unwrap_or_else(|_| Err(session_gone("read children of", path)));

        match children {
            Err(ZkError::NoNode(_)) => Ok(Vec::new()),
            children => children,
        }
    }

    /// Lists the partitions that have an owner node, in the topics that `is_wanted` accepts.
    pub async fn owned_partitions(
        &self,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Result<BTreeSet<TopicPartition>, ZkError> {
        let mut found = BTreeSet::new();
        for topic in self.children(&self.paths.owners(), NO_WATCH).await? {
            if is_wanted(&topic) {
                let nodes = self.children(&self.paths.owner_topic(&topic), NO_WATCH).await?;
                let numbers = nodes.iter().filter_map(|node| node.parse().ok());
                found.extend(numbers.map(|number| TopicPartition::new(topic.as_str(), number)));
            }
        }
        Ok(found)
    }

    pub async fn data(&self, path: &str, watch: bool) -> Result<(Vec<u8>, Stat), ZkError> {
        let read = ReadData { path: path.to_owned(), watch };
        self.actor.send(read).await.unwrap_or_else(|_| Err(session_gone("read", path)))
    }

    /// Reads a node's metadata, or `None` if the node is missing.
    pub async fn stat(&self, path: &str) -> Result<Option<Stat>, ZkError> {
        let read = ReadStat { path: path.to_owned() };
        self.actor.send(read).await.unwrap_or_else(|_| Err(session_gone("read", path)))
    }

    /// Whether all `nodes` are known to exist with their versions.
    pub async fn have_versions(&self, nodes: Vec<NodeVersion>) -> Result<bool, ZkError> {
        let checked = self.actor.send(CheckVersions { nodes }).await;
        checked.unwrap_or_else(|_| Err(session_gone("check", &self.paths.ids())))
    }

    pub async fn create(&self, path: &str, data: String) -> Result<(), ZkError> {
        let create = CreatePersistent { session: self.epoch, path: path.to_owned(), data: data.into_bytes() };
        self.actor.send(create).await.unwrap_or_else(|_| Err(session_gone("create", path)))
    }

    pub async fn create_ephemeral(&self, path: &str, data: &str) -> Result<Claim, ZkError> {
        let create = CreateEphemeral { session: self.epoch, path: path.to_owned(), data: data.into() };
        self.actor.send(create).await.unwrap_or_else(|_| Err(session_gone("create", path)))
    }

    pub async fn set(&self, path: &str, data: String, version: i32) -> Result<(), ZkError> {
        let set = SetData { session: self.epoch, path: path.to_owned(), data: data.into_bytes(), version };
        self.actor.send(set).await.unwrap_or_else(|_| Err(session_gone("set", path)))?;
        Ok(())
    }

    pub async fn delete(&self, path: &str, version: i32) -> Result<(), ZkError> {
        let delete = Delete { session: self.epoch, path: path.to_owned(), version: Some(version) };
        self.actor.send(delete).await.unwrap_or_else(|_| Err(session_gone("delete", path)))
    }

    /// Stops watching the owner nodes of all other partitions.
    pub fn retain_owner_watches(&self, partitions: &[&TopicPartition]) {
        let kept = partitions.iter().map(|partition| self.paths.owner(partition)).collect_tree();
        self.actor.do_send(RetainWatches { parent: self.paths.owners(), kept });
    }

    /// Stops watching Kafka's and the group's nodes of all other topics.
    pub fn retain_topic_watches(&self, topics: &[&str]) {
        let kept = topics.iter().map(|topic| paths::topic(topic)).collect_tree();
        self.actor.do_send(RetainWatches { parent: paths::BROKER_TOPICS.to_owned(), kept });

        let kept = topics.iter().map(|topic| self.paths.topic(topic)).collect_tree();
        self.actor.do_send(RetainWatches { parent: self.paths.topics(), kept });
    }

    /// Reads the partition's current owner.
    pub async fn owner(&self, partition: &TopicPartition, watch: bool) -> Result<Option<Owner>, ZkError> {
        match self.data(&self.paths.owner(partition), watch).await {
            Ok((data, stat)) => Ok(Some(parse_owner(&data, &stat))),
            Err(ZkError::NoNode(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Creates the partition's owner node for `thread`. A conflicting node is read and watched.
    pub async fn claim(&self, partition: &TopicPartition, thread: &ConsumerThreadId) -> ClaimAnswer {
        match self.create_ephemeral(&self.paths.owner(partition), thread.as_str()).await {
            Ok(Claim::Created { .. }) => ClaimAnswer::Created,
            Ok(Claim::Exists { data, stat }) => ClaimAnswer::Held(parse_owner(&data, &stat)),
            Err(error) => ClaimAnswer::Unknown(error.to_string()),
        }
    }

    /// Moves our owner node to another of our threads with a versioned write, so the partition always has an
    /// owner.
    pub async fn rethread(
        &self,
        session: SessionNumber,
        partition: &TopicPartition,
        thread: &ConsumerThreadId,
    ) -> Result<ClaimAnswer, ZkError> {
        let path = self.paths.owner(partition);
        let (_, stat) = self.data(&path, NO_WATCH).await?;
        if stat.ephemeral_owner != session.0 {
            // Watch another session's node, as a failed claim does.
            let (data, stat) = self.data(&path, WATCH).await?;
            return Ok(ClaimAnswer::Held(parse_owner(&data, &stat)));
        }

        self.set(&path, thread.as_str().to_owned(), stat.version).await?;
        Ok(ClaimAnswer::Created)
    }

    /// Deletes an owner node only if it belongs to `session`.
    pub async fn release(&self, session: SessionNumber, partition: &TopicPartition) -> Result<(), ZkError> {
        let path = self.paths.owner(partition);
        self.actor.do_send(Unwatch { path: path.clone() });

        match self.data(&path, NO_WATCH).await {
            Ok((_, stat)) if stat.ephemeral_owner == session.0 => self.delete(&path, stat.version).await,
            Ok(_) | Err(ZkError::NoNode(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

fn parse_owner(data: &[u8], stat: &Stat) -> Owner {
    Owner { session: SessionNumber(stat.ephemeral_owner), thread: String::from_utf8_lossy(data).into_owned() }
}

/// The error for a request that failed because the session actor is restarting.
fn session_gone(operation: &'static str, path: &str) -> ZkError {
    ZkError::ConnectionLoss(ZkCall::new(operation, path))
}
