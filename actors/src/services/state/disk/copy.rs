//! One partition's open copy, and the cache of it in memory.
//!
//! The *allowance* is the memory that the partition may take. Suppose that it is 16 MB. A checkpoint begins
//! when 8 MB are dirty. Evictions keep the whole between 14 and 16 MB. If more than 16 MB cannot be evicted,
//! delivery waits.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::*};
use std::sync::{Arc, OnceLock};
use std::task::Waker;
use std::time::Duration;

use futures_util::task::AtomicWaker;
use kafka_troupe_proto::state::Layers;
use kafka_troupe_proto::state::disk::{Cache, Checkpoint, DiskError, Header, Lookup, Source};
use tokio::time::Instant;

use super::copies::Opened;
use super::jobs::Jobs;
use super::port::Tree;
use crate::data::registry::DiskReport;

/// The longest time between two checkpoints of a state that changes. It limits the tail after a crash.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(30);
/// How often the copy of an idle partition gets a new date, so that it does not look outdated or unused.
const IDLE_INTERVAL: Duration = Duration::from_secs(300);
/// The allowance has so many steps. Each growth by one of them is followed by an eviction.
const EVICTION_STEPS: usize = 16;
const MAX_PAGE_BYTES: usize = 32 << 10;
/// By how much uncommitted writes may exceed the allowance. Under a tiny limit, each call would otherwise
/// wait for a commit.
const UNCOMMITTED_SLACK: usize = 1 << 20;

/// What the partition's thread shares with that of the disk.
struct Shared {
    tree: Box<dyn Tree>,
    /// The checkpoints that are written, and that the cache has not heard of.
    written: AtomicUsize,
    bytes: AtomicU64,
    /// After the first failure, the copy is neither read nor written.
    failure: OnceLock<DiskError>,
    /// Wakes the task that waits for a checkpoint.
    waker: AtomicWaker,
}

impl Shared {
    fn unless_failed<T>(&self, work: impl FnOnce(&dyn Tree) -> Result<T, DiskError>) -> Result<T, DiskError> {
        match self.failure.get() {
            Some(failure) => Err(failure.clone()),
            None => work(&*self.tree).inspect_err(|error| _ = self.failure.set(error.clone())),
        }
    }

    /// Writes a checkpoint. Its compaction goes to the end of the queue, after the checkpoints of others.
    fn write(self: Arc<Self>, checkpoint: Checkpoint, jobs: &Jobs) {
        let header = checkpoint.header().clone();
        let is_written = self.unless_failed(|tree| tree.write(&checkpoint)).is_ok();
        drop(checkpoint);

        self.written.fetch_add(usize::from(is_written), Release);
        self.report();

        jobs.add(move || {
            // The partition finds the failure itself.
            let _ = self.unless_failed(|tree| tree.compact(&header));
            self.report();
        });
    }

    fn report(&self) {
        if let Ok(bytes) = self.unless_failed(|tree| Ok(tree.bytes())) {
            self.bytes.store(bytes, Relaxed);
        }
        self.waker.wake();
    }
}

/// Why a checkpoint is considered.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Occasion {
    Routine,
    /// A restore or the claim has ended, so any change is worth a checkpoint.
    Milestone,
    /// An import needs it. Or the last copy has failed, and only a write shows whether the disk works again.
    Demand,
}

/// What was true when the last checkpoint began.
struct LastCheckpoint {
    at: Instant,
    position: Option<i64>,
    /// The dirty bytes that it has left, because they were not committed.
    uncommitted_bytes: usize,
}

pub(crate) struct DiskCopy {
    cache: Cache,
    shared: Arc<Shared>,
    jobs: Jobs,
    cluster_id: String,
    last_checkpoint: LastCheckpoint,
    allowance: usize,
    /// The memory at which the next load first evicts.
    evict_at: usize,
    hits: u64,
    misses: u64,
}

fn page_bytes(allowance: usize) -> usize {
    MAX_PAGE_BYTES.min(allowance / (2 * EVICTION_STEPS))
}

/// Reads.
impl DiskCopy {
    /// Puts the copy behind empty layers. Its checkpoints will name this cluster.
    pub(crate) fn new(
        opened: Opened,
        cluster_id: String,
        layers: &mut Layers,
        allowance: usize,
    ) -> Result<Self, DiskError> {
        let Opened { tree, header, jobs } = opened;

        let source = Source { rows: &*tree, page_bytes: page_bytes(allowance) };
        let cache = header.as_ref().map(|header| Cache::open(layers, source, header)).transpose()?;
        let position = header.map(|header| header.position);

        let shared = Shared {
            bytes: tree.bytes().into(),
            tree,
            written: AtomicUsize::new(0),
            failure: OnceLock::new(),
            waker: AtomicWaker::new(),
        };
        Ok(Self {
            cache: cache.unwrap_or_else(Cache::importing),
            shared: Arc::new(shared),
            jobs,
            cluster_id,
            last_checkpoint: LastCheckpoint { at: Instant::now(), position, uncommitted_bytes: 0 },
            allowance,
            evict_at: 0,
            hits: 0,
            misses: 0,
        })
    }

    #[inline]
    pub(crate) fn cache(&self) -> &Cache {
        &self.cache
    }

    #[inline]
    pub(crate) fn failure(&self) -> Option<&DiskError> {
        self.shared.failure.get()
    }

