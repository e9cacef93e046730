//! Snappy, as one bare block or in the stream format of xerial's Java library.
//!
//! A stream is a header and then blocks, each after its size as a big-endian 32-bit number.

use super::output::Output;
use super::{Compression, CompressionError};

/// The start of a xerial stream. Two version numbers follow, whose values vary between writers.
const XERIAL_MAGIC: &[u8; 8] = b"\x82SNAPPY\0";
/// The versions that Troupe writes: version 1, which readers from version 1 can read.
const XERIAL_VERSIONS: [u8; 8] = [0, 0, 0, 1, 0, 0, 0, 1];
/// The size of the magic and the versions.
const XERIAL_HEADER: usize = 16;
/// The uncompressed size of the blocks that xerial's library writes.
const XERIAL_BLOCK: usize = 32 << 10;

/// A bound on Snappy's expansion ratio, whose densest element encodes 64 bytes in 3. A block that claims more
/// is corrupt, and must not cause an allocation.
const MAX_EXPANSION: usize = 32;

/// Writes a xerial stream.
pub(super) fn compress(input: &[u8]) -> Option<Vec<u8>> {
    let mut out = [*XERIAL_MAGIC, XERIAL_VERSIONS].concat();
    let mut encoder = snap::raw::Encoder::new();

    for block in input.chunks(XERIAL_BLOCK) {
        let block = encoder.compress_vec(block).ok()?;
        out.extend((block.len() as u32).to_be_bytes());
        out.extend(block);
    }
    Some(out)
}

pub(super) fn decompress(input: &[u8], output: &mut Output) -> Result<(), CompressionError> {
    if !input.starts_with(XERIAL_MAGIC) {
        return decompress_block(input, output);
    }

    let mut rest = input;
    while !rest.is_empty() {
        if rest.starts_with(XERIAL_MAGIC) {
            // Accept concatenated streams, as xerial's reader does.
            rest = rest.get(XERIAL_HEADER..).ok_or_else(|| corrupt("a frame header is truncated"))?;
            continue;
        }

        let (size, after) = rest.split_first_chunk().ok_or_else(|| corrupt("a block's size is truncated"))?;
        let size = u32::from_be_bytes(*size) as usize;
        let block = after.get(..size).ok_or_else(|| corrupt("the last block is truncated"))?;
        decompress_block(block, output)?;
        rest = &after[size..];
    }
    Ok(())
}

fn decompress_block(input: &[u8], output: &mut Output) -> Result<(), CompressionError> {
    let length = snap::raw::decompress_len(input).map_err(corrupt)?;
    if length > input.len() * MAX_EXPANSION {
        return Err(corrupt("a block claims more than its bytes can hold"));
    }

    let too_large = output.too_large();
    let room = output.room(length)?;
    if room.len() < length {
        return Err(too_large);
    }

    let written = snap::raw::Decoder::new().decompress(input, room).map_err(corrupt)?;
    output.fill(written)
}

fn corrupt(reason: impl std::fmt::Display) -> CompressionError {
    CompressionError::corrupt(Compression::Snappy, reason)
}
