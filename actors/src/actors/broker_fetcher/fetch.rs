//! The I/O of a fetcher: connecting, and sending one fetch.

use std::time::Duration;

use kafka_troupe_proto::kafka::fetch::FetchRequest;
use tokio::time::Instant;
use tracing::{Span, field};

use super::fetch_span;
use crate::clients::broker_connection::{BrokerConnection, ConnectOptions, ConnectionError, FetchAnswer};
use crate::clients::brokers::BrokerAddress;

/// The minimum interval between fetches that return early and empty.
const MIN_INTERVAL: Duration = Duration::from_millis(50);

/// A completed fetch.
pub(super) struct Fetched {
    pub(super) connection: BrokerConnection,
    pub(super) answer: FetchAnswer,
    /// The request's `max_wait_ms`.
    pub(super) asked_wait: Duration,
    /// The time from sending the request to the end of the response.
    pub(super) took: Duration,
}

impl Fetched {
    /// Returns the pause before the next fetch. It covers the throttle time and, after an early empty response, the
    /// rest of the requested wait (capped at `wait_max`), which prevents a busy loop.
    pub(super) fn pause(&self, wait_max: Duration) -> Duration {
        let mut partitions = self.answer.partitions.iter();
        let nothing =
            partitions.all(|(_, partition)| partition.error.is_ok() && partition.records.is_empty());
        let rest = if nothing { rest_of(self.asked_wait.min(wait_max), self.took) } else { Duration::ZERO };
        rest.max(self.connection.deaf_for())
    }
}

/// Returns the unused part of the requested wait. Half counts as all of it, because the broker's timer may be early.
fn rest_of(asked_wait: Duration, took: Duration) -> Duration {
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
        Span::current().record("error", field::display(error));
    }
    let connection = connection?;
    connection.version_of::<FetchRequest>()?;
    Ok(connection)
}

/// Whether the broker supports a size limit for the whole response (Fetch 3 and later).
pub(super) fn limits_whole(connection: &BrokerConnection) -> bool {
    connection.version_of::<FetchRequest>().is_ok_and(|version| version >= 3)
}

/// Sends `request` and reads the response.
pub(super) async fn fetch(
    mut connection: BrokerConnection,
    request: FetchRequest,
) -> Result<Fetched, ConnectionError> {
    let sent = Instant::now();
    let answer = connection.fetch(&request).await;
    fetch_span::answered(&answer);
    let answer = answer?;
    let asked_wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0));
    Ok(Fetched { connection, answer, asked_wait, took: sent.elapsed() })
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
            assert_eq!(rest_of(ms(asked), ms(took)), ms(pause), "asked {asked}, took {took}");
        }
    }
}
