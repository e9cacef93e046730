//! Builds requests from many jobs, and splits each response by partition.

use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::group::bridge::TAG;
use kafka_troupe_proto::group::start::{InKafka, Stamp};
use kafka_troupe_proto::kafka::error_code::{Disposition, ErrorCode};
use kafka_troupe_proto::kafka::offset_commit::{
    CommitPartition, CommitTopic, MemberCommitRequest, OffsetCommitRequest, OffsetCommitResponse,
};
use kafka_troupe_proto::kafka::offset_fetch::{OffsetFetchRequest, OffsetFetchResponse};

use super::jobs::{CommitJob, FailedAttempt, MetadataRoom, OffsetJob, ReadJob, Retry};
use crate::actors::offset_committer::member::Role;
use crate::clients::brokers::{Acl, hint};

/// The most that one commit adds to the offsets topic. The broker writes a request as one batch, which must
/// fit `message.max.bytes` (1 MB by default).
const MAX_COMMIT_BYTES: usize = 256 << 10;
/// An upper bound for an offset's record in any format, without the names of its group and topic.
const RECORD_BYTES: usize = 100 + Stamp::MAX_LEN;
/// The generation in the commit of a client that is not a member of the broker group.
const NO_GENERATION: i32 = -1;

/// The per-partition results of a response.
pub(super) struct Outcomes<T> {
    by_partition: OrderedMap<TopicPartition, Result<T, ErrorCode>>,
    /// The top-level error code.
    error: ErrorCode,
    /// The permission that the request needs, which the message of an authorization error names.
    acl: Acl,
    /// How to retry errors that are caused by the state of the broker group.
    on_rebalance: Retry,
    /// How to retry `COORDINATOR_LOAD_IN_PROGRESS`.
    on_loading: Retry,
}

impl<T> Outcomes<T> {
    /// Whether the group coordinator must be looked up again.
    pub(super) fn coordinator_is_lost(&self) -> bool {
        // A former coordinator that is cut off from its cluster times out waiting for replicas. A member that
        // stayed with it would lose its lease.
        let has_member_identity = matches!(self.on_rebalance, Retry::Rebalanced(_));
        let means_lost = |error: &ErrorCode| {
            error.disposition() == Disposition::Reconnect
                || (has_member_identity && *error == ErrorCode::RequestTimedOut)
        };

        let errors = self.by_partition.values().filter_map(|outcome| outcome.as_ref().err());
        errors.chain([&self.error]).any(means_lost)
    }

    /// What a commit's response says about the membership: no error if any offset was accepted, or else an
    /// error about the member in preference to one about a topic.
    pub(super) fn membership_error(&self) -> Option<ErrorCode> {
        let errors = self
            .by_partition
            .values()
            .map(|outcome| outcome.as_ref().err().copied().unwrap_or(ErrorCode::None));
        errors.min_by_key(|error| match error {
            ErrorCode::None => 0,
            ErrorCode::UnknownTopicOrPartition | ErrorCode::TopicAuthorizationFailed => 2,
            _ => 1,
        })
    }

    /// Whether an offset's metadata exceeds the broker's `offset.metadata.max.bytes`.
    pub(super) fn has_too_much_metadata(&self) -> bool {
        self.by_partition.values().any(|outcome| matches!(outcome, Err(ErrorCode::OffsetMetadataTooLarge)))
    }

    /// Whether the whole request failed with errors that the next request would meet too.
    pub(super) fn is_refused(&self) -> bool {
        let is_final = |error: ErrorCode| match error.disposition() {
            _ if error.ends_transaction() => false,
            Disposition::Rebalance => self.on_rebalance == Retry::Never,
            other => other == Disposition::Fatal,
        };
        if is_final(self.error) {
            return true;
        }

        let is_refused =
            |outcome: &Result<T, ErrorCode>| outcome.as_ref().is_err_and(|error| is_final(*error));
        !self.by_partition.is_empty() && self.by_partition.values().all(is_refused)
    }

    /// Takes the result for one partition. A partition that the response omits is a retriable failure.
    pub(super) fn take(&mut self, group: &str, partition: &TopicPartition) -> Result<T, FailedAttempt> {
        let error = match self.error.ok() {
            Err(error) => error,
            Ok(()) => match self.by_partition.remove(partition) {
                Some(Ok(answer)) => return Ok(answer),
                Some(Err(error)) => error,
                None => return Err(FailedAttempt::later("the response omits the partition".to_owned())),
            },
        };

        let hint = if self.on_rebalance == Retry::Never { hint(error) } else { "" };
        let why = self.acl.explain_offset(error, group, &partition.topic) + hint;
        Err(FailedAttempt { why, retry: self.retry(error) })
    }

    fn retry(&self, error: ErrorCode) -> Retry {
        let is_evicted = matches!(error, ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch);
        match (error.disposition(), self.on_rebalance) {
            _ if error.ends_transaction() => Retry::Never,
            (Disposition::Fatal, _) | (Disposition::Rebalance, Retry::Never) => Retry::Refused,
            _ if error == ErrorCode::UnstableOffsetCommit => Retry::Unstable,
            (Disposition::Rebalance, Retry::Rebalanced(_)) if is_evicted => Retry::Never,
            (Disposition::Rebalance, retry) => retry,
            _ if error == ErrorCode::UnknownTopicOrPartition => Retry::UnknownTopic,
            _ if error == ErrorCode::CoordinatorLoadInProgress => self.on_loading,
            _ => Retry::Later,
        }
    }
}

