//! Applies the application's effects, and the faults that are aimed at them or at the records of its
//! producers.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use kafka_troupe_actors::testkit::{Enqueued, HeldRecord, MemoryProcess};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::aiming::{Aiming, Write};
use super::fault::Fault;
use super::inputs::{Inputs, named};
use super::network::{Host, Network};
use super::outages::{Attempt, Obstacle, Outages};
use super::outside::Outside;
use super::stage::{Disturbance, Stage};
use super::story::{AimedFault, Call, InputNumber, Side, Target};

/// The longest time that an effect or its response usually takes.
const MAX_LATENCY_MS: u64 = 10;

/// The error of an effect that the simulation has failed.
///
/// Like a real timeout or a lost connection, it does not say whether the effect was applied. It is not marked
/// transient, so let your fake return the error that the real client returns in an outage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EffectError {
    name: String,
}

impl EffectError {
    pub(super) fn new(name: &str) -> Self {
        Self { name: name.to_owned() }
    }
}

impl std::fmt::Display for EffectError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the simulation has failed the effect {:?}", self.name)
    }
}

impl std::error::Error for EffectError {}

/// A process that starts effects.
#[derive(Debug)]
pub(super) struct Caller {
    pub(super) host: Host,
    pub(super) tasks: MemoryProcess,
}

/// What the caller of an effect sees.
pub(super) enum Response<T> {
    Value(T),
    Error,
    /// The effect is still on its way.
    Later(oneshot::Receiver<T>),
    /// The caller has been killed.
    Never,
}

/// An aimed fault that outlasts the instant of its effect, so that the scheduler must continue it.
pub(super) struct Hit {
    pub(super) fault: Fault,
    /// The name of the effect's caller.
    pub(super) process: String,
    /// Such as `"insert" for input 7`.
    pub(super) effect: String,
    pub(super) remainder: Remainder,
    pub(super) disturbance: Disturbance,
}

/// What a fault has left undone.
pub(super) enum Remainder {
    Nothing,
    /// The fault holds an effect back. The closure applies it.
    Effect(Box<dyn FnOnce()>),
    /// An outage lasts this long.
    Outage(Duration),
}

pub(super) struct Effects {
    stage: Rc<Stage>,
    network: Rc<Network>,
    inputs: Rc<Inputs>,
    hits: mpsc::UnboundedSender<Hit>,
    aiming: RefCell<Aiming>,
    pub(super) outages: Outages,
    /// The records of each process whose producers a fault holds back.
    held_records: RefCell<BTreeMap<String, Vec<HeldRecord>>>,
    /// When each process has last applied an effect.
    last_applied: RefCell<BTreeMap<String, Instant>>,
    outside: OnceCell<Outside>,
}

impl Effects {
    pub(super) fn new(
        network: &Rc<Network>,
        inputs: &Rc<Inputs>,
        stage: &Rc<Stage>,
        hits: mpsc::UnboundedSender<Hit>,
    ) -> Rc<Self> {
        Rc::new(Self {
            stage: Rc::clone(stage),
            network: Rc::clone(network),
            inputs: Rc::clone(inputs),
            hits,
            aiming: RefCell::default(),
            outages: Outages::new(stage),
            held_records: RefCell::default(),
            last_applied: RefCell::default(),
            outside: OnceCell::new(),
        })
    }

    pub(super) fn stage(&self) -> &Stage {
        &self.stage
    }

    pub(super) fn aim(&self, fault: AimedFault) {
        self.aiming.borrow_mut().add(fault);
    }

    /// Every effect that has begun so far, and every record of a producer.
    pub(super) fn targets(&self) -> Vec<Target> {
        self.aiming.borrow().targets()
    }

    /// When a process other than this one has last applied an effect.
    pub(super) fn last_applied_beside(&self, process: &str) -> Option<Instant> {
        let last_applied = self.last_applied.borrow();
        last_applied.iter().filter(|(name, _)| *name != process).map(|(_, at)| *at).max()
    }

    pub(super) fn outside(&self) -> &Outside {
        self.outside.get_or_init(|| Outside::start(self.stage.settings.real_time_limit))
    }

    /// The time that an effect or its response takes, if it is sent now.
    pub(super) fn latency(&self, name: &str) -> Duration {
        let purpose = format!("{name} {:?} {:?}", self.inputs.current().first(), self.stage.trace.elapsed());
        self.stage.duration(&purpose, 1, MAX_LATENCY_MS)
    }

    /// Kills a process at once, so that nothing leaves it any more.
    pub(super) fn kill(&self, caller: &Caller, sentence: String) {
        if !caller.tasks.is_killed() {
            self.stage.note_fault(Fault::Kill, Some(&caller.host.name), sentence);
            self.end(caller);
        }
    }

    pub(super) fn end(&self, caller: &Caller) {
        caller.tasks.kill();
        self.network.unplug(&caller.host);

        // a producer that several processes share outlasts them
        self.take_held_records(&caller.host.name).into_iter().for_each(HeldRecord::discard);
    }

    /// Begins the outage that is aimed at an effect, and returns what any outage does to that effect.
    pub(super) fn obstacle(&self, caller: &Caller, name: &str, call: Call) -> Option<Obstacle> {
        let inputs = self.inputs.current();

        let aimed = self.aiming.borrow_mut().take_outage(&Write { name, inputs: &inputs, call });
        if let Some(AimedFault { fault, outage: Some(plan), .. }) = aimed {
            self.outages.begin(fault, name, plan);
            self.hit(caller, fault, described(name, &inputs), Remainder::Outage(plan.duration));
        }
        if !self.outages.is_any_ongoing() {
            return None;
        }

        let effect = described(name, &inputs);
        self.outages.obstacle(&Attempt { process: &caller.host.name, name, effect: &effect, call })
    }

