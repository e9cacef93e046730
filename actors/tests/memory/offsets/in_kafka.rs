//! Offsets in Kafka only: how the committer handles each response of the group coordinator, or the lack of one.

use kafka_troupe_actors::offset_committer::{Describe, ReadPosition, ToCommit};

use super::*;

const BACKOFF: Duration = Duration::from_millis(20);

#[actix_macros::test(system = "Paused")]
async fn reads_and_commits_of_a_thousand_partitions_are_batched() {
    let (member, brokers, _) = alone("").await;
    (0..1000).for_each(|number| brokers.store(number, number.into()));
    let reads = (0..1000).map(|number| member.read_number(number, None));
    let positions = join_all(reads).await;
    assert!((0..).zip(positions).all(|(number, position)| position.unwrap().offset == Some(number)));
    assert!(brokers.seen().len() <= 3, "{}", brokers.seen().len());

    let claims: Vec<_> = join_all((0..1000).map(|number| member.claim_number(number))).await;
    brokers.begin();
    claims.iter().for_each(|claimed| acknowledge(claimed, 2000));
    assert_eq!((member.commit_again().await, brokers.seen().len()), (Ok(1000), 1));
}

#[actix_macros::test(system = "Paused")]
async fn an_unchanged_offset_is_recommitted_so_that_it_does_not_expire() {
    let (member, brokers, claimed) = at_20("").await;
    assert_eq!(member.commit_again().await, Ok(1));
    assert_eq!(member.commit(&claimed, 21).await, Ok(1));
    assert_eq!(brokers.seen(), ["commit 0=20", "commit 0=21"]);
    let status = member.committer.send(Describe).await.unwrap();
    assert_eq!((status.commits, status.to_kafka, status.to_zookeeper), (2, 2, 0));
    assert_eq!(status.coordinator, Some("broker-0:9092".into()));
}

#[actix_macros::test(system = "Paused")]
async fn a_missing_or_negative_offset_is_not_committed() {
    let (member, brokers, _) = alone("").await;
    brokers.store(1, -1);
    for number in [0, 1] {
        let claimed = member.claim_number(number).await;
        assert_eq!((claimed.positions.acked(), claimed.commits.committed()), (-1, -1));
    }
    assert_eq!(member.commit_again().await, Ok(0));
    assert_eq!(brokers.seen(), ["find", "fetch 0", "fetch 1"]);
}

#[actix_macros::test(system = "Paused")]
async fn a_read_retries_a_loading_coordinator_and_looks_up_a_moved_one() {
    for (code, again) in [(14, &["fetch 0"][..]), (15, &["find", "fetch 0"]), (16, &["find", "fetch 0"])] {
        for whole in [false, true] {
            let (member, brokers, _) = alone("").await;
            brokers.store(0, 20);
            brokers.fate(2, if whole { Fate::RefuseGroup(code) } else { Fate::Refuse(code) });
            let began = Instant::now();
            let position = member.read_number(0, None).await.unwrap();
            assert_eq!(position.offset, Some(20), "never taken for no offset");
            assert_eq!(brokers.seen(), [&["find", "fetch 0"], again].concat());
            assert!(began.elapsed() >= BACKOFF);
        }
    }
}

/// The Scala consumer treats these errors as a missing offset and applies `auto.offset.reset`.
#[actix_macros::test(system = "Paused")]
async fn a_failed_read_is_not_treated_as_a_missing_offset() {
    for (code, tries, says) in
        [(3, 4, "error 3"), (29, 1, "grant Describe on topic"), (30, 1, "grant Describe on group")]
    {
        for whole in [false, true] {
            let (member, brokers, _) = alone("").await;
            brokers.store(0, 20);
            for step in 2..10 {
                brokers.fate(step, if whole { Fate::RefuseGroup(code) } else { Fate::Refuse(code) });
            }
            let error = member.read_number(0, None).await.expect_err("it cannot be read").to_string();
            assert_eq!(brokers.seen().len(), 1 + tries, "{error}");
            for part in [says, "t-0", "group g", "broker-0:9092"] {
                assert!(error.contains(part), "{part} in {error}");
            }
        }
    }
}

