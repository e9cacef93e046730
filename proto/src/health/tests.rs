use super::snapshot::{NEEDED, faults_in_figures, not_started, unfetched, unwritten};
use super::*;
use crate::TopicPartition;
use crate::schemas::status::v1::*;

const NOW: i64 = 1_000_000;

fn well() -> StatusSnapshot {
    let session =
        Session { state: SessionState::Connected.into(), lease_remaining_ms: 4_000, ..Default::default() };
    let actor =
        |name: &&str| ActorStatus { name: (*name).into(), answered_in_ms: Some(0), ..Default::default() };
    StatusSnapshot {
        consumer_id: "g_one".into(),
        session: Some(session),
        phase: "stable".into(),
        actors: NEEDED.iter().map(actor).collect(),
        taken_ms: NOW,
        ..Default::default()
    }
}

fn partition(change: impl FnOnce(&mut OwnedPartition)) -> StatusSnapshot {
    let mut owned =
        OwnedPartition { topic: "orders".into(), partition: 7, fetched: 42, ..Default::default() };
    change(&mut owned);
    StatusSnapshot { partitions: vec![owned], ..well() }
}

/// The faults that a member derives from these figures.
fn faults(member: &StatusSnapshot) -> Vec<Fault> {
    let mut faults = faults_in_figures(member);
    if !member.failing.is_empty() {
        faults.push(Fault::of_member(FaultKind::Assignment, &member.failing));
    }

    let partitions = member.partitions.iter();
    faults.extend(partitions.filter_map(|partition| unfetched(FaultKind::FetchFailed, partition, NOW)));
    let streams = member.streams.iter();
    faults.extend(streams.filter_map(|stream| not_started(FaultKind::HandlerNotStarted, stream, NOW)));
    let letters = member.dead_letters.iter().flat_map(|letters| &letters.unwritten);
    faults.extend(letters.map(|letter| unwritten(FaultKind::LetterUnstored, letter, NOW)));
    faults
}

fn health(member: &StatusSnapshot) -> Health {
    let health = Health::of_faults(member, &faults);

    let written = StatusSnapshot { health: Some(health.clone().explained_by(member)), ..member.clone() };
    assert_eq!(Health::of(&written), health, "the snapshot keeps the health");
    health
}

fn health_with(fault: Fault) -> Health {
    Health::of_faults(&well(), &|_| vec![fault.clone()])
}

#[track_caller]
fn failing(snapshot: &StatusSnapshot, names: &[&str]) {
    assert_names(health(snapshot), names);
}

#[track_caller]
fn assert_names(health: Health, names: &[&str]) {
    let Health::Failing { why } = health else { panic!("{health:?}") };
    assert_eq!(why.len(), 1, "{why:?}");
    for name in names {
        assert!(why[0].contains(name), "{name} is missing: {}", why[0]);
    }
}

fn ago(ms: u128) -> i64 {
    NOW - i64::try_from(ms).unwrap()
}

#[test]
fn a_member_with_its_assignment_and_a_live_lease_is_healthy() {
    assert_eq!(health(&well()), Health::Healthy);
    assert_eq!(health(&partition(|_| {})), Health::Healthy);
}

#[test]
fn missing_ownership_is_reported_verbatim() {
    let why = "orders-7 is held by g_other-0";
    failing(&StatusSnapshot { failing: why.into(), ..well() }, &[why]);
}

#[test]
fn a_partition_that_is_not_fetched_is_a_failure_once_the_grace_is_over() {
    let lasting = |ms| {
        partition(|it| {
            it.unfetched = "broker 3: connection refused".into();
            it.unfetched_since_ms = ago(ms);
        })
    };
    assert_eq!(health(&lasting(GRACE.as_millis() - 1)), Health::Healthy);
    failing(&lasting(GRACE.as_millis()), &["orders-7", "42", "15 s", "broker 3: connection refused"]);
}

fn halted(kind: FaultKind, attempts: u32, why: &str) -> Health {
    let (topic, why) = ("orders".into(), why.into());
    let halt = HaltedPartition { topic, partition: 7, offset: 42, why, attempts, ..Default::default() };
    health_with(snapshot::halted(kind, &halt, NOW))
}

#[test]
fn a_record_that_cannot_be_read_is_named_as_its_error_does() {
    let why = "cannot read orders-7 at offset 42: crc; to step over it, seek(..)";
    assert_names(halted(FaultKind::UnreadableBatch, 3, why), &[why]);
}

#[test]
fn a_stopped_partition_is_named_with_its_offset_and_its_cause() {
    let why = "no such customer";
    assert_names(halted(FaultKind::RecordFailed, 11, why), &["orders-7", "offset 42", "11 times", why]);
    let with_its_stream = halted(FaultKind::StreamStopped, 0, "its stream was stopped");
    assert_names(with_its_stream, &["orders-7 is stopped at offset 42: its stream was stopped"]);
}

#[test]
fn a_snapshot_without_a_health_is_not_ready() {
    assert_eq!(Health::of(&well()), Health::Suspended);
}

