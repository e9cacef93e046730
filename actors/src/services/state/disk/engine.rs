//! A copy's rows in lsm-tree.
//!
//! The tree has no memtable and no journal: each checkpoint is ingested as sorted files.

use std::collections::HashSet;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use kafka_troupe_proto::state::ShortBytes;
use kafka_troupe_proto::state::disk::{Checkpoint, DiskError, Header, RowVisitor, Rows, Stage};
use lsm_tree::compaction::Leveled;
use lsm_tree::config::{BlockSizePolicy, PartitioningPolicy, RestartIntervalPolicy};
use lsm_tree::file::TABLES_FOLDER;
use lsm_tree::{AbstractTree as _, AnyTree, Cache, Config, DescriptorTable, Guard as _, SeqNo};
use lsm_tree::{SequenceNumberCounter, Slice};

use super::long_keys::{self, Bucket, BucketWriter, HEAD_BYTES};
use super::port::Tree;
use crate::base::panics::message_of;
use crate::base::platform;

/// Names the file of the tree's present version, and has its checksum.
const CURRENT_FILE: &str = "current";
/// The files that all trees of a subscription keep open together.
const OPEN_FILES: usize = 256;
/// Half of the engine's defaults, because most reads want one short row of their block.
const BLOCK_BYTES: u32 = 2 << 10;
const ROWS_PER_RESTART: u8 = 8;
const TABLE_BYTES: u64 = 4 << 20;
/// A compaction merges the new checkpoints into the first level, which has up to four tables.
const FIRST_LEVEL_BYTES: u64 = 4 * TABLE_BYTES;
/// That is not worth it if the level is so many times as large as they are, unless there are as many of them.
/// Each costs a read one more filter.
const MOST_UNMERGED: usize = 16;
/// Garbage below this size is not worth a rewrite of the whole tree.
const TOLERATED_GARBAGE: u64 = 64 << 10;
/// Each read sees the latest version, and holds on to it by itself. So a compaction keeps nothing for
/// readers, which lets it delete its old files at once.
const LATEST: SeqNo = SeqNo::MAX;

pub(super) fn disk_error(error: io::Error) -> DiskError {
    use ErrorKind::*;

    match error.kind() {
        StorageFull | QuotaExceeded | FileTooLarge | ReadOnlyFilesystem | PermissionDenied
        | NotADirectory => DiskError::Unwritable(error.to_string()),
        kind if kind == OutOfMemory || platform::is_out_of_files(&error) => {
            DiskError::Exhausted(error.to_string())
        }
        _ => DiskError::Damaged(error.to_string()),
    }
}

fn engine_error(error: lsm_tree::Error) -> DiskError {
    match error {
        lsm_tree::Error::Io(error) => disk_error(error),
        other => DiskError::Damaged(format!("a file is damaged ({other:?})")),
    }
}

/// Runs code of the engine, which answers some damage with a panic.
fn guarded<T>(work: impl FnOnce() -> Result<T, DiskError>) -> Result<T, DiskError> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        Err(DiskError::Damaged(format!("the engine panicked: {}", message_of(&*panic))))
    })
}

/// What the trees of one subscription share.
pub(super) struct Engine {
    blocks: Arc<Cache>,
    descriptors: Arc<DescriptorTable>,
}

impl Engine {
    pub(super) fn new(cache_bytes: usize) -> Self {
        Self {
            blocks: Arc::new(Cache::with_capacity_bytes(cache_bytes as u64)),
            descriptors: Arc::new(DescriptorTable::new(OPEN_FILES)),
        }
    }

