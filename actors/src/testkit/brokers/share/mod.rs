//! The leaders' side of share groups (KIP-932), as in Kafka 4.4.0. Membership is in `groups::share`.
//!
//! There are no timer tasks: each access first ends the locks that have expired or have lost their leader.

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

use super::{MemoryBrokers, Partition, Quota, State};
pub(super) use codec::{write_error, write_flexible};
use partition::SharePartition;
pub use record::{LockEnd, ShareLock, ShareRecord, ShareState};
use settings::Settings;

/// A topic's id and a partition's number.
type PartitionId = (u128, i32);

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

#[derive(Default)]
pub(super) struct Shares {
    pub(super) support: ShareSupport,
    /// The settings that a test has made, by group.
    configs: BTreeMap<Arc<str>, settings::Configs>,
    /// The same settings, parsed.
    settings: BTreeMap<Arc<str>, Arc<Settings>>,
    partitions: BTreeMap<(Arc<str>, PartitionId), SharePartition>,
    sessions: BTreeMap<sessions::Key, sessions::Session>,
    write_error: Option<Error>,
    /// Bytes per second.
    fetch_quota: Option<usize>,
    /// The use of that quota, by broker and client id.
    quotas: BTreeMap<(i32, String), Quota>,
}

impl MemoryBrokers {
    /// Returns the state of each offset of a partition in a share group, from where the group began to the end of the
    /// log. The list is empty until the group's first fetch, which decides where it begins.
    pub fn share_records(&self, group: &str, partition: &TopicPartition) -> Vec<ShareRecord> {
        self.state().share_partition(group, partition).map(|(it, end)| it.records(end)).unwrap_or_default()
    }

    /// Returns a share group's start offset and lag in a partition, or `None` until the group's first fetch.
    #[doc(hidden)]
    pub fn share_progress(&self, group: &str, partition: &TopicPartition) -> Option<(i64, i64)> {
        self.state().share_partition(group, partition).map(|(shared, end)| shared.progress(end))
    }

    /// Sets whether the cluster is set up for share groups.
    #[doc(hidden)]
    pub fn set_share_support(&self, support: ShareSupport) {
        self.state().shares.support = support;
    }

    /// Fails the writes to the state topic until a call with `None`. Acknowledgements other than renewals then fail with
    /// `error`, which is `CoordinatorNotAvailable` on real brokers. Their locks stay, as do those of a session that ends.
    #[doc(hidden)]
    pub fn fail_share_writes(&self, error: Option<Error>) {
        self.state().shares.write_error = error;
    }

    /// Limits the bytes per second of each client id's share fetches at each broker. A fetch above the quota acquires its
    /// records, but its response has only a throttle time.
    #[doc(hidden)]
    pub fn set_share_fetch_quota(&self, bytes_per_second: Option<usize>) {
        let shares = &mut self.state().shares;
        shares.fetch_quota = bytes_per_second;
        shares.quotas.clear();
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
        let mut partitions = std::mem::take(&mut self.shares.partitions);
        partitions.retain(|(group, id), shared| {
            let Ok((name, partition)) = self.by_id(*id) else { return false };
            let settings = self.shares.settings(group);
            shared.expire(&settings);
            if shared.leader().is_some_and(|it| Some(it) != partition.leader) {
                shared.unload();
            }
            self.write_letters(group, &name, &shared.take_letters(), &settings);
            true
        });
        self.shares.partitions = partitions;
    }

    /// The start offset and the lag that the coordinator reports.
    pub(super) fn share_progress(&mut self, group: &str, partition: &TopicPartition) -> Option<(i64, i64)> {
        let (shared, end) = self.share_partition(group, partition)?;
        shared.is_stored().then(|| shared.progress(end))
    }

    /// A group's current state in a partition, and the end of the log.
    fn share_partition(&mut self, group: &str, partition: &TopicPartition) -> Option<(&SharePartition, i64)> {
        self.update_shares();
        let id = (u128::from(*self.topic_ids.get(&partition.topic)?), partition.partition);
        let (_, partition) = self.by_id(id).ok()?;
        Some((self.shares.partitions.get(&(group.into(), id))?, partition.log.end()))
    }

    fn by_id(&self, (topic, number): PartitionId) -> Result<(TopicPartition, &Partition), Error> {
        let (name, _) =
            self.topic_ids.iter().find(|(_, id)| u128::from(**id) == topic).ok_or(Error::UnknownTopicId)?;
        let partition = self.topics[name].get(number as usize).ok_or(Error::UnknownTopicOrPartition)?;
        Ok((TopicPartition::new(Arc::clone(name), number), partition))
    }
}
