//! Metrics and their exposition.

mod exposition;
mod metrics;
mod metrics_text;
mod output;
mod producer;
