//! Decompression of record batches into bounded, reused buffers, and compression of the records that Troupe
//! writes.

mod gzip;
mod lz4;
mod output;
mod snappy;
mod zstd;

use bytes::Bytes;
use output::{Output, Pool};
use std::fmt;

/// Default bound of one batch's decompressed size: 64 MiB.
pub const DEFAULT_LIMIT: usize = 64 << 20;

/// The bits of the attributes of a batch or message that hold the number of its codec.
pub(crate) const CODEC_MASK: i16 = 0x07;

/// Compresses `input` as Kafka's Java client reads it. Returns `None` without a codec, or if the codec fails.
pub(crate) fn compress(codec: Compression, input: &[u8]) -> Option<Vec<u8>> {
    match codec {
        Compression::Gzip => gzip::compress(input),
        Compression::Snappy => snappy::compress(input),
        Compression::Lz4 => Some(lz4::compress(input)),
        Compression::Zstd => ::zstd::bulk::compress(input, ::zstd::DEFAULT_COMPRESSION_LEVEL).ok(),
        Compression::None => None,
    }
}

/// A batch's codec, as its attributes name it (Kafka property `compression.type`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Compression {
    /// Not compressed.
    None,
    /// RFC 1952, one or more members.
    Gzip,
    /// Framed as by xerial's Java library, or one bare block.
    Snappy,
    /// LZ4 frame format.
    Lz4,
    /// RFC 8878, one or more frames. Requires magic 2 and Fetch 10 or later.
    Zstd,
}

impl Compression {
    /// The codec in the low three bits of a batch's attributes.
    pub const fn from_attributes(attributes: i16) -> Result<Self, CompressionError> {
        match attributes & CODEC_MASK {
            0 => Ok(Self::None),
            1 => Ok(Self::Gzip),
            2 => Ok(Self::Snappy),
            3 => Ok(Self::Lz4),
            4 => Ok(Self::Zstd),
            other => Err(CompressionError::UnknownCodec(other)),
        }
    }

    /// The codec's number, for a batch's attributes.
    pub(crate) const fn attribute(self) -> i16 {
        match self {
            Self::None => 0,
            Self::Gzip => 1,
            Self::Snappy => 2,
            Self::Lz4 => 3,
            Self::Zstd => 4,
        }
    }
}

impl fmt::Display for Compression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        })
    }
}

/// Why a batch could not be decompressed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CompressionError {
    /// A codec number that Kafka does not define.
    #[error("codec number {0} is unknown")]
    UnknownCodec(i16),
    /// The output would exceed the limit.
    #[error("{codec} data decompresses to more than the limit of {limit} bytes")]
    TooLarge {
        /// The codec.
        codec: Compression,
        /// The limit, in bytes.
        limit: usize,
    },
    /// The compressed data is corrupt.
    #[error("corrupt {codec} data: {reason}")]
    Corrupt {
        /// The codec.
        codec: Compression,
        /// The codec's error message.
        reason: String,
    },
}

impl CompressionError {
    fn corrupt(codec: Compression, reason: impl fmt::Display) -> Self {
        Self::Corrupt { codec, reason: reason.to_string() }
    }
}

/// The accepted LZ4 frame header checksums. Old Kafka clients computed the checksum incorrectly.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lz4Header {
    /// Only the standard checksum (magic 2).
    Standard,
    /// The standard checksum, or one that also covers the frame's magic number (KAFKA-3160; magic 0 and 1).
    KafkaLegacy,
}

/// Decompresses batches, reusing buffers and codec state.
///
/// An output buffer is reused once all its slices are dropped. One buffer is enough if each batch and its
/// records are dropped before the next is decoded.
#[derive(Debug)]
pub struct Decompressor {
    limit: usize,
    pool: Pool,
    zstd: zstd::State,
}

impl Default for Decompressor {
    fn default() -> Self {
        Self::new(DEFAULT_LIMIT)
    }
}

impl Decompressor {
    /// Creates a decompressor that limits each batch to `limit` bytes (at most 2 GiB). Growing a buffer
    /// copies it, so peak memory can approach twice the limit.
    pub fn new(limit: usize) -> Self {
        Self { limit: limit.min(i32::MAX as usize), pool: Pool::default(), zstd: zstd::State::default() }
    }

    /// Decompresses `input`. Uncompressed input is returned without a copy.
    pub fn decompress(
        &mut self,
        codec: Compression,
        input: &Bytes,
        lz4_header: Lz4Header,
    ) -> Result<Bytes, CompressionError> {
        if codec == Compression::None || input.is_empty() {
            return Ok(input.clone());
        }

        let mut output = Output::new(codec, self.pool.take(), self.limit);
        let outcome = self.run_codec(codec, input, lz4_header, &mut output);

        // The buffer returns to the pool even after an error.
        let decompressed = self.pool.keep(output);
        outcome.map(|()| decompressed)
    }

    fn run_codec(
        &mut self,
        codec: Compression,
        input: &[u8],
        lz4_header: Lz4Header,
        output: &mut Output,
    ) -> Result<(), CompressionError> {
        match codec {
            Compression::Gzip => gzip::decompress(input, output),
            Compression::Snappy => snappy::decompress(input, output),
            Compression::Lz4 => lz4::decompress(input, lz4_header, output),
            Compression::Zstd => self.zstd.decompress(input, output),
            Compression::None => unreachable!("`decompress` returns uncompressed input as it is"),
        }
    }
}

#[cfg(test)]
mod tests;
