//! Collects the errors in an observation.

use std::collections::{BTreeMap, BTreeSet};

use kafka_troupe_proto::schemas::status::v1::StatusSnapshot;

use super::shown;
use crate::FaultKind;
use crate::web::Observation;

/// Errors by member id and location.
pub(in crate::web) type Problems = BTreeMap<(String, String), Reported>;

pub(in crate::web) struct Reported {
    pub(in crate::web) text: String,
    /// Whether the error is current. If not, it is a "last error" that may have cleared long ago.
    pub(in crate::web) lasts: bool,
    /// Whether the page already shows the error as a fault, or as the state of a partition.
    pub(in crate::web) is_listed: bool,
}

/// The current and last errors of a member and its added members.
pub(in crate::web) fn problems(observation: &Observation) -> Problems {
    let mut all = Problems::new();

    for status in std::iter::once(&observation.status).chain(&observation.status.added) {
        let faults = observation.faults_of(status);
        let failing = faults.iter().filter(|fault| fault.is_failing());
        let causes = BTreeSet::from_iter(failing.map(|fault| fault.cause.as_str()));

        let mut insert = |place: String, text: &str, lasts, is_listed| {
            if !text.is_empty() {
                all.insert(
                    (status.consumer_id.clone(), place),
                    Reported { text: shown(text), lasts, is_listed },
                );
            }
        };
        shown_elsewhere(status, &mut |place, text| insert(place, text, true, true));

        let mut note = |place: String, text: &str, lasts| insert(place, text, lasts, causes.contains(text));
        last_errors(status, &mut note);
        let its = observation.details_of(status);
        if let Some(output) = its.and_then(|it| it.output.as_ref()) {
            note(
                "writer".into(),
                output.last_error.as_deref().unwrap_or_default(),
                output.unstored_records > 0,
            );
        }
        for (key, warning) in its.iter().flat_map(|details| &details.ended_pauses) {
            note(format!("{} {}, pause", key.topic, key.partition), warning, false);
        }
        for fault in faults.iter().filter(|fault| fault.kind == FaultKind::ChangelogLost) {
            let Some(key) = &fault.partition else { continue };
            note(format!("{} {}, changelog", key.topic, key.partition), &fault.cause, true);
        }
        for fault in faults.iter().filter(|fault| fault.kind == FaultKind::SourceStalled) {
            note("timers".into(), &fault.cause, true);
        }
        for actor in its.iter().flat_map(|details| &details.actor_metrics) {
            let panic = actor.last_panic.as_ref().map(|panic| format!("panicked: {}", panic.message));
            note(format!("actor {}", actor.name), &panic.unwrap_or_default(), false);
        }
        others(status, &mut |place, text| note(place, text, true));
    }
    all
}

/// The `last_error` fields, which stay set after a recovery.
fn last_errors(status: &StatusSnapshot, note: &mut impl FnMut(String, &str, bool)) {
    for broker in &status.brokers {
        let place = format!("broker {} ({}), connection {}", broker.id, broker.address, broker.fetcher);
        note(place, &broker.last_error, !broker.connected);
    }
    for stream in &status.streams {
        note(format!("stream {}", stream.name), &stream.last_error, !stream.unreadable.is_empty());
        for (what, last) in [("skipped", &stream.last_skipped), ("dead-lettered", &stream.last_dead_letter)] {
            let why = last.as_ref().map_or("", |it| &it.why);
            note(format!("stream {}, {what} records", stream.name), why, false);
        }
    }
    if let Some(commits) = &status.commits {
        note("commits".into(), &commits.last_error, !commits.failing.is_empty());
    }
    if let Some(listener) = &status.listener {
        note("listener".into(), &listener.last_error, !listener.failing.is_empty());
    }
}

/// The current errors that are always a fault or the state of a partition.
fn shown_elsewhere(status: &StatusSnapshot, note: &mut impl FnMut(String, &str)) {
    note("group".into(), &status.failing);
    for it in &status.waiting {
        note(format!("{} {}", it.topic, it.partition), &it.why);
    }
    for it in status.halted.iter().filter(|it| it.reason == "unreadable") {
        // the message already contains the offset
        note(format!("{} {}", it.topic, it.partition), &it.why);
    }
    for it in status.halted.iter().filter(|it| it.reason == "failed") {
        let text = format!("stopped at offset {}: {}", it.offset, it.why);
        note(format!("{} {}, handler", it.topic, it.partition), &text);
    }
    for it in &status.retried {
        let verb = if it.attempts == 0 { "waiting at" } else { "retrying" };
        let text = format!("{verb} offset {}: {}", it.offset, it.why);
        note(format!("{} {}, handler", it.topic, it.partition), &text);
    }
    for it in &status.stuck {
        let text = format!("the handler is stuck at offset {}", it.offset);
        note(format!("{} {}, handler", it.topic, it.partition), &text);
    }
    for it in &status.partitions {
        note(format!("{} {}, fetching", it.topic, it.partition), &it.unfetched);
    }
    for it in status.dead_letters.iter().flat_map(|letters| &letters.unwritten) {
        note(format!("{} {}, dead letter", it.topic, it.partition), &it.why);
    }
}

fn others(status: &StatusSnapshot, note: &mut impl FnMut(String, &str)) {
    for it in status.commits.iter().flat_map(|commits| &commits.failing) {
        note(format!("{} {}, commits", it.topic, it.partition), &it.why);
    }
    for stream in &status.streams {
        note(format!("stream {}, stopped", stream.name), &stream.stopped);
        if let Some(ending) = &stream.handler_ending {
            note(
                format!("stream {}, handler", stream.name),
                &format!("the handler fails to start: {}", ending.why),
            );
        }
    }
    for peer in &status.peers {
        note(format!("member {}", peer.member), &peer.why);
    }
    if let Some(topics) = &status.topic_metadata {
        note("topic metadata".into(), &topics.last_error);
    }
}
