//! What a seed chooses, which choices exclude each other, and which pairs have met.

use std::collections::BTreeSet;

use clap::ValueEnum;
use kafka_troupe::testkit::internals::{Chance, chooses, picks};

use Choice::*;

/// A kind of delivery, a failure policy, a feature or a fault. A choice follows the one that it needs.
///
/// Several ways to consume can share a kind of delivery. `plan` has the choices of each way.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
#[value(rename_all = "verbatim")]
#[expect(missing_docs, reason = "the variants have the names of the manual")]
pub enum Choice {
    StreamActor,
    Closure,
    Batches,
    GatheredBatches,
    Window,
    ByKey,
    PartitionActor,
    Pull,
    DurableState,

    NoPolicy,
    StopPartition,
    StopStream,
    Skip,
    DeadLetter,

    Emits,
    Deferral,
    StartAt,
    Timeouts,
    RetryTopics,
    Transactions,
    /// A timer closes windows, which stay open across flushes.
    Timers,
    ExplicitAcks,
    /// The operator seeks past a record instead of skipping it.
    Seeks,
    /// The policy also applies to rejected output.
    SettledRejections,
    /// Each call writes to another cluster through a `Producer`.
    SecondCluster,
    /// Several gathered batches are in flight.
    SeveralBatches,
    /// Those batches may share a partition.
    Reordering,
    /// The policy limits the records that it gives up.
    Limit,
    /// The operator uses the dashboard's actions.
    Actions,
    /// After the faults, the run is calm for a while and then stalls, and health must tell the two apart.
    Standstill,
    /// The only member has `troupe.coordination=none`.
    NoGroup,
    /// After the faults, the members run to the end.
    Job,
    /// Each call looks up a key in a table, whose topic is sometimes recreated.
    Lookups,
    /// A stopped partition keeps retrying its record.
    KeepRetrying,
    /// A loop pulls the records, and a task replies to each.
    Replies,
    /// The input is co-partitioned with a second topic, which shares its streams unless each partition has an actor.
    CoPartitioned,
    /// The subscription asks for acknowledgements itself, without `enable.auto.offset.store=false`.
    PullsWithAcks,
    /// The policy treats a timeout as a transient error.
    TransientTimeouts,
    /// `on_assigned` is slow and fails, and then chooses the committed offsets.
    RebalanceClosures,
    /// A stream's actor or closure has several partitions at once.
    ByPartition,
    /// Several streams share an actor of the application, and one record always ends it.
    SharedActor,
    /// Actix's `Supervisor` restarts that actor after a stop.
    ActixSupervisor,
    /// That actor also panics and stops outside any call.
    UnrelatedEnds,
    /// Troupe supervises an actor, which also answers the application's requests.
    SupervisedActor,
    /// Some of those requests panic or stop the actor.
    FatalRequests,
    /// That actor ends, and cannot start for some seconds.
    FailingFactory,
    /// The timers of durable state follow the timestamps of the records.
    RecordTime,
    /// Those timers wait for a further topic, whose handler is slow.
    FedBy,
    /// Durable state is on a disk, which is slow, and sometimes erased, damaged or full.
    OnDisk,
    /// The subscription delays its records.
    Delay,
    /// The policy holds no record while calls fail.
    GivesUpAtOnce,
    /// Calls wait for room, and fail when `Record::released` completes first.
    Backpressure,

    SlowCalls,
    HungCalls,
    FailingCalls,
    PanickingCalls,
    SlowWrites,
    RejectedWrites,
    Backlog,
    Retention,
    HandOvers,
    Kills,
    Aborts,
    /// Output has a link on which the allowed memory needs more than a transaction's time.
    NarrowLink,
    LetterOutages,
}

/// The kinds of delivery for a seed that names no way. A further one would change the runs of those seeds.
const DELIVERIES: &[Choice] =
    &[StreamActor, Closure, Batches, GatheredBatches, Window, ByKey, PartitionActor, Pull];
const POLICIES: &[Choice] = &[NoPolicy, StopPartition, StopStream, Skip, DeadLetter];
const FEATURES: &[Choice] = &[
    Emits,
    Deferral,
    StartAt,
    Timeouts,
    RetryTopics,
    Transactions,
    Timers,
    ExplicitAcks,
    Seeks,
    SettledRejections,
    SecondCluster,
];
/// A fault meets other choices only if it has occurred.
pub const FAULTS: &[Choice] = &[
    SlowCalls,
    HungCalls,
    FailingCalls,
    PanickingCalls,
    SlowWrites,
    RejectedWrites,
    Backlog,
    Retention,
    HandOvers,
    Kills,
    Aborts,
    NarrowLink,
    LetterOutages,
];
/// These have their own source of chance, so that a seed without them keeps its run.
const DRAWN_APART: &[Choice] =
    &[SettledRejections, SecondCluster, NarrowLink, LetterOutages, SeveralBatches, Reordering];
