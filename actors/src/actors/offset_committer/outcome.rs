//! The input of a commit and its per-partition results.

use std::collections::BTreeMap;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::CollectTree;

use super::error::CommitError;
use super::flush_marks::FlushMarks;

/// Which offsets to commit.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ToCommit {
    /// The acknowledged offset of every owned partition, including those about to be released.
    Acknowledged,
    /// Explicit offsets, each the next one to consume. A partition that this member does not own fails with
    /// [`CommitError::NotOwned`]. Committing does not change which record is delivered next.
    Offsets(BTreeMap<TopicPartition, i64>),
    /// The positions from before a flush of the application's buffer.
    #[doc(hidden)]
    Flushed(FlushMarks),
}

/// The result of a successful commit for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CommittedOffset {
    /// The stored offset, which is the next one to consume.
    pub offset: i64,
    /// Whether the offset was written. ZooKeeper is not written if the offset is unchanged.
    pub written: bool,
}

/// The per-partition results of a commit. Partitions that have no position yet are omitted.
#[must_use = "a commit may have failed for some partitions"]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CommitOutcome(BTreeMap<TopicPartition, Result<CommittedOffset, CommitError>>);

impl CommitOutcome {
    /// Returns the number of offsets written.
    ///
    /// # Errors
    /// The error of the first partition that failed. Successful commits of other partitions remain stored.
    pub fn all(&self) -> Result<usize, CommitError> {
        let mut written = 0;
        for result in self.0.values() {
            let committed = result.clone()?;
            written += usize::from(committed.written);
        }
        Ok(written)
    }

    /// Returns the result for one partition, or `None` if it was not part of the commit or has no position
    /// yet.
    pub fn of(&self, topic: &str, partition: i32) -> Option<&Result<CommittedOffset, CommitError>> {
        self.0.get(&TopicPartition::new(topic, partition))
    }

    /// Iterates over the results, ordered by topic and partition.
    pub fn iter(
        &self,
    ) -> impl Iterator<Item = (&TopicPartition, &Result<CommittedOffset, CommitError>)> + '_ {
        self.0.iter()
    }

    /// The number of offsets written, even if other partitions have failed.
    pub(super) fn written_count(&self) -> usize {
        self.0.values().flatten().filter(|committed| committed.written).count()
    }

    /// Adds the results of another member of the same application.
    pub(crate) fn extend(&mut self, other: Self) {
        self.0.extend(other.0);
    }
}

impl FromIterator<(TopicPartition, Result<CommittedOffset, CommitError>)> for CommitOutcome {
    fn from_iter<I>(outcomes: I) -> Self
    where
        I: IntoIterator<Item = (TopicPartition, Result<CommittedOffset, CommitError>)>,
    {
        Self(outcomes.into_iter().collect_tree())
    }
}
