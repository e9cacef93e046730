//! The table of ways to consume lists every way, at its measured cost. The tests of `modes` try its other cells.

use std::collections::BTreeSet;

use super::{Table, in_repository, median, read};

/// Each method of the table, with the cost of its row.
fn listed() -> Vec<(String, String)> {
    let table = Table::of("docs/handlers.md", "Ways to consume");
    let (methods, cost) = (table.position("End the subscription with"), table.position("CPU per record"));
    let of_row = |row: &Vec<String>| {
        Vec::from_iter(
            row[methods].split('`').skip(1).step_by(2).map(|it| (it.to_owned(), row[cost].clone())),
        )
    };
    table.rows.iter().flat_map(of_row).collect()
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
    assert_eq!(BTreeSet::from_iter(listed().into_iter().map(|(method, _)| method)), methods);
}

#[test]
fn each_cost_is_that_of_the_benchmarks() {
    let listed = listed();
    let cost_of = |method: &str| &listed.iter().find(|(name, _)| name == method).expect(method).1;
    let cpu = |heading: &str, column: &str, contender: &str| {
        let table = Table::of_benchmark(heading);
        let cells = table.column(column);
        median(cells.iter().find(|(name, _)| name.starts_with(contender)).expect(contender).1).unwrap()
    };
    let class = |ratio: f64| match ratio {
        ..=2.0 => "Low",
        ..=20.0 => "medium",
        _ => "High",
    };
    for (heading, column, methods) in [
        ("CPU per record", "100 B", &["handle_batches", "send_to"][..]),
        ("Ways to consume", "CPU", &["pull", "handle_async", "handle_gathered", "handle_partitions"]),
    ] {
        let actor = cpu(heading, column, "Troupe, `handle`");
        for method in methods {
            let measured = class(cpu(heading, column, &format!("Troupe, `{method}`")) / actor);
            assert!(cost_of(method).starts_with(measured), "{method} is {measured}");
        }
    }
    let waiting = cpu("Handlers that wait", "CPU", "Troupe, `handle_async`");
    let measured = class(waiting / cpu("Ways to consume", "CPU", "Troupe, `handle`"));
    assert!(cost_of("handle_async").ends_with(&format!("{measured} if it waits")), "waiting is {measured}");
}
