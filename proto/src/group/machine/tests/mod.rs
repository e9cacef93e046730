//! The machine's normal behaviour, step by step. The member under test is `g_b`.

mod grants;
mod regressions;
mod story;

use std::collections::BTreeSet;

use self::story::{NOTHING, OTHER, SESSION, Story, names, tp};
use super::{Effect, Generation, Input, Machine, Phase, Reason};
use crate::group::{GroupSnapshot, Owner, SessionNumber};

#[test]
fn a_member_joins_alone() {
    let mut b = Story::new();
    assert_eq!(b.step(Input::SessionStarted), ["register"]);
    assert_eq!(b.registered(SESSION), ["read group"]);
    assert_eq!(b.group(&[("g_b", 1)], 2), ["claim a-0 for g_b-0", "claim a-1 for g_b-0"]);
    // each partition starts by itself; its owner node is watched from then on
    assert_eq!(b.created("a-1"), ["read owner a-1", "start a-1 for g_b-0"]);
    assert_eq!(b.machine.phase(), Phase::Claiming);
    assert_eq!(b.created("a-0"), ["read owner a-0", "start a-0 for g_b-0"]);
    assert_eq!(b.machine.phase(), Phase::Stable);
}

#[test]
fn only_what_moves_is_stopped_when_a_member_joins_and_claimed_when_it_leaves() {
    let mut b = Story::stopping_one();
    assert_eq!(b.stopped("a-1"), ["release a-1"]);
    assert_eq!(b.released("a-1"), NOTHING);
    assert_eq!(b.machine.phase(), Phase::Stable);
    assert_eq!(names(b.machine.running().map(|(tp, _)| tp)), "a-0");

    b.triggered(Reason::ConsumersChanged);
    assert_eq!(b.group(&[("g_b", 1)], 2), ["claim a-1 for g_b-0"]);
    assert_eq!(b.created("a-1"), ["read owner a-1", "start a-1 for g_b-0"]);
}

#[test]
fn a_partition_that_appears_later_is_marked() {
    let mut b = Story::owner_of_two();
    b.triggered(Reason::PartitionsChanged);
    assert_eq!(b.group(&[("g_b", 1)], 3), ["claim a-2 for g_b-0"]);
    assert_eq!(b.created("a-2"), ["read owner a-2", "start new a-2 for g_b-0"]);
}

#[test]
fn a_claim_waits_for_the_previous_owner() {
    let mut b = Story::just_registered();
    b.group(&[("g_b", 1)], 2);
    assert_eq!(b.occupied("a-1", OTHER, "g_c-0"), ["read owner a-1"]);
    // the conflict does not delay a-0
    assert_eq!(b.created("a-0"), ["read owner a-0", "start a-0 for g_b-0", "wake at 2000"]);
    assert_eq!(b.owner_is("a-1", Some((OTHER, "g_c-0"))), NOTHING);
    // the watch fires, and is read again
    assert_eq!(b.owner_is("a-1", None), ["claim a-1 for g_b-0"]);
    assert_eq!(b.created("a-1"), ["read owner a-1", "start a-1 for g_b-0"]);
    assert_eq!(b.machine.phase(), Phase::Stable);
}

/// Otherwise two members with different snapshots could wait for each other.
#[test]
fn a_trigger_aborts_the_wait_for_another_owner() {
    let mut b = Story::waiting_for_a_third();
    assert_eq!(b.triggered(Reason::ConsumersChanged), ["read group"]);
    // the wait has ended, so the free node is not claimed
    assert_eq!(b.owner_is("a-2", None), NOTHING);
    assert_eq!(b.group(&[("g_a", 1), ("g_b", 1), ("g_c", 1)], 3), ["stop a-0"]);
}

#[test]
fn a_long_wait_is_reported_and_retried() {
    let mut b = Story::just_registered();
    for _ in 0..4 {
        b.group(&[("g_b", 1)], 1);
        b.occupied("a-0", OTHER, "g_c-0");
        assert_eq!(b.machine.phase(), Phase::Claiming);
        let effects = b.rings(2_000);
        assert_eq!(effects.last().map(String::as_str), Some("read group"));
        assert_eq!(effects.len() == 2, b.now == 8_000, "{effects:?}");
    }
    b.group(&[("g_b", 1)], 1);
    assert_eq!(b.created("a-0"), ["read owner a-0", "start a-0 for g_b-0"]);
}

/// A node from the member's own expired session blocks a claim like any other.
#[test]
fn a_node_with_our_thread_but_of_another_session_is_not_ours() {
    let mut b = Story::just_registered();
    b.group(&[("g_b", 1)], 1);
    assert_eq!(b.occupied("a-0", OTHER, "g_b-0"), ["read owner a-0", "wake at 2000"]);
}

