//! Recycled buffers for record sets: a fresh large buffer costs more (mapping, page faults) than reading into
//! it.
//!
//! Only the length of a record set counts towards a stream's memory limit, but the set keeps its whole buffer
//! alive. A buffer is therefore reused only for a set of almost its size.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};

/// Record sets up to this size get their own allocation, which is cheap.
const SMALL: usize = 16 << 10;

/// The limit on the total size of tracked buffers. Above it, the oldest buffer leaves the pool and is freed
/// when its last slice is dropped.
const KEPT_BYTES: usize = 32 << 20;

/// How many bytes of free buffers may stay in the pool while record sets of other sizes need new memory.
const SPARE_BYTES: usize = 4 << 20;
/// How many bytes are allocated between two searches for free buffers.
const TRIM_AFTER: usize = 256 << 10;

/// A pool of buffers, both free and in use.
///
/// [`take`](Self::take) removes a buffer from the pool, and [`freeze`](Self::freeze) returns it. The frozen
/// memory can be reused once all its slices have been dropped.
#[derive(Debug, Default)]
pub(super) struct RecordBuffers {
    /// Least recently used first.
    kept: VecDeque<RecordBuffer>,
    /// The sum of `allocated` over `kept`.
    kept_bytes: usize,
    /// The bytes allocated since the last trim.
    new_bytes: usize,
}

/// Memory for one record set. Earlier record sets may still occupy the front of the allocation.
#[derive(Debug)]
pub(super) struct RecordBuffer {
    pub(super) bytes: BytesMut,
    /// The size of the allocation, estimated as the largest capacity seen.
    allocated: usize,
}

impl RecordBuffer {
    /// Takes back the whole allocation. Returns `false` if a record set still uses a part of it.
    fn try_reclaim_all(&mut self) -> bool {
        self.bytes.try_reclaim(self.allocated)
    }
}

impl RecordBuffers {
    /// Returns a pooled buffer that fits `size` bytes closely, or else a new one. A new buffer has room for
    /// at most `first_reserve` bytes, because the announced `size` may be wrong.
    pub(super) fn take(&mut self, size: usize, first_reserve: usize) -> RecordBuffer {
        let fitting = size..=size.saturating_add(size / 16);
        let fits =
            |buffer: &mut RecordBuffer| fitting.contains(&buffer.allocated) && buffer.bytes.try_reclaim(size);

        // The buffer that was used last is the most likely to be in the CPU's caches.
        if size > SMALL
            && let Some(index) = self.kept.iter_mut().rposition(fits)
            && let Some(buffer) = self.kept.remove(index)
        {
            self.kept_bytes -= buffer.allocated;
            return buffer;
        }

        self.new_bytes = self.new_bytes.saturating_add(size);
        if self.new_bytes >= TRIM_AFTER {
            self.trim();
        }

        RecordBuffer { bytes: BytesMut::with_capacity(size.min(first_reserve)), allocated: 0 }
    }

    /// Moves the buffer's contents to one for `size` bytes, like those that [`take`](Self::take) returns.
    pub(super) fn enlarge(&mut self, buffer: &mut RecordBuffer, size: usize, first_reserve: usize) {
        let mut larger = self.take(size, first_reserve.max(buffer.bytes.len()));
        larger.bytes.extend_from_slice(&buffer.bytes);

        let smaller = std::mem::replace(buffer, larger);
        self.freeze(smaller);
    }

    /// Frees the oldest unused buffers above [`SPARE_BYTES`].
    fn trim(&mut self) {
        let mut free = 0;
        for buffer in &mut self.kept {
            if buffer.try_reclaim_all() {
                free += buffer.allocated;
            }
        }

        self.kept.retain_mut(|buffer| {
            let is_surplus = free > SPARE_BYTES && buffer.try_reclaim_all();
            if is_surplus {
                free = free.saturating_sub(buffer.allocated);
                self.kept_bytes -= buffer.allocated;
            }
            !is_surplus
        });

        self.new_bytes = 0;
    }

    /// Splits off the buffer's contents, and keeps a large allocation in the pool.
    pub(super) fn freeze(&mut self, mut buffer: RecordBuffer) -> Bytes {
        buffer.allocated = buffer.allocated.max(buffer.bytes.capacity());
        let records = buffer.bytes.split().freeze();

        if buffer.allocated > SMALL {
            self.kept_bytes += buffer.allocated;
            self.kept.push_back(buffer);
        }

        while self.kept_bytes > KEPT_BYTES
            && let Some(oldest) = self.kept.pop_front()
        {
            self.kept_bytes -= oldest.allocated;
        }
        records
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIZE: usize = 1_000_000;

    fn record_set(buffers: &mut RecordBuffers, size: usize) -> Bytes {
        let mut buffer = buffers.take(size, size);
        assert!(buffer.bytes.is_empty() && buffer.bytes.capacity() >= size);
        buffer.bytes.resize(size, 7);
        buffers.freeze(buffer)
    }

    #[test]
    fn memory_comes_back_when_the_last_slice_is_dropped() {
        let mut buffers = RecordBuffers::default();
        let first = record_set(&mut buffers, SIZE);
        let start = first.as_ptr();
        let slice = first.slice(50_000..);
        drop(first);
        let second = record_set(&mut buffers, SIZE);
        assert_ne!(second.as_ptr(), start, "a slice was alive");
        assert_eq!(slice[0], 7);
        drop(slice);
        assert_eq!(record_set(&mut buffers, SIZE).as_ptr(), start);
    }

    #[test]
    fn buffers_held_by_slow_readers_leave_the_pool() {
        let mut buffers = RecordBuffers::default();
        let held: Vec<Bytes> = (0..100).map(|_| record_set(&mut buffers, SIZE)).collect();
        assert!(buffers.kept_bytes <= KEPT_BYTES && buffers.kept.len() > 20);
        assert!(held.iter().all(|records| records.len() == SIZE));
    }

    #[test]
    fn a_small_record_set_holds_no_large_buffer() {
        let mut buffers = RecordBuffers::default();
        drop(record_set(&mut buffers, SIZE));
        let small = record_set(&mut buffers, 100);
        assert_eq!((buffers.kept.len(), small.len()), (1, 100));
    }

    #[test]
    fn little_is_reserved_at_first_for_a_size_not_yet_proven() {
        assert_eq!(RecordBuffers::default().take(1 << 30, 4096).bytes.capacity(), 4096);
    }

    /// One stream keeps up with large record sets, and another holds smaller ones.
    #[test]
    fn held_record_sets_occupy_little_more_than_their_size() {
        for size in [100, 20_000, 300_000, 800_000, 990_000] {
            let mut buffers = RecordBuffers::default();
            drop(record_set(&mut buffers, SIZE));
            let held = record_set(&mut buffers, size);
            drop(buffers);
            let allocated = held.try_into_mut().expect("the only reference").capacity();
            assert!(allocated <= size + size / 16, "{size} bytes occupy {allocated}");
        }
    }

    #[test]
    fn free_buffers_make_room_for_record_sets_of_other_sizes() {
        for size in [10_000, 100_000] {
            let mut buffers = RecordBuffers::default();
            drop((0..16).map(|_| record_set(&mut buffers, SIZE)).collect::<Vec<_>>());
            let _held: Vec<_> = (0..SIZE / size).map(|_| record_set(&mut buffers, size)).collect();
            let large = buffers.kept.iter().filter(|it| it.allocated == SIZE).count();
            assert_eq!(large, 4, "beside record sets of {size} bytes");
        }
    }
}
