//! Resets and seeks with offsets in Kafka only, and the effect of late commits.

use super::*;

/// Resolving `largest` again would skip the records produced in between.
#[actix_macros::test(system = "Paused")]
async fn a_retried_reset_keeps_its_first_position() {
    for done_late in [false, true] {
        let (member, brokers, _) = alone("").await;
        let claimed = member.claim_number(0).await;
        brokers.begin();
        (2..20).for_each(|step| brokers.fate(step, Fate::Ignore));
        let failed = member.reset(&claimed, 100).await;
        assert!(matches!(failed, Err(CommitError::Store { .. })), "{failed:?}");
        assert_eq!(brokers.seen()[..2], ["fetch 0", "commit 0=100"]);
        assert_eq!(claimed.positions.acked(), -1);
        brokers.begin();
        if done_late {
            brokers.apply_late();
        }
        assert_eq!(member.reset(&claimed, 150).await, Ok(100));
        assert_eq!(
            (claimed.positions.acked(), claimed.commits.committed(), brokers.stored(0)),
            (100, 100, Some(100))
        );
        assert_eq!((member.commit(&claimed, 101).await, brokers.stored(0)), (Ok(1), Some(101)));
    }
}

#[actix_macros::test(system = "Paused")]
async fn a_late_commit_of_the_previous_owner_wins_over_a_reset() {
    let (member, brokers, _) = alone("").await;
    let claimed = member.claim_number(0).await;
    brokers.store(0, 70);
    assert_eq!(member.reset(&claimed, 100).await, Ok(70));
    assert_eq!((claimed.positions.acked(), brokers.stored(0)), (70, Some(70)));
}

#[actix_macros::test(system = "Paused")]
async fn commits_continue_from_a_backward_reset() {
    let (member, brokers, claimed) = at_20("").await;
    assert_eq!(member.commit(&claimed, 50).await, Ok(1));
    assert_eq!((member.reset(&claimed, 7).await, brokers.stored(0)), (Ok(7), Some(7)));
    assert_eq!((member.commit_again().await, brokers.stored(0)), (Ok(1), Some(7)));
    assert_eq!((member.commit(&claimed, 8).await, brokers.stored(0)), (Ok(1), Some(8)));
}

#[actix_macros::test(system = "Paused")]
async fn a_failed_reset_is_discarded_after_a_seek_or_commit() {
    for sought in [true, false] {
        let (member, brokers, mut claimed) = at_20("").await;
        brokers.refuse("commit", 7);
        assert!(member.reset(&claimed, 3).await.is_err());
        brokers.begin();
        if sought {
            claimed = member.seek(&claimed, 40).await.unwrap().expect("the claim is current");
        } else {
            claimed.positions.advance_fetched(20, 40);
            assert_eq!(member.commit(&claimed, 40).await, Ok(1));
        }
        assert_eq!((member.reset(&claimed, 9).await, brokers.stored(0)), (Ok(9), Some(9)));
    }
}

#[actix_macros::test(system = "Paused")]
async fn the_next_commit_reverts_a_failed_seek_that_was_stored() {
    let (member, brokers, claimed) = at_20("").await;
    let sought = member.seek(&claimed, 7).await.unwrap().expect("the claim is current");
    assert_eq!((sought.positions.acked(), sought.commits.committed(), brokers.stored(0)), (7, 7, Some(7)));
    brokers.begin();
    (1..20).for_each(|step| brokers.fate(step, Fate::LoseResponse));
    assert!(member.seek(&sought, 50).await.is_err());
    assert_eq!(brokers.stored(0), Some(50), "stored despite the error");
    brokers.begin();
    let goes_on = member.renew(&sought);
    assert_eq!((member.commit_again().await, brokers.stored(0)), (Ok(1), Some(7)));
    assert_eq!((member.commit(&goes_on, 8).await, brokers.stored(0)), (Ok(1), Some(8)));
}

#[actix_macros::test(system = "Paused")]
async fn a_delayed_commit_undoes_a_seek_only_until_the_next_commit() {
    let (member, brokers, claimed) = at_20("").await;
    brokers.fate(1, Fate::Ignore);
    acknowledge(&claimed, 30);
    let (committed, sought) = join(member.commit_again(), member.seek(&claimed, 7)).await;
    assert!(committed.is_ok() && sought.unwrap().is_some());
    assert_eq!(brokers.stored(0), Some(7));
    brokers.apply_late();
    assert_eq!(brokers.stored(0), Some(30), "nothing fences it");
    assert_eq!((member.commit_again().await, brokers.stored(0)), (Ok(1), Some(7)), "until the next commit");
}
