//! Checks the cache against whole copies of the state: a few keys in every order of the steps, and more keys
//! in long random runs.
//!
//! After each step, every read must agree with those copies. The disk must have exactly the state that was
//! committed when its last checkpoint began.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;

use proptest::collection::vec;
use proptest::prelude::*;
use stateright::{Checker, HasDiscoveries, Model, Property};

use super::{Cache, Checkpoint, Header, MemoryRows, Source, Stage};
use crate::state::{Entry, Layers, ShortBytes, View};

const RIGHT: &str = "every read is right, and the disk has a committed state";

type Plain = BTreeMap<ShortBytes, Entry>;

/// Mistakes of the cache's user, each of which disables one rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mutation {
    WritesWithoutPreparing,
    FinishesBeforeTheWrite,
    WritesTheNewestCheckpointFirst,
    ForgetsTheScan,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Step {
    Get(u8),
    First(u8),
    Write(u8, Option<Entry>),
    /// A record of the changelog's tail.
    Restore(u8, Option<Entry>),
    Succeed,
    Fail,
    Seal,
    CommitOldest,
    Abort,
    Evict(usize),
    BeginCheckpoint,
    WriteCheckpoint,
    FinishCheckpoint,
    /// One step towards the end of an import, over so many bytes.
    EndImport(usize),
    /// The process is killed, and the next one opens the copy.
    Crash,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct World {
    layers: Layers,
    cache: Cache,
    rows: MemoryRows,
    page_bytes: usize,
    /// Each with the state that was committed at its beginning.
    unwritten: VecDeque<(Checkpoint, Plain)>,
    /// The checkpoints that are written, which the cache does not know yet.
    unfinished: usize,
    on_disk: Plain,
    of_call: Plain,
    successful: Plain,
    sealed: VecDeque<(u64, Plain)>,
    committed: Plain,
    /// The steps that the model may still take.
    steps_left: u8,
}

fn key(number: u8) -> ShortBytes {
    ShortBytes::from(&[1, number][..])
}

fn apply(plain: &mut Plain, key: &ShortBytes, entry: Option<&Entry>) {
    match entry {
        Some(entry) => plain.insert(key.clone(), entry.clone()),
        None => plain.remove(key),
    };
}

fn first_due(plain: &Plain) -> Option<(i64, &ShortBytes)> {
    plain.iter().filter_map(|(key, entry)| Some((entry.due()?, key))).min()
}

impl World {
    /// The cache with what its methods take.
    fn parts(&mut self) -> (&mut Cache, &mut Layers, Source<'_>) {
        (&mut self.cache, &mut self.layers, Source { rows: &self.rows, page_bytes: self.page_bytes })
    }

    fn get(&mut self, key: &ShortBytes, view: View) -> Option<Entry> {
        let (cache, layers, source) = self.parts();
        cache.load(layers, source, key).unwrap();
        layers.get(key, view).cloned()
    }

    fn first(&mut self, from: Bound<&ShortBytes>, view: View) -> Option<(ShortBytes, Entry)> {
        let (cache, layers, source) = self.parts();
        cache.load_first(layers, source, (from, Bound::Unbounded), &[1], view).unwrap();
        layers.first(from, view).map(|(key, entry)| (key.clone(), entry.clone()))
    }

    fn prepare_write(&mut self, key: &ShortBytes, entry: Option<&Entry>) {
        let (cache, layers, source) = self.parts();
        cache.prepare_write(layers, source, key, entry).unwrap();
    }

    fn take(&mut self, step: Step, mutation: Option<Mutation>) {
        match step {
            Step::Get(_) | Step::First(_) | Step::Write(..) | Step::Seal if self.cache.is_importing() => {}
            Step::Restore(..) if self.cache.is_indexing() => {}
            Step::EndImport(_) if self.cache.checkpoints_in_flight() > 0 => {}
            Step::EndImport(bytes) => {
                let (cache, layers, source) = self.parts();
                if cache.end_import(layers, source, bytes).unwrap() {
                    self.take(Step::BeginCheckpoint, mutation);
                }
            }
            Step::Get(number) => drop(self.get(&key(number), View::OfCall)),
            Step::First(number) => drop(self.first(Bound::Included(&key(number)), View::OfCall)),
            Step::Write(number, entry) => {
                if mutation != Some(Mutation::WritesWithoutPreparing) {
                    self.prepare_write(&key(number), entry.as_ref());
                }
                apply(&mut self.of_call, &key(number), entry.as_ref());
                assert!(self.layers.write(key(number), entry, |_| true));
            }
            Step::Restore(number, entry) => {
                self.take(Step::Abort, mutation);
                apply(&mut self.committed, &key(number), entry.as_ref());

                let (cache, layers, source) = self.parts();
                cache.restore(layers, source, key(number), entry).unwrap();
                self.take(Step::Abort, mutation);
            }
            Step::Evict(bytes) => self.cache.evict(&mut self.layers, bytes, self.page_bytes),
            Step::Crash => self.crash(mutation),
            Step::BeginCheckpoint | Step::WriteCheckpoint | Step::FinishCheckpoint => {
                self.take_step_of_checkpoint(&step, mutation);
            }
            _ => self.take_step_of_layers(&step),
        }
    }

    fn take_step_of_layers(&mut self, step: &Step) {
        match step {
            Step::Succeed => {
                self.layers.succeed();
                self.successful = self.of_call.clone();
            }
            Step::Fail => {
                self.layers.fail();
                self.of_call = self.successful.clone();
            }
            Step::Seal if self.sealed.len() < 2 => {
                let number = self.sealed.back().map_or(1, |(last, _)| last + 1);
                drop(self.layers.seal(number));
                self.sealed.push_back((number, self.successful.clone()));
            }
            Step::CommitOldest => {
                if let Some((number, state)) = self.sealed.pop_front() {
                    self.layers.commit(number);
                    self.committed = state;
                }
            }
            Step::Abort => {
                self.layers.keep_base();
                self.sealed.clear();
                self.successful = self.committed.clone();
                self.of_call = self.committed.clone();
            }
            _ => {}
        }
    }

    fn take_step_of_checkpoint(&mut self, step: &Step, mutation: Option<Mutation>) {
        match step {
            Step::BeginCheckpoint if self.unwritten.len() + self.unfinished < 2 => {
                let checkpoint = self.cache.begin_checkpoint(&mut self.layers, Header::default());
                self.unwritten.push_back((checkpoint, self.committed.clone()));

                if mutation == Some(Mutation::FinishesBeforeTheWrite) {
                    self.cache.finish_checkpoint();
                }
            }
            Step::WriteCheckpoint => {
                let is_reversed = mutation == Some(Mutation::WritesTheNewestCheckpointFirst);
                let next = if is_reversed { self.unwritten.pop_back() } else { self.unwritten.pop_front() };

                if let Some((checkpoint, state)) = next {
                    self.rows.write(&checkpoint).unwrap();
                    self.on_disk = state;
                    self.unfinished += 1;
                }
            }
            Step::FinishCheckpoint if self.unfinished > 0 => {
                self.unfinished -= 1;
                self.cache.finish_checkpoint();
            }
            _ => {}
        }
    }

    fn crash(&mut self, mutation: Option<Mutation>) {
        let mut header = Header::read(&self.rows).unwrap();
        if let Some(header) = &mut header
            && mutation == Some(Mutation::ForgetsTheScan)
            && header.stage() == Stage::Indexing
        {
            header.set_stage(Stage::Unindexed);
        }

        let was_importing = self.cache.is_importing();
        self.layers = Layers::default();
        self.unwritten.clear();
        self.unfinished = 0;

        let (cache, layers, source) = self.parts();
        *cache = match header {
            None if was_importing => Cache::importing(),
            _ => Cache::open(layers, source, &header.unwrap_or_default()).unwrap(),
        };

        self.committed = self.on_disk.clone();
        self.take_step_of_layers(&Step::Abort);
    }

    fn has_size_and_first_due_time(&self) -> bool {
        let only_on_disk = self.cache.entries_only_on_disk();

        self.layers.size().entries + only_on_disk == self.of_call.len() as u64
            && self.layers.successful_size().entries + only_on_disk == self.successful.len() as u64
            && self.layers.first_due() == first_due(&self.of_call)
            && self.layers.first_successful_due() == first_due(&self.successful)
    }

    /// Each check has its own clone, or one read would load what the next one needs.
    fn reads(&self, plain: &Plain, view: View, keys: u8) -> bool {
        let mut scanning = self.clone();
        let first = scanning.first(Bound::Unbounded, view);
        let scanned = std::iter::successors(first, |(key, _)| scanning.first(Bound::Excluded(key), view));
        let is_scanned = scanned.eq(plain.clone());

        let mut getting = self.clone();
        is_scanned && (0..keys).map(key).all(|key| getting.get(&key, view).as_ref() == plain.get(&key))
    }

    /// Whether the due times come in their order, if each entry is deleted at its time.
    fn expires_in_order(&self) -> bool {
        let mut world = self.clone();

        while let Some((_, first)) = first_due(&world.of_call) {
            world.take(Step::Write(first[1], None), None);
            if !world.has_size_and_first_due_time() {
                return false;
            }
        }
        true
    }

    /// Whether the rows are those that one checkpoint of their state would write to an empty copy.
    fn has_exact_rows(&self) -> bool {
        let mut fresh = Self::default();
        for (key, entry) in &self.on_disk {
            fresh.take(Step::Restore(key[1], Some(entry.clone())), None);
        }

        fresh.take(Step::BeginCheckpoint, None);
        fresh.take(Step::WriteCheckpoint, None);
        self.rows == fresh.rows || (self.rows == MemoryRows::default() && self.on_disk.is_empty())
    }

    fn after_import(&self) -> Self {
        let mut world = self.clone();

        while world.cache.is_importing() {
            for step in [Step::WriteCheckpoint, Step::FinishCheckpoint, Step::EndImport(1)] {
                world.take(step, None);
            }
        }
        world
    }

    fn is_right(&self, keys: u8) -> bool {
        if self.cache.is_importing() {
            return self.after_import().is_right(keys);
        }

        self.has_size_and_first_due_time()
            && self.has_exact_rows()
            && self.reads(&self.of_call, View::OfCall, keys)
            && self.reads(&self.successful, View::Successful, keys)
            && self.expires_in_order()
    }
}

const MODEL_KEYS: u8 = 3;

struct Scenario {
    steps: u8,
    /// The copy begins in an import.
    imports: bool,
    mutation: Option<Mutation>,
}

impl Model for Scenario {
    type State = World;
    type Action = Vec<Step>;

    /// A copy has three entries with due times. Memory has all of them, or at most the first.
    fn init_states(&self) -> Vec<World> {
        let cache = if self.imports { Cache::importing() } else { Cache::default() };
        let mut world = World { cache, page_bytes: 1, steps_left: self.steps, ..World::default() };
        for number in 0..MODEL_KEYS {
            world.take(Step::Restore(number, Some(Entry::new(&[], Some(2 * i64::from(number))))), None);
        }
        for step in [Step::BeginCheckpoint, Step::WriteCheckpoint, Step::FinishCheckpoint] {
            world.take(step, None);
        }

        let mut reopened = world.clone();
        reopened.crash(None);
        vec![world, reopened]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Vec<Step>>) {
        use Step::*;
        let write = if world.cache.is_importing() { Restore } else { Write };

        for number in 0..MODEL_KEYS {
            let entries = [None, Some(Entry::new(&[], Some(3)))];
            actions.extend(entries.map(|entry| vec![write(number, entry)]));
        }

        let single =
            [Get(2), First(1), Fail, Abort, Evict(usize::MAX), BeginCheckpoint, WriteCheckpoint, Crash];
        actions.extend(single.map(|step| vec![step]));
        actions.extend([vec![Succeed, Seal], vec![Succeed, Seal, CommitOldest]]);
        actions.extend([vec![WriteCheckpoint, FinishCheckpoint], vec![EndImport(1)]]);
    }

    fn next_state(&self, before: &World, steps: Vec<Step>) -> Option<World> {
        let mut world = before.clone();
        steps.into_iter().for_each(|step| world.take(step, self.mutation));

        (world != *before).then_some(())?;
        world.steps_left = world.steps_left.checked_sub(1)?;
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always(RIGHT, |_, world: &World| world.is_right(MODEL_KEYS))]
    }
}

