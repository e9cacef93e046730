//! Offsets stored in Kafka, and injected faults.
//!
//! Version 0 of OffsetCommit and OffsetFetch, which uses ZooKeeper, is not supported.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages as wire;
use kafka_protocol::messages::TopicName;
use kafka_protocol::protocol::StrBytes;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use tokio::time::Instant;
use wire::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use wire::offset_fetch_request::OffsetFetchRequestTopic;
use wire::offset_fetch_response::{OffsetFetchResponsePartition, OffsetFetchResponseTopic};

use super::connection::HungUp;
use super::generation::Generation;
use super::{
    Fate, MemoryBrokers, NO_LEADER_EPOCH, NO_OFFSET, State, TopicAccess, UNKNOWN_TOPIC_OR_PARTITION,
    pause_until,
};
use crate::data::decisions::{Committed, report_commit};

const COORDINATOR_NOT_AVAILABLE: i16 = 15;
const NOT_COORDINATOR: i16 = 16;

/// An offset that was stored in Kafka.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OffsetStored {
    /// The group id.
    pub(crate) group: Arc<str>,
    /// The partition that the offset belongs to.
    pub partition: TopicPartition,
    /// The offset as sent, which may be negative.
    pub offset: i64,
    /// Whether the client had already disconnected when the offset was stored.
    pub late: bool,
    /// The metadata of the commit.
    pub metadata: String,
    /// The leader epoch of the commit, or -1.
    pub leader_epoch: i32,
}

type Observer = Arc<dyn Fn(&OffsetStored) + Send + Sync>;

/// A fault that affects one OffsetCommit or OffsetFetch request. See [`MemoryBrokers::spoil_offsets`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OffsetsFault {
    /// The next commit is applied, but its connection closes before the response.
    CommitAnswerLost,
    /// The next commit is applied, but gets no response.
    CommitUnanswered,
    /// The next commit is applied after this delay, even if its connection has closed.
    CommitLate(Duration),
    /// The next commit of this partition fails with this error code. Other partitions in the request are
    /// stored.
    CommitRefused(TopicPartition, i16),
    /// The next read of this partition's offset fails with this error code.
    FetchRefused(TopicPartition, i16),
}

/// The latest commit, by group and partition. Offsets never expire.
pub(super) type Stored = BTreeMap<(Arc<str>, TopicPartition), CommittedOffset>;

#[derive(Clone)]
pub(super) struct CommittedOffset {
    offset: i64,
    metadata: String,
    leader_epoch: i32,
}

impl CommittedOffset {
    /// What OffsetFetch reports for a partition that has no offset, or an error.
    const NONE: Self = Self { offset: NO_OFFSET, metadata: String::new(), leader_epoch: NO_LEADER_EPOCH };
}

/// An OffsetCommit request at the time when a broker applies it.
pub(super) struct Commit<'a> {
    pub(super) broker: i32,
    pub(super) request: &'a wire::OffsetCommitRequest,
    pub(super) version: i16,
    pub(super) fault: Option<&'a OffsetsFault>,
    pub(super) fate: Fate,
    /// Whether the client has already disconnected.
    pub(super) is_late: bool,
}

/// An injected error for all offset requests.
#[derive(Clone, Copy)]
pub(super) struct Refusal {
    code: i16,
    until: Instant,
}

#[derive(Default)]
pub(super) struct Offsets {
    pub(super) refusal: Option<Refusal>,
    pub(super) stored: Stored,
    /// The groups of [`MemoryBrokers::set_active_group`], each with the error code for all its commits.
    active: BTreeMap<Arc<str>, i16>,
    faults: Vec<OffsetsFault>,
    observer: Option<Observer>,
}

impl MemoryBrokers {
    /// Fails OffsetCommit and OffsetFetch requests with `code` for `time`. Lookups still return the group
    /// coordinator, even if the code is `NOT_COORDINATOR`.
    pub fn refuse_offsets(&self, code: i16, time: Duration) {
        let mut state = self.state();
        state.coordinator.end_loading();
        state.offsets.refusal = Some(Refusal { code, until: Instant::now() + time });
    }

