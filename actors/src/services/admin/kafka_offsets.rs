//! Offsets that groups store in Kafka.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::offset_commit::{
    CommitPartition, CommitTopic, MemberCommitRequest, OffsetCommitRequest,
};
use kafka_troupe_proto::kafka::offset_delete::OffsetDeleteRequest;
use kafka_troupe_proto::kafka::offset_fetch::{OffsetFetchRequest, OffsetFetchResponse};

use super::kafka::AttemptError;
use super::{AdminError, KafkaAdmin};
use crate::clients::brokers::{Acl, hint};

/// The first OffsetFetch version that can return all of a group's offsets.
const LISTS_ALL: i16 = 2;

/// An offset committed to Kafka.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Committed {
    /// The next offset to consume.
    pub offset: i64,
    /// The metadata string of the commit, usually empty.
    pub metadata: String,
}

impl KafkaAdmin {
    /// Fetches a group's committed offsets for `keys`, or for all partitions if `keys` is `None`. Partitions without an
    /// offset are omitted, so the result is empty if the group does not exist.
    ///
    /// Brokers before 0.10.2 need a list of partitions, so there `None` covers only the topics that exist. All brokers
    /// limit `None` to the topics that the client may describe.
    ///
    /// # Errors
    /// [`AdminError::Refused`] if access is denied; [`AdminError::TimedOut`] if no coordinator is available.
    pub async fn committed(
        &self,
        group: &str,
        keys: Option<&[TopicPartition]>,
    ) -> Result<BTreeMap<TopicPartition, Committed>, AdminError> {
        let what = format!("offsets of group {group:?} in kafka");
        self.retry_for_group(what, group, || self.fetch_committed(group, keys)).await
    }

