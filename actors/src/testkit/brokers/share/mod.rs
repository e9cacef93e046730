//! The leaders' side of share groups (KIP-932), as in Kafka 4.4.0. Membership is in `groups::share`.
//!
//! There are no timer tasks: each access first ends the locks that have expired or have lost their leader.
//!
//! `sessions` handles the requests that `codec` decodes. `partition` has the rules of Kafka's
//! `SharePartition`, and `record` the state of one offset.
//!
//! A real broker stores the progress of share groups in the *state topic*, `__share_group_state`. There is no
//! such topic here. Instead, a share partition whose leader changes keeps only what that topic would hold.

mod codec;
mod letters;
mod partition;
mod record;
mod sessions;
mod settings;

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::error_code::ErrorCode as Error;

use super::groups::PartitionId;
use super::{MemoryBrokers, Partition, State};
pub(super) use codec::{write_error, write_flexible};
use partition::SharePartition;
pub use record::{LockEnd, ShareLock, ShareRecord, ShareState};
use settings::Settings;

/// Whether a cluster is set up for share groups.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ShareSupport {
    /// Share groups work.
    #[default]
    On,
    /// `share.version` is 0: the brokers advertise the requests, and fail them with `UNSUPPORTED_VERSION`.
    Off,
    /// The state topic needs more brokers than the cluster has, so members join and get no partitions.
    NoStateTopic,
}

/// The state of all share groups at all leaders.
#[derive(Default)]
pub(super) struct Shares {
    pub(super) support: ShareSupport,
    /// The settings that a test has made, by group.
    configs: BTreeMap<Arc<str>, settings::Configs>,
    /// The same settings, parsed.
    settings: BTreeMap<Arc<str>, Arc<Settings>>,
    /// The share partitions that were ever fetched, by group and partition.
    partitions: BTreeMap<(Arc<str>, PartitionId), SharePartition>,
    sessions: BTreeMap<sessions::Key, sessions::Session>,
    /// The error with which every write to the state topic fails.
    write_error: Option<Error>,
}

impl MemoryBrokers {
    /// Returns the state of each offset of a partition in a share group, from where the group began to the
    /// end of the log. The list is empty until the group's first fetch, which decides where it begins.
    pub fn share_records(&self, group: &str, partition: &TopicPartition) -> Vec<ShareRecord> {
        let mut state = self.state();
        let Some((share, log_end)) = state.share_partition(group, partition) else { return Vec::new() };
        share.records(log_end)
    }

    /// Returns a share group's start offset and lag in a partition, or `None` until the group's first fetch.
    #[doc(hidden)]
    pub fn share_progress(&self, group: &str, partition: &TopicPartition) -> Option<(i64, i64)> {
        self.state().share_partition(group, partition).map(|(share, log_end)| share.progress(log_end))
    }

    /// Sets whether the cluster is set up for share groups.
    #[doc(hidden)]
    pub fn set_share_support(&self, support: ShareSupport) {
        self.state().shares.support = support;
    }

    /// Fails the writes to the state topic until a call with `None`. Acknowledgements other than renewals
    /// then fail with `error`, which is `CoordinatorNotAvailable` on real brokers. Their locks stay, as do
    /// those of a session that ends.
    #[doc(hidden)]
    pub fn fail_share_writes(&self, error: Option<Error>) {
        self.state().shares.write_error = error;
    }
}

impl Shares {
    pub(super) fn check_support(&self) -> Result<(), Error> {
        if self.support == ShareSupport::Off { Err(Error::UnsupportedVersion) } else { Ok(()) }
    }
}

impl State {
    /// Applies expired locks, moved leaders and deleted topics, and writes the dead letters that are due.
    pub(super) fn update_shares(&mut self) {
        // The partitions are taken out, because writing their letters needs the whole state.
        let mut partitions = std::mem::take(&mut self.shares.partitions);
        partitions.retain(|(_, id), _| self.partition_by_id(*id).is_ok());

        for ((group, id), share) in &mut partitions {
            let Ok((name, partition)) = self.partition_by_id(*id) else { continue };
            let settings = self.shares.settings(group);
            share.expire(&settings);

            let has_moved = share.leader().is_some_and(|leader| Some(leader) != partition.leader);
            if has_moved {
                share.unload();
            }

            self.write_letters(group, &name, &share.take_letters(), &settings);
        }
        self.shares.partitions = partitions;
    }

    /// The start offset and the lag that the coordinator reports. Unlike [`MemoryBrokers::share_progress`],
    /// this is `None` until the share partition's state has been stored.
    pub(super) fn share_progress(&mut self, group: &str, partition: &TopicPartition) -> Option<(i64, i64)> {
        let (share, log_end) = self.share_partition(group, partition)?;
        share.is_stored().then(|| share.progress(log_end))
    }

    /// A group's current state in a partition, and the end of the log.
    fn share_partition(&mut self, group: &str, partition: &TopicPartition) -> Option<(&SharePartition, i64)> {
        self.update_shares();

        let topic = u128::from(*self.topic_ids.get(&partition.topic)?);
        let id = PartitionId { topic, number: partition.partition };
        let (_, partition) = self.partition_by_id(id).ok()?;
        let share = self.shares.partitions.get(&(group.into(), id))?;
        Some((share, partition.log.end()))
    }

    /// Finds a partition and its name by the id of its topic.
    fn partition_by_id(&self, id: PartitionId) -> Result<(TopicPartition, &Partition), Error> {
        let topic = self.topic_ids.iter().find(|(_, topic_id)| u128::from(**topic_id) == id.topic);
        let (name, _) = topic.ok_or(Error::UnknownTopicId)?;
        let partition = self.topics[name].get(id.number as usize).ok_or(Error::UnknownTopicOrPartition)?;
        Ok((TopicPartition::new(Arc::clone(name), id.number), partition))
    }
}
