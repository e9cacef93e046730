//! Checks the machine between each kind of application and a writer, in every order of their steps.
//!
//! An output record is one byte, with a bit for each input that it covers.

use std::collections::BTreeMap;
use std::mem::take;

use stateright::{Checker, HasDiscoveries, Model, Property};

use super::*;

const INPUTS: i64 = 3;
/// The output of an attempt that fails.
const POISON: u8 = 0x80;
const SAFE: &str = "no commit passes unstored work, no failed attempt emits, and transactions repeat nothing";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Application {
    /// Records in flight, which finish in any order.
    Concurrent,
    /// Pulled records, which are acknowledged in any order.
    Pulling,
    /// A partition's actor, which emits the summary of a window for one of these inputs.
    Windows(Summary),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Summary {
    Unbound,
    OfLastRecord,
    /// Of the record that opens the next window.
    OfRunningRecord,
}

/// Mistakes of the machine's caller, each of which disables one rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mutation {
    CallActsAtOnce,
    AttemptsAreAlike,
    CommitsFinished,
    ReplayIsReset,
    LetterSurvivesAbort,
    /// A commit that names its offset does not call `declare_finished`.
    CommitDeclaresNothing,
}

struct Scenario {
    application: Application,
    is_transactional: bool,
    /// The application may once commit an offset of its choice, as `commit_record` does.
    commits_manually: bool,
    faults: u8,
    mutation: Option<Mutation>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Call {
    attempt: Attempt,
    fails: bool,
    closes: bool,
}

/// What ends with a claim.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Claim {
    progress: Progress,
    delivered: i64,
    /// The unfinished inputs. One without a call has failed.
    calls: BTreeMap<i64, Option<Call>>,
    /// A task of the last failed attempt.
    stray: Option<(i64, Attempt)>,
    /// The inputs of the open window, and the receipt of the last.
    window: Option<(u8, i64, Attempt)>,
    /// The position before which the actor's records were in the windows of its predecessors.
    actor_start: i64,
    unstored: BTreeMap<u64, u8>,
    uncommitted: Vec<u8>,
    /// The offset of a manual commit, which waits for the output before it.
    requested: Option<i64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct World {
    claim: Claim,
    /// The inputs that the visible output covers, and those that it covers twice.
    covered: u8,
    repeated: u8,
    skipped: u8,
    committed: i64,
    /// The offset that the application has asked to commit, in this claim or an earlier one.
    declared: Option<i64>,
    faults: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    End(i64),
    Begin {
        input: i64,
        fails: bool,
        closes: bool,
    },
    Flush {
        keeps_open: bool,
    },
    Take {
        end: Option<u64>,
    },
    Store(u64),
    Commit,
    /// The application asks to commit this offset, although calls with earlier inputs are still running.
    CommitManually(i64),
    Timer,
    Stray,
    GiveUp {
        input: i64,
        has_letter: bool,
    },
    /// The handler ends. A new actor may start at offset 0.
    Panic {
        replays: bool,
    },
    /// A transaction is aborted, or the stream restarts. The operator may have skipped a record.
    Renew {
        skips: Option<i64>,
    },
    Crash,
}

impl World {
    fn publish(&mut self, record: u8) {
        self.repeated |= self.covered & record;
        self.covered |= record;
    }

    fn skip(&mut self, input: i64) {
        self.skipped |= 1 << input;
        self.claim.give_up(input);
    }
}

impl Claim {
    fn new(progress: Progress) -> Self {
        Self { delivered: progress.acked(), actor_start: progress.acked(), progress, ..Self::default() }
    }

    fn emit(&mut self, input: i64, attempt: Attempt, caller: Caller, record: u8) {
        let outcome = self.progress.emit(input, attempt, || caller, |out| out.push(record));
        self.assert_accepted(input, outcome);
    }

    /// Whether a manual commit of this claim has passed the input.
    fn is_declared(&self, input: i64) -> bool {
        self.requested.is_some_and(|offset| input < offset)
    }

    /// Output may be refused only for an input that is delivered again after a manual commit has passed it.
    fn assert_accepted(&self, input: i64, outcome: Result<(), Refusal>) {
        if let Err(refusal) = outcome {
            assert_eq!(refusal, Refusal::Acknowledged);
            assert!(self.is_declared(input), "the output of {input} is refused");
        }
    }

    fn give_up(&mut self, input: i64) {
        self.progress.give_up(input, Omission { next: input + 1, epoch: None, has_staged_letter: false });
    }

    fn finish(&mut self, input: i64) {
        self.calls.remove(&input);
        self.progress.advance(self.calls.keys().next().copied().unwrap_or(self.delivered));
    }
}

impl Scenario {
    fn has_actor(&self) -> bool {
        matches!(self.application, Application::Windows(_))
    }

