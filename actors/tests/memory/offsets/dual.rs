//! Offsets in ZooKeeper and in Kafka (`dual.commit.enabled`).

use kafka_troupe_actors::offset_committer::Describe;

use super::*;

#[actix_macros::test(system = "Paused")]
async fn both_stores_are_written_but_only_kafka_is_refreshed() {
    let (member, brokers, other, claimed) = in_both(Some(20), Some(20)).await;
    assert_eq!(member.commit(&claimed, 30).await, Ok(1));
    assert_eq!((other.offset(), brokers.stored(0)), (Some(30), Some(30)));
    assert_eq!(member.commit_again().await, Ok(1));
    assert_eq!(member.zk.steps(), ["set offset"]);
    assert_eq!(brokers.seen(), ["commit 0=30", "commit 0=30"]);
    let status = member.committer.send(Describe).await.unwrap();
    assert_eq!((status.commits, status.to_zookeeper, status.to_kafka), (2, 1, 2));
}

/// One store lags after a migration in either direction.
#[actix_macros::test(system = "Paused")]
async fn the_first_commit_updates_the_store_that_lags() {
    let lagging = [None, Some(-1), Some(20)];
    for (zookeeper, kafka) in lagging.into_iter().flat_map(|it| [(it, Some(50)), (Some(50), it)]) {
        let (member, brokers, other, claimed) = in_both(zookeeper, kafka).await;
        assert_eq!((claimed.positions.acked(), claimed.commits.committed()), (50, 50));
        assert_eq!(member.commit_again().await, Ok(1));
        assert_eq!((other.offset(), brokers.stored(0)), (Some(50), Some(50)));
    }
}

#[actix_macros::test(system = "Paused")]
async fn a_lost_partition_is_not_committed_to_kafka() {
    let (member, brokers, other, claimed) = in_both(Some(20), Some(20)).await;
    other.take_over("g_b-0", 25);
    let lost = member.commit(&claimed, 30).await;
    assert!(matches!(lost, Err(CommitError::Lost { .. })), "{lost:?}");
    assert_eq!((other.offset(), brokers.seen()), (Some(25), vec![]));
}

#[actix_macros::test(system = "Paused")]
async fn a_commit_stays_in_zookeeper_when_kafka_fails() {
    let (member, brokers, other, claimed) = in_both(Some(20), Some(20)).await;
    brokers.refuse("commit", 7);
    let error = member.commit(&claimed, 30).await.expect_err("kafka fails").to_string();
    assert!(error.contains("commit to Kafka"), "{error}");
    assert_eq!((other.offset(), brokers.stored(0)), (Some(30), Some(20)));
    assert_eq!(claimed.commits.committed(), 30);
    brokers.begin();
    assert_eq!((member.commit_again().await, brokers.stored(0)), (Ok(1), Some(30)));
}

/// Otherwise the next owner would read the larger offset.
#[actix_macros::test(system = "Paused")]
async fn a_backward_reset_or_seek_succeeds_only_once_both_stores_have_it() {
    for seeks in [false, true] {
        let (member, brokers, other, claimed) = in_both(Some(20), Some(20)).await;
        brokers.refuse("commit", 7);
        let failed = match seeks {
            true => member.seek(&claimed, 7).await.map(drop),
            false => member.reset(&claimed, 7).await.map(drop),
        };
        assert!(matches!(failed, Err(CommitError::Store { .. })), "{failed:?}");
        assert_eq!((claimed.positions.acked(), brokers.stored(0)), (20, Some(20)));
        brokers.begin();
        match seeks {
            true => drop(member.seek(&claimed, 7).await.unwrap().expect("the claim is current")),
            false => assert_eq!(member.reset(&claimed, 7).await, Ok(7)),
        }
        assert_eq!((other.offset(), brokers.stored(0)), (Some(7), Some(7)));
        assert_eq!(member.commit_again().await, Ok(1));
        assert_eq!((other.offset(), brokers.stored(0)), (Some(7), Some(7)));
    }
}

#[actix_macros::test(system = "Paused")]
async fn the_next_commit_reverts_a_seek_stored_only_in_zookeeper() {
    for offset in [7, 50] {
        let (member, brokers, other, claimed) = in_both(Some(20), Some(20)).await;
        brokers.refuse("commit", 7);
        assert!(member.seek(&claimed, offset).await.is_err());
        assert_eq!(other.offset(), Some(offset));
        brokers.begin();
        let goes_on = member.renew(&claimed);
        assert_eq!(member.commit_again().await, Ok(1));
        assert_eq!((other.offset(), brokers.stored(0)), (Some(20), Some(20)));
        assert_eq!(member.commit(&goes_on, 21).await, Ok(1));
        assert_eq!((other.offset(), brokers.stored(0)), (Some(21), Some(21)));
    }
}

