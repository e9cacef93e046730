//! Random walks through groups that are too large to search: up to five members and eight faults. Every state must
//! satisfy the properties, and every walk must end with a converged group.

use std::ops::Range;

use super::scenarios::JOIN;
use super::shared::{Mixer, Shared};
use super::{Action, Budget, Group, Mutation, State, properties};

/// A longer walk counts as a livelock.
const MAX_STEPS: usize = 5_000;

fn random_group(random: &mut Mixer) -> Group {
    let mut budget = Budget { rings: u8::MAX, ..Budget::default() };
    let kinds = [
        &mut budget.leaves,
        &mut budget.returns,
        &mut budget.growths,
        &mut budget.shrinks,
        &mut budget.lags,
        &mut budget.crashes,
        &mut budget.pauses,
        &mut budget.cuts,
        &mut budget.timeouts,
        &mut budget.thefts,
        &mut budget.isolations,
        &mut budget.panics,
        &mut budget.deregistrations,
        &mut budget.outages,
    ];
    for _ in 0..=random.below(8) {
        *kinds[random.below(kinds.len())] += 1;
    }
    let first = random.below(3);
    let streams = &[2, 1, 1, 2, 2, 1, 2][first..first + 2 + random.below(4)];
    let (settled, joining) = streams.split_at(random.below(3));
    let scala = [&[][..], &[], &[], &[0], &[1]][random.below(5)];
    Group { settled, joining, scala, partitions: 1 + random.below(6) as i32, budget, records: 2, ..JOIN }
}

/// Chooses a fault once in `rarity` steps, or if nothing else can happen. Here a timer may fire during a request too.
fn next_action(group: &Group, state: &State, random: &mut Mixer, rarity: usize) -> Option<Action> {
    let mut actions = Vec::new();
    if random.below(rarity) == 0 {
        group.faults(state, &mut actions);
        let due = (0..state.processes.len()).filter(|name| state.processes[*name].timer_is_due());
        actions.extend(due.filter(|_| state.budget.rings > 0).map(Action::Ring));
    }
    if actions.is_empty() {
        group.moves(state, &mut actions);
    }
    if actions.is_empty() {
        group.faults(state, &mut actions);
    }
    (!actions.is_empty()).then(|| actions.swap_remove(random.below(actions.len())))
}

fn walk(seed: u64, mutation: Option<Mutation>) -> Result<(), String> {
    let mut random = Mixer(seed);
    let (group, rarity) = (Group { mutation, ..random_group(&mut random) }, 4 + random.below(40));
    let (mut state, properties, mut path) =
        (Shared::from(group.first()), properties::properties(), Vec::new());
    let violation = loop {
        match next_action(&group, &state, &mut random, rarity) {
            None if state.restart_scala(|_, scala| scala.gave_up) => {}
            None if state.is_converged() => return Ok(()),
            Some(action) if path.len() < MAX_STEPS => {
                path.push(action.clone());
                group.act(&mut state, action);
            }
            _ => break "convergence",
        }
        if let Some(property) = properties.iter().find(|it| !(it.condition)(&group, &state)) {
            break property.name;
        }
    };
    Err(format!(
        "seed {seed} violates {violation} after {} steps\n{group:?}\n{path:?}\n{state:?}",
        path.len()
    ))
}

/// Returns `count` seeds for the long run, from `TROUPE_SEED` on.
pub(super) fn long_run_seeds(count: u64) -> Range<u64> {
    let first =
        std::env::var("TROUPE_SEED").map_or(2_000, |text| text.parse().expect("TROUPE_SEED is a number"));
    first..first + count
}

fn check(seeds: Range<u64>) {
    let shortest = seeds.filter_map(|seed| walk(seed, None).err()).min_by_key(String::len);
    if let Some(failure) = shortest {
        panic!("{failure}");
    }
}

#[test]
fn random_groups_converge_after_faults() {
    check(0..2_000);
}

#[test]
fn a_timeout_does_not_keep_a_node_of_the_wrong_session() {
    walk(985_288_211, None).unwrap();
}

#[test]
#[ignore = "long run: more seeds"]
fn many_more_random_groups_converge_after_faults() {
    check(long_run_seeds(18_000));
}

#[test]
fn the_walks_find_broken_rules() {
    use Mutation::{FlushForgotten, LateCreateForgotten, OwnersUnwatched, ReconnectIgnored, RestartForgets};
    for mutation in [FlushForgotten, LateCreateForgotten, OwnersUnwatched, ReconnectIgnored, RestartForgets] {
        assert!((0..1_000).any(|seed| walk(seed, Some(mutation)).is_err()), "{mutation:?} is not found");
    }
}
