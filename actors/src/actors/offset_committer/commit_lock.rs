//! The commit lock, and the state that survives a restart of the committer.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use tokio::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use tokio::time::Instant;

use super::memory_store::MemoryStore;
use super::status::Totals;
use crate::base::sync::lock;
use crate::clients::brokers::Cluster;

/// The state that successive instances of a member's committer share.
#[derive(Debug, Default)]
pub struct Inherited {
    /// Shared because writes in progress outlive a panic.
    pub(super) commit_lock: CommitLock,
    /// What the member knows about its brokers.
    pub(super) cluster: Arc<Cluster>,
    /// The offsets of a member without a group.
    pub(super) memory: Option<Arc<MemoryStore>>,
    pub(super) totals: Arc<Totals>,
    has_requested_commit: AtomicBool,
}

impl Inherited {
    pub(crate) fn new(cluster: &Arc<Cluster>, memory: Option<Arc<MemoryStore>>) -> Self {
        Self { cluster: Arc::clone(cluster), memory, ..Self::default() }
    }

    /// Whether the application has ever asked for a commit.
    pub(crate) fn has_requested_commit(&self) -> bool {
        self.has_requested_commit.load(Relaxed)
    }

    pub(super) fn note_requested_commit(&self) {
        self.has_requested_commit.store(true, Relaxed);
    }
}

/// Serializes commits. Resets share the lock: each concerns a different partition, and serializing them would
/// delay a group's first start by seconds.
#[derive(Debug, Default)]
pub(super) struct CommitLock {
    lock: RwLock<()>,
    /// For each revocation in progress, its *drain deadline*: the time at which it stops waiting for queued
    /// commits.
    drain_deadlines: Mutex<Vec<Instant>>,
}

impl CommitLock {
    /// Acquires the lock exclusively. Returns `None` after a drain deadline, because each queued write would
    /// delay the release further.
    pub(super) async fn exclusive(&self) -> Option<RwLockWriteGuard<'_, ()>> {
        let guard = self.lock.write().await;
        if self.is_past_drain_deadline() { None } else { Some(guard) }
    }

    /// Acquires the lock in shared mode. Returns `None` after a drain deadline.
    pub(super) async fn shared(&self) -> Option<RwLockReadGuard<'_, ()>> {
        let guard = self.lock.read().await;
        if self.is_past_drain_deadline() { None } else { Some(guard) }
    }

    /// Acquires the lock for a final commit, regardless of deadlines.
    pub(super) async fn for_final_commit(&self) -> RwLockWriteGuard<'_, ()> {
        self.lock.write().await
    }

    /// Registers a drain deadline until the guard is dropped.
    pub(super) fn add_drain_deadline(&self, until: Instant) -> DrainDeadlineGuard<'_> {
        lock(&self.drain_deadlines).push(until);
        DrainDeadlineGuard { commit_lock: self, until }
    }

    fn is_past_drain_deadline(&self) -> bool {
        let deadlines = lock(&self.drain_deadlines);
        deadlines.iter().min().is_some_and(|until| *until <= Instant::now())
    }
}

/// Removes a drain deadline from the commit lock when it is dropped.
pub(super) struct DrainDeadlineGuard<'a> {
    commit_lock: &'a CommitLock,
    until: Instant,
}

impl Drop for DrainDeadlineGuard<'_> {
    fn drop(&mut self) {
        let mut deadlines = lock(&self.commit_lock.drain_deadlines);
        if let Some(index) = deadlines.iter().position(|deadline| *deadline == self.until) {
            deadlines.swap_remove(index);
        }
    }
}
