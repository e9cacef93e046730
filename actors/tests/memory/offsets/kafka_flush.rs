//! The last commit before a partition is released, with offsets in Kafka: others wait for it, and nothing fences it.

use super::*;

#[actix_macros::test(system = "Paused")]
async fn a_flush_waits_for_the_commit_in_flight_and_then_writes_the_last() {
    let (member, brokers, claimed) = at_20("").await;
    brokers.fate(1, Fate::Ignore);
    acknowledge(&claimed, 30);
    let flush = async {
        acknowledge(&claimed, 31);
        member.revoke(&claimed, Duration::from_secs(20)).await;
        brokers.seen()
    };
    let (committed, seen) = join(member.commit_again(), flush).await;
    assert_eq!(committed, Ok(1));
    assert_eq!(seen.last().map(String::as_str), Some("commit 0=31"), "{seen:?}");
    assert_eq!(brokers.stored(0), Some(31));
}

#[actix_macros::test(system = "Paused")]
async fn without_automatic_commit_a_release_waits_for_the_commit_in_flight() {
    let brokers = ScriptedBrokers::new();
    let member = Member::join(&Other::new("t"), "a", false, channel(&brokers, ALONE)).await;
    member.committer.do_send(SetBrokers(brokers.addresses()));
    brokers.store(0, 20);
    let claimed = member.claim_number(0).await;
    brokers.begin();
    brokers.fate(1, Fate::Ignore);
    acknowledge(&claimed, 30);
    let began = Instant::now();
    let flush = async {
        member.revoke(&claimed, Duration::ZERO).await;
        (brokers.seen(), began.elapsed())
    };
    let (committed, (seen, took)) = join(member.commit_again(), flush).await;
    why(committed);
    assert_eq!(seen, ["commit 0=30"]);
    assert!(took >= Duration::from_millis(300), "{took:?}");
}

/// The group coordinator rejects commits, is silent or is unreachable.
#[actix_macros::test(system = "Paused")]
async fn a_flush_ends_in_bounded_time() {
    for away in ["refuses", "silent", "gone"] {
        let (member, brokers, claimed) = at_20("offsets.commit.max.retries=1000").await;
        match away {
            "refuses" => brokers.refuse("commit", 14),
            "silent" => (1..2000).for_each(|step| brokers.fate(step, Fate::Ignore)),
            _ => {
                (1..2000).for_each(|step| brokers.fate(step, Fate::Close));
                brokers.refuse("find", 15);
            }
        }
        acknowledge(&claimed, 30);
        // an earlier commit is already being retried
        let began = Instant::now();
        let flush = member.revoke(&claimed, Duration::from_millis(200));
        let (committed, ()) = join(member.commit_again(), flush).await;
        why(committed);
        let took = began.elapsed();
        assert!(took >= Duration::from_millis(180) && took < Duration::from_secs(5), "{away}: {took:?}");
    }
}

#[actix_macros::test(system = "Paused")]
async fn a_flush_follows_a_coordinator_that_moved() {
    let (member, brokers, claimed) = at_20("").await;
    assert_eq!(member.commit(&claimed, 30).await, Ok(1));
    brokers.move_to(1);
    acknowledge(&claimed, 31);
    member.revoke(&claimed, Duration::from_secs(20)).await;
    assert_eq!(brokers.stored(0), Some(31));
}

#[actix_macros::test(system = "Paused")]
async fn a_flush_does_not_wait_for_the_lookup_backoff() {
    let (member, brokers, claimed) = at_20("offsets.channel.backoff.ms=3600000").await;
    brokers.fate(1, Fate::Refuse(16));
    acknowledge(&claimed, 30);
    let flush = async {
        until_async("the request is sent", async || !brokers.seen().is_empty()).await;
        acknowledge(&claimed, 31);
        member.revoke(&claimed, Duration::from_millis(200)).await;
    };
    let (committed, ()) = join(member.commit_again(), flush).await;
    why(committed);
    assert_eq!(brokers.stored(0), Some(31));
}

/// Unlike ZooKeeper, Kafka has no version to fence the retry.
#[actix_macros::test(system = "Paused")]
async fn a_flush_is_not_retried_after_the_partition_is_lost() {
    let (member, brokers, claimed) = at_20("").await;
    brokers.fate(1, Fate::Refuse(14));
    brokers.before(1, member.losing(&claimed));
    acknowledge(&claimed, 30);
    member.retire(&claimed);
    let settled = member.settle(&claimed);
    member.flush_until(settled, Instant::now() + Duration::from_secs(20)).await;
    assert_eq!((brokers.seen(), brokers.stored(0)), (vec!["commit 0=30".to_owned()], Some(20)));
}

/// Each further request would make the next owner wait longer.
#[actix_macros::test(system = "Paused")]
async fn a_commit_that_is_still_queued_at_the_drain_deadline_fails_without_a_request() {
    let (member, brokers, claimed) = at_20("").await;
    brokers.store(1, 40);
    let _kept = member.claim_number(1).await;
    assert_eq!(member.commit_again().await, Ok(2));
    brokers.begin();
    brokers.fate(1, Fate::Ignore);
    acknowledge(&claimed, 30);
    let flush = member.revoke(&claimed, Duration::from_millis(100));
    let (_, queued, ()) = tokio::join!(member.commit_offset(25), member.commit_again(), flush);
    let refused = why(queued);
    assert!(refused.contains("while the commit was queued"), "{refused}");
    assert!(brokers.seen().iter().all(|it| !it.contains("1=40")), "{:?}", brokers.seen());
}
