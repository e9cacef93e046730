//! What Troupe needs of a disk. All methods block.

use std::path::Path;
use std::time::{Duration, SystemTime};

use kafka_troupe_proto::state::disk::{Checkpoint, DiskError, Header, Rows};

/// Folders, each of which holds one [`Tree`] and has a lock.
pub(crate) trait Disk: Send + Sync {
    /// The folders in `parent`, which need not exist.
    fn list(&self, parent: &Path) -> Result<Vec<Listed>, DiskError>;

    /// Creates a folder with an empty tree, and locks it until that is dropped.
    fn create(&self, folder: &Path) -> Result<Box<dyn Tree>, DiskError>;

    /// Locks a folder until its tree is dropped. Returns `None` if another tree has the lock.
    fn open(&self, folder: &Path) -> Result<Option<Box<dyn Tree>>, DiskError>;

    /// Deletes a folder, unless it is locked.
    fn delete(&self, folder: &Path) -> Result<(), DiskError>;

    /// How long each job waits before it runs. The testkit's disk takes no time by itself.
    fn delay(&self) -> Duration {
        Duration::ZERO
    }
}

pub(crate) struct Listed {
    pub(crate) name: String,
    /// The time of the last write.
    pub(crate) written: SystemTime,
}

/// The rows of one copy. One thread writes, while another reads.
pub(crate) trait Tree: Rows + Send + Sync {
    /// Applies all rows of a checkpoint, or none.
    fn write(&self, checkpoint: &Checkpoint) -> Result<(), DiskError>;

    /// Merges files, and frees those of deleted rows. `header` is that of a recent checkpoint.
    fn compact(&self, header: &Header) -> Result<(), DiskError>;

    /// The size of the files.
    fn bytes(&self) -> u64;
}
