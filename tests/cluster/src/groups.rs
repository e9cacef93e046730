//! What brokers store of consumer groups, asked for by requests of our own.

use crate::{
    Client, ClusterError,
    client::until_accepted,
    connection::{Api, Connection},
    wire::{Reader, Writer},
};
use std::{collections::BTreeMap, io};

/// A group's coordinator as a broker tells it: an error code, the broker's id and its address.
struct Coordinator {
    code: i16,
    id: i32,
    address: String,
}

impl Client {
    /// The id of the broker that is the group's coordinator, once there is one: the leader of the partition of
    /// `__consumer_offsets` that the group belongs to. The first question of all makes that topic. While a leader
    /// moves, a broker may tell the one before.
    ///
    /// # Errors
    /// [`ClusterError::TimedOut`] if no broker names one for a minute, [`ClusterError::Kafka`] if it is refused.
    pub fn coordinator(&self, group: &str) -> Result<i32, ClusterError> {
        until_accepted(Api::FIND_COORDINATOR, group, || {
            self.ask_for_coordinator(group).map(|it| (it.code, it.id))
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
        let mut body = Writer::default();
        body.string(group);
        body.len(1);
        body.string(topic);
        body.len(usize::try_from(count).unwrap_or_default());
        (0..count).for_each(|partition| body.i32(partition));
        until_accepted(Api::OFFSET_FETCH, &format!("{topic} in group {group}"), || {
            let partitions =
                offsets(&mut Reader(&self.ask_coordinator(group, Api::OFFSET_FETCH, &body.0)?))?;
            let code = partitions.iter().map(|(.., code)| *code).find(|code| *code != 0);
            let stored = partitions.into_iter().filter(|(_, offset, _)| *offset != -1);
            Ok((code.unwrap_or(0), stored.map(|(partition, offset, _)| (partition, offset)).collect()))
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
        let mut body = Writer::default();
        body.string(group);
        body.i32(-1); // generation
        body.string(""); // member
        if version == 2 {
            body.i64(number.into());
        }
        body.len(1);
        body.string(topic);
        body.len(1);
        body.i32(partition);
        body.i64(offset);
        match version {
            1 => body.i64(number.into()),
            6 => body.i32(number),
            _ => {}
        }
        body.string(metadata);
        self.order_coordinator(group, Api::OFFSET_COMMIT.at(version), &body.0)
    }

    /// Deletes what brokers know of a group, which must have no members there; brokers from 1.1 on.
    ///
    /// # Errors
    /// [`ClusterError::TimedOut`] if no coordinator answers for a minute, [`ClusterError::Kafka`] if it refuses.
    pub fn delete_group(&self, group: &str) -> Result<(), ClusterError> {
        let mut body = Writer::default();
        body.len(1);
        body.string(group);
        self.order_coordinator(group, Api::DELETE_GROUPS, &body.0)
    }

    /// For a request of one thing, whose response ends with its error code.
    fn order_coordinator(&self, group: &str, api: Api, body: &[u8]) -> Result<(), ClusterError> {
        until_accepted(api, group, || Ok((last_code(&self.ask_coordinator(group, api, body)?)?, ())))
    }

    fn ask_coordinator(&self, group: &str, api: Api, body: &[u8]) -> io::Result<Vec<u8>> {
        let found = self.ask_for_coordinator(group)?;
        match found.code {
            0 => Connection::open(&found.address)?.call(api, body),
            code => Err(io::Error::other(format!("group {group} has no coordinator: error code {code}"))),
        }
    }

    fn ask_for_coordinator(&self, group: &str) -> io::Result<Coordinator> {
        let mut body = Writer::default();
        body.string(group);
        let response = self.any().map_err(io::Error::other)?.call(Api::FIND_COORDINATOR, &body.0)?;
        let mut response = Reader(&response);
        let (code, id) = (response.i16()?, response.i32()?);
        Ok(Coordinator { code, id, address: format!("{}:{}", response.string()?, response.i32()?) })
    }
}

/// Partition, offset and error code of each that was asked for.
fn offsets(response: &mut Reader<'_>) -> io::Result<Vec<(i32, i64, i16)>> {
    let topics = response.vec(|topic| {
        topic.string()?;
        topic.vec(|partition| {
            let (number, offset) = (partition.i32()?, partition.i64()?);
            partition.string()?; // metadata
            Ok((number, offset, partition.i16()?))
        })
    })?;
    Ok(topics.into_iter().flatten().collect())
}

fn last_code(response: &[u8]) -> io::Result<i16> {
    response.last_chunk().map(|code| i16::from_be_bytes(*code)).ok_or(io::ErrorKind::UnexpectedEof.into())
}
