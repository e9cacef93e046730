//! Checks the layers and [`Progress`] with a driver and a transactional writer, in every order of their steps.
//!
//! Each input and each timer adds its own bit to the value of [`SUM`], and emits that bit. The first input sets both timers,
//! and the last one deletes [`TEMPORARY`], which the first has put. A call that fails writes and emits [`POISON`].

use std::collections::BTreeMap;
use std::mem::take;
use std::ops::Bound;

use stateright::{Checker, HasDiscoveries, Model, Property};

use super::{Entry, Layers, ShortBytes, View};
use crate::progress::{Caller, Progress, Taken};

const INPUTS: i64 = 2;
const SUM: u8 = 0;
const TEMPORARY: u8 = 1;
/// The key of each timer, which is also its bit.
const TIMERS: [u8; 2] = [0x10, 0x20];
const POISON: u8 = 0x80;
/// Stand for a key in the records that are no writes.
const OUTPUT: u8 = 0xfe;
const MARK: u8 = 0xff;
/// The value of a record that deletes its key.
const DELETED: u8 = 0xff;

const SAFE: &str = "the changelog, the output and the offset commit together, and memory agrees with them";

/// Mistakes of the driver, each of which disables one rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mutation {
    NoHold,
    FailedCallStays,
    FailedTimerEmits,
    CutSealsAreMerged,
    NoTail,
}

struct Scenario {
    faults: u8,
    mutation: Option<Mutation>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Call {
    is_timer: bool,
    fails: bool,
}

/// A key and a value.
type Record = [u8; 2];

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct World {
    layers: Layers,
    progress: Progress,
    call: Option<Call>,
    /// The records of the open transaction.
    uncommitted: Vec<Record>,
    changelog: Vec<Record>,
    /// How many records of the changelog the base has.
    restored: usize,
    output: u8,
    has_repeated: bool,
    committed: i64,
    faults: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Begin(Call),
    End,
    Seal,
    Cut(Option<u64>),
    Commit,
    Merge,
    Panic,
    /// The claim is renewed after an abort, or after a commit that the member has taken for one.
    Renew {
        has_committed: bool,
    },
    Crash,
}

fn key(byte: u8) -> ShortBytes {
    ShortBytes::from(&[byte][..])
}

fn entry(key: u8, value: u8) -> Option<Entry> {
    let due = TIMERS.contains(&key).then_some(i64::from(key));
    (value != DELETED).then(|| Entry::new(&[value], due))
}

fn contents(layers: &Layers, view: View) -> BTreeMap<u8, u8> {
    let first = layers.first(Bound::Unbounded, view);
    let all = std::iter::successors(first, |(key, _)| layers.first(Bound::Excluded(*key), view));
    all.map(|(key, entry)| (key[0], entry.value[0])).collect()
}

fn replayed(changelog: &[Record]) -> BTreeMap<u8, u8> {
    let mut map: BTreeMap<_, _> = changelog.iter().map(|[key, value]| (*key, *value)).collect();
    map.retain(|key, value| *key != MARK && *value != DELETED);
    map
}

/// The state after the inputs before `offset`, and after the timers whose bits are in `fired`.
fn expected(offset: i64, fired: u8) -> BTreeMap<u8, u8> {
    let mut map = BTreeMap::new();
    if offset > 0 {
        map.insert(SUM, ((1 << offset) - 1) | (fired & (TIMERS[0] | TIMERS[1])));
        map.extend(TIMERS.iter().filter(|timer| *timer & fired == 0).map(|timer| (*timer, 0)));
    }
    if (1..INPUTS).contains(&offset) {
        map.insert(TEMPORARY, 0);
    }
    map
}

impl World {
    fn write(&mut self, to: u8, value: u8) {
        assert!(self.layers.write(key(to), entry(to, value), |_| true));
    }

    fn begin(&mut self, call: Call) -> Option<()> {
        let input = self.progress.acked();
        let poison = if call.fails { POISON } else { 0 };

        let bit = if call.is_timer {
            let timer = self.layers.first_due()?.1[0];
            self.write(timer, DELETED);
            self.progress.emit_unbound(Caller::Call, |out| out.extend([OUTPUT, timer | poison]));
            timer
        } else {
            (input < INPUTS).then_some(())?;
            let attempt = self.progress.attempt();
            let output = [OUTPUT, 1 << input | poison];
            self.progress.emit(input, attempt, || Caller::Call, |out| out.extend(output)).unwrap();

            if input == 0 {
                [TIMERS[0], TIMERS[1], TEMPORARY].into_iter().for_each(|key| self.write(key, 0));
            } else if input == INPUTS - 1 {
                self.write(TEMPORARY, DELETED);
            }
            1 << input
        };

        let sum = self.layers.get(&key(SUM), View::OfCall).map_or(0, |entry| entry.value[0]);
        self.write(SUM, sum.wrapping_add(bit) | poison);
        self.call = Some(call);
        Some(())
    }

