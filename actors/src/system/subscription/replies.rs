//! A pulled stream under the failure policy: a handler that passes each call to the application's loop.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::Stream;
use tokio::sync::{mpsc, oneshot};

use super::{Subscribed, Subscription};
use crate::data::observed::{self, Delivery};
use crate::data::record::decoder::Decoder;
use crate::data::record::{HandlerError, HandlerResult, Record};

/// The records of [`Subscription::pull_with_replies`], each with the [`Reply`] that decides its fate. The
/// stream ends after the member has shut down, and `next()` is cancel-safe.
///
/// A revocation or a shutdown waits for the replies, so keep pulling during a shutdown, or drop the stream
/// first.
#[derive(Debug)]
pub struct ReplyStream<T = ()>(mpsc::UnboundedReceiver<(Record<T>, Reply)>);

/// Reports the result of the work on one record of a [`ReplyStream`]. Dropping it counts as a
/// [transient](HandlerError::transient) error, so the record is delivered again.
#[derive(Debug)]
#[must_use = "the record is delivered again unless `send` is called"]
pub struct Reply(oneshot::Sender<HandlerResult>);

impl Reply {
    /// Acknowledges the record on `Ok`, and applies the failure policy to an error.
    pub fn send(self, result: Result<(), impl Into<HandlerError>>) {
        // if the call has been cancelled, the record is delivered again
        let _ = self.0.send(result.map_err(Into::into));
    }
}

impl<T> Stream for ReplyStream<T> {
    type Item = (Record<T>, Reply);

    fn poll_next(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            match ready!(self.0.poll_recv(task)) {
                // the partition may have moved while the record waited
                Some((record, reply)) if record.is_fenced() || reply.0.is_closed() => {}
                Some((record, reply)) => {
                    observed::report(Delivery::Forward, || vec![record.id()]);
                    return Poll::Ready(Some((record, reply)));
                }
                None => return Poll::Ready(None),
            }
        }
    }
}

impl<D: Decoder<Output: Send>> Subscription<D> {
    /// Lets the application pull the records, and [reply](Reply::send) to each as a handler would. Unlike
    /// with [`pull`](Self::pull), the failure policy applies, and each record costs a round trip between
    /// threads.
    ///
    /// One [`ReplyStream`] has the records of all the subscription's streams and retry topics. Each of those
    /// waits for its reply before it delivers another record, unless you set [`in_flight`](Self::in_flight).
    /// `start` rejects a [`timeout`](Self::timeout).
    pub fn pull_with_replies(mut self) -> (Subscribed, ReplyStream<D::Output>) {
        self.handling.uncancellable = true;

        // the in-flight limit bounds the channel
        let (sender, receiver) = mpsc::unbounded_channel();
        let subscribed = self.handle_async(async move |record| {
            let (reply, result) = oneshot::channel();
            // If the stream is gone, the failed send drops the `Reply`, which ends the wait below.
            let _ = sender.send((record, Reply(reply)));

            match result.await {
                Ok(result) => result,
                Err(_) => Err(HandlerError::transient(
                    "the record's Reply or the ReplyStream was dropped; call Reply::send for each record",
                )),
            }
        });

        (subscribed, ReplyStream(receiver))
    }
}
