//! Adds a member's labels to each of its series.

use std::borrow::Cow;

use ::metrics::Label;

/// Passes one member's values to the current recorder.
pub(super) struct Emitter {
    /// Escapes a label value.
    value: fn(&str) -> Cow<'_, str>,
    member: Vec<Label>,
}

impl Emitter {
    pub(super) fn new(group: &str, consumer_id: &str, value: fn(&str) -> Cow<'_, str>) -> Self {
        let emitter = Self { value, member: Vec::new() };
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
        let own = labels.iter().map(|(name, value)| Label::new(*name, (self.value)(value).into_owned()));
        self.member.iter().cloned().chain(own).collect()
    }
}
