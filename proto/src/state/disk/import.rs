//! The first restore into a copy, which writes its entries without reading the disk.
//!
//! An ordinary write first loads its key, because the count of entries and the index depend on what it
//! replaces. An *import* skips that, so its count can be too high, and its checkpoints have no index. At its
//! end, one scan of the copy counts the entries and writes the index.
//!
//! No entry may change during that scan. So a copy whose scan was interrupted repeats it, before it reads any
//! further record.

use std::mem::take;
use std::ops::ControlFlow;

use super::ranges::after;
use super::rows::{self, Change, DiskError, END_OF_KEYS, FIRST_KEY, Rows, Stage};
use crate::state::{ShortBytes, Size};

/// How far an import is.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Import {
    /// No checkpoint has begun, so memory has all entries, and the import needs no scan.
    InMemory,
    Writing,
    Indexing(Indexer),
    /// The checkpoint with the rest of the index has begun.
    Indexed,
}

impl Import {
    /// The import that a copy at this stage continues with.
    pub(super) fn resumed(stage: Stage) -> Option<Self> {
        match stage {
            Stage::Whole => None,
            Stage::Unindexed => Some(Self::Writing),
            Stage::Indexing => Some(Self::Indexing(Indexer::new())),
        }
    }

    /// Returns the stage that the copy has after the checkpoint, and the entries which that adds to the index.
    pub(super) fn begin_checkpoint(&mut self) -> (Stage, Vec<Change>) {
        match self {
            Self::InMemory | Self::Writing => {
                *self = Self::Writing;
                (Stage::Unindexed, Vec::new())
            }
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
