//! The shipped alert rules, under Prometheus' own test runner.

use std::process::Command;

const RULES: &str = include_str!("../../../docs/alerts.yml");

#[test]
fn each_rule_fires_for_its_fault_and_not_before() {
    for rule in RULES.split("- alert: ").skip(1) {
        let name = rule.lines().next().unwrap();
        assert!(include_str!("alerts_test.yml").contains(name), "{name} has no test");
        assert!(rule.contains("summary: "), "{name} has no summary");
    }
    troupe_cluster::debian_program("promtool", "prometheus").unwrap();
    let cases = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/integration/monitoring/alerts_test.yml");
    let output = Command::new("promtool").args(["test", "rules", cases]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}

#[test]
fn the_rules_use_only_documented_series() {
    let words = RULES.split(|it: char| !it.is_ascii_alphanumeric() && it != '_');
    for series in words.filter(|word| word.starts_with("troupe_")) {
        let row = format!("| `{}` |", series.trim_end_matches("_bucket").trim_end_matches("_count"));
        assert!(include_str!("../../../docs/metrics.md").contains(&row), "{series}");
    }
}
