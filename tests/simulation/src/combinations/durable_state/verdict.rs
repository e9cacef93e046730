//! Compares the committed state with the committed input, output and dead letters.
//!
//! The changelog is read as the manual describes its format, and without Troupe's own restore.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use tokio::time::{Instant, sleep};
use troupe_ways::CHANGELOG;

use super::{CALLS, FIRED, GRACE, REMINDER, delay_in_record_time, sets_timer};
use crate::combinations::Choice::{Emits, RecordTime};
use crate::combinations::journal::{self, Call};
use crate::combinations::{Id, RECOVERY_TIMEOUT, Scene};

/// The first byte of a value's key in a changelog.
const VALUE: u8 = 1;
/// The first byte of a timer's key.
const TIMER: u8 = 2;

/// The committed state of all partitions.
#[derive(Default)]
struct Committed {
    record_calls: Vec<Call>,
    timer_calls: Vec<Call>,
    pending_timers: Vec<Id>,
}

impl Committed {
    fn read(scene: &Scene) -> Self {
        let mut latest = BTreeMap::new();
        for record in scene.cluster.records(CHANGELOG) {
            latest.insert((record.partition, record.key.clone()), record);
        }

        let mut state = Self::default();
        for record in latest.values().filter(|record| record.value.is_some()) {
            let key = record.key.as_deref().unwrap_or_default();

            match key_within(key, VALUE, CALLS) {
                Some(FIRED) => state.timer_calls.extend(parse_list(&record.text())),
                Some(_) => state.record_calls.extend(parse_list(&record.text())),
                None => state.pending_timers.extend(key_within(key, TIMER, REMINDER).and_then(Id::parse)),
            }
        }
        state
    }
}

/// The application's part of a changelog record's key, if that has this kind and name.
fn key_within<'a>(key: &'a [u8], kind: u8, name: &str) -> Option<&'a str> {
    let rest = key.strip_prefix(&[kind, name.len() as u8])?;
    str::from_utf8(rest).ok()?.strip_prefix(name)
}

fn parse_list(list: &str) -> Vec<Call> {
    let parse = |item: &str| {
        let (input, attempt) = item.split_once('/')?;
        Some(Call { input: Id::parse(input)?, attempt: attempt.parse().ok()? })
    };
    list.split_whitespace().map(|item| parse(item).expect("the actor writes only calls")).collect()
}

fn attempts_with(input: Id, calls: &[Call]) -> Vec<u64> {
    calls.iter().filter(|call| call.input == input).map(|call| call.attempt).collect()
}

/// Waits until every committed timer has fired, which must need no further input.
pub async fn await_timers(scene: &Scene) -> Result<(), String> {
    let began = Instant::now();

    while let Some(input) = Committed::read(scene).pending_timers.pop() {
        if began.elapsed() >= RECOVERY_TIMEOUT {
            return Err(format!("stalled timer: that of {input} has not fired"));
        }
        sleep(Duration::from_secs(2)).await;
    }
    Ok(())
}

/// Checks that the write, the timer and the output of each input have taken effect together, and once.
pub fn check(scene: &Scene) -> Result<(), String> {
    let state = Committed::read(scene);
    let outputs = journal::outputs(scene);
    let letters = journal::dead_letters(scene);
    let journal = scene.journal();

    for Call { input, attempt } in state.record_calls.iter().chain(&state.timer_calls) {
        if journal.failed_attempts.contains(attempt) {
            return Err(format!("state of a failed attempt: {attempt} has written for {input}"));
        }
    }

    for input in scene.inputs() {
        let written = attempts_with(input, &state.record_calls);
        let has_letter = letters.contains(&input);

        if written.is_empty() && !has_letter && !journal.is_skipped(input) {
            return Err(format!("lost state: {input} is committed without its write"));
        }
        if written.len() > 1 {
            return Err(format!("repeated state: the attempts {written:?} have written for {input}"));
        }
        if has_letter && !written.is_empty() {
            return Err(format!("state of a dead letter: {written:?} has written for {input}"));
        }

        let emitted = attempts_with(input, &outputs);
        if scene.has(Emits) && emitted != written {
            return Err(format!(
                "state unlike output: for {input}, {written:?} wrote and {emitted:?} emitted"
            ));
        }

        // a job leaves its later timers for the next run
        let pending = usize::from(state.pending_timers.contains(&input));
        let fired = attempts_with(input, &state.timer_calls).len();
        let set = if sets_timer(input) { written.len() } else { 0 };
        if pending + fired != set {
            return Err(format!("wrong timers: {input} has {set} set, {pending} pending and {fired} fired"));
        }
    }

    if scene.has(RecordTime) { check_order(&state, &journal.record_times) } else { Ok(()) }
}

/// Checks that no record has overtaken a timer whose time is before its own by the grace. Attempts are numbered in their order.
fn check_order(state: &Committed, times: &BTreeMap<Id, SystemTime>) -> Result<(), String> {
    for setter in state.record_calls.iter().filter(|call| sets_timer(call.input)) {
        let due = times[&setter.input] + delay_in_record_time(setter.input);
        let fired = attempts_with(setter.input, &state.timer_calls).pop();

        let overtakes = |call: &&Call| {
            let is_later = call.input.0 == setter.input.0 && call.attempt > setter.attempt;
            is_later
                && times[&call.input] >= due + GRACE
                && fired.is_none_or(|attempt| attempt > call.attempt)
        };
        if let Some(Call { input, .. }) = state.record_calls.iter().find(overtakes) {
            return Err(format!("overtaken timer: {input} was handled before the timer of {}", setter.input));
        }
    }
    Ok(())
}
