//! Draws the probe of a story: the outage or the drop that searches for a lost record.
//!
//! Most faults cause a repeat, but a loss needs one particular fault at one particular write. Chance alone
//! would find it late, so the first stories follow a plan:
//!
//! | Stories | Probe |
//! |---|---|
//! | 3, 5, 7, .. | A drop of a write for which a commit might not wait. The names of such writes take turns. |
//! | 4, 6, 8, .. | A long outage: first all effects fail, then those of each name, and then those of each name hang |
//! | All others | Now and then any probe, at any write |
//!
//! A probe is added to the other faults of its story, and has its own random numbers, so it displaces none of
//! them.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use super::chance::{Chance, hash_of};
use super::drawing::{Menu, total_weight};
use super::fault::{AnyFault, Fault};
use super::story::{AimedFault, Call, EffectId, OutagePlan, PlannedFault, Side, Target};

/// The numbers of the stories that follow the plan. Its first outage comes after the stories that run twice.
/// The end limits the time of a test that gives each call a name of its own.
const PLANNED_STORIES: RangeInclusive<usize> = 3..=60;
/// How many planned drops hit each name. Another fault can spoil a drop, for example by killing its process
/// before the commit.
const DROPS_PER_NAME: usize = 6;
/// Other faults can restart a record's attempts for the first 100 s or so. A planned outage outlasts those,
/// and then ten retries with the default backoff, which take 45 s.
const PLANNED_FAILURES: Duration = Duration::from_secs(150);
/// Likewise, a planned hang outlasts four attempts with a timeout of 30 s.
const PLANNED_HANG: Duration = Duration::from_secs(240);
/// The durations of the other outages, in seconds. Shrinking tries them too.
pub(super) const SHORT_OUTAGES: [u64; 6] = [1, 2, 5, 10, 30, 60];

/// A kind of probe, and the name of the writes at which it can be aimed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Aim<'a> {
    name: &'a str,
    fault: Fault,
}

/// A probe that lacks only the write at which it begins.
struct Probe<'a> {
    aim: Aim<'a>,
    outage: Option<OutagePlan>,
}

/// Draws the probe of the story with this number, if it has one. `others` are the story's other faults.
pub(super) fn draw(seed: u64, number: usize, menu: &Menu<'_>, others: &[PlannedFault]) -> Option<AimedFault> {
    let chance = Chance::new(seed, hash_of(0, "probe"));

    let planned = planned_probe(number, menu);
    let is_planned = planned.is_some();
    let Probe { aim: Aim { name, fault }, outage } = planned.or_else(|| random_probe(menu, &chance))?;

    let mut targets = Vec::from_iter(&menu.survey.targets);
    targets.retain(|target| target.effect.name == name && target.call.can_suffer(fault));

    // The commit of a later record can overtake only an early write.
    if is_planned && !fault.is_outage() {
        targets.retain(|target| may_be_overtaken(target, menu));
        targets.sort_by_key(|target| &target.effect);
        targets.truncate(targets.len().div_ceil(2));
    }

    let effect = pick(targets, others, &chance)?;
    Some(AimedFault { fault, side: Side::Before, effect, outage })
}

fn planned_probe<'a>(number: usize, menu: &Menu<'a>) -> Option<Probe<'a>> {
    if !PLANNED_STORIES.contains(&number) {
        return None;
    }

    let turn = (number - PLANNED_STORIES.start()) / 2;
    if number.is_multiple_of(2) {
        planned_outages(menu).into_iter().nth(turn)
    } else {
        planned_drop(turn, menu)
    }
}

fn planned_drop<'a>(turn: usize, menu: &Menu<'a>) -> Option<Probe<'a>> {
    let drops = aims(menu, |fault, target| !fault.is_outage() && may_be_overtaken(target, menu));

    let has_turn = turn < DROPS_PER_NAME * drops.len();
    has_turn.then(|| Probe { aim: drops[turn % drops.len()], outage: None })
}