#[test]
fn a_partition_moves_between_threads_of_one_member() {
    let mut b = Story::owner_of_two();
    b.triggered(Reason::ConsumersChanged);
    assert_eq!(b.group(&[("g_b", 2)], 2), ["stop a-1"]);
    // the node is updated in place, and a-0 keeps running
    assert_eq!(b.stopped("a-1"), ["move a-1 to g_b-1"]);
    assert_eq!(b.created("a-1"), ["read owner a-1", "start a-1 for g_b-1"]);
    assert_eq!(b.machine.phase(), Phase::Stable);
}

#[test]
fn a_create_answered_late_is_settled_before_the_next_plan() {
    let mut b = Story::just_registered();
    b.group(&[("g_b", 1)], 2);
    b.created("a-0");
    assert_eq!(b.triggered(Reason::ConsumersChanged), ["read group"]);
    assert_eq!(b.group(&[("g_b", 1), ("g_c", 1)], 2), NOTHING);
    // only now is a-1 known to be held, so it can be released
    assert_eq!(b.created("a-1"), ["release a-1"]);
    assert_eq!(b.released("a-1"), NOTHING);
    assert_eq!(b.machine.phase(), Phase::Stable);
}

#[test]
fn a_lost_reply_is_settled_by_reading() {
    let claiming = || {
        let mut b = Story::just_registered();
        b.group(&[("g_b", 1)], 1);
        assert_eq!(b.unknown("a-0"), ["read owner a-0"]);
        b
    };
    let ours = claiming().owner_is("a-0", Some((SESSION, "g_b-0")));
    assert_eq!(ours, ["read owner a-0", "start a-0 for g_b-0"]);
    assert_eq!(claiming().owner_is("a-0", None), ["wake at 2000"]);
    assert_eq!(claiming().owner_is("a-0", Some((OTHER, "g_c-0"))), ["read owner a-0", "wake at 2000"]);
    let mut b = claiming();
    assert_eq!(b.owner_unknown("a-0"), ["wake at 2000"]);
    assert_eq!(b.rings(2_000), ["read owner a-0", "read group"]);
    assert_eq!(b.group(&[("g_b", 1)], 1), NOTHING);
    assert_eq!(b.owner_is("a-0", Some((SESSION, "g_b-0"))), ["read owner a-0", "start a-0 for g_b-0"]);
}

#[test]
fn an_expiry_during_a_revocation_drops_all_partitions() {
    let mut b = Story::owner_of_two();
    b.triggered(Reason::ConsumersChanged);
    b.group(&[("g_a", 2), ("g_b", 1)], 2);
    let generation = b.generation();
    b.stopped("a-0");
    assert_eq!(b.step(Input::SessionExpired), ["drop a-0 a-1"]);
    // late results of the old session change nothing
    let partitions = BTreeSet::from([tp("a-1")]);
    assert_eq!(b.step(Input::Stopped { generation, partitions }), NOTHING);
    assert_eq!(b.released("a-0"), NOTHING);
    assert_eq!(b.created("a-1"), NOTHING);
    assert_eq!(b.step(Input::SessionStarted), ["register"]);
    assert_eq!(b.registered(OTHER), ["read group"]);
}

#[test]
fn a_deleted_owner_node_loses_only_its_partition() {
    let mut b = Story::owner_of_two();
    // a-1 stops without a commit, and a-0 keeps running
    assert_eq!(b.owner_is("a-1", None), ["drop a-1", "read group"]);
    assert_eq!(b.group(&[("g_b", 1)], 2), ["claim a-1 for g_b-0"]);
    assert_eq!(b.occupied("a-1", OTHER, "g_c-0"), ["read owner a-1", "wake at 2000"]);
}

/// A partition is revoked, lost and claimed again. The end of the first stop says nothing about the second claim.
#[test]
fn the_result_of_an_older_stop_is_ignored() {
    let mut b = Story::stopping_one();
    let first = b.generation();
    assert_eq!(b.owner_is("a-1", None), ["drop a-1", "read group"]);
    b.group(&[("g_b", 1)], 2);
    b.created("a-1");
    b.triggered(Reason::ConsumersChanged);
    assert_eq!(b.group(&[("g_b", 1), ("g_c", 1)], 2), ["stop a-1"]);
    let partitions = BTreeSet::from([tp("a-1")]);
    assert_eq!(b.step(Input::Stopped { generation: first, partitions }), NOTHING);
    assert_eq!(b.stopped("a-1"), ["release a-1"]);
}

