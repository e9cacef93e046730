//! Removes faults, inputs and members from a story for as long as it fails in the same way.

use std::collections::BTreeSet;
use std::time::Duration;

use super::probing::SHORT_OUTAGES;
use super::story::{AimedFault, InputNumber, OutagePlan, PlannedFault, Story};

/// A story that is as small as the search could make it.
pub(super) struct Shrunk {
    pub(super) story: Story,
    /// The test fails without any fault if inputs are removed, so the story has kept them all.
    pub(super) needs_all_inputs: bool,
}

/// Shrinks a failing story. The result is the story itself, or one for which `fails` has returned `true`.
pub(super) fn shrink(story: &Story, mut fails: impl FnMut(&Story) -> bool) -> Shrunk {
    let mut search = Search { story: story.clone(), fails: &mut fails };
    search.remove_faults();
    let with_all_inputs = search.story.clone();

    loop {
        let before = search.story.clone();

        search.keep_only_aimed_inputs();
        search.remove_inputs();
        search.remove_members();
        search.remove_faults();

        if search.story == before {
            break;
        }
    }
    search.reduce_outages();

    // `assert_eq!(total, 820)` fails for any story with fewer inputs. Such a story would hide the fault that
    // matters.
    let needs_all_inputs = search.story.faults.is_empty() && !with_all_inputs.faults.is_empty();
    let story = if needs_all_inputs { with_all_inputs } else { search.story };

    Shrunk { story, needs_all_inputs }
}

struct Search<'a> {
    /// The smallest failing story so far.
    story: Story,
    fails: &'a mut dyn FnMut(&Story) -> bool,
}

impl Search<'_> {
    /// Continues with `candidate` if that fails too, and returns whether it does.
    fn try_story(&mut self, candidate: Story) -> bool {
        let is_better = candidate != self.story && (self.fails)(&candidate);
        if is_better {
            self.story = candidate;
        }
        is_better
    }

    fn remove_faults(&mut self) {
        let faults = self.story.faults.clone();
        remove_chunks(faults, |kept| self.try_story(Story { faults: kept.to_vec(), ..self.story.clone() }));
    }

    fn remove_inputs(&mut self) {
        let inputs = self.story.inputs.iter().copied().collect();
        remove_chunks(inputs, |kept| self.try_inputs(kept.iter().copied().collect()));
    }

    /// Often only these inputs matter, and one run then saves a dozen.
    fn keep_only_aimed_inputs(&mut self) {
        let aimed_input = |fault: &PlannedFault| match fault {
            PlannedFault::Aimed(aimed) => aimed.effect.input,
            PlannedFault::Timed(_) => None,
        };

        let aimed = self.story.faults.iter().filter_map(aimed_input);
        self.try_inputs(aimed.filter(|number| self.story.inputs.contains(number)).collect());
    }

    fn try_inputs(&mut self, inputs: BTreeSet<InputNumber>) -> bool {
        if inputs.is_empty() {
            return false;
        }

        let candidate = Story { inputs, ..self.story.clone() };
        if self.try_story(candidate.clone()) {
            return true;
        }

        // An effect without an input is known only by its ordinal, and fewer inputs may cause fewer such
        // effects.
        let removed = self.story.inputs.len().saturating_sub(candidate.inputs.len()) as u32;
        let mut tried = candidate.clone();

        for steps in [u32::MAX, removed] {
            let earlier = with_lower_ordinals(&candidate, steps);
            if earlier != tried && earlier != candidate && self.try_story(earlier.clone()) {
                return true;
            }
            tried = earlier;
        }
        false
    }

    fn remove_members(&mut self) {
        for members in 1..self.story.members {
            if self.try_story(Story { members, ..self.story.clone() }) {
                return;
            }
        }
    }

    /// Limits each outage to one name, and makes it as short as it can be.
    fn reduce_outages(&mut self) {
        for index in 0..self.story.faults.len() {
            self.try_outage(index, |outage| OutagePlan { hits_all_names: false, ..outage });

            for duration in SHORT_OUTAGES.map(Duration::from_secs) {
                self.try_outage(index, |outage| OutagePlan {
                    duration: duration.min(outage.duration),
                    ..outage
                });
            }
        }
    }

    /// Tries to change the fault at `index`, if it is an outage.
    fn try_outage(&mut self, index: usize, change: impl Fn(OutagePlan) -> OutagePlan) {
        let mut candidate = self.story.clone();

        if let PlannedFault::Aimed(AimedFault { outage: Some(outage), .. }) = &mut candidate.faults[index] {
            *outage = change(*outage);
            self.try_story(candidate);
        }
    }
}

