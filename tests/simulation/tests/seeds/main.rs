//! Runs the simulation on fixed seeds. The long run adds seeds from `TROUPE_SEED` on.

mod combinations;
mod sharing;
mod storing;
mod whole_groups;

use troupe_simulation::{
    BROKER_SEEDS, COMBINATION_SEEDS, Counts, Report, SHARE_SEEDS, STORE_SEEDS, replay, run,
};

/// Runs a seed. On failure, panics with the end of its event log.
fn check(seed: u64) -> Report {
    let report = run(seed);
    if report.wrong.is_some() {
        let replayed = replay(seed);
        let tail = replayed.trace[replayed.trace.len().saturating_sub(200)..].join("\n");
        panic!("{tail}\n{replayed}\nfor the full log, run: cargo sim --seeds 1 --from {seed}");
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

#[test]
fn a_seed_reproduces_its_run() {
    let whole_groups = [3, 55, BROKER_SEEDS + 52];
    let applications = [COMBINATION_SEEDS + 33, COMBINATION_SEEDS + 9141, SHARE_SEEDS + 18, STORE_SEEDS + 2];

    for seed in whole_groups.into_iter().chain(applications) {
        let (first, second) = (run(seed), replay(seed));
        assert_eq!(first.fingerprint, second.fingerprint, "{first}\n{second}");
        assert!(!second.trace.is_empty());
    }
    assert_ne!(run(3).fingerprint, run(4).fingerprint);
}
