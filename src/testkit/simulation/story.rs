//! A story: everything that distinguishes one run of a test from another, as data.

use std::collections::BTreeSet;
use std::time::Duration;

use super::fault::{AnyFault, Fault};

/// The number of an input, from 1. Removing an input from a story changes no other's number.
pub(super) type InputNumber = usize;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Story {
    /// Decides the latencies, and when each input is written.
    pub(super) seed: u64,
    /// The most members that each program starts with.
    pub(super) members: usize,
    pub(super) inputs: BTreeSet<InputNumber>,
    pub(super) faults: Vec<PlannedFault>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PlannedFault {
    Timed(TimedFault),
    Aimed(AimedFault),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TimedFault {
    pub(super) fault: AnyFault,
    /// The time since the first members started.
    pub(super) at: Duration,
    /// Decides the details, such as the member and the duration.
    pub(super) choice: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct AimedFault {
    pub(super) fault: Fault,
    pub(super) side: Side,
    pub(super) effect: EffectId,
    /// Set exactly if the fault [is an outage](Fault::is_outage), which begins at the effect.
    pub(super) outage: Option<OutagePlan>,
}

/// The extent of an outage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct OutagePlan {
    pub(super) duration: Duration,
    /// Otherwise the outage hits only the effects with the name of its first one.
    pub(super) hits_all_names: bool,
}

/// Whether an aimed fault occurs before or after its effect is applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Before,
    After,
}

impl Side {
    /// The sides of an effect at which a fault can occur.
    pub(super) fn of(fault: Fault) -> &'static [Self] {
        match fault {
            Fault::Kill => &[Self::Before, Self::After],
            Fault::Join | Fault::Leave | Fault::FailedEffect | Fault::LateEffect | Fault::Zombie => {
                &[Self::Before]
            }
            Fault::LostEffectResponse | Fault::AbortedTransaction => &[Self::After],
            _ if fault.is_probe() => &[Self::Before],
            _ => &[],
        }
    }
}

/// One occurrence of an effect, such as the second "insert" for input 7. The records of producers are counted
/// in the same way, apart from the effects, and each has the name of its topic.
///
/// It names no time and no process, so it is still the same effect after another input or fault has been
/// removed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct EffectId {
    pub(super) name: String,
    /// `None` for an effect outside the handling of an input, as in a flush or a timer.
    pub(super) input: Option<InputNumber>,
    /// Counts the effects with this name and input in all processes, from 1.
    pub(super) ordinal: u32,
}

/// Which story a run follows.
#[derive(Clone, Debug)]
pub(super) enum Script {
    /// All members and inputs, and no fault.
    Calm {
        seed: u64,
    },
    /// All members and inputs. The faults are drawn when the test has described its application.
    Drawn {
        seed: u64,
        /// The story's place in its search, from 1.
        number: usize,
        survey: Survey,
    },
    Given(Story),
}

/// What a run without faults has shown of the application.
#[derive(Clone, Debug, Default)]
pub(super) struct Survey {
    pub(super) targets: Vec<Target>,
    /// The simulated duration of that run.
    pub(super) lasted: Duration,
}

/// An effect or a produced record of a run without faults, so that other stories can aim at it.
#[derive(Clone, Debug)]
pub(super) struct Target {
    pub(super) effect: EffectId,
    pub(super) call: Call,
    /// The write comes from the call of a handler, and not from a loop that pulls, a spawned task or a timer.
    pub(super) is_in_handler: bool,
}

/// How the application makes a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Call {
    /// An effect whose caller can wait on the simulated clock.
    Effect,
    /// An effect whose caller blocks, so that it cannot take simulated time.
    BlockingEffect,
    /// A record of `Producer::send`.
    Send,
    /// A record of `Producer::enqueue` or `try_enqueue`, for which its caller may never wait.
    Enqueue,
}

impl Call {
    pub(super) fn is_effect(self) -> bool {
        matches!(self, Self::Effect | Self::BlockingEffect)
    }

    /// Whether a fault can be aimed at such a call.
    pub(super) fn can_suffer(self, fault: Fault) -> bool {
        match fault {
            Fault::DroppedProduce => !self.is_effect(),
            Fault::LateEffect | Fault::HungEffects | Fault::DroppedEffect => self == Self::Effect,
            _ => self.is_effect(),
        }
    }
}

impl Script {
    pub(super) fn seed(&self) -> u64 {
        match self {
            Self::Calm { seed } | Self::Drawn { seed, .. } => *seed,
            Self::Given(story) => story.seed,
        }
    }

    pub(super) fn has_input(&self, number: InputNumber) -> bool {
        match self {
            Self::Given(story) => story.inputs.contains(&number),
            _ => true,
        }
    }

    /// How many members start, if the test asks for `count`.
    pub(super) fn members(&self, count: usize) -> usize {
        match self {
            Self::Given(story) => story.members.min(count),
            _ => count,
        }
    }
}