    /// Opens the tree in a locked folder, or creates one.
    pub(super) fn open(&self, folder: &Path, lock: File) -> Result<Box<dyn Tree>, DiskError> {
        check_version_file(folder)?;

        // Unpartitioned filters and indexes would stay in memory, or would be too large for the cache.
        let sequence = SequenceNumberCounter::default();
        let config = Config::new(folder, sequence.clone(), SequenceNumberCounter::default())
            .use_cache(Arc::clone(&self.blocks))
            .use_descriptor_table(Some(Arc::clone(&self.descriptors)))
            .data_block_size_policy(BlockSizePolicy::all(BLOCK_BYTES))
            .data_block_restart_interval_policy(RestartIntervalPolicy::all(ROWS_PER_RESTART))
            .filter_block_partitioning_policy(PartitioningPolicy::all(true))
            .index_block_partitioning_policy(PartitioningPolicy::all(true));

        guarded(|| {
            let tree = config.open().map_err(engine_error)?;
            check_table_names(&tree)?;

            // A row with a lower number than its predecessor would lose against that.
            sequence.set(tree.get_highest_seqno().map_or(0, |highest| highest + 1));
            let merged_bytes = tree.disk_space().into();
            Ok(Box::new(LsmTree { tree, sequence, merged_bytes, _lock: lock }) as Box<dyn Tree>)
        })
    }
}

/// The engine does not check the file that lists its tables. With a damaged list, it would omit a table, and
/// answer from older ones.
fn check_version_file(folder: &Path) -> Result<(), DiskError> {
    let current = match fs::read(folder.join(CURRENT_FILE)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        current => current.map_err(disk_error)?,
    };
    let damaged = || DiskError::Damaged("the list of its files is damaged".to_owned());

    let (version, rest) = current.split_first_chunk().ok_or_else(damaged)?;
    let checksum = rest.first_chunk().ok_or_else(damaged)?;
    let listing = fs::read(folder.join(format!("v{}", u64::from_le_bytes(*version)))).map_err(disk_error)?;

    if xxhash_rust::xxh3::xxh3_128(&listing) == u128::from_le_bytes(*checksum) {
        Ok(())
    } else {
        Err(damaged())
    }
}

/// The engine takes a table's age from its file's name. With two names swapped, the older rows would win.
fn check_table_names(tree: &AnyTree) -> Result<(), DiskError> {
    if tree.current_version().iter_tables().all(|table| table.path.ends_with(table.id().to_string())) {
        Ok(())
    } else {
        Err(DiskError::Damaged("a file has the name of another".to_owned()))
    }
}

struct LsmTree {
    tree: AnyTree,
    /// Rises with each new version of the tree.
    sequence: SequenceNumberCounter,
    /// The size of the files after the last compaction, or at the opening.
    merged_bytes: AtomicU64,
    _lock: File,
}

impl LsmTree {
    fn row(&self, key: &[u8]) -> Result<Option<Slice>, DiskError> {
        self.tree.get(key, LATEST).map_err(engine_error)
    }

    fn bucket(&self, head: &[u8]) -> Result<Bucket, DiskError> {
        Bucket::from_row(self.row(head)?.as_deref().unwrap_or_default())
    }

    /// Runs a write or a compaction. If that fills the disk, its files are deleted, which the engine would do
    /// only at the next opening. Other partitions can then continue.
    fn write_files(&self, work: impl FnOnce() -> Result<(), DiskError>) -> Result<(), DiskError> {
        let written = guarded(work);

        if let Err(DiskError::Unwritable(_)) = written {
            // The error of the write is the one to report.
            let _ = self.delete_unlisted_tables();
        }
        written
    }

    fn delete_unlisted_tables(&self) -> io::Result<()> {
        let version = self.tree.current_version();
        let listed =
            HashSet::<OsString>::from_iter(version.iter_tables().map(|table| table.id().to_string().into()));

        for file in fs::read_dir(self.tree.tree_config().path.join(TABLES_FOLDER))? {
            let file = file?;
            if !listed.contains(&file.file_name()) {
                fs::remove_file(file.path())?;
            }
        }
        Ok(())
    }

    /// Without this, a trickle of writes would rewrite the first level at every fourth checkpoint.
    fn is_worth_merging(&self) -> bool {
        let merged_bytes = self.merged_bytes.load(Relaxed);
        let new_bytes = self.tree.disk_space().saturating_sub(merged_bytes);

        new_bytes * MOST_UNMERGED as u64 >= merged_bytes.min(FIRST_LEVEL_BYTES)
            || self.tree.l0_run_count() >= MOST_UNMERGED
    }

