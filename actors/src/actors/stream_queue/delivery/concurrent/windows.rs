//! Decides which records may start. Each partition has its own window, so that its retries take no room from
//! others, and the handler has at most one window of records at a time. A lane is a number derived from the
//! key.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::{InFlight, Lanes};
use slab::Slab;

use super::taken::Taken;
use crate::actors::stream_queue::delivery::in_flight::{Extent, HeldBytes, Memory, Origin};
use crate::actors::stream_queue::turns::turn::Wait;
use crate::data::registry::OwnedPartition;

/// The windows of a stream's partitions, and the memory that they share.
pub(super) struct Windows {
    limit: InFlight,
    /// The windows that have records, and the current one.
    windows: Slab<Window>,
    /// The index of each partition's window. A window outlives a claim, because a record must also wait for
    /// one with the same key that the handler still has under an earlier claim.
    indices: BTreeMap<TopicPartition, usize>,
    /// The window of the partition that has had the last turn.
    current: usize,
    /// Records that begin when the handler has room.
    ready: VecDeque<Box<Taken>>,
    memory: Memory,
}

/// The records of one partition that have been taken and are not retired.
struct Window {
    /// Counts the records, and keeps those that wait for an earlier one of their key.
    lanes: Lanes<Box<Taken>>,
    /// Records with the handler.
    unanswered: usize,
    load: HeldBytes,
    /// The claim of the records that wait in `lanes`.
    claim: Arc<OwnedPartition>,
    /// Their origin.
    origin: Origin,
    /// The partition sits out its turns until the window has room.
    waits: Vec<Wait>,
    /// While more bytes than this are held, only a review ends the waits. Otherwise each finished record
    /// would cause a turn, and each turn decodes its first producer batch again.
    resume_at_bytes: usize,
}

impl Window {
    fn new(limit: InFlight, claim: &Arc<OwnedPartition>, origin: Origin) -> Self {
        Self {
            lanes: Lanes::new(limit),
            unanswered: 0,
            load: HeldBytes::default(),
            claim: Arc::clone(claim),
            origin,
            waits: Vec::new(),
            resume_at_bytes: 0,
        }
    }

    #[inline]
    fn has_room(&self, memory: &Memory) -> bool {
        self.lanes.in_flight() == 0 || (self.lanes.has_place() && memory.admits(self.load))
    }

    /// Removes and returns the records that wait for another of their key.
    fn take_waiting(&mut self, memory: &mut Memory) -> Vec<Extent> {
        if self.lanes.waiting() == 0 {
            return Vec::new();
        }

        let waiting = self.lanes.take_waiting();
        let weight: usize = waiting.iter().map(|taken| taken.weight).sum();
        memory.change(&mut self.load, |load| load.held -= weight);
        waiting.iter().map(|taken| taken.extent()).collect()
    }
}

impl Windows {
    pub(super) fn new(limit: InFlight, memory: Memory) -> Self {
        Self {
            limit,
            windows: Slab::new(),
            indices: BTreeMap::new(),
            current: 0,
            ready: VecDeque::new(),
            memory,
        }
    }

    /// Whether no window has a record.
    pub(super) fn is_empty(&self) -> bool {
        self.memory.is_empty()
    }

    /// Makes a claim's window the current one. Removes and returns its waiting records of another origin.
    pub(super) fn begin_turn(&mut self, claim: &Arc<OwnedPartition>, origin: Origin) -> Vec<Extent> {
        self.remove_if_empty(self.current);

        let entry = self.indices.entry(claim.topic_partition.clone());
        self.current = *entry.or_insert_with(|| self.windows.insert(Window::new(self.limit, claim, origin)));

        let window = &mut self.windows[self.current];
        window.claim = Arc::clone(claim);
        let earlier = std::mem::replace(&mut window.origin, origin);
        if earlier == origin { Vec::new() } else { window.take_waiting(&mut self.memory) }
    }

    fn remove_if_empty(&mut self, index: usize) {
        if self.windows.get(index).is_some_and(|window| window.lanes.in_flight() == 0) {
            let window = self.windows.remove(index);
            self.indices.remove(&window.claim.topic_partition);
        }
    }

    /// The index of the window of the partition that has had the last turn.
    pub(super) fn current(&self) -> usize {
        self.current
    }

    /// Whether the current window can take a record.
    #[inline]
    pub(super) fn has_room(&self) -> bool {
        self.windows[self.current].has_room(&self.memory)
    }

    /// Whether the handler's next answer for the current window may make room in it.
    pub(super) fn expects_room(&self) -> bool {
        let window = &self.windows[self.current];
        window.unanswered > 0 && self.memory.admits(window.load)
    }

    /// Holds `wait` until the current window has room.
    pub(super) fn wait_for_room(&mut self, wait: Option<Wait>) {
        let window = &mut self.windows[self.current];

        // A window that lacks only a place resumes at any load. One that lacks memory waits until its load
        // has halved.
        let has_memory = self.memory.admits(window.load);
        window.resume_at_bytes = if has_memory { usize::MAX } else { window.load.held / 2 };
        window.waits.extend(wait);
    }

    /// Adds a record to its window. Returns it unless it waits behind another of its key.
    #[inline]
    pub(super) fn take(&mut self, taken: Box<Taken>) -> Option<Box<Taken>> {
        let window = &mut self.windows[taken.window];
        self.memory.change(&mut window.load, |load| load.held += taken.weight);
        window.lanes.take_or(taken.lane, taken, |waiting| waiting.copy_for_next_attempt())
    }

    /// Removes a record from its window, and makes the next one of its key ready.
    #[inline]
    pub(super) fn finish(&mut self, taken: &Taken) {
        let window = &mut self.windows[taken.window];
        self.memory.change(&mut window.load, |load| load.held -= taken.weight);

        if let Some(next) = window.lanes.finish(taken.lane) {
            self.ready.push_back(next);
        }

        if !window.waits.is_empty()
            && window.load.held <= window.resume_at_bytes
            && window.has_room(&self.memory)
        {
            window.waits.clear();
        }

        if taken.window != self.current {
            self.remove_if_empty(taken.window);
        }
    }

    /// Ends the waits of the partitions that have room. Removes and returns the waiting records of ended
    /// rounds, which a hung call would otherwise keep for ever.
    pub(super) fn review(&mut self) -> Vec<Extent> {
        self.memory.forget_share();

        let mut stale = Vec::new();
        for (_, window) in &mut self.windows {
            let gate = &window.claim.gate;
            if !gate.is_current(window.origin.round) && !gate.is_draining() {
                stale.append(&mut window.take_waiting(&mut self.memory));
            }

            if !window.waits.is_empty() && window.has_room(&self.memory) {
                window.waits.clear();
            }
        }
        stale
    }

    /// The handler is about to get the record.
    #[inline]
    pub(super) fn delivered(&mut self, taken: &Taken) {
        let window = &mut self.windows[taken.window];
        window.unanswered += 1;
        self.memory.change(&mut window.load, |load| load.running += taken.weight);
    }

    #[inline]
    pub(super) fn answered(&mut self, taken: &Taken) {
        let window = &mut self.windows[taken.window];
        window.unanswered -= 1;
        self.memory.change(&mut window.load, |load| load.running -= taken.weight);
    }

    pub(super) fn make_ready(&mut self, taken: Box<Taken>) {
        self.ready.push_back(taken);
    }

    #[inline]
    pub(super) fn has_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    #[inline]
    pub(super) fn next_ready(&mut self) -> Option<Box<Taken>> {
        self.ready.pop_front()
    }
}
