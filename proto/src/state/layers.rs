//! The entries of one partition, as one state machine.
//!
//! ```text
//! attempt ── succeeds ──▶ open ── sealed ──▶ seals ── committed ──▶ (forgotten)
//! ```
//!
//! A write changes the entries at once, so no read has to pass over an earlier deletion. Each *layer* keeps
//! what its writes have replaced. Suppose that `a=1` is committed, a seal has deleted `a`, and the running
//! call has put `a=3`. The call reads 3. Any other message of the actor reads what the attempt has replaced,
//! which is nothing. If the call fails and the transaction aborts, both layers are undone, and both read 1
//! again.
//!
//! The *base* is what remains when all layers are undone. It has only committed writes, so it stays valid
//! whatever becomes of its actor or its claim.

use std::collections::btree_map::Entry as Slot;
use std::collections::{BTreeMap, VecDeque};
use std::mem::take;
use std::ops::{Bound, Range};

use super::entries::{Entries, NoRoom};
use super::{Entry, ShortBytes, Size};

/// Whose read it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum View {
    /// The running call sees its own writes.
    OfCall,
    /// Anybody else sees only the writes of calls that have succeeded.
    Successful,
}

/// What the writes of one layer have done to one key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Change {
    /// The entry before the first of them.
    before: Option<Entry>,
    after: After,
}

/// What the last write to a key has left.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum After {
    Nothing,
    /// A copy, which needs no allocation, and spares the seal a search of all entries.
    Short(Entry),
    /// An entry whose value has this length.
    Long(usize),
}

impl After {
    #[inline]
    fn of(entry: Option<&Entry>) -> Self {
        match entry {
            None => Self::Nothing,
            Some(entry) if entry.value.is_inline() => Self::Short(entry.clone()),
            Some(entry) => Self::Long(entry.value.len()),
        }
    }
}

impl Change {
    /// The bytes of the key and the value in the changelog. `None` if the layer has both created and deleted
    /// the entry, which needs no record.
    #[inline]
    fn record_bytes(&self, key: &[u8]) -> Option<usize> {
        match &self.after {
            After::Nothing => self.before.is_some().then_some(key.len()),
            After::Short(entry) => Some(key.len() + entry.value.len()),
            After::Long(value_bytes) => Some(key.len() + value_bytes),
        }
    }
}

type Layer = BTreeMap<ShortBytes, Change>;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Seal {
    number: u64,
    changes: Layer,
}

/// The state of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Layers {
    /// The entries that the running call sees.
    entries: Entries,
    /// The changes of the running call.
    attempt: Layer,
    /// The changes of the calls that have succeeded since the last seal.
    open: Layer,
    /// The keys and values of the records that `open` needs.
    open_bytes: usize,
    /// The uncommitted seals, oldest first.
    seals: VecDeque<Seal>,
    /// The size without the running call.
    successful_size: Size,
}

/// Reads.
impl Layers {
    /// The entry with this key.
    #[inline]
    pub fn get(&self, key: &ShortBytes, view: View) -> Option<&Entry> {
        if view == View::Successful
            && let Some(change) = self.attempt.get(key)
        {
            return change.before.as_ref();
        }
        self.entries.get(key)
    }

    /// The first entry whose key is not below `from`.
    pub fn first<'a>(&'a self, from: Bound<&ShortBytes>, view: View) -> Option<(&'a ShortBytes, &'a Entry)> {
        let mut current = self.entries.starting_at(from);
        if view == View::OfCall {
            return current.next();
        }

        let unchanged = current.find(|(key, _)| !self.attempt.contains_key(*key));
        let mut changed = self.attempt.range::<ShortBytes, _>((from, Bound::Unbounded));
        let replaced = changed.find_map(|(key, change)| Some((key, change.before.as_ref()?)));

        unchanged.into_iter().chain(replaced).min_by_key(|(key, _)| *key)
    }

    /// The earliest due time that the running call sees, and the key of its entry.
    #[inline]
    pub fn first_due(&self) -> Option<(i64, &ShortBytes)> {
        self.entries.first_due()
    }

    /// Like [`first_due`](Self::first_due), without the writes of the running call.
    pub fn first_successful_due(&self) -> Option<(i64, &ShortBytes)> {
        let unchanged = self.entries.by_due_time().find(|(_, key)| !self.attempt.contains_key(*key));
        let replaced =
            self.attempt.iter().filter_map(|(key, change)| Some((change.before.as_ref()?.due()?, key)));

        replaced.chain(unchanged).min()
    }

    /// The entries that the running call sees.
    #[inline]
    pub fn size(&self) -> Size {
        self.entries.size()
    }

    /// The size without the writes of the running call, as the next seal leaves it.
    pub fn successful_size(&self) -> Size {
        self.successful_size
    }

    /// The bytes of the keys and values in the next seal.
    #[inline]
    pub fn open_bytes(&self) -> usize {
        self.open_bytes
    }
}

