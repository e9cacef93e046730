use super::*;

#[test]
fn a_new_member_joins_at_once_with_the_id_that_it_is_given() {
    let mut m = Story::new(cooperative(), MODERN);
    assert_eq!(m.main(Response::MemberIdRequired("m".into())), "join 'm' -1 []");
    assert_eq!(m.step(Input::Leave), "leave m");
}

#[test]
fn a_member_that_lists_an_eager_assignor_revokes_everything_before_it_rejoins() {
    let assignors = vec![Assignor::CooperativeSticky, Assignor::Range];
    let mut m = Story::stable(Settings { assignors, ..cooperative() });
    assert_eq!(m.rebalance(), "grant []");
    assert_eq!(m.step(Input::Revoked(1)), "");
    assert_eq!(m.wake(), "heartbeat 1");
    assert_eq!(m.revoked(), "join 'm' 1 []");
}

#[test]
fn a_cooperative_member_keeps_its_partitions_and_rejoins_after_a_revocation() {
    let mut m = Story::stable(cooperative());
    assert_eq!(m.rebalance(), "join 'm' 1 [a0 a1]");
    m.follow(2);
    assert_eq!(m.synced("a0"), "generation 2, grant [a0]");
    assert_eq!(m.revoked(), "join 'm' 2 [a0]");
    m.follow(3);
    m.synced("a0 a2");
    assert_eq!(m.revoked(), "");
}

#[test]
fn heartbeats_start_quickly_after_a_cooperative_round_and_then_keep_their_interval() {
    let mut m = Story::stable(cooperative());
    let times = [(); 25].map(|()| {
        m.wake();
        m.beat(ErrorCode::None);
        m.now
    });
    assert_eq!((times[0], times[24] - times[23]), (100, 3000));
}

#[test]
fn errors_of_requests_that_crossed_a_rejoin_cause_no_loss_and_no_further_rebalance() {
    for code in [ErrorCode::IllegalGeneration, ErrorCode::RebalanceInProgress] {
        let mut m = Story::stable(cooperative());
        m.rebalance();
        assert_eq!(m.wake(), "heartbeat 1");
        assert_eq!(m.commit(1, code), "");
        m.follow(2);
        m.synced("a0 a1");
        m.revoked();
        m.now += 1;
        assert_eq!(m.commit(1, code) + &m.beat(code), "");
        assert!(m.machine.is_stable());
    }
}

#[test]
fn a_refused_commit_of_the_current_generation_acts_like_a_heartbeat() {
    for (code, effects) in
        [(27, "join 'm' 1 [a0 a1]"), (22, "lost, connect"), (25, "lost, connect"), (29, "")]
    {
        let mut m = Story::stable(cooperative());
        m.now = 1;
        assert_eq!(m.commit(1, code.into()), effects);
    }
}

#[test]
fn a_member_that_misses_a_round_commits_in_the_new_generation_and_claims_in_the_old() {
    let mut m = Story::stable(cooperative());
    m.rebalance();
    m.follow(2);
    assert_eq!(m.main(ErrorCode::RebalanceInProgress), "generation 2, join 'm' 1 [a0 a1]");
}

#[test]
fn the_leader_assigns_and_watches_the_topics_of_all_members() {
    let mut m = Story::new(cooperative(), MODERN);
    assert_eq!(m.main(Response::Joined(m.round(1, &[("m", "a"), ("n", "b c")]))), "metadata [a b c]");
    assert_eq!(m.main(metadata("a1 b2")), "sync m[a0] n[b0 b1]");
    m.synced("a0");
    m.revoked();
    assert_eq!(m.at(5000), "metadata [a b c], heartbeat 1");
    assert_eq!(m.main(metadata("a1 b2")), "");
    m.wake();
    assert_eq!(m.main(metadata("a1 b2 c1")), "join 'm' 1 [a0]");
}

#[test]
fn the_leader_reports_the_topics_that_an_acl_hides_from_it() {
    let mut m = Story::new(cooperative(), MODERN);
    m.main(Response::Joined(m.round(1, &[("m", "a"), ("n", "b")])));
    let hidden = Response::Metadata { existing: [].into(), denied: topics("b") };
    assert_eq!(m.main(hidden), "unassignable [b], sync m[] n[]");
}

