//! Topic names are single letters: `a3` is partition 3 of topic `a`, or its partition count.

mod java;

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

type Counts = BTreeMap<Arc<str>, i32>;
type Shares = BTreeMap<Arc<str>, BTreeSet<TopicPartition>>;

fn partitions(text: &str) -> BTreeSet<TopicPartition> {
    text.split_whitespace()
        .map(|it| TopicPartition::new(&it[..1], it[1..].parse().expect("a number")))
        .collect()
}

fn counts(text: &str) -> Counts {
    partitions(text).into_iter().map(|it| (it.topic, it.partition)).collect()
}

fn member(id: &str, topics: &str, owned: &str, generation: i32) -> Subscriber {
    let topics = topics.split_whitespace().map(Arc::from).collect();
    Subscriber { id: id.into(), instance_id: None, topics, owned: partitions(owned), generation }
}

fn shares<const N: usize>(all: [(&str, &str); N]) -> Shares {
    all.map(|(id, share)| (id.into(), partitions(share))).into()
}

fn sticky(members: &[Subscriber], counts: &Counts) -> Shares {
    assign(Assignor::CooperativeSticky, members, counts)
}

fn owning(members: &[Subscriber], shares: &Shares) -> Vec<Subscriber> {
    members.iter().map(|it| Subscriber { owned: shares[&it.id].clone(), ..it.clone() }).collect()
}

/// Runs a cooperative rebalance, and checks that it is safe and complete after two rounds.
fn settle(members: &[Subscriber], counts: &Counts) -> Shares {
    let first = sticky(members, counts);
    for member in members {
        for added in first[&member.id].difference(&member.owned) {
            assert!(
                members.iter().all(|it| !it.owned.contains(added)),
                "{added} is not revoked: {members:?}"
            );
        }
    }
    let rejoined = owning(members, &first);
    let second = sticky(&rejoined, counts);
    assert!(first == second || moved(members, &first) > 0, "nobody would rejoin: {members:?}");
    assert_eq!(moved(&rejoined, &second), 0, "a third round is needed: {members:?}");
    assert!(members.iter().all(|it| second[&it.id].iter().all(|share| it.topics.contains(&share.topic))));
    let mut assigned = Vec::from_iter(second.values().flatten().cloned());
    assigned.sort();
    assert_eq!(assigned, subscribed(members, counts));
    second
}

fn subscribed(members: &[Subscriber], counts: &Counts) -> Vec<TopicPartition> {
    let topics = counts.iter().filter(|(topic, _)| members.iter().any(|it| it.topics.contains(*topic)));
    topics.flat_map(|(topic, count)| (0..*count).map(|it| TopicPartition::new(topic.clone(), it))).collect()
}

fn moved(members: &[Subscriber], shares: &Shares) -> usize {
    members.iter().map(|it| it.owned.difference(&shares[&it.id]).count()).sum()
}

/// The sum of squared loads, then the moves. Less is better.
fn score(members: &[Subscriber], shares: &Shares) -> (usize, usize) {
    (shares.values().map(|share| share.len().pow(2)).sum(), moved(members, shares))
}

/// Java's definition: no member subscribes to a partition of a member that has at least two more.
fn is_balanced(members: &[Subscriber], shares: &Shares) -> bool {
    members.iter().all(|member| {
        let larger = shares.values().filter(|share| share.len() > shares[&member.id].len() + 1);
        larger.flatten().all(|it| !member.topics.contains(&it.topic))
    })
}

#[test]
fn an_uncontested_claim_of_an_old_generation_is_revoked_before_it_moves() {
    for generation in [-1, 4] {
        let members = [member("late", "a", "a0 a1 a2", generation), member("other", "a", "a3", 5)];
        let first = sticky(&members, &counts("a4"));
        assert_eq!((first["late"].len(), &first["other"]), (2, &partitions("a3")));
        assert_eq!(moved(&members, &settle(&members, &counts("a4"))), 1);
    }
}

