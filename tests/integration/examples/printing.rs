//! Examples that print their results.

use std::collections::BTreeSet;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use troupe_cluster::{Cluster, KafkaVersion};

use crate::examples::process::{Example, cluster, program};
use crate::support::assert_contains;

/// The sum of a group's offsets in ZooKeeper.
fn committed(group: &str, topic: &str) -> i64 {
    cluster().zookeeper_offsets(group, topic).unwrap().values().sum()
}

#[test]
fn without_an_address_an_example_names_the_variable_to_set() {
    let ended = Command::new(program("minimal")).env_remove("ZOOKEEPER").output().unwrap();
    let error = String::from_utf8_lossy(&ended.stderr);
    assert!(error.starts_with("Error: set BROKERS or ZOOKEEPER"), "{error}");
    assert!(!ended.status.success());
}

#[test]
fn a_failed_join_is_the_error_of_run_until_terminated() {
    let missing = format!("{}/missing", cluster().zookeeper());
    let ended = Command::new(program("minimal")).env("ZOOKEEPER", missing).output().unwrap();
    let error = String::from_utf8_lossy(&ended.stderr);
    assert!(!ended.status.success() && error.contains("/missing"), "{error}");
}

#[test]
fn minimal_prints_each_record_and_commits_when_it_ends() {
    let mut example = Example::start("minimal", &[]);
    example.wait_until("all records", |lines| {
        let orders: BTreeSet<_> = lines.iter().filter_map(|line| line.split_once(": order ")).collect();
        if orders.len() == 20 { Ok(()) } else { Err(lines.join("\n")) }
    });
    assert_eq!(committed("minimal", "orders"), 0, "the first automatic commit is due after a minute");
    example.terminate();
    assert_eq!(committed("minimal", "orders"), 20);
}

#[test]
fn rate_limit_spreads_the_records_over_time() {
    let (mut example, began) = (Example::start("rate_limit", &[]), Instant::now());
    example.wait_until("all records", |lines| if lines.len() == 20 { Ok(()) } else { Err(lines.join("\n")) });
    // a lower bound, which a slow machine cannot break
    assert!(began.elapsed() >= Duration::from_millis(1_800), "{:?}", began.elapsed());
    example.terminate();
    assert_eq!(committed("rate_limit", "events"), 20);
}

#[test]
fn batch_sink_stores_the_records_of_all_partitions_in_batches() {
    let mut example = Example::start("batch_sink", &[("BROKERS", cluster().bootstrap()), ("ZOOKEEPER", "")]);
    example.wait_until("all records", |lines| {
        let size =
            |line: &String| line.strip_prefix("stored ")?.strip_suffix(" records")?.parse::<i64>().ok();
        if lines.iter().map(size).sum::<Option<i64>>() == Some(20) { Ok(()) } else { Err(lines.join("\n")) }
    });
    example.terminate();
    let committed = cluster().client().unwrap().committed_offsets("batch_sink", "orders").unwrap();
    assert_eq!(committed.values().sum::<i64>(), 20);
}

#[test]
fn pull_sums_up() {
    let lines = Example::start("pull", &[]).succeeds();
    assert!(lines.contains(&"the sum is 5050".to_owned()), "{lines:?}");
}

#[test]
fn pull_needs_only_brokers() {
    let lines = Example::start("pull", &[("BROKERS", cluster().bootstrap()), ("ZOOKEEPER", "")]).succeeds();
    assert!(lines.contains(&"the sum is 5050".to_owned()), "{lines:?}");
}

#[test]
fn typed_decodes_messages_and_skips_invalid_values() {
    let mut example = Example::start("typed", &[]);
    example.wait_for_line("the warmest of all", |line| line.ends_with("99.9 °C"));
    example.terminate();
    assert_eq!(committed("typed", "readings"), 1_001);
}

#[test]
fn migration_moves_the_offsets_without_losing_or_repeating_a_record() {
    let client = cluster().client().unwrap();
    let example = thread::spawn(|| Example::start("migration", &[]).succeeds());
    while !example.is_finished() {
        client.produce("jobs", (0..4).map(|number| format!("job {number}").into())).unwrap();
        thread::sleep(Duration::from_millis(20));
    }
    let lines = example.join().unwrap();
    let numbers =
        |line: &String| line.split(' ').filter_map(|word| word.parse::<i64>().ok()).collect::<Vec<_>>();
    let stores: Vec<_> =
        lines.iter().filter(|line| line.starts_with("  committed:")).flat_map(numbers).collect();
    // ZooKeeper and Kafka after each step
    assert!(matches!(stores[..], [(1_000..), 0, (1_000..), (1_000..), _, (1_000..)]), "{lines:?}");
    let last = lines.last().unwrap();
    let group = last.split(' ').nth(1).unwrap();
    let in_kafka: i64 = client.committed_offsets(group, "jobs").unwrap().values().sum();
    assert_eq!(numbers(last), [in_kafka], "each committed record was handled once");
}

const COMPACTED: &str = "the dead-letter topic is compacted";

#[test]
fn dead_letters_are_stored_repaired_and_handled() {
    let mut example = Example::start("dead_letters", &[]);
    example.wait_until("twenty welcomes", |lines| {
        let welcomed: BTreeSet<_> = lines.iter().filter_map(|line| line.strip_prefix("welcome, ")).collect();
        if welcomed.len() == 20 { Ok(()) } else { Err(lines.join("\n")) }
    });
    let rejected = example.lines().into_iter().filter(|line| line.ends_with("(attempts: 1)"));
    assert_eq!(rejected.collect::<BTreeSet<_>>().len(), 5, "{:?}", example.lines());
    assert!(!example.lines().concat().contains(COMPACTED));
    example.terminate();
    let ends = |topic| {
        let ends = cluster().client().and_then(|client| client.log_end_offsets(topic));
        ends.unwrap().iter().sum::<i64>()
    };
    assert_eq!((ends("signups"), ends("signups.dead")), (20, 5));
    assert_eq!((committed("signups", "signups"), committed("repairs", "signups.dead")), (20, 5));
}

/// Runs on Kafka 4, because the examples' cluster has these topics already.
#[test]
fn a_compacted_dead_letter_topic_is_reported_at_the_start() {
    let cluster = Cluster::shared(KafkaVersion::V4_1_1);
    cluster.create_topic("signups", 1, 1).unwrap();
    cluster.create_topic_with("signups.dead", 1, 1, &[("cleanup.policy", "compact")]).unwrap();
    let mut example = Example::start("dead_letters", &[("BROKERS", &cluster.bootstrap())]);
    let line = example.wait_for_line("the report", |line| line.contains(COMPACTED));
    assert_contains(&line, &["ERROR", "signups.dead", "cleanup.policy=delete"]);
    example.terminate();
}
