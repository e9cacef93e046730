//! Handlers of single records. The sequential driver, the concurrent one and that of a share group can each
//! run one.
//!
//! They are declared here because each includes the sequential driver's fast path, through [`ChunkCallee`].

use std::sync::Arc;
use std::task::{Context as Task, Poll};

use super::callee::ChunkCallee;
use crate::actors::stream_queue::StreamHandling;
use crate::actors::stream_queue::delivery::handler::answer::Answer;
use crate::actors::stream_queue::delivery::handler::{Call, Decoding, Drive, Host, decode, wrapping};
use crate::data::record::decoder::Decoder;
use crate::data::record::{HandlerError, Record};

/// A running handler of single records, with its decoder.
pub(crate) trait RecordCallee: ChunkCallee {
    /// Decodes a clone of the record, and begins its call. `wrapped` is the result of
    /// [`wrapping::if_wanted`].
    ///
    /// # Errors
    /// The error or the panic of the decoder. The handler has then not been called.
    fn call_with(
        &mut self,
        record: &Record,
        wrapped: Option<&StreamHandling>,
    ) -> Result<Answer, HandlerError>;
}

/// A driver that delivers single records.
pub(crate) trait RecordDriver {
    /// Delivers records until the driver has to wait. Ready when the stream has ended.
    fn poll(&mut self, callee: &mut dyn RecordCallee, task: &mut Task<'_>) -> Poll<()>;

    /// Continues the calls that have begun, and begins no other. Only the drivers of an attached actor need
    /// this, while they wait for their turn on its thread.
    fn continue_calls(&mut self, _callee: &mut dyn RecordCallee, _task: &mut Task<'_>) {}
}

/// Starts instances of a handler of single records, each with a driver of the caller's choice.
#[derive(Clone)]
pub(crate) struct RecordHost {
    start: Arc<dyn Fn(Box<dyn RecordDriver>) + Send + Sync>,
    pub(crate) is_cancellable: bool,
}

impl RecordHost {
    pub(crate) fn new<D: Decoder>(decoder: D, host: impl Host<Record<D::Output>>) -> Self {
        let decoder = Arc::new(decoder);
        let is_cancellable = host.is_cancellable();
        let start = move |driver| host.start(Records { driver, decoder: Arc::clone(&decoder) });

        Self { start: Arc::new(start), is_cancellable }
    }

    /// Starts an instance on the current thread.
    pub(crate) fn start(&self, driver: Box<dyn RecordDriver>) {
        (self.start)(driver);
    }
}

/// A driver of single records, with their decoder.
pub(crate) struct Records<D> {
    pub(crate) driver: Box<dyn RecordDriver>,
    pub(crate) decoder: Arc<D>,
}

impl<D: Decoder> Drive for Records<D> {
    type Message = Record<D::Output>;

    fn poll(&mut self, handler: &mut impl Call<Self::Message>, task: &mut Task<'_>) -> Poll<()> {
        self.driver.poll(&mut Decoding { decoder: &*self.decoder, handler }, task)
    }
}

impl<D: Decoder, H: Call<Record<D::Output>>> RecordCallee for Decoding<'_, &D, H> {
    fn call_with(
        &mut self,
        record: &Record,
        wrapped: Option<&StreamHandling>,
    ) -> Result<Answer, HandlerError> {
        let decoded = decode_clone(record, self.decoder)?;
        Ok(wrapping::call(self.handler, decoded, wrapped))
    }
}

/// A function of its own, so that it is compiled for each decoder and not for each handler.
#[inline]
fn decode_clone<D: Decoder>(record: &Record, decoder: &D) -> Result<Record<D::Output>, HandlerError> {
    decode(|| record.clone().decode_with(decoder))
}
