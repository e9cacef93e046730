//! Pending values with one waker each, so that only those that were woken are polled.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::task::{Wake, Waker};

use slab::Slab;

use crate::base::sync::lock;

/// Values in numbered slots, and which of them were woken.
pub(crate) struct Slots<S> {
    values: Slab<S>,
    /// The waker of each slot, which all its values share.
    wakers: Vec<Waker>,
    /// The slots whose values have not been polled yet.
    new: VecDeque<usize>,
    /// The woken slots that were taken from `shared` together.
    due: VecDeque<usize>,
    shared: Arc<Shared>,
}

/// What the slots' wakers share with their owner.
#[derive(Default)]
struct Shared {
    woken: Mutex<Woken>,
    /// Spares the lock while no slot is woken. A wake-up that it does not show yet also wakes the task.
    has_woken: AtomicBool,
}

/// The woken slots in order, and the task that polls them.
#[derive(Default)]
struct Woken {
    slots: VecDeque<usize>,
    /// For each slot, whether it is in `slots`.
    is_queued: Vec<bool>,
    task: Option<Waker>,
}

struct SlotWaker {
    slot: usize,
    shared: Arc<Shared>,
}

impl Wake for SlotWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let mut woken = lock(&self.shared.woken);

        let was_queued = std::mem::replace(&mut woken.is_queued[self.slot], true);
        if !was_queued {
            woken.slots.push_back(self.slot);
            self.shared.has_woken.store(true, Relaxed);
        }

        if let Some(task) = woken.task.take() {
            drop(woken);
            task.wake();
        }
    }
}

impl<S> Default for Slots<S> {
    fn default() -> Self {
        Self {
            values: Slab::new(),
            wakers: Vec::new(),
            new: VecDeque::new(),
            due: VecDeque::new(),
            shared: Arc::default(),
        }
    }
}

impl<S> Slots<S> {
    /// Registers the task to wake when any slot is woken. Call it at the start of each poll.
    pub(crate) fn register(&self, task: &Waker) {
        let mut woken = lock(&self.shared.woken);
        match &mut woken.task {
            Some(registered) => registered.clone_from(task),
            None => woken.task = Some(task.clone()),
        }
    }

    #[inline]
    pub(crate) fn insert(&mut self, value: S) -> usize {
        let slot = self.values.insert(value);
        self.provide_waker(slot);
        slot
    }

    /// The waker that the next inserted value will have.
    #[inline]
    pub(crate) fn next_waker(&mut self) -> &Waker {
        let slot = self.values.vacant_key();
        self.provide_waker(slot);
        &self.wakers[slot]
    }

    #[inline]
    fn provide_waker(&mut self, slot: usize) {
        if slot == self.wakers.len() {
            lock(&self.shared.woken).is_queued.push(false);

            let waker = Arc::new(SlotWaker { slot, shared: Arc::clone(&self.shared) });
            self.wakers.push(waker.into());
        }
    }

    /// Makes [`next_woken`](Self::next_woken) return a new slot before those of older values. The task is not
    /// woken.
    #[inline]
    pub(crate) fn poll_soon(&mut self, slot: usize) {
        self.new.push_back(slot);
    }

    pub(crate) fn has_new(&self) -> bool {
        !self.new.is_empty()
    }

    /// Returns the next woken slot. The wake-up may be a spurious one from the slot's previous value.
    #[inline]
    pub(crate) fn next_woken(&mut self) -> Option<usize> {
        if let Some(slot) = self.new.pop_front() {
            return Some(slot);
        }

        loop {
            if self.due.is_empty() && self.shared.has_woken.load(Relaxed) {
                let mut woken = lock(&self.shared.woken);
                self.shared.has_woken.store(false, Relaxed);
                while let Some(slot) = woken.slots.pop_front() {
                    woken.is_queued[slot] = false;
                    self.due.push_back(slot);
                }
            }

            let slot = self.due.pop_front()?;
            if self.values.contains(slot) {
                return Some(slot);
            }
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.values.len()
    }

    /// The value of an occupied slot, and its waker.
    #[inline]
    pub(crate) fn get_mut(&mut self, slot: usize) -> (&mut S, &Waker) {
        (&mut self.values[slot], &self.wakers[slot])
    }

    /// Empties an occupied slot.
    #[inline]
    pub(crate) fn take(&mut self, slot: usize) -> S {
        self.values.remove(slot)
    }

    /// The occupied slots, each with its value.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (usize, &S)> {
        self.values.iter()
    }

    pub(crate) fn into_values(self) -> impl Iterator<Item = (usize, S)> {
        self.values.into_iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(slots: &mut Slots<char>, value: char) -> (usize, Waker) {
        let slot = slots.insert(value);
        slots.poll_soon(slot);
        (slot, slots.get_mut(slot).1.clone())
    }

    fn woken(slots: &mut Slots<char>) -> String {
        std::iter::from_fn(|| slots.next_woken().map(|slot| *slots.get_mut(slot).0)).collect()
    }

    #[test]
    fn woken_slots_are_polled_once_in_wake_order_after_new_ones() {
        let mut slots = Slots::default();
        let wakers = ['a', 'b', 'c'].map(|value| add(&mut slots, value).1);
        assert_eq!([woken(&mut slots), woken(&mut slots)], ["abc", ""]);
        for which in [2, 0, 2] {
            wakers[which].wake_by_ref();
        }
        add(&mut slots, 'd');
        assert_eq!(woken(&mut slots), "dca");
    }

    #[test]
    fn a_slot_is_used_again_and_a_late_waker_of_its_last_value_does_no_harm() {
        let mut slots = Slots::default();
        let (slot, late) = add(&mut slots, 'a');
        assert_eq!(woken(&mut slots), "a");
        late.wake_by_ref();
        assert_eq!((slots.take(slot), woken(&mut slots)), ('a', String::new()));
        assert_eq!((add(&mut slots, 'b').0, &*woken(&mut slots)), (slot, "b"));
        late.wake_by_ref();
        assert_eq!(woken(&mut slots), "b");
    }
}
