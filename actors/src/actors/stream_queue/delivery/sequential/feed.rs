//! The unit of delivery: one record or a batch.

use std::any::TypeId;
use std::sync::Arc;

use actix::Message;
use kafka_troupe_proto::kafka::compression::Decompressor;

use crate::actors::stream_queue::Tally;
use crate::actors::stream_queue::delivery::reader::{ChunkReader, Step};
use crate::actors::stream_queue::telemetry::handler_span::Spanned;
use crate::data::record::batch::RecordBatch;
use crate::data::record::decoder::{DecodeError, Decoder, Undecoded};
use crate::data::record::{HandlerResult, Record};

/// How a driver feeds its handler from a chunk.
pub(crate) trait Feed: Clone + Unpin + 'static {
    /// The message that the handler receives.
    type Message: Message<Result = HandlerResult> + Spanned + 'static;

    /// Delivers the next record or batch.
    fn step<T>(
        &self,
        reader: &mut ChunkReader,
        decompressor: &mut Decompressor,
        deliver: impl FnOnce(Self::Message) -> T,
    ) -> Step<Result<T, DecodeError>>;

    /// Returns the next delivery if it needs none of the rarer work of [`step`](Self::step).
    fn next_usual(&self, _: &mut ChunkReader) -> Option<Result<Self::Message, DecodeError>> {
        None
    }

    /// Acknowledges the last delivery, unless the handler has ignored a decoder that was not ready.
    fn handled(reader: &mut ChunkReader, tally: &mut Tally) -> Option<DecodeError>;

    /// Returns the half-open offset range that failed. If `place` names a record of the last delivery, the records
    /// before it are acknowledged.
    fn failed(reader: &mut ChunkReader, place: Option<i64>) -> Option<(i64, i64)>;

    /// Continues at `offset` after a failure: skips the records before it, and redelivers the rest.
    fn resume_at(reader: &mut ChunkReader, offset: i64);
}

/// Records, one by one.
pub(crate) struct OneByOne<D>(Arc<D>);

impl<D> OneByOne<D> {
    pub(crate) fn new(decoder: Arc<D>) -> Self {
        Self(decoder)
    }
}

impl<D> Clone for OneByOne<D> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<D: Decoder> Feed for OneByOne<D> {
    type Message = Record<D::Output>;

    #[inline(always)]
    fn step<T>(
        &self,
        reader: &mut ChunkReader,
        decompressor: &mut Decompressor,
        deliver: impl FnOnce(Self::Message) -> T,
    ) -> Step<Result<T, DecodeError>> {
        reader.step(decompressor, |record| record.decode_with(&*self.0).map(deliver))
    }

    #[inline(always)]
    fn next_usual(&self, reader: &mut ChunkReader) -> Option<Result<Self::Message, DecodeError>> {
        Some(reader.next_usual()?.decode_with(&*self.0))
    }

    #[inline(always)]
    fn handled(reader: &mut ChunkReader, tally: &mut Tally) -> Option<DecodeError> {
        if reader.handled() {
            tally.add();
        }
        None
    }

    fn failed(reader: &mut ChunkReader, _: Option<i64>) -> Option<(i64, i64)> {
        reader.first_held().map(|offset| (offset, offset + 1))
    }

    fn resume_at(reader: &mut ChunkReader, offset: i64) {
        match reader.first_held() {
            Some(failed) if failed < offset => reader.skip(),
            _ => reader.again(),
        }
    }
}

/// Batches of records.
pub(crate) struct InBatches<T> {
    decoder: Arc<dyn Decoder<Output = T>>,
    is_undecoded: bool,
    most: u32,
}

impl<T> InBatches<T> {
    pub(crate) fn new<D: Decoder<Output = T>>(decoder: D, most: usize) -> Self {
        let is_undecoded = TypeId::of::<D>() == TypeId::of::<Undecoded>();
        Self {
            decoder: Arc::new(decoder),
            is_undecoded,
            most: u32::try_from(most).unwrap_or(u32::MAX).max(1),
        }
    }
}

impl<T> Clone for InBatches<T> {
    fn clone(&self) -> Self {
        Self { decoder: Arc::clone(&self.decoder), ..*self }
    }
}

impl<O: 'static> Feed for InBatches<O> {
    type Message = RecordBatch<O>;

    fn step<T>(
        &self,
        reader: &mut ChunkReader,
        decompressor: &mut Decompressor,
        deliver: impl FnOnce(Self::Message) -> T,
    ) -> Step<Result<T, DecodeError>> {
        let partition = Arc::clone(reader.partition());
        reader.step_portion(decompressor, self.most, |portion| {
            let portion = if self.is_undecoded { portion.undecoded() } else { portion };
            let batch = RecordBatch::new(partition, portion, Arc::clone(&self.decoder));
            Ok(deliver(if self.decoder.may_wait() { batch.when_ready()? } else { batch }))
        })
    }

    fn handled(reader: &mut ChunkReader, tally: &mut Tally) -> Option<DecodeError> {
        let not_ready = reader.not_ready();
        if not_ready.is_none() {
            tally.add_all(reader.portion_handled());
        }
        not_ready
    }

    fn failed(reader: &mut ChunkReader, place: Option<i64>) -> Option<(i64, i64)> {
        reader.portion_failed(place)
    }

    fn resume_at(reader: &mut ChunkReader, offset: i64) {
        reader.resume_at(offset);
    }
}
