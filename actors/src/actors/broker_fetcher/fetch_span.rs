//! The spans of a fetch and of a connection to a broker.

use std::fmt;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::fetch::{FetchRequest, FetchedPartition};
use tracing::{Span, field};

use crate::clients::broker_connection::ConnectionError;
use crate::clients::brokers::BrokerAddress;

/// The tracing target of these spans and their events.
const TARGET: &str = "kafka_troupe::fetch";

/// The span that covers connecting and version negotiation.
pub(super) fn dialling(broker: &BrokerAddress, fetcher: u32) -> Span {
    let address = format!("{}:{}", broker.host, broker.port);
    tracing::debug_span!(
        target: TARGET,
        "connect",
        broker = broker.id,
        fetcher,
        %address,
        error = field::Empty
    )
}

/// The span that covers a fetch request and its response.
pub(super) fn fetching(broker: &BrokerAddress, fetcher: u32, request: &FetchRequest) -> Span {
    tracing::debug_span!(
        target: TARGET,
        "fetch",
        broker = broker.id,
        fetcher,
        from = %Positions(request),
        max_bytes = request.max_bytes,
        bytes = field::Empty,
        error = field::Empty,
    )
}

/// Records the error that ended the span's work.
pub(super) fn failed(span: &Span, error: &ConnectionError) {
    span.record("error", field::display(error));
}

/// Emits a trace event for each partition in a part of a response.
pub(super) fn received(span: &Span, part: &[(TopicPartition, FetchedPartition)]) {
    if span.is_disabled() {
        return;
    }

    let _entered = span.enter();
    for (key, fetched) in part {
        trace_partition(key, fetched);
    }
}

fn trace_partition(key: &TopicPartition, fetched: &FetchedPartition) {
    tracing::trace!(
        target: TARGET,
        topic = &*key.topic,
        partition = key.partition,
        bytes = fetched.records.len(),
        high_watermark = fetched.high_watermark,
        error = ?fetched.error,
        "partition fetched"
    );
}

/// Displays a request's partitions and offsets, as in `orders-0@42`. An incremental fetch lists only those
/// that changed.
struct Positions<'a>(&'a FetchRequest);

impl fmt::Display for Positions<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut between = "";
        for topic in &self.0.topics {
            for partition in &topic.partitions {
                write!(f, "{between}{}-{}@{}", topic.topic, partition.partition, partition.offset)?;
                between = ",";
            }
        }
        Ok(())
    }
}
