//! `cargo chaos`: its checks on small histories, and short runs.

use std::ops::Range;
use std::process::Command;
use std::sync::Mutex;

use troupe_cluster::JavaRecord;
use troupe_killed::audit::{Audit, Excuse, Fenced, MEMORY_GROWTH_KIB, check_commits, check_memory};
use troupe_killed::jobs::{Id, Job, Outcomes, Stored};
use troupe_killed::journal::parse;
use troupe_killed::outputs::{OF_FAILED_ATTEMPT, Outputs};
use troupe_killed::repeats::Repeats;
use troupe_killed::storage::Commit;

const HAND_OVER: &str = "a started 0; a delivered 0 0; a handled 0 0 0; b started 0; b delivered 0 0";

fn audit(history: &str) -> Result<Audit, String> {
    let mut audit = Audit::default();
    history.split("; ").map(parse).try_for_each(|(member, entry)| audit.add(&member, &entry))?;
    Ok(audit)
}

#[track_caller]
fn fails_with<T>(result: Result<T, String>, expected: &str) {
    let why = result.err().expect("the check fails");
    assert!(why.contains(expected), "{why}");
}

#[test]
fn check_allows_repeats_but_no_skipped_or_wrong_record() {
    let repeated = audit("a handled 0 0 0; b handled 0 0 0; b handled 0 1 1").unwrap();
    assert_eq!((repeated.records.distinct(), repeated.records.repeated()), (2, 1));
    fails_with(audit("a handled 0 0 0; b handled 0 2 2"), "loss");
    fails_with(audit("a started 0; a delivered 0 0; a panicked; a handled 0 1 1"), "loss");
    fails_with(audit("a handled 0 0 7"), "wrong record");
    fails_with(audit("a handled 0 0 0; a committed 0 2"), "loss");
}

#[test]
fn check_requires_the_records_that_replace_destroyed_ones_unless_they_are_excused() {
    let after_cut = |excuse, history: &str| {
        let mut audit = audit("a handled 0 0 0; a handled 0 1 1").unwrap();
        audit.cut(0, 1..2, excuse);
        history.split("; ").map(parse).try_for_each(|(member, entry)| audit.add(&member, &entry))?;
        audit.check_reached(&[3])
    };
    assert_eq!(after_cut(None, "a handled 0 2 2/1; a handled 0 1 1/1"), Ok(()));
    fails_with(after_cut(None, "a handled 0 1 1; a handled 0 2 2/1"), "is at 1 of 3");
    for (excuse, line) in [(Excuse::Report, "b skipped 0 1 2"), (Excuse::HandOver, "b started 0")] {
        let history = format!("{line}; b handled 0 2 2/1");
        assert_eq!(after_cut(Some(excuse), &history), Ok(()));
        fails_with(after_cut(None, &history), "is at 1 of 3");
        fails_with(after_cut(Some(excuse), "b handled 0 2 2/1"), "is at 1 of 3");
    }
}

#[test]
fn check_excuses_a_hand_over_before_a_cut_until_the_new_owner_reads() {
    for (reading, next) in [("", 1), ("; b delivered 0 0", 0)] {
        let mut audit = audit(&format!("a handled 0 0 0; b started 0{reading}")).unwrap();
        audit.cut(0, 0..1, Some(Excuse::HandOver));
        assert_eq!(audit.records.next(&0), next);
    }
}

#[test]
fn check_allows_a_former_reader_only_the_delivery_in_flight() {
    let late = format!("{HAND_OVER}; a delivered 0 1; a handled 0 1 1; b delivered 0 1; b delivered 0 2");
    assert_eq!(audit(&late).unwrap().late, 1);
    fails_with(audit(&format!("{late}; a delivered 0 2")), "two readers");
    fails_with(audit("a delivered 0 0"), "without starting");
}

#[test]
fn check_names_a_stalled_partition_and_an_idle_member() {
    let audit = audit("a handled 0 0 0; b handled 1 0 0").unwrap();
    assert_eq!((audit.check_reached(&[1, 1]), audit.check_reads("b", 1)), (Ok(()), Ok(())));
    fails_with(audit.check_reached(&[1, 2]), "partition 1 is at 1 of 2");
    fails_with(audit.check_reached(&[1, 1, 1]), "partition 2 is at 0");
    fails_with(audit.check_reads("a", 1), "a handles nothing");
}