/// Rule 8: `largest` is resolved once.
#[actix_macros::test(system = "Paused")]
async fn a_retried_reset_keeps_a_position_stored_only_in_zookeeper() {
    for late in [false, true] {
        let (member, brokers, other, claimed) = in_both(None, None).await;
        (2..20).for_each(|step| brokers.fate(step, Fate::Ignore));
        assert!(member.reset(&claimed, 100).await.is_err());
        assert_eq!((other.offset(), brokers.stored(0), claimed.positions.acked()), (Some(100), None, -1));
        brokers.begin();
        if late {
            brokers.apply_late();
        }
        assert_eq!(member.reset(&claimed, 150).await, Ok(100));
        assert_eq!((other.offset(), brokers.stored(0)), (Some(100), Some(100)));
        assert_eq!((claimed.positions.acked(), claimed.commits.committed()), (100, 100));
    }
}

#[actix_macros::test(system = "Paused")]
async fn a_position_stored_only_in_zookeeper_survives_a_committer_restart() {
    let (mut member, brokers, other, claimed) = in_both(None, None).await;
    brokers.fate(2, Fate::Ignore);
    let reset = actix::spawn(member.reset_from(&claimed, claimed.positions.fetched(), 100));
    until_async("the request is sent", async || brokers.seen().len() >= 2).await;
    member.restart_committer().await;
    member.committer.do_send(SetBrokers(brokers.addresses()));
    assert_eq!(reset.await.unwrap(), Err(CommitError::NotRunning));
    assert_eq!((other.offset(), claimed.positions.acked()), (Some(100), -1));
    assert_eq!(member.reset(&claimed, 150).await, Ok(100));
    assert_eq!((other.offset(), brokers.stored(0)), (Some(100), Some(100)));
}

#[actix_macros::test(system = "Paused")]
async fn a_retried_reset_keeps_a_position_whose_zookeeper_reply_was_lost() {
    let (member, brokers, other, claimed) = in_both(None, None).await;
    member.fail_at(1, MemoryZooKeeper::lose_reply);
    assert!(member.reset(&claimed, 100).await.is_err());
    assert_eq!(other.offset(), Some(100));
    assert_eq!(member.reset(&claimed, 150).await, Ok(100));
    assert_eq!((other.offset(), brokers.stored(0)), (Some(100), Some(100)));
}

#[actix_macros::test(system = "Paused")]
async fn a_late_commit_of_the_previous_owner_counts_in_either_store() {
    for (zookeeper, kafka) in [(Some(70), None), (None, Some(70)), (Some(60), Some(70)), (Some(70), Some(60))]
    {
        let (member, brokers, other, claimed) = in_both(None, None).await;
        zookeeper.into_iter().for_each(|offset| other.commit(offset));
        kafka.into_iter().for_each(|offset| brokers.store(0, offset));
        assert_eq!(member.reset(&claimed, 100).await, Ok(70));
        assert_eq!((claimed.positions.acked(), brokers.stored(0)), (70, Some(70)));
        assert_eq!(member.commit_again().await, Ok(1));
        assert_eq!(other.offset(), Some(70));
    }
}

/// Only ZooKeeper shows an offset's age, by its transaction id.
#[actix_macros::test(system = "Paused")]
async fn an_offset_of_an_earlier_topic_counts_in_neither_store() {
    for (kafka, offset, earlier) in [(None, 100, true), (Some(100), 100, true), (Some(7), 7, false)] {
        let (member, brokers, other) = storing("").await;
        other.commit(100);
        other.ensemble.put("/brokers/topics/t", b"");
        kafka.into_iter().for_each(|offset| brokers.store(0, offset));
        let position = member.read_number(0, Some(TopicNodes::Kafka)).await.unwrap();
        assert_eq!((position.offset, position.earlier_topic), (Some(offset), earlier));
        assert_eq!(position.in_zookeeper, earlier.then_some(100));
    }
}

#[actix_macros::test(system = "Paused")]
async fn a_commit_writes_over_the_offset_of_an_earlier_topic_in_zookeeper() {
    let (member, brokers, other) = storing("").await;
    other.commit(100);
    other.ensemble.put("/brokers/topics/t", b"");
    brokers.store(0, 7);
    let claimed = member.claim_by(Claiming { topics: Some(TopicNodes::Kafka), ..Claiming::default() }).await;
    acknowledge(&claimed, 8);
    assert_eq!(member.commit_again().await, Ok(1));
    assert_eq!((other.offset(), brokers.stored(0)), (Some(8), Some(8)));
}

#[actix_macros::test(system = "Paused")]
async fn a_refresh_does_not_undo_a_backward_seek_whose_response_was_lost() {
    let (member, brokers, other, claimed) = in_both(Some(20), Some(20)).await;
    (1..100).for_each(|step| brokers.fate(step, Fate::LoseResponse));
    assert!(member.seek(&claimed, 7).await.is_err());
    member.renew(&claimed);
    brokers.begin();
    until_async("a refresh", async || brokers.seen().iter().any(|it| it.starts_with("commit"))).await;
    assert_eq!((other.offset(), brokers.stored(0)), (Some(7), Some(7)));
}