    fn end(&mut self, mutation: Option<Mutation>) -> Option<()> {
        let Call { is_timer, fails } = self.call.take()?;
        let input = self.progress.acked();

        if fails && mutation != Some(Mutation::FailedCallStays) {
            self.layers.fail();
        } else {
            self.layers.succeed();
        }

        match (is_timer, fails) {
            (true, true) if mutation != Some(Mutation::FailedTimerEmits) => self.progress.timer_failed(),
            (true, _) => self.progress.timer_succeeded(),
            (false, true) => self.progress.fail(input..input + 1),
            (false, false) => {
                if mutation != Some(Mutation::NoHold) {
                    self.progress.hold();
                }
                self.progress.advance(input + 1);
            }
        }
        Some(())
    }

    fn seal(&mut self) {
        if !self.progress.is_deferring() {
            return;
        }

        self.progress.seal(|sealing| {
            let mark = [MARK, sealing.next_offset() as u8];
            for (key, entry) in self.layers.seal(sealing.number()) {
                sealing.push(|out| out.extend([key[0], entry.map_or(DELETED, |entry| entry.value[0])]));
            }
            sealing.push(|out| out.extend(mark));
        });
    }

    fn cut(&mut self, end: Option<u64>) {
        let Taken { numbers, blocks } = self.progress.take(end);
        self.uncommitted.extend(blocks.concat().chunks(2).map(|record| [record[0], record[1]]));
        self.progress.stored(numbers);

        let written = self.uncommitted.iter().filter(|[key, _]| *key != OUTPUT).count();
        if written > 0 {
            self.progress.changelog_stored((self.changelog.len() + written) as i64);
        }
    }

    /// The brokers commit the open transaction.
    fn publish(&mut self) {
        self.committed = self.progress.last_cut().unwrap();

        for [key, value] in take(&mut self.uncommitted) {
            if key == OUTPUT {
                self.has_repeated |= self.output & value != 0;
                self.output |= value;
            } else {
                self.changelog.push([key, value]);
            }
        }
    }

    fn restore(&mut self, mutation: Option<Mutation>) {
        self.call = None;
        self.uncommitted.clear();
        self.progress = self.progress.renewed(self.committed);
        self.layers.keep_base();

        if mutation != Some(Mutation::NoTail) {
            for [to, value] in self.changelog[self.restored..].iter().filter(|[key, _]| *key != MARK) {
                self.layers.restore(&key(*to), entry(*to, *value));
            }
        }
        self.restored = self.changelog.len();
    }

    fn is_safe(&self) -> bool {
        let marked = self.changelog.last().map_or([MARK, 0], |record| *record);
        let is_committed_whole = replayed(&self.changelog) == expected(self.committed, self.output)
            && marked == [MARK, self.committed as u8]
            && self.output & !(TIMERS[0] | TIMERS[1]) == (1 << self.committed) - 1
            && !self.has_repeated;

        let successful = contents(&self.layers, View::Successful);
        let fired = successful.get(&SUM).copied().unwrap_or(0);
        let is_current = successful == expected(self.progress.acked(), fired) && self.output & !fired == 0;

        let of_call = contents(&self.layers, View::OfCall);
        let first_timer = of_call.keys().copied().find(|key| TIMERS.contains(key));
        let is_accounted = self.layers.size().entries == of_call.len() as u64
            && self.layers.successful_size().entries == successful.len() as u64
            && self.layers.first_due().map(|(_, key)| key[0]) == first_timer;

        is_committed_whole && is_current && is_accounted
    }
}

impl Scenario {
    /// Whether the first steps that are possible commit every input and timer.
    fn can_finish(&self, world: &World) -> bool {
        let mut world = World { faults: 0, ..world.clone() };
        let mut steps = Vec::new();

        for _ in 0..50 {
            self.actions(&world, &mut steps);
            match steps.drain(..).find_map(|step| self.next_state(&world, step)) {
                Some(next) => world = next,
                None => break,
            }
        }
        world.committed == INPUTS && TIMERS.iter().all(|timer| world.output & timer != 0)
    }
}

impl Model for Scenario {
    type State = World;
    type Action = Step;

