//! Runs the simulation on fixed seeds. The long run adds seeds from `TROUPE_SEED` on.

use troupe_simulation::{
    BROKER_SEEDS, CHANGE_SEEDS, COMBINATION_SEEDS, Choice, Counts, PIPELINE_SEEDS, Report, SERVICE_SEEDS,
    SHARE_SEEDS, STORE_SEEDS, choices_of, replay, run, unmet_pairs,
};

/// Short runs that together reach every kind of event. If a change of timing loses one, find a replacement with
/// `cargo sim --from 1`, which prints the counts of each seed.
const FIXED: [u64; 14] = [2, 3, 4, 5, 6, 7, 9, 10, 11, 12, 13, 17, 19, 20];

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
    let counts = sum([4, 10, 17, 51, 52, 54].map(|seed| check(BROKER_SEEDS + seed)));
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
fn no_commit_of_a_pipeline_passes_unstored_output() {
    assert!(sum([2, BROKER_SEEDS + 4].map(|seed| check(PIPELINE_SEEDS + seed)))["outputs"] > 0);
}

/// Runs half of the seeds on another thread, because these tests would otherwise end long after all others.
fn assert_all_pairs_meet(seeds: impl IntoIterator<Item = u64>) {
    let seeds = Vec::from_iter(seeds);
    let (first_half, second_half) = seeds.split_at(seeds.len() / 2);
    let met_by = |seeds: &[u64]| Vec::from_iter(seeds.iter().map(|seed| check(COMBINATION_SEEDS + seed).met));

    let met = std::thread::scope(|scope| {
        let other_thread = scope.spawn(|| met_by(first_half));
        let mut met = met_by(second_half);
        met.extend(other_thread.join().expect("a seed has failed"));
        met
    });
    assert_eq!(unmet_pairs(&met), []);
}

/// If a change of timing loses a pair, `cargo sim --from 120000100000` prints the choices of further seeds.
#[test]
fn fixed_combinations_pass_and_meet_every_supported_pair() {
    assert_all_pairs_meet([
        7069, 7071, 7076, 7077, 7162, 7176, 7186, 7255, 7266, 7331, 7355, 7357, 7379, 7501, 7567, 7591, 7608,
        7609, 7629, 7669, 7711, 7764, 7765, 7803, 7848, 7879, 7897, 7916, 7931, 9038, 9053, 9087, 9137, 9141,
        9164, 9166, 9268, 9286, 9310, 9371, 9408, 9412, 9444, 9466, 9469, 9474, 10028, 10431, 10743, 10840,
        11537, 11569, 11598, 20165, 20193, 20390, 20394, 20420, 20599, 20639, 20669, 20683, 20691, 20714,
        20752, 30049, 30212, 30278, 30470, 30691, 30782, 30843, 31429, 31599, 31686, 32137, 32295, 32859,
        40044, 40134, 40270, 40330, 40389, 41009, 42007, 42101, 42299, 42434, 42607, 42718, 42988, 43002,
        44150, 47991, 50035, 50069, 50122, 50200, 50201, 50236, 50256, 50300, 50312, 50505, 50677, 52584,
        52947, 54817, 58542, 58574, 61667, 63804, 64471, 70148, 81888, 83996, 100003, 100017, 100110, 100127,
        100146, 100151, 100541, 101095, 101507, 101603,
    ]);
}

/// The output of deferred records is rejected at the last flush, or a stopped stream has no records left.
#[test]
fn a_job_reports_a_failed_last_flush_and_a_stop_is_no_false_alarm() {
    check(COMBINATION_SEEDS + 31213);
    check(COMBINATION_SEEDS + 31159);
}

#[test]
fn an_application_replaces_its_ended_actors_and_loses_no_record() {
    for (seed, kind) in [(50627, "Attached"), (50830, "Attached"), (51143, "Mailbox"), (72998, "Mailbox")] {
        let report = replay(COMBINATION_SEEDS + seed);
        let replaced = format!("replaces its {kind} actor: Ok");

        assert!(report.wrong.is_none(), "{report}");
        assert!(report.trace.iter().any(|line| line.contains(&replaced)), "seed {seed} replaces no actor");
    }
}

