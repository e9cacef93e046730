//! Metrics as Prometheus text, or for a recorder of the [`metrics`](::metrics) crate (feature `metrics`).
//!
//! ```no_run
//! # async fn route(system: kafka_troupe::ConsumerHandle) -> String {
//! // the body of GET /metrics, with the type CONTENT_TYPE
//! kafka_troupe::metrics::scrape([&system]).await
//! # }
//! ```
//!
//! [`scrape`] takes a [`StatusSnapshot`] of each system and [`render`]s it, keeping no state between calls. [`emit`]
//! passes a snapshot to the application's recorder instead. A recorder keeps stale series, so give it an idle timeout
//! (`PrometheusBuilder::idle_timeout`) and emit more often than that. See also the recommended
//! [alerts](crate::observing#alerts).
//!
#![doc = include_str!("../../docs/metrics.md")]

mod emitter;
mod member;

use std::borrow::Cow;

use futures_util::future::{join_all, try_join};
use metrics_exporter_prometheus::PrometheusBuilder;

use crate::{ConsumerHandle, StatusDetails, StatusSnapshot};
use emitter::Emitter;

/// The `Content-Type` of [`render`]'s text.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Returns the current metrics of `systems` as Prometheus text. A system that has shut down has no series.
pub async fn scrape(systems: impl IntoIterator<Item = &ConsumerHandle>) -> String {
    let answers = join_all(systems.into_iter().map(status_of)).await;
    let (snapshots, details): (Vec<_>, Vec<_>) = answers.into_iter().flatten().unzip();
    render_with(&snapshots, &details.concat())
}

/// A system's snapshot and details; `None` once it has shut down.
pub(crate) async fn status_of(system: &ConsumerHandle) -> Option<(StatusSnapshot, Vec<StatusDetails>)> {
    try_join(system.metrics(), system.details()).await.ok()
}

/// Renders snapshots, including their added members, as Prometheus text (version 0.0.4).
pub fn render(snapshots: &[StatusSnapshot]) -> String {
    render_with(snapshots, &[])
}

/// Like [`render`], with the series of the members' details.
pub(crate) fn render_with(snapshots: &[StatusSnapshot], details: &[StatusDetails]) -> String {
    // a reused recorder would keep stale series
    let recorder = PrometheusBuilder::new().build_recorder();
    ::metrics::with_local_recorder(&recorder, || {
        describe();
        snapshots.iter().for_each(|snapshot| emit_as(snapshot, escaped));
        details.iter().for_each(|details| emit_details_as(details, escaped));
    });
    recorder.handle().render()
}

/// Records a snapshot, including its added members, with the current recorder of the [`metrics`] crate.
pub fn emit(snapshot: &StatusSnapshot) {
    describe();
    emit_as(snapshot, |label| Cow::Borrowed(label));
}

/// Records the result of [`ConsumerHandle::details`] with the current recorder of the [`metrics`] crate.
pub fn emit_details(details: &[StatusDetails]) {
    describe();
    details.iter().for_each(|details| emit_details_as(details, |label| Cow::Borrowed(label)));
}

/// Registers the help texts, which are kept in the tables of the metrics page.
fn describe() {
    for row in include_str!("../../docs/metrics.md").lines() {
        let cells: Vec<_> = row.split('|').map(|cell| cell.trim_matches([' ', '`'])).collect();
        match cells[..] {
            [_, name, "counter", _, help, _] => ::metrics::describe_counter!(name, help),
            [_, name, "gauge", _, help, _] => ::metrics::describe_gauge!(name, help),
            _ => {}
        }
    }
}

fn emit_details_as(details: &StatusDetails, label: fn(&str) -> Cow<'_, str>) {
    member::emit_details(details, &Emitter::new(&details.group, &details.consumer_id, label));
}

fn emit_as(snapshot: &StatusSnapshot, label: fn(&str) -> Cow<'_, str>) {
    member::emit(snapshot, &Emitter::new(&snapshot.group, &snapshot.consumer_id, label));
    snapshot.added.iter().for_each(|added| emit_as(added, label));
}

/// Doubles backslashes. The exporter escapes quotes and newlines, but treats a backslash before a quote or another
/// backslash as an existing escape.
fn escaped(label: &str) -> Cow<'_, str> {
    if label.contains('\\') { Cow::Owned(label.replace('\\', "\\\\")) } else { Cow::Borrowed(label) }
}
