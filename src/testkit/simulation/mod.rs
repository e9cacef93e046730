//! Runs an application under seeded faults, and shrinks a failure to a short story.
//!
//! | Purpose | Modules, each of which uses only those before it |
//! |---|---|
//! | A story as data | `chance`, `fault`, `story`, `line` (its text), `drawing`, `probing`, `shrinking` |
//! | What one run shares | `settings`, `trace`, `report`, `panics`, `unsupported`, `stage` |
//! | The application's surroundings | `requests`, `network`, `inputs`, `decisions`, `outside` |
//! | Its writes | `aiming`, `outages`, `effects`, `process` |
//! | Driving one run | `fleet`, `dropping`, `scheduler`, `observing`, `completion`, `run`, `execution` |
//! | Many runs | `search` |

mod aiming;
mod chance;
mod completion;
mod decisions;
mod drawing;
mod dropping;
mod effects;
mod execution;
mod fault;
mod fleet;
mod inputs;
mod line;
mod network;
mod observing;
mod outages;
mod outside;
mod panics;
mod probing;
mod process;
mod report;
mod requests;
mod run;
mod scheduler;
mod search;
mod settings;
mod shrinking;
mod stage;
mod story;
mod trace;
mod unsupported;

use std::fmt;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;

pub use effects::EffectError;
use execution::{Outcome, Test};
pub use fault::Fault;
pub use process::Process;
pub use report::{Cause, Failure, Report};
pub use run::Run;
use search::{Extent, Search};
use settings::Settings;
use story::{Script, Story, Survey};

/// The parts that Troupe's own simulation shares with this one. They are not part of the stable API.
pub mod internals {
    pub use super::chance::{Chance, chooses, hash_of, picks};
    pub use super::execution::Outcome;
    pub use super::fault::AnyFault;
    pub use super::fleet::Member;
    pub use super::requests::RequestFaults;
    pub use super::stage::Event;
    pub use super::trace::Trace;
}

/// Tests your handlers under crashes, repeats and zombies.
///
/// A simulation runs your real subscriptions many times, on servers in memory and a paused clock. Each run
/// follows a *story*: your inputs, a few [faults](Fault), and a seed for the timing. A failing story is
/// shrunk, and printed step by step.
///
/// ```
/// use std::collections::BTreeMap;
/// use std::sync::{Arc, Mutex};
///
/// use kafka_troupe::Subscription;
/// use kafka_troupe::testkit::{Simulation, TestCluster};
///
/// Simulation::new(async |run| {
///     let cluster = run.cluster(TestCluster::without_zookeeper(1).topic("orders", 2));
///     let database = Arc::new(Mutex::new(BTreeMap::new()));
///
///     let shared = Arc::clone(&database);
///     run.members(2, cluster.config("billing"), move |builder, process| {
///         let database = Arc::clone(&shared);
///         builder.subscription(Subscription::topic("orders").handle_async(async move |order| {
///             let database = Arc::clone(&database);
///             let insert = move || database.lock().unwrap().insert(order.id(), order.text().into_owned());
///             process.effect("insert", insert).await.map(drop)
///         }))
///     });
///
///     let sent = run.inputs("orders", ["a book", "a lamp", "a chair"]);
///     run.finish().await;
///     assert_eq!(database.lock().unwrap().len(), sent.len());
/// })
/// .stories(10)
/// .check();
/// ```
///
/// The guide to [testing](crate::guide::testing) shows a failure and its fix.
///
/// A printed story also tells what Troupe has decided: each commit, each offset reset that passes an input,
/// and each record that is skipped, is sent to a dead-letter or retry topic, or stops its partition. It names
/// the input of an effect, unless that effect comes from a flush, a timer, a spawned task, the actor of
/// `send_to` or an `AtomicResponse`. Faults hit those effects too, but their stories may keep more inputs.
/// Shrinking ends after 300 runs, or sooner with thousands of inputs, and the failure then says so.
#[derive(Clone)]
#[must_use = "call `check` to run the stories"]
pub struct Simulation {
    test: Test,
    settings: Settings,
    extent: Extent,
    requires_repeatable: bool,
}