#[actix_macros::test(system = "Paused")]
async fn a_partition_missing_from_the_response_is_requested_again() {
    let (member, brokers, _) = alone("").await;
    (0..2).for_each(|number| brokers.store(number, 20));
    brokers.fate(2, Fate::OmitPartition(1));
    let (zero, one) = join(member.read_number(0, None), member.read_number(1, None)).await;
    assert_eq!([zero.unwrap().offset, one.unwrap().offset], [Some(20); 2]);
    assert_eq!(brokers.seen(), ["find", "fetch 0 1", "fetch 1"]);
}

#[actix_macros::test(system = "Paused")]
async fn a_coordinator_that_moved_is_followed() {
    let (member, brokers, claimed) = at_20("").await;
    brokers.move_to(1);
    assert_eq!(member.commit(&claimed, 30).await, Ok(1));
    assert_eq!(brokers.seen(), ["commit 0=30", "find", "commit 0=30"]);
    let status = member.committer.send(Describe).await.unwrap();
    assert_eq!(status.coordinator, Some("broker-1:9092".into()));
}

#[actix_macros::test(system = "Paused")]
async fn a_coordinator_lookup_skips_a_silent_broker() {
    let (member, brokers, _) = alone("").await;
    brokers.store(0, 20);
    brokers.move_to(1);
    brokers.silence(0);
    assert_eq!(member.read_number(0, None).await.unwrap().offset, Some(20));
}

#[actix_macros::test(system = "Paused")]
async fn a_failing_commit_is_reported_after_the_configured_retries() {
    let (member, brokers, claimed) = at_20("").await;
    brokers.refuse("commit", 7);
    let error = why(member.commit(&claimed, 30).await);
    assert_eq!(brokers.seen(), ["commit 0=30"; 4]);
    assert!(error.contains("tried 4 times") && error.contains("broker-0:9092"), "{error}");
    let status = member.committer.send(Describe).await.unwrap();
    assert_eq!((status.failures, status.last_error), (1, Some(error)));
    brokers.begin();
    assert_eq!((member.commit_again().await, brokers.stored(0)), (Ok(1), Some(30)));
}

/// With a permanent error and with a transient one.
#[actix_macros::test(system = "Paused")]
async fn a_rejected_partition_does_not_fail_the_rest_of_a_commit() {
    let again = ["commit 0=30 1=30", "commit 0=30", "commit 0=30", "commit 0=30"];
    for (code, seen) in [(29, &again[..1]), (7, &again)] {
        let (member, brokers, _) = alone("").await;
        [0, 1].into_iter().for_each(|number| brokers.store(number, 20));
        let claims = [member.claim_number(0).await, member.claim_number(1).await];
        brokers.begin();
        claims.iter().for_each(|claimed| acknowledge(claimed, 30));
        (1..=4).for_each(|step| brokers.fate(step, Fate::RefusePartition(0, code)));
        let outcome = member.commit_what(ToCommit::Acknowledged).await;
        assert!(matches!(outcome.of("t", 0), Some(Err(CommitError::Store { .. }))), "{outcome:?}");
        assert!(matches!(outcome.of("t", 1), Some(Ok(it)) if it.offset == 30 && it.written), "{outcome:?}");
        assert_eq!(brokers.seen(), seen, "after {code}");
        assert_eq!([0, 1].map(|number| brokers.stored(number)), [Some(20), Some(30)]);
        assert_eq!(claims.each_ref().map(|claimed| claimed.commits.committed()), [20, 30]);
        brokers.begin();
        assert!(member.commit_again().await.is_ok());
        assert_eq!([0, 1].map(|number| brokers.stored(number)), [Some(30); 2]);
    }
}