    fn claim_at(&self, position: i64) -> Claim {
        let mut progress = Progress::at(position);
        if self.is_transactional {
            progress.transact();
        }
        Claim::new(progress)
    }

    fn close_window(
        &self,
        claim: &mut Claim,
        caller: Caller,
        running: Option<i64>,
        poison: u8,
    ) -> Option<()> {
        let (inputs, last, attempt) = claim.window?;
        let caller = if self.mutation == Some(Mutation::CallActsAtOnce) { Caller::Other } else { caller };
        let record = inputs | poison;
        match (self.application, running) {
            (Application::Windows(Summary::Unbound), _) => {
                claim.progress.emit_unbound(caller, |it| it.push(record));
            }
            (Application::Windows(Summary::OfRunningRecord), Some(input)) if last >= claim.actor_start => {
                claim.emit(input, claim.progress.attempt(), caller, record);
            }
            _ => claim.emit(last, attempt, caller, record),
        }
        claim.progress.receipt(last, attempt, caller);
        Some(())
    }

    fn begin(&self, claim: &mut Claim, input: i64, fails: bool, closes: bool) -> Option<()> {
        let is_retry = claim.calls.get(&input) == Some(&None);
        (is_retry || (input == claim.delivered && (!self.has_actor() || claim.calls.is_empty())))
            .then_some(())?;
        claim.delivered = claim.delivered.max(input + 1);
        if claim.progress.omits(input, None).is_some() {
            claim.finish(input);
            return Some(());
        }
        let (attempt, poison) = (claim.progress.attempt(), if fails { POISON } else { 0 });
        // a window of replayed records ends where it has ended before
        let closes = closes || claim.window.is_some_and(|it| (it.1 + 1..=input).contains(&claim.actor_start));
        if closes {
            self.close_window(claim, Caller::Call, Some(input), poison)?;
        }
        if self.application == Application::Pulling {
            claim.progress.open([input]);
            claim.progress.advance(input + 1);
        }
        match self.has_actor() {
            true => claim.progress.defer(input, attempt),
            false => claim.emit(input, attempt, Caller::Other, 1 << input | poison),
        }
        claim.calls.insert(input, Some(Call { attempt, fails, closes }));
        Some(())
    }

    fn end(&self, claim: &mut Claim, input: i64) -> Option<()> {
        let Call { attempt, fails, closes } = claim.calls.get_mut(&input)?.take()?;
        if fails {
            claim.progress.fail(input..input + 1);
            claim.stray = Some((input, attempt));
            return Some(());
        }
        match self.application {
            Application::Concurrent => claim.progress.succeed(input..input + 1),
            Application::Pulling => {
                // a manual commit has already closed the records before its offset
                let closed = claim.progress.close(input..input + 1, attempt);
                assert!(closed == 1 || claim.is_declared(input));
            }
            Application::Windows(_) => {
                let earlier = claim.window.filter(|_| !closes).map_or(0, |it| it.0);
                claim.window = Some((earlier | 1 << input, input, attempt));
            }
        }
        claim.finish(input);
        Some(())
    }

    fn panic(&self, claim: &mut Claim, replays: bool) {
        match self.has_actor() {
            true => claim.progress.actor_ended(),
            false => claim.progress.fail(claim.progress.acked()..claim.delivered),
        }
        claim.actor_start = claim.progress.acked();
        match self.mutation {
            _ if !replays => {}
            Some(Mutation::ReplayIsReset) => claim.progress.reset(0),
            _ => claim.progress.replay(0),
        }
        (claim.delivered, claim.window) = (claim.progress.acked(), None);
        claim.calls.clear();
    }

    /// Whether every input before `offset` has emitted its result, and no call among them fails. An application that
    /// commits any other offset gives up output by its own choice.
    fn may_commit_manually(&self, claim: &Claim, offset: i64) -> bool {
        let succeeds = |call: &Option<Call>| call.is_some_and(|call| !call.fails);

        match self.application {
            Application::Concurrent | Application::Pulling => {
                let mut earlier_calls = claim.calls.range(..offset).map(|(_, call)| call).peekable();
                earlier_calls.peek().is_some() && earlier_calls.all(succeeds)
            }
            // the summary is the output of a record after the window, so no commit of the window waits for it
            Application::Windows(Summary::OfRunningRecord) => false,
            // For example, the call with record 2 emits the summary of 0 and 1, and then commits record 1.
            Application::Windows(_) => {
                let closes_window = claim.calls.values().flatten().any(|call| call.closes && !call.fails);
                closes_window && claim.window.is_some_and(|(_, last, _)| offset == last + 1)
            }
        }
    }

