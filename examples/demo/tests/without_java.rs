//! Runs the demo as on a machine without Java.

use std::process::Command;

#[test]
fn without_java_the_demo_says_so_and_passes_its_audit_in_memory() {
    // the PATH has neither java nor apt-get, so not even root can install anything
    let empty = tempfile::tempdir().unwrap();
    let mut demo = Command::new(env!("CARGO_BIN_EXE_demo"));
    let output = demo.args(["--", "--records", "8000"]).env("PATH", empty.path()).output().unwrap();
    let text = String::from_utf8([output.stderr, output.stdout].concat()).unwrap();
    assert!(output.status.success(), "{text}");
    for expected in [
        "java is not on the PATH",
        "using in-memory servers",
        "the dashboard is at http://",
        "member b was killed; it owned partitions [4, 5, 6, 7]",
        "8,000 produced, 8,000 handled",
    ] {
        assert!(text.contains(expected), "{expected:?} is missing from:\n{text}");
    }
}
