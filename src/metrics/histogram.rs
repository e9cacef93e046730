//! The histogram of handler durations. A recorder of the `metrics` crate takes single samples and no bucket
//! counts, so the text is written here, and an application's recorder gets the series as counters and a
//! gauge.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use super::catalog::HANDLER_DURATION_SECONDS;
use super::emitter::{Backslashes, Emitter};
use crate::status::{HandlerStatus, Status};

const NAME: &str = HANDLER_DURATION_SECONDS.0.name;
const HELP: &str = HANDLER_DURATION_SECONDS.0.help;

/// The `le` label and the count of each bucket.
fn buckets(handler: &HandlerStatus) -> impl Iterator<Item = (String, u64)> {
    let bounded = handler.buckets.iter().map(|(bound, calls)| (bound.as_secs_f64().to_string(), *calls));
    bounded.chain([("+Inf".to_owned(), handler.calls)])
}

/// Passes the series to the current recorder.
pub(super) fn emit(member: &Status) {
    let to = Emitter::of_member(&member.group, &member.consumer_id, Backslashes::Kept);

    for handler in &member.handlers {
        let stream = ("stream", &*handler.stream);
        for (bound, calls) in buckets(handler) {
            let labels = to.labels(&[stream, ("le", &bound)]);
            ::metrics::counter!(format!("{NAME}_bucket"), labels).absolute(calls);
        }

        ::metrics::gauge!(format!("{NAME}_sum"), to.labels(&[stream])).set(handler.duration.as_secs_f64());
        ::metrics::counter!(format!("{NAME}_count"), to.labels(&[stream])).absolute(handler.calls);
    }
}

/// Renders the histogram of all members, including added ones.
pub(super) fn render(members: &[Status]) -> String {
    let mut text = String::new();
    let mut seen = BTreeSet::new();

    for member in members.iter().flat_map(Status::members) {
        let group = escaped(&member.group);
        let id = escaped(&member.consumer_id);

        for handler in &member.handlers {
            let stream = escaped(&handler.stream);
            let labels = format!(r#"group="{group}",consumer_id="{id}",stream="{stream}""#);

            // Prometheus rejects a series that comes twice.
            let is_new = seen.insert(labels.clone());
            if !is_new {
                continue;
            }

            // Writing to a string cannot fail.
            for (bound, calls) in buckets(handler) {
                let _ = writeln!(text, r#"{NAME}_bucket{{{labels},le="{bound}"}} {calls}"#);
            }
            let _ = writeln!(text, "{NAME}_sum{{{labels}}} {}", handler.duration.as_secs_f64());
            let _ = writeln!(text, "{NAME}_count{{{labels}}} {}", handler.calls);
        }
    }

    if text.is_empty() { text } else { format!("# HELP {NAME} {HELP}\n# TYPE {NAME} histogram\n{text}") }
}

fn escaped(label_value: &str) -> String {
    label_value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}