    /// Queues a fault. Each fault occurs once, in the order queued.
    pub fn spoil_offsets(&self, fault: OffsetsFault) {
        self.state().offsets.faults.push(fault);
    }

    /// Simulates members of Kafka's own group protocol in `group`: commits fail with `code`, which is 25
    /// (`UNKNOWN_MEMBER_ID`) or 22 (`ILLEGAL_GENERATION`) on a real broker. `None` removes those members.
    #[doc(hidden)]
    pub fn set_active_group(&self, group: &str, code: Option<i16>) {
        let active = &mut self.state().offsets.active;
        match code {
            Some(code) => active.insert(group.into(), code),
            None => active.remove(group),
        };
    }

    /// Discards queued offset faults, and ends loading and [`refuse_offsets`](Self::refuse_offsets).
    pub fn heal_offsets(&self) {
        let State { coordinator, offsets, .. } = &mut *self.state();
        coordinator.end_loading();
        offsets.refusal = None;
        offsets.faults.clear();
    }

    /// Calls `observer` for each offset that is stored in Kafka, in order. Replaces the previous observer.
    #[doc(hidden)]
    pub fn observe_offsets(&self, observer: impl Fn(&OffsetStored) + Send + Sync + 'static) {
        self.state().offsets.observer = Some(Arc::new(observer));
    }

    /// Returns a group's offset in Kafka, which may be negative.
    pub fn stored_offset(&self, group: &str, partition: &TopicPartition) -> Option<i64> {
        let key = (group.into(), partition.clone());
        self.state().offsets.stored.get(&key).map(|committed| committed.offset)
    }

    /// Returns the metadata that was committed with a group's offset in Kafka.
    #[doc(hidden)]
    pub fn stored_metadata(&self, group: &str, partition: &TopicPartition) -> Option<String> {
        let key = (group.into(), partition.clone());
        self.state().offsets.stored.get(&key).map(|committed| committed.metadata.clone())
    }

    /// Stores an offset, as another member or a tool does.
    pub fn store_offset(&self, group: &str, partition: &TopicPartition, offset: i64) {
        self.store_offset_with_epoch(group, partition, offset, NO_LEADER_EPOCH);
    }

    /// Stores an offset with a leader epoch and without metadata, as the Java consumer does.
    #[doc(hidden)]
    pub fn store_offset_with_epoch(
        &self,
        group: &str,
        partition: &TopicPartition,
        offset: i64,
        leader_epoch: i32,
    ) {
        self.store_offsets(vec![OffsetStored {
            group: group.into(),
            partition: partition.clone(),
            offset,
            late: false,
            metadata: String::new(),
            leader_epoch,
        }]);
    }

    /// Stores offsets, then calls the observer without the lock, so that it can use the brokers.
    pub(super) fn store_offsets(&self, offsets: Vec<OffsetStored>) {
        let mut state = self.state();
        for stored in &offsets {
            state.offsets.store(stored);

            // This offset supersedes one that is pending in an open transaction. In the offsets topic the
            // later record wins, even if the transaction of the earlier one commits afterwards
            // (`OffsetMetadataManager.replayEndTransactionMarker`).
            for transactional in state.transactions.values_mut() {
                transactional.offsets.retain(|pending| !pending.is_for(&stored.group, &stored.partition));
            }
        }
        let observer = state.offsets.observer.clone();
        drop(state);

        let covered = |stored: &OffsetStored| Committed {
            group: Arc::clone(&stored.group),
            partition: stored.partition.clone(),
            offsets: 0..stored.offset,
        };
        report_commit(|| offsets.iter().map(covered).collect());

        if let Some(observer) = observer {
            for stored in &offsets {
                observer(stored);
            }
        }
    }

