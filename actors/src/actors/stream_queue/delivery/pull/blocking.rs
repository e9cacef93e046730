//! The pulled stream for threads without a runtime: an iterator that blocks.

use std::fmt;
use std::iter::FusedIterator;
use std::time::Duration;

use futures_util::StreamExt;
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;

use crate::actors::stream_queue::KafkaStream;
use crate::data::record::{ConsumeError, Record};

/// The least timeout of the wait between two turns: a short `consumer.timeout.ms` must not expire in the
/// middle of a backlog.
const MIN_WAIT_FOR_NEXT_TURN: Duration = Duration::from_secs(1);

/// An error from a [`BlockingStream`]. The stream remains usable afterwards.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PullError {
    /// No record arrived within `consumer.timeout.ms`, like the Scala consumer's `ConsumerTimeoutException`.
    #[error("no record arrived within {0:?} (consumer.timeout.ms)")]
    TimedOut(Duration),
    /// A record cannot be read: see [`KafkaStream`].
    #[error(transparent)]
    Consume(#[from] ConsumeError),
}

/// A blocking iterator over one stream, for threads without an async runtime, like the Scala consumer's
/// `ConsumerIterator`. Created by [`KafkaStream::blocking`].
///
/// Each call to `next` blocks for up to `consumer.timeout.ms` (unlimited by default), then returns
/// [`PullError::TimedOut`]. Once the consumer system has shut down, `next` always returns `None`.
///
/// A record is acknowledged by [`ack`](Self::ack), or by the first call to `next` after its drop, even if
/// that call times out. A call that is waiting finishes the records that other threads drop. With
/// [`pull_with_acks`](crate::Subscription::pull_with_acks), `next` acknowledges nothing.
///
/// ```no_run
/// use kafka_troupe::ConsumerHandle;
/// use kafka_troupe::error::PullError;
///
/// fn print_from_a_thread(member: &ConsumerHandle) -> Vec<std::thread::JoinHandle<()>> {
///     let streams = member.streams("orders").into_iter();
///     let print = |stream: kafka_troupe::pull::KafkaStream| {
///         std::thread::spawn(|| {
///             for record in stream.blocking() {
///                 match record {
///                     Ok(record) => println!("{}", record.text()),
///                     Err(PullError::TimedOut(_)) => println!("nothing for a while"),
///                     Err(error) => eprintln!("{error}"),
///                 }
///             }
///         })
///     };
///     streams.map(print).collect()
/// }
/// ```
///
/// # Panics
/// `next` and the seeks panic if they have to wait inside an async runtime.
pub struct BlockingStream {
    stream: KafkaStream,
    timeout: Option<Duration>,
    /// A current-thread runtime for timers, created on first use.
    runtime: Option<Runtime>,
}

impl KafkaStream {
    /// Converts this stream to a [`BlockingStream`], for a thread without an async runtime.
    pub fn blocking(mut self) -> BlockingStream {
        // The delay's timer belongs to the previous runtime.
        self.delay = None;
        BlockingStream { timeout: self.timeout, stream: self, runtime: None }
    }
}

impl BlockingStream {
    /// Acknowledges all records that this stream has returned so far.
    pub fn ack(&mut self) {
        self.stream.ack();
    }

    /// Blocks on a call of the async stream.
    pub(super) fn block_on<T>(&mut self, call: impl AsyncFnOnce(&mut KafkaStream) -> T) -> T {
        let runtime = self.runtime.get_or_insert_with(|| {
            let runtime = Builder::new_current_thread().enable_time().build();
            runtime.expect("a runtime with only timers needs no OS resources")
        });
        runtime.block_on(call(&mut self.stream))
    }

    /// Blocks until the next item arrives, or `consumer.timeout.ms` has passed.
    fn wait(&mut self) -> Option<Result<Record, PullError>> {
        let Some(limit) = self.timeout else {
            let item = self.block_on(async |stream| stream.next().await)?;
            return Some(item.map_err(PullError::from));
        };

        let has_backlog = std::mem::take(&mut self.stream.has_backlog);
        let longest_wait = if has_backlog { limit.max(MIN_WAIT_FOR_NEXT_TURN) } else { limit };

        match self.block_on(async |stream| timeout(longest_wait, stream.next()).await) {
            Ok(item) => item.map(|item| item.map_err(PullError::from)),
            Err(_) => Some(Err(PullError::TimedOut(limit))),
        }
    }
}

impl Iterator for BlockingStream {
    type Item = Result<Record, PullError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        match self.stream.next_ready() {
            Some(item) => Some(item.map_err(PullError::from)),
            None => self.wait(),
        }
    }
}

impl FusedIterator for BlockingStream {}

impl Drop for BlockingStream {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            // Unlike a plain drop, this is allowed in async code.
            runtime.shutdown_background();
        }
    }
}

impl fmt::Debug for BlockingStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BlockingStream")
            .field("stream", &self.stream)
            .field("timeout", &self.timeout)
            .finish_non_exhaustive()
    }
}
