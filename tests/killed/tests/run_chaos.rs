//! Runs the program `chaos` for the alias `cargo chaos`.
//!
//! `cargo run` would select this package's features alone, and so compile Troupe again after each edit.
//! `cargo test --workspace` selects the features of the other tests, and shares their build.

use std::os::unix::process::CommandExt as _;
use std::process::Command;

fn main() -> std::io::Result<()> {
    let arguments = std::env::args_os().skip(1);

    // `exec` returns only if it fails
    Err(Command::new(env!("CARGO_BIN_EXE_chaos")).args(arguments).exec())
}
