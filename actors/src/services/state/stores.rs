//! The states of a subscription's partitions, and their memory.
//!
//! A *store* is the state of one partition, with what a restore must know about it. It is *lent* to a restore
//! or an actor, and *parked* otherwise. The store of a revoked partition stays parked for a while, or each
//! eager rebalance would read all changelogs again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use kafka_troupe_proto::TopicId;
use kafka_troupe_proto::state::disk::{DiskError, Header};
use kafka_troupe_proto::state::{Layers, Mark};
use tokio::time::{Instant, sleep};

use super::disk::{DiskCopy, Occasion, Reuse};
use crate::base::clock;
use crate::base::random;
use crate::base::sync::lock;
use crate::data::lease::BootInstant;
use crate::data::registry::OwnedPartition;

/// How long the store of a partition that has moved stays parked, while there is room.
pub(super) const KEPT_FOR: Duration = Duration::from_secs(600);
/// How long a claim waits for its predecessor to return the store, before it restores another.
const RETURN_WAIT: Duration = Duration::from_secs(1);
const RETURN_POLL: Duration = Duration::from_millis(2);

/// The state of one partition.
pub(super) struct Store {
    pub(super) layers: Layers,
    /// With this, the layers hold only some entries, and each must be [loaded](super::caching) before its
    /// use.
    pub(super) copy: Option<Box<DiskCopy>>,
    /// Which copy the next restore may open, while there is none.
    pub(super) reuse: Reuse,
    /// When the partition's last copy has failed.
    pub(super) copy_failed_at: Option<Instant>,
    /// The base has all committed records of the changelog before this offset. `None` while it has read none.
    pub(super) position: Option<i64>,
    /// The last mark before that offset.
    pub(super) mark: Option<Mark>,
    /// Signs the marks of this store. It is new whenever the state is discarded.
    pub(super) writer: u64,
    /// The earliest due time in the base, once the store is restored.
    pub(super) committed_due: Option<i64>,
    /// The seals that the base lacks, oldest first. Like their writes, they outlive an actor: if it
    /// panics after seal 3, the next actor sees that seal commit, and must advance `mark` with `position`.
    pub(super) uncommitted: VecDeque<UncommittedSeal>,
    /// What the last call has failed for lack of. The partition may be stopped until that is supplied.
    pub(super) lack: Option<Lack>,
    /// A restore in several passes has not read all keys yet, so `position` and `mark` say nothing about the
    /// base.
    pub(super) is_partial: bool,
    pub(super) changelog_id: Option<TopicId>,
    pub(super) currency: Currency,
    /// A restore has ended once.
    pub(super) was_complete: bool,
    /// Set while the layers above the base belong to a claim.
    pub(super) owner: Option<Owner>,
}

/// The base lacks no change from before this time, or its first restore began then.
#[derive(Clone, Copy)]
pub(super) struct Currency {
    noted_at: BootInstant,
    /// A copy on disk can be older than the boot of the machine, and so than any `BootInstant`.
    lag_then: Duration,
}

impl Currency {
    pub(super) fn now() -> Self {
        Self::lagging(Duration::ZERO)
    }

    pub(super) fn lagging(lag: Duration) -> Self {
        Self { noted_at: BootInstant::now(), lag_then: lag }
    }

    /// How long ago that time is.
    pub(super) fn lag(self) -> Duration {
        BootInstant::now().since(self.noted_at) + self.lag_then
    }
}

/// What becomes true of the base when a seal commits.
pub(super) struct UncommittedSeal {
    pub(super) mark: Mark,
    /// The earliest due time.
    pub(super) first_due: Option<i64>,
}

/// Why a write was refused, if an operator or a rebalance can change that.
#[derive(Clone, Copy)]
pub(super) enum Lack {
    /// The call needs this many bytes within the member's limit.
    Room(usize),
    /// The changelog must accept a key and a value of this many bytes.
    RecordSize(usize),
}

/// The claim that has restored a store, and what it has found.
pub(super) struct Owner {
    pub(super) claim: Weak<OwnedPartition>,
    /// The partition count of the input topic.
    pub(super) input_partitions: i32,
}

impl Store {
    pub(super) fn new() -> Self {
        Self {
            layers: Layers::default(),
            copy: None,
            reuse: Reuse::Newest,
            copy_failed_at: None,
            position: None,
            mark: None,
            writer: random::unique(),
            committed_due: None,
            uncommitted: VecDeque::new(),
            lack: None,
            is_partial: false,
            changelog_id: None,
            currency: Currency::now(),
            was_complete: false,
            owner: None,
        }
    }

    /// An estimate of the store's memory.
    #[inline]
    pub(super) fn bytes(&self) -> usize {
        self.layers.size().bytes + self.copy.as_ref().map_or(0, |copy| copy.cache().own_bytes())
    }

