//! The seeds of share groups.

use troupe_simulation::SHARE_SEEDS;
use troupe_ways::Method;

use crate::{assert_occurred, check, sum};

#[test]
fn fixed_seeds_of_share_groups_pass_and_cover_every_kind_of_event() {
    let counts = sum([11, 19, 23, 28, 41, 1004, 1452].map(|seed| check(SHARE_SEEDS + seed)));
    let events = [
        "calm runs",
        "troubled runs",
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
        "quick runs",
        "returned",
        "compacted batches",
        "large aborts",
        "raised limits of locks",
        "crashes by a job",
        "dropped fatal jobs",
        "dead letters of fatal jobs",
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
        "requests",
        "fatal requests",
        "ends outside any call",
        "ends by a bad record",
        "database outages",
        "released calls",
    ];
    assert_occurred(&counts, &events);
    assert_occurred(&counts, &Vec::from_iter(Method::ALL.into_iter().filter_map(event_of)));
}

/// The event that counts the subscriptions which end with this method, if the family has any.
fn event_of(method: Method) -> Option<&'static str> {
    use Method::*;

    match method {
        HandleAsync => Some("closures"),
        Handle => Some("actors"),
        HandleShared => Some("supervised actors"),
        PullWithReplies => Some("replies"),
        // a share group accepts these, but no seed has an existing actor
        AttachTo | SendTo => None,
        // a share group refuses these
        HandleBatchesAsync | HandleGatheredAsync | HandleBatches | HandleGathered | HandlePartitions
        | HandleState | HandleGatheredShared | SendBatchesTo | Pull | PullWithAcks => None,
    }
}

#[test]
#[ignore = "long run: more seeds"]
fn many_more_share_groups_pass() {
    for seed in (troupe_audit::seed(1_000)..).take(200) {
        check(SHARE_SEEDS + seed);
    }
}
