//! The seeds of applications with their own store.

use troupe_simulation::{MemberLog, STORE_SEEDS, Story, command_for, run_story};
use troupe_ways::Group;

use crate::{assert_groups, assert_occurred, check, sum};

/// The first seed whose recipe can emit, run as a job and have two streams.
const FULL_SEEDS: u64 = 10_000;

/// Each recipe runs in a ZooKeeper group, and with transactions where it allows them. If a change of timing loses an event,
/// `cargo sim stores --from 0` prints the counts of further seeds.
#[test]
fn fixed_seeds_of_stores_pass_and_cover_every_recipe_and_fault() {
    let reports =
        [0, 2, 7, 9, 10, 15, 16, 18, 21, 23, 34, 35, 54, 87, 88].map(|seed| check(STORE_SEEDS + seed));
    assert_groups(&reports, |group| match group {
        Group::ZooKeeper | Group::Eager | Group::Cooperative | Group::Consumer => true,
        Group::Static | Group::Bridge | Group::Share | Group::None => false,
    });

    let counts = sum(reports);
    let events = [
        "aborts",
        "acknowledged pulls",
        "actors",
        "actors with snapshots",
        "actors with windows",
        "buffers",
        "checkpoints",
        "commits of a record",
        "commits of offsets",
        "dead listeners",
        "discards by the operator",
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

#[test]
fn no_commit_passes_a_record_that_a_loop_holds() {
    let reports = [119, 286, 348, 585].map(|seed| check(STORE_SEEDS + FULL_SEEDS + seed));
    assert_occurred(&sum(reports), &["held records", "kills", "hand-overs", "runs with transactions"]);
}

#[test]
fn the_commit_of_a_record_passes_no_running_call_of_another_key() {
    let reports = [220, 607].map(|seed| check(STORE_SEEDS + FULL_SEEDS + seed));
    assert_occurred(&sum(reports), &["commits of a record", "kills", "runs with transactions"]);
}

/// Runs a seed's application through a story, which must still meet the events for which it was chosen.
#[track_caller]
fn check_story(seed: u64, story: Story<'_>, events: &[&str]) {
    let report = run_story(STORE_SEEDS + seed, story, MemberLog::Omitted);

    let command = format!("{} --story '{}'", command_for(report.seed), report.story);
    assert!(report.wrong.is_none(), "{report}\nfor the full log, run: {command}");
    assert_occurred(&report.counts, events);
}

/// Runs a seed with only these faults, written as in the line of a story. The outages that its first member meets and the
/// application's own faults occur in any story.
#[track_caller]
fn check_faults(seed: u64, faults: &[&str], events: &[&str]) {
    let line = format!("v1 seed={} members=1 inputs= {}", STORE_SEEDS + seed, faults.join(" "));
    check_story(seed, Story::Line(&line), events);
}

/// The handler stores its offset and ignores repeats, so a letter that dies with its process is never written again.
#[test]
fn a_stored_offset_never_passes_an_unstored_dead_letter() {
    let events = ["offsets with results", "kills while letters are refused"];
    let faults = [
        "own:letter-outage/at/43201/8562",
        "own:records/at/44430/6709",
        "own:records/at/46395/9935",
        "own:kill-during-letter-outage/at/46667/9694",
    ];

    check_faults(1407, &faults, &events);
    check_story(673, Story::Drawn(STORE_SEEDS + 675), &events);
}

#[test]
fn a_stored_offset_never_passes_a_dead_letter_that_is_aborted() {
    let events = ["offsets with results", "runs with transactions", "outages of letters"];

    check_faults(9, &["own:letter-outage/at/38450/6263", "own:records/at/41426/5303"], &events);
    check_story(52, Story::Drawn(STORE_SEEDS + 54), &events);
}

/// The operator dead-letters a record while the topic of letters lacks replicas, and then the partition moves.
#[test]
fn a_stored_offset_never_passes_an_aborted_letter_of_the_operator() {
    let events = ["letters by the operator", "runs with transactions", "outages of letters"];

    check_faults(376, &["leave/at/5050/5579"], &events);
    check_faults(430, &["kill/at/7922/1858"], &events);
}

/// A transaction cannot take the letter before those records have finished, so the partition must force a flush.
#[test]
fn a_snapshot_never_passes_an_aborted_letter_behind_deferred_records() {
    let faults =
        ["own:letter-outage/at/40694/9128", "own:records/at/43937/7779", "aborted-transaction/at/47929/2103"];

    check_faults(88, &faults, &["actors with snapshots", "aborts", "ignored repeats"]);
}

/// The store is down for longer than the member waits, and `auto.offset.reset` is `latest`.
#[test]
fn a_late_listener_costs_no_record() {
    for seed in [847, 89] {
        check_faults(seed, &[], &["late listeners", "seeks of listeners"]);
    }
}

/// The store is down for longer than a session, and `auto.offset.reset` is `latest`.
#[test]
fn an_outage_during_on_assigned_costs_no_record() {
    check_faults(9527, &[], &["failures of on_assigned", "start offsets of on_assigned"]);
}

/// The member leaves with its backlog in the buffer, and the flush in `on_revoked` fails.
#[test]
fn a_buffer_that_on_revoked_flushes_loses_no_record() {
    let faults = ["leave/at/1000/0", "failed-effect/before/upsert/-/1"];

    check_faults(5, &faults, &["calls of on_revoked", "failures of on_revoked"]);
    check_story(23, Story::Drawn(STORE_SEEDS + 23), &["calls of on_revoked", "failed flushes"]);
}

#[test]
fn a_loop_that_retries_by_seeking_loses_no_record() {
    let events = ["seeks of streams"];

    check_faults(34, &["failed-effect/before/upsert/-/1"], &events);
    for seed in [166, 329] {
        check_story(seed, Story::Drawn(STORE_SEEDS + seed), &events);
    }
}

#[test]
fn a_listener_that_panics_or_dies_costs_no_record() {
    check_faults(525, &["own:records/at/5790/3632"], &["panics of listeners"]);
    check_story(15, Story::Drawn(STORE_SEEDS + 15), &["panics of listeners", "dead listeners"]);
}

/// The actor has emitted its totals and forgotten their records when the call fails.
#[test]
fn a_call_that_fails_after_a_receipt_loses_no_window() {
    for seed in [47, 67] {
        check_faults(seed, &[], &["actors with windows", "failures after a receipt"]);
    }
}

/// Neither the policy for rejected output nor the advice of health may give up a record of the window.
#[test]
fn a_rejected_total_costs_no_input() {
    let events = ["oversized totals"];

    check_faults(7, &[], &events);
    check_story(5947, Story::Drawn(STORE_SEEDS + 5947), &events);
}

#[track_caller]
fn check_seed(seed: u64, events: &[&str]) {
    assert_occurred(&check(STORE_SEEDS + seed).counts, events);
}

/// A process dies with rows whose output is not stored, and the listener of the next owner has the offset after them.
#[test]
fn a_stored_offset_never_passes_unstored_output() {
    check_seed(10_048, &["seeks of listeners", "ignored repeats", "shutdowns while writes are refused"]);
    check_seed(10_246, &["seeks of listeners", "ignored repeats", "runs with transactions"]);
}

#[test]
fn the_records_that_a_job_still_holds_reach_a_later_run() {
    check_seed(11_259, &["finished jobs", "held records"]);
}

#[test]
fn the_flush_of_one_buffer_commits_no_record_of_another() {
    for seed in [10_058, 10_159] {
        check_seed(seed, &["flushes of own buffers", "lost buffers"]);
    }
}

/// The owner dies between a flush and its commit, and its successor has seen the recreation long before.
#[test]
fn a_later_owner_of_a_recreated_topic_counts_nothing_twice() {
    let line = "v1 seed=140000015220 members=2 inputs= own:records/at/51204/5988 join/at/27925/403 kill/at/9011/9712 \
                kill/at/53249/4068";

    check_story(15_215, Story::Line(line), &["recreations", "flushed snapshots", "kills"]);
}

#[test]
fn a_stale_broker_repeats_no_output() {
    check_seed(10_069, &["outages beside a stale broker", "runs with transactions"]);
}

#[test]
fn a_job_that_succeeds_has_finished_its_inputs() {
    check_seed(10_006, &["finished jobs", "runs without transactions"]);
    check_seed(10_166, &["finished jobs", "runs with transactions"]);
}

#[test]
#[ignore = "long run: more seeds"]
fn many_more_applications_with_a_store_pass() {
    for seed in (troupe_audit::seed(1_000)..).take(500) {
        check(STORE_SEEDS + FULL_SEEDS + seed);
    }
}
