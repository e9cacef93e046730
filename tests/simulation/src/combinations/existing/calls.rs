//! Follows the calls of the application's actor, and notes those that may count as failed attempts.
//!
//! A call may count if it fails, times out or ends the actor. One that another's end has cancelled may not, with one
//! exception. Suppose that Troupe cannot see into the calls of the records 5 and 6, and the actor ends. Both are now
//! *suspects*. If an unrelated end then hits 5 while it runs alone, that looks the same as if 5 had caused it.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::FutureExt as _;
use kafka_troupe::testkit::internals::picks;
use kafka_troupe_actors::{HandlerResult, Record};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::verdict;
use crate::INJECTED_PANIC;
use crate::combinations::Choice::*;
use crate::combinations::Id;
use crate::combinations::application::{Application, FATAL_RECORD, is_release};
use crate::combinations::journal::Excuse;
use crate::combinations::subscribing::TIMEOUT;
use crate::shared_actor::{Ending, Outcome};

/// What the actor of one process shares with its successors.
pub struct Lineage {
    pub app: Arc<Application>,
    pub replace_at_once: Notify,
    calls: Mutex<Calls>,
    /// How the fatal record may end the actor.
    fatal_endings: &'static [Ending],
}

impl Lineage {
    pub fn new(app: Arc<Application>, calls: Calls, fatal_endings: &'static [Ending]) -> Self {
        Self { app, replace_at_once: Notify::new(), calls: calls.into(), fatal_endings }
    }

    /// Notes that the actor ends outside any call.
    pub fn note_unrelated_end(&self) {
        let lone_suspects = self.calls().lone_suspects();
        if !lone_suspects.is_empty() {
            self.app.scene.trace.log(format_args!("the end hits a suspect that runs alone"));
            verdict::note_failure(&self.app.scene, &lone_suspects);
        }

        self.note_end();
    }

    /// Notes that the actor ends, and cancels its calls.
    pub fn note_end(&self) {
        self.calls().suspect_all();
        self.app.scene.journal().excuse(Excuse::Redelivery, Instant::now(), Duration::ZERO);
    }

    fn calls(&self) -> MutexGuard<'_, Calls> {
        self.calls.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The calls of the current actor, and the suspects of its predecessors.
pub struct Calls {
    /// Troupe cannot see an end inside a call. Otherwise there are no suspects.
    are_hidden: bool,
    begun: u64,
    open: BTreeMap<u64, OpenCall>,
    suspects: BTreeSet<Id>,
}

/// A call whose answer Troupe may not have read yet.
struct OpenCall {
    inputs: Vec<Id>,
    answered_at: Option<Instant>,
}

impl Calls {
    pub fn new(are_hidden: bool) -> Self {
        Self { are_hidden, begun: 0, open: BTreeMap::new(), suspects: BTreeSet::new() }
    }

    /// Adds a call, and returns its number.
    fn begin(&mut self, inputs: Vec<Id>) -> u64 {
        self.close_answered();

        self.begun += 1;
        self.open.insert(self.begun, OpenCall { inputs, answered_at: None });
        self.begun
    }

    /// Forgets the calls that have answered before this instant, and clears their records.
    fn close_answered(&mut self) {
        let now = Instant::now();

        self.open.retain(|_, call| {
            let is_closed = call.answered_at.is_some_and(|answered_at| answered_at < now);
            if is_closed {
                self.suspects.retain(|suspect| !call.inputs.contains(suspect));
            }
            !is_closed
        });
    }

    /// The inputs of the latest call, if that is the call of a suspect and no other is running.
    fn lone_suspects(&mut self) -> Vec<Id> {
        self.close_answered();
        let Some(latest) = self.open.get(&self.begun) else { return Vec::new() };

        let is_alone = self.open.range(..self.begun).all(|(_, call)| call.answered_at.is_some());
        let is_suspect = self.suspects.contains(&latest.inputs[0]);
        if is_alone && is_suspect { latest.inputs.clone() } else { Vec::new() }
    }

    fn suspect_all(&mut self) {
        self.close_answered();

        let cancelled = std::mem::take(&mut self.open);
        if self.are_hidden {
            self.suspects.extend(cancelled.into_values().flat_map(|call| call.inputs));
        }
    }
}

/// One call, from the moment at which the actor receives its records.
pub struct Call {
    lineage: Arc<Lineage>,
    number: u64,
    began: Instant,
    records: Vec<Record>,
    inputs: Vec<Id>,
    has_finished: bool,
}

impl Call {
    pub fn begin(lineage: &Arc<Lineage>, records: Vec<Record>) -> Self {
        let inputs = Vec::from_iter(records.iter().map(Id::of));
        verdict::note_call(&lineage.app.scene, &inputs);

        let number = lineage.calls().begin(inputs.clone());
        Self {
            lineage: Arc::clone(lineage),
            number,
            began: Instant::now(),
            records,
            inputs,
            has_finished: false,
        }
    }

    pub async fn run(mut self) -> Outcome {
        let app = Arc::clone(&self.lineage.app);
        let records = std::mem::take(&mut self.records);

        let finished = AssertUnwindSafe(app.call(records, true)).catch_unwind().await;
        self.has_finished = true;

        let scene = &self.lineage.app.scene;
        let has_failed = !matches!(&finished, Ok(result) if result.as_ref().err().is_none_or(is_release));
        if has_failed {
            verdict::note_failure(scene, &self.inputs);
        }

        match finished {
            Err(panic) => {
                self.lineage.note_end();
                resume_unwind(panic)
            }
            Ok(_) if has_failed && scene.has(SharedActor) && self.inputs.contains(&FATAL_RECORD) => {
                self.end_actor()
            }
            Ok(result) => self.answer(result),
        }
    }

    fn answer(&self, result: HandlerResult) -> Outcome {
        if let Some(call) = self.lineage.calls().open.get_mut(&self.number) {
            call.answered_at = Some(Instant::now());
        }

        Outcome::Answer(result)
    }

    fn end_actor(&self) -> Outcome {
        let scene = &self.lineage.app.scene;
        if let Err(violation) = verdict::note_fatal_call(scene, &self.inputs) {
            scene.violated(violation);

            // further ends would only prolong the run
            return self.answer(Ok(()));
        }

        let ending = picks(scene.seed, "FatalEnding", self.lineage.fatal_endings);
        scene.trace.log(format_args!("{FATAL_RECORD} ends the actor: {ending:?}"));
        self.lineage.note_end();

        match ending {
            Ending::Panic => panic!("{INJECTED_PANIC}"),
            Ending::Stop => Outcome::StopActor,
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        if self.has_finished {
            return;
        }
        self.lineage.calls().open.remove(&self.number);

        let scene = &self.lineage.app.scene;
        if scene.has(Timeouts) && self.began.elapsed() >= TIMEOUT {
            verdict::note_failure(scene, &self.inputs);
        }
    }
}
