//! The types that describe what has gone wrong. `failure` decides what follows.

pub(super) mod advice;
pub(super) mod cause;
pub(super) mod failed_record;
pub(super) mod panicking;
