//! The seeds of share groups.

use troupe_simulation::SHARE_SEEDS;

use crate::{assert_occurred, check, sum};

#[test]
fn fixed_seeds_of_share_groups_pass_and_cover_every_kind_of_event() {
    let counts = sum([11, 19, 23, 28].map(|seed| check(SHARE_SEEDS + seed)));
    let events = [
        "calm runs",
        "troubled runs",
        "closures",
        "actors",
        "replies",
        "windows",
        "several streams",
        "several subscriptions",
        "records",
        "outputs",
        "dead letters",
        "skipped",
        "gaps",
        "redelivered",
        "dropped",
        "renewed locks",
        "slow calls",
        "hung calls",
        "failing calls",
        "panicking calls",
        "jobs longer than a lock",
        "slow writes",
        "write outages",
        "backlogs",
        "uneven jobs",
        "compacted batches",
        "large aborts",
        "raised limits of locks",
        "crashes by a job",
        "dropped fatal jobs",
        "pauses",
        "shutdowns",
        "evictions",
        "coordinator moves",
        "kills",
        "panics of actors",
        "cut connections",
        "lost responses",
        "failing state writes",
        "leader moves",
        "broker restarts",
    ];
    assert_occurred(&counts, &events);
}

#[test]
#[ignore = "long run"]
fn many_more_share_groups_pass() {
    for seed in (troupe_audit::seed(1_000)..).take(200) {
        check(SHARE_SEEDS + seed);
    }
}
