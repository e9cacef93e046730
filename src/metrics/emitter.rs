//! Adds the labels of a member or a producer to each of its series.

use ::metrics::Label;

use super::catalog::{Counter, Gauge};

/// What happens to the backslashes in label values.
#[derive(Clone, Copy)]
pub(super) enum Backslashes {
    /// They stay as they are, for the application's recorder.
    Kept,
    /// They are doubled for the Prometheus exporter. It escapes quotes and newlines, but treats a backslash
    /// before a quote or another backslash as an existing escape.
    Doubled,
}

/// Passes the values of one member or producer to the current recorder.
pub(super) struct Emitter {
    backslashes: Backslashes,
    /// The labels that identify the member or the producer.
    common: Vec<Label>,
}

impl Emitter {
    pub(super) fn of_member(group: &str, consumer_id: &str, backslashes: Backslashes) -> Self {
        Self::new(&[("group", group), ("consumer_id", consumer_id)], backslashes)
    }

    pub(super) fn new(common: &[(&'static str, &str)], backslashes: Backslashes) -> Self {
        let emitter = Self { backslashes, common: Vec::new() };
        Self { common: emitter.labels(common), ..emitter }
    }

    pub(super) fn gauge(&self, gauge: Gauge, labels: &[(&'static str, &str)], value: f64) {
        ::metrics::gauge!(gauge.0.name, self.labels(labels)).set(value);
    }

    pub(super) fn counter(&self, counter: Counter, labels: &[(&'static str, &str)], value: u64) {
        ::metrics::counter!(counter.0.name, self.labels(labels)).absolute(value);
    }

    /// The common labels, followed by `labels`.
    pub(super) fn labels(&self, labels: &[(&'static str, &str)]) -> Vec<Label> {
        let escaped = |value: &str| match self.backslashes {
            Backslashes::Kept => value.to_owned(),
            Backslashes::Doubled => value.replace('\\', "\\\\"),
        };

        let own = labels.iter().map(|(name, value)| Label::new(*name, escaped(value)));
        self.common.iter().cloned().chain(own).collect()
    }
}