/// Calls.
impl Layers {
    /// Sets or deletes an entry for the running call. Returns `false` instead if the state would grow by a
    /// number of bytes for which `has_room` is false.
    #[inline]
    #[must_use]
    pub fn write(
        &mut self,
        key: ShortBytes,
        entry: Option<Entry>,
        has_room: impl FnOnce(usize) -> bool,
    ) -> bool {
        let after = After::of(entry.as_ref());
        let before = match self.entries.replace_if(&key, entry, has_room) {
            Ok(before) => before,
            Err(NoRoom) => return false,
        };

        if before.is_some() || !matches!(after, After::Nothing) {
            self.attempt.entry(key).or_insert(Change { before, after: After::Nothing }).after = after;
        }
        true
    }

    /// The running call has succeeded.
    #[inline]
    pub fn succeed(&mut self) {
        // Emptying the map in this way keeps its first node for the next call.
        while let Some((key, change)) = self.attempt.pop_first() {
            self.add_to_open(key, change);
        }

        self.successful_size = self.entries.size();
    }

    #[inline]
    fn add_to_open(&mut self, key: ShortBytes, change: Change) {
        match self.open.entry(key) {
            Slot::Vacant(slot) => {
                if let Some(bytes) = change.record_bytes(slot.key()) {
                    self.open_bytes += bytes;
                    slot.insert(change);
                }
            }
            Slot::Occupied(mut slot) => {
                self.open_bytes -= slot.get().record_bytes(slot.key()).unwrap_or(0);
                slot.get_mut().after = change.after;

                match slot.get().record_bytes(slot.key()) {
                    Some(bytes) => self.open_bytes += bytes,
                    None => _ = slot.remove(),
                }
            }
        }
    }

    /// The running call has failed, and leaves no write.
    pub fn fail(&mut self) {
        let attempt = take(&mut self.attempt);
        self.undo(attempt);
    }
}

/// Transactions and restores.
impl Layers {
    /// Makes the writes since the last seal a seal with this number, and returns them in the order of their
    /// keys.
    pub fn seal(&mut self, number: u64) -> impl Iterator<Item = (&ShortBytes, Option<&Entry>)> {
        self.seals.push_back(Seal { number, changes: take(&mut self.open) });
        self.open_bytes = 0;

        let this = &*self;
        let changes = this.seals.back().into_iter().flat_map(|seal| &seal.changes);
        changes.map(|(key, change)| match &change.after {
            After::Nothing => (key, None),
            After::Short(entry) => (key, Some(entry)),
            After::Long(_) => (key, this.get(key, View::Successful)),
        })
    }

    /// The seals up to this number are committed.
    pub fn commit(&mut self, number: u64) {
        let committed = self.seals.partition_point(|seal| seal.number <= number);
        self.seals.drain(..committed);
    }

    /// Keeps only the base, because the claim has ended. The changelog shows which of the seals have
    /// committed.
    pub fn keep_base(&mut self) {
        self.fail();

        let open = take(&mut self.open);
        self.open_bytes = 0;
        self.undo(open);

        while let Some(seal) = self.seals.pop_back() {
            self.undo(seal.changes);
        }
        self.successful_size = self.entries.size();
    }

    /// Applies a committed record of the changelog. There must be nothing but the base.
    #[inline]
    pub fn restore(&mut self, key: &ShortBytes, entry: Option<Entry>) {
        debug_assert!(self.is_base(), "a restore needs the base alone");

        self.entries.replace(key, entry);
        self.successful_size = self.entries.size();
    }

    /// Makes a restore forget its highest key, and returns that key. It keeps all keys below `floor`, and one
    /// from there on.
    pub fn forget_highest(&mut self, floor: &ShortBytes) -> Option<ShortBytes> {
        let mut keys = self.entries.keys_descending();
        let highest = keys.next()?.clone();
        keys.next().filter(|next| *next >= floor)?;
        drop(keys);

        self.restore(&highest, None);
        Some(highest)
    }

    /// Whether all writes are committed.
    pub fn is_base(&self) -> bool {
        self.attempt.is_empty() && self.open.is_empty() && self.seals.is_empty()
    }

    /// Puts back what the newest layer has replaced.
    fn undo(&mut self, layer: Layer) {
        for (key, change) in layer {
            self.entries.replace(&key, change.before);
        }
    }
}

/// What the [cache](super::disk::Cache) of a copy on disk does. It loads and evicts only keys that no layer
/// has.
impl Layers {
    pub(super) fn load(&mut self, key: &ShortBytes, entry: Entry) {
        self.successful_size = self.successful_size + Size::of(key, Some(&entry));
        self.entries.replace(key, Some(entry));
    }

    /// See [`Entries::evict`].
    pub(super) fn evict(
        &mut self,
        keys: &Range<ShortBytes>,
        bytes: usize,
        is_needed: impl Fn(&ShortBytes, &Entry) -> bool,
    ) -> (Size, Option<ShortBytes>) {
        let (evicted, last_key) = self.entries.evict(keys, bytes, is_needed);

        self.successful_size = self.successful_size - evicted;
        (evicted, last_key)
    }

    /// The due times that the running call sees and their keys, the earliest first.
    pub(super) fn by_due_time(&self) -> impl Iterator<Item = (i64, &ShortBytes)> {
        self.entries.by_due_time()
    }