#[actix_macros::test(system = "Paused")]
async fn a_permanent_error_is_reported_without_retries() {
    let active = "consumers of Kafka's own group protocol";
    for (code, says) in
        [(22, active), (25, active), (27, active), (30, "Read on group g"), (29, "Read on topic t")]
    {
        let (member, brokers, claimed) = at_20("").await;
        brokers.refuse("commit", code);
        let error = why(member.commit(&claimed, 30).await);
        assert!(error.contains(says), "{error}");
        assert_eq!(brokers.seen().len(), 1);
    }
}

#[actix_macros::test(system = "Paused")]
async fn an_unauthorized_coordinator_lookup_is_reported_without_retries() {
    let (member, brokers, _) = alone("").await;
    brokers.refuse("find", 30);
    let error = member.read_number(0, None).await.expect_err("it is forbidden").to_string();
    assert!(error.contains("grant Describe on group g"), "{error}");
    assert_eq!(brokers.seen(), ["find"]);
}

/// Brokers close idle connections, which must not cost the final commit.
#[actix_macros::test(system = "Paused")]
async fn a_closed_connection_does_not_count_as_a_retry() {
    for fate in [Fate::LoseResponse, Fate::Close] {
        let (member, brokers, claimed) = at_20("offsets.commit.max.retries=0").await;
        brokers.fate(1, fate);
        assert_eq!((member.commit(&claimed, 30).await, brokers.stored(0)), (Ok(1), Some(30)));
        assert_eq!(brokers.seen(), ["commit 0=30", "find", "commit 0=30"]);
    }
}

#[actix_macros::test(system = "Paused")]
async fn only_the_first_of_several_hang_ups_is_retried_for_free() {
    let (member, brokers, claimed) = at_20("offsets.commit.max.retries=0").await;
    // each lookup then leaves a connection to the coordinator for reuse
    brokers.cluster.stop(1);
    (1..100).for_each(|step| brokers.fate(step, Fate::Close));
    why(member.commit(&claimed, 30).await);
    assert_eq!(brokers.seen(), ["commit 0=30", "find", "commit 0=30"]);
}

#[actix_macros::test(system = "Paused")]
async fn a_timed_out_commit_is_retried_and_corrected_if_applied_late() {
    let (member, brokers, claimed) = at_20("").await;
    brokers.fate(1, Fate::Ignore);
    assert_eq!((member.commit(&claimed, 30).await, brokers.stored(0)), (Ok(1), Some(30)));
    assert_eq!(brokers.seen(), ["commit 0=30", "find", "commit 0=30"]);
    assert_eq!((member.commit(&claimed, 40).await, brokers.stored(0)), (Ok(1), Some(40)));
    brokers.apply_late();
    assert_eq!(brokers.stored(0), Some(30), "nothing fences it");
    assert_eq!((member.commit_again().await, brokers.stored(0)), (Ok(1), Some(40)));
}

#[actix_macros::test(system = "Paused")]
async fn an_automatic_commit_never_reverts_an_explicit_one() {
    let (member, brokers, claimed) = at_20("").await;
    claimed.positions.advance_delivered(40);
    assert_eq!(member.commit_offset(30).await.all(), Ok(1));
    assert_eq!((member.commit(&claimed, 25).await, brokers.stored(0)), (Ok(1), Some(30)));
    brokers.begin();
    (1..20).for_each(|step| brokers.fate(step, Fate::LoseResponse));
    why(member.commit_offset(35).await.all());
    brokers.begin();
    assert_eq!(
        (member.commit_again().await, brokers.seen()[1..].to_vec()),
        (Ok(1), vec!["commit 0=35".to_owned()])
    );
    assert!(matches!(
        member.commit_offset(32).await.of("t", 0),
        Some(Err(CommitError::Backwards { stored: 35, offset: 32, .. }))
    ));
    assert_eq!((member.commit(&claimed, 40).await, brokers.stored(0)), (Ok(1), Some(40)));
}

