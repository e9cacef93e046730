//! Draws the faults of a story.

use std::collections::BTreeSet;
use std::time::Duration;

use super::chance::{Chance, hash_of};
use super::fault::{AnyFault, Fault};
use super::story::{AimedFault, PlannedFault, Side, Survey, Target, TimedFault};

/// The most faults of a story, apart from its probe. Few faults leave each its full consequences, and shrink
/// quickly.
const MOST_FAULTS: usize = 4;
/// A run without faults that lasts this long has waited for something after its inputs.
const LONG_WAIT: Duration = Duration::from_secs(30);
/// Choices lie below this number, to keep the line of a story short.
const CHOICES: u64 = 10_000;

/// What a story can draw from.
pub(super) struct Menu<'a> {
    /// The faults that are enabled, and apply to the test's members.
    pub(super) faults: Vec<AnyFault>,
    pub(super) survey: &'a Survey,
    /// Timed faults begin within this time, apart from a late one.
    pub(super) duration: Duration,
    /// Whether a program decides itself what to commit.
    pub(super) has_manual_commits: bool,
}

/// A fault that occurs again and again.
#[derive(Clone, Debug)]
pub(super) struct Recurring {
    pub(super) fault: AnyFault,
    pub(super) mean_gap: Duration,
}

/// Draws a few faults, of which none is a [probe](Fault::is_probe).
pub(super) fn draw(seed: u64, menu: &Menu<'_>) -> Vec<PlannedFault> {
    let chance = Chance::new(seed, hash_of(0, "faults"));
    let targets = &menu.survey.targets;

    // With fewer kinds in a story, two faults of one kind meet more often.
    let possible: Vec<_> = menu.faults.iter().filter(|fault| is_possible(fault, targets)).collect();
    let mut kinds: Vec<_> = possible.iter().copied().filter(|_| chance.once_in(2)).collect();
    if kinds.is_empty() {
        kinds = possible;
    }

    let weighted: Vec<_> = kinds.into_iter().flat_map(|fault| vec![fault; weight(fault)]).collect();

    let mut faults = Vec::new();
    for _ in 0..chance.draw(|rng| rng.usize(1..=MOST_FAULTS)) {
        let Some(fault) = chance.one_of(&weighted) else { break };

        let planned = match aim(fault, targets, &faults, &chance) {
            Some(aimed) => PlannedFault::Aimed(aimed),
            None => timed(fault, chance.millis(0, millis(menu.duration)), &chance),
        };
        faults.push(planned);
    }

    if faults.len() < MOST_FAULTS {
        faults.extend(draw_late(&weighted, menu, &chance));
    }
    faults
}

/// Some applications finish long after their last input, as with a flush after a minute or a window of five.
/// Half of their stories get a further fault within that wait.
fn draw_late(kinds: &[&AnyFault], menu: &Menu<'_>, chance: &Chance) -> Option<PlannedFault> {
    if menu.survey.lasted < LONG_WAIT || chance.once_in(2) {
        return None;
    }

    let can_be_timed = |fault: &&AnyFault| !matches!(fault, AnyFault::BuiltIn(fault) if fault.needs_effect());
    let fault = chance.one_of(&Vec::from_iter(kinds.iter().copied().filter(can_be_timed)))?;

    // it may also follow the last flush, which a further member must then load
    let latest = menu.survey.lasted + menu.duration;
    Some(timed(fault, chance.millis(millis(menu.duration), millis(latest)), chance))
}

/// Draws the occurrences of recurring faults. Each fault has its own random numbers, so adding one moves no
/// other.
pub(super) fn draw_recurring(seed: u64, recurring: &[Recurring], duration: Duration) -> Vec<PlannedFault> {
    let mut faults = Vec::new();
    for Recurring { fault, mean_gap } in recurring {
        let chance = Chance::new(seed, hash_of(0, fault.name()));
        let gap = || chance.millis(1, (2 * millis(*mean_gap)).max(1));

        let mut at = gap();
        while at < duration {
            faults.push(timed(fault, at, &chance));
            at += gap();
        }
    }

    faults
}

/// The sum of the weights of the kinds that [`draw`] chooses from.
pub(super) fn total_weight(menu: &Menu<'_>) -> usize {
    menu.faults.iter().filter(|fault| is_possible(fault, &menu.survey.targets)).map(weight).sum()
}

fn is_possible(fault: &AnyFault, targets: &[Target]) -> bool {
    match fault {
        AnyFault::BuiltIn(fault) if fault.is_probe() => false,
        AnyFault::BuiltIn(fault) if fault.needs_effect() => {
            targets.iter().any(|target| target.call.can_suffer(*fault))
        }
        _ => true,
    }
}

/// Favours the faults that expose most mistakes of an application. The others mostly test Troupe.
fn weight(fault: &AnyFault) -> usize {
    match fault {
        AnyFault::BuiltIn(Fault::Kill) => 4,
        // the test has asked for these
        AnyFault::BuiltIn(fault) if !fault.is_default() => 4,
        AnyFault::BuiltIn(fault) if fault.needs_effect() => 2,
        AnyFault::Own(_) => 2,
        AnyFault::BuiltIn(_) => 1,
    }
}

fn timed(fault: &AnyFault, at: Duration, chance: &Chance) -> PlannedFault {
    let choice = chance.draw(|rng| rng.u64(..CHOICES));
    PlannedFault::Timed(TimedFault { fault: fault.clone(), at, choice })
}

/// Aims a fault at an effect, or returns `None` if it is to be timed.
fn aim(
    fault: &AnyFault,
    targets: &[Target],
    earlier: &[PlannedFault],
    chance: &Chance,
) -> Option<AimedFault> {
    let AnyFault::BuiltIn(fault) = *fault else { return None };
    if !fault.needs_effect() && chance.once_in(3) {
        return None;
    }
    let side = chance.one_of(Side::of(fault))?;

    // The name is drawn first. Otherwise one "flush" among a hundred "insert"s would hardly ever be hit.
    let mut targets: Vec<_> = targets.iter().filter(|target| target.call.can_suffer(fault)).collect();
    let names: BTreeSet<_> = targets.iter().map(|target| &target.effect.name).collect();
    let name = chance.one_of(&Vec::from_iter(names))?;
    targets.retain(|target| target.effect.name == *name);

    let mut effect = chance.one_of(&targets)?.effect.clone();

    // A run without faults has no repeats, so this is the only way to hit the repeat that an earlier fault
    // causes.
    if let Some(PlannedFault::Aimed(previous)) = earlier.last()
        && previous.effect.name == effect.name
        && chance.once_in(4)
    {
        effect = previous.effect.clone();
        effect.ordinal += 1;
    }

    Some(AimedFault { fault, side, effect, outage: None })
}

fn millis(duration: Duration) -> u64 {
    duration.as_millis() as u64
}
