//! The status, metrics, logs and spans of a stream.

pub(super) mod handler_span;
mod messaging;
pub(super) mod meter;
pub(super) mod pulled_spans;
pub(super) mod report;
pub(super) mod restart_loop;
pub(super) mod running_calls;
pub(super) mod unreadable;
