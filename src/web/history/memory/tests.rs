use super::*;
use crate::web::picture::{Member, Partition, with_other_processes};

fn reported(place: &str, text: &str, lasts: bool) -> ((String, String), Reported) {
    (("a".to_owned(), place.to_owned()), Reported { text: text.to_owned(), lasts, is_listed: false })
}

fn group(at: i64, lags: &[(i32, i64)], records: u64) -> Group {
    let partition =
        |(number, lag): &(i32, i64)| (*number, Partition { lag: Some(*lag), ..Partition::default() });
    let member = Member { here: true, records, ..Member::default() };
    let mut group = Group { at, ..Group::default() };
    group.topics.insert("t".to_owned(), lags.iter().map(partition).collect());
    group.members.insert("a".to_owned(), member);
    group
}

fn key(number: i32) -> (String, i32) {
    ("t".to_owned(), number)
}

#[test]
fn a_trend_appears_after_a_few_seconds_and_ignores_noise() {
    let mut memory = Memory::default();
    let mut told = Vec::new();
    for turn in 0..40 {
        let noise = if turn % 2 == 0 { 100 } else { 0 };
        let mut group = group(turn * 2000, &[(0, turn * 20), (1, noise)], 0);
        memory.note(&mut group, Problems::new());
        told.push((group.topics["t"][&0].trend, group.topics["t"][&1].trend));
    }
    assert_eq!(told[3], (None, None));
    assert_eq!(told[39].0, Some(10.0));
    assert!(told[39].1.is_some_and(|noise| noise.abs() < 0.5), "{:?}", told[39]);
}

#[test]
fn the_lag_of_a_burst_falls_as_soon_as_two_samples_show_that() {
    let mut memory = Memory::default();
    let mut trend_after = |second: i64, lag: i64| {
        let mut group = group(second * 1000, &[(0, lag)], 0);
        memory.note(&mut group, Problems::new());
        group.topics["t"][&0].trend
    };

    for second in (0..60).step_by(2) {
        trend_after(second, 0);
    }
    let trends = [0, 2, 4, 6].map(|second| trend_after(60 + second, 1_600 - 40 * second));
    assert!(trends[0] > Some(0.0), "{trends:?}");
    assert_eq!(trends[2..], [Some(-40.0); 2]);
}

#[test]
fn a_partition_has_a_rate_while_its_position_advances_under_one_claim() {
    let mut memory = Memory::default();
    let mut rate = |second: i64, since: i64, acked: i64| {
        let mut group = group(second * 1000, &[(0, 0)], 0);
        let partition = group.topics.get_mut("t").and_then(|all| all.get_mut(&0)).unwrap();
        (partition.since, partition.acked) = (Some(since), Some(acked));

        memory.note(&mut group, Problems::new());
        group.topics["t"][&0].rate
    };

    let rates = [rate(0, 1, 10), rate(2, 1, 90), rate(4, 1, 90), rate(6, 1, 5), rate(8, 2, 900)];
    assert_eq!(rates, [None, Some(40.0), Some(0.0), None, None]);
}

#[test]
fn memory_is_bounded_whatever_happens() {
    let mut memory = Memory::default();
    let many: Vec<_> = (0..2_500).map(|number| (number, 1)).collect();
    for turn in 0..1000 {
        let few = [(0, turn)];
        let mut group = group(turn * 2000, if turn < 2 { &many } else { &few }, 0);
        let rebalance = Rebalance { at: turn, ..Rebalance::default() };
        group.rebalances.insert(rebalance.key(), rebalance);
        memory.note(&mut group, [reported(&format!("place {turn}"), "it fails", true)].into());
        assert!(memory.lags.len() <= PARTITIONS);
        assert!(group.rebalances.len() <= REBALANCES && group.errors.len() <= ERRORS);
    }
    assert_eq!((memory.totals.len(), memory.times.len()), (TOTALS, LAGS));
    assert_eq!(memory.lags.len(), 1, "those that have gone are forgotten");
    assert_eq!(memory.lags[&key(0)].len(), LAGS);
    assert_eq!(memory.reported.len(), 1);
}