#[test]
fn a_join_waits_for_a_slow_member_and_keeps_the_partitions_unless_a_generation_was_missed() {
    for (generation, effects) in [(2, "sync"), (3, "sync, lost, connect")] {
        let mut m = Story::stable(cooperative());
        m.rebalance();
        assert!(matches!(m.effects[0], Effect::Send { timeout: 65_000, .. }));
        while m.now < 61_000 {
            assert_eq!(m.wake() + &m.beat(ErrorCode::RebalanceInProgress), "heartbeat 1");
            assert_eq!(m.lease, 40_000.min(m.now + 20_000));
        }
        assert_eq!(m.follow(generation), effects);
    }
}

#[test]
fn a_restarted_static_leader_assigns_nothing_but_rebalances_when_its_topics_grow() {
    // before version 9 the broker does not say that the member leads
    for (version, members) in [(9, &[("m", "a")][..]), (5, &[])] {
        let mut m =
            Story::new(with_instance(cooperative()), Capabilities { join_version: Some(version), ..MODERN });
        m.main(Response::Joined(Round { skip_assignment: version == 9, ..m.round(1, members) }));
        assert_eq!(m.main(metadata("a2")), "sync");
        m.synced("a0");
        m.revoked();
        assert_eq!(m.at(5000), "describe, heartbeat 1");
        assert_eq!(m.main(Response::Described(Some(partitions("a0 a1")))), "metadata [a]");
        assert_eq!(m.main(metadata("a3")), "join 'm' 1 [a0]");
    }
}

#[test]
fn a_restarted_static_member_rebalances_if_the_assignment_is_outdated() {
    for (assigned, at_once, later) in
        [("a0 b0", "join 'm' 1 [a0]", None), ("a0", "", Some("join 'm' 1 [a0]"))]
    {
        let mut m = Story::new(with_instance(cooperative()), MODERN);
        m.follow(1);
        m.main(metadata("a2"));
        m.synced(assigned);
        assert_eq!(m.revoked(), at_once);
        if let Some(later) = later {
            m.at(5000);
            assert_eq!(m.main(Response::Described(Some(partitions("a0")))), later);
        }
    }
}

#[test]
fn a_subscription_that_changes_during_a_join_causes_another() {
    let mut m = Story::stable(cooperative());
    assert_eq!(m.step(Input::Subscribe(topics("a"))), "");
    assert_eq!(m.step(Input::Subscribe(topics("b"))), "grant []");
    assert_eq!(m.revoked(), "join 'm' 1 []");
    assert_eq!(m.step(Input::Subscribe(topics("b c"))), "");
    m.follow(2);
    m.synced("b0");
    assert_eq!(m.revoked(), "join 'm' 2 [b0]");
}

#[test]
fn a_bridge_reports_what_it_holds_and_first_cancels_its_other_claims() {
    let mut m = Story::new(cooperative(), MODERN);
    m.step(Input::Holding(partitions("a0")));
    assert_eq!(m.main(Response::MemberIdRequired("m".into())), "join 'm' -1 [a0]");
    m.follow(1);
    m.synced("a0 a1");
    m.revoked();
    assert_eq!(m.rebalance(), "grant [a0]");
    assert_eq!(m.revoked(), "join 'm' 1 [a0]");
}

#[test]
fn kafka_0_9_gets_its_default_session_timeout_for_both_timeouts() {
    for (version, expected) in [(0, (30_000, 30_000)), (1, (45_000, 60_000))] {
        let broker = Capabilities { join_version: Some(version), ..MODERN };
        let m = Story::new(Settings { session_timeout: None, ..cooperative() }, broker);
        let Effect::Send { request: Request::Join { session_timeout, rebalance_timeout, .. }, .. } =
            m.effects[0]
        else {
            panic!("{:?}", m.effects)
        };
        assert_eq!((session_timeout, rebalance_timeout), expected);
    }
}

#[test]
fn leaving_interrupts_a_join_is_bounded_and_can_be_followed_by_a_new_session() {
    let mut m = Story::stable(cooperative());
    m.rebalance();
    assert_eq!(m.step(Input::Leave), "leave m");
    assert_eq!(m.beat(ErrorCode::NotCoordinator), "find");
    assert_eq!(m.wake(), "leave m");
    assert_eq!(m.step(Input::Subscribe(topics("a"))), "");
    assert_eq!((m.wake().as_str(), m.now), ("left, connect", 2100));
    assert_eq!(m.main(Response::Capabilities(MODERN)), "join '' -1 []");
    assert_eq!(Story::stable(with_instance(cooperative())).step(Input::Leave), "left");
}
