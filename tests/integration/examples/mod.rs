//! Runs each example against one shared real cluster, and checks what it prints, writes and commits.
//!
//! `cargo test --workspace` builds the examples. Before `cargo one`, run `cargo build --workspace --examples`.

mod carts;
mod checkout;
mod databases;
mod debezium;
mod enrich;
mod jobs;
mod msk_iam;
mod pipeline;
mod postgres;
mod printing;
pub mod process;
mod produce;
mod totals;
mod web;
mod windows;
