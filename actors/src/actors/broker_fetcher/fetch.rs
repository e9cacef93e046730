//! The I/O of a fetcher: connecting, and sending one fetch.

use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::fetch::{FetchRequest, FetchedPartition, TopicIds};
use tokio::time::Instant;
use tracing::{Instrument, Span};

use super::fetch_span;
use crate::clients::broker_connection::{BrokerConnection, ConnectOptions, ConnectionError, FetchReader};
use crate::clients::brokers::BrokerAddress;

/// The minimum interval between fetches that return early and empty.
const MIN_INTERVAL: Duration = Duration::from_millis(50);

/// A response that is being read.
pub(super) struct Response {
    pub(super) connection: BrokerConnection,
    pub(super) reader: FetchReader,
    /// The part that was read last.
    pub(super) part: Vec<(TopicPartition, FetchedPartition)>,
    /// The request's `max_wait_ms`.
    pub(super) asked_wait: Duration,
    pub(super) sent: Instant,
    /// The time from sending the request to the head of the response.
    pub(super) latency: Duration,
    /// The size of the record sets before `part`, including partial batches.
    pub(super) bytes: usize,
    /// Whether no part so far had records or an error.
    is_empty: bool,
    span: Span,
}

impl Response {
    /// Removes the part that was read last.
    pub(super) fn take_part(&mut self) -> Vec<(TopicPartition, FetchedPartition)> {
        self.bytes += self.part.iter().map(|(_, partition)| partition.records.len()).sum::<usize>();
        self.is_empty &= self.bytes == 0 && self.part.iter().all(|(_, partition)| partition.error.is_ok());

        if self.reader.is_complete() {
            self.span.record("bytes", self.bytes);
        }
        std::mem::take(&mut self.part)
    }

    /// Reads the next part.
    pub(super) async fn read_on(mut self: Box<Self>) -> Result<Box<Self>, ConnectionError> {
        match self.connection.read_fetched(&mut self.reader).await {
            Ok(part) => self.part = part,
            Err(error) => {
                fetch_span::failed(&self.span, &error);
                return Err(error);
            }
        }

        fetch_span::received(&self.span, &self.part);
        Ok(self)
    }

    /// Returns the pause before the next fetch. It covers the throttle time and, after an early empty
    /// response, the rest of the requested wait (capped at `wait_max`), which prevents a busy loop.
    pub(super) fn pause(&self, took: Duration, wait_max: Duration) -> Duration {
        let unused =
            if self.is_empty { unused_wait(self.asked_wait.min(wait_max), took) } else { Duration::ZERO };
        let throttle_left = self.connection.deaf_for();
        unused.max(throttle_left)
    }
}

/// Returns the unused part of the requested wait. Half counts as all of it, because the broker's timer may be
/// early.
fn unused_wait(asked_wait: Duration, took: Duration) -> Duration {
    if took >= asked_wait / 2 && !asked_wait.is_zero() {
        return Duration::ZERO;
    }
    asked_wait.max(MIN_INTERVAL).saturating_sub(took)
}

/// Connects to a broker and checks that there is a common Fetch version.
pub(super) async fn dial(
    broker: BrokerAddress,
    options: ConnectOptions,
) -> Result<BrokerConnection, ConnectionError> {
    let connection = BrokerConnection::connect(&broker.host, broker.port, options).await;
    if let Err(error) = &connection {
        fetch_span::failed(&Span::current(), error);
    }

    let connection = connection?;
    connection.version_of::<FetchRequest>()?;
    Ok(connection)
}

/// Whether the broker supports a size limit for the whole response (Fetch 3 and later).
pub(super) fn has_total_limit(connection: &BrokerConnection) -> bool {
    connection.version_of::<FetchRequest>().is_ok_and(|version| version >= 3)
}

/// Sends `request`, with `topic_ids` if the broker supports them, and reads the first part of the response.
pub(super) async fn fetch(
    mut connection: BrokerConnection,
    request: FetchRequest,
    topic_ids: Option<Arc<TopicIds>>,
    chunk_bytes: usize,
    span: Span,
) -> Result<Box<Response>, ConnectionError> {
    let sent = Instant::now();
    let reader =
        connection.begin_fetch(&request, topic_ids.as_ref(), chunk_bytes).instrument(span.clone()).await;
    if let Err(error) = &reader {
        fetch_span::failed(&span, error);
    }

    let response = Response {
        connection,
        reader: reader?,
        part: Vec::new(),
        asked_wait: Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0)),
        sent,
        latency: sent.elapsed(),
        bytes: 0,
        is_empty: true,
        span,
    };
    Box::new(response).read_on().await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_early_answer_is_followed_by_a_pause() {
        let ms = Duration::from_millis;
        for (asked, took, pause) in
            [(100, 0, 100), (100, 40, 60), (100, 99, 0), (10, 0, 50), (10, 9, 0), (0, 0, 50)]
        {
            assert_eq!(unused_wait(ms(asked), ms(took)), ms(pause), "asked {asked}, took {took}");
        }
    }
}
