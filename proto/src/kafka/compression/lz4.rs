//! The LZ4 frame format, parsed here so that blocks decompress straight into the reused output.
//!
//! A frame is the magic, a descriptor, a check byte, blocks, an end mark and optionally a content checksum.
//! The descriptor is a byte of flags, a byte with the maximum block size, and optionally the content size.
//! A block is its size, its data and optionally a checksum. All numbers are little-endian.

use super::output::Output;
use super::{Compression, CompressionError, Lz4Header};
use lz4_flex::block::{DecompressError, decompress_into_with_dict};
use twox_hash::XxHash32;

const MAGIC: [u8; 4] = 0x184D_2204_u32.to_le_bytes();

/// The only version of the frame format, which the top two bits of the flags hold.
const VERSION: u8 = 1;
const VERSION_SHIFT: u8 = 6;

// The other flags of a descriptor.
const INDEPENDENT_BLOCKS: u8 = 0x20;
const HAS_BLOCK_CHECKSUMS: u8 = 0x10;
const HAS_CONTENT_SIZE: u8 = 0x08;
const HAS_CONTENT_CHECKSUM: u8 = 0x04;
const HAS_DICTIONARY: u8 = 0x01;

/// The second byte of a descriptor whose blocks have at most 64 KiB.
const BLOCKS_OF_64_KIB: u8 = 0x40;
/// The size of a descriptor without the content size.
const SHORT_DESCRIPTOR: usize = 2;

/// The block size that ends the blocks of a frame.
const END_MARK: u32 = 0;
/// Top bit of a block's size: the block is stored, not compressed.
const STORED: u32 = 1 << 31;
/// How far back a dependent block may refer.
const WINDOW: usize = 64 << 10;
/// The maximum expansion ratio of LZ4, which bounds the allocation for a small block.
const MAX_EXPANSION: usize = 255;

/// Writes a frame of independent blocks of 64 KiB without checksums. Kafka reads no dependent blocks.
pub(super) fn compress(input: &[u8]) -> Vec<u8> {
    let descriptor = [VERSION << VERSION_SHIFT | INDEPENDENT_BLOCKS, BLOCKS_OF_64_KIB];
    let mut out = [&MAGIC[..], &descriptor, &[check_byte(&descriptor)]].concat();

    for plain in input.chunks(WINDOW) {
        let compressed = lz4_flex::block::compress(plain);
        let (block, flag) =
            if compressed.len() < plain.len() { (&compressed[..], 0) } else { (plain, STORED) };
        out.extend((block.len() as u32 | flag).to_le_bytes());
        out.extend(block);
    }

    out.extend(END_MARK.to_le_bytes());
    out
}

/// Decompresses all frames of `input`.
pub(super) fn decompress(
    mut input: &[u8],
    header: Lz4Header,
    output: &mut Output,
) -> Result<(), CompressionError> {
    while !input.is_empty() {
        let (descriptor, blocks) = Descriptor::parse(input, header)?;
        input = decompress_blocks(&descriptor, blocks, output)?;
    }
    Ok(())
}

/// What the header of a frame says about its blocks.
struct Descriptor {
    /// Whether no block refers to the output of earlier ones.
    has_independent_blocks: bool,
    has_block_checksums: bool,
    has_content_checksum: bool,
    max_block_size: usize,
}

