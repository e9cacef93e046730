//! Decides which records may start. Each partition has its own window, so that its retries take no room from others,
//! and the handler has at most one window of records at a time. A lane is a number derived from the key, because the
//! key's bytes would keep their fetch response in memory after the chunk has returned its credit.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::{InFlight, Lanes};

use super::taken::Taken;
use crate::actors::stream_queue::turn::Wait;

pub(super) struct Windows {
    limit: InFlight,
    /// By partition and not by claim: a key also waits for its record of an earlier claim.
    windows: BTreeMap<TopicPartition, Window>,
    /// Records that begin as soon as the handler has room.
    ready: VecDeque<Taken>,
    /// Records that the handler has not answered yet.
    unanswered: usize,
}

struct Window {
    lanes: Lanes<Taken>,
    unanswered: usize,
    /// The lanes whose record in flight has failed.
    failed: BTreeSet<u64>,
    /// The partition sits out its turns until `lanes` has room.
    waits: Vec<Wait>,
}

impl Windows {
    pub(super) fn new(limit: InFlight) -> Self {
        Self { limit, windows: BTreeMap::new(), ready: VecDeque::new(), unanswered: 0 }
    }

    pub(super) fn is_handler_full(&self) -> bool {
        self.unanswered >= self.limit.most()
    }

    pub(super) fn has_room(&self, partition: &TopicPartition) -> bool {
        self.windows.get(partition).is_none_or(|window| window.lanes.has_room())
    }

    /// Whether the handler has a record of this partition.
    pub(super) fn expects_answer(&self, partition: &TopicPartition) -> bool {
        self.windows.get(partition).is_some_and(|window| window.unanswered > 0)
    }

    /// Holds `wait` until the partition's window has room.
    pub(super) fn wait_for_room(&mut self, partition: &TopicPartition, wait: Wait) {
        if let Some(window) = self.windows.get_mut(partition) {
            window.waits.push(wait);
        }
    }

    /// Adds a record to its window. Returns it unless it waits behind another of its key.
    pub(super) fn take(&mut self, mut taken: Taken) -> Option<Taken> {
        let new = || Window {
            lanes: Lanes::new(self.limit),
            unanswered: 0,
            failed: BTreeSet::new(),
            waits: Vec::new(),
        };
        let window = self.windows.entry(taken.partition().clone()).or_insert_with(new);
        if taken.lane.is_some_and(|lane| window.failed.contains(&lane)) {
            taken.leave_chunk();
        }
        window.lanes.take(taken.lane, taken)
    }

    /// Copies a failed record and those behind it in its lane out of their chunks, because they may wait long.
    pub(super) fn failed(&mut self, taken: &mut Taken) {
        taken.leave_chunk();
        if let (Some(window), Some(lane)) = (self.windows.get_mut(taken.partition()), taken.lane) {
            window.failed.insert(lane);
            window.lanes.waiting_in(lane).for_each(Taken::leave_chunk);
        }
    }

    /// Removes a record from its window. Returns the next one of its key.
    pub(super) fn finish(&mut self, taken: &Taken) -> Option<Taken> {
        let window = self.windows.get_mut(taken.partition())?;
        if let Some(lane) = taken.lane {
            window.failed.remove(&lane);
        }
        let next = window.lanes.finish(taken.lane);
        if window.lanes.in_flight() == 0 {
            self.windows.remove(taken.partition());
        } else if window.lanes.has_room() {
            window.waits.clear();
        }
        next
    }

    /// The handler has the record, and will answer later.
    pub(super) fn delivered(&mut self, taken: &Taken) {
        if let Some(window) = self.windows.get_mut(taken.partition()) {
            window.unanswered += 1;
            self.unanswered += 1;
        }
    }

    pub(super) fn answered(&mut self, taken: &Taken) {
        if let Some(window) = self.windows.get_mut(taken.partition()) {
            window.unanswered -= 1;
            self.unanswered -= 1;
        }
    }

    pub(super) fn make_ready(&mut self, taken: Option<Taken>) {
        self.ready.extend(taken);
    }

    /// The next ready record, if the handler has room for it.
    pub(super) fn next_ready(&mut self) -> Option<Taken> {
        if self.is_handler_full() { None } else { self.ready.pop_front() }
    }

    pub(super) fn ready(&self) -> impl Iterator<Item = &Taken> {
        self.ready.iter()
    }
}
