//! Consecutive records of one producer batch, which share their bytes.

use std::ops::{AddAssign, Range, SubAssign};
use std::sync::Arc;

use kafka_troupe_proto::kafka::records::{RawRecord, RecordBatch};

use super::claims::{Extent, Origin};
use super::memory::OVERHEAD;
use crate::data::record::batch::Segment;
use crate::data::record::{Record, SharedBatch};
use crate::data::registry::OwnedPartition;

/// A number of records, and the bytes of their keys, values and headers.
#[derive(Clone, Copy, Default)]
pub(crate) struct Size {
    pub(crate) records: usize,
    pub(crate) bytes: usize,
}

impl Size {
    /// The memory that the records are charged with.
    pub(crate) fn weight(self) -> usize {
        self.bytes + self.records * OVERHEAD
    }

    /// What is left of this limit after `used`, unless that reaches it.
    pub(crate) fn after(self, used: Self) -> Option<Self> {
        let has_room = used.records < self.records && used.bytes < self.bytes;
        has_room.then(|| Self { records: self.records - used.records, bytes: self.bytes - used.bytes })
    }
}

impl AddAssign for Size {
    fn add_assign(&mut self, other: Self) {
        self.records += other.records;
        self.bytes += other.bytes;
    }
}

impl SubAssign for Size {
    fn sub_assign(&mut self, other: Self) {
        self.records -= other.records;
        self.bytes -= other.bytes;
    }
}

/// Where the bytes of a run are.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Storage {
    Copy,
    /// The run keeps its whole fetch response in memory.
    Chunk,
}

/// One or more records without any deliverable record between them.
pub(crate) struct RecordRun {
    pub(crate) claim: Arc<OwnedPartition>,
    pub(crate) origin: Origin,
    segment: Segment,
    bytes: usize,
    storage: Storage,
}

impl RecordRun {
    /// Takes records of `batch`, which have `bytes` in all.
    pub(super) fn new(
        batch: &RecordBatch,
        mut records: Vec<RawRecord>,
        bytes: usize,
        claim: &Arc<OwnedPartition>,
        origin: Origin,
        storage: Storage,
    ) -> Self {
        let batch = match storage {
            Storage::Copy => SharedBatch::copied(batch, &mut records, claim),
            Storage::Chunk => SharedBatch::new(batch.clone(), Arc::clone(claim).into()),
        };
        Self { claim: Arc::clone(claim), origin, segment: Segment { batch, records }, bytes, storage }
    }

    pub(crate) fn segment(&self) -> &Segment {
        &self.segment
    }

    pub(crate) fn size(&self) -> Size {
        Size { records: self.segment.records.len(), bytes: self.bytes }
    }

    /// The bytes of the keys and values.
    pub(crate) fn payload_bytes(&self) -> u64 {
        self.segment.records.iter().map(|raw| raw.size()).sum()
    }

    pub(crate) fn extent(&self) -> Extent {
        Extent {
            origin: self.origin,
            first: self.segment.records[0].offset,
            records: self.segment.records.len() as u32,
        }
    }

    pub(crate) fn range(&self) -> Range<i64> {
        let first = &self.segment.records[0];
        let last = &self.segment.records[self.segment.records.len() - 1];
        first.offset..last.offset + 1
    }

    pub(crate) fn offsets(&self) -> impl Iterator<Item = i64> {
        self.segment.records.iter().map(|raw| raw.offset)
    }

    #[inline]
    pub(crate) fn record(&self, index: usize) -> Record {
        Record::new(Arc::clone(&self.segment.batch), self.segment.records[index])
    }

    #[inline]
    pub(crate) fn records(&self) -> impl Iterator<Item = Record> {
        self.segment.records.iter().map(|raw| Record::new(Arc::clone(&self.segment.batch), *raw))
    }

    /// The bytes of one record's key, value and headers.
    #[inline]
    pub(crate) fn bytes_of(&self, index: usize) -> usize {
        bytes_of(&self.segment.records[index], &self.segment.batch.batch.payload)
    }

    pub(crate) fn is_current(&self) -> bool {
        self.claim.gate.is_current(self.origin.round)
    }

    /// How many of the first records fit in `room`.
    pub(crate) fn fitting(&self, room: Size) -> usize {
        let max_records = self.segment.records.len().min(room.records);
        if self.bytes <= room.bytes {
            return max_records;
        }

        let mut bytes = 0;
        for index in 0..max_records {
            bytes += self.bytes_of(index);
            if bytes > room.bytes {
                return index;
            }
        }
        max_records
    }

    /// Keeps `count` records, and returns the others. Neither part may be empty.
    pub(crate) fn split_off(&mut self, count: usize) -> Self {
        let bytes = (count..self.segment.records.len()).map(|index| self.bytes_of(index)).sum();
        self.bytes -= bytes;

        let records = self.segment.records.split_off(count);
        self.segment.records.shrink_to_fit();

        Self {
            claim: Arc::clone(&self.claim),
            origin: self.origin,
            segment: Segment { batch: Arc::clone(&self.segment.batch), records },
            bytes,
            storage: self.storage,
        }
    }

    /// Copies the records for their next attempt, which also frees the bytes of those that were split off.
    pub(crate) fn copy_for_next_attempt(&mut self) {
        self.segment.batch =
            SharedBatch::copied(&self.segment.batch.batch, &mut self.segment.records, &self.claim);
        self.storage = Storage::Copy;
    }

    /// Copies the records if they are still in their chunk, because they must wait.
    pub(crate) fn leave_chunk(&mut self) {
        if self.storage == Storage::Chunk {
            self.copy_for_next_attempt();
        }
    }
}

/// The bytes of a record's key, value and headers. A header has two length fields, even if it is empty.
#[inline]
pub(super) fn bytes_of(raw: &RawRecord, payload: &[u8]) -> usize {
    let header_bytes = if raw.header_count == 0 {
        0
    } else {
        raw.headers(payload).map(|header| 2 + header.key.len() + header.value.map_or(0, <[u8]>::len)).sum()
    };
    raw.size() as usize + header_bytes
}