#[test]
fn a_shutdown_releases_pending_claims() {
    let mut b = Story::just_registered();
    b.group(&[("g_b", 1)], 3);
    b.created("a-0");
    assert_eq!(b.step(Input::Shutdown), ["stop a-0"]);
    assert_eq!(b.created("a-1"), ["release a-1"]);
    assert_eq!(b.occupied("a-2", OTHER, "g_c-0"), NOTHING);
    assert_eq!(b.stopped("a-0"), ["release a-0"]);
    assert_eq!(b.released("a-1"), NOTHING);
    assert_eq!(b.released("a-0"), ["leave"]);
}

#[test]
fn a_restarted_coordinator_adopts_its_nodes() {
    let Story { machine, .. } = Story::owner_of_two();
    let node = |name, session, thread: &str| (tp(name), Owner { session, thread: thread.to_owned() });
    let another = SessionNumber(SESSION.0 + 1);
    // the session decides ownership, regardless of the node's data
    let nodes =
        [node("a-0", SESSION, "g_b-0"), node("a-1", SESSION, "scribble"), node("a-2", another, "g_b-0")];
    let generation = Generation(machine.generation().0 + 1);
    let machine = Machine::adopt(machine.settings, SESSION, generation, nodes);
    let mut b = Story { machine, now: 0 };
    assert_eq!(b.triggered(Reason::Restarted), ["read group"]);
    let effects = b.group(&[("g_b", 1), ("g_c", 1)], 2);
    assert_eq!(effects, ["release a-1"]);
    assert_eq!(b.released("a-1"), ["read owner a-0", "start a-0 for g_b-0"]);
    assert_eq!(b.machine.phase(), Phase::Stable);
}

#[test]
fn any_number_of_triggers_lead_to_one_more_read() {
    let mut b = Story::owner_of_two();
    assert_eq!(b.triggered(Reason::ConsumersChanged), ["read group"]);
    for _ in 0..5 {
        assert_eq!(b.triggered(Reason::PartitionsChanged), NOTHING);
    }
    assert_eq!(b.group(&[("g_b", 1)], 2), ["read group"]);
    assert_eq!(b.group(&[("g_b", 1)], 2), NOTHING);
    assert_eq!(b.machine.phase(), Phase::Stable);
}

#[test]
fn a_member_keeps_its_partitions_while_there_are_no_brokers() {
    let mut b = Story::owner_of_two();
    b.triggered(Reason::BrokersChanged);
    let generation = b.generation();
    let snapshot = GroupSnapshot { brokers: 0, ..GroupSnapshot::of(&[("g_b", &[("a", 1)])], &[]) };
    assert_eq!(b.step(Input::GroupRead { generation, outcome: Ok(snapshot) }), ["wake at 2000"]);
    assert_eq!(names(b.machine.running().map(|(tp, _)| tp)), "a-0 a-1");
    // a new broker ends the backoff early
    assert_eq!(b.triggered(Reason::BrokersChanged), ["read group"]);
}

#[test]
fn a_position_that_cannot_be_read_is_tried_again_after_the_backoff() {
    let mut b = Story::owner_of_two();
    let (generation, why) = (Generation(2), "no leader".to_owned());
    let failed = Input::StartFailed { generation, partition: tp("a-1"), why };
    assert_eq!(b.step(failed), ["wake at 2000"]);
    assert_eq!(b.rings(2_000), ["read group"]);
    assert_eq!(b.group(&[("g_b", 1)], 2), ["read owner a-1", "start a-1 for g_b-0"]);
}

#[test]
fn a_stop_carries_the_drain_deadline() {
    let effects = Story::owner_of_two().machine.step(500, Input::Shutdown);
    assert!(matches!(effects[..], [Effect::Stop { deadline: 4_500, .. }]), "{effects:?}");
}

#[test]
fn time_spent_stable_does_not_count_towards_failing() {
    let mut b = Story::owner_of_two();
    b.now = 60_000;
    b.triggered(Reason::PartitionsChanged);
    b.group(&[("g_b", 1)], 3);
    b.occupied("a-2", OTHER, "g_c-0");
    assert_eq!(b.rings(2_000), ["read group"]);
}

/// The member has abandoned a session that is still alive and holds its registration.
#[test]
fn a_blocked_registration_is_retried_after_the_backoff() {
    let mut b = Story::owner_of_two();
    b.step(Input::SessionExpired);
    b.step(Input::SessionStarted);
    let blocked = Input::Registered { generation: b.generation(), outcome: Err("node exists".to_owned()) };
    assert_eq!(b.step(blocked), ["wake at 2000"]);
    assert_eq!(b.triggered(Reason::ConsumersChanged), NOTHING);
    assert_eq!(b.rings(2_000), ["register"]);
    assert_eq!(b.registered(OTHER), ["read group"]);
}
