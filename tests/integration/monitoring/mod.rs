//! Metrics and their exposition.

pub mod alerts;
mod exposition;
mod hung;
mod metrics;
mod metrics_text;
mod output;
mod producer;
mod share;
mod tables;