#[actix_macros::test(system = "Paused")]
async fn no_commit_is_sent_when_the_lease_is_about_to_end() {
    let (member, brokers, other) = alone("").await;
    for time in [Duration::ZERO, Duration::from_millis(50)] {
        let claimed =
            member.claim_by(Claiming { lease: Some(member.lease_of(time)), ..Claiming::default() }).await;
        brokers.begin();
        acknowledge_new(&claimed, 30);
        assert_eq!(member.commit_again().await, Err(CommitError::Fenced(partition())));
        assert_eq!(brokers.seen(), [""; 0]);
        other.disown();
    }
}

fn acknowledge_new(claimed: &OwnedPartition, offset: i64) {
    claimed.reset(0);
    acknowledge(claimed, offset);
}

/// After the lease ends, another member may own the partition.
#[actix_macros::test(system = "Paused")]
async fn a_commit_stops_waiting_and_retrying_when_the_lease_ends() {
    let (member, brokers, _) = alone("offsets.channel.socket.timeout.ms=30000").await;
    member.read_number(0, None).await.unwrap();
    let lease = Duration::from_millis(500);
    let began = Instant::now();
    let claimed =
        member.claim_by(Claiming { lease: Some(member.lease_of(lease)), ..Claiming::default() }).await;
    brokers.begin();
    acknowledge_new(&claimed, 30);
    brokers.fate(1, Fate::Ignore);
    let outcome = member.commit_again().await;
    assert_eq!(outcome, Err(CommitError::Fenced(partition())));
    assert!(began.elapsed() >= lease && began.elapsed() < Duration::from_secs(20), "{:?}", began.elapsed());
    assert_eq!(brokers.seen(), ["commit 0=30"]);
}

#[actix_macros::test(system = "Paused")]
async fn a_retry_checks_that_the_claim_is_still_valid() {
    for (purpose, happens) in [
        ("commit", "recreated"),
        ("commit", "lost"),
        ("reset", "recreated"),
        ("reset", "lost"),
        ("reset", "revoked"),
        ("seek", "recreated"),
        ("seek", "lost"),
    ] {
        let (member, brokers, claimed) = at_20("").await;
        brokers.fate(1, Fate::Refuse(14));
        let it = claimed.clone();
        match happens {
            "recreated" => brokers.before(1, move || it.topic_recreated()),
            "lost" => brokers.before(1, member.losing(&claimed)),
            _ => brokers.before(1, move || it.gate.close()),
        }
        let outcome = match purpose {
            "commit" => member.commit(&claimed, 30).await.map(drop),
            "reset" => member.reset(&claimed, 30).await.map(drop),
            _ => member.seek(&claimed, 30).await.map(drop),
        };
        let error = outcome.expect_err(purpose);
        let cause = if happens == "recreated" { "was recreated" } else { "was revoked" };
        assert!(error.to_string().contains(cause), "{error}");
        assert_eq!((brokers.seen(), brokers.stored(0)), (vec!["commit 0=30".to_owned()], Some(20)));
    }
}

#[actix_macros::test(system = "Paused")]
async fn a_read_waits_for_the_broker_list() {
    let brokers = ScriptedBrokers::new();
    let member = Member::join(&Other::new("t"), "a", true, channel(&brokers, "")).await;
    brokers.store(0, 20);
    let tell = async {
        tokio::task::yield_now().await;
        member.committer.do_send(SetBrokers(brokers.addresses()));
    };
    let (position, ()) = join(member.read_number(0, None), tell).await;
    assert_eq!(position.unwrap().offset, Some(20));
}

#[actix_macros::test(system = "Paused")]
async fn the_topic_creation_is_read_even_without_offset_nodes() {
    let (member, _, other) = alone("").await;
    other.ensemble.put("/brokers/topics/t", b"");
    let read = ReadPosition { partition: partition(), topics: Some(TopicNodes::Kafka) };
    let stored = member.committer.send(read).await.unwrap().unwrap();
    assert!(stored.since.is_some_and(|since| since > 0) && stored.position.offset.is_none());
}
