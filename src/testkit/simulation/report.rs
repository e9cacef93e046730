//! What a simulation tells its test: a report if all stories pass, and otherwise a failure.

use std::collections::BTreeMap;
use std::fmt;

use super::fault::{AnyFault, Fault};
use super::story::Story;
use super::trace::Line;

/// A story that is longer than this is printed without its middle.
const MOST_STEPS: usize = 60;

/// What the stories of a [`Simulation`](super::Simulation) have tried. Its text has one line for each kind of
/// fault.
#[derive(Clone, Debug, Default)]
pub struct Report {
    pub(super) stories: usize,
    pub(super) faults: BTreeMap<AnyFault, usize>,
    /// The faults that a story had planned, but whose effect, member or transaction never came.
    pub(super) missed_faults: usize,
    pub(super) effects: usize,
    pub(super) late_effects: usize,
    pub(super) redeliveries: usize,
}

impl Report {
    /// Returns the number of stories.
    pub fn stories(&self) -> usize {
        self.stories
    }

    /// Returns how often a kind of fault has occurred.
    pub fn faults(&self, fault: Fault) -> usize {
        self.faults.get(&fault.into()).copied().unwrap_or(0)
    }

    /// Returns how many effects were applied.
    pub fn effects(&self) -> usize {
        self.effects
    }

    /// Returns how many effects were applied late because of [`Fault::LateEffect`] or [`Fault::Zombie`].
    pub fn late_effects(&self) -> usize {
        self.late_effects
    }

    /// Returns how often a group has received an input again, as a retry or after a fault.
    pub fn redeliveries(&self) -> usize {
        self.redeliveries
    }

    pub(super) fn all_faults(&self) -> usize {
        self.faults.values().sum()
    }

    pub(super) fn add(&mut self, other: &Self) {
        self.stories += other.stories;
        self.missed_faults += other.missed_faults;
        self.effects += other.effects;
        self.late_effects += other.late_effects;
        self.redeliveries += other.redeliveries;

        for (fault, count) in &other.faults {
            *self.faults.entry(fault.clone()).or_default() += count;
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} passed, with {}, {} ({} late) and {}.",
            counted(self.stories, "story", "stories"),
            counted(self.redeliveries, "redelivery", "redeliveries"),
            counted(self.effects, "effect", "effects"),
            self.late_effects,
            counted(self.all_faults(), "fault", "faults"),
        )?;

        for (fault, count) in &self.faults {
            write!(f, "\n{count:6} {}", fault.name().escape_debug())?;
        }

        if self.missed_faults > 0 {
            let missed = counted(self.missed_faults, "further fault", "further faults");
            write!(f, "\n{missed} found nothing to hit.")?;
        }
        if self.effects == 0 {
            write!(
                f,
                "\nNo fault was aimed at a write or a call of the application. Wrap those in Process::effect."
            )?;
        }
        Ok(())
    }
}

/// Why a story has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cause {
    /// An assertion of the test, or a condition of [`Run::always`](super::Run::always), does not hold.
    Check,
    /// A handler or another task of the application has panicked.
    Panic,
    /// Records stay uncommitted although every fault has ended, or the application blocks its thread.
    Stall,
    /// A process could not start or has ended with an error, although no fault had occurred. A job that the
    /// story has shut down does not count.
    Exit,
    /// The same story has run in two different ways.
    Unrepeatable,
    /// The test is incomplete, for example because it never calls [`Run::finish`](super::Run::finish), or it
    /// does what a simulation cannot run, such as opening a socket.
    Setup,
}

/// What has ended one run of a story.
#[derive(Clone, Debug)]
pub(super) struct Violation {
    pub(super) cause: Cause,
    /// Tells violations of one cause apart, such as the name of a check or the place of a panic. Unlike the
    /// message, it stays the same while the story shrinks.
    pub(super) identity: String,
    pub(super) message: String,
}

impl Violation {
    pub(super) fn new(cause: Cause, identity: impl Into<String>, message: impl Into<String>) -> Self {
        Self { cause, identity: identity.into(), message: message.into() }
    }

    pub(super) fn is_like(&self, other: &Self) -> bool {
        self.cause == other.cause && self.identity == other.identity
    }
}

/// A failing story of a [`Simulation`](super::Simulation), after shrinking. Its text tells the story step by
/// step.
#[derive(Clone)]
pub struct Failure(pub(super) Box<FailedStory>);

#[derive(Clone)]
pub(super) struct FailedStory {
    pub(super) violation: Violation,
    pub(super) story: Story,
    pub(super) steps: Vec<Line>,
    /// The sentence before the steps.
    pub(super) heading: String,
    /// Advice after the violation.
    pub(super) remark: Option<String>,
}

impl Failure {
    /// Returns why the story has failed.
    pub fn cause(&self) -> Cause {
        self.0.violation.cause
    }

    /// Returns what has gone wrong, such as the text of an assertion, without the story.
    pub fn message(&self) -> &str {
        &self.0.violation.message
    }

    /// Returns the number of faults in the story.
    pub fn faults(&self) -> usize {
        self.0.story.faults.len()
    }

    /// Returns the number of inputs in the story.
    pub fn inputs(&self) -> usize {
        self.0.story.inputs.len()
    }

    /// Returns the line that [`Simulation::replay`](super::Simulation::replay) takes to run this story again.
    pub fn replay_line(&self) -> String {
        self.0.story.to_string()
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let FailedStory { violation, story, steps, heading, remark } = &*self.0;
        if violation.cause == Cause::Setup {
            return f.write_str(&violation.message);
        }

        writeln!(f, "{heading}\n")?;
        write_steps(f, steps)?;

        writeln!(f, "\n{}\n", violation.message)?;
        if let Some(remark) = remark {
            writeln!(f, "{remark}\n")?;
        }

        write!(f, "To run only this story, replace .check() with:\n.replay(\"{story}\")")
    }
}

/// Shows the story too, because `unwrap` and a test that returns a `Result` print this form.
impl fmt::Debug for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for Failure {}

fn write_steps(f: &mut fmt::Formatter<'_>, steps: &[Line]) -> fmt::Result {
    let omitted = MOST_STEPS / 2..steps.len().saturating_sub(MOST_STEPS / 2);

    for (index, step) in steps.iter().enumerate() {
        if !omitted.contains(&index) {
            writeln!(f, "{:3}. {:5.1} s  {}", index + 1, step.time.as_secs_f64(), step.sentence())?;
        } else if index == omitted.start {
            writeln!(f, "     (a replay also prints the {} steps in between)", omitted.len())?;
        }
    }

    Ok(())
}

/// Writes `1 story` or `2 stories`.
pub(super) fn counted(count: usize, one: &str, several: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { several })
}
