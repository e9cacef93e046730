//! Metrics as Prometheus text, or for a recorder of the `metrics` crate.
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

use crate::{ConsumerHandle, Producer, Status, StatusSnapshot};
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
    let mut details: Vec<_> = replies.into_iter().flatten().collect();

    let mut snapshots = Vec::with_capacity(details.len());
    for status in &mut details {
        snapshots.push(std::mem::take(&mut status.snapshot));
    }

    render_with(&snapshots, &details, producers, &[])
}

/// Records a status, including its added members, with the current recorder of the `metrics` crate. A
/// histogram's `_bucket` and `_count` are recorded as counters, and its `_sum` as a gauge.
pub fn emit_status(status: &Status) {
    record(from_ref(&status.snapshot), from_ref(status), Backslashes::Kept);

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

/// Renders the series of the snapshots alone.
#[cfg_attr(not(semver_checks), doc(hidden))]
pub fn render(snapshots: &[StatusSnapshot]) -> String {
    render_with(snapshots, &[], &[], &[])
}

/// Records the series of a snapshot alone.
#[cfg_attr(not(semver_checks), doc(hidden))]
pub fn emit(snapshot: &StatusSnapshot) {
    record(from_ref(snapshot), &[], Backslashes::Kept);
}

/// Records the series that are not in the snapshots.
#[cfg_attr(not(semver_checks), doc(hidden))]
pub fn emit_details(details: &[Status]) {
    record(&[], details, Backslashes::Kept);

    for member in details.iter().flat_map(Status::members) {
        histogram::emit(member);
    }
}

/// Renders Prometheus text (version 0.0.4) with the series of [`record`], of the producers and of the
/// histogram.
///
/// `details` are the statuses from which the `snapshots` were taken out. The `silent` members have returned
/// no status, and have only the series of their actors.
pub(crate) fn render_with(
    snapshots: &[StatusSnapshot],
    details: &[Status],
    producers: &[Producer],
    silent: &[ConsumerHandle],
) -> String {
    // A reused recorder would keep stale series.
    let recorder = PrometheusBuilder::new().build_recorder();

    ::metrics::with_local_recorder(&recorder, || {
        record(snapshots, details, Backslashes::Doubled);
        producer::emit(producers, Backslashes::Doubled);

        for member in silent {
            let to =
                Emitter::of_member(&member.config().group_id, member.consumer_id(), Backslashes::Doubled);
            actors::emit(&member.actor_metrics(), &to);
        }
    });

    recorder.handle().render() + &histogram::render(details)
}

/// Records the series of `snapshots`, and those of the other fields of `details`. Both include their added
/// members.
fn record(snapshots: &[StatusSnapshot], details: &[Status], backslashes: Backslashes) {
    describe();

    for snapshot in snapshots {
        record_snapshot(snapshot, backslashes);
    }

    for status in details.iter().flat_map(Status::members) {
        let to = Emitter::of_member(&status.group, &status.consumer_id, backslashes);
        details::emit(status, &to);
        state::emit(status, &to);

        if let Some(share) = &status.share {
            let snapshot = snapshot_of(status, snapshots).unwrap_or(&status.snapshot);
            share::emit(share, snapshot, &to);
        }
    }
}

/// Finds the snapshot that was taken out of `status`.
fn snapshot_of<'a>(status: &Status, snapshots: &'a [StatusSnapshot]) -> Option<&'a StatusSnapshot> {
    let is_own = |snapshot: &StatusSnapshot| {
        snapshot.group == status.group && snapshot.consumer_id == status.consumer_id
    };

    let own = snapshots.iter().find(|snapshot| is_own(snapshot));
    own.or_else(|| snapshots.iter().find_map(|snapshot| snapshot_of(status, &snapshot.added)))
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

/// Records the series of a snapshot, and those of its added members.
fn record_snapshot(snapshot: &StatusSnapshot, backslashes: Backslashes) {
    let to = Emitter::of_member(&snapshot.group, &snapshot.consumer_id, backslashes);
    member::emit(snapshot, &to);

    for added in &snapshot.added {
        record_snapshot(added, backslashes);
    }
}
