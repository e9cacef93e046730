//! The seeds that combine the features of an application.

use troupe_simulation::{
    ALL_CHOICES, COMBINATION_SEEDS, Choice, MemberLog, Story, choices_of, command_for, run_story, unmet_pairs,
};
use troupe_ways::{Group, Way};

use crate::{assert_groups, check};

/// A story that adds nothing to what the seed's application does by itself.
const NO_FAULTS: &str = "v1 seed=1 members=1 inputs=";

/// Runs a combination through a story, whose event log must still contain the `event` for which it was chosen.
#[track_caller]
fn check_story(seed: u64, story: Story<'_>, event: &str) {
    let report = run_story(COMBINATION_SEEDS + seed, story, MemberLog::Included);

    let command = format!("{} --story '{}'", command_for(report.seed), report.story);
    assert!(report.wrong.is_none(), "{report}\nfor the full log, run: {command}");
    assert!(report.trace.iter().any(|line| line.contains(event)), "the log lacks {event:?}: {report}");
}

/// Asserts that the seeds pass, and have every supported pair of choices, way to consume and kind of group.
///
/// Runs half of the seeds on another thread, because these tests would otherwise end long after all others.
fn assert_all_meet(seeds: impl IntoIterator<Item = u64>) {
    let seeds = Vec::from_iter(seeds);
    let (first_half, second_half) = seeds.split_at(seeds.len() / 2);
    let check_each = |seeds: &[u64]| Vec::from_iter(seeds.iter().map(|seed| check(COMBINATION_SEEDS + seed)));

    let reports = std::thread::scope(|scope| {
        let other_thread = scope.spawn(|| check_each(first_half));
        let mut reports = check_each(second_half);
        reports.extend(other_thread.join().expect("a seed has failed"));
        reports
    });

    for way in Way::ALL {
        assert!(reports.iter().any(|report| report.ways.contains(&way)), "no seed has {way:?}");
    }
    assert_groups(&reports, |group| group != Group::Share);

    let met = Vec::from_iter(reports.into_iter().map(|report| report.met));
    assert_eq!(unmet_pairs(&met), []);
}

/// If a change of timing loses a pair, `cargo sim combinations` prints the choices of further seeds.
#[test]
fn fixed_combinations_pass_and_meet_every_way_group_and_supported_pair() {
    let low = [
        7077, 7176, 7567, 7629, 7765, 7803, 8984, 9038, 9087, 9141, 10431, 11537, 11569, 20165, 20394, 20714,
        20752, 40134, 40330, 42434, 42988, 47991, 50035, 50122, 50201, 50256, 50505, 52584, 52947, 54817,
        57195, 58542, 58574, 61667, 63804, 64471, 70148, 83996, 100017, 100127, 100541, 101507, 110031,
        200773,
    ];
    let with_all_choices = [
        61, 65, 431, 1230, 1240, 1439, 1455, 1568, 1755, 1864, 1871, 1875, 1951, 1984, 2183, 2279, 2328,
        2343, 2402, 2720, 10018, 10024, 10034, 10046, 10090, 20080, 20359, 20378, 20406, 20544, 20581, 20617,
        20653, 20728, 20749, 20825, 20880, 20881, 20910, 20930, 20996, 21033,
    ];
    let with_shared_actor = [
        30099, 30109, 30117, 30121, 30146, 30177, 30186, 30199, 30203, 30248, 30295, 30350, 30360, 30394,
        30426,
    ];
    let with_waits = [
        50396, 51683, 56629, 58003, 60423, 61149, 61422, 61913, 61924, 61971, 62726, 63175, 63374, 63495,
        63505, 70016, 70042,
    ];
    let with_supervised_actor_or_backpressure = [
        80042, 80071, 80163, 80226, 80267, 80429, 80497, 80538, 80557, 80597, 80655, 80770, 80883, 80937,
        81032, 81273, 81298, 81323,
    ];
    let with_disk = [90043, 90158, 90189, 90228, 90291, 90629];

    let high = with_all_choices.into_iter().chain(with_shared_actor).chain(with_waits).chain(with_disk);
    let high = high.chain(with_supervised_actor_or_backpressure).map(|number| ALL_CHOICES + number);
    assert_all_meet(low.into_iter().chain(high));
}

