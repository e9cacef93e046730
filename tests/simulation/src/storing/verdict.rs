//! Compares the inputs with what the store and the topics hold at the end of a run.

use std::collections::BTreeMap;

use super::input::{DEAD_LETTERS, Input, Kind, OUTPUT};
use super::plan::{Feature, Recipe};
use super::scene::Scene;

/// What exists for one input.
#[derive(Clone, Copy, Debug, Default)]
struct Outcome {
    /// Its results in the store.
    stored: usize,
    /// The committed records of the output topic that cover it.
    emitted: usize,
    letters: usize,
}

/// Whether the policy or the operator may skip or dead-letter an input.
pub fn may_be_given_up(scene: &Scene, input: Input) -> bool {
    match input.kind(&scene.plan) {
        Kind::Bad => true,
        // rejected output costs an input only if it is the output of that input alone
        Kind::Oversized => scene.journal().sole_inputs.contains(&input),
        Kind::Good | Kind::NeedsRetry => false,
    }
}

/// Checks that no good input is given up, and that no result counts twice where the recipe rules that out. This holds at
/// any time.
pub fn check_nothing_is_wrong(scene: &Scene) -> Result<(), String> {
    let plan = &scene.plan;
    // a record that is sent to the retry topic twice has two offsets there
    let may_store_twice =
        plan.has(Feature::RetryTopic) && !matches!(plan.recipe, Recipe::UniqueKey | Recipe::Buffer);

    for (input, Outcome { stored, emitted, letters }) in outcomes(scene) {
        if letters > 0 && !may_be_given_up(scene, input) {
            return Err(format!("good input given up: {input} has a dead letter"));
        }
        let is_distrusted = scene.journal().distrusted.contains(&input.partition);
        if stored > 1 && !is_distrusted && !(may_store_twice && input.kind(plan) == Kind::NeedsRetry) {
            return Err(format!("counted twice: the store has {stored} results of {input}"));
        }
        if emitted > 0 && input.kind(plan) == Kind::Bad {
            return Err(format!("output without a result: {input} is bad, but is in an output record"));
        }
        if emitted > 1 && plan.has(Feature::Transactions) {
            return Err(format!("committed twice: {input} is in {emitted} output records"));
        }
        if letters > 1 && plan.has(Feature::Transactions) {
            return Err(format!("given up twice: {input} has {letters} dead letters"));
        }
    }

    Ok(())
}

/// Checks that each input has its result and its output, or its letter, or was skipped by the operator. This holds once
/// those inputs are committed.
pub fn check_nothing_is_lost(scene: &Scene, inputs: impl IntoIterator<Item = Input>) -> Result<(), String> {
    let outcomes = outcomes(scene);
    let mut lost = Vec::new();
    for input in inputs {
        if !is_accounted_for(scene, input, outcomes[&input]) {
            lost.push(input);
        }
    }

    let Some(first) = lost.first() else { return Ok(()) };
    Err(format!(
        "lost: {} of {} inputs have neither their result nor a letter; the first is {first} ({:?}, {:?})",
        lost.len(),
        outcomes.len(),
        first.kind(&scene.plan),
        outcomes[first]
    ))
}

fn is_accounted_for(scene: &Scene, input: Input, outcome: Outcome) -> bool {
    let plan = &scene.plan;
    let has_result = match plan.recipe {
        Recipe::Windows => outcome.emitted > 0,
        _ if plan.has(Feature::Emits) => outcome.stored > 0 && outcome.emitted > 0,
        _ => outcome.stored > 0,
    };
    let is_skipped = scene.journal().skipped.contains(&input);
    let is_given_up_with_total = input.kind(plan) == Kind::Oversized && may_lack_total(scene, input);

    has_result || outcome.letters > 0 || is_skipped || is_given_up_with_total
}

/// Whether the policy or the operator has chosen to do without the rejected total of this input. The other totals of its
/// window have no such excuse.
fn may_lack_total(scene: &Scene, input: Input) -> bool {
    let plan = &scene.plan;
    let is_skipped_by_policy = plan.skips_rejected_output() && may_be_given_up(scene, input);
    let is_discarded_by_operator =
        scene.journal().discarded_windows.range(Input { offset: 0, ..input }..=input).next().is_some();

    plan.has(Feature::DiscardsRejectedTotals) || is_skipped_by_policy || is_discarded_by_operator
}

fn outcomes(scene: &Scene) -> BTreeMap<Input, Outcome> {
    let mut outcomes: BTreeMap<_, _> = scene.inputs().map(|input| (input, Outcome::default())).collect();

    for input in scene.store.tables().results() {
        outcomes.entry(input).or_default().stored += 1;
    }

    for record in scene.records(OUTPUT) {
        for input in record.text().split(' ').filter_map(Input::parse) {
            outcomes.entry(input).or_default().emitted += 1;
        }
    }

    for record in scene.records(DEAD_LETTERS) {
        let letter = record.dead_letter().expect("the topic has only dead letters");
        let input =
            Input::parse(&String::from_utf8_lossy(letter.value())).expect("a letter has its input's value");
        outcomes.entry(input).or_default().letters += 1;
    }

    outcomes
}
