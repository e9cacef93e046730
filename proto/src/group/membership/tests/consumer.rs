use super::*;

#[test]
fn an_assignment_is_acknowledged_as_soon_as_the_revocation_ends() {
    let mut m = Story::stable(kip848());
    assert_eq!(m.wake(), "heartbeat 1");
    assert_eq!(m.beat(assignment(1, Some("a0"))), "grant [a0]");
    assert_eq!(m.wake(), "heartbeat 1 [a0 a1]");
    m.beat(assignment(1, None));
    assert_eq!(m.revoked(), "heartbeat 1 [a0]");
    assert_eq!(m.beat(assignment(2, None)), "generation 2");
}

#[test]
fn the_heartbeat_after_a_failure_carries_all_fields() {
    let mut m = Story::stable(kip848());
    assert_eq!(m.step(Input::Subscribe(topics("a b"))), "heartbeat 1 [a b]");
    assert_eq!(m.fail(Track::Heartbeat), "find");
    assert_eq!(m.wake(), "heartbeat 1 full [a b] [a0 a1]");
    assert_eq!(m.beat(assignment(1, Some("a0 a1"))), "");
}

/// A member that has been assigned `a2` and a partition of the unknown topic `b`, with its acknowledgement in flight.
fn with_unknown_topic() -> Story {
    let mut m = Story::stable(kip848());
    m.step(Input::Subscribe(topics("a b")));
    m.now = 1;
    assert_eq!(m.beat(assignment(2, Some("a0 a1 a2 b0"))), "generation 2, grant [a0 a1 a2], metadata [a b]");
    assert_eq!(m.revoked(), "heartbeat 2 [a0 a1 a2]");
    m
}

#[test]
fn an_unknown_topic_id_stays_pending_until_metadata_resolves_it() {
    let mut m = with_unknown_topic();
    assert_eq!(m.beat(assignment(2, None)) + &m.main(metadata("")), "");
    assert_eq!(m.wake(), "metadata [a b]");
    assert_eq!(m.main(metadata("a3 b1")), "grant [a0 a1 a2 b0]");
    assert_eq!(m.revoked(), "heartbeat 2 [a0 a1 a2 b0]");
}

#[test]
fn a_partition_is_not_granted_while_a_heartbeat_that_omits_it_is_unanswered() {
    let mut m = with_unknown_topic();
    assert_eq!(m.main(metadata("a3 b1")), "");
    assert_eq!(m.fail(Track::Heartbeat), "find");
    m.wake();
    assert_eq!(m.beat(assignment(3, Some("a0 a1 a2"))), "generation 3, heartbeat 3 [a0 a1 a2]");
}

#[test]
fn a_stale_commit_gets_the_epoch_of_an_immediate_heartbeat() {
    let mut m = Story::stable(kip848());
    assert_eq!(m.commit(1, ErrorCode::StaleMemberEpoch), "heartbeat 1");
    assert_eq!(m.beat(assignment(2, None)), "generation 2");
    assert_eq!(m.commit(1, ErrorCode::StaleMemberEpoch), "");
}

#[test]
fn a_fenced_member_joins_again_with_its_id_and_no_partitions() {
    for code in [ErrorCode::FencedMemberEpoch, ErrorCode::UnknownMemberId, ErrorCode::GroupIdNotFound] {
        let mut m = Story::stable(kip848());
        m.wake();
        assert_eq!(m.beat(code), "lost, connect");
        m.main(Response::Capabilities(MODERN));
        assert_eq!(m.main(metadata("a2")), "heartbeat 0 full [a] []");
        assert_eq!(&**m.machine.member_id(), "m");
    }
}

#[test]
fn the_lease_follows_the_groups_session_timeout_when_it_is_lowered() {
    let broker = |timeout| Capabilities { session_timeout: Some(timeout), ..MODERN };
    let mut m = Story::new(kip848(), broker(9000));
    m.main(metadata("a2"));
    m.beat(assignment(1, Some("")));
    assert_eq!(m.lease, 6000);
    m.at(5000);
    m.beat(assignment(1, None));
    assert_eq!(m.at(9000), "connect, heartbeat 1");
    m.main(Response::Capabilities(broker(6000)));
    m.beat(assignment(1, None));
    assert_eq!(m.lease, 13_000);
}

#[test]
fn a_static_member_leaves_with_its_own_epoch() {
    for (settings, request) in [(kip848(), "heartbeat -1"), (with_instance(kip848()), "heartbeat -2")] {
        let mut m = Story::stable(settings);
        assert_eq!(m.step(Input::Leave), request);
        assert_eq!(m.beat(assignment(-1, None)), "left");
        assert_eq!((m.step(Input::Leave).as_str(), m.machine.wake_at()), ("left", None));
    }
}