    pub(crate) fn report(&self) -> DiskReport {
        DiskReport {
            bytes: self.shared.bytes.load(Relaxed),
            hits: self.hits,
            misses: self.misses,
            is_behind: self.is_behind(),
        }
    }

    /// Runs one of the cache's loads.
    #[inline]
    pub(crate) fn load(
        &mut self,
        load: impl FnOnce(&mut Cache, Source<'_>) -> Result<Lookup, DiskError>,
    ) -> Result<(), DiskError> {
        let page_bytes = page_bytes(self.allowance);

        match self.shared.unless_failed(|rows| load(&mut self.cache, Source { rows, page_bytes }))? {
            Lookup::Hit => self.hits += 1,
            Lookup::Miss => self.misses += 1,
            Lookup::Needless => {}
        }
        Ok(())
    }
}

/// The import.
impl DiskCopy {
    /// See [`Cache::end_import`].
    pub(crate) fn end_import(&mut self, layers: &mut Layers, bytes: usize) -> Result<bool, DiskError> {
        let page_bytes = page_bytes(self.allowance);
        self.shared.unless_failed(|rows| self.cache.end_import(layers, Source { rows, page_bytes }, bytes))
    }
}

/// Memory.
impl DiskCopy {
    #[inline]
    fn memory(&self, layers: &Layers) -> usize {
        layers.size().bytes + self.cache.own_bytes()
    }

    /// Whether the memory has grown by a step since the last eviction.
    #[inline]
    pub(crate) fn has_grown(&self, layers: &Layers) -> bool {
        self.memory(layers) > self.evict_at
    }

    /// Takes note of the written checkpoints, and of a new allowance.
    pub(crate) fn update(&mut self, allowance: usize) {
        self.allowance = allowance;

        for _ in 0..self.shared.written.swap(0, Acquire) {
            self.cache.finish_checkpoint();
        }
    }

    /// Whether an eviction is needed although the memory has not grown, and would free something.
    pub(crate) fn has_excess(&self, layers: &Layers) -> bool {
        let pinned = self.cache.pinned_bytes();
        self.memory(layers) > self.allowance.max(pinned + self.step_above(pinned))
    }

    /// Evicts if a further step of growth would exceed the allowance.
    pub(crate) fn make_room(&mut self, layers: &mut Layers) {
        let step = self.allowance / EVICTION_STEPS;
        let excess = (self.memory(layers) + step).saturating_sub(self.allowance);

        if excess > 0 {
            self.cache.evict(layers, excess + step, page_bytes(self.allowance));
        }

        let memory = self.memory(layers);
        self.evict_at = memory + self.step_above(memory);
    }

    /// The growth that is worth another eviction. That may pass over all entries, so the step grows with them
    /// if they exceed the allowance.
    fn step_above(&self, memory: usize) -> usize {
        memory.max(self.allowance) / EVICTION_STEPS
    }

    /// Whether no further call should begin, until a checkpoint is written or a transaction has committed.
    #[inline]
    pub(crate) fn is_behind(&self) -> bool {
        let slack = if self.is_writing() { 0 } else { UNCOMMITTED_SLACK };
        self.cache.pinned_bytes() > self.allowance + slack
    }
}

/// Checkpoints.
impl DiskCopy {
    #[inline]
    pub(crate) fn is_writing(&self) -> bool {
        self.cache.checkpoints_in_flight() > 0
    }

    /// Wakes `waker` when a checkpoint is written or has failed. Call [`update`](Self::update) afterwards.
    pub(crate) fn wake_after_write(&self, waker: &Waker) {
        self.shared.waker.register(waker);
    }

    /// Whether a checkpoint is due, if the base has this position.
    pub(crate) fn wants_checkpoint(&self, layers: &Layers, position: i64, occasion: Occasion) -> bool {
        let last = &self.last_checkpoint;
        let dirty_bytes = self.cache.dirty_bytes();
        let has_moved = last.position != Some(position);
        let age = last.at.elapsed();

        match occasion {
            _ if self.failure().is_some() => false,
            Occasion::Demand => true,
            Occasion::Milestone => has_moved || age >= IDLE_INTERVAL,
            Occasion::Routine if self.is_writing() => false,
            Occasion::Routine => {
                // Without a commit, a checkpoint passes over the uncommitted keys again, and cleans only
                // those whose writes were undone.
                let stuck_bytes = if has_moved || layers.is_base() { 0 } else { last.uncommitted_bytes };
                let interval = if has_moved || dirty_bytes > 0 { CHECKPOINT_INTERVAL } else { IDLE_INTERVAL };

                dirty_bytes > 2 * stuck_bytes + self.allowance / 2 || age >= interval
            }
        }
    }

    /// Hands the committed entries to the disk's thread. `header` must describe the base of the layers.
    pub(crate) fn begin_checkpoint(&mut self, layers: &mut Layers, header: Header) {
        let position = Some(header.position);
        let header = Header { cluster_id: self.cluster_id.clone(), ..header };
        let checkpoint = self.cache.begin_checkpoint(layers, header);
        self.last_checkpoint =
            LastCheckpoint { at: Instant::now(), position, uncommitted_bytes: self.cache.dirty_bytes() };

        let shared = Arc::clone(&self.shared);
        let jobs = self.jobs.clone();
        self.jobs.add(move || shared.write(checkpoint, &jobs));
    }
}
