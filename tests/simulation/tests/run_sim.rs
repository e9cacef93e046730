//! Runs the program `sim` for the alias `cargo sim`.
//!
//! `cargo run` would select this package's features alone, and so compile Troupe again after each edit.
//! `cargo test --workspace` selects the features of the other tests, and shares their build.

use std::process::{Command, ExitCode};

fn main() -> std::io::Result<ExitCode> {
    let arguments = std::env::args_os().skip(1);
    let status = Command::new(env!("CARGO_BIN_EXE_sim")).args(arguments).status()?;

    Ok(if status.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