/// `a` handles 300 records, makes these steps of a commit after 290, and is killed. `b` reads from `first`.
fn repeats_after_kill(commit: &[&str], first: i64) -> Result<(), String> {
    let handled =
        |member, offsets: Range<i64>| offsets.map(move |it| format!("{member} handled 0 {it} {it}"));
    let commit = commit.iter().map(|step| format!("a {step}"));
    let history =
        handled("a", 0..290).chain(commit).chain(handled("a", 290..300)).chain(handled("b", first..300));

    let mut repeats = Repeats::default();
    repeats.killed("a");
    history.map(|line| parse(&line)).try_for_each(|(member, entry)| repeats.add(&member, &entry))
}

#[test]
fn check_allows_only_the_repeats_that_a_kill_explains() {
    let answered = ["committing", "committed 0 286"];
    assert_eq!(repeats_after_kill(&answered, 286), Ok(()));
    fails_with(repeats_after_kill(&answered, 285), "over 14 records of a");
    assert_eq!(repeats_after_kill(&["committing"], 96), Ok(()));
    fails_with(repeats_after_kill(&["committing"], 95), "over 204 records of a");

    fails_with(repeats_after_kill(&["failed late"], 300), "a commit of a failed");
    fails_with(repeats_after_kill(&["handled 0 289 289"], 300), "a handled 0@289 after 289");

    let mut audit = Audit::default();
    audit.repeats = Some(Repeats::default());
    let mut lines = ["a handled 0 0 0", "b handled 0 0 0"].map(parse).into_iter();
    fails_with(lines.try_for_each(|(member, entry)| audit.add(&member, &entry)), "a, which was not killed");
}

#[test]
fn check_refuses_a_run_without_a_hand_over() {
    assert_eq!(audit(HAND_OVER).unwrap().check_exercised(), Ok(()));
    fails_with(audit("a started 0; a delivered 0 0").unwrap().check_exercised(), "nothing was exercised");
}

#[test]
fn check_refuses_a_lower_commit_only_where_it_is_fenced() {
    let commits = [(3, 10), (5, 20), (5, 30), (3, 40)].map(|(offset, at)| Commit { offset, at });
    let periods = [0..35, 35..50];
    assert_eq!(check_commits(&commits[..3], Fenced::Always), Ok(0));
    for unfenced in [Fenced::During(&periods[..1]), Fenced::ExceptCopies(&periods, &commits[..1])] {
        assert_eq!(check_commits(&commits, unfenced), Ok(1));
    }
    for fenced in [
        Fenced::Always,
        Fenced::During(&periods),
        Fenced::ExceptCopies(&periods[..1], &commits),
        Fenced::ExceptCopies(&periods, &commits[1..3]),
    ] {
        fails_with(check_commits(&commits, fenced), "backwards from 5 to 3");
    }
}

/// Takes the value and the append time of each output. They share a key.
fn outputs(records: &[(&str, i64)], exactly_once: bool) -> Result<Outputs, String> {
    let record = |&(value, at): &(&str, i64)| JavaRecord {
        value: Some(value.into()),
        timestamp: Some(at),
        ..JavaRecord::default()
    };
    Outputs::new(records.iter().map(record).collect(), exactly_once)
}

#[test]
fn check_requires_the_output_of_each_input_before_its_commit() {
    let inputs =
        audit("a handled 0 0 0/0; a handled 0 1 1/1; a handled 0 2 2/1; a handled 1 0 0").unwrap().inputs;
    let commits = [(1, 10), (2, 20), (2, 30)].map(|(offset, at)| Commit { offset, at });
    let check = |second| outputs(&[("0@0/0", 10), second, ("0@0/0", 40)], false)?.check(&inputs, 0, &commits);
    assert_eq!(check(("0@1/1", 15)), Ok(()));
    fails_with(check(("0@1/1", 25)), "the output of 1 was stored 5 ms later");
    fails_with(check(("0@1/0", 15)), "the output of 1 was never stored");
    fails_with(check((OF_FAILED_ATTEMPT, 15)), "a failed attempt");
}

#[test]
fn check_requires_transactional_output_once_and_in_key_order() {
    let inputs = audit("a handled 0 0 0/0; a handled 0 1 1/0").unwrap().inputs;
    let commit = [Commit { offset: 2, at: 10 }];
    let check = |values: [&str; 3]| outputs(&values.map(|it| (it, 20)), true)?.check(&inputs, 0, &commit);
    assert_eq!(check(["0@0/0", "0@1/0", "0@0/1"]), Ok(()));
    fails_with(check(["0@0/0", "0@1/0", "0@1/0"]), "repeated output: 0@1/0");
    fails_with(check(["0@1/0", "0@0/0", "0@2/0"]), "out of key order: 0@0/0");
    fails_with(check(["0@0/0", "0@2/0", "0@10/0"]), "the output of 1 was never stored");
}

