//! How the sequential driver calls a handler with a record.

use std::task::{Context as Task, Poll};

use kafka_troupe_proto::kafka::compression::Decompressor;

use super::Driver;
use crate::actors::stream_queue::StreamHandling;
use crate::actors::stream_queue::delivery::handler::answer::Answer;
use crate::actors::stream_queue::delivery::handler::{Call, Callee, Decoding, wrapping};
use crate::actors::stream_queue::delivery::reader::{ChunkReader, ReadStep};
use crate::data::record::decoder::Decoder;
use crate::data::record::{HandlerError, Record};

/// The answer of a call, unless the decoder has prevented the call.
pub(crate) type CallOrDecodeError = Result<Answer, HandlerError>;

/// A running handler with its decoder, which receives records directly from a chunk.
pub(crate) trait ChunkCallee: Callee {
    /// Delivers the next record. `wrapped` is the result of [`wrapping::if_wanted`].
    fn step(
        &mut self,
        reader: &mut ChunkReader,
        decompressor: &mut Decompressor,
        wrapped: Option<&StreamHandling>,
    ) -> ReadStep<CallOrDecodeError>;

    /// Delivers up to `left` records that need none of the rarer work of [`step`](Self::step), and counts
    /// `left` down.
    fn read_fast_path(&mut self, driver: &mut Driver, left: &mut u32, task: &mut Task<'_>) -> Poll<()>;
}

impl<D: Decoder, H: Call<Record<D::Output>>> ChunkCallee for Decoding<'_, &D, H> {
    fn step(
        &mut self,
        reader: &mut ChunkReader,
        decompressor: &mut Decompressor,
        wrapped: Option<&StreamHandling>,
    ) -> ReadStep<CallOrDecodeError> {
        step_record(reader, decompressor, &mut |record| {
            let decoded = record.decode_with(self.decoder)?;
            Ok(wrapping::call(self.handler, decoded, wrapped))
        })
    }

    fn read_fast_path(&mut self, driver: &mut Driver, left: &mut u32, task: &mut Task<'_>) -> Poll<()> {
        driver.read_fast_path(left, self.decoder, self.handler, task)
    }
}

/// The one copy of [`ChunkReader::step`] that all handlers share.
pub(super) fn step_record(
    reader: &mut ChunkReader,
    decompressor: &mut Decompressor,
    deliver: &mut dyn FnMut(Record) -> CallOrDecodeError,
) -> ReadStep<CallOrDecodeError> {
    reader.step(decompressor, deliver)
}