fn check(steps: u8) {
    // An import has fewer choices, and needs more steps to reach its end.
    for (steps, imports) in [(steps, false), (steps + 2, true)] {
        let checker = Scenario { steps, imports, mutation: None }.checker().spawn_bfs().join();
        eprintln!("{} states", checker.unique_state_count());
        checker.assert_properties();
    }
}

#[test]
fn memory_and_disk_together_always_have_the_state() {
    check(4);
}

#[test]
#[ignore = "long run: more sizes"]
fn they_do_so_after_more_steps() {
    check(6);
}

#[test]
fn each_broken_rule_gives_a_wrong_read_or_a_wrong_copy() {
    use Mutation::*;

    for mutation in
        [WritesWithoutPreparing, FinishesBeforeTheWrite, WritesTheNewestCheckpointFirst, ForgetsTheScan]
    {
        let scenario = Scenario { steps: 5, imports: mutation == ForgetsTheScan, mutation: Some(mutation) };
        let checker =
            scenario.checker().finish_when(HasDiscoveries::AnyOf([RIGHT].into())).spawn_dfs().join();
        assert!(checker.discovery(RIGHT).is_some(), "{mutation:?}");
    }
}

const RANDOM_KEYS: u8 = 8;

fn steps() -> impl Strategy<Value = Vec<Vec<Step>>> {
    use Step::*;

    // The index repeats only the shorter value.
    let value =
        (any::<u8>(), proptest::sample::select(&[1, 30][..])).prop_map(|(byte, length)| vec![byte; length]);
    let entry = (value, proptest::option::of(-2..4_i64)).prop_map(|(value, due)| Entry::new(&value, due));
    let write = (0..RANDOM_KEYS, proptest::option::weighted(0.7, entry));
    let single =
        [Succeed, Fail, Seal, CommitOldest, Abort, BeginCheckpoint, WriteCheckpoint, FinishCheckpoint];

    let step = prop_oneof![
        8 => write.clone().prop_map(|(key, entry)| vec![Write(key, entry)]),
        4 => write.prop_map(|(key, entry)| vec![Restore(key, entry)]),
        1 => (0..400_usize).prop_map(|bytes| vec![EndImport(bytes); 2]),
        2 => (0..RANDOM_KEYS).prop_map(|key| vec![Get(key)]),
        2 => (0..RANDOM_KEYS).prop_map(|key| vec![First(key)]),
        4 => (0..1_000_usize).prop_map(|bytes| vec![Evict(bytes)]),
        8 => proptest::sample::select(single.to_vec()).prop_map(|step| vec![step]),
        3 => Just(vec![Succeed, Seal, CommitOldest]),
        3 => Just(vec![BeginCheckpoint, WriteCheckpoint, FinishCheckpoint]),
        1 => Just(vec![Crash]),
    ];
    vec(step, 0..120)
}