/// The long outages, in the order of their stories.
///
/// An outage of all effects also hits those that follow only an error, such as a write to a table of
/// failures. But it stops a handler at its first effect, and so cannot show what the errors of a later one
/// do.
fn planned_outages<'a>(menu: &Menu<'a>) -> Vec<Probe<'a>> {
    let failing = aims(menu, |fault, _| fault == Fault::EffectOutage);
    let hanging = aims(menu, |fault, _| fault == Fault::HungEffects);

    let mut outages = Vec::new();
    let mut add = |aim: &Aim<'a>, duration, hits_all_names| {
        outages.push(Probe { aim: *aim, outage: Some(OutagePlan { duration, hits_all_names }) });
    };

    if let Some(first) = failing.first() {
        add(first, PLANNED_FAILURES, true);
    }
    if failing.len() > 1 {
        failing.iter().for_each(|aim| add(aim, PLANNED_FAILURES, false));
    }
    hanging.iter().for_each(|aim| add(aim, PLANNED_HANG, false));

    outages
}

/// Gives a story a probe as often as it would draw one if each kind of probe had the weight 1/2. Probes take
/// long, and the planned ones find most of what they can.
fn random_probe<'a>(menu: &Menu<'a>, chance: &Chance) -> Option<Probe<'a>> {
    let aims = aims(menu, |_, _| true);
    let kinds = BTreeSet::from_iter(aims.iter().map(|aim| aim.fault)).len();

    let has_probe = kinds > 0 && chance.draw(|rng| rng.usize(..kinds + 2 * total_weight(menu))) < kinds;
    if !has_probe {
        return None;
    }

    let aim = chance.one_of(&aims)?;
    Some(Probe { aim, outage: aim.fault.is_outage().then(|| random_outage(chance)) })
}

/// The enabled probes with the names that they can hit, ordered by name.
fn aims<'a>(menu: &Menu<'a>, is_wanted: impl Fn(Fault, &Target) -> bool) -> Vec<Aim<'a>> {
    let mut aims = BTreeSet::new();

    for fault in &menu.faults {
        let AnyFault::BuiltIn(fault) = *fault else { continue };
        if !fault.is_probe() {
            continue;
        }

        let targets = menu.survey.targets.iter();
        let wanted = targets.filter(|target| target.call.can_suffer(fault) && is_wanted(fault, target));
        aims.extend(wanted.map(|target| Aim { name: &target.effect.name, fault }));
    }

    Vec::from_iter(aims)
}

/// Whether a commit might not wait for a write. An automatic commit waits for a handler's call, and so for
/// its effects.
fn may_be_overtaken(target: &Target, menu: &Menu<'_>) -> bool {
    target.call == Call::Enqueue || !target.is_in_handler || menu.has_manual_commits
}

/// Picks a write that is likely to occur despite the story's other faults.
fn pick(mut targets: Vec<&Target>, others: &[PlannedFault], chance: &Chance) -> Option<EffectId> {
    // After a fault, a program may flush less often than in the survey. It then never reaches the highest
    // ordinals.
    let highest_ordinal = targets.iter().map(|target| target.effect.ordinal).max()?;
    let lowest_ordinal = targets.iter().map(|target| target.effect.ordinal).min()?;
    targets.retain(|target| target.effect.ordinal <= lowest_ordinal.midpoint(highest_ordinal));

    // Of two faults that are aimed at one effect, only the first occurs.
    let is_taken = |target: &Target| {
        others
            .iter()
            .any(|other| matches!(other, PlannedFault::Aimed(aimed) if aimed.effect == target.effect))
    };
    let free = Vec::from_iter(targets.iter().copied().filter(|target| !is_taken(target)));

    let target = chance.one_of(&free).or_else(|| chance.one_of(&targets))?;
    Some(target.effect.clone())
}

fn random_outage(chance: &Chance) -> OutagePlan {
    let seconds = chance.draw(|rng| SHORT_OUTAGES[rng.usize(..SHORT_OUTAGES.len())]);
    OutagePlan { duration: Duration::from_secs(seconds), hits_all_names: chance.once_in(2) }
}
