//! Readable examples, with results taken from the Scala assignors.

use super::*;

const TOPICS: [(&str, i32); 4] = [("t5", 5), ("t3", 3), ("t14", 14), ("u2", 2)];

fn group(members: &[(&str, &[(&str, u32)])]) -> GroupSnapshot {
    GroupSnapshot::of(members, &TOPICS)
}

/// Formats a plan as `thread: topic-partition …` lines, in thread order.
fn lines(plan: &Plan) -> Vec<String> {
    let mut by_thread: BTreeMap<&ConsumerThreadId, Vec<String>> = BTreeMap::new();
    for (tp, thread) in plan {
        by_thread.entry(thread).or_default().push(tp.to_string());
    }
    by_thread.iter().map(|(thread, tps)| format!("{thread}: {}", tps.join(" "))).collect()
}

#[test]
fn range_gives_the_remainder_to_the_first_threads() {
    let plan = Strategy::Range.assign(&group(&[("C1", &[("t5", 2)]), ("C2", &[("t5", 2)])]));
    assert_eq!(lines(&plan), ["C1-0: t5-0 t5-1", "C1-1: t5-2", "C2-0: t5-3", "C2-1: t5-4"]);
}

#[test]
fn range_leaves_surplus_threads_idle() {
    let plan = Strategy::Range.assign(&group(&[("A", &[("t3", 2)]), ("B", &[("t3", 2)])]));
    assert_eq!(lines(&plan), ["A-0: t3-0", "A-1: t3-1", "B-0: t3-2"]);
}

#[test]
fn range_assigns_each_topic_separately() {
    let members: &[(&str, &[(&str, u32)])] =
        &[("A", &[("t5", 1), ("t3", 1)]), ("B", &[("t5", 3)]), ("C", &[("t3", 2), ("t14", 1)])];
    let expected = [
        "A-0: t3-0 t5-0 t5-1",
        "B-0: t5-2",
        "B-1: t5-3",
        "B-2: t5-4",
        &format!("C-0: {} t3-1", Vec::from_iter((0..14).map(|it| format!("t14-{it}"))).join(" ")),
        "C-1: t3-2",
    ];
    assert_eq!(lines(&Strategy::Range.assign(&group(members))), expected);
}

#[test]
fn range_sorts_threads_as_text_even_across_members_whose_ids_share_a_prefix() {
    let plan = Strategy::Range.assign(&group(&[("x", &[("t14", 11)]), ("x-1", &[("t14", 2)])]));
    let threads = ["1", "1-0", "1-1", "10", "2", "3", "4", "5", "6", "7", "8", "9"];
    let singles = (2..).zip(threads).map(|(partition, thread)| format!("x-{thread}: t14-{partition}"));
    assert_eq!(lines(&plan), [vec!["x-0: t14-0 t14-1".to_owned()], singles.collect()].concat());
}

#[test]
fn range_ignores_a_missing_topic() {
    let plan = Strategy::Range.assign(&group(&[("A", &[("nope", 1), ("t5", 1)]), ("B", &[("t5", 1)])]));
    assert_eq!(lines(&plan), ["A-0: t5-0 t5-1 t5-2", "B-0: t5-3 t5-4"]);
}

#[test]
fn round_robin_variants_can_agree() {
    let both: &[(&str, u32)] = &[("t5", 2), ("t3", 2)];
    let expected = ["A-0: t3-0 t5-1", "A-1: t3-1 t5-2", "B-0: t3-2 t5-3", "B-1: t5-0 t5-4"];
    for strategy in [Strategy::RoundRobinBefore1, Strategy::RoundRobin] {
        assert_eq!(lines(&strategy.assign(&group(&[("A", both), ("B", both)]))), expected);
    }
}

#[test]
fn round_robin_variants_can_differ() {
    let snapshot = group(&[("A", &[("t14", 12)])]);
    let before = lines(&Strategy::RoundRobinBefore1.assign(&snapshot));
    assert_eq!(before[..4], ["A-0: t14-0 t14-12", "A-1: t14-1 t14-13", "A-10: t14-2", "A-11: t14-3"]);
    let from = lines(&Strategy::RoundRobin.assign(&snapshot));
    assert_eq!(
        from[..5],
        ["A-0: t14-8 t14-10", "A-1: t14-9 t14-11", "A-10: t14-12", "A-11: t14-13", "A-2: t14-0"]
    );
}

#[test]
fn round_robin_skips_threads_without_the_topic() {
    let members: &[(&str, &[(&str, u32)])] =
        &[("A", &[("t5", 2), ("t3", 1)]), ("B", &[("t5", 1)]), ("C", &[("t3", 1), ("u2", 1)])];
    let expected = ["A-0: t3-0 t3-2 t5-2", "A-1: t5-0 t5-3", "B-0: t5-1 t5-4", "C-0: t3-1 u2-0 u2-1"];
    assert_eq!(lines(&Strategy::RoundRobin.assign(&group(members))), expected);
}

/// Scala leaves this order undefined, but Troupe members must agree with each other.
#[test]
fn partitions_of_one_hash_are_in_the_order_of_topic_and_partition() {
    assert_eq!(java_hash("Aa-0"), java_hash("BB-0"));
    let snapshot = GroupSnapshot::of(&[("m", &[("BB", 2), ("Aa", 2)])], &[("BB", 2), ("Aa", 2)]);
    for strategy in [Strategy::RoundRobinBefore1, Strategy::RoundRobin] {
        assert_eq!(lines(&strategy.assign(&snapshot)), ["m-0: Aa-0 Aa-1", "m-1: BB-0 BB-1"]);
    }
}
