//! How long an unavailable group coordinator may delay a member.

use kafka_troupe_actors::lease::BootInstant;
use kafka_troupe_actors::offset_committer::{CommitSeek, ToCommit};

use super::*;

#[actix_macros::test(system = "Paused")]
async fn a_flush_does_not_wait_for_every_queued_commit() {
    let (member, brokers, claimed) = at_20("offsets.channel.socket.timeout.ms=1000").await;
    (1..100).for_each(|step| brokers.fate(step, Fate::Ignore));
    claimed.positions.advance_delivered(100);
    let commits = join_all((21..33).map(|offset| member.commit_offset(offset)));
    let began = Instant::now();
    let flush = async {
        member.revoke(&claimed, Duration::from_millis(200)).await;
        began.elapsed()
    };
    let (outcomes, took) = join(commits, flush).await;
    assert!(took < Duration::from_secs(5), "{took:?}");
    let errors: Vec<String> = outcomes.into_iter().map(|outcome| why(outcome.all())).collect();
    let untried = errors.iter().filter(|error| error.contains("deadline of a rebalance")).count();
    assert!(untried >= 10, "{errors:?}");
}

/// The refresh is due after 30 s, and waits behind a commit that ends after the drain deadline.
#[actix_macros::test(system = "Paused")]
async fn a_flush_does_not_wait_for_a_queued_refresh() {
    let (member, brokers, kept) = at_20("offsets.channel.socket.timeout.ms=20000").await;
    brokers.store(1, 5);
    let revoked = member.claim_number(1).await;
    sleep(Duration::from_secs(25)).await;
    brokers.begin();
    brokers.fate(1, Fate::RespondLate(Duration::from_secs(10)));
    let flush = async {
        sleep(Duration::from_secs(7)).await;
        acknowledge(&revoked, 6);
        member.revoke(&revoked, Duration::from_secs(1)).await;
    };
    assert_eq!(join(member.commit(&kept, 30), flush).await.0, Ok(2));
    assert_eq!(brokers.seen(), ["commit 0=30 1=5", "commit 1=6"]);
}

#[actix_macros::test(system = "Paused")]
async fn the_requests_of_a_large_commit_share_one_timeout() {
    const PARTITIONS: i32 = 2_000;
    let (member, brokers, _) = alone("offsets.commit.max.retries=0").await;
    brokers.cluster.create_topic("t", PARTITIONS as usize);
    (0..PARTITIONS).for_each(|number| brokers.store(number, 20));
    let claims = join_all((0..PARTITIONS).map(|number| member.claim_number(number))).await;
    claims.iter().for_each(|claim| acknowledge(claim, 30));
    let commits = || brokers.seen().iter().filter(|it| it.starts_with("commit")).count();
    brokers.begin();
    brokers.fate(1, Fate::Ignore);
    let outcome = member.commit_what(ToCommit::Acknowledged).await;
    assert_eq!((outcome.iter().filter(|(_, it)| it.is_err()).count(), commits()), (claims.len(), 1));
    brokers.begin();
    assert_eq!((member.commit_again().await, commits()), (Ok(claims.len()), 2));
    assert!((0..PARTITIONS).all(|number| brokers.stored(number) == Some(30)));
}

#[actix_macros::test(system = "Paused")]
async fn an_unreadable_position_delays_no_commit_or_release() {
    let (member, brokers, claimed) = at_20("offsets.commit.max.retries=1000").await;
    let (without, revoked) = (member.claim_number(1).await, member.claim_number(2).await);
    brokers.begin();
    brokers.refuse("fetch", 14);
    let others = async {
        assert_eq!(member.commit(&claimed, 30).await, Ok(1));
        member.retire(&claimed);
        member.retire(&revoked);
        member.flush(vec![claimed.clone(), revoked.clone()]).await;
        brokers.begin();
    };
    let resets = join(member.reset(&without, 100), member.reset(&revoked, 100));
    let ((reset, late), ()) = join(resets, others).await;
    assert_eq!((reset, brokers.stored(0), brokers.stored(1)), (Ok(100), Some(30), Some(100)));
    assert!(matches!(late, Err(CommitError::Store { .. })), "{late:?}");
    assert_eq!(brokers.stored(2), None, "it was revoked");
}

/// A read can be repeated, so it must not delay the partition's next owner.
#[actix_macros::test(system = "Paused")]
async fn a_flush_does_not_wait_for_an_unanswered_read() {
    let (member, brokers, claimed) =
        at_20("offsets.channel.socket.timeout.ms=8000\noffsets.commit.max.retries=0").await;
    brokers.fate(1, Fate::Ignore);
    acknowledge(&claimed, 30);
    let flush = async {
        until_async("the request is sent", async || !brokers.seen().is_empty()).await;
        let began = Instant::now();
        member.revoke(&claimed, Duration::from_millis(500)).await;
        (began.elapsed(), brokers.stored(0))
    };
    let (read, (took, stored)) = join(member.read_number(1, None), flush).await;
    assert_eq!(stored, Some(30));
    assert!(took < Duration::from_secs(5), "{took:?}");
    read.expect_err("it was cut off, and may not be tried again");
}

