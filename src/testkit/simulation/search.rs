//! Runs many stories, and explains the first one that fails.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::{Mutex, PoisonError};

use super::chance::hash_of;
use super::execution::{BLOCKED, Outcome, Test, execute};
use super::report::{Cause, FailedStory, Failure, Report, Violation, counted};
use super::settings::Settings;
use super::shrinking::shrink;
use super::story::{Script, Story, Survey};
use super::trace::Line;

/// How many of the first stories run twice, to show that the application is repeatable.
const REPEATED_STORIES: usize = 3;
/// Shrinking ends after this many runs, with the smallest story that it has found. A limit of real time would
/// make the result depend on the machine.
const MOST_SHRINKING_RUNS: usize = 300;
/// It also ends once its runs have had this many events together, because a run with thousands of inputs
/// takes seconds.
const MOST_SHRINKING_EVENTS: usize = 500_000;
/// The seeds of stories lie below this number, to keep their lines short.
const SEEDS: u64 = 1_000_000_000;

const USUAL_CAUSES: &str = "The usual causes are the order of a HashMap or HashSet, a select! without \
                            `biased`, SystemTime::now, random numbers, and state that outlasts a story. Use \
                            a BTreeMap, Process::now and Process::random.";
const NEEDS_ALL_INPUTS: &str = "With fewer inputs the test fails even without a fault, so the story keeps \
                                them all. For a shorter one, derive your expectations from what \
                                run.inputs(..) returns.";

pub(super) struct Search<'a> {
    pub(super) test: &'a Test,
    pub(super) settings: &'a Settings,
    pub(super) requires_repeatable: bool,
}

/// How many stories to run, and how.
#[derive(Clone, Copy, Debug)]
pub(super) struct Extent {
    pub(super) seed: u64,
    pub(super) stories: usize,
    pub(super) threads: usize,
}

impl Search<'_> {
    pub(super) fn run(&self, script: &Script) -> Outcome {
        execute(self.test, self.settings, script)
    }

    /// Runs a story without faults, and then the others. The result does not depend on the number of threads.
    pub(super) fn check(&self, extent: Extent) -> Result<Report, Failure> {
        let seed_of = |number: usize| hash_of(extent.seed, &number.to_string()) % SEEDS;

        let calm = self.run_numbered(1, &Script::Calm { seed: seed_of(1) });
        let survey = Survey { targets: calm.targets.clone(), lasted: calm.lasted };
        let has_failed = AtomicBool::new(calm.violation.is_some());
        let mut report = calm.report.clone();

        let last_number = AtomicUsize::new(1);
        let outcomes = Mutex::new(Outcomes::default());
        let add =
            |number, outcome| outcomes.lock().unwrap_or_else(PoisonError::into_inner).add(number, outcome);
        if calm.violation.is_some() {
            add(1, calm);
        }

        // Numbers are taken in order, so every story before a failing one is run too.
        let work = || {
            while !has_failed.load(SeqCst) {
                let number = last_number.fetch_add(1, SeqCst) + 1;
                if number > extent.stories {
                    return;
                }

                let script = Script::Drawn { seed: seed_of(number), number, survey: survey.clone() };
                let outcome = self.run_numbered(number, &script);
                has_failed.fetch_or(outcome.violation.is_some(), SeqCst);
                add(number, outcome);
            }
        };
        std::thread::scope(|scope| {
            for _ in 0..extent.threads.min(extent.stories) {
                scope.spawn(work);
            }
        });

        let mut outcomes = outcomes.into_inner().unwrap_or_else(PoisonError::into_inner);
        if let Some((number, outcome)) = outcomes.failed.pop_first() {
            return Err(self.explain(&format!("Story {number} of {}", extent.stories), outcome));
        }

        report.add(&outcomes.passed);
        Ok(report)
    }

    fn run_numbered(&self, number: usize, script: &Script) -> Outcome {
        let mut outcome = self.run(script);

        if outcome.violation.is_none() && self.requires_repeatable && number <= REPEATED_STORIES {
            let difference = self.difference_from_repeat(&outcome);
            outcome.violation = difference.map(|text| Violation::new(Cause::Unrepeatable, "", text));
        }
        outcome
    }

    /// Runs a story again, and describes how that run differs.
    fn difference_from_repeat(&self, first: &Outcome) -> Option<String> {
        let second = self.run(&Script::Given(first.story.clone()));

        let [first_events, second_events] = [first, &second].map(events_with_end);
        let index = first_events.iter().zip(&second_events).position(|(first, second)| first != second)?;

        Some(format!(
            "The story is not repeatable. Two runs first differ here:\n  {}\n  {}\n{USUAL_CAUSES}",
            first_events[index], second_events[index]
        ))
    }

    /// Shrinks the story of a failed run, and describes it. `name` is how the description calls the story.
    pub(super) fn explain(&self, name: &str, outcome: Outcome) -> Failure {
        let violation = outcome.violation.clone().expect("only a failed run is explained");

        let is_final =
            matches!(violation.cause, Cause::Setup | Cause::Unrepeatable) || violation.identity == BLOCKED;
        if is_final {
            return failure(format!("{name} fails:"), outcome, None);
        }
        if let Some(difference) = self.difference_from_repeat(&outcome) {
            return failure(format!("{name} fails:"), outcome, Some(difference));
        }

        let mut budget = ShrinkingBudget::default();
        let mut failed = vec![outcome.clone()];
        let shrunk = shrink(&outcome.story, |story| {
            if !budget.allows_run() {
                return false;
            }

            let candidate = self.run(&Script::Given(story.clone()));
            budget.spend(&candidate);

            let fails_alike = candidate.violation.as_ref().is_some_and(|other| other.is_like(&violation));
            if fails_alike {
                failed.push(Outcome { story: story.clone(), ..candidate });
            }
            fails_alike
        });

        let heading =
            format!("{name} fails. It is shrunk from {} to {}:", size(&outcome.story), size(&shrunk.story));
        let smallest = failed.into_iter().rfind(|outcome| outcome.story == shrunk.story);

        let remarks = [shrunk.needs_all_inputs.then(|| NEEDS_ALL_INPUTS.to_owned()), budget.remark()];
        let remark = remarks.into_iter().flatten().reduce(|first, second| format!("{first}\n\n{second}"));

        failure(heading, smallest.expect("shrinking returns a story that has failed"), remark)
    }
}