    /// The committed entry of each key that a layer has, which is what the oldest of them has replaced.
    pub(super) fn base_of_uncommitted(&self) -> BTreeMap<&ShortBytes, Option<&Entry>> {
        let seals = self.seals.iter().rev().map(|seal| &seal.changes);
        let newest_first = [&self.attempt, &self.open].into_iter().chain(seals);

        let mut base = BTreeMap::new();
        base.extend(newest_first.flatten().map(|(key, change)| (key, change.before.as_ref())));
        base
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    type Plain = BTreeMap<ShortBytes, Entry>;

    #[derive(Clone, Debug)]
    enum Step {
        Write(u8, Option<Entry>),
        Succeed,
        Fail,
        Seal,
        CommitOldest,
        KeepBase,
    }

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        let value = prop_oneof![vec(any::<u8>(), 0..3), vec(any::<u8>(), 30)];
        let entry = (value, proptest::option::of(0..4_i64));
        let entry = proptest::option::of(entry.prop_map(|(value, due)| Entry::new(&value, due)));
        let step = prop_oneof![
            8 => (0..4_u8, entry).prop_map(|(key, entry)| Step::Write(key, entry)),
            4 => Just(Step::Succeed),
            2 => Just(Step::Seal),
            1 => Just(Step::Fail),
            1 => Just(Step::CommitOldest),
            1 => Just(Step::KeepBase),
        ];
        vec(step, 0..60)
    }

    fn contents(layers: &Layers, view: View) -> Plain {
        let first = layers.first(Bound::Unbounded, view);
        let all = std::iter::successors(first, |(key, _)| layers.first(Bound::Excluded(*key), view));
        all.map(|(key, entry)| (key.clone(), entry.clone())).collect()
    }

    fn first_due(plain: &Plain) -> Option<(i64, &ShortBytes)> {
        plain.iter().filter_map(|(key, entry)| Some((entry.due()?, key))).min()
    }

    fn size(plain: &Plain) -> Size {
        let mut restored = Layers::default();
        plain.iter().for_each(|(key, entry)| restored.restore(key, Some(entry.clone())));
        restored.size()
    }

    fn apply(plain: &mut Plain, key: &ShortBytes, entry: Option<&Entry>) {
        match entry {
            Some(entry) => plain.insert(key.clone(), entry.clone()),
            None => plain.remove(key),
        };
    }

    proptest! {
        #[test]
        fn the_layers_agree_with_whole_copies_of_the_state(steps in steps()) {
            let mut layers = Layers::default();
            let [mut of_call, mut successful, mut committed] = [(); 3].map(|()| Plain::new());
            let mut sealed = VecDeque::<(u64, Plain)>::new();

            for (number, step) in (1..).zip(steps) {
                match step {
                    Step::Write(key, entry) => {
                        let key = ShortBytes::from(&[key][..]);
                        apply(&mut of_call, &key, entry.as_ref());
                        prop_assert!(layers.write(key, entry, |_| true));
                    }
                    Step::Succeed => {
                        layers.succeed();
                        successful = of_call.clone();
                    }
                    Step::Fail => {
                        layers.fail();
                        of_call = successful.clone();
                    }
                    Step::Seal => {
                        let mut replayed = sealed.back().map_or(&committed, |(_, state)| state).clone();
                        let mut bytes = layers.open_bytes();
                        for (key, entry) in layers.seal(number) {
                            prop_assert!(entry.is_some() || replayed.contains_key(key), "a needless tombstone");
                            bytes -= key.len() + entry.map_or(0, |entry| entry.value.len());
                            apply(&mut replayed, key, entry);
                        }

                        prop_assert_eq!((&replayed, bytes), (&successful, 0));
                        sealed.push_back((number, replayed));
                    }
                    Step::CommitOldest => {
                        if let Some((number, state)) = sealed.pop_front() {
                            layers.commit(number);
                            committed = state;
                        }
                    }
                    Step::KeepBase => {
                        layers.keep_base();
                        sealed.clear();
                        (of_call, successful) = (committed.clone(), committed.clone());
                    }
                }

                prop_assert_eq!(&contents(&layers, View::OfCall), &of_call);
                prop_assert_eq!(&contents(&layers, View::Successful), &successful);
                prop_assert_eq!((layers.size(), layers.successful_size()), (size(&of_call), size(&successful)));
                prop_assert_eq!(layers.first_due(), first_due(&of_call));
                prop_assert_eq!(layers.first_successful_due(), first_due(&successful));
            }
        }
    }

    #[test]
    fn a_write_without_room_changes_nothing() {
        let key = ShortBytes::from(&b"a"[..]);
        let mut layers = Layers::default();
        assert!(!layers.write(key.clone(), Some(Entry::new(b"1", None)), |_| false));
        assert_eq!(layers, Layers::default());

        layers.restore(&key, Some(Entry::new(b"12", None)));
        let before = layers.clone();
        assert!(!layers.write(key.clone(), Some(Entry::new(b"123", None)), |bytes| bytes != 1));
        assert_eq!(layers, before);

        assert!(layers.write(key, Some(Entry::new(b"1", None)), |_| false));
    }
}