#[test]
fn an_error_is_noted_when_its_text_changes_and_ends_when_it_goes() {
    let mut memory = Memory::default();
    let mut note = |at, texts: &[(&str, &str)]| {
        let mut group = group(at, &[], 0);
        memory.note(&mut group, texts.iter().map(|(place, text)| reported(place, text, true)).collect());
        let told = |error: &Problem| (error.at, error.until, error.text.clone());
        group.errors.values().map(told).collect::<Vec<_>>()
    };
    note(1, &[("x", "one"), ("y", "two")]);
    note(2, &[("x", "one"), ("y", "two")]);
    assert_eq!(
        note(3, &[("x", "other")]),
        [(1, Some(3), "one".to_owned()), (1, Some(3), "two".to_owned()), (3, None, "other".to_owned()),]
    );
    assert_eq!(note(4, &[])[2], (3, Some(4), "other".to_owned()));
}

#[test]
fn a_past_error_is_recorded_once_and_closed() {
    let mut memory = Memory::default();
    let mut note = |at, lasts| {
        let mut group = group(at, &[], 0);
        memory.note(&mut group, [reported("broker 1", "connection reset", lasts)].into());
        group.errors.values().map(|error| (error.at, error.until)).collect::<Vec<_>>()
    };
    assert_eq!(note(1, true), [(1, None)]);
    // `last_error` stays set after the reconnection
    assert_eq!([note(2, false), note(3, false)], [[(1, Some(2))], [(1, Some(2))]]);
}

#[test]
fn a_burst_of_errors_does_not_evict_earlier_ones() {
    let mut memory = Memory::default();
    let mut note = |at, problems: Problems| {
        let mut group = group(at, &[], 0);
        memory.note(&mut group, problems);
        group.errors
    };
    let cause = || reported("broker 1", "it is gone", true);
    note(1, [cause()].into());
    let all = || {
        (0..300).map(|number| reported(&format!("t {number}"), "no leader", true)).chain([cause()]).collect()
    };
    let first = note(2, all());
    assert_eq!(first.values().next().map(|error| &*error.text), Some("it is gone"));
    for at in 3..10 {
        assert_eq!(note(at, all()), first);
    }
    assert!(note(10, Problems::new()).values().all(|error| error.until == Some(10)));
}

#[test]
fn rates_are_of_two_samples_and_never_below_zero() {
    let mut memory = Memory::default();
    let mut rate = |at, records| {
        let mut group = group(at, &[], records);
        memory.note(&mut group, Problems::new());
        group.totals.records
    };
    assert_eq!([rate(1000, 500), rate(3000, 1500), rate(5000, 20), rate(7000, 40)], [0.0, 500.0, 0.0, 10.0]);
}

#[test]
fn joins_and_departures_are_found_between_reads() {
    let mut memory = Memory::default();
    let mut note = |at: i64, read: i64, ids: &[&str]| {
        let member = |id: &&str| ((*id).to_owned(), Member { since: Some(at - 1), ..Member::default() });
        let members = ids.iter().map(member).collect();
        let mut group = Group { at, read: Some(read), members, ..Group::default() };
        memory.note(&mut group, Problems::new());
        group.changes.into_values().map(|it| (it.at, it.member, it.came)).collect::<Vec<_>>()
    };
    assert_eq!(note(10, 1, &["a", "b"]), []);
    // the group has not been read again
    assert_eq!(note(20, 1, &["a"]), []);
    assert_eq!(note(30, 2, &["a", "c"]), [(29, "c".to_owned(), true), (30, "b".to_owned(), false)]);
}

#[test]
fn a_member_that_learns_its_id_at_the_coordinator_has_not_left() {
    let mut memory = Memory::default();
    let mut joining = Group { read: Some(1), ..group(10, &[], 0) };
    joining.members.insert("client-7f3a".into(), Member::default());
    memory.note(&mut joining, Problems::new());

    let mut joined = Group { read: Some(2), ..group(20, &[], 0) };
    joined.members.get_mut("a").unwrap().ids.push("client-7f3a".into());
    memory.note(&mut joined, Problems::new());

    assert_eq!(joined.changes, BTreeMap::new());
}

