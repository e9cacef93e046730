//! What a lent store does with its copy on disk. Without one, nothing here has any effect.

use std::ops::Bound;
use std::task::{Context as Task, Poll};
use std::time::Duration;

use kafka_troupe_proto::TopicId;
use kafka_troupe_proto::state::disk::{Cache, DiskError, Header, Lookup, Source};
use kafka_troupe_proto::state::{Entry, Layers, ShortBytes, View};

use super::disk::{DiskCopy, Occasion, Opened};
use super::stores::{Currency, LentStore, Store};
use crate::base::clock;

/// The more keys a step of a restore has, the more of them share a block of the disk.
const BYTES_PER_STEP: usize = 4 << 20;

impl LentStore {
    /// Gives an empty store a copy, and with it the position and the mark in the copy's header.
    pub(super) fn adopt(&mut self, opened: Opened, cluster_id: String) -> Result<(), DiskError> {
        let header = opened.header.clone();
        let allowance = self.allowance();
        self.copy = Some(Box::new(DiskCopy::new(opened, cluster_id, &mut self.layers, allowance)?));
        self.charge();

        let Some(Header { changelog_id, position, mark, current_at, was_complete, .. }) = header else {
            return Ok(());
        };
        let lag = clock::millis(clock::now()).saturating_sub(current_at).max(0);

        self.changelog_id = changelog_id.try_into().ok().map(TopicId);
        self.position = Some(position);
        self.mark = mark;
        self.currency = Currency::lagging(Duration::from_millis(lag.unsigned_abs()));
        self.was_complete = was_complete;
        Ok(())
    }

    /// Makes the layers right about `key`.
    #[inline]
    pub(super) fn load(&mut self, key: &ShortBytes) -> Result<(), DiskError> {
        self.load_with(|cache, layers, source| cache.load(layers, source, key))
    }

    /// Makes the layers right about the first key between these bounds that begins with `prefix`.
    pub(super) fn load_first(
        &mut self,
        bounds: (Bound<&ShortBytes>, Bound<&ShortBytes>),
        prefix: &[u8],
        view: View,
    ) -> Result<(), DiskError> {
        self.load_with(|cache, layers, source| cache.load_first(layers, source, bounds, prefix, view))
    }

    /// Must directly precede each write to the layers.
    #[inline]
    pub(super) fn prepare_write(&mut self, key: &ShortBytes, entry: Option<&Entry>) -> Result<(), DiskError> {
        self.load_with(|cache, layers, source| cache.prepare_write(layers, source, key, entry))
    }

    /// Applies a record of the changelog, also without a copy.
    #[inline]
    pub(super) fn restore(&mut self, key: ShortBytes, entry: Option<Entry>) -> Result<(), DiskError> {
        if self.copy.is_none() {
            self.layers.restore(&key, entry);
            return Ok(());
        }
        self.load_with(|cache, layers, source| cache.restore(layers, source, key, entry))
    }

    #[inline]
    fn load_with(
        &mut self,
        load: impl FnOnce(&mut Cache, &mut Layers, Source<'_>) -> Result<Lookup, DiskError>,
    ) -> Result<(), DiskError> {
        // The eviction comes first, or it could take what has just been loaded.
        if self.copy.as_ref().is_some_and(|copy| copy.has_grown(&self.layers)) {
            self.make_room();
        }

        let Store { layers, copy: Some(copy), .. } = &mut **self else { return Ok(()) };
        copy.load(|cache, source| load(cache, layers, source))
    }

    #[cold]
    fn make_room(&mut self) {
        let allowance = self.allowance();
        let Store { layers, copy: Some(copy), .. } = &mut **self else { return };

        copy.update(allowance);
        copy.make_room(layers);
        self.charge();
    }

    /// Begins a checkpoint if one is due, and frees the memory that the written ones have released.
    pub(super) fn tend_copy(&mut self, occasion: Occasion) {
        if self.copy.is_none() {
            return;
        }

        let allowance = self.allowance();
        if let Some(copy) = &mut self.copy {
            copy.update(allowance);
        }
        self.checkpoint_if_due(occasion);

        if self.copy.as_ref().is_some_and(|copy| copy.has_excess(&self.layers)) {
            self.make_room();
        }
        self.charge();
    }

    /// How much of a changelog, or of the copy, a restore handles at once.
    pub(super) fn bytes_per_step_on_disk(&self) -> usize {
        BYTES_PER_STEP.min(self.allowance() / 3)
    }

    /// Takes one step towards the end of the copy's import. No checkpoint may be in flight.
    pub(super) fn end_import(&mut self) -> Result<(), DiskError> {
        let bytes = self.bytes_per_step_on_disk();
        let Store { layers, copy: Some(copy), .. } = &mut **self else { return Ok(()) };

        if copy.end_import(layers, bytes)? {
            self.tend_copy(Occasion::Demand);
        }
        Ok(())
    }

    /// Ready when `must_wait` is false of the copy, which only the end of a checkpoint wakes `task` for.
    pub(super) fn poll_copy(
        &mut self,
        task: &mut Task<'_>,
        must_wait: impl Fn(&DiskCopy) -> bool,
    ) -> Poll<Result<(), DiskError>> {
        if let Some(copy) = &self.copy {
            copy.wake_after_write(task.waker());
        }
        self.tend_copy(Occasion::Routine);

        match (self.disk_failure(), &self.copy) {
            (Some(failure), _) => Poll::Ready(Err(failure.clone())),
            (None, Some(copy)) if must_wait(copy) => Poll::Pending,
            (None, _) => Poll::Ready(Ok(())),
        }
    }
}