#[test]
fn a_call_that_times_out_after_closing_a_window_repeats_its_records_and_loses_none() {
    check(COMBINATION_SEEDS + 101052);
}

/// The call whose output is rejected also closes a window, so health advises to discard the output instead of a skip.
#[test]
fn an_operator_discards_a_rejected_total() {
    check(COMBINATION_SEEDS + 50023);
}

/// Each restart of a failing actor chooses another start offset, or a loop stops pulling several partitions.
#[test]
fn neither_new_start_offsets_nor_the_turns_of_an_idle_stream_hide_a_stall() {
    for seed in [20070, 20709, 20307] {
        check(COMBINATION_SEEDS + seed);
    }
}

/// An actor panics while its output is unstored, or retention has deleted its start offset.
#[test]
fn a_start_offset_after_a_panic_neither_loses_output_nor_restarts_the_retries() {
    check(COMBINATION_SEEDS + 2602);
    check(COMBINATION_SEEDS + 2211);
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

/// The coordinator panics while a final commit is queued. Its replacement must read the offset after that commit.
#[test]
fn a_restarted_coordinator_waits_for_a_pending_final_commit() {
    check(3041);
}

#[test]
fn fixed_seeds_of_share_groups_pass_and_cover_every_kind_of_event() {
    let counts = sum([5, 6, 19, 24, 28, 70].map(|seed| check(SHARE_SEEDS + seed)));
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

/// Each recipe runs in a ZooKeeper group, and with transactions where it allows them. If a change of timing loses an event,
/// `cargo sim --from 140000000000` prints the counts of further seeds.
#[test]
fn fixed_seeds_of_stores_pass_and_cover_every_recipe_and_fault() {
    let counts =
        sum([0, 2, 7, 8, 9, 10, 16, 18, 21, 23, 34, 35, 54, 87].map(|seed| check(STORE_SEEDS + seed)));
    let events = [
        "KIP-848 groups",
        "ZooKeeper groups",
        "aborts",
        "acknowledged pulls",
        "actors",
        "actors with snapshots",
        "actors with windows",
        "advised restarts",
        "buffers",
        "checkpoints",
        "commits of a record",
        "commits of offsets",
        "cooperative groups",
        "discards by the operator",
        "eager groups",
        "failed commits",
        "failed flushes",
        "failures after a receipt",
        "flushed snapshots",
        "flushes before a release",
        "hand-overs",
        "ignored repeats",
        "kills",
        "kills while letters are refused",
        "late listeners",
        "letters by the operator",
        "long outages",
        "offsets with results",
        "outages of letters",
        "oversized totals",
        "panics of listeners",
        "refused seeks",
        "requests during an outage",
        "runs with transactions",
        "runs without transactions",
        "seeking listeners",
        "seeks of listeners",
        "short outages",
        "skips by the operator",
        "slow requests",
        "slow writes",
        "unique keys",
    ];
    assert_occurred(&counts, &events);
}

/// Runs seeds of applications with a store, each of which must still meet the events for which it was chosen.
#[track_caller]
fn check_stores(seeds: &[u64], events: &[&str]) {
    for seed in seeds {
        assert_occurred(&check(STORE_SEEDS + seed).counts, events);
    }
}

/// The handler stores its offset and ignores repeats, so a letter that dies with its process is never written again.
#[test]
fn a_stored_offset_never_passes_an_unstored_dead_letter() {
    check_stores(&[673, 1407], &["offsets with results", "kills while letters are refused"]);
}

#[test]
fn a_stored_offset_never_passes_a_dead_letter_that_is_aborted() {
    check_stores(&[9, 52], &["offsets with results", "runs with transactions", "outages of letters"]);
}

/// The operator dead-letters a record while the topic of letters lacks replicas, and the partition moves after the abort.
#[test]
fn a_stored_offset_never_passes_an_aborted_letter_of_the_operator() {
    check_stores(&[376, 430], &["letters by the operator", "runs with transactions", "outages of letters"]);
}

/// A transaction cannot take the letter before those records have finished, so the partition must force a flush.
#[test]
fn a_snapshot_never_passes_an_aborted_letter_behind_deferred_records() {
    check_stores(&[88], &["actors with snapshots", "aborts", "ignored repeats"]);
}

/// The store is down for longer than the member waits, and `auto.offset.reset` is `latest`.
#[test]
fn a_late_listener_costs_no_record() {
    check_stores(&[847, 89], &["late listeners", "seeks of listeners"]);
}

/// The store is down for longer than a session, and `auto.offset.reset` is `latest`.
#[test]
fn an_outage_during_on_assigned_costs_no_record() {
    check_stores(&[9527], &["failures of on_assigned", "start offsets of on_assigned"]);
}

#[test]
fn a_buffer_that_on_revoked_flushes_loses_no_record() {
    check_stores(&[5, 23], &["calls of on_revoked", "failed flushes"]);
}

#[test]
fn a_loop_that_retries_by_seeking_loses_no_record() {
    check_stores(&[34, 166, 329], &["seeks of streams"]);
}

#[test]
fn a_dead_listener_costs_no_record_and_health_advises_a_restart() {
    check_stores(&[15, 525], &["panics of listeners", "advised restarts"]);
}

/// The actor has emitted its totals and forgotten their records when the call fails.
#[test]
fn a_call_that_fails_after_a_receipt_loses_no_window() {
    check_stores(&[47, 67], &["actors with windows", "failures after a receipt"]);
}

/// Neither the policy for rejected output nor the advice of health may give up a record of the window.
#[test]
fn a_rejected_total_costs_no_input() {
    check_stores(&[7, 5947], &["oversized totals"]);
}

#[test]
#[ignore = "long run"]
fn many_more_applications_with_a_store_pass() {
    for seed in (troupe_audit::seed(1_000)..).take(500) {
        check(STORE_SEEDS + seed);
    }
}

#[test]
#[ignore = "long run"]
fn many_more_share_groups_pass() {
    for seed in (troupe_audit::seed(1_000)..).take(200) {
        check(SHARE_SEEDS + seed);
    }
}

#[test]
#[ignore = "long run"]
fn many_more_seeds_pass() {
    for seed in (1..=30).filter(|seed| !FIXED.contains(seed)).chain((troupe_audit::seed(31)..).take(30)) {
        for first in [0, BROKER_SEEDS, CHANGE_SEEDS, CHANGE_SEEDS + BROKER_SEEDS] {
            check(first + seed);
            check(SERVICE_SEEDS + first + seed);
            check(PIPELINE_SEEDS + first + seed);
        }
    }
}

#[test]
#[ignore = "long run"]
fn many_more_combinations_pass() {
    let first = troupe_audit::seed(1_000) + 100_000;
    // these choices are too rare to meet every other one otherwise
    let with = |choice| {
        (first + 2_000..).filter(move |seed| choices_of(COMBINATION_SEEDS + seed).contains(&choice)).take(300)
    };
    assert_all_pairs_meet((first..).take(2_000).chain(with(Choice::Reordering)).chain(with(Choice::Replies)));
}

#[test]
fn a_seed_reproduces_its_run() {
    for seed in [3, 55, BROKER_SEEDS + 52, COMBINATION_SEEDS + 33, SHARE_SEEDS + 18, STORE_SEEDS + 2] {
        let (first, second) = (run(seed), replay(seed));
        assert_eq!(first.fingerprint, second.fingerprint, "{first}\n{second}");
        assert!(!second.trace.is_empty());
    }
    assert_ne!(run(3).fingerprint, run(4).fingerprint);
}
