//! Decodes the records of a batch, and passes them to the handler. Only this part of the driver is generic.

use std::ops::Range;
use std::sync::Arc;
use std::task::{Context as Task, Poll};

use super::GatheringDriver;
use super::batches::Decoded;
use super::queued_run::QueuedRun;
use crate::actors::stream_queue::StreamHandling;
use crate::actors::stream_queue::delivery::handler::answer::Answer;
use crate::actors::stream_queue::delivery::handler::{Call, Callee, Decoding, Drive, decode, wrapping};
use crate::actors::stream_queue::delivery::in_flight::RecordRun;
use crate::data::lease::BootInstant;
use crate::data::record::batch::RecordBatch;
use crate::data::record::decoder::Decoder;
use crate::data::record::{Gathered, HandlerResult, Record};

/// A running handler of batches, with its decoder.
pub(super) trait GatheredCallee: Callee {
    /// Begins an empty batch with room for `capacity` records.
    fn new_batch(&mut self, capacity: usize) -> &mut dyn Decoded;

    /// Begins the call of the latest batch, which consists of `runs`. `wrapped` is the result of
    /// [`wrapping::if_wanted`].
    fn call_with_batch(&mut self, runs: &[QueuedRun], wrapped: Option<&StreamHandling>) -> Answer;
}

/// A driver of gathered batches, with their decoder.
pub(in crate::actors::stream_queue::delivery) struct Gathering<D> {
    pub(crate) driver: GatheringDriver,
    pub(crate) decoder: Arc<D>,
}

impl<D: Decoder> Drive for Gathering<D> {
    type Message = Gathered<D::Output>;

    fn poll(&mut self, handler: &mut impl Call<Self::Message>, task: &mut Task<'_>) -> Poll<()> {
        let decoder = NextBatch { decoder: &*self.decoder, records: Vec::new() };
        self.driver.poll(&mut Decoding { decoder, handler }, task)
    }
}

impl<D: Decoder, H: Call<Gathered<D::Output>>> GatheredCallee for Decoding<'_, NextBatch<'_, D>, H> {
    fn new_batch(&mut self, capacity: usize) -> &mut dyn Decoded {
        self.decoder.records = Vec::with_capacity(capacity);
        &mut self.decoder
    }

    fn call_with_batch(&mut self, _: &[QueuedRun], wrapped: Option<&StreamHandling>) -> Answer {
        let batch = Gathered::new(std::mem::take(&mut self.decoder.records));
        wrapping::call(self.handler, batch, wrapped)
    }
}

/// The decoded records of the next call, and the decoder that adds to them.
struct NextBatch<'a, D: Decoder> {
    decoder: &'a D,
    records: Vec<Record<D::Output>>,
}

impl<D: Decoder> Decoded for NextBatch<'_, D> {
    fn len(&self) -> usize {
        self.records.len()
    }

    fn extend(&mut self, run: &RecordRun) -> HandlerResult {
        decode(|| {
            for record in run.records() {
                self.records.push(record.decode_with(self.decoder)?);
            }
            Ok(())
        })
    }

    fn remove(&mut self, records: Range<usize>) {
        self.records.drain(records);
    }
}

/// A driver of batches of one partition, with their decoder.
pub(in crate::actors::stream_queue::delivery) struct InBatches<D> {
    pub(crate) driver: GatheringDriver,
    pub(crate) decoder: Arc<D>,
}

impl<D: Decoder> Drive for InBatches<D> {
    type Message = RecordBatch<D::Output>;

    fn poll(&mut self, handler: &mut impl Call<Self::Message>, task: &mut Task<'_>) -> Poll<()> {
        let decoder = NextValues { decoder: &self.decoder, values: Vec::new(), began: None };
        self.driver.poll(&mut Decoding { decoder, handler }, task)
    }
}

impl<D: Decoder, H: Call<RecordBatch<D::Output>>> GatheredCallee for Decoding<'_, NextValues<'_, D>, H> {
    fn new_batch(&mut self, capacity: usize) -> &mut dyn Decoded {
        self.decoder.values = Vec::with_capacity(capacity);
        self.decoder.began = Some(BootInstant::now());
        &mut self.decoder
    }

    fn call_with_batch(&mut self, runs: &[QueuedRun], wrapped: Option<&StreamHandling>) -> Answer {
        let segments = runs.iter().map(|queued| queued.run.segment().clone()).collect();
        let values = std::mem::take(&mut self.decoder.values);
        let decoder = Arc::clone(self.decoder.decoder);
        let began = self.decoder.began.expect("`new_batch` precedes each call");

        wrapping::call(self.handler, RecordBatch::new(segments, values, decoder, began), wrapped)
    }
}

/// The decoded values of the next [`RecordBatch`], and the decoder that adds to them.
struct NextValues<'a, D: Decoder> {
    decoder: &'a Arc<D>,
    values: Vec<D::Output>,
    began: Option<BootInstant>,
}

impl<D: Decoder> Decoded for NextValues<'_, D> {
    fn len(&self) -> usize {
        self.values.len()
    }

    fn extend(&mut self, run: &RecordRun) -> HandlerResult {
        decode(|| run.segment().decode_into(&mut self.values, &**self.decoder))
    }

    fn remove(&mut self, records: Range<usize>) {
        self.values.drain(records);
    }
}
