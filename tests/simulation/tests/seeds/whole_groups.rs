//! The seeds that check each delivery and commit of a group.

use troupe_simulation::{BROKER_SEEDS, CHANGE_SEEDS, PIPELINE_SEEDS, SERVICE_SEEDS};
use troupe_ways::Group;

use crate::{assert_groups, assert_occurred, check, sum};

/// Short runs that together reach every kind of event. If a change of timing loses one, find a replacement with
/// `cargo sim zookeeper --from 1`, which prints the counts of each seed.
const FIXED: [u64; 14] = [2, 3, 4, 5, 6, 7, 9, 10, 11, 12, 13, 17, 19, 20];

#[test]
fn fixed_seeds_pass_and_cover_every_kind_of_event() {
    let counts = sum(FIXED.map(check));
    let events = [
        "calm runs",
        "troubled runs",
        "records",
        "redelivered",
        "moved",
        "commits",
        "kept",
        "moved between threads",
        "waits for another",
        "restarts",
        "handler restarts",
        "starts",
        "kills",
        "leaves",
        "disconnects",
        "expiries",
        "cut off",
        "lags",
        "lost replies",
        "slow networks",
        "brokers down",
        "leader moves",
        "leaderless",
        "cut connections",
        "deleted records",
        "foreign deletions",
        "ensemble away",
        "partitions added",
        "topics created",
        "own commits",
        "panics of actors",
        "one in flight",
        "windows",
        "by key",
        "skipped",
        "dead letters",
        "refusals of dead letters",
        "stopped partitions",
        "pauses",
        "backlogs",
        "poisoned partitions",
        "checks of stalls",
        "process pauses beyond the lease",
        "commits in kafka",
        "storages changed",
        "coordinator moves",
        "without coordinator",
        "coordinator refuses",
        "commits whose answer is lost",
        "unanswered commits",
        "late commits",
        "refused commits",
        "refused fetches of offsets",
        "unfenced commits that went back",
    ];
    assert_occurred(&counts, &events);
}

#[test]
fn fixed_seeds_of_broker_groups_pass_and_cover_every_protocol_and_coordinator_fault() {
    let reports = [4, 10, 17, 51, 52, 54].map(|seed| check(BROKER_SEEDS + seed));
    assert_groups(&reports, Group::is_broker_group);

    let counts = sum(reports);
    let events = [
        "eager groups",
        "cooperative groups",
        "KIP-848 groups",
        "static classic groups",
        "static KIP-848 groups",
        "calm runs",
        "moved",
        "kills",
        "member restarts",
        "panics of actors",
        "process pauses beyond the lease",
        "coordinator moves",
        "isolated coordinators",
        "cut off from the coordinator",
        "faulty group requests",
        "evictions",
    ];
    assert_occurred(&counts, &events);
}

#[test]
fn no_record_is_skipped_silently_when_topics_change_together_with_their_owners() {
    let seeds = [
        // a member that starts after a topic has grown gets the added partition
        CHANGE_SEEDS + BROKER_SEEDS + 16,
        // the final commit of a deleted topic is applied to its successor
        CHANGE_SEEDS + BROKER_SEEDS + 21,
        // a new claim starts at an offset from before a truncation
        CHANGE_SEEDS + BROKER_SEEDS + 23,
        // the same with dual commit, where ZooKeeper's offset is the larger one
        CHANGE_SEEDS + 27,
        // a KIP-848 member notices a recreation before its assignment is revoked
        CHANGE_SEEDS + BROKER_SEEDS + 2,
        // the owner of an offset from ZooKeeper has fetched no record when the log is truncated
        CHANGE_SEEDS + 178,
        // the same, where Kafka has an epoch for a lower offset
        CHANGE_SEEDS + 285_092_354,
        // a handler panics on a record whose offset the recreated topic reuses
        CHANGE_SEEDS + BROKER_SEEDS + 241,
        // a new owner's offset is beyond the end of a truncated log, and waits for a seek
        CHANGE_SEEDS + 157,
        // retention deletes the group's position under `largest`
        CHANGE_SEEDS + BROKER_SEEDS + 28,
    ];
    let counts = sum(seeds.map(check));
    let events = [
        "partitions added",
        "topics recreated",
        "truncations",
        "withdrawn ACLs",
        "changes with a start",
        "changes with a clean stop",
        "changes with a kill",
        "changes with a restart",
        "changes with a rebalance",
        "changes with all members replaced",
        "reported skips",
        "offsets beyond the end",
    ];
    assert_occurred(&counts, &events);
}