/// The group at `second`, with a member elsewhere that has committed `committed`, while 90 records arrive each second.
fn elsewhere(memory: &mut Memory, second: i64, committed: i64) -> Group {
    let mut group = group(second * 1000, &[(0, 50_000 + 90 * second - committed)], 0);
    group.read = Some(group.at);
    group.members.insert("b".to_owned(), Member::default());
    let partition = group.topics.get_mut("t").and_then(|all| all.get_mut(&0)).unwrap();
    (partition.member, partition.committed) = ("b".to_owned(), Some(committed));
    memory.note(&mut group, Problems::new());
    group
}

#[test]
fn a_member_elsewhere_that_catches_up_is_not_shown_as_falling_behind_between_its_commits() {
    let mut memory = Memory::default();
    for second in (0..300).step_by(2) {
        let group = elsewhere(&mut memory, second, 160 * (second - second % 60));
        let Partition { trend, age, .. } = group.topics["t"][&0];
        let expected = (second >= 120).then_some((-70.0, 160.0)).unzip();
        assert_eq!((trend, group.totals.records_elsewhere), expected, "at {second} s");
        assert_eq!(age, (second >= 60).then_some(second % 60 + 2));
    }
}

#[test]
fn a_member_elsewhere_that_stops_committing_is_shown_as_falling_behind() {
    let mut memory = Memory::default();
    let groups: Vec<_> = (0..=60).map(|turn| elsewhere(&mut memory, turn * 2, 320 * turn.min(10))).collect();
    let shown = |turn: usize| (groups[turn].topics["t"][&0].trend, groups[turn].totals.records_elsewhere);
    assert_eq!([shown(10), shown(60)], [(Some(-70.0), Some(160.0)), (Some(90.0), Some(0.0))]);
    assert_eq!(shown(15).1, Some(0.0), "an owner that committed every 2 s has stopped after 10 s");
}

/// The second at which the page first flags a partition of another member, whose commit and log end at each second are given.
fn first_standstill(retry_delay: i64, position: impl Fn(i64) -> (Option<i64>, i64)) -> Option<i64> {
    let mut memory = Memory::default();

    (0..900).step_by(2).find(|second| {
        let (committed, end) = position(*second);
        let lag = committed.map(|committed| end - committed);
        let partition =
            Partition { member: "b".into(), committed, end: Some(end), lag, ..Partition::default() };

        let mut group = group(second * 1000, &[], 0);
        group.read = Some(group.at);
        group.topics.insert("t".into(), [(0, partition)].into());
        group.retry_delays.insert("t".into(), retry_delay * 1000);
        memory.note(&mut group, Problems::new());

        let picture = with_other_processes([("0".into(), group)].into(), "here", None);
        let state = serde_json::to_value(picture["0"].topics["t"][&0].state).unwrap();
        assert!(state == "unknown" || state == "standstill", "{state}");
        state == "standstill"
    })
}

#[test]
fn a_commit_that_stands_still_beside_lag_is_flagged_after_twice_its_usual_interval() {
    let committing_every = |interval: i64| move |second: i64| (Some(second.min(300) / interval), 1_000);

    assert_eq!(first_standstill(0, committing_every(2)), Some(308));
    assert_eq!(first_standstill(0, committing_every(30)), Some(358));
    assert_eq!(first_standstill(0, |_| (Some(5), 6)), Some(90), "no interval is known");
    assert_eq!(first_standstill(0, |_| (None, 6)), Some(90), "the owner has stopped at its first record");
}

#[test]
fn an_idle_or_slowly_committing_owner_and_a_retry_that_is_not_due_are_not_flagged() {
    assert_eq!(first_standstill(0, |_| (Some(6), 6)), None);
    assert_eq!(first_standstill(0, |_| (None, 0)), None);
    assert_eq!(first_standstill(0, |second| (Some(second / 60), 1_000)), None);
    assert_eq!(first_standstill(600, |_| (Some(5), 6)), Some(690));
}
