//! Builds one request from many jobs, and splits the response by partition.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::error_code::{Disposition, ErrorCode};
use kafka_troupe_proto::kafka::offset_commit::{
    CommitPartition, CommitTopic, OffsetCommitRequest, OffsetCommitResponse,
};
use kafka_troupe_proto::kafka::offset_fetch::{OffsetFetchRequest, OffsetFetchResponse};

use super::jobs::{CommitJob, Failure, Job, ReadJob, Retry};
use crate::clients::brokers::{Acl, hint};

/// The per-partition results of a response.
pub(super) struct Outcomes<T> {
    by_partition: BTreeMap<TopicPartition, Result<T, ErrorCode>>,
    /// The top-level error code.
    error: ErrorCode,
    acl: Acl,
}

impl<T> Outcomes<T> {
    /// Whether the group coordinator must be looked up again.
    pub(super) fn coordinator_is_lost(&self) -> bool {
        let errors = self.by_partition.values().filter_map(|outcome| outcome.as_ref().err());
        errors.chain([&self.error]).any(|error| error.disposition() == Disposition::Reconnect)
    }

    /// Whether the whole request failed with errors that are not retriable.
    pub(super) fn is_refused(&self) -> bool {
        let mut outcomes = self.by_partition.values().peekable();
        let is_refused = |outcome: &Result<T, ErrorCode>| outcome.as_ref().is_err_and(|it| is_final(*it));
        is_final(self.error) || outcomes.peek().is_some() && outcomes.all(is_refused)
    }

    /// Takes the result for one partition. A partition that the response omits is a retriable failure.
    pub(super) fn take(&mut self, group: &str, partition: &TopicPartition) -> Result<T, Failure> {
        match self.error.ok().and_then(|()| self.by_partition.remove(partition).transpose()) {
            Ok(Some(done)) => Ok(done),
            Ok(None) => Err(Failure::later("the response omits the partition".to_owned())),
            Err(error) => Err(Failure {
                why: self.acl.explain_offset(error, group, &partition.topic) + hint(error),
                retry: if is_final(error) { Retry::Never } else { Retry::Later },
            }),
        }
    }
}

/// Whether `error` is not retriable.
fn is_final(error: ErrorCode) -> bool {
    matches!(error.disposition(), Disposition::Fatal | Disposition::Rebalance)
}

pub(super) fn commit(group: Arc<str>, jobs: &[CommitJob]) -> OffsetCommitRequest {
    let mut topics: BTreeMap<Arc<str>, Vec<CommitPartition>> = BTreeMap::new();
    for Job { partition: TopicPartition { topic, partition }, detail, .. } in jobs {
        let metadata = Arc::from("");
        let at = CommitPartition { partition: *partition, offset: detail.offset, metadata };
        topics.entry(Arc::clone(topic)).or_default().push(at);
    }
    let topics = topics.into_iter().map(|(topic, partitions)| CommitTopic { topic, partitions });
    OffsetCommitRequest { group, generation: -1, member: "".into(), topics: topics.collect() }
}

pub(super) fn committed(response: OffsetCommitResponse) -> Outcomes<()> {
    let outcomes = response.topics.into_iter().flat_map(|topic| {
        let name = topic.topic;
        let of = move |(partition, error): (i32, ErrorCode)| {
            (TopicPartition::new(Arc::clone(&name), partition), error.ok())
        };
        topic.partitions.into_iter().map(of)
    });
    Outcomes { by_partition: outcomes.collect(), error: ErrorCode::None, acl: Acl::Read }
}

pub(super) fn fetch(group: Arc<str>, jobs: &[ReadJob]) -> OffsetFetchRequest {
    let mut topics: BTreeMap<Arc<str>, Vec<i32>> = BTreeMap::new();
    for Job { partition: TopicPartition { topic, partition }, .. } in jobs {
        topics.entry(Arc::clone(topic)).or_default().push(*partition);
    }
    OffsetFetchRequest { group, topics: Some(topics.into_iter().collect()) }
}

pub(super) fn fetched(response: OffsetFetchResponse) -> Outcomes<Option<i64>> {
    let outcomes = response.topics.into_iter().flat_map(|topic| {
        let name = topic.topic;
        topic.partitions.into_iter().map(move |fetched| {
            let key = TopicPartition::new(Arc::clone(&name), fetched.partition);
            (key, fetched.error.ok().map(|()| fetched.offset))
        })
    });
    Outcomes { by_partition: outcomes.collect(), error: response.error, acl: Acl::Describe }
}
