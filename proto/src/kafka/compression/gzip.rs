//! gzip, by zlib-rs directly: selecting it through flate2 would switch the backend of the application's own
//! flate2.

use super::output::Output;
use super::{Compression, CompressionError};
use zlib_rs::{DeflateConfig, Inflate, InflateFlush, ReturnCode, Status};

/// The maximum expansion ratio of DEFLATE.
const MAX_EXPANSION: usize = 1032;
/// The largest window, plus zlib's flag for gzip framing.
const WINDOW_BITS: u8 = 15 + 16;
/// The bytes of a gzip header and trailer.
const FRAMING: usize = 18;

pub(super) fn compress(input: &[u8]) -> Option<Vec<u8>> {
    let mut room = vec![0; zlib_rs::compress_bound(input.len()) + FRAMING];
    let config = DeflateConfig { window_bits: WINDOW_BITS.into(), ..DeflateConfig::default() };
    let (output, code) = zlib_rs::compress_slice(&mut room, input, config);
    (code == ReturnCode::Ok).then(|| output.to_vec())
}

/// Decompresses all gzip members of `input`.
pub(super) fn decompress(mut input: &[u8], output: &mut Output) -> Result<(), CompressionError> {
    let corrupt = |reason| CompressionError::corrupt(Compression::Gzip, reason);
    let expected_size = last_member_size(input).min(input.len().saturating_mul(MAX_EXPANSION));

    let mut member = new_member();
    loop {
        // With one spare byte, the decoder finds the end of the data before the buffer is full and must grow.
        let room = output.growing_room(expected_size + 1)?;
        let read_before = member.total_in();
        let written_before = member.total_out();

        let status = member.decompress(input, room, InflateFlush::NoFlush);
        let status = status.map_err(|error| corrupt(member.error_message().unwrap_or(error.as_str())))?;

        input = &input[(member.total_in() - read_before) as usize..];
        output.fill((member.total_out() - written_before) as usize)?;

        match status {
            Status::Ok => {}
            Status::StreamEnd if input.is_empty() => return Ok(()),
            Status::StreamEnd => member = new_member(),
            Status::BufError => return Err(corrupt("unexpected end of data")),
        }
    }
}

/// A decoder that expects the header of a gzip member.
fn new_member() -> Inflate {
    Inflate::new(true, WINDOW_BITS)
}

/// The uncompressed size in the last member's trailer. Kafka's clients write only one member.
fn last_member_size(input: &[u8]) -> usize {
    input.last_chunk().map_or(0, |size| u32::from_le_bytes(*size) as usize)
}
