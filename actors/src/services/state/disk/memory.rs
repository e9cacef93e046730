//! The testkit's disk, which survives the kill of a member and can fail.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use kafka_troupe_proto::state::ShortBytes;
use kafka_troupe_proto::state::disk::{Checkpoint, DiskError, Header, MemoryRows, RowVisitor, Rows};

use super::port::{Disk, Listed, Tree};
use crate::base::clock;
use crate::base::process::MemoryProcess;
use crate::base::sync::lock;

/// The one disk of all members of a test cluster. Members with the same path share its folders, like
/// processes on one machine. Clones are the same disk.
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
pub struct MemoryDisk(Arc<Mutex<Contents>>);

#[derive(Debug, Default)]
struct Contents {
    folders: BTreeMap<PathBuf, Folder>,
    is_full: bool,
    is_read_only: bool,
    damages_writes: bool,
    delay: Duration,
}

#[derive(Debug)]
struct Folder {
    /// A scan holds a clone, because its visitor may read too.
    rows: Arc<MemoryRows>,
    written: SystemTime,
    is_locked: bool,
    is_damaged: bool,
}

impl MemoryDisk {
    fn contents(&self) -> MutexGuard<'_, Contents> {
        lock(&self.0)
    }

    /// The folder of each copy.
    pub fn folders(&self) -> Vec<PathBuf> {
        self.contents().folders.keys().cloned().collect()
    }

    /// Deletes all folders, also those in use.
    pub fn erase(&self) {
        self.contents().folders.clear();
    }

    /// Makes each read of the present copies fail, except for that of a header.
    pub fn damage(&self) {
        self.contents().folders.values_mut().for_each(|folder| folder.is_damaged = true);
    }

    /// Makes each checkpoint [damage](Self::damage) its copy.
    pub fn set_damages_writes(&self, damages_writes: bool) {
        self.contents().damages_writes = damages_writes;
    }

    /// Makes checkpoints fail.
    pub fn set_full(&self, is_full: bool) {
        self.contents().is_full = is_full;
    }

    /// Makes everything fail but reads.
    pub fn set_read_only(&self, is_read_only: bool) {
        self.contents().is_read_only = is_read_only;
    }

    /// Sets the time that each checkpoint, compaction and opening takes.
    pub fn set_delay(&self, delay: Duration) {
        self.contents().delay = delay;
    }

    /// The contents, if they may be changed. The destructors of a killed process still run, but must not.
    fn writable(&self) -> Result<MutexGuard<'_, Contents>, DiskError> {
        let contents = self.contents();
        let is_killed = MemoryProcess::current().is_some_and(|process| process.is_killed());

        if contents.is_read_only || is_killed {
            return Err(DiskError::Unwritable("Read-only file system".to_owned()));
        }
        Ok(contents)
    }

    fn tree(&self, folder: &Path) -> Box<dyn Tree> {
        Box::new(MemoryTree { disk: self.clone(), folder: folder.to_owned() })
    }
}

impl Disk for MemoryDisk {
    fn list(&self, parent: &Path) -> Result<Vec<Listed>, DiskError> {
        let listed = |(path, folder): (&PathBuf, &Folder)| {
            let name = path.file_name().filter(|_| path.parent() == Some(parent))?;
            Some(Listed { name: name.to_str()?.to_owned(), written: folder.written })
        };
        Ok(self.contents().folders.iter().filter_map(listed).collect())
    }

    fn create(&self, folder: &Path) -> Result<Box<dyn Tree>, DiskError> {
        let created =
            Folder { rows: Arc::default(), written: clock::now(), is_locked: true, is_damaged: false };

        self.writable()?.folders.insert(folder.to_owned(), created);
        Ok(self.tree(folder))
    }

    fn open(&self, folder: &Path) -> Result<Option<Box<dyn Tree>>, DiskError> {
        let mut contents = self.writable()?;
        let Some(free) = contents.folders.get_mut(folder).filter(|folder| !folder.is_locked) else {
            return Ok(None);
        };

        free.is_locked = true;
        Ok(Some(self.tree(folder)))
    }

    fn delete(&self, folder: &Path) -> Result<(), DiskError> {
        self.writable()?.folders.retain(|path, other| path != folder || other.is_locked);
        Ok(())
    }

    fn delay(&self) -> Duration {
        self.contents().delay
    }
}

struct MemoryTree {
    disk: MemoryDisk,
    folder: PathBuf,
}

fn missing() -> DiskError {
    DiskError::Damaged("No such file or directory".to_owned())
}

impl MemoryTree {
    /// The rows, for a read that begins at `key`.
    fn rows(&self, key: &[u8]) -> Result<Arc<MemoryRows>, DiskError> {
        let contents = self.disk.contents();
        let folder = contents.folders.get(&self.folder).ok_or_else(missing)?;

        let is_header = key == [0];
        if folder.is_damaged && !is_header {
            return Err(DiskError::Damaged("a file is damaged".to_owned()));
        }
        Ok(Arc::clone(&folder.rows))
    }
}

impl Rows for MemoryTree {
    fn get(&self, key: &[u8]) -> Result<Option<ShortBytes>, DiskError> {
        self.rows(key)?.get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut RowVisitor<'_>) -> Result<(), DiskError> {
        self.rows(from)?.scan(from, to, visit)
    }
}

impl Tree for MemoryTree {
    fn write(&self, checkpoint: &Checkpoint) -> Result<(), DiskError> {
        let Contents { folders, is_full, damages_writes, .. } = &mut *self.disk.writable()?;
        if *is_full {
            return Err(DiskError::Unwritable("No space left on device".to_owned()));
        }

        let folder = folders.get_mut(&self.folder).ok_or_else(missing)?;
        folder.written = clock::now();
        folder.is_damaged |= *damages_writes;
        Arc::make_mut(&mut folder.rows).write(checkpoint)
    }

    fn compact(&self, _: &Header) -> Result<(), DiskError> {
        Ok(())
    }

    fn bytes(&self) -> u64 {
        self.disk.contents().folders.get(&self.folder).map_or(0, |folder| folder.rows.bytes())
    }
}

impl Drop for MemoryTree {
    fn drop(&mut self) {
        if let Some(folder) = self.disk.contents().folders.get_mut(&self.folder) {
            folder.is_locked = false;
        }
    }
}