/// Moves each fault at an effect without an input forward by `steps` such effects, or to the first.
fn with_lower_ordinals(story: &Story, steps: u32) -> Story {
    let mut story = story.clone();

    for fault in &mut story.faults {
        if let PlannedFault::Aimed(aimed) = fault
            && aimed.effect.input.is_none()
        {
            aimed.effect.ordinal = aimed.effect.ordinal.saturating_sub(steps).max(1);
        }
    }
    story
}

/// Tries to remove all items, then halves, quarters and so on. `still_fails` gets the items that would
/// remain.
fn remove_chunks<T: Clone>(mut items: Vec<T>, mut still_fails: impl FnMut(&[T]) -> bool) {
    let mut size = items.len();

    while size > 0 {
        let mut start = 0;
        while start < items.len() {
            let end = items.len().min(start + size);
            let remaining = [&items[..start], &items[end..]].concat();

            if still_fails(&remaining) {
                items = remaining;
            } else {
                start = end;
            }
        }

        size = if size == 1 { 0 } else { size.min(items.len()).div_ceil(2) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LARGE: &str =
        "v1 seed=1 members=3 inputs=1-40 join/at/5/1 kill/after/add/7/1 leave/at/9/2 kill/before/flush/-/6";

    fn shrunk(fails: impl Fn(&Story) -> bool) -> Shrunk {
        shrink(&LARGE.parse().unwrap(), fails)
    }

    fn has(story: &Story, fault: &str) -> bool {
        story.faults.iter().any(|planned| planned.to_string().starts_with(fault))
    }

    #[test]
    fn only_the_faults_inputs_and_members_that_matter_remain() {
        let result = shrunk(|story| {
            has(story, "kill/after") && story.inputs.is_superset(&[7, 31].into()) && story.members >= 2
        });

        assert_eq!(result.story.to_string(), "v1 seed=1 members=2 inputs=7,31 kill/after/add/7/1");
        assert!(!result.needs_all_inputs);
    }

    #[test]
    fn a_fault_at_an_effect_without_an_input_moves_forward_as_inputs_go() {
        // each input causes one flush
        let result = shrunk(|story| {
            (1..=story.inputs.len()).any(|ordinal| has(story, &format!("kill/before/flush/-/{ordinal}")))
        });

        assert_eq!(result.story.inputs.len(), 1);
        assert!(has(&result.story, "kill/before/flush/-/1"));
    }

    #[test]
    fn a_fault_that_needs_an_earlier_effect_stays_behind_it() {
        // each input causes one flush, and the fault must hit the last of at least two
        let story = "v1 seed=1 members=1 inputs=1-16 kill/before/flush/-/16".parse().unwrap();
        let result = shrink(&story, |story| {
            story.inputs.len() >= 2 && has(story, &format!("kill/before/flush/-/{}", story.inputs.len()))
        });

        assert_eq!(result.story.inputs.len(), 2);
    }

    #[test]
    fn an_outage_becomes_the_shortest_that_still_fails() {
        let story = "v1 seed=1 members=1 inputs=7 hung-effects/before/add/7/1/150000/all".parse().unwrap();
        let is_long_outage = |fault: &PlannedFault| match fault {
            PlannedFault::Aimed(aimed) => aimed.outage.is_some_and(|outage| outage.duration.as_secs() > 20),
            PlannedFault::Timed(_) => false,
        };

        let result = shrink(&story, |story| story.faults.iter().any(is_long_outage));
        assert_eq!(
            result.story.to_string(),
            "v1 seed=1 members=1 inputs=7 hung-effects/before/add/7/1/30000"
        );
    }

    #[test]
    fn a_test_that_expects_all_inputs_keeps_them_and_its_fault() {
        let result = shrunk(|story| story.inputs.len() < 40 || has(story, "leave"));

        assert_eq!(result.story.to_string(), "v1 seed=1 members=3 inputs=1-40 leave/at/9/2");
        assert!(result.needs_all_inputs);
    }
}