    /// Applies a commit and its fault, if any. `None` means that no response is sent.
    pub(super) async fn commit_offsets(
        &self,
        broker: i32,
        request: wire::OffsetCommitRequest,
        version: i16,
        hung_up: &HungUp,
        fate: Fate,
    ) -> io::Result<Option<wire::OffsetCommitResponse>> {
        let fault = self.state().offsets.take_commit_fault(&request);
        let arrival = self.state().arrival();
        let delay = if let Some(OffsetsFault::CommitLate(delay)) = fault { delay } else { Duration::ZERO };

        // The commit has a task of its own, because disconnecting does not cancel a request.
        let task = tokio::spawn({
            let brokers = self.clone();
            let hung_up = hung_up.clone();
            let fault = fault.clone();

            async move {
                pause_until(arrival + delay).await;

                let fate = brokers.await_offsets_replication(broker).await.unwrap_or(fate);

                let is_late = hung_up.is_set();
                let commit =
                    Commit { broker, request: &request, version, fault: fault.as_ref(), fate, is_late };
                let (response, accepted) = brokers.state().validate_commit(&commit);
                brokers.store_offsets(accepted);
                response
            }
        });
        let response = task.await.map_err(io::Error::other)?;

        match fault {
            Some(OffsetsFault::CommitAnswerLost) => Err(io::ErrorKind::ConnectionReset.into()),
            Some(OffsetsFault::CommitUnanswered) => Ok(None),
            _ => Ok(Some(response)),
        }
    }
}

impl State {
    /// Decides on each partition of a commit. Returns the response, and the offsets that the caller must
    /// store.
    pub(super) fn validate_commit(
        &mut self,
        commit: &Commit<'_>,
    ) -> (wire::OffsetCommitResponse, Vec<OffsetStored>) {
        // Kafka 0.8.2 accepts unknown topics, and reports NOT_COORDINATOR as COORDINATOR_NOT_AVAILABLE.
        let is_0_8_2 = self.generations.get(&commit.broker) == Some(&Generation::Kafka0_8_2);
        let group_error = match self.commit_refusal(commit) {
            Some(NOT_COORDINATOR) if is_0_8_2 => Some(COORDINATOR_NOT_AVAILABLE),
            refusal => refusal,
        };

        let mut response = wire::OffsetCommitResponse::default();
        let mut accepted = Vec::new();

        // The errors of a topic or partition take precedence, because a broker finds them before it asks the
        // group coordinator. Authorization comes first, so that the error does not reveal whether a topic
        // exists (`KafkaApis.handleOffsetCommitRequest`).
        for topic in &commit.request.topics {
            let denial = self.authorize(&topic.name, TopicAccess::Read).err();
            let mut topic_response = OffsetCommitResponseTopic::default().with_name(topic.name.clone());

            for asked in &topic.partitions {
                let partition = TopicPartition::new(topic.name.as_str(), asked.partition_index);
                let is_unknown = self.partition(&topic.name, asked.partition_index).is_none();
                let unknown = (is_unknown && !is_0_8_2).then_some(UNKNOWN_TOPIC_OR_PARTITION);
                let error = denial.or(unknown).or(group_error).or(commit.injected_error(&partition));

                if error.is_none() {
                    accepted.push(OffsetStored {
                        group: commit.request.group_id.as_str().into(),
                        partition,
                        offset: asked.committed_offset,
                        late: commit.is_late,
                        metadata: asked.committed_metadata.as_deref().unwrap_or_default().to_owned(),
                        leader_epoch: asked.committed_leader_epoch,
                    });
                }

                let result =
                    OffsetCommitResponsePartition::default().with_partition_index(asked.partition_index);
                topic_response.partitions.push(result.with_error_code(error.unwrap_or(0)));
            }
            response.topics.push(topic_response);
        }
        (response, accepted)
    }

