//! Runs a seed on the testkit's `Simulation`, and reports its result.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use kafka_troupe::testkit::internals::Outcome;
use kafka_troupe::testkit::{Failure, Run, Simulation};
use troupe_ways::{Group, Way};

use crate::INJECTED_PANIC;
use crate::combinations::{self, COMBINATION_SEEDS, Choice};
use crate::ends::{self, END_SEEDS};
use crate::family::name_of;
use crate::findings::{Counts, Findings};
use crate::member_log::MemberLog;
use crate::sharing::{self, SHARE_SEEDS};
use crate::storing::{self, STORE_SEEDS};
use crate::whole_group;

/// The result of a run.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Report {
    /// The seed of the run.
    pub seed: u64,
    /// The line of the run's story.
    pub story: String,
    /// The first violation, if any.
    pub wrong: Option<String>,
    /// How often each kind of event occurred.
    pub counts: Counts,
    /// The choices that have taken effect, for a seed that combines features.
    pub met: BTreeSet<Choice>,
    /// The ways in which the processes of a combination have consumed.
    pub ways: BTreeSet<Way>,
    /// The kind of group.
    pub group: Option<Group>,
    /// The simulated duration.
    pub lasted: Duration,
    /// A hash of all events, equal for identical runs.
    pub fingerprint: u64,
    /// The event log.
    pub trace: Vec<String>,
}

/// The faults and latencies of a run. Its seed chooses the application.
#[derive(Clone, Copy, Debug)]
pub enum Story<'a> {
    /// The story that is drawn from this number.
    Drawn(u64),
    /// The story that a failure has printed.
    Line(&'a str),
}

/// Runs a seed with the story that is drawn from the same number.
pub fn run(seed: u64) -> Report {
    run_story(seed, Story::Drawn(seed), MemberLog::Omitted)
}

/// Like [`run`], but the event log includes the members' own log.
pub fn replay(seed: u64) -> Report {
    run_story(seed, Story::Drawn(seed), MemberLog::Included)
}

/// Runs the application of a seed through any story.
pub fn run_story(seed: u64, story: Story<'_>, log: MemberLog) -> Report {
    let findings = Arc::<Mutex<Findings>>::default();
    let outcome = outcome_of(&simulation(seed, log, Arc::clone(&findings)), story);
    let Findings { counts, met, ways, group, .. } =
        findings.lock().unwrap_or_else(PoisonError::into_inner).clone();

    Report {
        seed,
        story: outcome.line(),
        wrong: outcome.violation().map(str::to_owned),
        counts,
        met,
        ways,
        group,
        lasted: outcome.lasted,
        fingerprint: outcome.trace.fingerprint(),
        trace: outcome.trace.lines(),
    }
}

/// Removes the faults of a failed run that do not matter. Returns `None` if the run passes or draws its own faults.
pub fn shrink(report: &Report) -> Option<Failure> {
    if report.seed < COMBINATION_SEEDS {
        return None;
    }

    let simulation = simulation(report.seed, MemberLog::Omitted, Arc::default());
    let outcome = simulation.run_line(&report.story);
    outcome.violation().is_some().then(|| simulation.explain(outcome))
}

fn outcome_of(simulation: &Simulation, story: Story<'_>) -> Outcome {
    match story {
        Story::Drawn(number) => simulation.run_seed(number),
        Story::Line(line) => simulation.run_line(line),
    }
}

/// The simulation of a seed's application. Each run leaves its findings in `last_findings`.
fn simulation(seed: u64, log: MemberLog, last_findings: Arc<Mutex<Findings>>) -> Simulation {
    let test = async move |run: Run| {
        let findings = run_application(&run, seed, log).await;

        if let Some(wrong) = &findings.wrong {
            let check = wrong.split(':').next().unwrap_or_default();
            run.fail(check, wrong.clone());
        }
        *last_findings.lock().unwrap_or_else(PoisonError::into_inner) = findings;
    };

    // each application names its faults with `Run::repeat`
    Simulation::new(test).only([]).allow_panic("was told to panic").allow_panic(INJECTED_PANIC)
}

async fn run_application(run: &Run, seed: u64, log: MemberLog) -> Findings {
    match seed {
        END_SEEDS.. => Box::pin(ends::run(run, seed, log)).await,
        STORE_SEEDS.. => Box::pin(storing::run(run, seed, log)).await,
        SHARE_SEEDS.. => Box::pin(sharing::run(run, seed, log)).await,
        COMBINATION_SEEDS.. => Box::pin(combinations::run(run, seed, log)).await,
        _ => Box::pin(whole_group::run(run, seed, log)).await,
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut facts = Vec::from_iter(self.counts.iter().map(|(what, count)| format!("{count} {what}")));
        facts.extend(self.ways.iter().map(|way| format!("Way::{way:?}")));
        facts.extend(self.group.iter().map(|group| format!("Group::{group:?}")));
        facts.extend(self.met.iter().map(|choice| format!("{choice:?}")));

        write!(f, "{}: ", name_of(self.seed))?;
        match &self.wrong {
            Some(wrong) => write!(f, "FAILED: {wrong}")?,
            None => write!(f, "ok")?,
        }
        write!(f, " ({:.0} s; {})", self.lasted.as_secs_f64(), facts.join(", "))
    }
}
