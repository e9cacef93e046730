//! The manual's recipes, and the mistakes that it warns of, under the simulation.
//!
//! Each page has a module, which `cargo one recipes PAGE` runs. A mistake is a small variation of its recipe.
//! `recipe!` and `mistake!` each declare one test for the default run, and its repeat for the long run.

mod harness;

mod actors;
mod database;
mod deployment;
mod durable_state;
mod exactly_once;
mod failures;
mod guarantees;
mod handlers;
mod joins;
mod migration;
mod operations;
mod producing;
mod readme;
mod schema_registry;
mod share_groups;
mod state;
mod tables;
mod tutorial;