/// The end of a share group's run with 21 records, in which each job that can succeed has an output, except `missing`.
fn stored(missing: &[i64], letters: &[Id], broker_letters: &[Id]) -> Stored {
    let handled = (0..21).filter(|offset| !Job::of((0, *offset)).always_fails() && !missing.contains(offset));
    let values = Vec::from_iter(handled.map(|offset| format!("0@{offset}/0")));
    let outputs = outputs(&Vec::from_iter(values.iter().map(|it| (it.as_str(), 0))), false).unwrap();
    Stored { outputs, letters: letters.to_vec(), broker_letters: broker_letters.to_vec() }
}

/// The jobs of [`stored`] that always fail.
const FAILING: [Id; 2] = [(0, 13), (0, 17)];

#[test]
fn check_requires_an_output_or_a_dead_letter_for_each_job() {
    let outcomes = Outcomes { handled: 18, dead_lettered: 2, given_up_by_brokers: 1 };
    assert_eq!(stored(&[3], &FAILING, &[(0, 3), (0, 4), (0, 13)]).check(&[21]), Ok(outcomes));
    fails_with(stored(&[3], &FAILING, &[(1, 3)]).check(&[21]), "no dead letter, first [(0, 3)]");
    fails_with(stored(&[], &FAILING[..1], &[]).check(&[21]), "no dead letter, first [(0, 17)]");
    fails_with(stored(&[], &FAILING, &[]).check(&[22, 1]), "no dead letter, first [(0, 21), (1, 0)]");
}

#[test]
fn check_refuses_dead_letters_that_hide_a_fault() {
    fails_with(stored(&[7], &[(0, 7), (0, 13), (0, 17)], &[]).check(&[21]), "needless dead letter");
    fails_with(stored(&[0, 1, 2], &FAILING, &[(0, 0), (0, 1), (0, 2)]).check(&[21]), "more than a tenth");
}

#[test]
fn check_requires_a_slow_job_that_succeeds_in_one_delivery() {
    let check =
        |history, missing: &[i64]| audit(history)?.jobs.unwrap().check_renewed(&stored(missing, &[], &[]));
    assert_eq!(check("a attempted 0 20 1; a attempted 0 245 2", &[]), Ok((1, 2)));
    fails_with(check("a attempted 0 0 1; b attempted 0 20 2; a attempted 0 20 1", &[]), "in one delivery");
    fails_with(check("a attempted 0 20 1", &[20]), "in one delivery");
}

#[test]
fn check_allows_a_share_group_any_order_but_no_stalled_partition() {
    let audit = audit("a attempted 0 5 1; a handled 0 5 5/0; b attempted 1 0 2").unwrap();
    assert_eq!(audit.check_reached(&[6, 1]), Ok(()));
    fails_with(audit.check_reached(&[7, 1]), "partition 0 has not reached 7");
}

#[test]
fn check_refuses_growing_memory() {
    assert_eq!(check_memory(&[5000, 5200, 4000]), Ok(200));
    fails_with(check_memory(&[5000, 6000, 5001 + MEMORY_GROWTH_KIB]), "memory grew");
}

/// Runs for a minute by default, and returns the error output of a failed run.
fn run(arguments: &str) -> Result<(), String> {
    static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
    let _turn = ONE_AT_A_TIME.lock();
    run_at_once(arguments)
}

/// Does not wait for other runs, which suits one that only kills: it has one broker, and mostly waits.
fn run_at_once(arguments: &str) -> Result<(), String> {
    let arguments = format!("{arguments} --seed {}", troupe_cluster::seed(1));
    let output = Command::new(env!("CARGO_BIN_EXE_chaos")).args(arguments.split(' ')).output().unwrap();
    print!("{}", String::from_utf8_lossy(&output.stdout));
    if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).into_owned()) }
}

/// Offsets are in ZooKeeper, in Kafka and in both.
#[test]
fn a_kill_loses_no_record_and_repeats_only_uncommitted_ones() {
    run_at_once("--kill-rounds 1 --kafka 1.1.1").unwrap();
}

