//! What a session does with a copy on disk: it loads entries before their use, limits what one call changes,
//! and tells the driver when to wait or to end.

use std::cell::Ref;
use std::task::{Context as Task, Poll};

use kafka_troupe_proto::state::disk::DiskError;
use kafka_troupe_proto::state::{Entry, Layers, ShortBytes};

use super::Session;
use crate::services::state::StateError;
use crate::services::state::disk::DiskCopy;
use crate::services::state::stores::{Lack, LentStore};

/// With a disk, one call may change so much, however small the caches are.
const LEAST_CALL_LIMIT: usize = 8 << 20;

impl Session {
    /// Whether the actor must end, so that its state can be restored. No call counts from then on.
    #[inline]
    pub(crate) fn has_disk_failed(&self) -> bool {
        self.0.has_disk && self.0.store.borrow().as_ref().is_some_and(|store| store.disk_failure().is_some())
    }

    /// Whether no call should begin, because what memory cannot evict exceeds its allowance.
    #[inline]
    pub(crate) fn is_ahead_of_disk(&self) -> bool {
        self.0.has_disk && self.0.store.borrow().as_ref().is_some_and(|store| store.is_ahead_of_disk())
    }

    /// Ready when calls may begin again, or the disk has failed. Only a checkpoint wakes `task`; a commit
    /// does not.
    pub(crate) fn poll_disk(&self, task: &mut Task<'_>) -> Poll<()> {
        self.review();

        match &mut *self.0.store.borrow_mut() {
            Some(store) => store.poll_copy(task, DiskCopy::is_behind).map(drop),
            None => Poll::Ready(()),
        }
    }

    /// The layers, after `load` has brought what the caller needs from the disk, if there is one.
    #[inline]
    pub(super) fn loaded(
        &self,
        load: impl FnOnce(&mut LentStore) -> Result<(), DiskError>,
    ) -> Result<Ref<'_, Layers>, StateError> {
        if self.0.has_disk
            && let Some(store) = &mut *self.0.store.borrow_mut()
        {
            load(store).map_err(|error| self.disk_error(&error))?;
        }
        self.layers()
    }

    /// Loads what a write needs, and counts the memory that it keeps until a checkpoint.
    pub(super) fn prepare_write(
        &self,
        store: &mut LentStore,
        key: &ShortBytes,
        entry: Option<&Entry>,
    ) -> Result<(), StateError> {
        let limit = self.call_limit();
        let call_bytes = self.0.call_bytes.get();

        if call_bytes > limit {
            self.0.lack.set(Some(Lack::Room(call_bytes)));
            return Err(StateError::CallTooLarge { limit });
        }

        let dirty_bytes =
            |store: &LentStore| store.copy.as_ref().map_or(0, |copy| copy.cache().dirty_bytes());
        let before = dirty_bytes(store);
        store.prepare_write(key, entry).map_err(|error| self.disk_error(&error))?;

        self.0.call_bytes.set(call_bytes + dirty_bytes(store) - before);
        Ok(())
    }

    pub(super) fn call_limit(&self) -> usize {
        self.changelog().max_bytes.max(LEAST_CALL_LIMIT)
    }

    #[cold]
    fn disk_error(&self, error: &DiskError) -> StateError {
        StateError::Disk { folder: self.changelog().folder().unwrap_or_default(), why: error.to_string() }
    }
}