impl Descriptor {
    /// Checks the header of `frame`. Returns its descriptor and the bytes after the header.
    fn parse(frame: &[u8], header: Lz4Header) -> Result<(Self, &[u8]), CompressionError> {
        let after_magic = frame.strip_prefix(&MAGIC).ok_or_else(|| corrupt("no frame magic"))?;
        let [flags, block_size_byte, ..] = *after_magic else { return Err(truncated()) };

        let version = flags >> VERSION_SHIFT;
        if version != VERSION {
            return Err(corrupt(format_args!("frame version {version}")));
        }
        if flags & HAS_DICTIONARY != 0 {
            return Err(corrupt("dictionaries are not supported"));
        }

        let content_size_bytes = if flags & HAS_CONTENT_SIZE != 0 { size_of::<u64>() } else { 0 };
        let length = SHORT_DESCRIPTOR + content_size_bytes;
        let check = *after_magic.get(length).ok_or_else(truncated)?;
        let is_standard = check == check_byte(&after_magic[..length]);
        let is_legacy =
            header == Lz4Header::KafkaLegacy && check == check_byte(&frame[..MAGIC.len() + length]);
        if !is_standard && !is_legacy {
            return Err(corrupt(format_args!("header check byte {check:#04x} is wrong")));
        }

        // The codes 4 to 7 stand for 64 KiB, 256 KiB, 1 MiB and 4 MiB.
        let max_block_size = match block_size_byte >> 4 & 7 {
            code @ 4..=7 => 1 << (8 + 2 * code),
            code => return Err(corrupt(format_args!("block size code {code}"))),
        };

        let descriptor = Self {
            has_independent_blocks: flags & INDEPENDENT_BLOCKS != 0,
            has_block_checksums: flags & HAS_BLOCK_CHECKSUMS != 0,
            has_content_checksum: flags & HAS_CONTENT_CHECKSUM != 0,
            max_block_size,
        };
        Ok((descriptor, &after_magic[length + 1..]))
    }
}

/// The checksum of a frame's header: the second byte of its xxHash.
fn check_byte(descriptor: &[u8]) -> u8 {
    (XxHash32::oneshot(0, descriptor) >> 8) as u8
}

/// Decompresses the blocks of one frame, and returns the bytes after that frame.
fn decompress_blocks<'a>(
    descriptor: &Descriptor,
    mut input: &'a [u8],
    output: &mut Output,
) -> Result<&'a [u8], CompressionError> {
    loop {
        let size_field = take_u32(&mut input)?;
        if size_field == END_MARK {
            break;
        }

        let size = (size_field & !STORED) as usize;
        if size > descriptor.max_block_size {
            return Err(corrupt(format_args!("a block of {size} bytes exceeds the frame's maximum")));
        }
        let block = input.get(..size).ok_or_else(truncated)?;
        input = &input[size..];

        if descriptor.has_block_checksums {
            let checksum = take_u32(&mut input)?;
            if checksum != XxHash32::oneshot(0, block) {
                return Err(corrupt("a block's checksum is wrong"));
            }
        }

        if size_field & STORED != 0 {
            copy_stored_block(block, output)?;
        } else {
            decompress_block(descriptor, block, output)?;
        }
    }

    if descriptor.has_content_checksum {
        // The batch has its own checksum, so the content checksum is not verified.
        take_u32(&mut input)?;
    }
    Ok(input)
}

fn copy_stored_block(block: &[u8], output: &mut Output) -> Result<(), CompressionError> {
    let too_large = output.too_large();
    let room = output.room(block.len())?;
    let room = room.get_mut(..block.len()).ok_or(too_large)?;

    room.copy_from_slice(block);
    output.fill(block.len())
}

fn decompress_block(
    descriptor: &Descriptor,
    block: &[u8],
    output: &mut Output,
) -> Result<(), CompressionError> {
    let too_large = output.too_large();
    let wanted = descriptor.max_block_size.min(block.len().saturating_mul(MAX_EXPANSION));
    let (before, room) = output.split_room(wanted)?;
    let is_capped_by_limit = room.len() < wanted;

    let window =
        if descriptor.has_independent_blocks { &[] } else { &before[before.len().saturating_sub(WINDOW)..] };
    match decompress_into_with_dict(block, room, window) {
        Ok(written) => output.fill(written),
        Err(DecompressError::OutputTooSmall { .. }) if is_capped_by_limit => Err(too_large),
        Err(reason) => Err(corrupt(reason)),
    }
}

/// Removes a little-endian number from the start of `input`.
fn take_u32(input: &mut &[u8]) -> Result<u32, CompressionError> {
    let (number, rest) = input.split_first_chunk().ok_or_else(truncated)?;
    *input = rest;
    Ok(u32::from_le_bytes(*number))
}

fn truncated() -> CompressionError {
    corrupt("the frame is truncated")
}

fn corrupt(reason: impl std::fmt::Display) -> CompressionError {
    CompressionError::corrupt(Compression::Lz4, reason)
}
