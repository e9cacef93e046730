//! Checks the deliveries of a group in which Scala and Java members took part.

use crate::support::*;

/// The consumer that a member runs, which its name reveals.
#[derive(Clone, Copy, PartialEq)]
pub enum Side {
    /// Reads its offset after it claims, and commits all deliveries before it releases.
    Ours,
    /// Reads its offset before it claims, and may have one record in flight when it releases.
    Scala(KafkaVersion),
    /// Owns nothing in ZooKeeper.
    Java,
    /// Like `Java`, but keeps reading after the commit that precedes a rebalance.
    CooperativeJava,
    /// Like `Ours`, but owns nothing in ZooKeeper.
    OursOnBrokers,
}

pub fn side(member: &str) -> Side {
    match member {
        "java" => Side::Java,
        "scala" => Side::Scala(V1_1_1),
        "scala8" => Side::Scala(V0_8_2_2),
        "cooperative-java" | "java-848" => Side::CooperativeJava,
        _ if member.starts_with("kafka-") => Side::OursOnBrokers,
        _ => Side::Ours,
    }
}

/// Checks a group that all members have left: nothing was skipped, members took turns, offsets never decreased, and
/// only other clients caused duplicates. Returns the number of tombstones among the commits in Kafka.
pub fn check(group: &Group<'_>) -> usize {
    let (mut history, zookeeper, commits) = (group.history(), group.zookeeper(), group.kafka_commits());
    history.covers(&group.ends()).unwrap();
    history.remove_in_flight("scala");
    history.remove_in_flight("scala8");
    for partition in history.partitions() {
        history.turns(partition, &zookeeper, |member| matches!(side(member), Side::Ours | Side::Scala(_)));
        let mut stored = vec![0];
        stored.extend(commits.iter().filter(|it| it.0 == partition).filter_map(|it| it.1));
        assert!(stored.is_sorted(), "partition {partition} went backwards in Kafka: {stored:?}");
        stored.extend(zookeeper.written(&group.topic, partition));
        let (mut next, mut previous) = (0, Side::Ours);
        // every record before this offset has been delivered
        let mut reached = 0;
        for it in history.of(partition) {
            let may_repeat = match (previous, side(&it.member)) {
                (_, Side::Scala(_)) | (Side::CooperativeJava, _) => {
                    it.offset < next && stored.contains(&it.offset)
                }
                (Side::Scala(_), _) => it.offset + 1 == next,
                _ => false,
            };
            // 1550 is committed, and a Scala member repeats from a stale offset up to 1480. Its successor
            // may have read 1550 before that member's commit.
            let ends_repeat = matches!(previous, Side::Scala(_))
                && (next..=reached).contains(&it.offset)
                && stored.contains(&it.offset);
            assert!(
                it.offset == next || may_repeat || ends_repeat,
                "expected offset {next}, with all before {reached} delivered: {it:?}"
            );
            reached = reached.max(it.offset + 1);
            (next, previous) = (it.offset + 1, side(&it.member));
        }
    }
    zookeeper.check_commits_only_grow();
    group.check_empty();
    commits.iter().filter(|it| it.1.is_none()).count()
}
