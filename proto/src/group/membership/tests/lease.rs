use super::*;

#[test]
fn the_lease_counts_from_the_request_and_a_response_after_a_long_pause_revives_nothing() {
    for (settings, success) in [(cooperative(), Response::Accepted), (kip848(), assignment(1, None))] {
        let mut m = Story::stable(settings);
        m.at(1000);
        m.now = 25_000;
        assert_eq!((m.beat(success.clone()).as_str(), m.lease), ("heartbeat 1", 21_000));
        m.now = 31_000;
        assert_eq!((m.beat(success).as_str(), m.lease), ("find, lost, connect", 0));
    }
}

#[test]
fn heartbeats_do_not_prolong_a_revocation_past_the_rebalance_timeout() {
    let eager = Settings { assignors: vec![Assignor::Range], ..cooperative() };
    for (settings, response) in
        [(eager, ErrorCode::RebalanceInProgress.into()), (kip848(), assignment(1, Some("a0")))]
    {
        let mut m = Story::stable(settings);
        while m.wake() != "lost, connect" {
            m.beat(response.clone());
            assert_eq!(m.lease, 40_000.min(m.now + 20_000));
        }
        assert_eq!(m.now, 60_000);
    }
}

#[test]
fn without_accepted_commits_the_lease_ends_but_the_session_lasts() {
    let mut m = Story::stable(Settings { needs_commits: true, ..cooperative() });
    assert_eq!(m.lease, 0);
    m.commit(1, ErrorCode::None);
    while m.now < 100_000 {
        assert_eq!(m.wake() + &m.beat(ErrorCode::None), "heartbeat 1");
    }
    assert_eq!((m.commit(1, ErrorCode::RequestTimedOut).as_str(), m.lease), ("find", 20_000));
    m.commit(1, ErrorCode::None);
    assert_eq!(m.lease, m.now + 20_000);
}

#[test]
fn a_commit_confirms_only_the_heartbeats_of_the_same_broker() {
    let mut m = Story::stable(Settings { needs_commits: true, ..cooperative() });
    m.commit(1, ErrorCode::None);
    m.at(25_000);
    m.beat(ErrorCode::None);
    m.broker = "two";
    assert_eq!((m.commit(1, ErrorCode::None).as_str(), m.lease), ("find", 20_000));
    // this rebalance may have begun at time 0, whatever the first broker has said since
    m.rebalance();
    assert_eq!(m.lease, 40_000);
}
