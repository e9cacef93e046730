//! Exhaustive searches of small groups, random walks of a larger one, and the mutations that must be caught.

use stateright::{Checker, HasDiscoveries, Model};

use super::super::shared::Mixer;
use super::super::walks::long_run_seeds;
use super::Task::{StartOutsider, StopOutsider, ToKafka, ToZookeeper};
use super::{Action, Command, Fault, Kind, Mutation, NO_SKIP, ONE_READER, Scenario};
use crate::group::Phase;

const PAIR: Scenario = Scenario {
    bridges: 2,
    partitions: 2,
    records: 0,
    done: &[],
    tasks: &[ToKafka],
    faults: &[],
    wanted: &[("the move completes", Scenario::is_complete)],
    mutation: None,
};
/// One bridge, which an outsider joins after the move.
const SINGLE: Scenario = Scenario { bridges: 1, tasks: &[ToKafka, StartOutsider], ..PAIR };

const AHEAD: Scenario = Scenario {
    wanted: &[("a granted bridge waits for one that follows ZooKeeper", |_, it| {
        it.members[0].machine.phase() == Phase::Claiming && it.members[1].bridge.follows_zookeeper()
    })],
    ..PAIR
};
const BACK: Scenario = Scenario { done: &[ToKafka], tasks: &[ToZookeeper], ..PAIR };
const KILLED_COMMAND: Scenario = Scenario {
    tasks: &[ToKafka, StartOutsider, StopOutsider, ToZookeeper],
    faults: &[Fault::CommandKilled],
    ..SINGLE
};
const RECREATED: Scenario = Scenario {
    faults: &[Fault::MarkerDeleted],
    wanted: &[("an earlier marker is acknowledged", |_, it| {
        it.members[0].acknowledged.is_some_and(|old| Some(old) < it.marker)
    })],
    ..SINGLE
};
const REFUSED_COMMIT: Scenario = Scenario {
    partitions: 1,
    records: 1,
    wanted: &[("only ZooKeeper accepts a commit", |_, it| {
        let is_ahead = it.partitions.values().any(|it| it.in_zookeeper > Some(it.in_kafka.offset));
        is_ahead && it.members[0].bridge.follows_zookeeper() && !it.accepts_commit(0)
    })],
    ..PAIR
};
const LOST_SYNC: Scenario = Scenario { faults: &[Fault::SyncLost(0), Fault::Evicted(0)], ..SINGLE };
const OLD_MEMBER: Scenario = Scenario {
    faults: &[Fault::OldMember],
    wanted: &[("the command waits for an old member that reads", |_, it| {
        let reads = it.members.iter().any(|it| it.kind == Kind::Old && !it.claims.is_empty());
        reads && it.members[0].acknowledged.is_some() && it.command == Command::Waiting(it.marker)
    })],
    ..SINGLE
};
const EXPIRY: Scenario = Scenario { faults: &[Fault::Expired(0)], ..SINGLE };
const DEATH: Scenario = Scenario { partitions: 1, records: 1, faults: &[Fault::Killed(0)], ..BACK };
const SEEK: Scenario = Scenario {
    partitions: 1,
    records: 1,
    done: &[ToKafka, StartOutsider],
    tasks: &[StopOutsider, ToZookeeper],
    faults: &[Fault::Evicted(0), Fault::Seek, Fault::Restarted(0)],
    wanted: &[("a bridge starts below ZooKeeper's offset", |_, it| {
        it.members[0].claims.iter().any(|(tp, claim)| Some(claim.next) < it.partitions[tp].in_zookeeper)
    })],
    ..SINGLE
};
const WIPE: Scenario = Scenario {
    done: &[ToKafka, StartOutsider],
    tasks: &[StopOutsider],
    faults: &[Fault::Wipe],
    wanted: &[("the bridge refuses to plan", |_, it| it.members[0].machine.phase() == Phase::BackingOff)],
    ..SINGLE
};
const RESTART: Scenario = Scenario { faults: &[Fault::Restarted(0), Fault::Evicted(0)], ..SINGLE };

/// A bound on the states of one search, which no scenario may reach.
const LIMIT: usize = 100_000;

