//! Rule 8: `auto.offset.reset` is resolved once, and the position is stored before the first fetch.

use kafka_troupe_actors::registry::NO_OFFSET;
use kafka_troupe_actors::stream_queue::FetchedChunk;

use super::*;

async fn member(automatic: bool) -> (Member, Other, Log) {
    let (member, other) = joined(automatic).await;
    let log = Log::new(&other);
    (member, other, log)
}

fn fetch(member: &Member, claimed: &Arc<OwnedPartition>, log: &Log) -> Fetching {
    Fetching::of(member, vec![claimed.clone()], log.brokers.addresses(), log.settings.clone())
}

#[actix_macros::test(system = "Paused")]
async fn a_position_is_stored_before_the_first_fetch() {
    for (reset, expected) in [(OffsetReset::Largest, 100), (OffsetReset::Smallest, 3)] {
        let (member, _, mut log) = member(true).await;
        let claimed = member.claim().await;
        log.settings.offset_reset = reset;
        fetch(&member, &claimed, &log);
        assert_eq!(log.first_fetch().await, (expected, Some(expected)));
        assert_eq!(member.zk.steps(), ["create offset"]);
        assert_eq!((claimed.positions.acked(), claimed.commits.committed()), (expected, expected));
    }
}

#[actix_macros::test(system = "Paused")]
async fn without_automatic_commit_nothing_is_stored() {
    let (member, other, log) = member(false).await;
    let claimed = member.claim().await;
    fetch(&member, &claimed, &log);
    assert_eq!(log.first_fetch().await, (100, None));
    assert_eq!((other.stored(), member.zk.steps().len()), (None, 0));
}

/// Otherwise the records produced in between would be skipped.
#[actix_macros::test(system = "Paused")]
async fn the_next_owner_keeps_the_position_after_an_early_crash() {
    let (first, other, log) = member(true).await;
    let claimed = first.claim().await;
    let fetching = fetch(&first, &claimed, &log);
    assert_eq!(log.first_fetch().await, (100, Some(100)));
    // the first member crashes
    fetching.manager.do_send(kafka_troupe_actors::fetcher_manager::Stop);
    first.zk.ensemble.expire(first.id());
    until_async("end of the first fetcher", async || log.brokers.open_connections() == 0).await;
    log.grow_to(150);
    log.forget_fetches();
    let second = Member::join(&other, "b", true, None).await;
    let claimed = second.claim().await;
    assert_eq!(claimed.positions.fetched(), 100);
    fetch(&second, &claimed, &log);
    assert_eq!(log.first_fetch().await, (100, Some(100)));
    assert_eq!(log.end_lookups(), 1, "resolved once");
    assert_eq!(other.stored(), Some((100, 0)));
}

#[actix_macros::test(system = "Paused")]
async fn a_reset_with_a_lost_reply_keeps_its_position_as_the_log_grows() {
    let (member, other, log) = member(true).await;
    let claimed = member.claim().await;
    let (ensemble, id, growing) = (member.zk.ensemble.clone(), member.id(), log.clone());
    member.zk.before(1, move || {
        growing.grow_to(150);
        ensemble.lose_reply(id);
    });
    fetch(&member, &claimed, &log);
    assert_eq!(log.first_fetch().await, (100, Some(100)));
    assert_eq!(other.stored(), Some((100, 0)));
    assert_eq!(log.end_lookups(), 2);
    assert_eq!(member.zk.steps(), ["create offset", "create offset", "read offset", "read owner"]);
    assert_eq!(member.commit(&claimed, 101).await, Ok(1));
    assert_eq!(other.stored(), Some((101, 1)));
}

