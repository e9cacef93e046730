//! The shipped alert rules, under Prometheus' own test runner.

use std::path::Path;
use std::process::Command;

use serde_json::json;

const RULES: &str = include_str!("../../../docs/alerts.yml");

#[track_caller]
fn run_cases(cases: &Path) {
    troupe_cluster::debian_program("promtool", "prometheus").unwrap();

    let output = Command::new("promtool").args(["test", "rules"]).arg(cases).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}

/// Asserts that `alert` fires if the series of a member's `scrape` keep their values for ten minutes.
#[track_caller]
pub fn assert_fires(alert: &str, scrape: &str) {
    let samples = scrape.lines().filter(|line| line.starts_with("troupe_"));
    let input_series = Vec::from_iter(samples.map(|sample| {
        let (series, value) = sample.rsplit_once(' ').unwrap();
        json!({ "series": series, "values": format!("{value}x10") })
    }));

    let check = json!({
        "expr": format!("count(ALERTS{{alertname='{alert}', alertstate='firing'}})"),
        "eval_time": "10m",
        "exp_samples": [{ "labels": "{}", "value": 1 }],
    });
    let cases = json!({
        "rule_files": [concat!(env!("CARGO_MANIFEST_DIR"), "/docs/alerts.yml")],
        "tests": [{ "interval": "1m", "input_series": input_series, "promql_expr_test": [check] }],
    });

    // JSON is valid YAML.
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, cases.to_string()).unwrap();
    run_cases(file.path());
}

#[test]
fn each_rule_fires_for_its_fault_and_not_before() {
    for rule in RULES.split("- alert: ").skip(1) {
        let name = rule.lines().next().unwrap();
        assert!(include_str!("alerts_test.yml").contains(name), "{name} has no test");
        assert!(rule.contains("summary: "), "{name} has no summary");
    }

    run_cases(Path::new(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/integration/monitoring/alerts_test.yml"
    )));
}

#[test]
fn the_rules_use_only_documented_series() {
    let words = RULES.split(|it: char| !it.is_ascii_alphanumeric() && it != '_');
    for series in words.filter(|word| word.starts_with("troupe_")) {
        let row = format!("| `{}` |", series.trim_end_matches("_bucket").trim_end_matches("_count"));
        assert!(include_str!("../../../docs/metrics.md").contains(&row), "{series}");
    }
}