    fn commit_manually(&self, world: &mut World, offset: i64) {
        if self.mutation != Some(Mutation::CommitDeclaresNothing) {
            world.claim.progress.declare_finished(offset);
        }

        world.claim.requested = Some(offset);
        world.declared = Some(offset);
    }

    fn commit(&self, world: &mut World) -> Option<()> {
        let claim = &mut world.claim;
        (!self.is_transactional || claim.unstored.is_empty()).then_some(())?;
        let mut offset = match self.mutation {
            Some(Mutation::CommitsFinished) => claim.progress.finished(),
            _ => claim.progress.last_cut().unwrap_or(claim.progress.settled()),
        };

        // Without transactions, a manual commit stores its own offset once the output before it is stored, and no later
        // commit lowers that. With transactions, the offset arrives with a cut.
        if !self.is_transactional {
            if let Some(requested) = claim.requested
                && claim.progress.released().unstored_before(requested).is_none()
            {
                offset = offset.max(requested);
            }
            if world.declared == Some(world.committed) {
                offset = offset.max(world.committed);
            }
        }

        assert!(offset >= world.committed || self.mutation.is_some(), "an offset goes backwards");
        world.committed = offset;
        claim.progress.committed();
        take(&mut claim.uncommitted).into_iter().for_each(|record| world.publish(record));
        Some(())
    }

    /// Whether the first steps that are possible lead to the end, and leave no memory behind.
    fn can_finish(&self, world: &World) -> bool {
        let (mut world, mut steps) = (World { faults: 0, ..world.clone() }, Vec::new());
        for _ in 0..50 {
            let progress = &world.claim.progress;
            if world.committed == INPUTS && progress.staged_memory() + progress.released().memory() == 0 {
                return true;
            }
            self.actions(&world, &mut steps);
            let Some(next) = steps.drain(..).find_map(|step| self.next_state(&world, step)) else { break };
            world = next;
        }
        false
    }
}

impl Model for Scenario {
    type State = World;
    type Action = Step;

    fn init_states(&self) -> Vec<World> {
        vec![World { claim: self.claim_at(0), faults: self.faults, ..World::default() }]
    }

    fn actions(&self, World { claim, faults, declared, .. }: &World, steps: &mut Vec<Step>) {
        let failed = || claim.calls.iter().filter(|(_, call)| call.is_none()).map(|(input, _)| *input);
        let inputs = || failed().chain(Some(claim.delivered).filter(|it| *it < INPUTS));
        let begins = |fails| {
            inputs().flat_map(move |input| [false, true].map(|closes| Step::Begin { input, fails, closes }))
        };
        steps.extend(claim.calls.keys().copied().map(Step::End).chain(begins(false)));
        if claim.progress.is_deferring() && claim.calls.values().all(Option::is_none) {
            steps.extend([false, true].map(|keeps_open| Step::Flush { keeps_open }));
        }
        steps.extend(claim.unstored.keys().copied().map(Step::Store));
        steps.extend([Step::Take { end: None }, Step::Commit, Step::Timer, Step::Stray]);
        if self.is_transactional {
            let released = claim.progress.released();
            let ends = [released.group_of(1), released.group_after(0), released.group_after(1)];
            steps.extend(ends.into_iter().filter(Option::is_some).map(|end| Step::Take { end }));
        }
        steps.extend(
            failed().flat_map(|input| [false, true].map(|has_letter| Step::GiveUp { input, has_letter })),
        );
        if self.commits_manually && declared.is_none() {
            let offsets = (1..=claim.delivered).filter(|offset| self.may_commit_manually(claim, *offset));
            steps.extend(offsets.map(Step::CommitManually));
        }
        if *faults > 0 {
            steps.extend([Step::Crash, Step::Renew { skips: None }, Step::Renew { skips: Some(1) }]);
        }
        if *faults > 0 && self.application != Application::Pulling {
            steps.extend(begins(true).chain([Step::Panic { replays: false }]));
            steps
                .extend((self.has_actor() && self.is_transactional).then_some(Step::Panic { replays: true }));
        }
    }

