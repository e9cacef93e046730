//! Resets, seeks and commits that are interrupted by a recreated topic, another commit or a renewed claim.

use super::*;

fn recreating(claimed: &Arc<OwnedPartition>) -> impl FnOnce() + Send + use<> {
    let claimed = claimed.clone();
    move || claimed.topic_recreated()
}

/// Otherwise the next owner would skip records of the recreated topic.
#[actix_macros::test(system = "Paused")]
async fn a_position_of_the_earlier_topic_is_not_stored_in_the_later_one() {
    let (member, brokers, _) = alone("").await;
    let claimed = member.claim_number(0).await;
    brokers.begin();
    brokers.before(1, recreating(&claimed));
    assert!(matches!(member.reset(&claimed, 5000).await, Err(CommitError::Store { .. })));
    assert_eq!((brokers.seen(), brokers.stored(0)), (vec!["fetch 0".to_owned()], None));
    brokers.refuse("commit", 7);
    assert!(member.reset(&claimed, 0).await.is_err(), "the store fails");
    brokers.begin();
    assert_eq!((member.reset(&claimed, 0).await, brokers.stored(0)), (Ok(0), Some(0)));
    assert!(!claimed.commits.incarnation.is_outdated());
}

#[actix_macros::test(system = "Paused")]
async fn a_failed_reset_is_discarded_when_the_topic_is_recreated() {
    let (member, brokers, _) = alone("").await;
    let claimed = member.claim_number(0).await;
    brokers.begin();
    brokers.before(1, recreating(&claimed));
    brokers.refuse("commit", 7);
    assert!(member.reset(&claimed, 5000).await.is_err());
    brokers.begin();
    assert_eq!((member.reset(&claimed, 0).await, brokers.stored(0)), (Ok(0), Some(0)));
}

/// In ZooKeeper, the transaction id shows that the offset belongs to the deleted topic.
#[actix_macros::test(system = "Paused")]
async fn kafka_is_not_written_if_the_topic_is_recreated_between_the_stores() {
    for seeks in [false, true] {
        let (member, brokers, other, claimed) = in_both(Some(20), Some(20)).await;
        member.zk.after(1, recreating(&claimed));
        let failed = match seeks {
            true => member.seek(&claimed, 5000).await.map(drop),
            false => member.reset(&claimed, 5000).await.map(drop),
        };
        assert!(matches!(failed, Err(CommitError::Store { .. })), "{failed:?}");
        assert_eq!((other.offset(), brokers.stored(0)), (Some(5000), Some(20)));
        assert_eq!(brokers.seen(), Vec::<String>::new());
    }
}

#[actix_macros::test(system = "Paused")]
async fn a_conflicting_write_is_not_retried_after_the_topic_is_recreated() {
    for resets in [true, false] {
        let (member, claimed, other) = in_zookeeper(Some(20)).await;
        member.before(1, |other| other.commit(21));
        member.zk.after(3, recreating(&claimed));
        let failed = match resets {
            true => member.reset(&claimed, 5000).await.map(drop),
            false => member.commit(&claimed, 30).await.map(drop),
        };
        assert!(matches!(failed, Err(CommitError::Store { .. })), "{failed:?}");
        assert_eq!(other.offset(), Some(21));
    }
}

/// Otherwise a deleted topic's offset could be attributed to the recreated topic.
#[actix_macros::test(system = "Paused")]
async fn the_topic_creation_is_read_before_the_offset_in_kafka() {
    for more in ["dual.commit.enabled=false", ""] {
        let (member, brokers, other) = storing(more).await;
        other.ensemble.put("/brokers/topics/t", b"");
        brokers.store(0, 700);
        brokers.begin();
        let (ensemble, asked) = (member.zk.ensemble.clone(), brokers.clone());
        let since = ensemble.node("/brokers/topics/t").expect("it stands").stat.czxid;
        member.zk.before_topic(async move {
            sleep(Duration::from_millis(300)).await;
            // Kafka must not have been read yet
            if asked.seen().iter().any(|step| step.starts_with("fetch")) {
                ensemble.remove("/brokers/topics/t");
                ensemble.put("/brokers/topics/t", b"");
            }
        });
        let stored = member.read_stored(TopicNodes::Kafka).await;
        assert_eq!((stored.position.offset, stored.since), (Some(700), Some(since)));
    }
}

/// Rule 8: `largest` is resolved once.
#[actix_macros::test(system = "Paused")]
async fn a_failed_reset_keeps_its_position_across_an_idle_commit() {
    let (member, brokers, claimed) = at_20("").await;
    brokers.refuse("commit", 7);
    assert!(member.reset(&claimed, 100).await.is_err());
    brokers.begin();
    // no refresh either: the reset may have been stored, and a refresh would revert it
    assert_eq!((member.commit_again().await, brokers.stored(0)), (Ok(0), Some(20)));
    assert_eq!((member.reset(&claimed, 150).await, brokers.stored(0)), (Ok(100), Some(100)));
}

#[actix_macros::test(system = "Paused")]
async fn a_reset_keeps_a_position_that_a_commit_found_stored() {
    let (member, claimed, other) = in_zookeeper(Some(20)).await;
    member.fail_at(1, MemoryZooKeeper::lose_reply);
    assert!(member.reset(&claimed, 100).await.is_err());
    assert_eq!((member.commit(&claimed, 25).await, other.offset()), (Ok(1), Some(100)));
    assert_eq!((member.reset(&claimed, 150).await, other.offset()), (Ok(100), Some(100)));
}

