//! Offsets that groups store in Kafka.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::kafka::consumer_protocol::NO_GENERATION;
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::offset_commit::{
    CommitPartition, CommitTopic, MemberCommitRequest, OffsetCommitRequest,
};
use kafka_troupe_proto::kafka::offset_delete::OffsetDeleteRequest;
use kafka_troupe_proto::kafka::offset_fetch::{OffsetFetchRequest, OffsetFetchResponse};

use super::kafka::AttemptError;
use super::{AdminError, KafkaAdmin};
use crate::clients::brokers::{Acl, hint};
use crate::data::registry::NO_OFFSET;

/// The first OffsetFetch version that can return all of a group's offsets.
const FIRST_LISTING_VERSION: i16 = 2;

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
    /// Fetches a group's committed offsets for `keys`, or for all partitions if `keys` is `None`. Partitions
    /// without an offset are omitted, so the result is empty if the group does not exist.
    ///
    /// Brokers before 0.10.2 need a list of partitions, so there `None` covers only the topics that exist.
    /// All brokers limit `None` to the topics that the client may describe.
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

    /// Like [`committed`](Self::committed) for all partitions, but includes those that have metadata and the
    /// offset -1.
    pub(crate) async fn stored(
        &self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, Committed>, AdminError> {
        let what = format!("offsets of group {group:?} in kafka");
        self.retry_for_group(what, group, || self.fetch_stored(group, None)).await
    }

    /// Like [`stored`](Self::stored) for a caller that asks often: this reuses a connection to a known
    /// coordinator.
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
            read_offsets(request, response)
        };

        self.retry_for_group(format!("offsets of group {group:?} in kafka"), group, fetch).await
    }

    /// One attempt of [`committed`](Self::committed).
    async fn fetch_committed(
        &self,
        group: &str,
        keys: Option<&[TopicPartition]>,
    ) -> Result<BTreeMap<TopicPartition, Committed>, AttemptError> {
        let mut stored = self.fetch_stored(group, keys).await?;
        stored.retain(|_, committed| committed.offset >= 0);
        Ok(stored)
    }

    /// Fetches the stored offsets once, including those that have metadata and the offset -1.
    async fn fetch_stored(
        &self,
        group: &str,
        keys: Option<&[TopicPartition]>,
    ) -> Result<BTreeMap<TopicPartition, Committed>, AttemptError> {
        let Some(mut connection) = self.coordinator_if_any(group).await? else { return Ok(BTreeMap::new()) };

        let can_list_all = connection.version_of::<OffsetFetchRequest>()? >= FIRST_LISTING_VERSION;
        let topics = match keys {
            Some(keys) => Some(by_topic(keys.iter().map(|key| (key, key.partition)))),
            None if can_list_all => None,
            None => {
                let existing = self.snapshot().await?.topics;
                Some(existing.into_iter().map(|(name, topic)| (name, topic.partitions)).collect())
            }
        };
        if topics.as_ref().is_some_and(Vec::is_empty) {
            return Ok(BTreeMap::new());
        }

        let request = OffsetFetchRequest { group: group.into(), topics };
        let response = connection.call(&request).await?;
        read_offsets(&request, response)
    }

    /// Commits offsets from outside the group (generation -1), as Kafka's tools do, and returns each
    /// partition's result.
    ///
    /// Brokers accept the commit only if the broker group of that name has no members. It is not fenced: a
    /// ZooKeeper-coordinated member that commits to Kafka overwrites it. Each retry first reads the stored
    /// offsets, so that it does not undo a commit that a member has made since the first attempt.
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
        if commits.is_empty() {
            return Ok(BTreeMap::new());
        }

        let keys: Vec<_> = commits.iter().map(|(key, ..)| key.clone()).collect();
        let request = commit_request(group, commits);
        let before = self.committed(group, Some(&keys)).await?;

        let was_sent = AtomicBool::new(false);
        let attempt = async || {
            let is_retry = was_sent.swap(true, Relaxed);
            if is_retry {
                let now = self.fetch_committed(group, Some(&keys)).await?;
                check_no_other_commit(commits, &before, &now)?;
            }
            self.send_commit(&request).await
        };
        let what = format!("commit of offsets of group {group:?} to kafka");
        let mut outcomes = self.retry_for_group(what, group, attempt).await?;

        let unconfirmed = || Err("the group coordinator did not confirm the commit".to_owned());
        for key in keys {
            outcomes.entry(key).or_insert_with(unconfirmed);
        }
        Ok(outcomes)
    }

    /// Sends a commit once. It is idempotent, so a retriable error on any partition retries the whole
    /// request. The exception is an unknown partition, which is reported in that partition's result.
    async fn send_commit(
        &self,
        request: &MemberCommitRequest,
    ) -> Result<BTreeMap<TopicPartition, Result<(), String>>, AttemptError> {
        let group = &request.commit.group;
        let response = self.coordinator(group).await?.call(request).await?;

        let mut outcomes = BTreeMap::new();
        for topic in response.topics {
            for (partition, error) in topic.partitions {
                if let Err(failure @ AttemptError::Retriable(_)) = error.ok().map_err(AttemptError::from)
                    && error != ErrorCode::UnknownTopicOrPartition
                {
                    return Err(failure);
                }

                let explain = |error| Acl::Read.explain_offset(error, group, &topic.topic) + hint(error);
                let key = TopicPartition::new(Arc::clone(&topic.topic), partition);
                outcomes.insert(key, error.ok().map_err(explain));
            }
        }
        Ok(outcomes)
    }

    /// Deletes a group's committed offsets for one topic. The group remains.
    ///
    /// # Errors
    /// [`AdminError::NoSuchGroup`], [`AdminError::NothingOfTopic`], [`AdminError::OfAnotherType`];
    /// [`AdminError::Active`] while a member subscribes to the topic; [`AdminError::Unsupported`] before
    /// Kafka 2.4.
    pub async fn delete_group_topic(&self, group: &str, topic: &str) -> Result<(), AdminError> {
        self.check_type(group).await?;

        let what = format!("deletion of offsets of topic {topic} of group {group:?} in kafka");
        let was_sent = AtomicBool::new(false);
        let attempt = async || self.delete_offsets(group, topic, &was_sent).await;

        match self.retry_for_group(what, group, attempt).await {
            // Nothing was sent, because the group has no offsets of the topic.
            Ok(()) if !was_sent.load(Relaxed) => {
                // The brokers also omit the offsets of a topic that the client may not describe.
                self.check_access([topic]).await?;
                Err(AdminError::NothingOfTopic { group: group.to_owned(), topic: topic.to_owned() })
            }
            Err(AdminError::Active { group, .. }) => Err(self.active_error(group).await),
            deleted => deleted,
        }
    }

    /// One idempotent attempt. It sends a deletion, and sets `was_sent`, only if the topic has offsets.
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
        let response = coordinator.call(&OffsetDeleteRequest { group: group.into(), topics }).await?;

        response.error.ok().map_err(|error| AttemptError::needing(Acl::Delete, group, error))?;
        for (_, error) in response.topics.into_iter().flat_map(|topic| topic.partitions) {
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

/// Reads the offsets of the response to `request`.
fn read_offsets(
    request: &OffsetFetchRequest,
    response: OffsetFetchResponse,
) -> Result<BTreeMap<TopicPartition, Committed>, AttemptError> {
    let group = &*request.group;
    response.error.ok().map_err(|error| AttemptError::needing(Acl::Describe, group, error))?;

    // Without a list of partitions in the request, the response has only those with an offset, so an unknown
    // partition is a real error.
    let names_partitions = request.topics.is_some();
    let mut committed = BTreeMap::new();
    for topic in response.topics {
        for fetched in topic.partitions {
            match fetched.error {
                ErrorCode::None => {}
                // Brokers of Kafka 0.8 return this error for a partition without an offset.
                ErrorCode::UnknownTopicOrPartition if names_partitions => {}
                error => {
                    let why = Acl::Describe.explain_offset(error, group, &topic.topic);
                    return Err(AttemptError::refused(error, why));
                }
            }

            let key = TopicPartition::new(Arc::clone(&topic.topic), fetched.partition);
            let metadata = fetched.metadata.map(|text| text.to_string()).unwrap_or_default();
            if fetched.offset.is_some() || !metadata.is_empty() {
                committed.insert(key, Committed { offset: fetched.offset.unwrap_or(NO_OFFSET), metadata });
            }
        }
    }
    Ok(committed)
}

/// Builds a commit from outside the group, which has neither a generation nor a member id.
fn commit_request(group: &str, commits: &[(TopicPartition, i64, String)]) -> MemberCommitRequest {
    let partitions = commits.iter().map(|(key, offset, metadata)| {
        let metadata = Arc::from(metadata.as_str());
        (key, CommitPartition { partition: key.partition, offset: *offset, metadata })
    });
    let topics =
        by_topic(partitions).into_iter().map(|(topic, partitions)| CommitTopic { topic, partitions });

    let commit = OffsetCommitRequest {
        group: group.into(),
        generation: NO_GENERATION,
        member: "".into(),
        topics: topics.collect(),
    };
    MemberCommitRequest { commit, instance: None, epochs: BTreeMap::new() }
}

/// Fails if another client has committed: an offset that is stored `now` is neither the one in `commits` nor
/// the one that was stored `before` the first attempt.
fn check_no_other_commit(
    commits: &[(TopicPartition, i64, String)],
    before: &BTreeMap<TopicPartition, Committed>,
    now: &BTreeMap<TopicPartition, Committed>,
) -> Result<(), AttemptError> {
    for (key, own_offset, _) in commits {
        let stored = now.get(key).map(|committed| committed.offset);
        let stored_before = before.get(key).map(|committed| committed.offset);

        if stored != Some(*own_offset) && stored != stored_before {
            let stored = stored.map_or("no offset".to_owned(), |offset| offset.to_string());
            let why = format!(
                "another client has committed {stored} for {key} meanwhile; check the offsets before you \
                 retry"
            );
            return Err(AttemptError::Permanent(why));
        }
    }
    Ok(())
}

/// Groups one value for each partition by topic, in the order of the topics' names.
fn by_topic<'a, T>(values: impl Iterator<Item = (&'a TopicPartition, T)>) -> Vec<(Arc<str>, Vec<T>)> {
    let mut topics: OrderedMap<Arc<str>, Vec<T>> = OrderedMap::new();
    for (key, value) in values {
        topics.entry(Arc::clone(&key.topic)).or_default().push(value);
    }
    topics.into_iter().collect()
}