/// Limits the runs of one shrinking.
#[derive(Default)]
struct ShrinkingBudget {
    runs: usize,
    events: usize,
    /// Shrinking has asked for a run beyond the limit.
    is_exceeded: bool,
}

impl ShrinkingBudget {
    fn allows_run(&mut self) -> bool {
        self.is_exceeded = self.runs >= MOST_SHRINKING_RUNS || self.events >= MOST_SHRINKING_EVENTS;
        !self.is_exceeded
    }

    fn spend(&mut self, outcome: &Outcome) {
        self.runs += 1;
        self.events += outcome.trace.events().len();
    }

    /// Says that shrinking was cut short, if it was.
    fn remark(&self) -> Option<String> {
        self.is_exceeded.then(|| {
            let runs = counted(self.runs, "run", "runs");
            format!(
                "Shrinking was cut short after {runs}, so a smaller story may fail too. Offer fewer \
                     inputs to find it."
            )
        })
    }
}

#[derive(Default)]
struct Outcomes {
    passed: Report,
    /// By the number of their story.
    failed: BTreeMap<usize, Outcome>,
}

impl Outcomes {
    fn add(&mut self, number: usize, outcome: Outcome) {
        if outcome.violation.is_some() {
            self.failed.insert(number, outcome);
        } else {
            self.passed.add(&outcome.report);
        }
    }
}

/// Describes a failed run as it is.
pub(super) fn failure(heading: String, outcome: Outcome, remark: Option<String>) -> Failure {
    let violation = outcome.violation.expect("only a failed run is described");
    let steps = outcome.trace.steps();

    Failure(Box::new(FailedStory { violation, story: outcome.story, steps, heading, remark }))
}

/// The events of a run, and a last line that says how it has ended. So no run is the beginning of another.
fn events_with_end(outcome: &Outcome) -> Vec<String> {
    let describe = |line: &Line| format!("at {:.3} s: {}", line.time.as_secs_f64(), line.text);
    let mut events: Vec<_> = outcome.trace.events().iter().map(describe).collect();

    events.push(match &outcome.violation {
        Some(violation) => format!("the story fails ({:?} {})", violation.cause, violation.identity),
        None => "the story passes".to_owned(),
    });
    events
}

fn size(story: &Story) -> String {
    let faults = counted(story.faults.len(), "fault", "faults");
    let inputs = counted(story.inputs.len(), "input", "inputs");

    format!("{faults} and {inputs}")
}