    /// An import reads no key, so it compacts only to limit the size and the number of its files.
    fn is_worth_merging_unread(&self) -> bool {
        let merged_bytes = self.merged_bytes.load(Relaxed);

        self.tree.disk_space() >= merged_bytes + merged_bytes.max(FIRST_LEVEL_BYTES)
            || self.tree.l0_run_count() >= MOST_UNMERGED
    }

    /// Compacts until no level is too large. Each call of the engine makes at most one step.
    fn merge_levels(&self) -> lsm_tree::Result<()> {
        let strategy = Arc::new(Leveled::default().with_table_target_size(TABLE_BYTES));

        loop {
            let before = self.sequence.get();
            self.tree.compact(strategy.clone(), LATEST)?;

            if self.sequence.get() == before {
                return Ok(());
            }
        }
    }

    /// Whether about half of the files are deleted rows. Their deletions are too small to fill a level, so
    /// ordinary compactions may never bring the two together.
    fn is_mostly_garbage(&self, state_bytes: u64) -> bool {
        let bytes = self.tree.disk_space();
        let has_many_deletions = self.tree.tombstone_count() > self.tree.approximate_len() as u64 / 4;

        bytes > TOLERATED_GARBAGE && (has_many_deletions || bytes / 2 > state_bytes + TOLERATED_GARBAGE)
    }
}

impl Rows for LsmTree {
    fn get(&self, key: &[u8]) -> Result<Option<ShortBytes>, DiskError> {
        guarded(|| match key.split_at_checked(HEAD_BYTES) {
            None => Ok(self.row(key)?.as_deref().map(ShortBytes::from)),
            Some((head, tail)) => Ok(self.bucket(head)?.get(tail).map(ShortBytes::from)),
        })
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut RowVisitor<'_>) -> Result<(), DiskError> {
        guarded(|| {
            for row in self.tree.range::<&[u8], _>(long_keys::heads_of(from, to), LATEST, None) {
                let (key, value) = row.into_inner().map_err(engine_error)?;

                let flow = match key.len() {
                    HEAD_BYTES => Bucket::from_row(&value)?.visit(&key, from..to, visit)?,
                    _ => visit(&key, &value)?,
                };
                if flow.is_break() {
                    break;
                }
            }
            Ok(())
        })
    }
}

impl Tree for LsmTree {
    fn write(&self, checkpoint: &Checkpoint) -> Result<(), DiskError> {
        self.write_files(|| {
            let mut ingestion = self.tree.ingestion().map_err(engine_error)?;
            let mut ingest = |key: &[u8], value: Option<&[u8]>| {
                let written = match value {
                    Some(value) => ingestion.write(key, value),
                    None => ingestion.write_tombstone(key),
                };
                written.map_err(engine_error)
            };

            let mut writer = BucketWriter::new(&mut ingest, |head: &[u8]| self.bucket(head));
            checkpoint.write_rows(&mut |key, value| writer.write(key, value))?;
            writer.finish_bucket()?;

            ingestion.finish().map_err(engine_error)
        })
    }

    fn compact(&self, header: &Header) -> Result<(), DiskError> {
        if header.stage() != Stage::Whole && !self.is_worth_merging_unread() {
            return Ok(());
        }

        self.write_files(|| {
            if self.is_mostly_garbage(header.bytes) {
                self.tree.major_compact(TABLE_BYTES, LATEST).map_err(engine_error)?;
            } else if self.is_worth_merging() {
                self.merge_levels().map_err(engine_error)?;
            }

            if self.tree.l0_run_count() == 0 {
                self.merged_bytes.store(self.tree.disk_space(), Relaxed);
            }
            Ok(())
        })
    }

    fn bytes(&self) -> u64 {
        self.tree.disk_space()
    }
}
