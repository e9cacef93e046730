//! Tracks whether a map has seen every record of its topic. No I/O.
//!
//! A map is right if it has read each partition in one [`ReadEpoch`] from the start of its log. Whatever moves a position, such
//! as a recreation, a truncation or retention, begins another pass, and so makes the map void.

use kafka_troupe_proto::collections::OrderedMap;

use crate::data::lease::BootInstant;
use crate::data::registry::ReadEpoch;

#[derive(Default)]
pub(super) struct Coverage {
    cursors: OrderedMap<i32, Cursor>,
    /// Since when the map has had records, but may have lacked their tombstones.
    behind_since: Option<BootInstant>,
}

/// The latest pass of one partition.
pub(super) struct Cursor {
    pass: ReadEpoch,
    /// Whether the current map has all records of the pass so far.
    is_in_map: bool,
    next: i64,
    /// An offset had no record since the map last caught up, so the cleaner may have removed a tombstone.
    has_gap: bool,
}

impl Cursor {
    /// Moves past a record. Returns `false` if the map has it already.
    #[inline]
    pub(super) fn advance(&mut self, offset: i64) -> bool {
        let is_new = offset >= self.next;
        if is_new {
            self.has_gap |= offset > self.next;
            self.next = offset + 1;
        }
        is_new
    }
}

impl Coverage {
    /// Whether the map has read an earlier pass of the partition.
    pub(super) fn is_broken_by(&self, partition: i32, pass: ReadEpoch) -> bool {
        self.cursors.get(&partition).is_some_and(|it| it.is_in_map && it.pass.number < pass.number)
    }

    /// Begins a new map, which needs a new pass of each partition.
    pub(super) fn restart(&mut self) {
        self.cursors.values_mut().for_each(|it| it.is_in_map = false);
        self.behind_since = None;
    }

    /// Takes a pass into the map if it is a new one, and returns whether it is.
    pub(super) fn admit(&mut self, partition: i32, pass: ReadEpoch) -> bool {
        let is_new = self.cursors.get(&partition).is_none_or(|it| it.pass.number < pass.number);
        if is_new {
            self.cursors.insert(partition, Cursor { pass, is_in_map: true, next: pass.from, has_gap: false });
        }
        is_new
    }

    /// The cursor for records of this pass, unless the map must ignore them.
    pub(super) fn cursor(&mut self, partition: i32, pass: ReadEpoch) -> Option<&mut Cursor> {
        let cursor =
            self.cursors.get_mut(&partition).filter(|it| it.is_in_map && it.pass.number == pass.number)?;
        self.behind_since.get_or_insert_with(BootInstant::now);
        Some(cursor)
    }

    /// The offset from which the map has read a partition; `None` if the partition needs a new pass.
    pub(super) fn start_of(&self, partition: i32) -> Option<i64> {
        self.cursors.get(&partition).filter(|it| it.is_in_map).map(|it| it.pass.from)
    }

    /// The number of partitions in the map.
    pub(super) fn partitions(&self) -> usize {
        self.cursors.values().filter(|it| it.is_in_map).count()
    }

    /// Notes that all records before `offset` were delivered.
    pub(super) fn reached(&mut self, partition: i32, offset: i64) {
        if let Some(cursor) = self.cursors.get_mut(&partition) {
            cursor.has_gap |= offset > cursor.next;
        }
    }

    /// Since when the cleaner has had the chance to remove a tombstone unread; `None` if no offset was without a record.
    pub(super) fn exposed_since(&self) -> Option<BootInstant> {
        self.behind_since.filter(|_| self.cursors.values().any(|it| it.is_in_map && it.has_gap))
    }

    /// Notes that the map has all records that existed `at` that time.
    pub(super) fn caught_up(&mut self, at: BootInstant) {
        self.cursors.values_mut().for_each(|it| it.has_gap = false);
        self.behind_since = Some(at);
    }
}