#[test]
fn the_newest_claim_wins_even_over_an_older_tie() {
    for [new, old, tied] in [["x", "y", "z"], ["y", "x", "z"], ["z", "x", "y"]] {
        let members = [member(new, "a", "a0", 5), member(old, "a", "a0", 4), member(tied, "a", "a0", 4)];
        assert_eq!(sticky(&members, &counts("a1")), shares([(new, "a0"), (old, ""), (tied, "")]));
    }
}

#[test]
fn a_tied_partition_is_withheld_for_one_round() {
    let members = [member("x", "a", "a0 a1", 5), member("y", "a", "a1 a2 a3", 5)];
    assert_eq!(sticky(&members, &counts("a4")), shares([("x", "a0"), ("y", "a2 a3")]));
    assert_eq!(settle(&members, &counts("a4")), shares([("x", "a0 a1"), ("y", "a2 a3")]));
}

#[test]
fn a_partition_is_withheld_while_a_former_subscriber_owns_it() {
    let members = [member("x", "b", "a0", 5), member("y", "a", "", 5)];
    assert_eq!(sticky(&members, &counts("a2 b1")), shares([("x", "b0"), ("y", "a1")]));
}

#[test]
fn each_topic_of_any_member_goes_only_to_its_subscribers() {
    let members = [member("leader", "a", "", 1), member("other", "b c", "", 1), member("idle", "", "", 1)];
    for assignor in [Assignor::Range, Assignor::RoundRobin, Assignor::CooperativeSticky] {
        let expected = shares([("leader", "a0"), ("other", "b0 b1 b2 c0"), ("idle", "")]);
        assert_eq!(assign(assignor, &members, &counts("a1 b3 c1 d2")), expected);
    }
}

#[test]
fn missing_topics_partitions_and_members_are_ignored() {
    let members = [member("x", "a b c d", "a-1 a0 a2147483647 b0 d0", 1)];
    for assignor in [Assignor::Range, Assignor::RoundRobin, Assignor::CooperativeSticky] {
        assert_eq!(assign(assignor, &members, &counts("a2 b0 c-1")), shares([("x", "a0 a1")]));
        assert_eq!(assign(assignor, &[], &counts("a2")), shares([]));
    }
}

#[test]
fn sticky_spreads_each_topic_over_equal_subscribers() {
    let counts = counts("a12 b12 c12");
    let mut members = Vec::new();
    for joining in ["w x", "y", "z"] {
        members.extend(joining.split(' ').map(|id| member(id, "a b c", "", 1)));
        members = owning(&members, &settle(&members, &counts));
        for member in &members {
            let of = |topic: &Arc<str>| member.owned.iter().filter(|it| it.topic == *topic).count();
            assert!(counts.keys().all(|topic| of(topic) == 12 / members.len()), "{members:?}");
        }
    }
}

/// Tries every way to add `rest` to `shares`.
fn best_score(members: &[Subscriber], shares: &Shares, rest: &[TopicPartition]) -> (usize, usize) {
    let [next, rest @ ..] = rest else { return score(members, shares) };
    let scores = members.iter().filter(|it| it.topics.contains(&next.topic)).map(|member| {
        let mut shares = shares.clone();
        shares.entry(member.id.clone()).or_default().insert(next.clone());
        best_score(members, &shares, rest)
    });
    scores.min().expect("a subscriber")
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn sticky_finds_the_best_assignment_unless_the_group_is_settled(
        topics in vec("(a )?(b )?(c )?(d )?", 4), owners in vec(0..5usize, 7),
    ) {
        let ids = ["w", "x", "y", "z"];
        let mut members = Vec::from_iter(ids.iter().zip(&topics).map(|(id, topics)| member(id, topics, "", 1)));
        let counts = counts("a3 b2 c1 d1");
        let all = subscribed(&members, &counts);
        for (partition, owner) in all.iter().zip(owners).filter(|(_, owner)| *owner < ids.len()) {
            members[owner].owned.insert(partition.clone());
        }
        let ours = settle(&members, &counts);
        prop_assert!(is_balanced(&members, &ours));
        if owning(&members, &ours) != members {
            prop_assert_eq!(score(&members, &ours), best_score(&members, &shares(ids.map(|id| (id, ""))), &all));
        }
    }
}
