//! Runs the simulation on fixed seeds. The long run adds seeds from `TROUPE_SEED` on.

mod combinations;
mod ends;
mod selection;
mod sharing;
mod storing;
mod whole_groups;

use std::collections::BTreeSet;

use troupe_simulation::{
    ALL_CHOICES, BROKER_SEEDS, COMBINATION_SEEDS, Counts, Report, SHARE_SEEDS, STORE_SEEDS, command_for,
    replay, run,
};
use troupe_ways::Group;

/// Runs a seed. On failure, panics with the end of its event log.
fn check(seed: u64) -> Report {
    let report = run(seed);
    if report.wrong.is_some() {
        let replayed = replay(seed);
        let tail = replayed.trace[replayed.trace.len().saturating_sub(200)..].join("\n");
        panic!("{tail}\n{replayed}\nfor the full log, run: {} --seeds 1", command_for(seed));
    }
    report
}

fn sum(reports: impl IntoIterator<Item = Report>) -> Counts {
    let mut sum = Counts::new();
    for (what, count) in reports.into_iter().flat_map(|report| report.counts) {
        *sum.entry(what).or_default() += count;
    }
    sum
}

#[track_caller]
fn assert_occurred(counts: &Counts, events: &[&str]) {
    for what in events {
        assert!(counts.get(what).is_some_and(|count| *count > 0), "no {what} in {counts:?}");
    }
}

/// Asserts that the runs have had each kind of group that is expected, and no other.
#[track_caller]
fn assert_groups(reports: &[Report], is_expected: fn(Group) -> bool) {
    for group in Group::ALL {
        let has_run = reports.iter().any(|report| report.group == Some(group));
        assert_eq!(has_run, is_expected(group), "whether a seed has {group:?}");
    }
}

#[test]
fn a_seed_reproduces_its_run() {
    let whole_groups = [3, 55, BROKER_SEEDS + 52];
    let durable_state = COMBINATION_SEEDS + ALL_CHOICES + 180;
    let applications =
        [durable_state, COMBINATION_SEEDS + 33, COMBINATION_SEEDS + 9141, SHARE_SEEDS + 18, STORE_SEEDS + 2];

    let mut fingerprints = BTreeSet::new();
    for seed in whole_groups.into_iter().chain(applications) {
        let (first, second) = (run(seed), replay(seed));
        assert_eq!(first.fingerprint, second.fingerprint, "{first}\n{second}");
        assert!(!second.trace.is_empty());
        assert!(fingerprints.insert(first.fingerprint), "another seed has the same run: {first}");
    }
}
