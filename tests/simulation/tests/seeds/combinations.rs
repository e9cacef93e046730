//! The seeds that combine the features of an application.

use troupe_simulation::{COMBINATION_SEEDS, Choice, MemberLog, Story, choices_of, run_story, unmet_pairs};

use crate::check;

/// A story that adds nothing to what the seed's application does by itself.
const NO_FAULTS: &str = "v1 seed=1 members=1 inputs=";

/// Runs a combination through a story, whose event log must still contain the `event` for which it was chosen.
#[track_caller]
fn check_story(seed: u64, story: Story<'_>, event: &str) {
    let report = run_story(COMBINATION_SEEDS + seed, story, MemberLog::Included);

    assert!(report.wrong.is_none(), "{report}\nthe story is: {}", report.story);
    assert!(report.trace.iter().any(|line| line.contains(event)), "the log lacks {event:?}: {report}");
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
        7076, 7077, 7176, 7331, 7567, 7591, 7629, 7669, 7711, 7765, 7803, 9038, 9053, 9087, 9141, 9466, 9469,
        10431, 11537, 11569, 20165, 20193, 20394, 20691, 20714, 20752, 30212, 30691, 32295, 40134, 40330,
        42007, 42434, 42607, 42718, 42988, 43002, 44150, 47991, 50035, 50069, 50122, 50200, 50201, 50256,
        50312, 50505, 50677, 52584, 52947, 54817, 58542, 58574, 61667, 63804, 64471, 70148, 79362, 81888,
        83996, 100003, 100017, 100110, 100127, 100146, 100541, 101095, 101507, 101603, 110031, 120228,
        120302, 120356, 120407, 120517, 120650, 121028, 121221, 121422,
    ]);
}

/// The output of deferred records is rejected at the last flush, or a stopped stream has no records left.
#[test]
fn a_job_reports_a_failed_last_flush_and_a_stop_is_no_false_alarm() {
    // the job itself adds the rejected record to these 15
    let line =
        "v1 seed=1 members=1 inputs= own:records/at/1000/14 own:records/at/2000/14 own:records/at/3000/14";
    check_story(33748, Story::Line(line), "has ended: Err(NotCommitted");

    check_story(31159, Story::Drawn(COMBINATION_SEEDS + 31159), "the calm waits for a stopped partition");
}

#[test]
fn an_application_replaces_its_ended_actors_and_loses_no_record() {
    let line = "v1 seed=120000057195 members=1 inputs= own:records/at/2912/6131";
    check_story(57195, Story::Line(line), "replaces its Attached actor: Ok");

    let line = "v1 seed=120000118586 members=1 inputs= own:records/at/1918/2751 own:records/at/2269/5918";
    check_story(118_586, Story::Line(line), "replaces its Mailbox actor: Ok");
}

#[test]
fn a_call_that_times_out_after_closing_a_window_repeats_its_records_and_loses_none() {
    // the seed has no other way for a call to fail
    check_story(8832, Story::Line(NO_FAULTS), "a call has failed after it had settled deferred records");
}

/// The call whose output is rejected also closes a window, so health advises to discard the output instead of a skip.
#[test]
fn an_operator_discards_a_rejected_total() {
    // a flush follows the first two records, so that the rejected one closes a window of three
    let line = "v1 seed=1 members=1 inputs= own:records/at/500/57 \
        own:records/at/8000/5 own:records/at/8000/5 own:records/at/8000/5";
    check_story(2461, Story::Line(line), "the operator has discarded output");
}

/// Each restart of a failing actor chooses another start offset, or a loop stops pulling several partitions.
#[test]
#[ignore = "long run"]
fn neither_new_start_offsets_nor_the_turns_of_an_idle_stream_hide_a_stall() {
    // with one partition for each member, no other partition makes the member unready
    let line = "v1 seed=1 members=1 inputs= join/at/1000/0 join/at/2000/0";
    check_story(92808, Story::Line(line), "the stall is Some(OutageWithRestarts)");

    check_story(200773, Story::Drawn(COMBINATION_SEEDS + 200773), "the stall is Some(IdleLoop)");
}

/// An actor panics while its output is unstored, or retention has deleted its start offset.
#[test]
fn a_start_offset_after_a_panic_neither_loses_output_nor_restarts_the_retries() {
    check_story(408, Story::Drawn(COMBINATION_SEEDS + 408), "restarting the handler");

    let line = "v1 seed=120000008984 members=1 inputs= own:records/at/771/7004 own:records/at/1612/4804 \
        own:records/at/1878/9840 own:retention/at/10074/9373";
    check_story(8984, Story::Line(line), "orders-1 has nothing before 7");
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
