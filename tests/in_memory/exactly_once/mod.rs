//! Members that commit their output and their offsets in one transaction.

mod early_partitions;
mod idle_topics;
mod slow_writes;
mod storms;
pub mod transactions;