/// Features that are drawn after the faults, for the same reason.
const DRAWN_LAST: &[Choice] = &[SeveralBatches, Reordering];
/// Features that are drawn after all others, from a further source of chance.
const OF_OPERATORS: &[Choice] = &[Limit, Actions, Standstill];
/// Features that are drawn after those, likewise.
const OF_READERS: &[Choice] = &[NoGroup, Job, Lookups];
/// Features that are drawn after those of readers, likewise.
const OF_SUBSCRIPTIONS: &[Choice] = &[KeepRetrying, Replies, CoPartitioned];
/// Choices that come from a hash of the seed and their name. Add new ones here.
const BY_NAME: &[Choice] = &[PullsWithAcks, TransientTimeouts, RebalanceClosures, ByPartition, GivesUpAtOnce];
/// The name by which a seed with a stream's actor chooses `attach_to`, which delivers one record at a time.
pub const ATTACHED_ACTOR: &str = "AttachedActor";

impl Choice {
    /// The choice without which this one cannot be made.
    fn needs(self) -> Option<Self> {
        match self {
            Deferral | StartAt => Some(PartitionActor),
            SlowWrites | RejectedWrites | NarrowLink | SettledRejections => Some(Emits),
            LetterOutages => Some(DeadLetter),
            SeveralBatches => Some(GatheredBatches),
            Reordering => Some(SeveralBatches),
            Timers => Some(Deferral),
            ExplicitAcks | PullsWithAcks => Some(Pull),
            TransientTimeouts => Some(Timeouts),
            KeepRetrying => Some(StopPartition),
            Aborts => Some(Transactions),
            RecordTime | FedBy | OnDisk => Some(DurableState),
            ActixSupervisor | UnrelatedEnds => Some(SharedActor),
            FatalRequests | FailingFactory => Some(SupervisedActor),
            Backpressure => Some(HandOvers),
            _ => None,
        }
    }

    /// Whether the API cannot express the pair, the start refuses it, or a pulled stream ignores it with a warning.
    fn excludes(self, other: Self) -> bool {
        match (self.min(other), self.max(other)) {
            (
                Pull,
                StopPartition | StopStream | Skip | DeadLetter | Timeouts | FailingCalls | PanickingCalls,
            )
            | (Pull | PartitionActor | NoPolicy, RetryTopics)
            | (Transactions, Reordering)
            | (RetryTopics | Transactions, NoGroup)
            | (NoGroup, HandOvers)
            | (Seeks, Actions)
            | (NoPolicy, TransientTimeouts)
            | (Pull | NoPolicy | StopPartition | StopStream, Limit | GivesUpAtOnce)
            | (StreamActor | Batches | GatheredBatches | PartitionActor | Pull | Timeouts, Replies)
            | (Replies, PanickingCalls)
            | (Batches | GatheredBatches | Window | ByKey | PartitionActor | Pull, ByPartition)
            | (Pull | NoPolicy, SettledRejections) => true,
            // the retry topic has fewer partitions than the input, which the member reports
            (RetryTopics, CoPartitioned) => true,
            (DurableState, RetryTopics | NoGroup | Replies | RebalanceClosures | ByPartition) => true,
            (Closure | PartitionActor | Pull | DurableState | Replies, SharedActor | SupervisedActor) => true,
            (Batches | ActixSupervisor, SupervisedActor) | (GatheredBatches, ActixSupervisor) => true,
            (Pull, Backpressure) => true,
            (RecordTime, FedBy) | (Pull | DurableState, Delay) => true,
            (delivery, DurableState) => DELIVERIES.contains(&delivery),
            _ => {
                self != other
                    && [DELIVERIES, POLICIES].iter().any(|it| it.contains(&self) && it.contains(&other))
            }
        }
    }

    /// Whether this choice can be added to those that are made.
    fn fits(self, chosen: &BTreeSet<Self>) -> bool {
        let has_needs = self.needs().is_none_or(|needed| chosen.contains(&needed));
        has_needs && chosen.iter().all(|other| other.goes_with(self))
    }

    fn goes_with(self, other: Self) -> bool {
        let with_needs = |choice| std::iter::successors(Some(choice), |it: &Self| it.needs());
        with_needs(self).all(|one| with_needs(other).all(|another| !one.excludes(another)))
    }
}

