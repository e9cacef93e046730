//! The seeds whose tables, jobs and timers act on the ends of logs.

use troupe_simulation::END_SEEDS;

use crate::{assert_occurred, check, sum};

/// If a change of timing loses an event, `cargo sim ends --from 0` prints the counts of further seeds.
#[test]
fn fixed_seeds_of_ends_pass_and_cover_every_fault() {
    let counts = sum([0, 3, 4, 6, 8, 10].map(|seed| check(END_SEEDS + seed)));

    let faults = ["clusters without epochs", "deposals", "gaps", "new partitions", "quotas"];
    assert_occurred(&counts, &faults);
    assert_occurred(&counts, &["caches", "jobs", "loaded tables", "orders"]);
}

#[test]
#[ignore = "long run: more seeds"]
fn many_more_seeds_of_ends_pass() {
    for seed in (troupe_audit::seed(1_000)..).take(200) {
        check(END_SEEDS + seed);
    }
}
