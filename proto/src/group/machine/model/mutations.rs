//! Breaks each rule and checks that a property fails. A mutation changes the machine's inputs or effects in the driver,
//! so the machine needs no test hooks.
//!
//! The actors implement rules 6 and 8 to 12, and the model has only an abstraction of them. It shows that these rules
//! are necessary and, with the machine, sufficient; the actors' tests and the simulation check the implementation. The
//! model omits durations, the order of reads in rule 10, offsets in Kafka and topic filters.

use std::collections::BTreeSet;

use stateright::{Checker, HasDiscoveries, Model};

use super::Group;
use super::scenarios::{
    COMMITS, CUT, EXPIRY, GROWTH, ISOLATION, JOIN, LEAVE, MOVE, NEXT_SESSION, PANIC, RECREATION, RESET,
    RETURN, SCALA_JOINS, SEEK, THEFT, UNREADABLE,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutation {
    /// Rule 1: delivery starts before the claim is confirmed.
    DeliverBeforeClaim,
    /// Rule 1: a revocation stops all partitions.
    StopEverything,
    /// INV-2: a stop is confirmed while delivery continues.
    ReleaseWithoutStop,
    /// INV-3: a stop is confirmed without the final commit.
    FlushForgotten,
    /// Rule 2: a trigger during a wait is dropped.
    WaitOnOldPlan,
    /// Rule 3: a create that is confirmed in a later generation is dropped.
    LateCreateForgotten,
    /// Rule 3, INV-7: an answer of the old session counts in the new one.
    OldSessionCounts,
    /// Rule 3: a create that was executed in the next session is not deleted.
    NextSessionCreateKept,
    /// Rule 3: a restarted coordinator adopts no nodes.
    RestartForgets,
    /// Rule 3: a restarted coordinator lists its nodes before earlier requests have been executed.
    AdoptsWhatIsSeenAtOnce,
    /// Rule 4: no watch on owner nodes.
    OwnersUnwatched,
    /// Rule 5: a move between threads is a delete and a create.
    MoveByDelete,
    /// Rule 6: nothing bounds how long handlers get when a partition moves away.
    UnboundedRevoke,
    /// Rule 6: the record of a handler that was cut off is committed.
    CutIsAcked,
    /// Rule 7: the position is read when the claim is sent.
    PositionBeforeClaim,
    /// Rule 8: delivery starts from a reset position that is not stored.
    ResetNotStored,
    /// Rule 8: a partition that appears under a running group starts at its end.
    AppearedAtEnd,
    /// Rule 9: a follower's read responses extend the lease.
    ReadsExtendLease,
    /// Rule 9: the server may expire a session whose lease has not ended.
    ExpiryWithinLease,
    /// Rule 10: a commit is written regardless of the owner.
    UnfencedCommit,
    /// Rule 11: registrations are cached by the name of their node alone.
    CachedByName,
    /// Rule 11: an unreadable registration fails every rebalance.
    UnreadableStops,
    /// Rule 12: an explicit reset does not lower what is stored.
    ResetNeverLowers,
    /// Rule 12: an ordinary commit may lower the offset.
    CommitLowers,
    /// INV-8: after a reconnect nothing is read again.
    ReconnectIgnored,
    /// INV-9: a trigger during a revocation is dropped.
    TriggerWhileRevokingForgotten,
}

/// The property and scenario that detect a mutation.
fn found_by(mutation: Mutation) -> (&'static str, Group) {
    match mutation {
        Mutation::DeliverBeforeClaim => ("INV-1", JOIN),
        Mutation::StopEverything => ("INV-6, INV-8, INV-9", JOIN),
        Mutation::ReleaseWithoutStop => ("INV-2, INV-3", JOIN),
        Mutation::FlushForgotten | Mutation::PositionBeforeClaim => ("INV-6: twice", JOIN),
        Mutation::WaitOnOldPlan | Mutation::LateCreateForgotten => ("INV-6, INV-8, INV-9", LEAVE),
        Mutation::OldSessionCounts => ("INV-10", EXPIRY),
        Mutation::OwnersUnwatched => ("INV-6, INV-8, INV-9", THEFT),
        Mutation::MoveByDelete => ("rule 5", MOVE),
        Mutation::ExpiryWithinLease => ("INV-1", EXPIRY),
        Mutation::UnfencedCommit => ("INV-4", COMMITS),
        Mutation::NextSessionCreateKept => ("INV-11", NEXT_SESSION),
        Mutation::RestartForgets => ("INV-11", PANIC),
        Mutation::AdoptsWhatIsSeenAtOnce => ("INV-10", PANIC),
        Mutation::UnboundedRevoke => ("rule 6", SCALA_JOINS),
        Mutation::CutIsAcked => ("INV-4", SCALA_JOINS),
        Mutation::ResetNotStored => ("INV-6: gap", RESET),
        Mutation::AppearedAtEnd => ("INV-6: gap", GROWTH),
        Mutation::ReadsExtendLease => ("INV-1", ISOLATION),
        Mutation::CachedByName => ("INV-6, INV-8, INV-9", RETURN),
        Mutation::UnreadableStops => ("INV-6, INV-8, INV-9", UNREADABLE),
        Mutation::ResetNeverLowers => ("INV-6: gap", RECREATION),
        Mutation::CommitLowers => ("INV-4", SEEK),
        Mutation::ReconnectIgnored => ("INV-6, INV-8, INV-9", CUT),
        Mutation::TriggerWhileRevokingForgotten => ("INV-6, INV-8, INV-9", LEAVE),
    }
}

fn is_found(mutation: Mutation) {
    let (property, group) = found_by(mutation);
    let group = Group { mutation: Some(mutation), ..group };
    let finish = HasDiscoveries::AnyOf(BTreeSet::from([property]));
    let checker = group.checker().threads(1).finish_when(finish).spawn_bfs().join();
    let states = checker.unique_state_count();
    let Some(path) = checker.discovery(property) else {
        panic!("{mutation:?} is not found in {states} states: {:?}", checker.discoveries().keys());
    };
    let steps = path.into_actions();
    println!("{mutation:?} is found by {property} after {states} states, in {} steps", steps.len());
}

macro_rules! is_found {
    ($($test:ident: $mutation:ident),* $(,)?) => {
        $(#[test] fn $test() { is_found(Mutation::$mutation); })*
    };
}

is_found! {
    delivery_must_wait_for_the_claim: DeliverBeforeClaim,
    kept_partitions_must_keep_running: StopEverything,
    a_trigger_must_end_a_wait: WaitOnOldPlan,
    a_late_create_counts: LateCreateForgotten,
    an_old_session_does_not_count: OldSessionCounts,
    owned_nodes_are_watched: OwnersUnwatched,
    a_move_must_keep_the_node: MoveByDelete,
    the_position_is_read_after_the_claim: PositionBeforeClaim,
    the_lease_ends_before_the_session: ExpiryWithinLease,
    commits_are_fenced: UnfencedCommit,
    a_create_of_the_next_session_is_deleted: NextSessionCreateKept,
    a_restart_adopts_what_is_held: RestartForgets,
    a_restart_waits_for_pending_requests: AdoptsWhatIsSeenAtOnce,
    a_revocation_is_bounded: UnboundedRevoke,
    an_interrupted_record_is_redelivered: CutIsAcked,
    a_reset_position_is_stored_first: ResetNotStored,
    an_added_partition_starts_at_its_beginning: AppearedAtEnd,
    reads_do_not_extend_the_lease: ReadsExtendLease,
    a_name_may_come_back_with_other_streams: CachedByName,
    an_unreadable_registration_is_skipped: UnreadableStops,
    a_reset_lowers_the_offset: ResetNeverLowers,
    a_commit_never_lowers_the_offset: CommitLowers,
    a_reconnect_reads_again: ReconnectIgnored,
    a_trigger_during_a_revocation_counts: TriggerWhileRevokingForgotten,
    delivery_stops_before_the_release: ReleaseWithoutStop,
    the_flush_comes_before_the_release: FlushForgotten,
}