#[test]
fn fetch_errors_of_a_paused_partition_are_ignored() {
    let paused = partition(|it| {
        it.unfetched = "broker 3: connection refused".into();
        it.unfetched_since_ms = 1;
        it.halted = vec!["paused".into()];
    });
    assert_eq!(health(&paused), Health::Healthy);
}

#[test]
fn a_leaving_member_is_not_ready_unless_it_is_an_added_one() {
    let leaving = StatusSnapshot { phase: "leaving".into(), failing: "x".into(), actors: vec![], ..well() };
    assert_eq!(health(&leaving), Health::Leaving);
    assert!(Health::Leaving.is_live() && !Health::Leaving.is_ready());
    let rest = StatusSnapshot { added: vec![leaving], ..well() };
    assert_eq!(health(&rest), Health::Healthy);
}

/// A fault that has lasted for 90 s at offset 42 of `orders-7`.
fn at_a_record(kind: FaultKind, cause: &str) -> Fault {
    Fault::new(kind, cause).at(TopicPartition::new("orders", 7), 42).lasting(ago(90_000), NOW)
}

#[test]
fn a_stuck_handler_is_named_with_its_thread_and_offset() {
    let stuck = at_a_record(FaultKind::HandlerStuck, "").naming("g_one-3");
    assert_names(health_with(stuck), &["orders-7", "offset 42", "g_one-3", "90 s"]);
}

#[test]
fn retries_are_a_failure_only_once_they_are_stuck() {
    let retried = at_a_record(FaultKind::RecordRetried, "no such customer").after_attempts(5);
    assert_eq!(health_with(retried.clone().failing_if(false)), Health::Healthy);
    assert_names(health_with(retried), &["orders-7", "offset 42", "5 times", "90 s", "no such customer"]);
}

#[test]
fn a_handler_that_cannot_start_is_a_failure_after_the_grace() {
    let ending = |ms| {
        let ending = HandlerEnding { since_ms: ago(ms), times: 9, why: "no such file".into() };
        let stream = Stream { name: "orders-0".into(), handler_ending: Some(ending), ..Default::default() };
        StatusSnapshot { streams: vec![stream], ..well() }
    };
    assert_eq!(health(&ending(GRACE.as_millis() - 1)), Health::Healthy);
    failing(&ending(GRACE.as_millis()), &["orders-0", "9 times", "15 s", "no such file"]);
}

#[test]
fn dead_letters_that_cannot_be_written_are_a_failure_until_they_can() {
    let letters = |why: &str, ms, lasting| {
        let letter = UnwrittenLetter {
            topic: "orders".into(),
            partition: 7,
            offset: 42,
            dead_letter_topic: "orders.dead".into(),
            since_ms: ago(ms),
            why: why.into(),
            lasting,
        };
        // a past error is not a current fault
        let last_error = "no leader".into();
        let letters = DeadLetters { unwritten: vec![letter], last_error, ..Default::default() };
        StatusSnapshot { dead_letters: Some(letters), ..well() }
    };
    let grace = GRACE.as_millis();
    assert_eq!(health(&letters("no leader", grace - 1, false)), Health::Healthy);
    assert_eq!(health(&letters("", grace - 1, false)), Health::Healthy);
    let named = ["orders-7", "offset 42", "orders.dead"];
    failing(&letters("no leader", grace, false), &[&named[..], &["15 s", "no leader"]].concat());
    failing(&letters("", grace, false), &[&named[..], &["no response yet"]].concat());
    failing(&letters("no such topic", 0, true), &[&named[..], &["no such topic"]].concat());
    let mut written = letters("no leader", grace, true);
    written.dead_letters.as_mut().unwrap().unwritten.clear();
    assert_eq!(health(&written), Health::Healthy);
}

#[test]
fn commits_fail_when_they_did_twice_and_for_the_whole_grace() {
    let failing_commit = |attempts, ms| {
        let failing = FailingCommit {
            topic: "orders".into(),
            partition: 7,
            why: "/consumers/g/offsets/orders/7: no answer".into(),
            since_ms: ago(ms),
            attempts,
        };
        StatusSnapshot { commits: Some(Commits { failing: vec![failing], ..Default::default() }), ..well() }
    };
    assert_eq!(health(&failing_commit(1, 60_000)), Health::Healthy);
    assert_eq!(health(&failing_commit(9, 10_000)), Health::Healthy);
    failing(&failing_commit(2, 60_000), &["orders-7", "/consumers/g/offsets/orders/7", "60 s"]);
}

#[test]
fn a_listener_that_does_not_answer_is_a_failure_until_it_does() {
    let listener = |failing: &str| {
        let (name, failing) = ("App".into(), failing.into());
        let listener = Some(RebalanceListener { name, failing, late: 1, ..Default::default() });
        StatusSnapshot { listener, ..well() }
    };
    assert_eq!(health(&listener("")), Health::Healthy);
    failing(&listener("before the start of orders-7: no answer within 30000 ms"), &["App", "orders-7"]);
}