/// A restarted fetcher manager repeats the request after the log has grown.
#[actix_macros::test(system = "Paused")]
async fn a_repeated_reset_request_keeps_the_first_position() {
    for (automatic, stored) in [(true, Some((100, 0))), (false, None)] {
        let (member, other) = joined(automatic).await;
        let claimed = member.claim().await;
        let asks = [100, 150].map(|end| member.reset_from(&claimed, NO_OFFSET, end));
        assert_eq!(join_all(asks).await, [Ok(100), Ok(100)], "both under way");
        assert_eq!(member.reset_from(&claimed, NO_OFFSET, 200).await, Ok(100), "long after");
        assert_eq!((claimed.positions.fetched(), other.stored()), (100, stored));
    }
}

#[actix_macros::test(system = "Paused")]
async fn nothing_is_fetched_while_the_position_cannot_be_stored() {
    let (member, other, log) = member(true).await;
    let claimed = member.claim().await;
    let (ensemble, id, growing) = (member.zk.ensemble.clone(), member.id(), log.clone());
    member.zk.before(1, move || {
        growing.grow_to(150);
        ensemble.suspend(id);
    });
    let manager = fetch(&member, &claimed, &log);
    until_async("second attempt", async || log.end_lookups() >= 2).await;
    let status = manager.describe().await;
    let why = status.waiting[0].why.clone().unwrap_or_default();
    assert!(why.starts_with("cannot store position"), "{why}");
    assert!(!log.has_been_fetched() && other.stored().is_none());
    member.reconnect();
    // a new position would skip the records produced in between
    assert_eq!(log.first_fetch().await, (100, Some(100)));
}

/// Scala members commit without checking that they still own the partition.
#[actix_macros::test(system = "Paused")]
async fn a_late_commit_of_the_previous_owner_wins_over_a_reset() {
    let (member, other, log) = member(true).await;
    let claimed = member.claim().await;
    member.before(1, |other| other.commit(42));
    fetch(&member, &claimed, &log);
    assert_eq!(log.first_fetch().await, (42, Some(42)));
    assert_eq!(other.stored(), Some((42, 0)));
}

#[actix_macros::test(system = "Paused")]
async fn a_partition_lost_during_a_reset_is_neither_written_nor_fetched() {
    let (member, other, log) = member(true).await;
    let claimed = member.claim().await;
    member.before(1, |other| other.take_over("g_b-0", 7));
    let lost = member.reset(&claimed, 100).await;
    assert!(matches!(&lost, Err(CommitError::Lost { why, .. }) if why.contains("g_b-0")), "{lost:?}");
    let manager = fetch(&member, &claimed, &log);
    until_async("attempt", async || log.end_lookups() >= 2).await;
    let status = manager.describe().await;
    assert!(status.waiting[0].why.clone().unwrap_or_default().contains("lost"), "{status:?}");
    assert_eq!((other.stored(), log.has_been_fetched()), (Some((7, 0)), false));
}

#[actix_macros::test(system = "Paused")]
async fn a_new_partition_with_an_offset_continues_from_it() {
    let (member, other, log) = member(true).await;
    other.commit(50);
    let claimed = member.claim_scripted(Claiming { appeared: true, ..Claiming::default() }).await;
    fetch(&member, &claimed, &log);
    assert_eq!(log.first_fetch().await, (50, Some(50)));
    assert_eq!((log.end_lookups(), member.zk.steps().len()), (0, 0));
}

#[actix_macros::test(system = "Paused")]
async fn a_backward_reset_is_stored_even_if_its_reply_is_lost() {
    for lost in [false, true] {
        let (member, claimed, other) = in_zookeeper(Some(500)).await;
        if lost {
            member.fail_at(1, MemoryZooKeeper::lose_reply);
            assert!(matches!(member.reset(&claimed, 100).await, Err(CommitError::Store { .. })));
        }
        let made = member.reset(&claimed, if lost { 150 } else { 100 }).await;
        assert_eq!((made, other.stored()), (Ok(100), Some((100, 1))));
        assert_eq!(claimed.commits.committed(), 100);
    }
}