proptest! {
    #[test]
    fn they_do_so_in_long_runs(steps in steps(), page_bytes in 0..400_usize, imports: bool) {
        let cache = if imports { Cache::importing() } else { Cache::default() };
        let mut world = World { cache, page_bytes, ..World::default() };

        for (number, steps) in steps.into_iter().enumerate() {
            steps.into_iter().for_each(|step| world.take(step, None));
            prop_assert!(world.is_right(RANDOM_KEYS), "after step {number}: {world:#?}");
        }
    }
}

#[test]
fn a_scan_and_a_read_need_the_disk_once_until_an_eviction() {
    use super::Lookup::*;

    let mut world = Scenario { steps: 0, imports: false, mutation: None }.init_states().remove(1);
    let (cache, layers, source) = world.parts();
    let scan = |cache: &mut Cache, layers: &mut Layers| {
        let (from, to) = (key(5), key(9));
        let bounds = (Bound::Included(&from), Bound::Excluded(&to));
        cache.load_first(layers, source, bounds, &[1], View::OfCall).unwrap()
    };

    assert_eq!([scan(cache, layers), scan(cache, layers)], [Miss, Hit]);
    let lookups = [7, 9, 9, 0].map(|number| cache.load(layers, source, &key(number)).unwrap());
    assert_eq!(lookups, [Hit, Miss, Needless, Hit]);

    cache.evict(layers, usize::MAX, 1);
    assert_eq!((cache.own_bytes(), scan(cache, layers)), (0, Miss));
}
