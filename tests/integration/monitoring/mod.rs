//! Metrics, health and the view of a group.

mod exposition;
mod group_view;
mod metrics;
mod metrics_text;
mod output;
