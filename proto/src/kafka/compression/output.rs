//! The buffer into which a codec decompresses, and the pool that reuses such buffers.
//!
//! A codec asks [`Output`] for *room*, which is free space after the filled part. It writes there, and then
//! reports the number of bytes with [`Output::fill`].

use super::{Compression, CompressionError};
use bytes::{Bytes, BytesMut};

/// The size of the largest buffer that is pooled, so that one huge batch does not hold memory permanently.
const MAX_KEPT_BUFFER_SIZE: usize = 1 << 20;
/// The most buffers in the pool. The application may still hold earlier buffers while the next one is filled:
/// a batch handler gets dozens at once.
const MAX_KEPT_COUNT: usize = 64;
/// The limit on the total size of the pooled buffers.
const MAX_KEPT_TOTAL_BYTES: usize = 5 << 20;
/// The smallest buffer for a streaming codec.
const FIRST_ROOM: usize = 16 << 10;

/// Output buffers, each reused once no slice of it remains.
#[derive(Debug, Default)]
pub(super) struct Pool {
    /// The buffers in the order of their use, the latest last.
    kept: Vec<Bytes>,
    /// The sum of the lengths of `kept`.
    kept_bytes: usize,
}

impl Pool {
    /// Removes a buffer that has no slices left, or returns an empty one.
    pub(super) fn take(&mut self) -> BytesMut {
        // The buffer that was used last is the most likely to be in the processor's caches.
        let Some(index) = self.kept.iter().rposition(Bytes::is_unique) else { return BytesMut::new() };
        self.remove(index).try_into_mut().unwrap_or_default()
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.kept.len()
    }

    fn remove(&mut self, index: usize) -> Bytes {
        self.kept_bytes -= self.kept[index].len();
        self.kept.remove(index)
    }

    /// Pools the buffer at its full initialised length, to avoid zeroing it again, and returns the filled
    /// part.
    pub(super) fn keep(&mut self, output: Output) -> Bytes {
        let filled = output.filled;
        let whole = output.buffer.freeze();
        let slice = whole.slice(..filled);

        if whole.len() <= MAX_KEPT_BUFFER_SIZE {
            while self.kept.len() == MAX_KEPT_COUNT || self.kept_bytes + whole.len() > MAX_KEPT_TOTAL_BYTES {
                self.remove(0);
            }
            self.kept_bytes += whole.len();
            self.kept.push(whole);
        }
        slice
    }
}

/// Output that grows up to a limit. All of `buffer` is initialised, and its first `filled` bytes are output.
#[derive(Debug)]
pub(super) struct Output {
    buffer: BytesMut,
    filled: usize,
    limit: usize,
    codec: Compression,
}

impl Output {
    pub(super) fn new(codec: Compression, buffer: BytesMut, limit: usize) -> Self {
        Self { buffer, filled: 0, limit, codec }
    }

    /// Returns space for `wanted` bytes, capped by the limit. Fails if the limit is already reached.
    pub(super) fn room(&mut self, wanted: usize) -> Result<&mut [u8], CompressionError> {
        self.split_room(wanted).map(|(_, room)| room)
    }

    /// Returns the filled part and the space that [`Self::room`] would return.
    pub(super) fn split_room(&mut self, wanted: usize) -> Result<(&[u8], &mut [u8]), CompressionError> {
        let end = self.filled.saturating_add(wanted).min(self.limit);
        if end == self.filled && wanted > 0 {
            return Err(self.too_large());
        }

        if self.buffer.len() < end {
            let doubled = (2 * self.buffer.len()).min(self.limit);
            self.grow(end.max(doubled));
        }

        let (filled, room) = self.buffer.split_at_mut(self.filled);
        Ok((filled, &mut room[..end - self.filled]))
    }

    /// Returns all free space, doubling the buffer if it is full. For streaming codecs.
    ///
    /// Allows one byte beyond the limit, to distinguish an exact fit from an overflow.
    pub(super) fn growing_room(&mut self, at_least: usize) -> Result<&mut [u8], CompressionError> {
        if self.filled > self.limit {
            return Err(self.too_large());
        }

        if self.filled == self.buffer.len() || self.buffer.len() < at_least {
            let doubled = (2 * self.filled).max(at_least).max(FIRST_ROOM);
            self.grow(doubled.min(self.limit + 1));
        }

        let end = self.buffer.len().min(self.limit + 1);
        Ok(&mut self.buffer[self.filled..end])
    }

    /// Moves the filled part to a new buffer of exactly `length` bytes. Growing the `BytesMut` instead could
    /// take twice the limit, and would zero memory that the operating system supplies already zeroed.
    fn grow(&mut self, length: usize) {
        let mut larger = BytesMut::zeroed(length);
        larger[..self.filled].copy_from_slice(&self.buffer[..self.filled]);
        self.buffer = larger;
    }

    /// Counts `written` bytes of the room as filled.
    pub(super) fn fill(&mut self, written: usize) -> Result<(), CompressionError> {
        self.filled += written;
        if self.filled > self.limit { Err(self.too_large()) } else { Ok(()) }
    }

    pub(super) fn too_large(&self) -> CompressionError {
        CompressionError::TooLarge { codec: self.codec, limit: self.limit }
    }
}
