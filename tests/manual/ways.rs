//! The table of ways to consume lists every way, at its measured cost. Tests in memory try its other cells.

use std::collections::BTreeSet;

use super::{Table, in_repository, median, read};

/// Each method of the table.
fn listed() -> BTreeSet<String> {
    let table = Table::of("docs/ways-to-consume.md", "Ways to consume");
    let column = table.position("End the subscription with");

    let methods = table.rows.iter().flat_map(|row| row[column].split('`').skip(1).step_by(2));
    methods.map(str::to_owned).collect()
}

#[test]
fn the_table_lists_each_method_that_ends_a_subscription() {
    let mut methods = BTreeSet::new();
    for file in in_repository("actors/src/system/subscription").read_dir().unwrap() {
        for function in read(file.unwrap().path()).split("    pub fn ").skip(1) {
            let signature = function.split('{').next().unwrap();
            if signature.contains("-> Subscribed") || signature.contains("-> (Subscribed") {
                methods.insert(signature.split(['(', '<']).next().unwrap().to_owned());
            }
        }
    }
    assert_eq!(listed(), methods);
}

const SAME_THREAD: &str = "Ways to consume";
const WAITING: &str = "Handlers that wait";
const OTHER_THREAD: &str = "Calls on another thread";

/// For each row of the table, the benchmark of each number in its cost: a heading, and the start of a contender's name.
const BENCHMARKS: [&[(&str, &str)]; 15] = [
    &[(SAME_THREAD, "`handle_async`, ready"), (WAITING, "`handle_async`")],
    &[(SAME_THREAD, "`handle`")],
    &[(SAME_THREAD, "`handle_partitions`")],
    // Durable state also writes, so its row links to a benchmark of its own.
    &[],
    &[(SAME_THREAD, "`handle_gathered`")],
    &[(SAME_THREAD, "gathered batches in any order")],
    &[(SAME_THREAD, "`handle_batches`")],
    &[(SAME_THREAD, "`handle_shared`")],
    &[(SAME_THREAD, "`handle_gathered_shared`")],
    &[(SAME_THREAD, "`attach_to`")],
    &[(OTHER_THREAD, "`send_to`, one record"), (OTHER_THREAD, "`send_to`, `by_key")],
    &[(OTHER_THREAD, "`send_batches_to`")],
    &[(SAME_THREAD, "`pull`")],
    &[(SAME_THREAD, "`pull_with_acks`")],
    &[(OTHER_THREAD, "`pull_with_replies`")],
];

/// The CPU time of a contender, as a multiple of that of `handle`.
fn measured_cost(heading: &str, contender: &str) -> f64 {
    let table = Table::of_benchmark(heading);
    let name = format!("Troupe, {contender}");

    let cells = table.column("x handle");
    let (_, cell) = cells.iter().find(|(row, _)| row.starts_with(&name)).expect(&name);
    median(cell).unwrap()
}

#[test]
fn each_cost_is_that_of_the_benchmarks() {
    let table = Table::of("docs/ways-to-consume.md", "Ways to consume");
    let costs = table.column("CPU per record");
    assert_eq!(costs.len(), BENCHMARKS.len(), "each row needs a benchmark");

    for ((job, cost), benchmarks) in costs.into_iter().zip(BENCHMARKS) {
        let stated: Vec<f64> = cost.split([' ', ',']).filter_map(|word| word.parse().ok()).collect();
        let measured: Vec<f64> =
            benchmarks.iter().map(|(heading, name)| measured_cost(heading, name).round()).collect();
        assert_eq!(stated, measured, "{job}");
    }
}
