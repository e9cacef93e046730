//! The manual's recipes that send or store records, and the mistakes that it warns of, under the simulation.
//!
//! `cases` turns each recipe and each mistake into a short test and a long one.

#[path = "../recipes/harness/cases.rs"]
mod cases;
#[path = "../recipes/harness/checks.rs"]
mod checks;
#[path = "../recipes/harness/outages.rs"]
mod outages;

#[path = "../recipes/failures/bad_release.rs"]
mod bad_release;
#[path = "../recipes/failures/batches.rs"]
mod batches;
#[path = "../recipes/deployment.rs"]
mod deployment;
#[path = "../recipes/durable_state.rs"]
mod durable_state;
#[path = "../recipes/exactly_once.rs"]
mod exactly_once;
#[path = "../recipes/failures/marked_errors.rs"]
mod failures;
#[path = "../recipes/migration/joining.rs"]
mod joining;
#[path = "../recipes/failures/letters.rs"]
mod letters;
#[path = "../recipes/migration/mixed_groups.rs"]
mod migration;
#[path = "../recipes/operations.rs"]
mod operations;
#[path = "../recipes/producing/output.rs"]
mod producing;
#[path = "../recipes/readme.rs"]
mod readme;
#[path = "../recipes/failures/rejected_output.rs"]
mod rejected_output;
#[path = "../recipes/producing/resending.rs"]
mod resending;
#[path = "../recipes/failures/retry_topics.rs"]
mod retry_topics;
#[path = "../recipes/schema_registry.rs"]
mod schemas;
#[path = "../recipes/producing/second_cluster.rs"]
mod second_cluster;
#[path = "../recipes/share_groups.rs"]
mod share_groups;
#[path = "../recipes/producing/totals.rs"]
mod totals;
#[path = "../recipes/tutorial.rs"]
mod tutorial;
#[path = "../recipes/state/windows.rs"]
mod windows;
