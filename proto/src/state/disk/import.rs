//! The first restore into a copy, which writes its entries without reading the disk.
//!
//! An ordinary write first loads its key, because the count of entries and the index depend on what it
//! replaces. From its first checkpoint on, an *import* only gathers its writes for the next one, and leaves
//! the layers empty. So its count can be too high, and its checkpoints have no index. At its end, one scan of
//! the copy counts the entries and writes the index.
//!
//! No entry may change during that scan. So a copy whose scan was interrupted repeats it, before it reads any
//! further record.

use std::mem::{swap, take};
use std::ops::ControlFlow;

use super::ranges::after;
use super::rows::{self, Change, DiskError, END_OF_KEYS, FIRST_KEY, Rows, Stage};
use crate::state::{Entry, ShortBytes, Size};

/// How far an import is.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Import {
    /// No checkpoint has begun, so memory has all entries, and the import needs no scan.
    InMemory,
    Writing(Gathered),
    Indexing(Indexer),
    /// The checkpoint with the rest of the index has begun.
    Indexed,
}

impl Import {
    /// The import that a copy at this stage continues with.
    pub(super) fn resumed(stage: Stage) -> Option<Self> {
        match stage {
            Stage::Whole => None,
            Stage::Unindexed => Some(Self::Writing(Gathered::default())),
            Stage::Indexing => Some(Self::Indexing(Indexer::new())),
        }
    }

    /// The memory of what the next checkpoint takes from the import.
    #[inline]
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Writing(gathered) => gathered.bytes,
            Self::InMemory | Self::Indexing(_) | Self::Indexed => 0,
        }
    }

    /// Returns the stage that the copy has after a checkpoint, and the import's changes for it.
    pub(super) fn begin_checkpoint(&mut self) -> (Stage, Vec<Change>) {
        match self {
            Self::InMemory => {
                *self = Self::Writing(Gathered::default());
                (Stage::Unindexed, Vec::new())
            }
            Self::Writing(gathered) => (Stage::Unindexed, take(gathered).into_last_of_each_key()),
            Self::Indexing(Indexer { next: Some(_), found, .. }) => (Stage::Indexing, take(found)),
            Self::Indexing(Indexer { next: None, found, .. }) => {
                let found = take(found);
                *self = Self::Indexed;
                (Stage::Whole, found)
            }
            Self::Indexed => (Stage::Whole, Vec::new()),
        }
    }
}

/// The writes since the last checkpoint.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Gathered {
    /// In the order of the changelog.
    changes: Vec<Change>,
    bytes: usize,
}

impl Gathered {
    #[inline]
    pub(super) fn add(&mut self, key: ShortBytes, entry: Option<Entry>) {
        let change = Change { key, entry, indexed_at: None };
        self.bytes += change.bytes();
        self.changes.push(change);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    fn into_last_of_each_key(mut self) -> Vec<Change> {
        // The sort is stable, and `dedup_by` passes the later of two changes first.
        self.changes.sort_by(|one, other| one.key.cmp(&other.key));
        self.changes.dedup_by(|later, kept| {
            let is_same_key = later.key == kept.key;
            if is_same_key {
                swap(later, kept);
            }
            is_same_key
        });
        self.changes
    }
}

/// The scan at the end of an import.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Indexer {
    /// Where the scan continues. `None` after its end.
    next: Option<ShortBytes>,
    counted: Size,
    /// The entries with due times that the next checkpoint adds to the index.
    found: Vec<Change>,
}

impl Indexer {
    pub(super) fn new() -> Self {
        Self { next: Some(FIRST_KEY.into()), counted: Size::default(), found: Vec::new() }
    }

    /// Passes over further entries, until they add up to `bytes`.
    pub(super) fn scan(&mut self, rows: &dyn Rows, bytes: usize) -> Result<(), DiskError> {
        let Some(from) = self.next.take() else { return Ok(()) };
        let enough = self.counted.bytes.saturating_add(bytes);

        rows.scan(&from, END_OF_KEYS, &mut |key, row| {
            let entry = rows::decode_entry(row)?;
            self.counted = self.counted + Size::of(key, Some(&entry));

            if entry.due().is_some() {
                self.found.push(Change { key: key.into(), entry: Some(entry), indexed_at: None });
            }

            if self.counted.bytes < enough {
                return Ok(ControlFlow::Continue(()));
            }
            self.next = Some(after(key));
            Ok(ControlFlow::Break(()))
        })
    }

    /// The size of all entries, once the scan has ended.
    pub(super) fn total(&self) -> Option<Size> {
        self.next.is_none().then_some(self.counted)
    }

    pub(super) fn needs_checkpoint(&self) -> bool {
        self.next.is_none() || !self.found.is_empty()
    }
}
