//! Applies the application's effects, and the faults that are aimed at them.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use kafka_troupe_actors::testkit::MemoryProcess;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::fault::Fault;
use super::inputs::{Inputs, named};
use super::network::{Host, Network};
use super::outside::Outside;
use super::stage::{Disturbance, Stage};
use super::story::{AimedFault, EffectId, InputNumber, Side, Target};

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

/// Whether the caller of an effect can wait for it on the simulated clock.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Calling {
    Awaits,
    Blocks,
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
    /// Applies the effect, if the fault holds it back.
    pub(super) land: Option<Box<dyn FnOnce()>>,
    pub(super) disturbance: Disturbance,
}

pub(super) struct Effects {
    stage: Rc<Stage>,
    network: Rc<Network>,
    inputs: Rc<Inputs>,
    hits: mpsc::UnboundedSender<Hit>,
    /// The aimed faults that have not occurred yet.
    aimed: RefCell<Vec<AimedFault>>,
    /// The last ordinal of each name and input.
    ordinals: RefCell<BTreeMap<String, BTreeMap<Option<InputNumber>, u32>>>,
    targets: RefCell<Vec<Target>>,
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
            aimed: RefCell::default(),
            ordinals: RefCell::default(),
            targets: RefCell::default(),
            last_applied: RefCell::default(),
            outside: OnceCell::new(),
        })
    }

    pub(super) fn stage(&self) -> &Stage {
        &self.stage
    }

    pub(super) fn aim(&self, fault: AimedFault) {
        self.aimed.borrow_mut().push(fault);
    }

    /// Every effect that has begun so far.
    pub(super) fn targets(&self) -> Vec<Target> {
        self.targets.borrow().clone()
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
    }

    /// Lets an effect reach its destination, unless a fault prevents that.
    pub(super) fn perform<T: 'static>(
        self: &Rc<Self>,
        caller: &Caller,
        name: &str,
        calling: Calling,
        apply: impl FnOnce() -> T + 'static,
    ) -> Response<T> {
        let process = &caller.host.name;
        let inputs = self.inputs.current();
        let effect =
            if inputs.is_empty() { format!("{name:?}") } else { format!("{name:?} for {}", named(&inputs)) };

        let fault = self.take_fault(name, &inputs, calling);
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
            Some(fault @ (Fault::LateEffect | Fault::Zombie)) => {
                return self.hold_back(caller, fault, effect, calling, apply);
            }
            Some(fault) => self.hit(caller, fault, effect.clone(), None),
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
            Some(fault) => self.hit(caller, fault, effect, None),
            None => {}
        }

        Response::Value(value)
    }

    /// Counts an effect for each of its inputs, and takes the first fault that is aimed at it.
    fn take_fault(&self, name: &str, inputs: &[InputNumber], calling: Calling) -> Option<AimedFault> {
        let mut inputs: Vec<_> = inputs.iter().copied().map(Some).collect();
        if inputs.is_empty() {
            inputs.push(None);
        }

        let mut ordinals = self.ordinals.borrow_mut();
        let ordinals = ordinals.entry(name.to_owned()).or_default();

        let mut ids = Vec::new();
        for input in inputs {
            let ordinal = ordinals.entry(input).or_default();
            *ordinal += 1;
            ids.push(EffectId { name: name.to_owned(), input, ordinal: *ordinal });
        }

        let is_blocking = calling == Calling::Blocks;
        self.targets.borrow_mut().extend(ids.iter().map(|id| Target { effect: id.clone(), is_blocking }));

        let hits = |aimed: &AimedFault| {
            ids.contains(&aimed.effect) && !(is_blocking && aimed.fault == Fault::LateEffect)
        };
        let mut aimed = self.aimed.borrow_mut();
        let index = aimed.iter().position(hits)?;
        Some(aimed.remove(index))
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
        calling: Calling,
        apply: impl FnOnce() -> T + 'static,
    ) -> Response<T> {
        let process = caller.host.name.clone();
        let sentence = match (fault, calling) {
            (Fault::LateEffect, _) => format!("{process} sends {effect}, which is delayed."),
            (_, Calling::Awaits) => {
                format!("{process} sends {effect}, which is delayed, and is cut off from its group.")
            }
            (_, Calling::Blocks) => format!("{process} sends {effect}, which is delayed, and is killed."),
        };
        self.stage.note_fault(fault, Some(&process), sentence);

        let (sender, response) = oneshot::channel();
        let effects = Rc::clone(self);
        let sentence = format!("The delayed {effect} from {process} is applied.");
        let land = move || {
            effects.stage.report().late_effects += 1;
            // the caller may have stopped waiting
            let _ = sender.send(effects.apply(&process, sentence, apply));
        };
        self.hit(caller, fault, effect, Some(Box::new(land)));

        // A caller that blocks cannot wait while the others run. To them, a process that stands still is a dead one.
        if calling == Calling::Blocks {
            self.end(caller);
            return Response::Never;
        }
        Response::Later(response)
    }

    fn hit(&self, caller: &Caller, fault: Fault, effect: String, land: Option<Box<dyn FnOnce()>>) {
        let process = caller.host.name.clone();

        // fails only after the run has ended
        let _ = self.hits.send(Hit { fault, process, effect, land, disturbance: self.stage.disturb() });
    }
}
