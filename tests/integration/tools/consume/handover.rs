//! `troupe` and the Scala consumer share a group, in turn and at the same time.

use super::*;

fn each_consumer_resumes_exactly_where_the_other_stopped(cluster: &Cluster) {
    let lines = numbered(0, 30);
    topic_with(cluster, "relay", 1, &lines);
    let znodes = Znodes::of(cluster);
    let troupe = |more: &[&str]| Troupe::consume(cluster, "relay", "relay", more).end().printed();
    let scala = |more: &[&str]| scala_console(cluster, "relay", "relay", more).printed();

    assert_eq!(troupe(&["--from-beginning", "--max-messages", "7"]), lines[..7]);
    znodes.assert_left("relay", "relay", 7);
    assert_eq!(scala(&["--max-messages", "9"]), lines[7..16]);
    assert_eq!(znodes.committed("relay", "relay"), 16);
    assert_eq!(troupe(&["--max-messages", "1"]), lines[16..17]);
    assert_eq!(scala(&["--max-messages", "3"]), lines[17..20]);
    assert_eq!(troupe(&["--max-messages", "10"]), lines[20..]);
    znodes.assert_left("relay", "relay", 30);
}
test_on!(each_consumer_resumes_exactly_where_the_other_stopped: on_1_1_1; long on_3_9_1);

const PARTITIONS: i32 = 4;

/// Waits for the range assignment to these threads.
fn await_range(znodes: &Znodes, group: &str, mut threads: Vec<String>) {
    threads.sort_unstable();
    let each = PARTITIONS as usize / threads.len();
    let dealt = (0..PARTITIONS).map(|partition| (partition, threads[partition as usize / each].clone()));
    until_eq(dealt.collect(), || znodes.owners(group, group));
}

/// Waits for a group of `count`, and gives the thread that is not `known`.
fn new_thread(znodes: &Znodes, group: &str, count: usize, known: &str) -> String {
    until_eq(count, || znodes.members(group).len());
    znodes.members(group).into_iter().map(|member| member + "-0").find(|thread| thread != known).unwrap()
}

/// Asserts that every record was printed, and that both consumers got some of records 40 to 79.
fn assert_shared(ours: &[String], theirs: &[String]) {
    let middle = set(numbered(40, 80));
    for lines in [ours, theirs] {
        assert!(lines.iter().any(|line| middle.contains(line)), "no share in the middle: {lines:?}");
    }
    assert_eq!(set([ours, theirs].concat()), set(numbered(0, 100)));
}

const OFTEN: &str = "auto.commit.interval.ms=200";

fn we_join_a_scala_consumer_and_leave(cluster: &Cluster) {
    let group = "joined";
    let znodes = Znodes::of(cluster);
    topic_with(cluster, group, PARTITIONS, &numbered(0, 40));
    let more = ["--from-beginning", "--consumer-property", OFTEN];
    let scala = Scala::consume(cluster, group, group, &more);
    let their_thread = new_thread(&znodes, group, 1, "");
    let id = their_thread.trim_end_matches("-0");
    let registration = znodes.data(&format!("/consumers/{group}/ids/{id}")).unwrap();
    assert!(registration.contains(r#""pattern":"white_list""#), "{registration}");
    await_range(&znodes, group, vec![their_thread.clone()]);
    until_eq(40, || znodes.committed(group, group));

    let troupe = Troupe::consume(cluster, group, group, &["--property", OFTEN]);
    let our_thread = new_thread(&znodes, group, 2, &their_thread);
    await_range(&znodes, group, vec![their_thread.clone(), our_thread]);
    produce(cluster, group, &numbered(40, 80));
    until_eq(80, || znodes.committed(group, group));

    let ours = troupe.stop(Signal::TERM).printed();
    await_range(&znodes, group, vec![their_thread]);
    produce(cluster, group, &numbered(80, 100));
    until_eq(100, || znodes.committed(group, group));
    let theirs = scala.stop();
    assert_shared(&ours, &theirs);
    assert!(set(numbered(0, 40)).is_disjoint(&set(ours)), "handed over at what it had committed");
    znodes.assert_left(group, group, 100);
}
test_on!(we_join_a_scala_consumer_and_leave: ; long on_1_1_1 on_3_9_1);

fn a_scala_consumer_joins_us_and_leaves(cluster: &Cluster) {
    let group = "joining";
    let znodes = Znodes::of(cluster);
    topic_with(cluster, group, PARTITIONS, &numbered(0, 40));
    let troupe = Troupe::consume(cluster, group, group, &["--from-beginning", "--property", OFTEN]);
    let our_thread = new_thread(&znodes, group, 1, "");
    await_range(&znodes, group, vec![our_thread.clone()]);
    until_eq(40, || znodes.committed(group, group));

    let scala = Scala::consume(cluster, group, group, &["--consumer-property", OFTEN]);
    let their_thread = new_thread(&znodes, group, 2, &our_thread);
    await_range(&znodes, group, vec![our_thread.clone(), their_thread]);
    produce(cluster, group, &numbered(40, 80));
    until_eq(80, || znodes.committed(group, group));

    let theirs = scala.stop();
    await_range(&znodes, group, vec![our_thread]);
    produce(cluster, group, &numbered(80, 100));
    until_eq(100, || znodes.committed(group, group));
    let ours = troupe.stop(Signal::INT).printed();
    assert_shared(&ours, &theirs);
    assert_eq!(set(ours.clone()).len(), ours.len(), "nothing is printed twice by us");
    znodes.assert_left(group, group, 100);
}
test_on!(a_scala_consumer_joins_us_and_leaves: ; long on_1_1_1 on_3_9_1);
