//! producing.md: output and the producer.

mod output;
mod resending;
mod second_cluster;
mod totals;