/// An unanswered commit may still be applied, so waiting is the only fence.
#[actix_macros::test(system = "Paused")]
async fn a_commit_waits_for_its_response_while_the_lease_is_extended() {
    let (member, brokers, _) =
        alone("offsets.channel.socket.timeout.ms=20000\noffsets.commit.max.retries=0").await;
    brokers.store(0, 20);
    let lease = member.lease_of(Duration::from_millis(500));
    let claimed = member.claim_by(Claiming { lease: Some(lease.clone()), ..Claiming::default() }).await;
    brokers.begin();
    brokers.fate(1, Fate::Ignore);
    let epoch = claimed.epoch;
    brokers.before(1, move || {
        assert!(lease.extend_to(epoch, BootInstant::now() + Duration::from_secs(2)));
    });
    let began = Instant::now();
    let error = why(member.commit(&claimed, 30).await);
    let took = began.elapsed();
    assert!(took >= Duration::from_millis(1500) && took < Duration::from_secs(15), "{took:?}");
    assert!(error.contains("lease"), "{error}");
}

#[actix_macros::test(system = "Paused")]
async fn a_permanently_rejected_reset_is_retried_with_backoff() {
    let (member, brokers, _) = alone("offsets.channel.backoff.ms=300").await;
    let claimed = member.claim_number(0).await;
    brokers.begin();
    brokers.refuse("commit", 25);
    let began = Instant::now();
    for _ in 0..3 {
        member.reset(&claimed, 100).await.expect_err("it is refused");
    }
    assert!(began.elapsed() >= Duration::from_millis(600), "{:?}", began.elapsed());
}

#[actix_macros::test(system = "Paused")]
async fn an_urgent_flush_asks_several_brokers_for_the_coordinator() {
    let (member, brokers, _) = alone("offsets.channel.socket.timeout.ms=8000").await;
    brokers.store(0, 20);
    brokers.move_to(1);
    let claimed = member.claim_number(0).await;
    brokers.begin();
    // broker 0 is asked first, after the connection to broker 1 closes
    brokers.silence(0);
    brokers.fate(1, Fate::Close);
    acknowledge(&claimed, 30);
    member.retire(&claimed);
    member.flush(vec![claimed]).await;
    assert_eq!(brokers.stored(0), Some(30));
}

#[actix_macros::test(system = "Paused")]
async fn a_timeout_names_the_coordinator_and_the_property() {
    let (member, brokers, _) = alone("").await;
    brokers.move_to(1);
    brokers.silence(1);
    let error = member.read_number(0, None).await.expect_err("it is away").to_string();
    for part in ["coordinator broker-1:9092", "offsets.channel.socket.timeout.ms"] {
        assert!(error.contains(part), "{part} in {error}");
    }
    let (member, brokers, claimed) = at_20("").await;
    brokers.silence(0);
    let error = why(member.commit(&claimed, 30).await);
    assert!(error.contains("offsets.channel.socket.timeout.ms"), "{error}");
}

/// The rebalance coordinator does not send the broker list again while the member leaves.
#[actix_macros::test(system = "Paused")]
async fn a_restarted_committer_knows_the_brokers() {
    let (mut member, brokers, claimed) = at_20("").await;
    acknowledge(&claimed, 30);
    member.restart_committer().await;
    member.revoke(&claimed, Duration::from_secs(20)).await;
    assert_eq!(brokers.stored(0), Some(30));
}

/// A seek outlives the committer that started it.
#[actix_macros::test(system = "Paused")]
async fn a_restarted_committer_does_not_overwrite_a_seek_in_flight() {
    let (mut member, claimed, other) = in_zookeeper(None).await;
    assert_eq!(member.commit(&claimed, 20).await, Ok(1));
    acknowledge(&claimed, 30);
    member.zk.begin();
    other.ensemble.set_pace(Arc::new(|| Duration::from_millis(200)));
    claimed.gate.close();
    let seek = actix::spawn(member.committer.send(CommitSeek { claim: claimed.clone(), offset: 7 }));
    until_async("the request is sent", async || !member.zk.steps().is_empty()).await;
    member.restart_committer().await;
    assert_eq!(member.commit_again().await, Ok(0), "it is at 7 now");
    let sought = seek.await.unwrap().unwrap().expect("it is stored");
    assert_eq!(sought.map(|sought| sought.positions.acked()), Some(7));
    assert_eq!(other.offset(), Some(7));
}