    fn next_state(&self, before: &World, step: Step) -> Option<World> {
        let mut world = before.clone();
        if matches!(
            step,
            Step::Begin { fails: true, .. } | Step::Panic { .. } | Step::Renew { .. } | Step::Crash
        ) {
            world.faults -= 1;
        }
        let claim = &mut world.claim;
        match step {
            Step::Begin { input, fails, closes } => self.begin(claim, input, fails, closes)?,
            Step::End(input) => self.end(claim, input)?,
            Step::Flush { keeps_open } => {
                if !keeps_open {
                    self.close_window(claim, Caller::Call, None, 0);
                    claim.window = None;
                }
                claim.progress.flushed(keeps_open);
            }
            Step::Timer if claim.calls.values().flatten().any(|it| it.closes) => return None,
            Step::Timer => {
                self.close_window(claim, Caller::Other, None, 0)?;
                claim.window = None;
            }
            Step::Stray => {
                let (input, mut attempt) = claim.stray?;
                if self.mutation == Some(Mutation::AttemptsAreAlike) {
                    attempt = claim.progress.attempt();
                }
                let _ = claim.progress.emit(input, attempt, || Caller::Other, |out| out.push(POISON));
                claim.progress.receipt(input, attempt, Caller::Other);
            }
            Step::GiveUp { input, has_letter } => {
                if self.mutation == Some(Mutation::LetterSurvivesAbort) {
                    claim.give_up(input);
                }
                match has_letter {
                    true => {
                        let outcome = claim.progress.stage_letter(input, None, &[1 << input]);
                        claim.assert_accepted(input, outcome);
                    }
                    false => world.skip(input),
                }
                world.claim.finish(input);
            }
            Step::Take { end } => {
                let Taken { numbers, blocks } = claim.progress.take(end);
                claim.unstored.extend(numbers.zip(blocks.concat()));
            }
            Step::Store(number) => {
                let record = claim.unstored.remove(&number)?;
                claim.progress.stored([number].into_iter());
                if self.is_transactional {
                    claim.uncommitted.push(record);
                    claim.uncommitted.sort_unstable();
                } else {
                    world.publish(record);
                    world.repeated = 0;
                }
            }
            Step::Commit => self.commit(&mut world)?,
            Step::CommitManually(offset) => self.commit_manually(&mut world, offset),
            Step::Panic { replays } => self.panic(claim, replays),
            Step::Renew { skips } => {
                *claim = Claim::new(claim.progress.renewed(world.committed));
                skips.into_iter().for_each(|input| world.skip(input));
            }
            Step::Crash => *claim = self.claim_at(world.committed),
        }
        (world != *before).then_some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let is_safe = |scenario: &Self, world: &World| {
            let committed: u8 = (1 << world.committed) - 1;
            let is_exact = world.repeated == 0 && world.covered & !committed == 0;
            committed & !(world.covered | world.skipped) == 0
                && world.covered & POISON == 0
                && (is_exact || !scenario.is_transactional)
        };
        let finishes = Property::always("the claim can finish without a further fault", Self::can_finish);
        [Property::always(SAFE, is_safe)]
            .into_iter()
            .chain(self.mutation.is_none().then_some(finishes))
            .collect()
    }
}

fn check(is_transactional: bool, faults: u8) {
    // a manual commit multiplies the states, so it meets only one fault
    let commits_manually = faults == 1;

    let windows =
        [Summary::Unbound, Summary::OfLastRecord, Summary::OfRunningRecord].map(Application::Windows);
    for application in [Application::Concurrent, Application::Pulling].into_iter().chain(windows) {
        let scenario = Scenario { application, is_transactional, commits_manually, faults, mutation: None };
        let checker = scenario.checker().spawn_bfs().join();
        eprintln!("{application:?}: {} states", checker.unique_state_count());
        checker.assert_properties();
    }
}

#[test]
fn no_commit_passes_unstored_work() {
    check(false, 1);
}

#[test]
fn transactions_commit_each_result_once() {
    check(true, 1);
}

#[test]
#[ignore = "long run: more sizes"]
fn both_modes_hold_despite_more_faults() {
    check(false, 2);
    check(true, 2);
}

#[test]
fn each_broken_rule_repeats_or_loses_output() {
    use Mutation::*;
    for mutation in [CallActsAtOnce, AttemptsAreAlike, CommitsFinished, ReplayIsReset, LetterSurvivesAbort] {
        let application = Application::Windows(Summary::Unbound);
        let scenario = Scenario {
            application,
            is_transactional: true,
            commits_manually: false,
            faults: 2,
            mutation: Some(mutation),
        };
        let checker = scenario.checker().finish_when(HasDiscoveries::AnyOf([SAFE].into())).spawn_bfs().join();
        assert!(checker.discovery(SAFE).is_some(), "{mutation:?}");
    }
}

#[test]
fn a_manual_commit_that_declares_nothing_loses_output() {
    let windows = [Summary::Unbound, Summary::OfLastRecord].map(Application::Windows);
    for application in [Application::Concurrent, Application::Pulling].into_iter().chain(windows) {
        let mutation = Some(Mutation::CommitDeclaresNothing);
        let scenario =
            Scenario { application, is_transactional: false, commits_manually: true, faults: 0, mutation };

        let checker = scenario.checker().finish_when(HasDiscoveries::AnyOf([SAFE].into())).spawn_bfs().join();

        assert!(checker.discovery(SAFE).is_some(), "{application:?}");
    }
}
