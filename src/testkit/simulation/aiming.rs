//! Counts the writes of a run, and finds the faults that are aimed at them.

use std::collections::BTreeMap;

use kafka_troupe_actors::testkit::records_of_call;

use super::story::{AimedFault, Call, EffectId, InputNumber, Target};

/// A call of the application that leaves its process.
pub(super) struct Write<'a> {
    /// The name of an effect, or the topic of a record.
    pub(super) name: &'a str,
    /// The inputs for which the caller works.
    pub(super) inputs: &'a [InputNumber],
    pub(super) call: Call,
}

/// The writes that share their ordinals.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Series {
    is_effect: bool,
    name: String,
    input: Option<InputNumber>,
}

#[derive(Default)]
pub(super) struct Aiming {
    /// The aimed faults that have not occurred yet.
    faults: Vec<AimedFault>,
    /// The last ordinal of each series.
    ordinals: BTreeMap<Series, u32>,
    targets: Vec<Target>,
}

impl Aiming {
    pub(super) fn add(&mut self, fault: AimedFault) {
        self.faults.push(fault);
    }

    /// Every write that has been counted so far.
    pub(super) fn targets(&self) -> Vec<Target> {
        self.targets.clone()
    }

    /// Takes the first outage that begins at a write, without counting that write.
    ///
    /// The attempts that an outage stops are never counted. So a kill after the first "insert" for input 7
    /// still follows the first one that is applied.
    pub(super) fn take_outage(&mut self, write: &Write<'_>) -> Option<AimedFault> {
        if self.faults.iter().all(|aimed| aimed.outage.is_none()) {
            return None;
        }

        let ids = self.next_ids(write);
        self.take(write.call, &ids, |aimed| aimed.outage.is_some())
    }

    /// Counts a write for each of its inputs, and takes the first fault that is aimed at it.
    pub(super) fn count(&mut self, write: &Write<'_>) -> Option<AimedFault> {
        let ids = self.next_ids(write);
        let is_in_handler = records_of_call().is_some();

        for id in &ids {
            self.ordinals.insert(write.series(id.input), id.ordinal);
            self.targets.push(Target { effect: id.clone(), call: write.call, is_in_handler });
        }
        self.take(write.call, &ids, |aimed| aimed.outage.is_none())
    }

    /// The ids that a write gets if it is counted now: one for each of its inputs.
    fn next_ids(&self, write: &Write<'_>) -> Vec<EffectId> {
        let mut inputs = Vec::from_iter(write.inputs.iter().copied().map(Some));
        if inputs.is_empty() {
            inputs.push(None);
        }

        let next_id = |input| {
            let last_ordinal = self.ordinals.get(&write.series(input)).copied().unwrap_or(0);
            EffectId { name: write.name.to_owned(), input, ordinal: last_ordinal + 1 }
        };
        inputs.into_iter().map(next_id).collect()
    }

    fn take(
        &mut self,
        call: Call,
        ids: &[EffectId],
        is_wanted: fn(&AimedFault) -> bool,
    ) -> Option<AimedFault> {
        let hits = |aimed: &AimedFault| {
            is_wanted(aimed) && ids.contains(&aimed.effect) && call.can_suffer(aimed.fault)
        };

        let index = self.faults.iter().position(hits)?;
        Some(self.faults.remove(index))
    }
}

impl Write<'_> {
    fn series(&self, input: Option<InputNumber>) -> Series {
        Series { is_effect: self.call.is_effect(), name: self.name.to_owned(), input }
    }
}
