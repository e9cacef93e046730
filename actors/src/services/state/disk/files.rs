//! The folders of copies in the file system.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::Path;

use kafka_troupe_proto::state::disk::DiskError;

use super::engine::{Engine, disk_error};
use super::port::{Disk, Listed, Tree};
use crate::base::platform;

/// The file in a copy's folder whose lock stands for the folder. The end of a process releases it.
const LOCK_FILE: &str = "lock";

/// The real disk of one subscription.
pub(crate) struct Files {
    engine: Engine,
}

impl Files {
    /// All its trees share a cache of blocks with this size.
    pub(crate) fn new(cache_bytes: usize) -> Self {
        Self { engine: Engine::new(cache_bytes) }
    }
}

/// Returns `None` if the folder is locked, or has just been deleted.
fn lock(folder: &Path) -> io::Result<Option<File>> {
    let file = match File::options().create(true).append(true).open(folder.join(LOCK_FILE)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };

    match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

fn list(parent: &Path) -> io::Result<Vec<Listed>> {
    let entries = match fs::read_dir(parent) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };

    let mut folders = Vec::new();
    for entry in entries {
        let entry = entry?;

        // Another member may be deleting the folder. A link is no folder, and so is never followed.
        if let Ok(metadata) = entry.metadata()
            && metadata.is_dir()
            && let Ok(name) = entry.file_name().into_string()
        {
            folders.push(Listed { name, written: metadata.modified()? });
        }
    }
    Ok(folders)
}

fn create(folder: &Path) -> io::Result<File> {
    platform::create_private_folder(folder).map_err(|error| match error.kind() {
        ErrorKind::AlreadyExists => io::Error::new(ErrorKind::NotADirectory, "its path has a broken link"),
        _ => error,
    })?;
    lock(folder)?.ok_or_else(|| io::Error::other("another process has taken the new folder"))
}

fn delete(folder: &Path) -> io::Result<()> {
    let Some(_lock) = lock(folder)? else { return Ok(()) };
    fs::remove_dir_all(folder)
}

impl Disk for Files {
    fn list(&self, parent: &Path) -> Result<Vec<Listed>, DiskError> {
        list(parent).map_err(disk_error)
    }

    fn create(&self, folder: &Path) -> Result<Box<dyn Tree>, DiskError> {
        let lock = create(folder).map_err(disk_error)?;
        self.engine.open(folder, lock)
    }

    fn open(&self, folder: &Path) -> Result<Option<Box<dyn Tree>>, DiskError> {
        let lock = lock(folder).map_err(disk_error)?;
        lock.map(|lock| self.engine.open(folder, lock)).transpose()
    }

    fn delete(&self, folder: &Path) -> Result<(), DiskError> {
        delete(folder).map_err(disk_error)
    }
}
