use super::*;

/// A member whose first request to join has failed with `code`, and the effects of that.
fn rejected(settings: Settings, code: i16) -> (Story, String) {
    let mut m = Story::new(settings.clone(), MODERN);
    let error = Response::Error { code: code.into(), message: Some("details".into()) };
    let effects = if settings.protocol == GroupProtocol::Classic {
        m.main(error)
    } else {
        m.main(metadata("a2"));
        m.beat(error)
    };
    (m, effects)
}

#[test]
fn a_refusal_stops_the_member_and_names_the_setting() {
    for (settings, code, setting) in [
        (cooperative(), 23, "partition.assignment.strategy=cooperative-sticky"),
        (cooperative(), 24, "group.id=g"),
        (cooperative(), 26, "session.timeout.ms=30000"),
        (with_instance(cooperative()), 35, "group.instance.id=i"),
        (with_instance(cooperative()), 82, "group.instance.id=i"),
        (kip848(), 35, "group.protocol=consumer"),
        (kip848(), 42, "group.instance.id"),
        (kip848(), 69, "group.protocol=consumer"),
        (Settings { remote_assignor: Some("x".into()), ..kip848() }, 112, "group.remote.assignor=x"),
    ] {
        let (m, effects) = rejected(settings, code);
        assert_eq!((effects.as_str(), m.machine.wake_at()), ("refused", None));
        let why = m.machine.refusal().unwrap();
        assert!(why.contains(setting) && why.contains("details"), "{why}");
    }
}

#[test]
fn a_member_falls_back_once_and_holds_nothing_when_it_does() {
    let mut m = Story::stable(Settings { fallback: vec![Assignor::Range], ..cooperative() });
    assert_eq!(m.rebalance(), "join 'm' 1 [a0 a1]");
    assert_eq!(m.main(ErrorCode::InconsistentGroupProtocol), "lost, fell back, connect");
    assert_eq!(m.main(Response::Capabilities(MODERN)), "join 'm' -1 []");
    assert_eq!(m.main(ErrorCode::InconsistentGroupProtocol), "refused");
    assert!(m.machine.refusal().unwrap().contains("partition.assignment.strategy=range "));
}

#[test]
fn a_setting_that_needs_a_newer_broker_is_refused_before_joining() {
    for (settings, join_version, setting) in [
        (cooperative(), None, "zookeeper.connect"),
        (with_instance(cooperative()), Some(4), "group.instance.id"),
        (kip848(), Some(9), "group.protocol=consumer"),
    ] {
        let m = Story::new(settings, Capabilities { join_version, ..Capabilities::default() });
        assert!(m.machine.refusal().unwrap().contains(setting));
    }
}

#[test]
fn an_error_that_an_operator_can_fix_is_reported_and_retried() {
    for (code, remedy) in [(29, "Describe"), (30, "Read on group g"), (81, "max.size"), (999, "999")] {
        let (mut m, effects) = rejected(with_instance(kip848()), code);
        assert_eq!(effects, "failing");
        assert!(m.machine.failing().unwrap().contains(remedy));
        assert_eq!(m.wake(), "heartbeat 0 full [a] []");
        assert_eq!(m.beat(assignment(1, None)), "joined, generation 1, grant [], recovered");
    }
}

#[test]
fn a_static_member_ends_its_own_earlier_session_and_joins() {
    let left = || assignment(-2, None);
    for response in [left(), ErrorCode::UnknownMemberId.into(), ErrorCode::GroupIdNotFound.into()] {
        let (mut m, effects) = rejected(with_instance(kip848()), 111);
        assert_eq!((effects.as_str(), m.wake().as_str()), ("", "heartbeat -2"));

        let join = if response == left() { m.beat(response) } else { m.beat(response) + &m.wake() };
        assert_eq!(join, "heartbeat 0 full [a] []");
        assert_eq!(m.beat(assignment(1, None)), "joined, generation 1, grant []");
    }
}

#[test]
fn a_static_member_waits_for_another_holder_of_its_instance_id_and_says_so() {
    let (mut m, _) = rejected(with_instance(kip848()), 111);
    assert_eq!(m.wake(), "heartbeat -2");
    assert_eq!(m.beat(ErrorCode::FencedInstanceId), "failing");
    assert!(m.machine.failing().unwrap().contains("group.instance.id=i to leave or expire"));

    assert_eq!(m.wake(), "heartbeat 0 full [a] []");
    assert_eq!(m.beat(assignment(1, None)), "joined, generation 1, grant [], recovered");
}

#[test]
fn an_outage_is_retried_quickly_and_reported_only_when_it_lasts() {
    for (code, effects) in [(14, ""), (15, "find"), (16, "find")] {
        let mut m = Story::stable(cooperative());
        m.wake();
        assert_eq!((m.beat(ErrorCode::from(code)).as_str(), m.machine.wake_at()), (effects, Some(120)));
        while m.machine.failing().is_none() {
            assert_eq!(m.wake(), "heartbeat 1");
            m.beat(ErrorCode::from(code));
        }
        assert!((10_100..11_100).contains(&m.now));
        assert_eq!((m.lease, m.machine.wake_at()), (20_000, Some(m.now + 1000)));
        m.wake();
        assert_eq!(m.beat(ErrorCode::None), "recovered");
    }
}

#[test]
fn an_evicted_classic_member_joins_again_owning_nothing() {
    for (code, join) in
        [(ErrorCode::IllegalGeneration, "join 'm' -1 []"), (ErrorCode::UnknownMemberId, "join '' -1 []")]
    {
        let mut m = Story::stable(cooperative());
        m.wake();
        assert_eq!(m.beat(code), "lost, connect");
        assert_eq!(m.main(Response::Capabilities(MODERN)), join);
    }
}

#[test]
fn a_replaced_static_member_loses_its_partitions_and_stops() {
    let mut m = Story::stable(with_instance(cooperative()));
    assert_eq!(m.commit(1, ErrorCode::FencedInstanceId), "lost, refused");
}
