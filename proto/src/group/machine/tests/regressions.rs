//! Regression tests for subtle interleavings.

use std::collections::BTreeSet;

use super::super::{Input, Phase, Reason};
use super::story::{NOTHING, OTHER, SESSION, Story, tp};

/// A claim under the abandoned plan would hold the partition idle until the backoff ends.
#[test]
fn a_backoff_ends_the_waits_of_the_plan_before_it() {
    let mut b = Story::waiting_for_a_third();
    assert_eq!(b.owner_unknown("a-0"), ["wake at 2000"]);
    assert_eq!(b.owner_is("a-2", None), NOTHING);
}

/// A release that waited for the backoff could come after a Scala successor's last attempt.
#[test]
fn a_failed_step_does_not_delay_a_release() {
    let mut b = Story::stopping_one();
    assert_eq!(b.owner_unknown("a-0"), NOTHING);
    assert_eq!(b.stopped("a-1"), ["release a-1"]);
    assert_eq!(b.released("a-1"), ["wake at 2000"]);
    assert_eq!(b.rings(2_000), ["read owner a-0", "read group"]);
    // after a lost delete, the node is read before the next plan and deleted again if necessary
    let mut b = Story::stopping_one();
    b.stopped("a-1");
    assert_eq!(b.not_released("a-1"), ["wake at 2000"]);
    assert_eq!(b.rings(2_000), ["read owner a-1", "read group"]);
    assert_eq!(b.group(&[("g_b", 1), ("g_c", 1)], 2), NOTHING);
    assert_eq!(b.owner_is("a-1", Some((SESSION, "g_b-0"))), ["release a-1"]);
}

/// Members in a crash loop can join and leave faster than the group can be read.
#[test]
fn continuous_triggers_do_not_block_a_rebalance() {
    let mut b = Story::owner_of_two();
    b.triggered(Reason::ConsumersChanged);
    let mut reads = 0;
    let effects = loop {
        b.triggered(Reason::ConsumersChanged);
        let effects = b.group(&[("g_b", 1), ("g_c", 1)], 2);
        if effects != ["read group"] {
            break effects;
        }
        reads += 1;
        assert!(reads < 10);
    };
    assert_eq!(effects, ["stop a-1"]);
    b.stopped("a-1");
    // the triggers that arrived meanwhile still cause a read
    assert_eq!(b.released("a-1"), ["read group"]);
    assert_eq!(b.group(&[("g_b", 1), ("g_c", 1)], 2), NOTHING);
    assert_eq!(b.machine.phase(), Phase::Stable);
}

/// A late read must not cause a release and a second `Leave`.
#[test]
fn a_member_leaves_only_once() {
    let mut b = Story::owner_of_two();
    assert_eq!(b.step(Input::Shutdown), ["stop a-0 a-1"]);
    b.stopped("a-0");
    b.stopped("a-1");
    b.released("a-0");
    assert_eq!(b.released("a-1"), ["leave"]);
    assert_eq!(b.owner_is("a-0", Some((SESSION, "g_b-0"))), NOTHING);
    assert_eq!(b.step(Input::SessionExpired), NOTHING);
    assert_eq!(Story::new().step(Input::Shutdown), ["leave"]);
}

/// Even if the expiry event is lost, the old session's nodes must not count as held.
#[test]
fn another_session_means_that_the_old_one_is_gone() {
    let mut b = Story::owner_of_two();
    assert_eq!(b.step(Input::SessionStarted), ["register"]);
    assert_eq!(b.registered(OTHER), ["drop a-0 a-1", "read group"]);
}

/// A move whose response was lost is applied after the old thread has resumed. The node must still be released.
#[test]
fn a_node_moved_late_is_still_held() {
    let mut b = Story::owner_of_two();
    assert_eq!(b.owner_is("a-1", Some((SESSION, "g_b-1"))), ["drop a-1", "read group"]);
    assert_eq!(b.group(&[("g_b", 1), ("g_c", 1)], 2), ["release a-1"]);
}

/// Two members join in quick succession. Consecutive revocations would take twice as long as rule 6 allows.
#[test]
fn a_second_revocation_does_not_wait_for_the_first() {
    let mut b = Story::stopping_one();
    let before = b.generation();
    assert_eq!(b.triggered(Reason::ConsumersChanged), ["read group"]);
    // a release does not wait for the read
    let partitions = BTreeSet::from([tp("a-1")]);
    assert_eq!(b.step(Input::Stopped { generation: before, partitions }), ["release a-1"]);
    assert_eq!(b.group(&[("g_a", 1), ("g_b", 1), ("g_c", 1)], 2), ["stop a-0"]);
    assert_eq!(b.released("a-1"), NOTHING);
    assert_eq!(b.stopped("a-0"), ["release a-0"]);
    assert_eq!(b.released("a-0"), ["claim a-1 for g_b-0"]);
}

/// An expired member's delayed move checks only the version, so it can overwrite the next owner's node. Unless that
/// owner repairs or releases the node, it blocks the partition until the session ends.
#[test]
fn a_node_of_our_session_is_ours_whatever_it_says() {
    for text in ["g_a-1", "what an operator wrote"] {
        let mut b = Story::owner_of_two();
        assert_eq!(b.owner_is("a-1", Some((SESSION, text))), ["drop a-1", "read group"]);
        assert_eq!(b.group(&[("g_b", 1)], 2), ["move a-1 to g_b-0"]);
        assert_eq!(b.created("a-1"), ["read owner a-1", "start a-1 for g_b-0"]);

        let mut b = Story::owner_of_two();
        b.owner_is("a-1", Some((SESSION, text)));
        assert_eq!(b.group(&[("g_b", 1), ("g_c", 1)], 2), ["release a-1"]);
    }
}

/// A permanent rejection, such as an ACL, must lead to a backoff and `Failing` instead of a busy loop.
#[test]
fn a_rejected_claim_is_retried_after_the_backoff() {
    let mut b = Story::just_registered();
    for _ in 0..4 {
        assert_eq!(b.group(&[("g_b", 1)], 1), ["claim a-0 for g_b-0"]);
        assert_eq!(b.unknown("a-0"), ["read owner a-0"]);
        let effects = b.owner_is("a-0", None);
        assert_eq!(effects, [format!("wake at {}", b.now + 2_000)]);
        assert_eq!(b.rings(2_000), ["read group"]);
    }
    b.group(&[("g_b", 1)], 1);
    b.unknown("a-0");
    assert_eq!(b.owner_is("a-0", None), ["failing: a-0 could not be claimed", "wake at 10000"]);

    let mut b = Story::owner_of_two();
    b.triggered(Reason::ConsumersChanged);
    b.group(&[("g_b", 2)], 2);
    assert_eq!(b.stopped("a-1"), ["move a-1 to g_b-1"]);
    assert_eq!(b.unknown("a-1"), ["read owner a-1"]);
    assert_eq!(b.owner_is("a-1", Some((SESSION, "g_b-0"))), ["wake at 2000"]);
    assert_eq!(b.rings(2_000), ["read group"]);
    assert_eq!(b.group(&[("g_b", 2)], 2), ["move a-1 to g_b-1"]);
}
