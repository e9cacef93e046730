//! The manual's recipes that send or store records, and the mistakes that it warns of, under the simulation.
//!
//! `cases` turns each recipe and each mistake into a short test and a long one.

mod cases;
mod checks;
mod outages;

mod bad_release;
mod batches;
mod deployment;
mod durable_state;
mod exactly_once;
mod failures;
mod joining;
mod letters;
mod migration;
mod operations;
mod producing;
mod readme;
mod rejected_output;
mod resending;
mod retry_topics;
mod schemas;
mod second_cluster;
mod share_groups;
mod totals;
mod tutorial;
mod windows;