impl Simulation {
    /// Creates a simulation that calls `test` once for each run of a story, on a thread of its own.
    ///
    /// `test` must create all its state anew, such as the cluster and the store, and must call
    /// [`Run::finish`].
    pub fn new(test: impl AsyncFn(Run) + Send + Sync + 'static) -> Self {
        let test = Arc::new(test);
        let test = move |run| {
            let test = Arc::clone(&test);
            async move { test(run).await }.boxed_local()
        };

        let threads = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
        Self {
            test: Arc::new(test),
            settings: Settings::default(),
            extent: Extent { seed: 0, stories: 100, threads },
            requires_repeatable: true,
        }
    }

    /// Sets the number of stories (default 100). The first has no faults, and shows at which effects the
    /// others can aim. An effect that occurs only after an error is therefore not aimed at, although an
    /// outage of all effects can hit it.
    ///
    /// Up to story 60, the stories follow a plan that searches for lost records:
    ///
    /// - Every other story has a long outage. First all effects fail, then those of each name, and then those
    ///   of each name hang. Twenty stories cover four names, and the whole plan covers 14.
    /// - The stories between them drop a write for which a commit might not wait: one outside a handler's
    ///   call, a record of `enqueue`, or any write if you commit yourself.
    ///
    /// # Panics
    /// Panics if `count` is 0.
    #[track_caller]
    pub fn stories(mut self, count: usize) -> Self {
        assert!(count > 0, "a simulation needs at least one story");
        self.extent.stories = count;
        self
    }

    /// Sets the seed from which the stories are drawn (default 0). The same seed gives the same stories,
    /// until the test or Troupe changes. Pass a new one in a nightly job to try further stories.
    pub fn seed(mut self, seed: u64) -> Self {
        self.extent.seed = seed;
        self
    }

    /// Sets how many stories run at once (default: one for each core). Use 1 if they share the tables of a
    /// real database.
    ///
    /// # Panics
    /// Panics if `count` is 0.
    #[track_caller]
    pub fn threads(mut self, count: usize) -> Self {
        assert!(count > 0, "a simulation needs at least one thread");
        self.extent.threads = count;
        self
    }

    /// Enables a kind of fault. All are enabled by default, except [`Fault::Truncation`] and
    /// [`Fault::Retention`].
    pub fn with(mut self, fault: Fault) -> Self {
        self.settings.faults.insert(fault);
        self
    }

    /// Disables a kind of fault, such as one whose consequences the application accepts.
    ///
    /// This also disables the kinds that include it. [`with`](Self::with) enables each of those again.
    ///
    /// | Without | Also disables |
    /// |---|---|
    /// | [`Fault::Kill`] | [`Fault::DroppedEffect`], [`Fault::DroppedProduce`] |
    /// | [`Fault::FailedEffect`] | [`Fault::EffectOutage`] |
    /// | [`Fault::LateEffect`] | [`Fault::HungEffects`], [`Fault::DroppedEffect`] |
    pub fn without(mut self, fault: Fault) -> Self {
        self.settings.faults.retain(|enabled| *enabled != fault && !fault.relatives().contains(enabled));
        self
    }

    /// Disables all kinds of fault except these, and those of [`Run::fault`].
    pub fn only(mut self, faults: impl IntoIterator<Item = Fault>) -> Self {
        self.settings.faults = faults.into_iter().collect();
        self
    }

    /// Lets the application panic with a message that contains `text`. Troupe then treats the panic as in
    /// production. Any other panic fails the story, even in a handler whose retry would succeed.
    pub fn allow_panic(mut self, text: &str) -> Self {
        self.settings.allowed_panics.push(text.to_owned());
        self
    }

    /// Accepts an application that behaves differently in two runs of one story. Its failures can then be
    /// neither shrunk nor replayed reliably. By default the first three stories run twice, and a difference
    /// fails the simulation.
    pub fn allow_unrepeatable(mut self) -> Self {
        self.requires_repeatable = false;
        self
    }