    /// Lets an effect that has met no [obstacle](Self::obstacle) reach its destination, unless a fault
    /// prevents that.
    pub(super) fn perform<T: 'static>(
        self: &Rc<Self>,
        caller: &Caller,
        name: &str,
        call: Call,
        apply: impl FnOnce() -> T + 'static,
    ) -> Response<T> {
        let process = &caller.host.name;
        let inputs = self.inputs.current();
        let effect = described(name, &inputs);

        let fault = self.aiming.borrow_mut().count(&Write { name, inputs: &inputs, call });
        let fault_at = |side| fault.as_ref().filter(|aimed| aimed.side == side).map(|aimed| aimed.fault);

        match fault_at(Side::Before) {
            Some(Fault::Kill) => {
                self.kill(caller, format!("{process} is killed just before {effect}."));
                return Response::Never;
            }
            Some(Fault::FailedEffect) => {
                let sentence = format!("{process} tries {effect}, which fails.");
                self.stage.note_fault(Fault::FailedEffect, Some(process), sentence);
                return Response::Error;
            }
            Some(fault @ (Fault::LateEffect | Fault::DroppedEffect | Fault::Zombie)) => {
                return self.hold_back(caller, fault, effect, call, apply);
            }
            Some(fault) => self.hit(caller, fault, effect.clone(), Remainder::Nothing),
            None => {}
        }

        let value = self.apply(process, format!("{process} applies {effect}."), apply);

        match fault_at(Side::After) {
            Some(Fault::Kill) => {
                self.kill(caller, format!("{process} is killed."));
                return Response::Never;
            }
            Some(Fault::LostEffectResponse) => {
                let sentence = format!("The response is lost, so {process} gets an error.");
                self.stage.note_fault(Fault::LostEffectResponse, Some(process), sentence);
                return Response::Error;
            }
            Some(fault) => self.hit(caller, fault, effect, Remainder::Nothing),
            None => {}
        }

        Response::Value(value)
    }

    /// Counts a record that a process has given to a producer, and holds it back if a fault says so.
    pub(super) fn note_record(&self, caller: &Caller, record: &Enqueued<'_>) {
        let process = &caller.host.name;
        let inputs = self.inputs.current();
        let call = if record.is_awaited { Call::Send } else { Call::Enqueue };

        let aimed = self.aiming.borrow_mut().count(&Write { name: record.topic, inputs: &inputs, call });
        let mut held_records = self.held_records.borrow_mut();

        // A later record must not outlast the process either.
        if let Some(earlier_records) = held_records.get_mut(process) {
            return earlier_records.push(record.hold());
        }

        let Some(AimedFault { fault, .. }) = aimed else { return };
        held_records.insert(process.clone(), vec![record.hold()]);

        let write = format!("record to {}", described(record.topic, &inputs));
        self.stage.note_fault(
            fault,
            Some(process),
            format!("{process} produces a {write}, which is delayed."),
        );
        self.hit(caller, fault, write, Remainder::Nothing);
    }

    /// Ends the hold on the producers of a process. The records are sent once the result is dropped.
    pub(super) fn take_held_records(&self, process: &str) -> Vec<HeldRecord> {
        self.held_records.borrow_mut().remove(process).unwrap_or_default()
    }

    fn apply<T>(&self, process: &str, sentence: String, apply: impl FnOnce() -> T) -> T {
        self.stage.tell(sentence);
        let value = apply();

        self.stage.report().effects += 1;
        self.last_applied.borrow_mut().insert(process.to_owned(), Instant::now());
        self.stage.run_checks();

        value
    }

    /// Takes an effect from its caller, so that it is applied later even if the caller is gone by then.
    fn hold_back<T: 'static>(
        self: &Rc<Self>,
        caller: &Caller,
        fault: Fault,
        effect: String,
        call: Call,
        apply: impl FnOnce() -> T + 'static,
    ) -> Response<T> {
        let process = caller.host.name.clone();
        let sentence = match (fault, call) {
            (Fault::Zombie, Call::BlockingEffect) => {
                format!("{process} sends {effect}, which is delayed, and is killed.")
            }
            (Fault::Zombie, _) => {
                format!("{process} sends {effect}, which is delayed, and is cut off from its group.")
            }
            _ => format!("{process} sends {effect}, which is delayed."),
        };
        self.stage.note_fault(fault, Some(&process), sentence);

        let (sender, response) = oneshot::channel();
        let effects = Rc::clone(self);
        let sentence = format!("The delayed {effect} from {process} is applied.");
        let land = move || {
            effects.stage.report().late_effects += usize::from(fault != Fault::DroppedEffect);
            // the caller may have stopped waiting
            let _ = sender.send(effects.apply(&process, sentence, apply));
        };
        self.hit(caller, fault, effect, Remainder::Effect(Box::new(land)));

        // A caller that blocks cannot wait while the others run. To them, a process that stands still is a
        // dead one.
        if call == Call::BlockingEffect {
            self.end(caller);
            return Response::Never;
        }
        Response::Later(response)
    }

    fn hit(&self, caller: &Caller, fault: Fault, effect: String, remainder: Remainder) {
        let process = caller.host.name.clone();
        let disturbance = self.stage.inject_wait();

        // fails only after the run has ended
        let _ = self.hits.send(Hit { fault, process, effect, remainder, disturbance });
    }
}

/// Writes `"insert"` or `"insert" for input 7`.
fn described(name: &str, inputs: &[InputNumber]) -> String {
    if inputs.is_empty() { format!("{name:?}") } else { format!("{name:?} for {}", named(inputs)) }
}
