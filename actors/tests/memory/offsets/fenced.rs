//! Rule 10: commits to ZooKeeper, interleaved with other clients' writes.

use super::*;

const RESOLVED: [&str; 4] = ["set offset", "read offset", "read owner", "set offset"];
const LOST: [&str; 3] = ["set offset", "read offset", "read owner"];

#[track_caller]
fn assert_lost(outcome: Result<usize, CommitError>, by: &str) {
    match outcome {
        Err(CommitError::Lost { why, .. }) => assert!(why.contains(by), "{why}"),
        other => panic!("not lost: {other:?}"),
    }
}

#[actix_macros::test(system = "Paused")]
async fn a_claim_writes_nothing() {
    for stored in [None, Some((5, 0))] {
        let (member, claimed, other) = in_zookeeper(stored.map(|(offset, _)| offset)).await;
        assert_eq!(other.stored(), stored);
        assert_eq!(member.commit_again().await, Ok(0));
        assert_eq!(claimed.commits.committed(), stored.map_or(-1, |(offset, _)| offset));
        assert_eq!((other.stored(), member.zk.steps().len()), (stored, 0));
    }
}

#[actix_macros::test(system = "Paused")]
async fn a_commit_is_conditional_on_the_last_known_version() {
    let (member, partition, other) = in_zookeeper(Some(5)).await;
    for (acked, version) in [(10, 1), (11, 2), (20, 3)] {
        assert_eq!(member.commit(&partition, acked).await, Ok(1));
        assert_eq!(other.stored(), Some((acked, version)));
        assert_eq!(member.commit_again().await, Ok(0), "nothing new");
    }
    assert_eq!(member.zk.steps(), ["set offset"; 3]);
}

#[actix_macros::test(system = "Paused")]
async fn the_first_commit_creates_the_node() {
    let (member, partition, other) = in_zookeeper(None).await;
    assert_eq!(member.commit(&partition, 10).await, Ok(1));
    assert_eq!(member.commit(&partition, 11).await, Ok(1));
    assert_eq!(other.stored(), Some((11, 1)));
    assert_eq!(member.zk.steps(), ["create offset", "set offset"]);
}

/// For example, a late final commit of a Scala member.
#[actix_macros::test(system = "Paused")]
async fn the_larger_offset_wins_after_a_foreign_write() {
    for (foreign, expected) in [(7, 10), (10, 10), (12, 12)] {
        let (member, partition, other) = in_zookeeper(Some(5)).await;
        other.commit(foreign);
        assert_eq!(member.commit(&partition, 10).await, Ok(1));
        assert_eq!(other.stored(), Some((expected, 2)), "{foreign} was written meanwhile");
        assert_eq!(member.zk.steps(), RESOLVED);
        assert_eq!(partition.commits.committed(), expected);
        // later commits use the new version and never go backwards
        assert_eq!(member.commit(&partition, 11).await, Ok(usize::from(expected < 11)));
        assert_eq!(other.stored().unwrap().0, expected.max(11));
    }
}

#[actix_macros::test(system = "Paused")]
async fn the_larger_offset_wins_after_a_foreign_create() {
    for (foreign, expected) in [(7, 10), (12, 12)] {
        let (member, partition, other) = in_zookeeper(None).await;
        other.commit(foreign);
        assert_eq!(member.commit(&partition, 10).await, Ok(1));
        assert_eq!(other.stored(), Some((expected, 1)));
        assert_eq!(member.zk.steps(), ["create offset", "read offset", "read owner", "set offset"]);
    }
}

#[actix_macros::test(system = "Paused")]
async fn a_deleted_offset_node_is_recreated() {
    let (member, partition, other) = in_zookeeper(Some(5)).await;
    other.delete_offset();
    assert_eq!(member.commit(&partition, 10).await, Ok(1));
    assert_eq!(other.stored(), Some((10, 0)));
    assert_eq!(member.zk.steps(), ["set offset", "read offset", "read owner", "create offset"]);
}

#[actix_macros::test(system = "Paused")]
async fn a_foreign_write_before_the_second_attempt_is_detected() {
    for step in [3, 4] {
        let (member, partition, other) = in_zookeeper(Some(5)).await;
        other.commit(7);
        member.before(step, |other| other.commit(30));
        assert_eq!(member.commit(&partition, 10).await, Ok(1));
        assert_eq!(other.stored(), Some((30, 3)));
        let steps = [&RESOLVED[..], &["read offset", "read owner", "set offset"]].concat();
        assert_eq!(member.zk.steps(), steps, "written before step {step}");
    }
}