/// These seeds meet no pair that the default run lacks.
#[test]
fn an_idle_actor_that_has_ended_twice_raises_no_alarm_while_its_successor_runs() {
    let line =
        "v1 seed=122020271387 members=1 inputs= own:actor-end/at/10205/9103 own:actor-end/at/11295/5482";
    check_story(2020271387, Story::Line(line), "restarting the handler");
}

#[test]
fn an_end_right_after_each_answer_gives_up_no_record() {
    let line = "v1 seed=122000082230 members=1 inputs= own:actor-end/at/2190/7215 \
                own:actor-end/at/2920/5317 own:actor-end/at/3767/1732";
    check_story(2000082230, Story::Line(line), "restarting the actor");
}

#[test]
#[ignore = "long run: more seeds"]
fn further_fixed_combinations_pass() {
    let seeds = [
        7076, 7331, 7591, 7669, 7711, 9053, 9466, 9469, 20193, 20691, 30212, 30691, 32295, 42007, 42607,
        42718, 43002, 44150, 50069, 50200, 50312, 50677, 79362, 81888, 100003, 100110, 100146, 101095,
        101603, 120228, 120302, 120356, 120407, 120517, 120650, 121028, 121221, 121422,
    ];
    for seed in seeds {
        check(COMBINATION_SEEDS + seed);
    }
}

/// An actor with durable state panics before its seals commit, and its successor's first seal is aborted.
#[test]
fn an_abort_after_a_panic_does_not_report_a_changelog_as_lost() {
    for seed in [ALL_CHOICES + 1062, ALL_CHOICES + 1540] {
        check_story(seed, Story::Drawn(COMBINATION_SEEDS + seed), "the transaction was aborted");
    }
}

/// The output of deferred records is rejected at the last flush, or a stopped stream has no records left.
#[test]
fn a_job_reports_a_failed_last_flush_and_a_stop_is_no_false_alarm() {
    // the job itself adds the rejected record to these 15
    let line =
        "v1 seed=1 members=1 inputs= own:records/at/1000/14 own:records/at/2000/14 own:records/at/3000/14";
    check_story(33748, Story::Line(line), "has ended: Err(NotCommitted");

    check_story(31159, Story::Drawn(COMBINATION_SEEDS + 31176), "the calm waits for a stopped partition");
}

#[test]
fn a_job_ends_as_blocked_if_it_meets_rejected_output_behind_a_backlog() {
    let seed = ALL_CHOICES + 20_272_080;
    check_story(seed, Story::Drawn(COMBINATION_SEEDS + seed), "has ended: Err(Blocked");
}

#[test]
fn an_operator_dead_letters_a_replayed_record_whose_output_is_committed() {
    let seed = ALL_CHOICES + 20_271_317;
    check_story(
        seed,
        Story::Drawn(COMBINATION_SEEDS + seed),
        "the operator's DeadLetter(3) on orders-1: [Ok",
    );
}

/// The records that keep arriving in a delayed topic are not due, while earlier ones fail and the stream restarts.
#[test]
fn later_records_that_are_not_due_hide_no_stall() {
    let seed = ALL_CHOICES + 20_270_776;
    check_story(seed, Story::Drawn(COMBINATION_SEEDS + seed), "the stall is Some(OutageWithRestarts)");
}

#[test]
fn an_application_replaces_its_ended_actors_and_loses_no_record() {
    let line = "v1 seed=120000057195 members=1 inputs= own:records/at/2912/6131";
    check_story(57195, Story::Line(line), "replaces its Attached actor: Ok");

    let line = "v1 seed=120000118586 members=1 inputs= own:records/at/1918/2751 own:records/at/2269/5918";
    check_story(118_586, Story::Line(line), "replaces its Mailbox actor: Ok");
}

