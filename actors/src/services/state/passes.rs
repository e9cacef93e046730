//! Applies the records of a changelog to a store, in several passes if the state was once too large to be
//! held.
//!
//! Suppose that the changelog puts the keys `a` to `z` and then deletes most of them, and that only half fit.
//! The first pass forgets `n` to `z` when it runs out of room, and ends with the few of `a` to `m` that
//! remain. The second pass reads the same offsets again, and applies only the keys from `n` on. A store with
//! a copy on disk needs only one pass.

use kafka_troupe_proto::state::disk::DiskError;
use kafka_troupe_proto::state::format::{Change, EXPIRES, FormatError};
use kafka_troupe_proto::state::{Entry, Mark, ShortBytes};

use super::stores::{LentStore, Store};
use crate::data::record::Record;

/// What a record counts towards a step beside its key and its value.
const RECORD_OVERHEAD: usize = 80;

/// Consecutive records of a changelog, which are applied together.
#[derive(Default)]
pub(super) struct Step {
    writes: Vec<(ShortBytes, Option<Entry>)>,
    first_mark: Option<Mark>,
    last_mark: Option<Mark>,
    /// The offset after the last record.
    end: Option<i64>,
    bytes: usize,
}

impl Step {
    #[inline]
    pub(super) fn add(&mut self, record: &Record) -> Result<(), FormatError> {
        let key = record.key().unwrap_or_default();

        match Change::parse(record.key(), record.value(), record.header(EXPIRES))? {
            Change::Mark(mark) => {
                self.first_mark.get_or_insert_with(|| mark.clone());
                self.last_mark = Some(mark);
            }
            Change::Write { entry, .. } => self.writes.push((key.into(), entry)),
        }

        self.end = Some(record.offset() + 1);
        self.bytes += key.len() + record.value().map_or(0, <[u8]>::len) + RECORD_OVERHEAD;
        Ok(())
    }

    pub(super) fn first_mark(&self) -> Option<&Mark> {
        self.first_mark.as_ref()
    }

    /// An estimate of what the records can add to a state.
    #[inline]
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}

/// One read of the changelog's offsets. The default covers all keys.
#[derive(Default)]
pub(super) struct Pass {
    /// Earlier passes have read the keys below this one.
    floor: ShortBytes,
    /// The keys from this one on are left to later passes.
    ceiling: Option<ShortBytes>,
    /// The offset at which the first pass has ended. All passes must see the same state.
    end: Option<i64>,
}

impl Pass {
    /// Whether the pass ends before the record at `offset`.
    #[inline]
    pub(super) fn ends_before(&self, offset: i64) -> bool {
        self.end.is_some_and(|end| offset >= end)
    }

    /// Applies the records, and moves the store's position past them.
    pub(super) fn apply(&self, mut step: Step, store: &mut LentStore) -> Result<(), DiskError> {
        // Neighbouring keys share the blocks that they read from the disk. The sort is stable, so the last
        // write of a key stays its last.
        if store.copy.is_some() {
            step.writes.sort_by(|(one, _), (other, _)| one.cmp(other));
        }

        for (key, entry) in step.writes {
            if !store.is_partial || self.covers(&key) {
                store.restore(key, entry)?;
            }
        }

        store.mark = step.last_mark.or(store.mark.take());
        store.position = step.end.or(store.position);
        Ok(())
    }

    fn covers(&self, key: &ShortBytes) -> bool {
        *key >= self.floor && self.ceiling.as_ref().is_none_or(|ceiling| key < ceiling)
    }

    /// Leaves the highest keys to later passes, until the store has at most `bytes`. One key of this pass
    /// stays, so that each pass makes progress. The restore must have begun at the beginning of the
    /// changelog.
    pub(super) fn shrink(&mut self, store: &mut Store, bytes: usize) {
        while store.layers.size().bytes > bytes
            && let Some(forgotten) = store.layers.forget_highest(&self.floor)
        {
            self.ceiling = Some(forgotten);
            store.is_partial = true;
        }
    }

    /// Ends the pass. Returns the next one, for which the store is rewound, unless all keys are read.
    pub(super) fn finish(self, store: &mut Store) -> Option<Self> {
        let end = self.end.or(store.position);

        let Some(floor) = self.ceiling else {
            store.position = end;
            store.is_partial = false;
            return None;
        };

        store.position = None;
        Some(Self { floor, ceiling: None, end })
    }
}
