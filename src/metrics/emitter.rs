//! Adds the labels of a member or a producer to each of its series.

use ::metrics::Label;

use super::catalog::{Counter, Gauge};

/// Passes the values of one member or producer to the current recorder.
pub(super) struct Emitter {
    /// Whether to double the backslashes in label values. The Prometheus exporter escapes quotes and newlines, but treats
    /// a backslash before a quote or another backslash as an existing escape.
    escapes: bool,
    common: Vec<Label>,
}

impl Emitter {
    pub(super) fn new(group: &str, consumer_id: &str, escapes: bool) -> Self {
        Self::of(&[("group", group), ("consumer_id", consumer_id)], escapes)
    }

    pub(super) fn of(labels: &[(&'static str, &str)], escapes: bool) -> Self {
        let emitter = Self { escapes, common: Vec::new() };
        Self { common: emitter.labels(labels), ..emitter }
    }

    pub(super) fn gauge(&self, gauge: Gauge, labels: &[(&'static str, &str)], value: f64) {
        ::metrics::gauge!(gauge.0.name, self.labels(labels)).set(value);
    }

    pub(super) fn counter(&self, counter: Counter, labels: &[(&'static str, &str)], value: u64) {
        ::metrics::counter!(counter.0.name, self.labels(labels)).absolute(value);
    }

    /// The common labels, followed by these.
    pub(super) fn labels(&self, labels: &[(&'static str, &str)]) -> Vec<Label> {
        let escaped = |value: &str| if self.escapes { value.replace('\\', "\\\\") } else { value.to_owned() };
        let own = labels.iter().map(|(name, value)| Label::new(*name, escaped(value)));
        self.common.iter().cloned().chain(own).collect()
    }
}