    /// The error code with which the group coordinator refuses a whole commit.
    fn commit_refusal(&mut self, commit: &Commit<'_>) -> Option<i16> {
        if let Some(code) = self.offsets_refusal(commit.broker) {
            return Some(code);
        }
        if let Some(code) = self.offsets.active.get(commit.request.group_id.as_str()) {
            return Some(*code);
        }
        if let Fate::Refuse(code) = commit.fate {
            return Some(code);
        }

        let membership = self.coordinator.groups().check_commit(commit.request, commit.version);
        membership.err().map(ErrorCode::code)
    }

    /// The error code with which `broker` currently rejects offset requests.
    fn offsets_refusal(&self, broker: i32) -> Option<i16> {
        // An isolated broker still believes that it is the coordinator.
        if let Err(error) = self.coordinator.check_active(broker)
            && self.coordinator.isolated(broker).is_none()
        {
            return Some(error.code());
        }

        let refusal = self.offsets.refusal?;
        (Instant::now() < refusal.until).then_some(refusal.code)
    }

    /// Responds to OffsetFetch.
    ///
    /// From version 2, a group-level error is reported at the top level, with an empty topic list (KIP-88).
    /// Before that, each partition reports it.
    pub(super) fn fetch_offsets(
        &mut self,
        broker: i32,
        request: wire::OffsetFetchRequest,
        version: i16,
        fate: Fate,
    ) -> wire::OffsetFetchResponse {
        let mut response = wire::OffsetFetchResponse::default();

        let group_error = match fate {
            Fate::RefuseGroup(code) => Some(code),
            _ => self.offsets_refusal(broker),
        };
        if let Some(code) = group_error
            && version >= 2
        {
            return response.with_error_code(code);
        }

        let group = request.group_id.as_str();
        let wants_all_topics = request.topics.is_none();
        let topics = request.topics.unwrap_or_else(|| self.offsets.all_of(group));

        for topic in topics {
            // A topic that the client may not describe is refused if the request names it, and is otherwise
            // left out (`KafkaApis.fetchOffsetsForGroup`, `KafkaApis.fetchAllOffsetsForGroup`).
            let denial = self.authorize(&topic.name, TopicAccess::Describe).err();
            if denial.is_some() && wants_all_topics {
                continue;
            }

            let mut partitions = Vec::new();
            for index in topic.partition_indexes {
                if fate == Fate::OmitPartition(index) {
                    continue;
                }
                let partition = TopicPartition::new(topic.name.as_str(), index);

                // A client that requires stable offsets must retry while a transaction may still replace one
                // (KIP-447, `OffsetMetadataManager.fetchOffsets`).
                let is_unstable = request.require_stable && self.has_pending_offset(group, &partition);
                let unstable = is_unstable.then_some(ErrorCode::UnstableOffsetCommit.code());

                // A queued fault is used up even if another error takes precedence.
                let fault = self.offsets.take_fetch_fault(&partition);
                let error = group_error.or(denial).or(fate.error_of(index)).or(unstable).or(fault);
                let code = error.unwrap_or(0);

                let committed = if code == 0 { self.offset_seen_by(broker, group, partition) } else { None };
                partitions.push(fetched_offset(index, committed).with_error_code(code));
            }

            let topic_response = OffsetFetchResponseTopic::default().with_name(topic.name);
            response.topics.push(topic_response.with_partitions(partitions));
        }
        response
    }

    /// Whether an open transaction has an offset for this group and partition.
    fn has_pending_offset(&self, group: &str, partition: &TopicPartition) -> bool {
        let mut pending = self.transactions.values().flat_map(|transactional| &transactional.offsets);
        pending.any(|offset| offset.is_for(group, partition))
    }

    /// A group's offset as `broker` knows it. An isolated former coordinator has missed the later commits.
    fn offset_seen_by(&self, broker: i32, group: &str, partition: TopicPartition) -> Option<CommittedOffset> {
        let stored = match self.coordinator.isolated(broker) {
            Some(isolated) => &isolated.offsets,
            None => &self.offsets.stored,
        };
        stored.get(&(group.into(), partition)).cloned()
    }
}

