//! Runs the demo as on a machine without Java.

use std::process::Command;

#[test]
fn without_java_the_demo_says_so_and_passes_its_audit_in_memory() {
    assert!(demo(&[]).contains("member b was killed; it owned partitions [4, 5, 6, 7]"));
}

#[test]
fn a_broker_coordinated_group_passes_the_same_audit() {
    assert!(demo(&["--coordination", "kafka"]).contains("member b was killed"));
}

#[test]
fn a_group_moves_to_the_broker_without_a_duplicate() {
    let text = demo(&["--move"]);
    assert!(text.contains("STEP 3 of 3") && text.contains("duplicates  0 (must be 0)"), "{text}");
}

/// Asserts that the demo succeeds, and returns its output.
fn demo(flags: &[&str]) -> String {
    // the PATH has neither java nor apt-get, so not even root can install anything
    let empty = tempfile::tempdir().unwrap();
    let mut demo = Command::new(env!("CARGO_BIN_EXE_demo"));
    let output =
        demo.args(["--", "--records", "8000"]).args(flags).env("PATH", empty.path()).output().unwrap();
    let text = String::from_utf8([output.stderr, output.stdout].concat()).unwrap();
    assert!(output.status.success(), "{text}");
    for expected in [
        "java is not on the PATH",
        "using in-memory servers",
        "the dashboard is at http://",
        "8,000 produced, 8,000 handled",
        "state       1000 cents",
    ] {
        assert!(text.contains(expected), "{expected:?} is missing from:\n{text}");
    }
    text
}
