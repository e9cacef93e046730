//! A web service around a supervised actor, on real servers: what panics, slow queries, an outage and SIGTERM
//! do to its records and requests, and what the supervision costs.
//!
//! `cargo bench --bench service [-- --case panics,signals]` prints a Markdown table for each case, with the
//! targets beside the figures. A missed target is no error, and a run fails only if it cannot measure.
//! `benches/RESULTS.md` has the method and the results.

mod cases;
mod clients;
mod database;
mod ledger;
mod orders;
mod process;
mod service;
mod table;
mod timer;

use std::time::Duration;

use actix::System;
use clap::{Parser, ValueEnum, value_parser};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

#[derive(Clone, Copy, ValueEnum)]
enum Case {
    /// One record of each partition panics until it is a dead letter
    Panics,
    /// Slow queries compete with a backlog for the actor's time
    Fairness,
    /// The actor cannot start, because its database is down
    Outage,
    /// The service is terminated again and again during a backlog
    Signals,
    /// The CPU time of a message, against actix's own mailbox
    Messages,
}

#[derive(Parser)]
struct Arguments {
    /// What to measure
    #[arg(long, value_delimiter = ',', default_value = "panics,fairness,outage,signals,messages")]
    case: Vec<Case>,
    /// The runs of each column in the cases panics and fairness
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..))]
    runs: u32,
    /// How long the database is down
    #[arg(long, default_value_t = 60, value_parser = value_parser!(u64).range(1..))]
    outage_seconds: u64,
    /// How often the case signals sends SIGTERM
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u32).range(1..))]
    signals: u32,
    /// The rounds of the case messages
    #[arg(long, default_value_t = 9, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    /// Runs the service itself, with these settings in JSON
    #[arg(long, hide = true)]
    serve: Option<String>,
    /// What `cargo bench` adds
    #[arg(long, hide = true)]
    bench: bool,
}

fn main() -> Result {
    if !std::env::args().any(|argument| argument == "--bench") {
        println!("nothing to test: this is run by `cargo bench --bench service`");
        return Ok(());
    }

    let arguments = Arguments::parse();
    if let Some(settings) = &arguments.serve {
        return System::new().block_on(service::serve(serde_json::from_str(settings)?));
    }

    process::clear_log()?;
    arguments.case.iter().try_for_each(|case| match case {
        Case::Panics => cases::panics::measure(arguments.runs),
        Case::Fairness => cases::fairness::measure(arguments.runs),
        Case::Outage => cases::outage::measure(Duration::from_secs(arguments.outage_seconds)),
        Case::Signals => cases::signals::measure(arguments.signals),
        Case::Messages => cases::messages::measure(arguments.rounds),
    })
}
