//! Adds a member's labels to each of its series.

use ::metrics::Label;

/// Passes one member's values to the current recorder.
pub(super) struct Emitter {
    /// Whether to double the backslashes in label values. The Prometheus exporter escapes quotes and newlines, but treats
    /// a backslash before a quote or another backslash as an existing escape.
    escapes: bool,
    member: Vec<Label>,
}

impl Emitter {
    pub(super) fn new(group: &str, consumer_id: &str, escapes: bool) -> Self {
        let emitter = Self { escapes, member: Vec::new() };
        let member = emitter.labels(&[("group", group), ("consumer_id", consumer_id)]);
        Self { member, ..emitter }
    }

    pub(super) fn gauge(&self, name: &'static str, labels: &[(&'static str, &str)], value: f64) {
        ::metrics::gauge!(name, self.labels(labels)).set(value);
    }

    pub(super) fn counter(&self, name: &'static str, labels: &[(&'static str, &str)], value: u64) {
        ::metrics::counter!(name, self.labels(labels)).absolute(value);
    }

    fn labels(&self, labels: &[(&'static str, &str)]) -> Vec<Label> {
        let escaped = |value: &str| if self.escapes { value.replace('\\', "\\\\") } else { value.to_owned() };
        let own = labels.iter().map(|(name, value)| Label::new(*name, escaped(value)));
        self.member.iter().cloned().chain(own).collect()
    }
}