fn check(scenario: Scenario) {
    let checker = scenario
        .checker()
        .finish_when(HasDiscoveries::AnyFailures)
        .target_state_count(LIMIT)
        .spawn_bfs()
        .join();
    println!("{} unique states of {}", checker.unique_state_count(), checker.state_count());
    checker.assert_properties();
    assert!(checker.state_count() < LIMIT, "the search was not exhaustive");
}

fn violates(scenario: Scenario, mutation: Option<Mutation>, property: &'static str) {
    let checker =
        Scenario { mutation, ..scenario }.checker().finish_when(HasDiscoveries::AnyOf([property].into()));
    checker.target_state_count(LIMIT).spawn_bfs().join().assert_any_discovery(property);
}

/// Takes three bridges to the brokers, back, and there again, under all faults.
fn walk(seeds: std::ops::Range<u64>) {
    use Fault::*;
    let scenario = Scenario {
        bridges: 3,
        partitions: 4,
        records: 3,
        tasks: &[ToKafka, StartOutsider, StopOutsider, ToZookeeper, ToKafka, StartOutsider],
        faults: &[
            CommandKilled,
            MarkerDeleted,
            OldMember,
            Wipe,
            Seek,
            SyncLost(0),
            SyncLost(1),
            Evicted(0),
            Evicted(1),
            Expired(0),
            Expired(1),
            Restarted(0),
            Restarted(1),
            Killed(2),
        ],
        wanted: &[],
        ..PAIR
    };
    let (first, properties) = (scenario.first(), scenario.properties());
    for seed in seeds {
        let (mut state, mut random, mut path) = (first.clone(), Mixer(seed), Vec::new());
        while !scenario.is_complete(&state) {
            let mut actions = scenario.moves(&state);
            if random.below(16) == 0 {
                scenario.actions(&state, &mut actions);
            } else if actions.len() > 1 {
                // a slow operator gives outsiders the time to read
                actions.retain(|it| *it != Action::Operator);
            }
            let action = actions.swap_remove(random.below(actions.len()));
            path.push(action.clone());
            scenario.act(&mut state, action);
            let broken = properties.iter().find(|it| !(it.condition)(&scenario, &state)).map(|it| it.name);
            assert!(broken.is_none() && path.len() < 5000, "seed {seed} breaks {broken:?}: {path:?}");
        }
    }
}

macro_rules! tests {
    ($($(#[$attribute:meta])? $test:ident: $body:expr;)*) => { $(#[test] $(#[$attribute])? fn $test() { $body; })* };
}

tests! {
    one_bridge_is_granted_everything_before_the_other_sees_the_marker: check(AHEAD);
    two_bridges_move_back: check(BACK);
    the_command_is_killed_at_any_step: check(KILLED_COMMAND);
    the_marker_is_deleted_and_recreated: check(RECREATED);
    a_commit_without_a_generation_is_refused: check(REFUSED_COMMIT);
    a_bridge_misses_its_assignment_or_is_evicted: check(LOST_SYNC);
    an_old_member_registers_between_the_check_and_the_marker: check(OLD_MEMBER);
    a_zookeeper_session_expires: check(EXPIRY);
    a_bridge_dies_on_the_way_back: check(DEATH);
    a_bridge_takes_over_after_an_outsider_seeks_back: check(SEEK);
    zookeeper_is_wiped_while_an_outsider_reads: check(WIPE);
    a_restarted_coordinator_adopts_owner_nodes: check(RESTART);
    a_larger_group_survives_mixed_faults: walk(0..60);

    an_outsider_that_joins_too_early_is_a_second_reader:
        violates(Scenario { faults: &[Fault::EarlyOutsider], ..SINGLE }, None, ONE_READER);
    the_acknowledgement_is_needed: violates(LOST_SYNC, Some(Mutation::NoAcknowledgement), ONE_READER);
    the_acknowledgement_must_name_the_marker: violates(RECREATED, Some(Mutation::AnyMarker), ONE_READER);
    the_tag_is_needed: violates(SEEK, Some(Mutation::NoTag), NO_SKIP);
    the_broker_lease_is_needed: violates(LOST_SYNC, Some(Mutation::NoBrokerLease), ONE_READER);
    the_check_for_outsiders_is_needed: violates(WIPE, Some(Mutation::NoOutsiderCheck), ONE_READER);

    #[ignore = "long run: more seeds"]
    a_larger_group_survives_mixed_faults_with_more_seeds: walk(long_run_seeds(2_000));
}