/// Draws a way to consume, a policy, and any features and faults that go with them.
pub fn draw(chance: &Chance, apart: Option<&Chance>, of_operators: Option<&Chance>) -> BTreeSet<Choice> {
    // partition actors have the most features
    let way = chance.one_of(&[DELIVERIES, &[PartitionActor; 3]].concat()).unwrap_or(Closure);
    let policy = chance.one_of(POLICIES).filter(|it| it.goes_with(way)).unwrap_or(NoPolicy);
    let mut chosen = BTreeSet::from([way, policy]);
    for &choice in FEATURES.iter().chain(FAULTS).chain(DRAWN_LAST).chain(OF_OPERATORS) {
        let is_drawn = match choice {
            Emits | Deferral => !chance.once_in(4),
            _ if OF_OPERATORS.contains(&choice) => {
                of_operators.is_some_and(|it| it.once_in(if choice == Standstill { 4 } else { 2 }))
            }
            _ if DRAWN_APART.contains(&choice) => apart.is_some_and(|it| {
                it.once_in(if matches!(choice, SecondCluster | NarrowLink) { 6 } else { 2 })
            }),
            _ => chance.once_in(if FAULTS.contains(&choice) { 3 } else { 2 }),
        };
        if is_drawn && choice.fits(&chosen) {
            chosen.insert(choice);
        }
    }
    chosen
}

/// Adds the features of readers, in place of the choices that they exclude.
pub fn add_readers(chosen: &mut BTreeSet<Choice>, chance: &Chance) {
    for &choice in OF_READERS.iter().filter(|it| chance.once_in(if **it == NoGroup { 4 } else { 3 })) {
        chosen.retain(|it| it.goes_with(choice));
        chosen.insert(choice);
    }
}

/// Adds those features of subscriptions that go with the choices.
pub fn add_subscriptions(chosen: &mut BTreeSet<Choice>, chance: &Chance) {
    for &choice in OF_SUBSCRIPTIONS {
        if chance.once_in(2) && chosen.iter().all(|it| it.goes_with(choice)) {
            chosen.insert(choice);
        }
    }
}

/// Adds each choice that the seed makes by name, if it goes with the others.
pub fn add_by_name(chosen: &mut BTreeSet<Choice>, seed: u64) {
    let is_attached = chosen.contains(&StreamActor) && chooses(seed, ATTACHED_ACTOR, 2);

    for &choice in BY_NAME.iter().filter(|&&choice| !(is_attached && choice == ByPartition)) {
        if choice.fits(chosen) && chooses(seed, &format!("{choice:?}"), 2) {
            chosen.insert(choice);
        }
    }
}

/// Adds a source or a delay, if the seed chooses that and it goes with the other choices.
pub fn add_waits(chosen: &mut BTreeSet<Choice>, seed: u64) {
    for (choice, once_in) in [(FedBy, 2), (Delay, 3)] {
        if choice.fits(chosen) && chooses(seed, &format!("{choice:?}"), once_in) {
            chosen.insert(choice);
        }
    }
}

/// Gives durable state a disk, if the seed chooses that.
pub fn add_disk(chosen: &mut BTreeSet<Choice>, seed: u64) {
    if OnDisk.fits(chosen) && chooses(seed, "OnDisk", 2) {
        chosen.insert(OnDisk);
    }
}

/// Adds backpressure, if the seed chooses that and it goes with the other choices.
pub fn add_backpressure(chosen: &mut BTreeSet<Choice>, seed: u64) {
    if Backpressure.fits(chosen) && chooses(seed, "Backpressure", 4) {
        chosen.insert(Backpressure);
    }
}

/// Adds a policy, features and faults to the choices of a way to consume. Each is drawn by its name.
pub fn complete_by_name(chosen: &mut BTreeSet<Choice>, seed: u64, is_allowed: impl Fn(Choice) -> bool) {
    let policy = picks(seed, "Policy", POLICIES);
    chosen.insert(if policy.fits(chosen) { policy } else { NoPolicy });

    for &choice in Choice::value_variants() {
        let once_in = |times| chooses(seed, &format!("{choice:?}"), times);
        let is_drawn = match choice {
            Emits | Deferral => !once_in(4),
            SecondCluster | NarrowLink | Standstill => once_in(6),
            Job | Lookups => once_in(3),
            // stored seeds have drawn it by this name
            ActixSupervisor => chooses(seed, "Supervised", 2),
            _ => once_in(2),
        };

        if is_drawn && is_allowed(choice) && choice.fits(chosen) {
            chosen.insert(choice);
        }
    }
}

/// The supported pairs of choices that have met in none of these runs.
pub fn unmet_pairs(runs: &[BTreeSet<Choice>]) -> Vec<(Choice, Choice)> {
    let all = Choice::value_variants();
    let pairs = all.iter().flat_map(|one| all.iter().map(move |other| (*one, *other)));
    let supported = pairs.filter(|(one, other)| one < other && one.goes_with(*other));
    supported.filter(|(one, other)| !runs.iter().any(|it| it.contains(one) && it.contains(other))).collect()
}