/// An offset beyond the end of a truncated log, or from a deleted topic, must not stay.
#[actix_macros::test(system = "Paused")]
async fn a_reset_overwrites_our_own_commit_whose_reply_was_lost() {
    for recreated in [false, true] {
        let (member, claimed, other) = in_zookeeper(Some(300)).await;
        member.fail_at(1, MemoryZooKeeper::lose_reply);
        assert!(member.commit(&claimed, 500).await.is_err());
        assert_eq!(other.stored(), Some((500, 1)), "stored despite the error");
        if recreated {
            claimed.topic_recreated();
        }
        assert_eq!(member.reset(&claimed, 400).await, Ok(400));
        assert_eq!((other.stored(), claimed.positions.acked()), (Some((400, 2)), 400));
    }
}

#[actix_macros::test(system = "Paused")]
async fn a_position_is_discarded_when_the_topic_is_recreated() {
    let (member, claimed, other) = in_zookeeper(None).await;
    member.fail_at(1, MemoryZooKeeper::lose_reply);
    assert!(member.reset(&claimed, 100).await.is_err());
    claimed.topic_recreated();
    assert_eq!((member.reset(&claimed, 3).await, other.stored()), (Ok(3), Some((3, 1))));
}

#[actix_macros::test(system = "Paused")]
async fn a_topic_recreated_during_a_reset_needs_another_reset() {
    let (member, claimed, other) = in_zookeeper(Some(50)).await;
    claimed.topic_recreated();
    let once_more = claimed.clone();
    member.zk.before(1, move || once_more.topic_recreated());
    assert!(matches!(member.reset(&claimed, 10).await, Err(CommitError::Store { .. })));
    assert!(claimed.commits.incarnation.is_outdated());
    assert_eq!((member.reset(&claimed, 3).await, other.stored().unwrap().0), (Ok(3), 3));
    assert!(!claimed.commits.incarnation.is_outdated());
}

/// The stream would otherwise start with a chunk of the deleted topic.
#[actix_macros::test(system = "Paused")]
async fn a_reset_is_rejected_while_a_chunk_is_in_transit() {
    let (member, claimed, other) = in_zookeeper(Some(5)).await;
    claimed.topic_recreated();
    let chunk = FetchedChunk::new(claimed.clone(), 5, 9, Default::default(), Vec::new());
    let refused = member.reset(&claimed, 3).await;
    assert!(matches!(refused, Err(CommitError::Store { .. })), "{refused:?}");
    assert_eq!(other.stored(), Some((5, 0)));
    drop(chunk);
    assert_eq!(member.reset(&claimed, 3).await, Ok(3));
}

#[actix_macros::test(system = "Paused")]
async fn no_position_is_stored_for_a_claim_that_is_closed() {
    let (member, claimed, other) = in_zookeeper(Some(500)).await;
    claimed.gate.close();
    assert!(matches!(member.reset(&claimed, 3).await, Err(CommitError::Store { .. })));
    assert_eq!(other.stored(), Some((500, 0)));
}

#[actix_macros::test(system = "Paused")]
async fn no_position_is_stored_while_fetched_records_are_unhandled() {
    let (member, claimed, other) = in_zookeeper(Some(5)).await;
    FetchedChunk::new(claimed.clone(), 5, 9, Default::default(), Vec::new()).take_in();
    assert!(member.reset(&claimed, 50).await.is_err());
    assert_eq!(other.offset(), Some(5));
    acknowledge(&claimed, 9);
    assert_eq!(member.reset(&claimed, 50).await, Ok(50));
}

/// The stream's reader would keep its old position, and acknowledge it after the reset.
#[actix_macros::test(system = "Paused")]
async fn no_position_is_stored_while_the_stream_holds_the_partition() {
    let (member, claimed, other) = in_zookeeper(Some(500)).await;
    claimed.gate.enter(claimed.gate.round());
    assert!(member.reset(&claimed, 3).await.is_err());
    assert_eq!(other.offset(), Some(500));
    claimed.gate.leave();
    assert_eq!(member.reset(&claimed, 3).await, Ok(3));
}
