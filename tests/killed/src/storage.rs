//! The offset stores, and the commits that they have applied.

use std::collections::BTreeMap;

use troupe_cluster::{Change, Cluster, ClusterError};

/// The properties with which Java's consumer omits aborted transactions.
pub const READ_COMMITTED: &[(&str, &str)] = &[("isolation.level", "read_committed")];

/// `offsets.storage` and `dual.commit.enabled`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Storage {
    ZooKeeper,
    Kafka,
    Both,
}

impl Storage {
    pub fn properties(self) -> &'static [&'static str] {
        match self {
            Self::ZooKeeper => &["offsets.storage=zookeeper"],
            Self::Kafka => &["offsets.storage=kafka", "dual.commit.enabled=false"],
            Self::Both => &["offsets.storage=kafka", "dual.commit.enabled=true"],
        }
    }

    pub fn stores(self) -> &'static [Store] {
        match self {
            Self::ZooKeeper => &[Store::ZooKeeper],
            Self::Kafka => &[Store::Kafka],
            Self::Both => &[Store::ZooKeeper, Store::Kafka],
        }
    }
}

/// One place where offsets are stored, which remembers every value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Store {
    ZooKeeper,
    Kafka,
}

/// A commit that a store has applied.
#[derive(Clone, Copy, Debug)]
pub struct Commit {
    pub offset: i64,
    /// Milliseconds since the Unix epoch.
    pub at: i64,
}

/// All commits in order, by group, topic and partition.
pub type Commits = BTreeMap<(String, String, i32), Vec<Commit>>;

impl Store {
    /// Reads ZooKeeper's transaction log or the offsets topic.
    pub fn commits(self, cluster: &Cluster) -> Result<Commits, ClusterError> {
        let mut commits = Commits::new();
        let all: Vec<_> = match self {
            Self::ZooKeeper => {
                let all = cluster.zookeeper().transaction_log().more()?.into_iter();
                all.filter_map(|it| Some((in_zookeeper(&it.change)?, it.time))).collect()
            }
            Self::Kafka => {
                let all = cluster.stored_offsets_with(READ_COMMITTED)?.into_iter();
                all.filter_map(|it| {
                    Some(((it.group, it.topic, it.partition, it.offset?), it.timestamp.unwrap_or(-1)))
                })
                .collect()
            }
        };
        for ((group, topic, partition, offset), at) in all {
            commits.entry((group, topic, partition)).or_default().push(Commit { offset, at });
        }
        Ok(commits)
    }
}

/// `/consumers/GROUP/offsets/TOPIC/PARTITION`.
fn in_zookeeper(change: &Change) -> Option<(String, String, i32, i64)> {
    let (Change::Create { path, data, .. } | Change::SetData { path, data, .. }) = change else {
        return None;
    };
    let (group, rest) =
        path.strip_prefix(Cluster::CHROOT)?.strip_prefix("/consumers/")?.split_once("/offsets/")?;
    let (topic, partition) = rest.split_once('/')?;
    let text = String::from_utf8(data.clone()?).expect("an offset is text");
    let partition = partition.parse().expect("a partition is a number");
    Some((group.to_owned(), topic.to_owned(), partition, text.parse().expect("an offset is a number")))
}
