use super::output::Output;
use super::{Compression, CompressionError};
use std::fmt;
use zstd::zstd_safe::zstd_sys::ZSTD_ErrorCode;
use zstd::zstd_safe::{DCtx, decompress_bound, get_error_name};

/// The error for output that does not fit. The library returns its error codes negated.
const TOO_SMALL: usize = (ZSTD_ErrorCode::ZSTD_error_dstSize_tooSmall as usize).wrapping_neg();

/// A lazily created, reused decoder, which takes about 100 KiB outside Rust's allocator.
///
/// Decoding in one call uses the output as the window. A streaming decoder would allocate the window that the
/// frame declares, which can exceed 128 MiB regardless of the content.
#[derive(Default)]
pub(super) struct State {
    decoder: Option<DCtx<'static>>,
}

impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("State").field("ready", &self.decoder.is_some()).finish()
    }
}

impl State {
    /// Decompresses all frames of `input`, with or without a declared content size.
    pub(super) fn decompress(&mut self, input: &[u8], output: &mut Output) -> Result<(), CompressionError> {
        // For a frame without a content size, the bound comes from the block count.
        let bound = decompress_bound(input).map_err(corrupt)?;
        let bound = usize::try_from(bound).unwrap_or(usize::MAX);

        let too_large = output.too_large();
        let room = output.room(bound)?;
        let is_capped_by_limit = room.len() < bound;

        let decoder = self.decoder.get_or_insert_default();
        match decoder.decompress(room, input) {
            Ok(written) => output.fill(written),
            Err(TOO_SMALL) if is_capped_by_limit => Err(too_large),
            Err(code) => Err(corrupt(code)),
        }
    }

    /// The decoder's memory use in bytes.
    #[cfg(test)]
    pub(super) fn size(&self) -> usize {
        self.decoder.as_ref().map_or(0, DCtx::sizeof)
    }
}

fn corrupt(code: usize) -> CompressionError {
    CompressionError::corrupt(Compression::Zstd, get_error_name(code))
}
