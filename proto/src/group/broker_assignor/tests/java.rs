//! Compares assignments with those of Java's assignors, which `regenerate` records in `golden.txt`.
//!
//! A case is a paragraph. Its first line has the partition counts, and each further line is a member: id, instance id,
//! topics, owned partitions, and its shares under range, round-robin and (once settled) cooperative-sticky.

use super::*;

struct Case {
    text: &'static str,
    counts: Counts,
    members: Vec<Subscriber>,
    range: Shares,
    round_robin: Shares,
    sticky: Shares,
}

fn cases() -> Vec<Case> {
    let cases = Vec::from_iter(include_str!("golden.txt").trim_end().split("\n\n").map(|text| {
        let rows = Vec::from_iter(text.lines().map(|line| Vec::from_iter(line.split('|'))));
        let column = |at: usize| rows[1..].iter().map(|row| (row[0].into(), partitions(row[at]))).collect();
        let members = rows[1..].iter().map(|row| Subscriber {
            instance_id: (!row[1].is_empty()).then(|| row[1].into()),
            ..member(row[0], row[2], row[3], 1)
        });
        Case {
            text,
            counts: counts(rows[0][0]),
            members: members.collect(),
            range: column(4),
            round_robin: column(5),
            sticky: column(6),
        }
    }));
    assert!(cases.len() >= 100);
    cases
}

#[test]
fn range_and_round_robin_equal_javas() {
    for Case { text, counts, members, range, round_robin, .. } in cases() {
        assert_eq!(assign(Assignor::Range, &members, &counts), range, "{text}");
        assert_eq!(assign(Assignor::RoundRobin, &members, &counts), round_robin, "{text}");
    }
}

#[test]
fn sticky_is_as_even_as_javas_and_moves_more_only_to_be_more_even() {
    let (mut our_moves, mut java_moves) = (0, 0);
    for Case { text, counts, members, sticky: java, .. } in cases() {
        let ours = settle(&members, &counts);
        assert!(is_balanced(&members, &ours), "{ours:?} for\n{text}");
        assert!(score(&members, &ours) <= score(&members, &java), "{ours:?} for\n{text}");
        our_moves += moved(&members, &ours);
        java_moves += moved(&members, &java);
    }
    assert!(our_moves <= java_moves, "{our_moves} moves against {java_moves}");
}

#[test]
fn sticky_keeps_what_a_java_leader_assigned() {
    for case in cases() {
        assert_eq!(sticky(&owning(&case.members, &case.sticky), &case.counts), case.sticky, "{}", case.text);
    }
}
