//! Builds the example's package, which is a workspace of its own.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

/// Builds the example's programs, and returns their folder.
pub static PROGRAMS: LazyLock<PathBuf> = LazyLock::new(|| {
    assert!(cargo("build").arg("--quiet").status().unwrap().success());

    // `cargo test` replaces the programs in `debug` with a build that has the testkit, so they get a second name
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("postgres-programs");
    if folder.exists() {
        fs::remove_dir_all(&folder).unwrap();
    }
    fs::create_dir_all(&folder).unwrap();

    for program in ["postgres-service", "postgres-unique-key", "postgres-events"] {
        fs::hard_link(target().join("debug").join(program), folder.join(program)).unwrap();
    }
    folder
});

/// Returns the command that runs a test target of the example.
pub fn cargo_test(test: &str) -> Command {
    // the programs must have their second name before this command replaces them
    LazyLock::force(&PROGRAMS);

    let mut cargo = cargo("test");
    cargo.args(["--test", test]);
    cargo
}

fn cargo(subcommand: &str) -> Command {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/examples/postgres"));
    cargo.args([subcommand, "--locked", "--target-dir"]).arg(target());
    cargo
}

/// Troupe's own target folder.
fn target() -> &'static Path {
    Path::new(env!("CARGO_TARGET_TMPDIR")).parent().unwrap()
}