/// Divides commits among requests of at most [`MAX_COMMIT_BYTES`]. The commits of a request belong to the
/// same transaction, or to none.
pub(super) fn split(group: &str, jobs: Vec<CommitJob>) -> Vec<Vec<CommitJob>> {
    let transaction_of = |job: &CommitJob| job.detail.transaction.as_ref().map(Arc::as_ptr);
    let mut requests = Vec::<Vec<CommitJob>>::new();
    let mut request_bytes = 0;

    for job in jobs {
        let job_bytes = RECORD_BYTES
            + job.detail.notes(MetadataRoom::AllNotes).max_len()
            + group.len()
            + job.partition.topic.len();

        if let Some(request) = requests.last_mut()
            && request_bytes + job_bytes <= MAX_COMMIT_BYTES
            && transaction_of(&request[0]) == transaction_of(&job)
        {
            request.push(job);
            request_bytes += job_bytes;
        } else {
            requests.push(vec![job]);
            request_bytes = job_bytes;
        }
    }

    requests
}

/// Builds an OffsetCommit request. The metadata of its offsets holds what there is `room` for.
pub(super) fn commit(
    group: Arc<str>,
    jobs: &[CommitJob],
    role: &Role,
    room: MetadataRoom,
) -> MemberCommitRequest {
    // The tag marks a commit as a bridge's. Earlier releases recognise it only if it is all of the metadata.
    let unstamped = Arc::from(if matches!(role, Role::Bridge(_)) { TAG } else { "" });

    let mut topics: OrderedMap<Arc<str>, Vec<CommitPartition>> = OrderedMap::new();
    for job in jobs {
        let OffsetJob { partition: TopicPartition { topic, partition }, detail, .. } = &**job;
        let metadata = match (&detail.unchanged, detail.stamp) {
            (Some(stored), _) => Arc::clone(&stored.metadata),
            (None, Some(stamp)) if room != MetadataRoom::NoStamp => {
                format!("{stamp}{}", detail.notes(room)).into()
            }
            (None, _) => Arc::clone(&unstamped),
        };
        let entry = CommitPartition { partition: *partition, offset: detail.offset, metadata };
        topics.entry(Arc::clone(topic)).or_default().push(entry);
    }
    let topics = topics.into_iter().map(|(topic, partitions)| CommitTopic { topic, partitions }).collect();

    let identity = role.identity();
    let generation = identity.map_or(NO_GENERATION, |identity| identity.generation);
    let member = identity.map_or("".into(), |identity| Arc::clone(&identity.member_id));
    let instance = identity.and_then(|identity| identity.instance_id.clone());
    let epochs = jobs.iter().filter_map(|job| Some((job.partition.clone(), job.detail.epoch()?)));

    MemberCommitRequest {
        commit: OffsetCommitRequest { group, generation, member, topics },
        instance,
        epochs: epochs.collect_tree(),
    }
}

/// Splits the response to the commit of `jobs` that was sent under `role`.
pub(super) fn committed(response: OffsetCommitResponse, jobs: &[CommitJob], role: &Role) -> Outcomes<()> {
    let is_transactional = jobs.iter().any(|job| job.detail.transaction.is_some());
    let on_loading = if is_transactional { Retry::Loading } else { Retry::Later };
    let on_rebalance = match (role.identity(), role) {
        (Some(identity), _) => Retry::Rebalanced(identity.session_timeout),
        (None, Role::Bridge(_)) => Retry::GroupIsActive,
        (None, _) => Retry::Never,
    };

    let outcomes = response.topics.into_iter().flat_map(|topic| {
        let name = topic.topic;
        topic
            .partitions
            .into_iter()
            .map(move |(partition, error)| (TopicPartition::new(Arc::clone(&name), partition), error.ok()))
    });

    Outcomes {
        by_partition: outcomes.collect_tree(),
        error: ErrorCode::None,
        acl: Acl::Read,
        on_rebalance,
        on_loading,
    }
}

/// Builds an OffsetFetch request.
pub(super) fn fetch(group: Arc<str>, jobs: &[ReadJob]) -> OffsetFetchRequest {
    let mut topics: OrderedMap<Arc<str>, Vec<i32>> = OrderedMap::new();
    for job in jobs {
        let TopicPartition { topic, partition } = &job.partition;
        topics.entry(Arc::clone(topic)).or_default().push(*partition);
    }
    OffsetFetchRequest { group, topics: Some(topics.into_iter().collect()) }
}

/// Splits an OffsetFetch response by partition.
pub(super) fn fetched(response: OffsetFetchResponse) -> Outcomes<InKafka> {
    let outcomes = response.topics.into_iter().flat_map(|topic| {
        let name = topic.topic;
        topic.partitions.into_iter().map(move |fetched| {
            let partition = TopicPartition::new(Arc::clone(&name), fetched.partition);
            let metadata = fetched.metadata.unwrap_or_default();
            let stored = InKafka { offset: fetched.offset, epoch: fetched.leader_epoch, metadata };
            (partition, fetched.error.ok().map(|()| stored))
        })
    });

    Outcomes {
        by_partition: outcomes.collect_tree(),
        error: response.error,
        acl: Acl::Describe,
        on_rebalance: Retry::Later,
        on_loading: Retry::Later,
    }
}
