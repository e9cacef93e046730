//! The seeds that combine the features of an application.

use troupe_simulation::{COMBINATION_SEEDS, Choice, choices_of, replay, unmet_pairs};

use crate::check;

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
        83996, 100003, 100017, 100110, 100127, 100146, 100541, 101095, 101507, 101603, 110031,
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