#[test]
fn fixed_seeds_of_services_pass_and_cover_every_kind_of_handler_and_failure() {
    let counts =
        sum([BROKER_SEEDS + 14, CHANGE_SEEDS + 1, CHANGE_SEEDS + 13].map(|seed| check(SERVICE_SEEDS + seed)));
    let events = [
        "transient errors",
        "permanent errors",
        "timeouts",
        "stops without an operator",
        "flushes",
        "final flushes",
        "failed flushes",
        "failed loads",
        "receipts",
        "chosen start offsets",
        "answers",
        "questions to others than the owner",
        "batches of several partitions",
        "split batches",
        "dead letters",
    ];
    assert_occurred(&counts, &events);
}

#[test]
fn groups_on_the_defaults_read_no_aborted_record_and_all_that_retention_leaves() {
    for seed in [159, BROKER_SEEDS + 47] {
        let counts = sum([check(seed)]);
        assert_occurred(&counts, &["aborted transactions", "retention past the group's offset"]);
    }
}

#[test]
fn no_commit_of_a_pipeline_passes_unstored_output() {
    assert!(sum([2, BROKER_SEEDS + 4].map(|seed| check(PIPELINE_SEEDS + seed)))["outputs"] > 0);
}

/// A record ends its actor, whose successor rewinds to before a truncation and finds another record at that offset.
#[test]
fn a_failure_does_not_count_against_the_record_that_replaces_a_truncated_one() {
    check(PIPELINE_SEEDS + CHANGE_SEEDS + BROKER_SEEDS + 7);
}

/// Kafka refuses the offset that a partition's actor has chosen, or its stream panics during that commit.
#[test]
fn an_interrupted_start_offset_does_not_lower_the_committed_offset() {
    check(SERVICE_SEEDS + 43);
    check(SERVICE_SEEDS + 44);
}

/// The question waits for a record whose dead letter the broker refuses at first.
#[test]
fn an_actor_answers_while_a_dead_letter_is_written() {
    check(SERVICE_SEEDS + CHANGE_SEEDS + BROKER_SEEDS + 29);
}

/// A partition gets its first offset while Kafka refuses commits, and its next owner commits only to Kafka.
#[test]
fn the_last_step_of_a_migration_uses_an_offset_that_only_zookeeper_has() {
    check(232_044_198);
}

/// The group coordinator moves after it has given a static member a new id, and before it has stored that id.
#[test]
fn a_static_member_survives_an_id_that_the_next_coordinator_does_not_know() {
    check(BROKER_SEEDS + 283_454_133);
}

/// The session still uses a former group coordinator that is cut off, while commits have reached its successor.
#[test]
fn a_restarted_coordinator_does_not_go_back_to_a_stale_offset() {
    check(BROKER_SEEDS + 284_208_469);
}

/// The member leaves while Kafka has not confirmed the reset to the point of a truncation.
#[test]
fn a_final_commit_does_not_undo_the_reset_after_a_truncation() {
    check(CHANGE_SEEDS + 92_939_302);
}

/// Other partitions of the connection get a trickle of records.
#[test]
fn a_withheld_partition_is_reported_on_a_fast_link() {
    check(283_455_100);
}

#[test]
fn a_withheld_partition_may_move_up_when_another_gets_its_records() {
    check(SERVICE_SEEDS + 20_270_115);
}

/// The coordinator panics while a final commit is queued. Its replacement must read the offset after that commit.
#[test]
fn a_restarted_coordinator_waits_for_a_pending_final_commit() {
    check(3041);
}

#[test]
#[ignore = "long run: more seeds"]
fn many_more_seeds_pass() {
    for seed in (1..=30).filter(|seed| !FIXED.contains(seed)).chain((troupe_audit::seed(31)..).take(30)) {
        for first in [0, BROKER_SEEDS, CHANGE_SEEDS, CHANGE_SEEDS + BROKER_SEEDS] {
            check(first + seed);
            check(SERVICE_SEEDS + first + seed);
            check(PIPELINE_SEEDS + first + seed);
        }
    }
}
