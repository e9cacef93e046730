//! Collects the errors in an observation.

use std::collections::{BTreeMap, BTreeSet};

use super::{all_faults, shown};
use crate::status::{Fault, FaultKind, Status};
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
    let mut problems = Problems::new();

    for status in observation.status.members() {
        let faults = all_faults(status);

        let failing = faults.iter().filter(|fault| fault.is_failing());
        let mut collector = Collector {
            problems: &mut problems,
            status,
            listed_causes: failing.map(|fault| fault.cause.as_str()).collect(),
        };

        collector.add_listed_errors();
        collector.add_last_errors();
        collector.add_errors_of_output_and_actors();
        collector.add_faults(&faults);
        collector.add_missing_commits();
        collector.add_other_current_errors();
    }

    problems
}

/// Collects the errors of one member. An empty text is no error, and a later error replaces an earlier one
/// in the same place.
struct Collector<'a> {
    problems: &'a mut Problems,
    status: &'a Status,
    /// The causes of the faults that the page lists.
    listed_causes: BTreeSet<&'a str>,
}

impl Collector<'_> {
    /// Adds the current errors that are always a fault or the state of a partition.
    fn add_listed_errors(&mut self) {
        let status = self.status;

        self.add_listed("group".into(), &status.failing);
        for waiting in &status.waiting {
            self.add_listed(format!("{} {}", waiting.topic, waiting.partition), &waiting.why);
        }

        // The message of an unreadable batch already contains the offset.
        for halt in status.halted.iter().filter(|halt| halt.reason == "unreadable") {
            self.add_listed(format!("{} {}", halt.topic, halt.partition), &halt.why);
        }
        for halt in status.halted.iter().filter(|halt| halt.reason == "failed") {
            let text = format!("stopped at offset {}: {}", halt.offset, halt.why);
            self.add_listed(format!("{} {}, handler", halt.topic, halt.partition), &text);
        }

        for record in &status.retried {
            let verb = if record.attempts == 0 { "waiting at" } else { "retrying" };
            let text = format!("{verb} offset {}: {}", record.offset, record.why);
            self.add_listed(format!("{} {}, handler", record.topic, record.partition), &text);
        }
        for record in &status.stuck {
            let text = format!("the handler is stuck at offset {}", record.offset);
            self.add_listed(format!("{} {}, handler", record.topic, record.partition), &text);
        }

        for owned in &status.partitions {
            self.add_listed(format!("{} {}, fetching", owned.topic, owned.partition), &owned.unfetched);
        }
        for letter in status.dead_letters.iter().flat_map(|letters| &letters.unwritten) {
            self.add_listed(format!("{} {}, dead letter", letter.topic, letter.partition), &letter.why);
        }
    }

    /// Adds the `last_error` fields, which stay set after a recovery.
    fn add_last_errors(&mut self) {
        let status = self.status;

        for broker in &status.brokers {
            let place = format!("broker {} ({}), connection {}", broker.id, broker.address, broker.fetcher);
            self.add_last_error(place, &broker.last_error, !broker.connected);
        }

        for stream in &status.streams {
            self.add_last_error(
                format!("stream {}", stream.name),
                &stream.last_error,
                !stream.unreadable.is_empty(),
            );

            if let Some(skipped) = &stream.last_skipped {
                self.add_past(format!("stream {}, skipped records", stream.name), &skipped.why);
            }
            if let Some(letter) = &stream.last_dead_letter {
                self.add_past(format!("stream {}, dead-lettered records", stream.name), &letter.why);
            }
        }

        if let Some(commits) = &status.commits {
            self.add_last_error("commits".into(), &commits.last_error, !commits.failing.is_empty());
        }
        if let Some(listener) = &status.listener {
            self.add_last_error("listener".into(), &listener.last_error, !listener.failing.is_empty());
        }
    }

    /// Adds the last error of the writer, the pauses that have ended and the last panic of each actor.
    fn add_errors_of_output_and_actors(&mut self) {
        let status = self.status;

        if let Some(output) = &status.output
            && let Some(error) = &output.last_error
        {
            self.add_last_error("writer".into(), error, output.unstored_records > 0);
        }

        for (key, warning) in &status.ended_pauses {
            self.add_past(format!("{} {}, pause", key.topic, key.partition), warning);
        }

        for actor in &status.actor_metrics {
            // A supervised actor knows the panics of all its streams, and those of its own messages.
            let (name, last_panic) = match &actor.shared {
                Some(shared) if shared.last_panic.is_some() => (&shared.name, &shared.last_panic),
                _ => (&actor.name, &actor.last_panic),
            };
            if let Some(panic) = last_panic {
                self.add_past(format!("actor {name}"), &format!("panicked: {}", panic.message));
            }
        }
    }

    fn add_missing_commits(&mut self) {
        if self.status.never_committed.is_some() {
            let why = "records are acknowledged and never committed, so each start repeats them; remove \
                       enable.auto.commit=false, or call commit";
            self.add_current("automatic commits".into(), why);
        }
    }

    /// Adds the faults of durable state that have no field in the status.
    fn add_faults(&mut self, faults: &[Fault]) {
        for fault in faults {
            match (fault.kind, &fault.partition) {
                (FaultKind::ChangelogLost, Some(key)) => {
                    self.add_current(format!("{} {}, changelog", key.topic, key.partition), &fault.cause);
                }
                (FaultKind::SourceStalled, _) => self.add_current("timers".into(), &fault.cause),
                _ => {}
            }
        }
    }

    fn add_other_current_errors(&mut self) {
        let status = self.status;

        for failing in status.commits.iter().flat_map(|commits| &commits.failing) {
            self.add_current(format!("{} {}, commits", failing.topic, failing.partition), &failing.why);
        }

        for stream in &status.streams {
            self.add_current(format!("stream {}, stopped", stream.name), &stream.stopped);

            if let Some(ending) = &stream.handler_ending {
                let text = format!("the handler fails to start: {}", ending.why);
                self.add_current(format!("stream {}, handler", stream.name), &text);
            }
        }

        for peer in &status.peers {
            self.add_current(format!("member {}", peer.member), &peer.why);
        }
        if let Some(topics) = &status.topic_metadata {
            self.add_current("topic metadata".into(), &topics.last_error);
        }
    }

    /// Adds a current error that the page shows elsewhere too.
    fn add_listed(&mut self, place: String, text: &str) {
        self.insert(place, Reported { text: shown(text), lasts: true, is_listed: true });
    }

    fn add_current(&mut self, place: String, text: &str) {
        self.add_last_error(place, text, true);
    }

    fn add_past(&mut self, place: String, text: &str) {
        self.add_last_error(place, text, false);
    }

    /// Adds the last error of a place, which may have cleared.
    fn add_last_error(&mut self, place: String, text: &str, lasts: bool) {
        let is_listed = self.listed_causes.contains(text);
        self.insert(place, Reported { text: shown(text), lasts, is_listed });
    }

    fn insert(&mut self, place: String, error: Reported) {
        if !error.text.is_empty() {
            self.problems.insert((self.status.consumer_id.clone(), place), error);
        }
    }
}