/// The log was truncated, and may have grown past the old position before the next owner starts.
#[actix_macros::test(system = "Paused")]
async fn no_commit_restores_the_position_that_a_failed_backward_reset_replaces() {
    let (member, brokers, other, claimed) = in_both(Some(58), Some(55)).await;
    brokers.refuse("commit", 7);
    assert!(member.reset(&claimed, 44).await.is_err());
    brokers.begin();
    assert_eq!(member.commit_again().await, Ok(0));
    assert_eq!((other.offset(), brokers.stored(0)), (Some(44), Some(55)));
    assert_eq!(member.reset(&claimed, 44).await, Ok(44));
    assert_eq!(member.commit(&claimed, 50).await, Ok(1));
    assert_eq!((other.offset(), brokers.stored(0)), (Some(50), Some(50)));
}

/// The log was truncated again before the first reset was stored.
#[actix_macros::test(system = "Paused")]
async fn a_lower_reset_replaces_a_failed_one() {
    let (member, brokers, other, claimed) = in_both(Some(500), Some(500)).await;
    brokers.refuse("commit", 7);
    assert!(member.reset(&claimed, 400).await.is_err());
    assert_eq!((other.offset(), brokers.stored(0)), (Some(400), Some(500)));
    brokers.begin();
    assert_eq!(member.reset(&claimed, 300).await, Ok(300));
    assert_eq!((other.offset(), brokers.stored(0), claimed.positions.acked()), (Some(300), Some(300), 300));
}

#[actix_macros::test(system = "Paused")]
async fn a_lower_reset_replaces_one_whose_reply_was_lost() {
    let (member, claimed, other) = in_zookeeper(Some(500)).await;
    member.fail_at(1, MemoryZooKeeper::lose_reply);
    assert!(member.reset(&claimed, 400).await.is_err());
    assert_eq!(other.offset(), Some(400), "stored despite the error");
    assert_eq!((member.reset(&claimed, 300).await, other.offset()), (Ok(300), Some(300)));
}

/// A claim is renewed after a stream panics or a seek fails.
#[actix_macros::test(system = "Paused")]
async fn a_pending_explicit_commit_survives_the_renewal_of_its_claim() {
    let (member, brokers, claimed) = at_20("").await;
    claimed.positions.advance_delivered(110);
    claimed.positions.ack(100);
    brokers.refuse("fetch", 16);
    assert!(member.read_number(1, None).await.is_err(), "the coordinator is to be looked up");
    brokers.begin();
    brokers.refuse("find", 15);
    let renewed = async {
        until_async("the request is sent", async || !brokers.seen().is_empty()).await;
        member.renew(&claimed);
        brokers.begin();
    };
    let (committed, ()) = join(member.commit_offset(110), renewed).await;
    assert_eq!(committed.all(), Ok(1));
    assert_eq!(brokers.seen(), ["find", "commit 0=110"]);
    assert_eq!((member.commit_again().await, brokers.stored(0)), (Ok(1), Some(110)));
}

#[actix_macros::test(system = "Paused")]
async fn reverting_a_failed_seek_restores_an_explicit_commit() {
    let (member, claimed, other) = in_zookeeper(Some(20)).await;
    claimed.positions.advance_delivered(30);
    claimed.positions.ack(25);
    assert_eq!((member.commit_offset(30).await.all(), other.offset()), (Ok(1), Some(30)));
    member.zk.begin();
    member.fail_at(1, MemoryZooKeeper::lose_reply);
    member.fail_at(2, MemoryZooKeeper::suspend);
    assert!(member.seek(&claimed, 7).await.is_err());
    assert_eq!(other.offset(), Some(7), "stored despite the error");
    member.reconnect();
    member.renew(&claimed);
    assert_eq!((member.commit_again().await, other.offset()), (Ok(1), Some(30)));
}

#[actix_macros::test(system = "Paused")]
async fn the_next_commit_reverts_the_first_of_two_failed_seeks() {
    let (member, claimed, other) = in_zookeeper(Some(20)).await;
    member.fail_at(1, MemoryZooKeeper::lose_reply);
    member.fail_at(2, MemoryZooKeeper::suspend);
    assert!(member.seek(&claimed, 500).await.is_err());
    assert_eq!(other.offset(), Some(500), "stored despite the error");
    member.reconnect();
    let claimed = member.renew(&claimed);
    member.zk.begin();
    member.fail_at(1, MemoryZooKeeper::suspend);
    assert!(member.seek(&claimed, 300).await.is_err());
    assert_eq!(other.offset(), Some(500), "nothing was written");
    member.reconnect();
    let claimed = member.renew(&claimed);
    acknowledge(&claimed, 25);
    assert_eq!((member.commit_again().await, other.offset()), (Ok(1), Some(25)));
}

#[actix_macros::test(system = "Paused")]
async fn an_explicit_commit_is_rejected_after_the_topic_is_recreated() {
    for more in ["dual.commit.enabled=false", ""] {
        let (member, brokers, other) = storing(more).await;
        other.commit(20);
        brokers.store(0, 20);
        let claimed = member.claim_number(0).await;
        acknowledge(&claimed, 30);
        claimed.topic_recreated();
        let refused = member.commit_offset(30).await.all().expect_err("nothing is stored").to_string();
        assert!(refused.contains("recreated"), "{refused}");
        assert_eq!((other.offset(), brokers.stored(0)), (Some(20), Some(20)));
    }
}