#[test]
fn metadata_errors_are_a_failure_once_the_metadata_is_stale() {
    let topics = |age_ms, last_error: &str| StatusSnapshot {
        topic_metadata: Some(TopicMetadata { age_ms, last_error: last_error.into(), ..Default::default() }),
        ..well()
    };
    assert_eq!(health(&topics(Some(60_000), "")), Health::Healthy);
    assert_eq!(health(&topics(Some(1_000), "b:9092: refused")), Health::Healthy);
    failing(&topics(Some(60_000), "b:9092: refused"), &["b:9092: refused"]);
    failing(&topics(None, "b:9092: refused"), &["b:9092: refused"]);
}

#[test]
fn an_actor_that_does_not_answer_is_named_but_not_a_stream_that_its_handler_keeps_busy() {
    for (index, name) in NEEDED.iter().enumerate() {
        let mut silent = well();
        silent.actors[index].answered_in_ms = None;
        failing(&silent, &[name]);
    }
    let mut busy = well();
    busy.actors.push(ActorStatus { name: "stream-queue/orders-0".into(), ..Default::default() });
    busy.actors.push(ActorStatus { name: "broker-fetcher/1".into(), ..Default::default() });
    assert_eq!(health(&busy), Health::Healthy);
}

#[test]
fn without_a_live_lease_it_is_suspended() {
    use SessionState::*;
    for (state, lease, expected) in [
        (Connected, 1, Health::Healthy),
        (Connected, 0, Health::Suspended),
        (Suspended, 3_000, Health::Suspended),
        (Connecting, 0, Health::Suspended),
        (Expired, 0, Health::Suspended),
    ] {
        let session = Session { state: state.into(), lease_remaining_ms: lease, ..Default::default() };
        assert_eq!(health(&StatusSnapshot { session: Some(session), ..well() }), expected, "{state:?}");
    }
}

#[test]
fn each_suspension_has_its_reason() {
    use SessionState::*;

    let why = |member: StatusSnapshot| health(&member).explained_by(&member).why.join("; ");
    let with_session = |actor: &str, state: SessionState| StatusSnapshot {
        session: Some(Session { state: state.into(), ..Default::default() }),
        actors: vec![ActorStatus { name: actor.into(), answered_in_ms: Some(0), ..Default::default() }],
        ..well()
    };
    let added = StatusSnapshot { consumer_id: "g_one.1".into(), ..with_session(ZK_SESSION, Connecting) };

    for (member, expected) in [
        (with_session(ZK_SESSION, Connecting), "the member has no session with ZooKeeper"),
        (with_session(ZK_SESSION, Suspended), "the connection to ZooKeeper is lost"),
        (with_session(ZK_SESSION, Connected), "the lease has ended"),
        (with_session(GROUP_SESSION, Connecting), "the member has no session with the group coordinator"),
        (with_session(GROUP_SESSION, Suspended), "the group coordinator does not confirm"),
        (StatusSnapshot { phase: "starting".into(), ..well() }, "the member is still starting"),
        (StatusSnapshot { phase: "loading".into(), ..well() }, "the member is loading"),
        (StatusSnapshot { added: vec![added], ..well() }, "g_one.1: the member has no session"),
    ] {
        let why = why(member);
        assert!(why.starts_with(expected), "{why:?} should begin with {expected:?}");
    }
    assert_eq!(why(well()), "");
}

#[test]
fn every_phase_but_stable_is_rebalancing() {
    for phase in ["idle", "reading", "revoking", "claiming", "backingoff"] {
        assert_eq!(health(&StatusSnapshot { phase: phase.into(), ..well() }), Health::Rebalancing);
    }
}

#[test]
fn the_worst_member_decides_and_is_named() {
    let added = |change: fn(&mut StatusSnapshot)| {
        let mut added = StatusSnapshot { consumer_id: "g_one.1".into(), ..well() };
        change(&mut added);
        StatusSnapshot { added: vec![added], ..well() }
    };
    assert_eq!(health(&added(|_| {})), Health::Healthy);
    assert_eq!(health(&added(|it| it.phase = "claiming".into())), Health::Rebalancing);
    assert_eq!(health(&added(|it| it.session = None)), Health::Suspended);
    failing(&added(|it| it.failing = "no owner".into()), &["g_one.1: no owner"]);
}

#[test]
fn faults_of_other_members_are_ignored() {
    let peer = PeerFault { member: "g_two".into(), why: "gave up".into(), ..Default::default() };
    assert_eq!(health(&StatusSnapshot { peers: vec![peer], ..well() }), Health::Healthy);
}

#[test]
fn only_the_end_is_not_live_and_only_healthy_and_rebalancing_are_ready() {
    let failing = Health::Failing { why: vec!["x".into()] };
    for (health, live, ready) in [
        (Health::Healthy, true, true),
        (Health::Rebalancing, true, true),
        (Health::Suspended, true, false),
        (failing, true, false),
        (Health::Ended, false, false),
    ] {
        assert_eq!((health.is_live(), health.is_ready()), (live, ready), "{health:?}");
    }
}
