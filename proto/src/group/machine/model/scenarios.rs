//! The scenarios, each searched breadth first up to a limit on the number of states.

use stateright::{Checker, Model};

use super::faults::Fault;
use super::state::TOPIC;
use super::{Action, Budget, Group, Reset};
use crate::TopicPartition;

const NOTHING: Budget = Budget {
    crashes: 0,
    pauses: 0,
    cuts: 0,
    thefts: 0,
    rings: 1,
    leaves: 0,
    returns: 0,
    lags: 0,
    isolations: 0,
    panics: 0,
    appends: 0,
    growths: 0,
    recreations: 0,
    seeks: 0,
    shrinks: 0,
    timeouts: 0,
    deregistrations: 0,
    outages: 0,
};

pub const JOIN: Group = Group {
    settled: &[1],
    joining: &[1],
    begun: Vec::new,
    scala: &[],
    partitions: 2,
    budget: NOTHING,
    records: 1,
    commits_each: false,
    reset: None,
    unreadable: false,
    wanted: &["converged", "conflict", "slow handler", "record"],
    mutation: None,
};

/// Two members join at once.
pub const CROWD: Group = Group { joining: &[1, 1], partitions: 3, records: 0, wanted: &["conflict"], ..JOIN };
/// A join moves a partition between the two streams of a member.
pub const MOVE: Group = Group { settled: &[2], partitions: 3, wanted: &["move", "record"], ..JOIN };
pub const LEAVE: Group =
    Group { budget: Budget { leaves: 1, ..NOTHING }, records: 0, wanted: &["conflict", "takeover"], ..JOIN };
/// A session expires during a move between threads, and the write is executed in the next session.
pub const SET_IN_NEXT: Group = Group {
    settled: &[2],
    begun: || {
        let tp = |number| TopicPartition::new(TOPIC, number);
        vec![
            Action::Take(1),
            Action::Execute(1),
            Action::Take(0),
            Action::Execute(0),
            Action::Drained(0, tp(1)),
            Action::Drained(0, tp(2)),
            Action::Execute(0),
            Action::Take(0),
            Action::Fault(Fault::LeaseEnds(0, 0)),
            Action::Fault(Fault::Expire(0)),
            Action::Execute(1),
            Action::Execute(1),
            Action::Execute(1),
            Action::Fault(Fault::NewSession(0, true)),
        ]
    },
    partitions: 3,
    budget: Budget { pauses: 1, ..NOTHING },
    records: 0,
    wanted: &["conflict", "another's set"],
    ..JOIN
};
pub const EXPIRY: Group =
    Group { budget: Budget { pauses: 1, ..NOTHING }, records: 0, wanted: &["new session"], ..JOIN };
/// A member's session expires while it leaves with a slow handler, and the other member takes over.
pub const COMMITS: Group = Group {
    settled: &[1, 1],
    joining: &[],
    partitions: 1,
    budget: Budget { leaves: 1, pauses: 1, ..NOTHING },
    records: 2,
    commits_each: true,
    wanted: &["record", "takeover"],
    ..JOIN
};
/// A create is executed in the session after the one that planned it, while another member joins.
pub const NEXT_SESSION: Group = Group {
    settled: &[],
    joining: &[1, 1],
    begun: || {
        vec![
            Action::Take(0),
            Action::Execute(0),
            Action::Execute(0),
            Action::Execute(0),
            Action::Fault(Fault::LeaseEnds(0, 0)),
            Action::Fault(Fault::Expire(0)),
            Action::Fault(Fault::NewSession(0, true)),
        ]
    },
    budget: Budget { pauses: 1, ..NOTHING },
    records: 0,
    wanted: &["conflict", "next session's create"],
    ..JOIN
};
pub const CRASH: Group =
    Group { budget: Budget { crashes: 1, ..NOTHING }, records: 0, wanted: &["takeover"], ..JOIN };
pub const CUT: Group =
    Group { budget: Budget { cuts: 1, ..NOTHING }, records: 0, wanted: &["conflict"], ..JOIN };
pub const THEFT: Group = Group {
    settled: &[1, 1],
    joining: &[],
    budget: Budget { thefts: 1, ..NOTHING },
    wanted: &["theft", "record"],
    ..JOIN
};

/// A follower serves stale reads.
pub const LAG: Group =
    Group { budget: Budget { lags: 1, ..NOTHING }, wanted: &["converged", "conflict", "stale read"], ..JOIN };
/// A follower is cut off from the ensemble and keeps serving reads, even for an expired session.
pub const ISOLATION: Group = Group {
    budget: Budget { isolations: 1, ..NOTHING },
    records: 0,
    wanted: &["read after the end", "new session", "rejoined"],
    ..JOIN
};
pub const PANIC: Group = Group {
    budget: Budget { panics: 1, leaves: 1, ..NOTHING },
    records: 0,
    wanted: &["converged", "conflict", "adoption"],
    ..JOIN
};
pub const SCALA_JOINS: Group =
    Group { scala: &[1], wanted: &["converged", "overdue handler", "repeated by a Scala member"], ..JOIN };
pub const SCALA_IS_JOINED: Group =
    Group { scala: &[0], wanted: &["converged", "conflict", "record"], ..JOIN };
/// A Troupe member and a Scala member join at once. The Scala member must not run out of attempts.
pub const SCALA_CROWD: Group =
    Group { scala: &[1], joining: &[1, 1], partitions: 3, records: 0, wanted: &["conflict"], ..JOIN };
