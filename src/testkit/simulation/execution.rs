//! Runs one story on a thread of its own, so that no thread-local state reaches another story.

use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::task::Poll;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use kafka_troupe_actors::testkit::MemoryProcess;
use kafka_troupe_actors::testkit::clock::on_paused_clock;

use super::panics::{self, Panic};
use super::report::{Cause, Report, Violation};
use super::run::Run;
use super::settings::Settings;
use super::stage::Stage;
use super::story::{Script, Story, Target};
use super::trace::Trace;
use super::unsupported;

/// An unoptimized build needs more than a thread's default for the futures of a whole application.
const STACK_BYTES: usize = 16 << 20;

/// The closure of a simulation.
pub(super) type Test = Arc<dyn Fn(Run) -> LocalBoxFuture<'static, ()> + Send + Sync>;

/// The result of one run.
#[derive(Clone, Debug)]
pub struct Outcome {
    pub(super) story: Story,
    pub(super) violation: Option<Violation>,
    pub(super) report: Report,
    pub(super) targets: Vec<Target>,
    /// The event log.
    pub trace: Trace,
    /// The simulated duration.
    pub lasted: Duration,
}

impl Outcome {
    /// Returns the line that replays the story.
    pub fn line(&self) -> String {
        self.story.to_string()
    }

    /// Returns why the run has failed, if it has.
    pub fn violation(&self) -> Option<&str> {
        self.violation.as_ref().map(|violation| violation.message.as_str())
    }
}

/// What the thread of a story tells the one that waits for it.
enum Progress {
    Started(Trace),
    /// The story has its inputs and faults.
    Began(Story),
    Ended(Box<Outcome>),
}

pub(super) fn execute(test: &Test, settings: &Settings, script: &Script) -> Outcome {
    let (sender, progress) = channel();
    let story = {
        let test = Arc::clone(test);
        let settings = settings.clone();
        let script = script.clone();
        move || {
            let outcome = on_paused_clock(run_story(&test, settings, script, &sender));
            // nobody waits any more if the story was blocked for too long
            let _ = sender.send(Progress::Ended(Box::new(outcome)));
        }
    };

    let thread = std::thread::Builder::new().name(format!("story {}", script.seed())).stack_size(STACK_BYTES);
    thread.spawn(story).expect("could not spawn a thread for a story");

    await_outcome(&progress, settings, script)
}

/// Waits for the story's thread, and gives it up if it neither ends nor logs an event.
fn await_outcome(progress: &Receiver<Progress>, settings: &Settings, script: &Script) -> Outcome {
    let Ok(Progress::Started(trace)) = progress.recv() else { panic!("the thread of a story did not start") };

    // An outside call that exceeds its own limit has a better explanation.
    let limit = settings.real_time_limit.saturating_mul(2);

    let mut story = story_before_start(script);
    let message = loop {
        let events = trace.len();
        match progress.recv_timeout(limit) {
            Ok(Progress::Began(begun)) => story = begun,
            Ok(Progress::Ended(outcome)) => return *outcome,
            Err(RecvTimeoutError::Timeout) if trace.len() == events => {
                break format!(
                    "Nothing has happened for {limit:?} of real time. The application may block its thread, \
                     as on a lock that it holds across an await, or the test may wait for something that \
                     never comes."
                );
            }
            Err(RecvTimeoutError::Disconnected) => break "The thread of the story has panicked.".to_owned(),
            _ => {}
        }
    };

    Outcome {
        story,
        violation: Some(Violation::new(Cause::Stall, BLOCKED, message)),
        report: Report::default(),
        targets: Vec::new(),
        lasted: Duration::ZERO,
        trace,
    }
}

/// The identity of the violation of a thread that was given up.
pub(super) const BLOCKED: &str = "blocked";

fn story_before_start(script: &Script) -> Story {
    match script {
        Script::Given(story) => story.clone(),
        _ => Story { seed: script.seed(), members: 1, inputs: Default::default(), faults: Vec::new() },
    }
}

async fn run_story(test: &Test, settings: Settings, script: Script, progress: &Sender<Progress>) -> Outcome {
    let unbegun = story_before_start(&script);
    let stage = Stage::new(script.seed(), settings);
    let _ = progress.send(Progress::Started(stage.trace.clone()));

    let watched = Rc::downgrade(&stage);
    panics::watch(stage.settings.prints_panics, move |panic| {
        if let Some(stage) = watched.upgrade() {
            note_panic(&stage, &panic);
        }
    });

    let progress = progress.clone();
    let on_begin = move |story: &Story| _ = progress.send(Progress::Began(story.clone()));

    let run = Run::new(&stage, script, Box::new(on_begin));
    let mut testing = test(run.clone());
    let testing = poll_fn(|task| match panics::catch(|| testing.as_mut().poll(task)) {
        Ok(polled) => polled.map(Ok),
        Err(panic) => Poll::Ready(Err(panic)),
    });

    tokio::select! {
        biased;
        () = stage.failed() => {}
        result = testing => judge(&stage, &run, result),
    }

    let story = run.story().unwrap_or(unbegun);
    let mut report = stage.report().clone();
    report.missed_faults = story.faults.len().saturating_sub(report.all_faults());

    let outcome = Outcome {
        story,
        violation: stage.violation(),
        report,
        targets: run.targets(),
        trace: stage.trace.snapshot(),
        lasted: stage.trace.elapsed(),
    };

    run.clear();
    outcome
}

/// Judges a test that has returned or panicked.
fn judge(stage: &Stage, run: &Run, result: Result<(), Panic>) {
    let has_begun = run.story().is_some();

    let violation = match result {
        Ok(()) if run.is_abandoned() => Violation::new(
            Cause::Setup,
            "",
            "the test has ended before its story; await run.finish() to its end",
        ),
        Ok(()) if has_begun => return,
        Ok(()) => Violation::new(Cause::Setup, "", "the test has run no story; call run.finish().await"),
        Err(panic) => unsupported::explain("The test", &panic).unwrap_or_else(|| {
            let Panic { place, message } = panic;
            let cause = if has_begun { Cause::Check } else { Cause::Setup };
            Violation::new(cause, &place, format!("The test fails at {place}:\n{message}"))
        }),
    };
    stage.fail(violation);
}

/// Fails the story for a panic outside the test's own code. Troupe would only retry the call.
fn note_panic(stage: &Stage, panic: &Panic) {
    let process = MemoryProcess::current();

    // After a real kill, the code would not have run.
    let is_killed = process.as_ref().is_some_and(MemoryProcess::is_killed);
    let is_allowed = stage.settings.allowed_panics.iter().any(|text| panic.message.contains(text));
    if is_killed || is_allowed {
        return;
    }

    let who = process.as_ref().map_or("A task", MemoryProcess::name);
    if let Some(violation) = unsupported::explain(who, panic) {
        return stage.fail(violation);
    }

    let Panic { place, message } = panic;
    let message = format!("{who} panics at {place}:\n{message}");
    stage.fail(Violation::new(Cause::Panic, place, message));
}