    fn init_states(&self) -> Vec<World> {
        let mut progress = Progress::at(0);
        progress.transact();
        vec![World { progress, faults: self.faults, ..World::default() }]
    }

    fn actions(&self, world: &World, steps: &mut Vec<Step>) {
        let begins = |fails| [false, true].map(|is_timer| Step::Begin(Call { is_timer, fails }));

        steps.extend([Step::End, Step::Seal, Step::Cut(None), Step::Commit, Step::Merge]);
        steps.extend(world.progress.released().group_after(1).map(|end| Step::Cut(Some(end))));
        if world.call.is_none() {
            steps.extend(begins(false));
        }

        if world.faults > 0 {
            steps.extend([Step::Panic, Step::Crash]);
            steps.extend([false, true].map(|has_committed| Step::Renew { has_committed }));
            steps.extend(begins(true).into_iter().filter(|_| world.call.is_none()));
        }
    }

    fn next_state(&self, before: &World, step: Step) -> Option<World> {
        let mut world = before.clone();
        if matches!(
            step,
            Step::Begin(Call { fails: true, .. }) | Step::Panic | Step::Renew { .. } | Step::Crash
        ) {
            world.faults -= 1;
        }

        match step {
            Step::Begin(call) => world.begin(call)?,
            Step::End => world.end(self.mutation)?,
            Step::Seal => world.seal(),
            Step::Cut(end) => world.cut(end),
            Step::Commit => {
                world.publish();
                world.progress.committed();
            }
            Step::Merge => {
                let seals = world.progress.seals();
                let merges_cut = self.mutation == Some(Mutation::CutSealsAreMerged);
                world.layers.commit(if merges_cut { seals.cut() } else { seals.committed() });
                world.restored = seals.committed_end().map_or(world.restored, |end| end as usize);
            }
            Step::Panic => {
                world.call = None;
                world.layers.fail();
                world.seal();
                world.progress.actor_ended();
            }
            Step::Renew { has_committed } => {
                if has_committed {
                    world.publish();
                }
                world.restore(self.mutation);
            }
            Step::Crash => {
                world.layers = Layers::default();
                world.restored = 0;
                world.restore(self.mutation);
            }
        }
        (world != *before).then_some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = vec![Property::always(SAFE, |_: &Self, world: &World| world.is_safe())];
        if self.mutation.is_none() {
            properties
                .push(Property::always("the claim can finish without a further fault", Self::can_finish));
        }
        properties
    }
}

fn check(faults: u8) {
    let checker = Scenario { faults, mutation: None }.checker().spawn_bfs().join();
    eprintln!("{} states", checker.unique_state_count());
    checker.assert_properties();
}

#[test]
fn writes_timers_output_and_the_offset_take_effect_together() {
    check(1);
}

#[test]
#[ignore = "long run: more sizes"]
fn they_do_so_despite_more_faults() {
    check(3);
}

#[test]
fn each_broken_rule_corrupts_the_state() {
    use Mutation::*;

    for mutation in [NoHold, FailedCallStays, FailedTimerEmits, CutSealsAreMerged, NoTail] {
        let scenario = Scenario { faults: 1, mutation: Some(mutation) };
        let checker = scenario.checker().finish_when(HasDiscoveries::AnyOf([SAFE].into())).spawn_bfs().join();
        assert!(checker.discovery(SAFE).is_some(), "{mutation:?}");
    }
}

#[test]
fn a_cut_may_end_between_two_seals_of_timers() {
    let mut world = Scenario { faults: 0, mutation: None }.init_states().remove(0);
    for is_timer in [false, true, true] {
        world.begin(Call { is_timer, fails: false }).unwrap();
        world.end(None).unwrap();
        world.seal();
    }

    for seal in 1..=3 {
        world.cut(world.progress.released().group_after(1));
        assert_eq!(world.progress.seals().cut(), seal);
    }
}

#[test]
fn an_offset_reset_does_not_hide_an_uncommitted_seal() {
    let mut world = Scenario { faults: 0, mutation: None }.init_states().remove(0);
    world.begin(Call { is_timer: false, fails: false }).unwrap();
    world.end(None).unwrap();
    world.seal();
    world.cut(None);

    world.progress.reset(7);
    assert!(world.progress.is_cut_since(7));
}