#[actix_macros::test(system = "Paused")]
async fn a_commit_fails_without_writing_under_constant_conflicts() {
    let (member, partition, other) = in_zookeeper(Some(5)).await;
    for (step, offset) in [(1, 6), (4, 7), (7, 8), (10, 9)] {
        member.before(step, move |other| other.commit(offset));
    }
    let failed = member.commit(&partition, 100).await;
    let Err(CommitError::Store { why, .. }) = &failed else { panic!("{failed:?}") };
    assert!(why.contains("concurrent writes"), "{why}");
    assert_eq!(other.stored(), Some((9, 4)));
    assert_eq!(partition.commits.committed(), 5);
    // the next commit retries
    assert_eq!(member.commit_again().await, Ok(1));
    assert_eq!(other.stored(), Some((100, 5)));
}

#[actix_macros::test(system = "Paused")]
async fn an_owner_that_cannot_be_read_is_neither_overwritten_nor_taken_for_another() {
    let (member, partition, other) = in_zookeeper(Some(5)).await;
    other.commit(7);
    member.fail_at(3, MemoryZooKeeper::suspend);
    let failed = member.commit(&partition, 10).await;
    assert!(matches!(failed, Err(CommitError::Store { .. })), "{failed:?}");
    assert_eq!(other.stored(), Some((7, 1)));
    member.reconnect();
    assert_eq!((member.commit_again().await, other.offset()), (Ok(1), Some(10)));
}

#[actix_macros::test(system = "Paused")]
async fn a_commit_never_overwrites_another_owner() {
    type Change = fn(&Other);
    let changes: [(Change, &str); 4] = [
        (Other::disown, "nobody owns it"),
        (|other| other.take_over("g_b-0", 6), "g_b-0"),
        // our own name in another session: the same consumer.id, started again
        (|other| other.take_over("g_a-0", 6), "g_a-0"),
        // another thread of ours
        (|other| other.rethread("g_a-1"), "g_a-1"),
    ];
    for (change, owner) in changes {
        let (member, partition, other) = in_zookeeper(Some(5)).await;
        change(&other);
        other.commit(7);
        let stored = other.stored();
        assert_lost(member.commit(&partition, 10).await, owner);
        assert_eq!(other.stored(), stored);
        assert_eq!((member.zk.steps(), partition.commits.committed()), (LOST.map(str::to_owned).to_vec(), 5));
    }
}

/// The owner must be read after the offset.
#[actix_macros::test(system = "Paused")]
async fn a_takeover_between_the_two_reads_is_seen() {
    let (member, partition, other) = in_zookeeper(Some(5)).await;
    other.commit(7);
    member.before(3, |other| other.take_over("g_b-0", 8));
    assert_lost(member.commit(&partition, 10).await, "g_b-0");
    assert_eq!(other.stored(), Some((8, 2)));
    assert_eq!(member.zk.steps(), LOST);
}

#[actix_macros::test(system = "Paused")]
async fn a_takeover_after_both_reads_is_seen_once_the_new_owner_commits() {
    let (member, partition, other) = in_zookeeper(Some(5)).await;
    other.commit(7);
    let next = other.clone();
    member.zk.after(3, move || next.take_over("g_b-0", 8));
    assert_lost(member.commit(&partition, 10).await, "g_b-0");
    assert_eq!(other.stored(), Some((8, 2)));
    assert_eq!(member.zk.steps(), [&RESOLVED[..], &LOST[1..]].concat());
}

#[actix_macros::test(system = "Paused")]
async fn a_takeover_before_the_first_commit_is_seen() {
    let (member, partition, other) = in_zookeeper(None).await;
    member.before(1, |other| other.take_over("g_b-0", 3));
    assert_lost(member.commit(&partition, 10).await, "g_b-0");
    assert_eq!(other.stored(), Some((3, 0)));
    assert_eq!(member.zk.steps(), ["create offset", "read offset", "read owner"]);
}