/// The backlog has a record that ends the actor, while the calls of other streams await.
#[test]
fn a_record_that_ends_a_shared_actor_takes_no_other_with_it() {
    let attached = ALL_CHOICES + 30_183;
    check_story(attached, Story::Line(NO_FAULTS), "replaces its Attached actor: Ok");

    let attached_with_supervisor = ALL_CHOICES + 30_121;
    check_story(attached_with_supervisor, Story::Line(NO_FAULTS), "2@7 ends the actor");

    let mailbox_with_supervisor = ALL_CHOICES + 30_190;
    check_story(mailbox_with_supervisor, Story::Line(NO_FAULTS), "the supervisor restarts the actor");
}

/// An actor of `send_to` under actix's `Supervisor` stops by itself three times during the calls of a
/// record that has two retries.
#[test]
fn the_end_that_makes_a_record_one_of_several_suspects_uses_up_no_retry() {
    check(COMBINATION_SEEDS + ALL_CHOICES + 30_292);
}

/// The record's call fails and stops the actor of `send_to`, whose stream then waits for a replacement.
#[test]
fn the_failures_of_a_record_outlast_the_wait_for_a_new_actor() {
    check(COMBINATION_SEEDS + ALL_CHOICES + 32_273);
}

#[test]
fn no_waiting_request_fails_when_a_supervised_actor_ends_or_cannot_start() {
    for (number, event) in [(80_770, "a request ends the actor: Panic"), (80_042, "has failed to start")] {
        let seed = ALL_CHOICES + number;
        check_story(seed, Story::Drawn(COMBINATION_SEEDS + seed), event);
    }
}

#[test]
fn the_error_of_a_released_call_gives_up_no_record() {
    for seed in [ALL_CHOICES + 80_071, ALL_CHOICES + 81_032] {
        check_story(seed, Story::Drawn(COMBINATION_SEEDS + seed), "is released");
    }
}

#[test]
fn an_end_outside_any_call_of_an_attached_actor_blames_no_record() {
    let line = "v1 seed=1 members=1 inputs= own:actor-end/at/700/1 own:actor-end/at/1400/2 \
        own:actor-end/at/2100/3";
    check_story(ALL_CHOICES + 30_002, Story::Line(line), "the actor ends outside any call");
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
#[ignore = "long run: more seeds"]
fn many_more_combinations_pass() {
    let first = troupe_audit::seed(81_000) + ALL_CHOICES;
    // these choices are too rare to meet every other one otherwise
    let with = |choice| {
        (first + 2_000..).filter(move |seed| choices_of(COMBINATION_SEEDS + seed).contains(&choice)).take(300)
    };
    let rare = [
        Choice::Reordering,
        Choice::Replies,
        Choice::DurableState,
        Choice::SharedActor,
        Choice::SupervisedActor,
        Choice::Backpressure,
        Choice::FedBy,
        Choice::OnDisk,
        Choice::Delay,
    ]
    .into_iter()
    .flat_map(with);

    assert_all_meet((first..).take(2_000).chain(rare));
}

/// The operator seeks past a record with rejected output, just after the application's actor has ended.
#[test]
fn a_seek_that_follows_the_advice_loses_nothing_while_the_actor_is_replaced() {
    let seed = ALL_CHOICES + 82_512;
    check_story(seed, Story::Drawn(COMBINATION_SEEDS + seed), "the operator has given up");
}

/// An eager rebalance revokes a paused partition, and returns it after the operator has resumed it.
#[test]
fn an_operators_resume_during_a_rebalance_ends_the_pause() {
    let seed = ALL_CHOICES + 82_636;
    check_story(seed, Story::Drawn(COMBINATION_SEEDS + seed), "action=\"pause\"");
}
