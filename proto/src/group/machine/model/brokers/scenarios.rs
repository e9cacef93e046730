//! The searches, the random walks, and the mutations that a search must notice.

use stateright::{Checker, HasDiscoveries, Model};

use super::super::shared::Mixer;
use super::{FORWARDS, Mutation, NO_GAP, NO_REPEAT, ONE_READER, SETTLES, Scenario, TICK};
use crate::config::{Assignor, GroupProtocol};
use crate::group::membership::Proof;

const COOPERATIVE: Scenario = Scenario {
    protocol: GroupProtocol::Classic,
    assignor: Assignor::CooperativeSticky,
    is_static: false,
    auto_commit: true,
    members: 2,
    partitions: 2,
    budget: 1,
    window: 3 * TICK,
    mutation: None,
};
const EAGER: Scenario = Scenario { assignor: Assignor::Range, ..COOPERATIVE };
const CONSUMER: Scenario = Scenario { protocol: GroupProtocol::Consumer, ..COOPERATIVE };
const PROTOCOLS: [Scenario; 3] = [COOPERATIVE, EAGER, CONSUMER];

/// Visits every state of the scenario.
fn search(scenario: Scenario) {
    let checker = scenario.checker().spawn_dfs().join();
    println!("{} states in {scenario:?}", checker.unique_state_count());
    checker.assert_properties();
}

#[test]
fn a_join_survives_any_fault_at_any_step() {
    for scenario in PROTOCOLS {
        search(scenario);
        search(Scenario { is_static: true, ..scenario });
        search(Scenario { auto_commit: false, ..scenario });
    }
}

#[test]
#[ignore = "long run: more sizes"]
fn a_join_survives_any_two_faults() {
    for scenario in PROTOCOLS {
        search(Scenario { budget: 2, window: 2 * TICK, ..scenario });
    }
}

/// Runs up to four members in a random order, with up to six faults.
fn walk(seed: u64) -> Result<(), String> {
    let mut random = Mixer(seed);
    let scenario = Scenario {
        is_static: random.below(4) == 0,
        auto_commit: random.below(4) != 0,
        members: 2 + random.below(3),
        partitions: 1 + random.below(5) as i32,
        budget: 1 + random.below(6) as u8,
        window: 30 * TICK,
        ..PROTOCOLS[random.below(3)]
    };
    let (mut world, rarity, mut faults) = (scenario.first(), 4 + random.below(60), Vec::new());
    while !world.is_finished() {
        let moves = world.moves();
        let next = moves[random.below(moves.len())];
        let strikes = world.may_depart() && random.below(rarity) == 0;
        if let Some(possible) = strikes.then(|| world.faults(&scenario, next)).filter(|it| !it.is_empty()) {
            let fault = possible[random.below(possible.len())];
            faults.push((world.now, fault));
            world.budget -= 1;
            world.strike(&scenario, fault);
        } else {
            world.make(&scenario, next);
        }
        if let Some(property) = world.violation() {
            return Err(format!(
                "seed {seed} violates {property:?} at {}: {scenario:?} {faults:?}",
                world.now
            ));
        }
    }
    Ok(())
}

fn walks(seeds: impl Iterator<Item = u64>) {
    let failures: Vec<_> = seeds.filter_map(|seed| walk(seed).err()).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn random_groups_settle_after_faults() {
    // the last two seeds replace the coordinator again just after it has evicted a misled member
    walks((0..500).chain([257_287, 309_121_644]));
}

#[test]
#[ignore = "long run: more seeds"]
fn many_more_random_groups_settle_after_faults() {
    walks(super::super::walks::long_run_seeds(18_000));
}

#[test]
fn each_broken_rule_violates_a_property() {
    let mutations = [
        (Mutation::Without(Proof::Heartbeat), ONE_READER),
        (Mutation::Without(Proof::Quiet), ONE_READER),
        (Mutation::Without(Proof::Write), ONE_READER),
        (Mutation::AnyWrite, ONE_READER),
        (Mutation::RevocationNotAwaited, ONE_READER),
        (Mutation::RevocationNotReported, SETTLES),
        (Mutation::NoFinalCommit, NO_REPEAT),
        (Mutation::FetchedCommitted, NO_GAP),
        (Mutation::LossIgnored, FORWARDS),
    ];
    let mut missed = Vec::new();
    for (mutation, property) in mutations {
        for scenario in [COOPERATIVE, CONSUMER] {
            // a classic commit restarts the session timer, and so can stand in for a heartbeat
            let auto_commit = mutation != Mutation::Without(Proof::Heartbeat);
            let checker = Scenario { mutation: Some(mutation), auto_commit, ..scenario }.checker();
            let checker = checker.finish_when(HasDiscoveries::AnyOf([property].into())).spawn_dfs().join();
            missed.extend(checker.discovery(property).is_none().then_some((mutation, scenario.protocol)));
        }
    }
    assert_eq!(missed, []);
}
