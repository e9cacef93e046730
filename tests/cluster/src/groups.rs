//! What brokers store of consumer groups, asked for by requests of our own.

use crate::{
    Client, ClusterError,
    client::until_accepted,
    connection::{Api, Connection, only, text, topic_name},
};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{
    DeleteGroupsRequest, FindCoordinatorRequest, FindCoordinatorResponse, GroupId, OffsetCommitRequest,
    OffsetFetchRequest,
};
use std::{collections::BTreeMap, io};

impl Client {
    /// The id of the broker that is the group's coordinator, once there is one: the leader of the partition of
    /// `__consumer_offsets` that the group belongs to. The first question of all makes that topic. While a leader
    /// moves, a broker may tell the one before.
    ///
    /// # Errors
    /// [`ClusterError::TimedOut`] if no broker names one for a minute, [`ClusterError::Kafka`] if it is refused.
    pub fn coordinator(&self, group: &str) -> Result<i32, ClusterError> {
        until_accepted(Api::FIND_COORDINATOR, group, || {
            self.ask_for_coordinator(group).map(|it| (it.error_code, it.node_id.0))
        })
    }

    /// The offsets that brokers store for a group, by partition of one topic; those that it has none of are left out.
    ///
    /// # Errors
    /// [`ClusterError::TimedOut`] if no coordinator answers for a minute, [`ClusterError::Kafka`] if it refuses.
    pub fn committed_offsets(&self, group: &str, topic: &str) -> Result<BTreeMap<i32, i64>, ClusterError> {
        let count = self.wait_for_topic(topic)?;
        self.committed_offsets_of(group, topic, count)
    }

    /// As [`Client::committed_offsets`], of the first so many partitions of a topic that need not be there.
    ///
    /// # Errors
    /// Those of [`Client::committed_offsets`].
    pub fn committed_offsets_of(
        &self,
        group: &str,
        topic: &str,
        count: i32,
    ) -> Result<BTreeMap<i32, i64>, ClusterError> {
        let partitions = OffsetFetchRequestTopic::default()
            .with_name(topic_name(topic))
            .with_partition_indexes((0..count).collect());
        let request = OffsetFetchRequest::default()
            .with_group_id(GroupId(text(group)))
            .with_topics(Some(vec![partitions]));

        until_accepted(Api::OFFSET_FETCH, &format!("{topic} in group {group}"), || {
            let response = self.connect_to_coordinator(group)?.call(Api::OFFSET_FETCH, &request)?;
            let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);

            let code = partitions.clone().map(|it| it.error_code).find(|code| *code != 0);
            let stored = partitions.filter(|it| it.committed_offset != -1);
            Ok((code.unwrap_or(0), stored.map(|it| (it.partition_index, it.committed_offset)).collect()))
        })
    }

    /// Commits as the old consumer does, and Kafka's own tools for a group that stands still, which are no members of it.
    ///
    /// # Errors
    /// [`ClusterError::TimedOut`] if no coordinator answers for a minute, [`ClusterError::Kafka`] if it refuses.
    pub fn commit_offset(
        &self,
        group: &str,
        topic: &str,
        partition: i32,
        offset: i64,
    ) -> Result<(), ClusterError> {
        self.commit_in((2, -1), group, (topic, partition), offset, "")
    }

    /// As [`Client::commit_offset`], in a version of the request with the number that only this version has: in 1 the
    /// commit's time, in 2 how long it is kept in milliseconds, and in 6 the leader epoch. -1 leaves it to the broker.
    ///
    /// # Errors
    /// Those of [`Client::commit_offset`].
    pub fn commit_in(
        &self,
        (version, number): (i16, i32),
        group: &str,
        (topic, partition): (&str, i32),
        offset: i64,
        metadata: &str,
    ) -> Result<(), ClusterError> {
        let mut request = OffsetCommitRequest::default().with_group_id(GroupId(text(group)));
        let mut commit = OffsetCommitRequestPartition::default()
            .with_partition_index(partition)
            .with_committed_offset(offset)
            .with_committed_metadata(Some(text(metadata)));
        match version {
            1 => commit.commit_timestamp = number.into(),
            2 => request.retention_time_ms = number.into(),
            6 => commit.committed_leader_epoch = number,
            _ => {}
        }
        let commits = OffsetCommitRequestTopic::default().with_name(topic_name(topic));
        request.topics.push(commits.with_partitions(vec![commit]));

        let api = Api::OFFSET_COMMIT.at(version);
        until_accepted(api, group, || {
            let response = self.connect_to_coordinator(group)?.call(api, &request)?;
            Ok((only(only(response.topics)?.partitions)?.error_code, ()))
        })
    }

    /// Deletes what brokers know of a group, which must have no members there; brokers from 1.1 on.
    ///
    /// # Errors
    /// [`ClusterError::TimedOut`] if no coordinator answers for a minute, [`ClusterError::Kafka`] if it refuses.
    pub fn delete_group(&self, group: &str) -> Result<(), ClusterError> {
        let request = DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text(group))]);
        until_accepted(Api::DELETE_GROUPS, group, || {
            let response = self.connect_to_coordinator(group)?.call(Api::DELETE_GROUPS, &request)?;
            Ok((only(response.results)?.error_code, ()))
        })
    }

    fn connect_to_coordinator(&self, group: &str) -> io::Result<Connection> {
        let found = self.ask_for_coordinator(group)?;
        match found.error_code {
            0 => Connection::open(&format!("{}:{}", found.host, found.port)),
            code => Err(io::Error::other(format!("group {group} has no coordinator: error code {code}"))),
        }
    }

    fn ask_for_coordinator(&self, group: &str) -> io::Result<FindCoordinatorResponse> {
        let request = FindCoordinatorRequest::default().with_key(text(group));
        self.any().map_err(io::Error::other)?.call(Api::FIND_COORDINATOR, &request)
    }
}
