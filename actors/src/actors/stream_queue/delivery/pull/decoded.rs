//! The pulled stream of a subscription that has a decoder.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_util::Stream;

use crate::actors::stream_queue::KafkaStream;
use crate::data::record::decoder::Decoder;
use crate::data::record::{ConsumeError, Record};

/// A [`KafkaStream`] of decoded records, from
/// [`ConsumerHandle::decoded_streams`](crate::ConsumerHandle::decoded_streams). Order, acknowledgements and
/// cancel safety are the same.
///
/// A record that cannot be decoded is never acknowledged. It blocks its partition like an unreadable one: the
/// error repeats with a backoff until the record is [skipped](crate::ConsumerHandle::skip). To receive such
/// records and continue, use [`Decoder::as_value`]. While the decoder is
/// [not ready](crate::decoder::NotReady), the partition waits without an error.
pub struct DecodedStream<T> {
    pub(crate) stream: KafkaStream,
    pub(crate) decoder: Arc<dyn Decoder<Output = T>>,
}

impl<T> DecodedStream<T> {
    /// Acknowledges all records that this stream has returned so far.
    pub fn ack(&mut self) {
        self.stream.ack();
    }
}

impl<T: 'static> Stream for DecodedStream<T> {
    type Item = Result<Record<T>, ConsumeError>;

    fn poll_next(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self { stream, decoder } = self.get_mut();

        while let Some(record) = ready!(stream.poll_undecided(task)?) {
            match record.decode_with(&**decoder) {
                Ok(record) => {
                    stream.hand_out_record(&record);
                    return Poll::Ready(Some(Ok(record)));
                }
                Err(error) => {
                    // There is no error to report while the decoder is not ready. Another partition may have
                    // a record.
                    if let Some(error) = stream.undecodable(error) {
                        return Poll::Ready(Some(Err(error)));
                    }
                }
            }
        }
        Poll::Ready(None)
    }
}

impl<T> fmt::Debug for DecodedStream<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DecodedStream").field("stream", &self.stream).finish_non_exhaustive()
    }
}