    /// The values and timers that the running call sees.
    pub(super) fn entries(&self) -> u64 {
        self.layers.size().entries + self.entries_only_on_disk()
    }

    pub(super) fn entries_only_on_disk(&self) -> u64 {
        self.copy.as_ref().map_or(0, |copy| copy.cache().entries_only_on_disk())
    }

    /// With a failure, the layers must not be read any more. They still know what to seal.
    #[inline]
    pub(super) fn disk_failure(&self) -> Option<&DiskError> {
        self.copy.as_ref()?.failure()
    }

    /// See [`DiskCopy::is_behind`].
    #[inline]
    pub(super) fn is_ahead_of_disk(&self) -> bool {
        self.copy.as_ref().is_some_and(|copy| copy.is_behind())
    }

    pub(super) fn checkpoint_if_due(&mut self, occasion: Occasion) {
        let (Some(copy), Some(position)) = (&mut self.copy, self.position) else { return };
        if !copy.wants_checkpoint(&self.layers, position, occasion) {
            return;
        }

        let header = Header {
            changelog_id: self.changelog_id.map_or_else(Vec::new, |id| id.0.to_vec()),
            position,
            mark: self.mark.clone(),
            current_at: clock::now().checked_sub(self.currency.lag()).map_or(0, clock::millis),
            was_complete: self.was_complete,
            ..Header::default()
        };
        copy.begin_checkpoint(&mut self.layers, header);
    }

    /// Whether a claim needs the store for its next actor.
    fn is_needed(&self) -> bool {
        let claim = self.owner.as_ref().and_then(|owner| owner.claim.upgrade());
        claim.is_some_and(|claim| !claim.gate.is_closed())
    }
}

/// All stores of one subscription of one member.
pub(super) struct Stores {
    pub(super) max_bytes: usize,
    /// The bytes of the parked stores, and of the lent ones whose restores have ended.
    used: AtomicUsize,
    shelf: Mutex<Shelf>,
}

#[derive(Default)]
struct Shelf {
    parked: BTreeMap<i32, Parked>,
    lent: BTreeSet<i32>,
    /// The member has ended, so no store is parked any more.
    is_closed: bool,
}

struct Parked {
    store: Store,
    since: Instant,
}

impl Stores {
    pub(super) fn new(max_bytes: usize) -> Arc<Self> {
        Arc::new(Self { max_bytes, used: AtomicUsize::new(0), shelf: Mutex::default() })
    }

    /// Lends the partition's parked store, or else an empty one.
    pub(super) async fn borrow(self: &Arc<Self>, partition: i32) -> LentStore {
        let deadline = Instant::now() + RETURN_WAIT;
        while lock(&self.shelf).lent.contains(&partition) && Instant::now() < deadline {
            sleep(RETURN_POLL).await;
        }

        let mut shelf = lock(&self.shelf);
        shelf.lent.insert(partition);
        let store = shelf.parked.remove(&partition).map_or_else(Store::new, |parked| parked.store);

        let charged = store.bytes();
        LentStore { store, partition, charged, stores: Arc::clone(self) }
    }

    pub(super) fn is_any_lent(&self) -> bool {
        !lock(&self.shelf).lent.is_empty()
    }

    pub(super) fn lent_partitions(&self) -> BTreeSet<i32> {
        lock(&self.shelf).lent.clone()
    }

    /// The bytes that count towards the limit, without the stores of partitions that have moved.
    pub(super) fn needed_bytes(&self) -> usize {
        let shelf = lock(&self.shelf);
        let spare = shelf.parked.values().filter(|parked| !parked.store.is_needed());
        let spare_bytes: usize = spare.map(|parked| parked.store.bytes()).sum();

        self.used.load(Relaxed).saturating_sub(spare_bytes)
    }

    /// Like [`has_room`](Self::has_room), but drops nothing.
    pub(super) fn could_fit(&self, bytes: usize) -> bool {
        self.needed_bytes().saturating_add(bytes) <= self.max_bytes
    }

    /// What all restores together may hold beside the stores that count. It is never less than the limit, so
    /// a state that fits can be read.
    pub(super) fn room_for_restores(&self) -> usize {
        let free = self.max_bytes.saturating_sub(self.used.load(Relaxed));
        self.max_bytes.saturating_add(free)
    }

    /// Whether `bytes` more fit. To make room, this drops the stores of partitions that have moved, the
    /// oldest first.
    #[inline]
    pub(super) fn has_room(&self, bytes: usize) -> bool {
        self.fits(bytes) || self.make_room(bytes)
    }

    #[inline]
    fn fits(&self, bytes: usize) -> bool {
        self.used.load(Relaxed).saturating_add(bytes) <= self.max_bytes
    }

