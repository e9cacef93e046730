//! Tracks whether a map has seen every record of its topic. No I/O.
//!
//! A map is right if it has read each partition in one [`ReadEpoch`] from the start of its log. Whatever
//! moves a position, such as a recreation, a truncation or retention, begins another epoch, and the map must
//! then be replaced.
//!
//! A map can also miss a tombstone within one epoch. Suppose that it has read key `a` at offset 3, and then
//! falls behind. A tombstone for `a` is written at offset 8, and the cleaner removes it after
//! `delete.retention.ms`. The map then reads 7 and 9, and would keep `a` for ever. The only trace is the
//! offset without a record, so gaps are tracked too.

use kafka_troupe_proto::collections::OrderedMap;

use crate::data::lease::BootInstant;
use crate::data::registry::ReadEpoch;

/// What the current map has read of each partition.
#[derive(Default)]
pub(super) struct Coverage {
    /// By partition number.
    cursors: OrderedMap<i32, Cursor>,
    /// When the map got its first batch or, after that, the time as of which it last had all records. A
    /// tombstone that the map lacks for one of its keys may have been ageing since then.
    behind_since: Option<BootInstant>,
}

/// How far the latest read epoch of one partition has come.
pub(super) struct Cursor {
    epoch: ReadEpoch,
    /// Whether the current map has all records of the epoch so far. A cursor outlives its map, so that the
    /// next map ignores the rest of an epoch whose beginning it lacks.
    is_in_map: bool,
    next_offset: i64,
    /// An offset had no record since the map last caught up, so the cleaner may have removed a tombstone.
    has_gap: bool,
}

impl Cursor {
    /// Moves past a record. Returns `false` if the map has it already.
    #[inline]
    pub(super) fn advance(&mut self, offset: i64) -> bool {
        if offset < self.next_offset {
            return false;
        }

        self.has_gap |= offset > self.next_offset;
        self.next_offset = offset + 1;
        true
    }
}

impl Coverage {
    /// Whether the map has read an earlier epoch of the partition, and so must be replaced before it reads
    /// this one.
    pub(super) fn is_broken_by(&self, partition: i32, epoch: ReadEpoch) -> bool {
        let Some(cursor) = self.cursors.get(&partition) else { return false };
        cursor.is_in_map && cursor.epoch.number < epoch.number
    }

    /// Begins a new map, which needs a new epoch of each partition.
    pub(super) fn restart(&mut self) {
        for cursor in self.cursors.values_mut() {
            cursor.is_in_map = false;
        }
        self.behind_since = None;
    }

    /// Takes an epoch into the map if it is a new one, and returns whether it is.
    pub(super) fn admit(&mut self, partition: i32, epoch: ReadEpoch) -> bool {
        let is_new = self.cursors.get(&partition).is_none_or(|cursor| cursor.epoch.number < epoch.number);

        if is_new {
            let cursor = Cursor { epoch, is_in_map: true, next_offset: epoch.from, has_gap: false };
            self.cursors.insert(partition, cursor);
        }
        is_new
    }

    /// The cursor for a batch of this epoch, unless the map must ignore it. `began` is when its decoding
    /// began, which is part of the load.
    pub(super) fn cursor(
        &mut self,
        partition: i32,
        epoch: ReadEpoch,
        began: BootInstant,
    ) -> Option<&mut Cursor> {
        let cursor = self.cursors.get_mut(&partition)?;
        if !cursor.is_in_map || cursor.epoch.number != epoch.number {
            return None;
        }

        if self.behind_since.is_none() {
            self.behind_since = Some(began);
        }
        Some(cursor)
    }

    /// The offset from which the map has read a partition; `None` if the partition needs a new epoch.
    pub(super) fn start_of(&self, partition: i32) -> Option<i64> {
        let cursor = self.cursors.get(&partition)?;
        cursor.is_in_map.then_some(cursor.epoch.from)
    }

    /// The number of partitions in the map.
    pub(super) fn partitions(&self) -> usize {
        self.cursors.values().filter(|cursor| cursor.is_in_map).count()
    }

    /// Notes that all records before `offset` were delivered. This finds a gap at the end of a log, which no
    /// record follows.
    pub(super) fn reached(&mut self, partition: i32, offset: i64) {
        if let Some(cursor) = self.cursors.get_mut(&partition) {
            cursor.has_gap |= offset > cursor.next_offset;
        }
    }

    /// Since when the cleaner has had the chance to remove a tombstone unread; `None` if no offset was
    /// without a record.
    pub(super) fn exposed_since(&self) -> Option<BootInstant> {
        let behind_since = self.behind_since?;
        let has_gap = self.cursors.values().any(|cursor| cursor.is_in_map && cursor.has_gap);
        has_gap.then_some(behind_since)
    }

    /// Notes that the map has all records that existed `at` that time.
    pub(super) fn caught_up(&mut self, at: BootInstant) {
        for cursor in self.cursors.values_mut() {
            cursor.has_gap = false;
        }
        self.behind_since = Some(at);
    }
}