#[test]
#[ignore = "long run: more versions"]
fn a_kill_loses_no_record_and_repeats_only_uncommitted_ones_on_later_brokers() {
    run("--kill-rounds 3 --kafka 2.8.2").unwrap();
    run("--kill-rounds 1 --kafka 3.9.1").unwrap();
}

/// A minute fits only a few faults. These need no restart of a server.
const BRIEF: &str =
    "--faults kill-member,pause-member,isolate-member,grow-topic,recreate-topic,panicking-handlers";

/// The pause adds a backlog, without which no fetch grows.
const GAPS: &str = "--whole-round --faults aborted-input,retention,pause-member";

#[test]
fn groups_read_no_aborted_record_and_all_that_retention_leaves() {
    run(&format!("--coordination classic {GAPS}")).unwrap();
}

#[test]
#[ignore = "long run: more groups"]
fn the_other_groups_read_no_aborted_record_and_all_that_retention_leaves() {
    run(&format!("--coordination zookeeper {GAPS}")).unwrap();
    run(&format!("--coordination consumer --exactly-once {GAPS}")).unwrap();
}

#[test]
#[ignore = "long run: more groups"]
fn classic_groups_keep_the_guarantees_under_faults() {
    run(&format!("--coordination classic {BRIEF}")).unwrap();
}

#[test]
#[ignore = "long run: more groups"]
fn the_other_modes_keep_the_guarantees_under_faults() {
    run(&format!("--coordination zookeeper {BRIEF}")).unwrap();
    run(&format!("--coordination consumer {BRIEF}")).unwrap();
    run("--coordination moving").unwrap();
}

#[test]
#[ignore = "long run: more groups"]
fn a_share_group_handles_or_dead_letters_each_record_under_faults() {
    let faults = "kill-member,restart-member,pause-member,reset-connections,move-leaders";
    run(&format!("--coordination share --whole-round --faults {faults}")).unwrap();
}

/// `TROUPE_CHAOS_MINUTES` sets the least duration, and selects all faults.
fn run_exactly_once(arguments: &str) {
    let brief =
        "--faults kill-member-in-commit,pause-member,kill-transaction-coordinator,delay-end-txn,slow-writes"
            .to_owned();
    let extent =
        std::env::var("TROUPE_CHAOS_MINUTES").map_or(brief, |minutes| format!("--minutes {minutes}"));
    run(&format!("--exactly-once --whole-round {arguments} {extent}")).unwrap();
}

#[test]
#[ignore = "long run: more groups"]
fn output_appears_exactly_once_in_classic_groups() {
    run_exactly_once("--coordination classic --kafka 3.9.1");
}

#[test]
#[ignore = "long run: more groups"]
fn output_appears_exactly_once_in_kip_848_groups() {
    run_exactly_once("--coordination consumer --kafka 4.4.0");
}

/// Also makes the checks of the runs without state: of skips, readers, commits, and output exactly once.
#[test]
fn durable_state_ends_with_exact_counts() {
    let faults = "--faults kill-member-in-commit,pause-member";
    run(&format!("--coordination classic --exactly-once --state --whole-round {faults}")).unwrap();
}

#[test]
fn results_in_record_time_do_not_depend_on_downtime() {
    let faults = "--faults downtime,kill-member-in-commit";
    run(&format!("--coordination classic --exactly-once --state --record-time 10 --whole-round {faults}"))
        .unwrap();
}

#[test]
#[ignore = "long run: more groups"]
fn durable_state_ends_with_exact_counts_in_kip_848_groups() {
    run_exactly_once("--coordination consumer --kafka 4.4.0 --state");
}

#[test]
#[ignore = "long run: rare set-up"]
fn plain_commits_beside_transactions_are_caught() {
    let arguments = "--coordination classic --exactly-once --faults kill-member-in-commit --plain-commits";
    fails_with(run(arguments), "repeated output");
}

#[test]
#[ignore = "long run: rare set-up"]
fn commits_that_do_not_wait_for_output_are_caught() {
    let faults = "--faults kill-member,cut-member-from-leader";
    fails_with(run(&format!("--coordination classic {faults} --detached-output")), "missing output");
}

#[test]
#[ignore = "long run: rare set-up"]
fn members_without_a_lease_are_caught_as_second_readers() {
    for mode in ["zookeeper", "classic"] {
        let arguments = format!("--coordination {mode} --minutes 5 --faults pause-member --without-lease");
        fails_with(run(&arguments), "two readers");
    }
}
