use super::output::Output;
use super::{Compression, CompressionError};
use flate2::bufread::{GzEncoder, MultiGzDecoder};
use std::io::Read;

/// The maximum expansion ratio of DEFLATE.
const MAX_EXPANSION: usize = 1032;

pub(super) fn compress(input: &[u8]) -> Option<Vec<u8>> {
    let mut output = Vec::new();
    GzEncoder::new(input, flate2::Compression::default()).read_to_end(&mut output).ok()?;
    Some(output)
}

pub(super) fn decompress(input: &[u8], output: &mut Output) -> Result<(), CompressionError> {
    let mut decoder = MultiGzDecoder::new(input);
    let size = last_size(input).min(input.len().saturating_mul(MAX_EXPANSION));
    loop {
        // One extra byte detects the end without growing the buffer.
        let room = output.growing_room(size + 1)?;
        let read = decoder.read(room).map_err(|e| CompressionError::corrupt(Compression::Gzip, e))?;
        if read == 0 {
            return Ok(());
        }
        output.fill(read)?;
    }
}

/// The uncompressed size in the last member's trailer. Kafka's clients write only one member.
fn last_size(input: &[u8]) -> usize {
    input.last_chunk().map_or(0, |size| u32::from_le_bytes(*size) as usize)
}
