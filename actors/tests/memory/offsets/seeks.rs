//! A seek overwrites any stored offset, as long as we own the partition.

use kafka_troupe_actors::registry::NO_OFFSET;

use super::*;

/// Our member has claimed the partition, and committed 20 there.
async fn committed_20(automatic: bool) -> (Member, Arc<OwnedPartition>, Other) {
    let (member, other) = joined(automatic).await;
    let claimed = member.claim().await;
    assert_eq!(member.commit(&claimed, 20).await, Ok(1));
    (member, claimed, other)
}

async fn sought(member: &Member, claimed: &Arc<OwnedPartition>, offset: i64) -> Arc<OwnedPartition> {
    member.seek(claimed, offset).await.expect("it is stored").expect("the claim is current")
}

#[actix_macros::test(system = "Paused")]
async fn commits_continue_from_a_backward_seek() {
    let (member, claimed, other) = committed_20(true).await;
    let sought = sought(&member, &claimed, 7).await;
    assert_eq!(
        [
            sought.positions.fetched(),
            sought.positions.delivered(),
            sought.positions.acked(),
            sought.commits.committed()
        ],
        [7; 4]
    );
    assert_eq!(other.stored(), Some((7, 1)));
    assert!(claimed.gate.is_closed() && !sought.gate.is_closed());
    assert_eq!(member.commit_again().await, Ok(0), "the claim before is not committed any more");
    assert_eq!(member.commit(&sought, 8).await, Ok(1));
    assert_eq!(other.stored(), Some((8, 2)));
}

#[actix_macros::test(system = "Paused")]
async fn a_seek_overwrites_a_late_foreign_commit() {
    let (member, claimed, other) = committed_20(true).await;
    other.commit(50);
    assert_eq!(sought(&member, &claimed, 7).await.commits.committed(), 7);
    assert_eq!(other.stored(), Some((7, 2)));
}

#[actix_macros::test(system = "Paused")]
async fn a_pending_reset_does_not_overwrite_a_seek() {
    let (member, claimed, other) = in_zookeeper(None).await;
    let sought = sought(&member, &claimed, 7).await;
    // requested before the seek, but handled after it
    assert!(matches!(member.reset_from(&claimed, NO_OFFSET, 100).await, Err(CommitError::Store { .. })));
    assert_eq!((other.stored(), sought.positions.fetched()), (Some((7, 0)), 7));
}

#[actix_macros::test(system = "Paused")]
async fn a_partition_that_is_lost_is_not_written() {
    let (member, claimed, other) = committed_20(true).await;
    other.take_over("g_b-0", 30);
    let lost = member.seek(&claimed, 7).await;
    assert!(matches!(lost, Err(CommitError::Lost { .. })), "{:?}", lost.err());
    assert_eq!(other.stored(), Some((30, 1)));
}

#[actix_macros::test(system = "Paused")]
async fn a_seek_on_a_superseded_claim_must_be_retried() {
    let (member, claimed, other) = committed_20(true).await;
    let first = sought(&member, &claimed, 7).await;
    assert!(member.seek(&claimed, 9).await.expect("nothing fails").is_none());
    assert_eq!(other.stored(), Some((7, 1)));
    sought(&member, &first, 9).await;
    assert_eq!(other.stored(), Some((9, 2)));
}

#[actix_macros::test(system = "Paused")]
async fn without_automatic_commit_nothing_is_stored_until_the_next_commit() {
    for (offset, written) in [(7, 1), (20, 0), (30, 1)] {
        let (member, claimed, other) = committed_20(false).await;
        let sought = sought(&member, &claimed, offset).await;
        assert_eq!((other.stored(), sought.positions.acked()), (Some((20, 0)), offset));
        assert_eq!(member.commit_again().await, Ok(written));
        assert_eq!(other.offset(), Some(offset));
    }
}

#[actix_macros::test(system = "Paused")]
async fn a_commit_that_waits_for_a_seek_does_not_undo_it() {
    let (member, claimed, other) = committed_20(true).await;
    acknowledge(&claimed, 30);
    let (sought, committed) = tokio::join!(member.seek(&claimed, 7), member.commit_again());
    assert!(sought.expect("it is stored").is_some());
    assert_eq!((committed, other.stored()), (Ok(0), Some((7, 1))));
}

#[actix_macros::test(system = "Paused")]
async fn a_seek_with_a_lost_reply_succeeds() {
    for offset in [7, 50] {
        let (member, claimed, other) = committed_20(true).await;
        member.zk.begin();
        member.fail_at(1, MemoryZooKeeper::lose_reply);
        assert_eq!(sought(&member, &claimed, offset).await.commits.committed(), offset);
        assert_eq!(other.stored(), Some((offset, 2)));
    }
}

/// Otherwise a crash would skip the records before the seek's target.
#[actix_macros::test(system = "Paused")]
async fn the_next_commit_reverts_a_failed_seek_that_was_stored() {
    let (member, claimed, other) = committed_20(true).await;
    member.zk.begin();
    member.fail_at(1, MemoryZooKeeper::lose_reply);
    member.fail_at(2, MemoryZooKeeper::suspend);
    let failed = member.seek(&claimed, 50).await;
    assert!(matches!(failed, Err(CommitError::Store { .. })), "{:?}", failed.err());
    assert_eq!(other.stored(), Some((50, 1)), "stored despite the error");
    let goes_on = member.renew(&claimed);
    member.reconnect();
    assert_eq!((member.commit_again().await, other.stored()), (Ok(1), Some((20, 2))));
    assert_eq!(member.commit_again().await, Ok(0), "once");
    assert_eq!((member.commit(&goes_on, 21).await, other.stored()), (Ok(1), Some((21, 3))));
}

#[actix_macros::test(system = "Paused")]
async fn the_final_commit_does_not_overwrite_a_concurrent_seek() {
    let (member, claimed, other) = committed_20(true).await;
    acknowledge(&claimed, 30);
    member.zk.begin();
    let retire = member.retiring();
    member.zk.before(1, retire);
    assert!(member.seek(&claimed, 7).await.expect("it is stored").is_some());
    member.flush(vec![claimed]).await;
    assert_eq!(other.stored(), Some((7, 1)));
}

#[actix_macros::test(system = "Paused")]
async fn an_explicit_commit_does_not_overwrite_a_seek_that_met_a_revocation() {
    let (member, claimed, other) = committed_20(true).await;
    acknowledge(&claimed, 30);
    member.zk.begin();
    member.zk.before(1, member.retiring());
    sought(&member, &claimed, 7).await;
    let refused = why(member.commit_offset(30).await.all());
    assert!(refused.contains("repositioned"), "{refused}");
    assert_eq!(other.stored(), Some((7, 1)));
}

#[actix_macros::test(system = "Paused")]
async fn a_seek_whose_claim_is_replaced_during_the_write_must_be_retried() {
    let (member, claimed, _) = committed_20(true).await;
    member.zk.begin();
    member.zk.before(1, member.renewing(&claimed));
    assert!(member.seek(&claimed, 7).await.expect("nothing fails").is_none());
}

/// The target is a position in the deleted topic, and so is all progress from it.
#[actix_macros::test(system = "Paused")]
async fn nothing_is_committed_after_a_seek_that_met_a_recreation() {
    let (member, claimed, other) = committed_20(true).await;
    member.zk.begin();
    member.zk.before(1, member.recreating());
    let sought = sought(&member, &claimed, 7).await;
    assert_eq!((member.commit(&sought, 9).await, other.offset()), (Ok(0), Some(7)));
}