    /// Like [`committed`](Self::committed) for all partitions, but includes those that have metadata and the offset -1.
    pub(crate) async fn stored(
        &self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, Committed>, AdminError> {
        let what = format!("offsets of group {group:?} in kafka");
        self.retry_for_group(what, group, || self.fetch_stored(group, None)).await
    }

    /// Like [`stored`](Self::stored) for a caller that asks often: this reuses a connection to a known coordinator.
    #[cfg(feature = "state")]
    pub(crate) async fn stored_at(
        &self,
        coordinator: &crate::clients::brokers::BrokerAddress,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, Committed>, AdminError> {
        let request = &OffsetFetchRequest { group: group.into(), topics: None };
        let fetch = async || {
            let response =
                self.client.ask(coordinator, async |mut connection| connection.call(request).await).await?;
            let is_listing = true;
            found(group, is_listing, response)
        };

        self.retry_for_group(format!("offsets of group {group:?} in kafka"), group, fetch).await
    }

    async fn fetch_committed(
        &self,
        group: &str,
        keys: Option<&[TopicPartition]>,
    ) -> Result<BTreeMap<TopicPartition, Committed>, AttemptError> {
        let mut stored = self.fetch_stored(group, keys).await?;
        stored.retain(|_, it| it.offset >= 0);
        Ok(stored)
    }

    async fn fetch_stored(
        &self,
        group: &str,
        keys: Option<&[TopicPartition]>,
    ) -> Result<BTreeMap<TopicPartition, Committed>, AttemptError> {
        let Some(mut connection) = self.coordinator_if_any(group).await? else { return Ok(BTreeMap::new()) };
        let lists_all = connection.version_of::<OffsetFetchRequest>()? >= LISTS_ALL;
        let topics = match keys {
            Some(keys) => Some(by_topic(keys.iter().map(|key| (key, key.partition)))),
            None if lists_all => None,
            None => Some(
                self.picture().await?.topics.into_iter().map(|(name, it)| (name, it.partitions)).collect(),
            ),
        };
        if topics.as_ref().is_some_and(Vec::is_empty) {
            return Ok(BTreeMap::new());
        }
        let is_listing = topics.is_none();
        found(group, is_listing, connection.call(&OffsetFetchRequest { group: group.into(), topics }).await?)
    }

    /// Commits offsets from outside the group (generation -1), as Kafka's tools do, and returns each partition's
    /// result.
    ///
    /// Brokers accept the commit only if the broker group of that name has no members. It is not fenced: a
    /// ZooKeeper-coordinated member that commits to Kafka overwrites it. Each retry first reads the stored offsets, so
    /// that it does not undo a commit that a member has made since the first attempt.
    ///
    /// # Errors
    /// [`AdminError::TimedOut`] if no coordinator is available; the offsets may or may not be stored.
    /// [`AdminError::Refused`] if a response was lost and another client has committed since.
    pub async fn commit(
        &self,
        group: &str,
        offsets: &[(TopicPartition, i64)],
    ) -> Result<BTreeMap<TopicPartition, Result<(), String>>, AdminError> {
        let offsets: Vec<_> =
            offsets.iter().map(|(key, offset)| (key.clone(), *offset, String::new())).collect();
        self.commit_with_metadata(group, &offsets).await
    }

    /// Like [`commit`](Self::commit), with a metadata string for each offset.
    #[doc(hidden)]
    pub async fn commit_with_metadata(
        &self,
        group: &str,
        commits: &[(TopicPartition, i64, String)],
    ) -> Result<BTreeMap<TopicPartition, Result<(), String>>, AdminError> {
        let offsets = &Vec::from_iter(commits.iter().map(|(key, offset, _)| (key.clone(), *offset)));
        if offsets.is_empty() {
            return Ok(BTreeMap::new());
        }
        let topics = by_topic(commits.iter().map(|(key, offset, metadata)| {
            let metadata = Arc::from(metadata.as_str());
            (key, CommitPartition { partition: key.partition, offset: *offset, metadata })
        }));
        let topics =
            topics.into_iter().map(|(topic, partitions)| CommitTopic { topic, partitions }).collect();
        let commit = OffsetCommitRequest { group: group.into(), generation: -1, member: "".into(), topics };
        let request = MemberCommitRequest { commit, instance: None, epochs: BTreeMap::new() };
        let what = format!("commit of offsets of group {group:?} to kafka");
        let before = self.committed(group, Some(&keys(offsets))).await?;
        let was_sent = AtomicBool::new(false);
        let commit = async || {
            if was_sent.swap(true, Relaxed) {
                self.check_unchanged(group, offsets, &before).await?;
            }
            self.send_commit(&request).await
        };
        let mut reported = self.retry_for_group(what, group, commit).await?;
        for (key, _) in offsets {
            reported
                .entry(key.clone())
                .or_insert_with(|| Err("the group coordinator did not confirm the commit".to_owned()));
        }
        Ok(reported)
    }

    /// Fails unless each stored offset is either ours or the one from before the first attempt.
    async fn check_unchanged(
        &self,
        group: &str,
        ours: &[(TopicPartition, i64)],
        before: &BTreeMap<TopicPartition, Committed>,
    ) -> Result<(), AttemptError> {
        let now = self.fetch_committed(group, Some(&keys(ours))).await?;
        let offset = |of: &BTreeMap<TopicPartition, Committed>, key| of.get(key).map(|it| it.offset);
        for (key, ours) in ours {
            let stored = offset(&now, key);
            if stored != Some(*ours) && stored != offset(before, key) {
                let why = format!(
                    "another client has committed {stored:?} for {key} meanwhile; check the offsets before you retry"
                );
                return Err(AttemptError::Permanent(why));
            }
        }
        Ok(())
    }

    /// A commit is idempotent, so a retriable error on any partition retries the whole request.
    async fn send_commit(
        &self,
        request: &MemberCommitRequest,
    ) -> Result<BTreeMap<TopicPartition, Result<(), String>>, AttemptError> {
        let answer = self.coordinator(&request.commit.group).await?.call(request).await?;
        let mut outcomes = BTreeMap::new();
        for topic in answer.topics {
            for (partition, error) in topic.partitions {
                if let Err(failure @ AttemptError::Retriable(_)) = error.ok().map_err(AttemptError::from)
                    && error != ErrorCode::UnknownTopicOrPartition
                {
                    return Err(failure);
                }
                let outcome = error.ok().map_err(|error| {
                    Acl::Read.explain_offset(error, &request.commit.group, &topic.topic) + hint(error)
                });
                outcomes.insert(TopicPartition::new(Arc::clone(&topic.topic), partition), outcome);
            }
        }
        Ok(outcomes)
    }

    /// Deletes a group's committed offsets for one topic. The group remains.
    ///
    /// # Errors
    /// [`AdminError::NoSuchGroup`], [`AdminError::NothingOfTopic`], [`AdminError::OfAnotherType`];
    /// [`AdminError::Active`] while a member subscribes to the topic; [`AdminError::Unsupported`] before Kafka 2.4.
    pub async fn delete_group_topic(&self, group: &str, topic: &str) -> Result<(), AdminError> {
        self.check_type(group).await?;
        let what = format!("deletion of offsets of topic {topic} of group {group:?} in kafka");
        let was_sent = AtomicBool::new(false);
        let deleted = async || self.delete_offsets(group, topic, &was_sent).await;
        match self.retry_for_group(what, group, deleted).await {
            Ok(()) if !was_sent.load(Relaxed) => {
                self.check_access([topic]).await?;
                Err(AdminError::NothingOfTopic { group: group.to_owned(), topic: topic.to_owned() })
            }
            Err(AdminError::Active { group, .. }) => Err(self.active(group).await),
            deleted => deleted,
        }
    }

    /// One idempotent attempt. Sends no deletion if the topic has no offsets.
    async fn delete_offsets(
        &self,
        group: &str,
        topic: &str,
        was_sent: &AtomicBool,
    ) -> Result<(), AttemptError> {
        let committed = self.fetch_committed(group, None).await?;
        let partitions: Vec<_> =
            committed.keys().filter(|key| &*key.topic == topic).map(|key| key.partition).collect();
        if partitions.is_empty() {
            return Ok(());
        }
        let topics = vec![(topic.into(), partitions)];
        let mut coordinator = self.coordinator(group).await?;
        was_sent.store(true, Relaxed);
        let answer = coordinator.call(&OffsetDeleteRequest { group: group.into(), topics }).await?;
        answer.error.ok().map_err(|error| AttemptError::needing(Acl::Delete, group, error))?;
        for (_, error) in answer.topics.into_iter().flat_map(|topic| topic.partitions) {
            match error {
                ErrorCode::UnknownTopicOrPartition => {
                    let why =
                        "the topic does not exist; delete the whole group, or wait for the offsets to expire";
                    return Err(AttemptError::Permanent(why.to_owned()));
                }
                error => error.ok().map_err(|error| AttemptError::needing(Acl::Read, topic, error))?,
            }
        }
        Ok(())
    }
}

/// Reads the offsets of a response. One that `is_listing` names only partitions that have an offset.
fn found(
    group: &str,
    is_listing: bool,
    answer: OffsetFetchResponse,
) -> Result<BTreeMap<TopicPartition, Committed>, AttemptError> {
    answer.error.ok().map_err(|error| AttemptError::needing(Acl::Describe, group, error))?;
    let mut committed = BTreeMap::new();
    for topic in answer.topics {
        for fetched in topic.partitions {
            match fetched.error {
                ErrorCode::None => {}
                // 0.8 brokers return this error for a partition without an offset
                ErrorCode::UnknownTopicOrPartition if !is_listing => {}
                error => {
                    return Err(AttemptError::refused(
                        error,
                        Acl::Describe.explain_offset(error, group, &topic.topic),
                    ));
                }
            }
            let key = TopicPartition::new(Arc::clone(&topic.topic), fetched.partition);
            let metadata = fetched.metadata.map(|text| text.to_string()).unwrap_or_default();
            if fetched.offset.is_some() || !metadata.is_empty() {
                committed.insert(key, Committed { offset: fetched.offset.unwrap_or(-1), metadata });
            }
        }
    }
    Ok(committed)
}

fn keys(offsets: &[(TopicPartition, i64)]) -> Vec<TopicPartition> {
    offsets.iter().map(|(key, _)| key.clone()).collect()
}

fn by_topic<'a, T>(all: impl Iterator<Item = (&'a TopicPartition, T)>) -> Vec<(Arc<str>, Vec<T>)> {
    let mut topics: OrderedMap<Arc<str>, Vec<T>> = OrderedMap::new();
    for (key, one) in all {
        topics.entry(Arc::clone(&key.topic)).or_default().push(one);
    }
    topics.into_iter().collect()
}