impl Offsets {
    fn store(&mut self, stored: &OffsetStored) {
        let key = (Arc::clone(&stored.group), stored.partition.clone());
        let committed = CommittedOffset {
            offset: stored.offset,
            metadata: stored.metadata.clone(),
            leader_epoch: stored.leader_epoch,
        };
        self.stored.insert(key, committed);
    }

    /// Deletes the offsets of a deleted topic (`OffsetMetadataManager.onPartitionsDeleted`), unless the
    /// coordinator is of a `generation` that keeps them (KAFKA-2000).
    pub(super) fn forget_topic(&mut self, topic: &str, generation: Option<&Generation>) {
        let keeps_offsets =
            matches!(generation, Some(Generation::Kafka0_8_2 | Generation::Kafka0_9 | Generation::Kafka0_10));
        if !keeps_offsets {
            self.stored.retain(|(_, partition), _| &*partition.topic != topic);
        }
    }

    /// Expands a null topic list to all partitions for which the group has offsets (KIP-88). Unlike on a real
    /// broker, a topic is repeated for each of its partitions.
    fn all_of(&self, group: &str) -> Vec<OffsetFetchRequestTopic> {
        let keys = self.stored.keys().filter(|(stored_group, _)| &**stored_group == group);
        let topics = keys.map(|(_, partition)| {
            OffsetFetchRequestTopic::default()
                .with_name(TopicName(StrBytes::from_string(partition.topic.to_string())))
                .with_partition_indexes(vec![partition.partition])
        });
        topics.collect()
    }

    /// Removes the first queued fault that applies to a commit.
    fn take_commit_fault(&mut self, request: &wire::OffsetCommitRequest) -> Option<OffsetsFault> {
        self.take_fault(|fault| match fault {
            OffsetsFault::CommitRefused(partition, _) => has_partition(request, partition),
            OffsetsFault::FetchRefused(..) => false,
            _ => true,
        })
    }

    /// Removes the first queued fault that applies to a read of this partition's offset, and returns its
    /// error code.
    fn take_fetch_fault(&mut self, partition: &TopicPartition) -> Option<i16> {
        let fault = self.take_fault(
            |fault| matches!(fault, OffsetsFault::FetchRefused(refused, _) if refused == partition),
        );
        if let Some(OffsetsFault::FetchRefused(_, code)) = fault { Some(code) } else { None }
    }

    fn take_fault(&mut self, applies: impl Fn(&OffsetsFault) -> bool) -> Option<OffsetsFault> {
        let index = self.faults.iter().position(applies)?;
        Some(self.faults.remove(index))
    }
}

impl OffsetStored {
    fn is_for(&self, group: &str, partition: &TopicPartition) -> bool {
        &*self.group == group && self.partition == *partition
    }
}

impl Commit<'_> {
    /// The error code with which the script, or else the queued fault, refuses a partition.
    fn injected_error(&self, partition: &TopicPartition) -> Option<i16> {
        let queued = match self.fault {
            Some(OffsetsFault::CommitRefused(refused, code)) if refused == partition => Some(*code),
            _ => None,
        };
        self.fate.error_of(partition.partition).or(queued)
    }
}

fn has_partition(request: &wire::OffsetCommitRequest, partition: &TopicPartition) -> bool {
    request.topics.iter().any(|topic| {
        topic.name.as_str() == &*partition.topic
            && topic.partitions.iter().any(|asked| asked.partition_index == partition.partition)
    })
}

fn fetched_offset(index: i32, committed: Option<CommittedOffset>) -> OffsetFetchResponsePartition {
    let CommittedOffset { offset, metadata, leader_epoch } = committed.unwrap_or(CommittedOffset::NONE);

    OffsetFetchResponsePartition::default()
        .with_partition_index(index)
        .with_committed_offset(offset)
        .with_committed_leader_epoch(leader_epoch)
        .with_metadata(Some(metadata.into()))
}