    #[cold]
    fn make_room(&self, bytes: usize) -> bool {
        while !self.fits(bytes) {
            let mut shelf = lock(&self.shelf);
            let spare = shelf.parked.iter().filter(|(_, parked)| !parked.store.is_needed());
            let Some((&oldest, _)) = spare.min_by_key(|(_, parked)| parked.since) else { return false };

            // Freeing a large state takes long, so it happens outside the lock.
            let evicted = shelf.parked.remove(&oldest);
            drop(shelf);
            self.free(evicted);
        }
        true
    }

    fn free(&self, parked: Option<Parked>) {
        if let Some(parked) = parked {
            self.used.fetch_sub(parked.store.bytes(), Relaxed);
        }
    }

    /// Drops the parked stores, and those that return later. That unlocks their copies, although the
    /// application may still hold the handle of the ended member.
    pub(super) fn close(&self) {
        let mut shelf = lock(&self.shelf);
        shelf.is_closed = true;
        shelf.parked.clear();
    }

    /// Drops the stores of partitions that have moved at least so long ago.
    pub(super) fn drop_moved(&self, age: Duration) {
        loop {
            let mut shelf = lock(&self.shelf);
            let is_expired = |parked: &Parked| parked.since.elapsed() >= age && !parked.store.is_needed();
            let Some((&partition, _)) = shelf.parked.iter().find(|(_, parked)| is_expired(parked)) else {
                return;
            };

            let expired = shelf.parked.remove(&partition);
            drop(shelf);
            self.free(expired);
        }
    }
}

/// A store that a restore or an actor uses. Dropping it parks the store.
pub(super) struct LentStore {
    store: Store,
    partition: i32,
    /// What the store counts towards the limit.
    charged: usize,
    stores: Arc<Stores>,
}

impl LentStore {
    /// Makes the store count with its present size.
    #[inline]
    pub(super) fn charge(&mut self) {
        let bytes = self.store.bytes();

        if bytes != self.charged {
            // The sum wraps around if the store has shrunk.
            self.stores.used.fetch_add(bytes.wrapping_sub(self.charged), Relaxed);
            self.charged = bytes;
        }
    }

    /// The memory that a store with a copy may take: what the others leave, and at least an equal share. If
    /// the limit is exceeded, this first drops the stores of partitions that have moved.
    pub(super) fn allowance(&self) -> usize {
        let stores = &self.stores;
        stores.has_room(0);

        let share = stores.max_bytes / lock(&stores.shelf).lent.len().max(1);
        let of_others = stores.used.load(Relaxed).saturating_sub(self.charged);
        share.max(stores.max_bytes.saturating_sub(of_others))
    }

    /// By how much a restore has grown the store beyond what counts towards the limit. A store with a copy
    /// keeps within its allowance by itself.
    pub(super) fn uncharged(&self) -> usize {
        if self.store.copy.is_some() {
            return 0;
        }
        self.store.bytes().saturating_sub(self.charged)
    }

    /// Like [`charge`](Self::charge), but returns `false` instead if the store has grown by more than fits.
    pub(super) fn charge_if_room(&mut self) -> bool {
        let growth = self.uncharged();
        let has_room = growth == 0 || self.stores.has_room(growth);

        if has_room {
            self.charge();
        }
        has_room
    }

    /// Keeps what a restore has read only if a later one can continue with it, and if it fits the limit.
    pub(super) fn charge_or_discard(&mut self) {
        if self.store.is_partial || !self.charge_if_room() {
            self.discard();
        }
    }

    /// Empties the store, so that the next restore reads the whole changelog.
    pub(super) fn discard(&mut self) {
        self.reset(Reuse::Nothing);
    }

    /// Empties the store and closes its copy.
    pub(super) fn reset(&mut self, reuse: Reuse) {
        self.store = Store { reuse, copy_failed_at: self.store.copy_failed_at, ..Store::new() };
        self.charge();
    }
}

impl Deref for LentStore {
    type Target = Store;

    #[inline]
    fn deref(&self) -> &Store {
        &self.store
    }
}

impl DerefMut for LentStore {
    #[inline]
    fn deref_mut(&mut self) -> &mut Store {
        &mut self.store
    }
}

impl Drop for LentStore {
    fn drop(&mut self) {
        if !self.store.is_needed() {
            self.store.checkpoint_if_due(Occasion::Milestone);
        }
        self.charge_or_discard();

        let store = std::mem::replace(&mut self.store, Store::new());
        let mut shelf = lock(&self.stores.shelf);
        shelf.lent.remove(&self.partition);
        if shelf.is_closed {
            return;
        }

        let replaced = shelf.parked.insert(self.partition, Parked { store, since: Instant::now() });
        drop(shelf);
        self.stores.free(replaced);
    }
}
