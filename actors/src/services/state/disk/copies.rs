//! The folders of one changelog's copies: `PATH/CHANGELOG/PARTITION-NUMBER`.
//!
//! The number is random, so no two copies ever have the same folder. Suppose that an operator deletes the
//! folder of a running member, and with it the lock. If another member then created that folder again, both
//! would write their files into it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use kafka_troupe_proto::state::disk::{DiskError, Header};
use tokio::sync::oneshot;

use super::jobs::{JobRunner, Jobs};
use super::port::{Disk, Tree};
use crate::base::clock;
use crate::base::random::unique;

/// The copies of one subscription.
pub(crate) struct Copies {
    folders: Arc<Folders>,
    jobs: Jobs,
}

/// Whether a partition may continue with a copy that it finds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reuse {
    Newest,
    /// The last copy was outdated or damaged.
    Nothing,
}

/// A locked copy.
pub(crate) struct Opened {
    pub(super) tree: Box<dyn Tree>,
    /// `None` if the copy is empty.
    pub(crate) header: Option<Header>,
    pub(super) jobs: Jobs,
}

impl Copies {
    /// `folder` is that of the changelog. Run the runner on a thread of its own.
    pub(crate) fn new(disk: Arc<dyn Disk>, folder: PathBuf) -> (Self, JobRunner) {
        let (jobs, runner) = Jobs::new(Arc::clone(&disk));
        (Self { folders: Arc::new(Folders { disk, parent: folder }), jobs }, runner)
    }

    /// Opens or creates a copy, and deletes the partition's others unless they are locked. The checkpoints of
    /// a copy that this member has closed are written before that, so their lock is gone.
    pub(crate) async fn open(&self, partition: i32, reuse: Reuse) -> Result<Opened, DiskError> {
        let (sender, receiver) = oneshot::channel();
        let folders = Arc::clone(&self.folders);
        self.jobs.add(move || drop(sender.send(folders.open(partition, reuse))));

        // Without an answer, the member is ending, and so is the caller.
        let Ok(opened) = receiver.await else { return std::future::pending().await };
        opened.map(|(tree, header)| Opened { tree, header, jobs: self.jobs.clone() })
    }

    /// Deletes the copies that are not locked, and have not been written for so long. Those of the `owned`
    /// partitions stay, because a full disk closes and unlocks them.
    pub(crate) fn delete_unused(&self, age: Duration, owned: BTreeSet<i32>) {
        let folders = Arc::clone(&self.folders);

        self.jobs.add(move || {
            if let Err(why) = folders.delete_older_than(age, &owned) {
                tracing::debug!(folder = ?folders.parent, %why, "unused copies were not deleted");
            }
        });
    }
}

struct Folders {
    disk: Arc<dyn Disk>,
    parent: PathBuf,
}

struct Folder {
    path: PathBuf,
    partition: i32,
    written: SystemTime,
}

/// The partition of a folder with this name. `None` if Troupe has not made that name.
fn partition_of(name: &str) -> Option<i32> {
    let (partition, number) = name.split_once('-')?;
    let partition = partition.parse().ok()?;
    let number = u64::from_str_radix(number, 16).ok()?;

    (name == name_of(partition, number)).then_some(partition)
}

fn name_of(partition: i32, number: u64) -> String {
    format!("{partition}-{number:016x}")
}

type TreeWithHeader = (Box<dyn Tree>, Option<Header>);

impl Folders {
    /// The copies, the newest first.
    fn list(&self) -> Result<Vec<Folder>, DiskError> {
        let mut folders = Vec::new();

        for listed in self.disk.list(&self.parent)? {
            if let Some(partition) = partition_of(&listed.name) {
                folders.push(Folder {
                    path: self.parent.join(listed.name),
                    partition,
                    written: listed.written,
                });
            }
        }

        folders.sort_by_key(|folder| std::cmp::Reverse(folder.written));
        Ok(folders)
    }

    fn open(&self, partition: i32, reuse: Reuse) -> Result<TreeWithHeader, DiskError> {
        let mut reused = None;

        for folder in self.list()?.into_iter().filter(|folder| folder.partition == partition) {
            if reuse == Reuse::Newest && reused.is_none() {
                reused = self.reopen(&folder.path)?;
                if reused.is_some() {
                    continue;
                }
            }
            self.disk.delete(&folder.path)?;
        }

        match reused {
            Some(reused) => Ok(reused),
            None => Ok((self.disk.create(&self.parent.join(name_of(partition, unique())))?, None)),
        }
    }

    /// Returns `None` if the copy is locked, or has had no checkpoint.
    fn reopen(&self, folder: &Path) -> Result<Option<TreeWithHeader>, DiskError> {
        let Some(tree) = self.disk.open(folder)? else { return Ok(None) };
        let Some(header) = Header::read(&*tree)? else { return Ok(None) };

        // Otherwise a disk that has room for checkpoints, but not for a compaction, would gain files for
        // ever.
        tree.compact(&header)?;
        Ok(Some((tree, Some(header))))
    }

    fn delete_older_than(&self, age: Duration, owned: &BTreeSet<i32>) -> Result<(), DiskError> {
        let is_old = |folder: &Folder| match clock::now().duration_since(folder.written) {
            Ok(past) => past >= age,
            Err(future) => future.duration() >= age,
        };

        let unowned = self.list()?.into_iter().filter(|folder| !owned.contains(&folder.partition));
        unowned.filter(is_old).try_for_each(|folder| self.disk.delete(&folder.path))
    }
}
