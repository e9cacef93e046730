//! The machine under the grants of a group coordinator.

use super::story::{NOTHING, OTHER, SESSION, Story, tp};
use crate::group::{Generation, Grant, Input, Machine, Phase, Reason, SessionNumber};
use crate::zk::ConsumerThreadId;

fn grant(number: u64, partitions: &str) -> Input {
    Input::Granted(Grant { number, partitions: partitions.split_whitespace().map(tp).collect() })
}

fn grant_in(session: SessionNumber, number: u64, partitions: &str) -> Input {
    let grant = Grant { number, partitions: partitions.split_whitespace().map(tp).collect() };
    Input::GrantedIn { session, grant }
}

/// A member without owner nodes that reads `a-0` and `a-1`.
fn granted_two() -> Story {
    let mut b = Story::of(Machine::for_grants);
    assert_eq!(b.step(Input::SessionStarted), ["register"]);
    assert_eq!(b.step(grant_in(SESSION, 1, "a-0 a-1")), ["read group", "revoked 1"]);
    assert_eq!(b.group(&[("g_b", 1)], 2), ["start a-0 for g_b-0", "start a-1 for g_b-0"]);
    assert_eq!(b.machine.phase(), Phase::Stable);
    b
}

#[test]
fn without_owner_nodes_a_stopped_partition_is_free_at_once() {
    let mut b = granted_two();
    assert_eq!(b.step(grant_in(SESSION, 2, "a-0")), ["read group", "stop a-1"]);
    assert_eq!(b.stopped("a-1"), ["release a-1", "revoked 2"]);
    assert_eq!(b.step(Input::Shutdown), ["stop a-0"]);
    assert_eq!(b.stopped("a-0"), ["release a-0", "leave"]);
}

#[test]
fn a_grant_of_another_session_loses_the_partitions_before_it_starts_them() {
    let mut b = granted_two();
    assert_eq!(b.step(grant_in(OTHER, 2, "a-1")), ["drop a-0 a-1", "read group", "revoked 2"]);
    assert_eq!(b.machine.session(), Some(OTHER));
    assert_eq!(b.group(&[("g_b", 1)], 2), ["start a-1 for g_b-0"]);
}

#[test]
fn adopted_claims_wait_for_a_grant_that_resumes_or_releases_them() {
    let mut b = Story::of(Machine::for_grants);
    let claims = ["a-0", "a-1"].map(|name| (tp(name), ConsumerThreadId::new("g_b", 1)));
    b.machine.adopt_claims(SESSION, Generation(5), claims.into());
    assert_eq!(b.step(Input::SessionStarted), ["register"]);
    assert_eq!(b.step(grant_in(SESSION, 3, "a-1")), ["release a-0", "read group", "revoked 3"]);
    assert_eq!(b.group(&[("g_b", 2)], 2), ["start a-1 for g_b-1"]);
}

#[test]
fn a_revocation_is_reported_after_the_release_without_waiting_for_the_topics() {
    let mut b = Story::owner_of_two();
    assert_eq!(b.step(grant(1, "a-0")), ["read group", "stop a-1"]);
    assert_eq!(b.stopped("a-1"), ["release a-1"]);
    assert_eq!(b.released("a-1"), ["revoked 1"]);
    assert_eq!(b.group(&[("g_b", 1)], 2), NOTHING);
    assert_eq!(b.machine.phase(), Phase::Stable);
}

#[test]
fn new_partitions_go_to_idle_streams_and_running_ones_stay() {
    let mut b = Story::owner_of_two();
    assert_eq!(b.step(grant(1, "a-0 a-1 a-2 a-3 a-4")), ["read group", "revoked 1"]);
    assert_eq!(
        b.group(&[("g_b", 2)], 6),
        ["claim a-2 for g_b-1", "claim a-3 for g_b-1", "claim a-4 for g_b-0"]
    );
}

#[test]
fn a_granted_partition_waits_until_the_metadata_has_it() {
    let mut b = Story::owner_of_two();
    b.step(grant(1, "a-0 a-1 a-2"));
    assert_eq!(b.group(&[("g_b", 1)], 2), NOTHING);
    b.triggered(Reason::PartitionsChanged);
    assert_eq!(b.group(&[("g_b", 1)], 3), ["claim a-2 for g_b-0"]);
    assert_eq!(b.created("a-2"), ["read owner a-2", "start new a-2 for g_b-0"]);
}

#[test]
fn a_claim_in_flight_delays_the_revocation_and_starts_nothing() {
    let mut b = Story::just_registered();
    b.group(&[("g_b", 1)], 1);
    assert_eq!(b.step(grant(1, "")), ["read group"]);
    assert_eq!(b.created("a-0"), NOTHING);
    assert_eq!(b.group(&[("g_b", 1)], 1), ["release a-0"]);
    assert_eq!(b.released("a-0"), ["revoked 1"]);
}

#[test]
fn a_grant_ends_with_its_session_and_only_a_withdrawal_restores_the_zookeeper_plan() {
    let mut b = Story::owner_of_two();
    b.step(grant(1, "a-0 a-1"));
    b.step(Input::SessionExpired);
    b.step(Input::SessionStarted);
    b.registered(OTHER);
    assert_eq!(b.group(&[("g_b", 1)], 1), NOTHING);
    assert_eq!(b.step(Input::GrantWithdrawn), ["read group"]);
    assert_eq!(b.group(&[("g_b", 1)], 1), ["claim a-0 for g_b-0"]);
}
