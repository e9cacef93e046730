//! Keeps the offsets of a member without a group, so that a restarted actor resumes where its predecessor
//! ended.

use std::sync::{Arc, Mutex};

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::group::start::InKafka;

use super::error::CommitError;
use super::kafka_sink::CommitTransport;
use super::member::Role;
use super::offsets_channel::Commit;
use super::sink::{Purpose, WriteOutcome};
use crate::base::sync::lock;

/// What a group coordinator would store for each partition, including the stamp and the leader epoch.
#[derive(Debug)]
pub(crate) struct MemoryStore(Mutex<OrderedMap<TopicPartition, InKafka>>);

impl MemoryStore {
    /// A store that holds the application's start offsets.
    pub(crate) fn new(offsets: &OrderedMap<TopicPartition, i64>) -> Arc<Self> {
        let stored_at = |offset| InKafka { offset: Some(offset), ..InKafka::default() };
        let stored = offsets.iter().map(|(partition, offset)| (partition.clone(), stored_at(*offset)));
        Arc::new(Self(Mutex::new(stored.collect_tree())))
    }

    pub(super) fn read(&self, partition: &TopicPartition) -> InKafka {
        lock(&self.0).get(partition).cloned().unwrap_or_default()
    }
}

impl CommitTransport for Arc<MemoryStore> {
    async fn send(&self, mut commit: Commit) -> Result<WriteOutcome, CommitError> {
        let stored = commit.stored_form(&Role::of(None))?;
        lock(&self.0).insert(commit.claim.topic_partition.clone(), stored);

        if commit.purpose == Purpose::Commit {
            commit.claim.commits.set_in_kafka(commit.offset);
        }
        Ok(WriteOutcome::Written)
    }
}
