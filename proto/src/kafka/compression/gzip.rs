//! gzip, by zlib-rs directly: selecting it through flate2 would switch the backend of the application's own flate2.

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

pub(super) fn decompress(mut input: &[u8], output: &mut Output) -> Result<(), CompressionError> {
    let corrupt = |why| CompressionError::corrupt(Compression::Gzip, why);
    let size = last_size(input).min(input.len().saturating_mul(MAX_EXPANSION));
    let mut member = Inflate::new(true, WINDOW_BITS);
    loop {
        // One extra byte detects the end without growing the buffer.
        let room = output.growing_room(size + 1)?;
        let (read, written) = (member.total_in(), member.total_out());
        let status = member.decompress(input, room, InflateFlush::NoFlush);
        let status = status.map_err(|error| corrupt(member.error_message().unwrap_or(error.as_str())))?;
        input = &input[(member.total_in() - read) as usize..];
        output.fill((member.total_out() - written) as usize)?;
        match status {
            Status::Ok => {}
            Status::StreamEnd if input.is_empty() => return Ok(()),
            Status::StreamEnd => member = Inflate::new(true, WINDOW_BITS),
            Status::BufError => return Err(corrupt("unexpected end of data")),
        }
    }
}

/// The uncompressed size in the last member's trailer. Kafka's clients write only one member.
fn last_size(input: &[u8]) -> usize {
    input.last_chunk().map_or(0, |size| u32::from_le_bytes(*size) as usize)
}
