//! Checks that the failure policy gives up a record only for its own failures, and that it meets the record which
//! always ends the actor.

use std::collections::{BTreeMap, BTreeSet};

use crate::combinations::Choice::*;
use crate::combinations::application::{FATAL_RECORD, REFUSED_RECORD, has_rejected_output};
use crate::combinations::journal::dead_letters;
use crate::combinations::{Id, RETRIES, Scene};

/// How many actors the fatal record may end before it meets the policy. One owner needs at most four, and as many for
/// the retry topic. Kills, hand-overs and aborted transactions begin that again.
const MOST_FATAL_CALLS: u32 = 50;

/// What the calls of the application's actors have shown of each input.
#[derive(Default)]
pub struct Evidence {
    /// How many calls of each input may count as failed attempts.
    failures: BTreeMap<Id, u32>,
    /// The delivered inputs for which a policy needs no retry.
    hopeless: BTreeSet<Id>,
    fatal_calls: u32,
}

pub fn note_call(scene: &Scene, inputs: &[Id]) {
    let is_hopeless = |&input: &Id| {
        let is_refused = input == REFUSED_RECORD && scene.has(FailingCalls);
        is_refused || (has_rejected_output(input) && scene.has(RejectedWrites))
    };

    scene.journal().evidence.hopeless.extend(inputs.iter().copied().filter(is_hopeless));
}

pub fn note_failure(scene: &Scene, inputs: &[Id]) {
    let mut journal = scene.journal();

    for &input in inputs {
        *journal.evidence.failures.entry(input).or_default() += 1;
    }
}

/// Counts an end that the fatal record causes, and fails if there have been too many.
pub fn note_fatal_call(scene: &Scene, inputs: &[Id]) -> Result<(), String> {
    let mut journal = scene.journal();

    // Without a policy or after a stop, a record is tried again until the operator skips it.
    if scene.has(NoPolicy) || inputs.iter().any(|input| journal.stopped.contains(input)) {
        return Ok(());
    }

    journal.evidence.fatal_calls += 1;
    if journal.evidence.fatal_calls > MOST_FATAL_CALLS {
        return Err(format!(
            "endless ends: {FATAL_RECORD} has ended {MOST_FATAL_CALLS} actors, and is still retried"
        ));
    }
    Ok(())
}

/// Checks each input that the policy has given up, if all processes have used an actor of the application.
pub fn check(scene: &Scene) -> Result<(), String> {
    let journal = scene.journal();
    if !journal.ways.iter().all(|way| way.uses_existing_actor() || way.uses_supervised_actor()) {
        return Ok(());
    }

    let mut lettered = dead_letters(scene);
    lettered.retain(|input| !journal.lettered_by_operator.contains(input));
    let retried =
        Vec::from_iter(scene.records(RETRIES).iter().filter_map(|record| Id::parse(&record.text())));

    let retries = journal.fewest_retries.unwrap_or(0);
    let check_each = |inputs: Vec<Id>, fate: &str| {
        for input in inputs {
            let failures = journal.evidence.failures.get(&input).copied().unwrap_or(0);

            if failures <= retries && !journal.evidence.hopeless.contains(&input) {
                return Err(format!(
                    "good record given up: {input} {fate} after {failures} failures of its own, with {retries} retries"
                ));
            }
        }
        Ok(())
    };

    check_each(lettered, "is a dead letter")?;
    check_each(retried, "is in the retry topic")?;
    check_each(Vec::from_iter(journal.skipped.keys().copied()), "is skipped")?;
    check_each(Vec::from_iter(journal.stopped.iter().copied()), "has stopped its partition")
}
