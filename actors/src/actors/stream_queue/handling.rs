//! The settings that a subscription gives to the handlers of its streams.

use std::sync::Arc;
use std::time::Duration;

use actix::{Handler, Message};
use kafka_troupe_proto::group::FailurePolicy;

use super::delivery::answer::is_cancellable;
use super::delivery::mode::Mode;
use super::telemetry::failure_log::FailureLog;
use super::telemetry::meter::Meter;

/// The delivery settings of a subscription.
#[derive(Clone, Debug, Default)]
pub(crate) struct Handling {
    pub(crate) on_failure: FailurePolicy,
    /// The application has set `on_failure`. Otherwise a record is still retried after its partition is reported as
    /// stopped.
    pub(crate) has_policy: bool,
    /// The number of the retry topic that the stream reads, or 0 for the subscribed topic.
    pub(crate) stage: usize,
    /// The time limit of one call.
    pub(crate) timeout: Option<Duration>,
    /// Dropping a call's future would not end the call, so `timeout` cannot apply.
    pub(crate) uncancellable: bool,
    pub(crate) mode: Mode,
    /// Why the start must refuse the mode.
    pub(crate) refusal: Option<&'static str>,
    /// The group for spans, set when the stream starts.
    pub(crate) group: Arc<str>,
    pub(crate) log: FailureLog,
    /// The counters of the stream, set when it starts.
    pub(crate) meter: Meter,
}

impl Handling {
    /// Notes whether a timeout can cancel the calls of `H` with `M`.
    pub(crate) fn answered_by<H: Handler<M, Result: 'static>, M: Message>(mut self) -> Self {
        self.uncancellable |= !is_cancellable::<H, H::Result>();
        self
    }

    /// The delay of the retry topic that the stream reads.
    pub(crate) fn delay(&self) -> Option<Duration> {
        Some(self.on_failure.stages().get(self.stage.checked_sub(1)?)?.1)
    }
}