#[actix_macros::test(system = "Paused")]
async fn a_write_with_a_lost_reply_is_resolved_by_reading() {
    for (stored, before) in [(None, "create offset"), (Some(5), "set offset")] {
        let (member, partition, other) = in_zookeeper(stored).await;
        member.fail_at(1, MemoryZooKeeper::lose_reply);
        let failed = member.commit(&partition, 10).await;
        assert!(matches!(failed, Err(CommitError::Store { .. })), "{failed:?}");
        assert_eq!(other.stored().unwrap().0, 10, "it was written all the same");
        assert_eq!(member.commit_again().await, Ok(1), "the member retries");
        assert_eq!(partition.commits.committed(), 10);
        assert_eq!(member.zk.steps(), [before, before, "read offset", "read owner", "set offset"]);
        assert_eq!(member.commit(&partition, 11).await, Ok(1));
        assert_eq!(other.stored().unwrap().0, 11);
    }
}

#[actix_macros::test(system = "Paused")]
async fn a_write_with_a_lost_reply_is_not_retried_over_the_next_owner() {
    for executed in [true, false] {
        let (member, partition, other) = in_zookeeper(Some(5)).await;
        member.fail_at(1, if executed { MemoryZooKeeper::lose_reply } else { MemoryZooKeeper::suspend });
        assert!(member.commit(&partition, 10).await.is_err());
        other.take_over("g_b-0", 8);
        if !executed {
            member.reconnect();
        }
        let stored = other.stored();
        assert_lost(member.commit_again().await, "g_b-0");
        assert_eq!((other.stored(), stored.map(|(offset, _)| offset)), (stored, Some(8)));
    }
}

/// The lease is checked before each write, so nothing planned in one session is sent in the next.
#[actix_macros::test(system = "Paused")]
async fn a_session_that_expires_between_two_steps_writes_nothing() {
    for after in [1, 2, 3] {
        let (member, partition, other) = in_zookeeper(Some(5)).await;
        other.commit(7);
        let (ensemble, id) = (member.zk.ensemble.clone(), member.id());
        member.zk.after(after, move || ensemble.expire(id));
        let failed = member.commit(&partition, 10).await;
        assert!(failed.is_err(), "expired after step {after}: {failed:?}");
        assert_eq!(other.stored(), Some((7, 1)));
        // the claim is invalid in the next session, even without a new owner
        member.wait_for_next_session().await;
        member.zk.begin();
        let failed = member.commit_again().await;
        assert!(matches!(failed, Err(CommitError::Fenced(_))), "{failed:?}");
        assert_eq!((other.stored(), member.zk.steps().len()), (Some((7, 1)), 0));
    }
}

#[actix_macros::test(system = "Paused")]
async fn no_commit_is_sent_after_the_session_expires() {
    let (member, partition, other) = in_zookeeper(Some(5)).await;
    member.zk.ensemble.expire(member.id());
    let failed = member.commit(&partition, 10).await;
    assert!(matches!(failed, Err(CommitError::Fenced(_))), "{failed:?}");
    assert_eq!((other.stored(), member.zk.steps().len()), (Some((5, 0)), 0));
}

/// Once written, the offset would appear to belong to the recreated topic.
#[actix_macros::test(system = "Paused")]
async fn an_offset_of_an_earlier_topic_is_not_committed() {
    let (member, claimed, other) = in_zookeeper(Some(5)).await;
    claimed.topic_recreated();
    assert_eq!(member.commit(&claimed, 10).await, Ok(0));
    assert_eq!(other.stored(), Some((5, 0)));
    // a chunk in transit moved the position during the reset
    let made = member.reset_from(&claimed, 7, 0).await;
    assert!(matches!(&made, Err(CommitError::Store { why, .. }) if why.contains("from 7 to 5")), "{made:?}");
    assert_eq!(member.reset(&claimed, 0).await, Ok(0));
    assert_eq!(other.stored(), Some((0, 1)));
    assert_eq!(member.commit(&claimed, 3).await, Ok(1));
    assert_eq!(other.stored(), Some((3, 2)));
}

#[actix_macros::test(system = "Paused")]
async fn the_first_manual_commit_in_a_recreated_topic_may_go_backwards() {
    let (member, other) = joined(false).await;
    other.commit(10);
    let claimed = member.claim_scripted(Claiming { earlier_topic: true, ..Claiming::default() }).await;
    assert_eq!(member.reset(&claimed, 0).await, Ok(0));
    assert_eq!(other.stored(), Some((10, 0)), "that is the application's to do");
    assert_eq!(member.commit(&claimed, 3).await, Ok(1));
    assert_eq!(other.stored(), Some((3, 1)));
}