/// A Scala member continues an interrupted rebalance in its next session.
pub const SCALA_EXPIRES: Group = Group {
    budget: Budget { pauses: 1, ..NOTHING },
    records: 0,
    wanted: &["converged", "blind delete"],
    ..SCALA_IS_JOINED
};
/// Two members start a new group at the end of the log.
pub const RESET: Group = Group {
    settled: &[],
    joining: &[1, 1],
    partitions: 1,
    budget: Budget { crashes: 1, appends: 2, ..NOTHING },
    records: 0,
    reset: Some(Reset::Largest),
    wanted: &["converged", "reset", "record"],
    ..JOIN
};
pub const GROWTH: Group = Group {
    settled: &[1, 1],
    joining: &[],
    budget: Budget { growths: 1, appends: 1, crashes: 1, ..NOTHING },
    wanted: &["growth", "reset", "record"],
    ..RESET
};
/// The topic is recreated, so the stored offset is out of range.
pub const RECREATION: Group = Group {
    settled: &[1, 1],
    joining: &[],
    budget: Budget { recreations: 1, appends: 2, crashes: 1, ..NOTHING },
    records: 1,
    commits_each: true,
    reset: Some(Reset::Smallest),
    wanted: &["converged", "reset", "lowered", "record"],
    ..RESET
};
/// A tool writes an offset under a running group.
pub const SEEK: Group = Group {
    budget: Budget { seeks: 1, crashes: 1, ..NOTHING },
    records: 2,
    wanted: &["converged", "record"],
    ..RECREATION
};
/// A fixed consumer id leaves, and comes back with another number of streams.
pub const RETURN: Group = Group {
    settled: &[1, 1],
    joining: &[],
    partitions: 3,
    budget: Budget { leaves: 1, returns: 1, ..NOTHING },
    records: 0,
    wanted: &["return", "conflict"],
    ..JOIN
};
pub const UNREADABLE: Group = Group { unreadable: true, records: 0, wanted: &["converged"], ..JOIN };

/// Several kinds of fault hit any of three members.
pub const TRIO: Group = Group {
    settled: &[1, 1, 1],
    joining: &[],
    partitions: 3,
    budget: Budget { crashes: 1, pauses: 1, cuts: 1, thefts: 1, leaves: 1, ..NOTHING },
    records: 0,
    wanted: &["converged", "theft", "slow handler"],
    ..JOIN
};

/// Three members, including a Scala member, with follower faults and a coordinator panic.
pub const MIXED: Group = Group {
    scala: &[1],
    budget: Budget { crashes: 1, pauses: 1, cuts: 1, panics: 1, lags: 1, isolations: 1, ..NOTHING },
    wanted: &["converged"],
    ..TRIO
};

/// The state limit of the long run, unless `TROUPE_MODEL_STATES` sets another.
const LONG_RUN_STATES: usize = 150_000;

/// Asserts the properties, and returns whether the search was exhaustive.
fn verify(checker: &impl Checker<Group>, limit: usize) -> bool {
    let (unique, all, depth) = (checker.unique_state_count(), checker.state_count(), checker.max_depth());
    println!("{unique} unique states of {all} (limit {limit}), depth {depth}");
    checker.assert_properties();
    all < limit
}

fn check(group: Group, limit: usize) -> bool {
    verify(&group.checker().target_state_count(limit).spawn_bfs().join(), limit)
}

/// Searches with the larger limit, and also depth first if states remain.
fn check_long(group: Group) {
    let limit = std::env::var("TROUPE_MODEL_STATES")
        .map_or(LONG_RUN_STATES, |text| text.parse().expect("TROUPE_MODEL_STATES must be a number"));
    if !check(group.clone(), limit) {
        verify(&Group { wanted: &[], ..group }.checker().target_state_count(limit).spawn_dfs().join(), limit);
    }
}

/// Defines a normal and a long test for each scenario. The number is the normal run's state limit.
macro_rules! scenarios {
    ($($test:ident: $group:ident, $limit:literal;)*) => {
        $(#[test] fn $test() { check($group, $limit); })*

        mod long {
            $(#[test] #[ignore = "long run: more sizes"] fn $test() { super::check_long(super::$group); })*
        }
    };
}

scenarios! {
    three_members_survive_mixed_faults: TRIO, 20_000;
    a_group_with_a_scala_member_survives_mixed_faults: MIXED, 20_000;
    a_follower_lags: LAG, 20_000;
    a_follower_is_cut_off: ISOLATION, 60_000;
    a_coordinator_panics: PANIC, 20_000;
    a_scala_member_joins: SCALA_JOINS, 20_000;
    a_scala_and_a_troupe_member_join: SCALA_CROWD, 20_000;
    a_member_joins_a_scala_member: SCALA_IS_JOINED, 20_000;
    a_scala_member_expires: SCALA_EXPIRES, 20_000;
    a_new_group_starts_at_the_log_end: RESET, 20_000;
    a_partition_is_added: GROWTH, 20_000;
    a_topic_is_recreated: RECREATION, 20_000;
    a_tool_writes_an_offset: SEEK, 20_000;
    an_id_returns_with_other_streams: RETURN, 20_000;
    a_registration_is_unreadable: UNREADABLE, 20_000;
    a_member_joins: JOIN, 20_000;
    two_members_join: CROWD, 20_000;
    a_partition_moves_between_threads: MOVE, 20_000;
    a_member_leaves: LEAVE, 20_000;
    a_session_expires: EXPIRY, 60_000;
    a_create_runs_in_the_next_session: NEXT_SESSION, 20_000;
    a_move_runs_in_the_next_session: SET_IN_NEXT, 20_000;
    commits_are_fenced: COMMITS, 20_000;
    a_member_crashes: CRASH, 20_000;
    a_connection_breaks: CUT, 60_000;
    an_owner_node_is_deleted: THEFT, 20_000;
}