    /// Sets the simulated time without progress after which a story has stalled (default 10 minutes). Raise
    /// it if the application commits less often, as with long windows. The time of a built-in fault does not
    /// count, and neither does the session timeout of a killed process.
    ///
    /// Without automatic commits, a story waits this long for the last commit too, instead of 70 s.
    pub fn patience(mut self, time: Duration) -> Self {
        self.settings.patience = time;
        self.settings.commit_wait = time;
        self
    }

    /// Sets the real time that an [outside call](Process::outside) may take (default 30 s). A story also
    /// fails if nothing happens in it for twice that time, as when a handler blocks its thread.
    pub fn real_time_limit(mut self, time: Duration) -> Self {
        self.settings.real_time_limit = time;
        self
    }

    /// Runs the stories, and prints which faults they have tried. `cargo test -- --nocapture` shows that
    /// report.
    ///
    /// # Panics
    /// Panics with the first failing story, after shrinking it.
    #[track_caller]
    pub fn check(&self) -> Report {
        passed(self.try_check())
    }

    /// Like [`check`](Self::check), but neither prints nor panics.
    ///
    /// # Errors
    /// Returns the first failing story, after shrinking it.
    pub fn try_check(&self) -> Result<Report, Failure> {
        self.search().check(self.extent)
    }

    /// Runs the one story of a line that a failure has printed, and prints all its steps.
    ///
    /// Keep the line as a regression test. Its faults name your effects and inputs, so they stay in place if
    /// other code changes. The report says if one of them has found nothing to hit.
    ///
    /// # Panics
    /// Panics if the story fails, or if the line is invalid.
    #[track_caller]
    pub fn replay(&self, line: &str) -> Report {
        let mut printing = self.clone();
        printing.settings.prints_panics = true;

        let outcome = printing.run_line(line);
        for step in outcome.trace.steps() {
            print_line(&step);
        }
        passed(judge_replay(outcome))
    }

    /// Like [`replay`](Self::replay), but prints nothing, and returns a failure.
    ///
    /// # Errors
    /// Returns the story if it fails.
    ///
    /// # Panics
    /// Panics if the line is invalid.
    #[track_caller]
    pub fn try_replay(&self, line: &str) -> Result<Report, Failure> {
        judge_replay(self.run_line(line))
    }

    /// Runs the story of a line once.
    #[doc(hidden)]
    #[track_caller]
    pub fn run_line(&self, line: &str) -> Outcome {
        match line.parse::<Story>() {
            Ok(story) => self.search().run(&Script::Given(story)),
            Err(why) => panic!("cannot replay the line, because {why}; copy the whole line from the failure"),
        }
    }

    /// Runs the story of one seed once. No fault is aimed at an effect.
    #[doc(hidden)]
    pub fn run_seed(&self, seed: u64) -> Outcome {
        self.search().run(&Script::Drawn { seed, number: 1, survey: Survey::default() })
    }

    /// Shrinks the story of a failed run, and describes it.
    #[doc(hidden)]
    pub fn explain(&self, outcome: Outcome) -> Failure {
        self.search().explain("The story", outcome)
    }

    fn search(&self) -> Search<'_> {
        Search { test: &self.test, settings: &self.settings, requires_repeatable: self.requires_repeatable }
    }
}

impl fmt::Debug for Simulation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Simulation")
            .field("stories", &self.extent.stories)
            .field("seed", &self.extent.seed)
            .finish_non_exhaustive()
    }
}

fn judge_replay(outcome: Outcome) -> Result<Report, Failure> {
    match outcome.violation {
        Some(_) => Err(search::failure("The story fails:".to_owned(), outcome, None)),
        None => Ok(outcome.report),
    }
}

/// Prints a report, or panics with a failure.
#[track_caller]
fn passed(result: Result<Report, Failure>) -> Report {
    match result {
        Ok(report) => {
            print_line(&report);
            report
        }
        Err(failure) => panic!("{failure}"),
    }
}

#[expect(clippy::print_stdout, reason = "the test harness captures the report with the test's other output")]
fn print_line(text: &dyn fmt::Display) {
    println!("{text}");
}
