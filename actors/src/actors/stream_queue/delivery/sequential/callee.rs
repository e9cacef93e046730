//! How the sequential driver calls a handler with one record or with a batch.

use std::any::TypeId;
use std::ops::Range;
use std::sync::Arc;
use std::task::{Context as Task, Poll};

use kafka_troupe_proto::kafka::compression::Decompressor;

use super::Driver;
use crate::actors::stream_queue::Handling;
use crate::actors::stream_queue::delivery::handler::answer::Answer;
use crate::actors::stream_queue::delivery::handler::{Call, Callee, Decoding, Drive, wrapping};
use crate::actors::stream_queue::delivery::reader::{ChunkReader, ReadStep};
use crate::data::record::batch::RecordBatch;
use crate::data::record::decoder::{Decoder, Undecoded};
use crate::data::record::{HandlerError, Record};

/// The answer of a call, unless the decoder has prevented the call.
pub(crate) type CallOrDecodeError = Result<Answer, HandlerError>;

/// A running handler with its decoder, which receives records directly from a chunk.
pub(crate) trait ChunkCallee: Callee {
    /// Delivers the next record or batch. `wrapped` is the result of [`wrapping::if_wanted`].
    fn step(
        &mut self,
        reader: &mut ChunkReader,
        decompressor: &mut Decompressor,
        wrapped: Option<&Handling>,
    ) -> ReadStep<CallOrDecodeError>;

    /// Delivers up to `left` records that need none of the rarer work of [`step`](Self::step), and counts
    /// `left` down.
    fn read_fast_path(&mut self, driver: &mut Driver, left: &mut u32, task: &mut Task<'_>) -> Poll<()>;
}

/// What one call of the handler receives.
#[derive(Clone, Copy)]
pub(crate) enum Unit {
    Record,
    Batch,
}

impl Unit {
    /// Returns the offsets of the last delivery that have failed. If `blamed` names a record of a batch, only
    /// that one has failed, and the records before it are acknowledged.
    pub(super) fn fail(self, reader: &mut ChunkReader, blamed: Option<i64>) -> Option<Range<i64>> {
        match self {
            Self::Record => reader.first_held().map(|offset| offset..offset + 1),
            Self::Batch => reader.fail_batch(blamed),
        }
    }

    /// Continues at `offset` after a failure: skips the records before it, and redelivers the rest.
    pub(super) fn resume_at(self, reader: &mut ChunkReader, offset: i64) {
        match self {
            Self::Record if reader.first_held().is_some_and(|failed| failed < offset) => reader.skip_record(),
            Self::Record => reader.redeliver_record(),
            Self::Batch => reader.resume_at(offset),
        }
    }
}

impl<D: Decoder, H: Call<Record<D::Output>>> ChunkCallee for Decoding<'_, &D, H> {
    fn step(
        &mut self,
        reader: &mut ChunkReader,
        decompressor: &mut Decompressor,
        wrapped: Option<&Handling>,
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

/// A driver of batches of one partition, with their decoder.
pub(crate) struct InBatches<T> {
    pub(crate) driver: Driver,
    pub(crate) decoder: Arc<BatchDecoder<T>>,
}

impl<T: 'static> Drive for InBatches<T> {
    type Message = RecordBatch<T>;

    fn poll(&mut self, handler: &mut impl Call<Self::Message>, task: &mut Task<'_>) -> Poll<()> {
        self.driver.poll(&mut Decoding { decoder: &*self.decoder, handler }, task)
    }
}

/// The decoder of a subscription's batches, and their size.
pub(crate) struct BatchDecoder<T> {
    decoder: Arc<dyn Decoder<Output = T>>,
    /// The decoder is [`Undecoded`], so no record can fail to decode.
    is_undecoded: bool,
    max_records: u32,
}

impl<T: 'static> BatchDecoder<T> {
    pub(crate) fn new<D: Decoder<Output = T>>(decoder: D, max_records: usize) -> Self {
        Self {
            decoder: Arc::new(decoder),
            is_undecoded: TypeId::of::<D>() == TypeId::of::<Undecoded>(),
            max_records: u32::try_from(max_records).unwrap_or(u32::MAX).max(1),
        }
    }

    fn step(
        &self,
        reader: &mut ChunkReader,
        decompressor: &mut Decompressor,
        deliver: &mut dyn FnMut(RecordBatch<T>) -> Answer,
    ) -> ReadStep<CallOrDecodeError> {
        let claim = Arc::clone(reader.claim());

        reader.step_batch(decompressor, self.max_records, |contents| {
            let contents = if self.is_undecoded { contents.undecoded() } else { contents };
            let batch = RecordBatch::new(claim, contents, Arc::clone(&self.decoder));
            let batch = if self.decoder.may_wait() { batch.when_ready()? } else { batch };
            Ok(deliver(batch))
        })
    }
}

impl<T: 'static, H: Call<RecordBatch<T>>> ChunkCallee for Decoding<'_, &BatchDecoder<T>, H> {
    fn step(
        &mut self,
        reader: &mut ChunkReader,
        decompressor: &mut Decompressor,
        wrapped: Option<&Handling>,
    ) -> ReadStep<CallOrDecodeError> {
        self.decoder.step(reader, decompressor, &mut |batch| wrapping::call(self.handler, batch, wrapped))
    }

    /// Batches have no fast path.
    fn read_fast_path(&mut self, _: &mut Driver, _: &mut u32, _: &mut Task<'_>) -> Poll<()> {
        Poll::Ready(())
    }
}
