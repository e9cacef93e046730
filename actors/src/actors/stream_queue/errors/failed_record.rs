//! Describes a record that could not be handled.

use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::escaping::without_controls;
use kafka_troupe_proto::health::times;

use super::advice::Advice;
use crate::base::clock;
use crate::data::decisions::{Judged, Verdict};
use crate::data::record::RecordId;
use crate::data::registry::OwnedPartition;

/// A record that could not be handled.
#[derive(Clone)]
pub(crate) struct Failure {
    /// The claim under which the record was read.
    pub(crate) partition: Arc<OwnedPartition>,
    /// The record's offset.
    pub(crate) offset: i64,
    /// The last error from the handler or the decoder.
    pub(crate) why: String,
    /// The number of attempts to handle the record.
    pub(crate) attempts: u32,
}

impl Failure {
    /// Remembers that the log or the status names this record.
    pub(crate) fn name(&self) {
        let input = self.partition.blocking_input(self.offset..self.offset + 1, &self.why, self.attempts);
        self.partition.remember_named(input);
    }

    /// Describes the failure for a simulation.
    pub(crate) fn judged(&self, verdict: Verdict) -> Judged {
        let TopicPartition { topic, partition } = &self.partition.topic_partition;
        let record = RecordId::new(topic, *partition, self.offset);

        Judged { record, verdict, attempts: self.attempts, why: self.why.clone() }
    }

    pub(crate) fn advice<'a>(&'a self, group: &'a str) -> Advice<'a> {
        Advice { group, partition: &self.partition.topic_partition, offsets: self.offset..self.offset + 1 }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { partition, offset, why, attempts } = self;
        let why = without_controls(why);
        write!(f, "{}@{offset}, tried {}: {why}", partition.topic_partition, times(*attempts))
    }
}

/// Why a partition is stopped with its stream.
pub(crate) fn stopped_with(failure: &Failure) -> String {
    let Failure { partition, offset, why, .. } = failure;
    format!("the stream was stopped by {}@{offset}: {why}", partition.topic_partition)
}

/// A record that the failure policy skipped or dead-lettered.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub(crate) struct PassedOver {
    /// The record's partition.
    pub(crate) partition: TopicPartition,
    /// The record's offset.
    pub(crate) offset: i64,
    /// The last error from the handler or the decoder.
    pub(crate) why: String,
    /// The number of attempts to handle the record.
    pub(crate) attempts: u32,
    /// When the record was skipped or dead-lettered.
    pub(crate) at: SystemTime,
}

impl From<Failure> for PassedOver {
    fn from(Failure { partition, offset, why, attempts }: Failure) -> Self {
        let partition = partition.topic_partition.clone();
        Self { partition, offset, why, attempts, at: clock::now() }
    }
}
