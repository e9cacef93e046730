//! Metrics as Prometheus text, or for a recorder of the `metrics` crate, version 0.25.
//!
//! ```no_run
//! # async fn route(system: kafka_troupe::ConsumerHandle) -> String {
//! // the body of GET /metrics, with the type CONTENT_TYPE
//! kafka_troupe::metrics::scrape([&system]).await
//! # }
//! ```
//!
//! [`scrape`] renders the [`Status`] of each system, keeping no state between calls. [`emit_status`] passes a
//! status to the application's recorder instead. A recorder keeps stale series, so give it an idle timeout
//! (`PrometheusBuilder::idle_timeout`) and emit more often than that.
//!
//! The guides list [every series](crate::guide::metrics) and the recommended
//! [alerts](crate::guide::operations#alerts).

mod actors;
mod catalog;
mod details;
mod emitter;
mod histogram;
mod member;
#[cfg(test)]
mod page_tests;
mod producer;
pub(crate) mod share;
mod state;

use std::slice::from_ref;

use futures_util::future::join_all;
use metrics_exporter_prometheus::PrometheusBuilder;

use crate::ConsumerHandle;
use crate::producer::Producer;
use crate::status::Status;
use catalog::Kind;
use emitter::{Backslashes, Emitter};

/// The `Content-Type` of [`scrape`]'s text.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Returns the current metrics of `systems` as Prometheus text. A system that has shut down has no series.
pub async fn scrape(systems: impl IntoIterator<Item = &ConsumerHandle>) -> String {
    scrape_with_producers(systems, &[]).await
}

/// Like [`scrape`], with the series of `producers` too. A process without a member passes `[]` as `systems`.
pub async fn scrape_with_producers(
    systems: impl IntoIterator<Item = &ConsumerHandle>,
    producers: &[Producer],
) -> String {
    let replies = join_all(systems.into_iter().map(ConsumerHandle::status)).await;
    let statuses = Vec::from_iter(replies.into_iter().flatten());

    render(&statuses, producers, &[])
}

/// Records a status, including its added members, with the current recorder of the `metrics` crate. A
/// histogram's `_bucket` and `_count` are recorded as counters, and its `_sum` as a gauge.
pub fn emit_status(status: &Status) {
    record(from_ref(status), Backslashes::Kept);

    for member in status.members() {
        histogram::emit(member);
    }
}

/// Records the series of `producers` with the current recorder of the `metrics` crate. Pass all of them in
/// one call and always in the same order, because their positions are a label.
pub fn emit_producers(producers: &[Producer]) {
    describe();
    producer::emit(producers, Backslashes::Kept);
}

/// Renders Prometheus text (version 0.0.4) with the series of [`record`], of the producers and of the
/// histogram. The `silent` members have returned no status, and have only the series of their actors.
pub(crate) fn render(statuses: &[Status], producers: &[Producer], silent: &[ConsumerHandle]) -> String {
    // A reused recorder would keep stale series.
    let recorder = PrometheusBuilder::new().build_recorder();

    ::metrics::with_local_recorder(&recorder, || {
        record(statuses, Backslashes::Doubled);
        producer::emit(producers, Backslashes::Doubled);

        for member in silent {
            let to =
                Emitter::of_member(&member.config().group_id, member.consumer_id(), Backslashes::Doubled);
            actors::emit(&member.actor_metrics(), &to);
        }
    });

    recorder.handle().render() + &histogram::render(statuses)
}

/// Records the series of `statuses` and of their added members, except for the histogram.
fn record(statuses: &[Status], backslashes: Backslashes) {
    describe();

    for status in statuses.iter().flat_map(Status::members) {
        let to = Emitter::of_member(&status.group, &status.consumer_id, backslashes);
        member::emit(&status.snapshot, &to);
        details::emit(status, &to);
        state::emit(status, &to);

        if let Some(share) = &status.share {
            share::emit(share, &status.snapshot, &to);
        }
    }
}

/// The names of the series in one table of the catalog, in its order.
#[cfg(all(test, any(feature = "web", feature = "axum")))]
pub(crate) fn series_in_table(name: &str) -> Vec<&'static str> {
    let table = catalog::TABLES.iter().find(|table| table.name == name).expect(name);
    table.series.iter().map(|series| series.name).collect()
}

/// Registers the help texts.
fn describe() {
    for series in catalog::all() {
        match series.kind {
            Kind::Counter => ::metrics::describe_counter!(series.name, series.help),
            Kind::Gauge => ::metrics::describe_gauge!(series.name, series.help),
            // A recorder gets a histogram's parts under other names.
            Kind::Histogram => {}
        }
    }
}
