//! What a seed chooses.

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_troupe::testkit::internals::{Chance, chooses, picks};

use super::SHARE_SEEDS;
use crate::shared_actor::Response;
use Feature::*;

/// Earlier seeds lack supervised actors and backpressure.
const CHOICES_OF_SUPERVISION: u64 = SHARE_SEEDS + 1_100;

/// A part of the application, of its load or of its faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Feature {
    Closures,
    Actors,
    Replies,
    /// The subscriptions of a process share a supervised actor, which also answers requests.
    SupervisedActor,
    /// Some of those requests panic or stop the actor, at once or later in its context.
    FatalRequests,
    /// That actor sometimes cannot start for some seconds.
    FailingFactory,
    /// A slow call fails when `Record::released` completes.
    Backpressure,
    /// Without this or dead letters, a record is retried until it succeeds.
    Skips,
    DeadLetters,
    Windows,
    SeveralStreams,
    SeveralSubscriptions,
    Output,
    SlowCalls,
    HungCalls,
    FailingCalls,
    PanickingCalls,
    LongJobs,
    SlowWrites,
    WriteOutages,
    Backlog,
    Markers,
    /// A burst of instant jobs, and then many slow ones.
    UnevenJobs,
    /// So many instant jobs that a member earns a larger limit, and then slow ones.
    QuickRun,
    Compaction,
    /// Aborted transactions that can fill a partition's locks.
    LargeAborts,
    /// One job ends each process that handles it.
    CrashLoop,
    Pauses,
    Shutdowns,
    CoordinatorFaults,
    Kills,
    Crashes,
    Cuts,
    LostResponses,
    StateOutages,
    LeaderMoves,
    BrokerRestarts,
}

/// What a member must bear without losing a lock.
const HARMLESS: [Feature; 16] = [
    Windows,
    SeveralStreams,
    SeveralSubscriptions,
    Output,
    SlowCalls,
    HungCalls,
    FailingCalls,
    PanickingCalls,
    LongJobs,
    SlowWrites,
    WriteOutages,
    Backlog,
    Markers,
    Pauses,
    Shutdowns,
    CoordinatorFaults,
];
const LOCK_ENDING: [Feature; 7] =
    [Kills, Crashes, Cuts, LostResponses, StateOutages, LeaderMoves, BrokerRestarts];
/// What can pause a partition, hold it back or delay its acknowledgements, without ending a lock.
const RETURN_DELAYING: [Feature; 9] = [
    SupervisedActor,
    Pauses,
    FailingCalls,
    PanickingCalls,
    HungCalls,
    SlowWrites,
    WriteOutages,
    Skips,
    DeadLetters,
];

#[derive(Debug)]
pub struct Plan {
    pub features: BTreeSet<Feature>,
    pub members: usize,
    pub partitions: usize,
    pub lock: Duration,
    pub delivery_limit: u32,
    pub lock_limit: u32,
    /// What a supervised actor returns.
    pub response: Response,
}

impl Plan {
    pub fn is_calm(&self) -> bool {
        !LOCK_ENDING.iter().any(|it| self.features.contains(it))
    }

    /// Whether the manual promises that a job which ends its process takes no other with it.
    pub fn protects_good_jobs(&self) -> bool {
        self.is_calm() && !self.features.contains(&Shutdowns) && self.delivery_limit > 2
    }

    /// Whether a member may earn a larger limit, and return jobs.
    pub fn allows_returns(&self) -> bool {
        self.delivery_limit >= 5
    }

    /// Whether a member can keep jobs that it should return: a partition is paused or held back, or a release is late.
    pub fn may_delay_returns(&self) -> bool {
        !self.is_calm() || RETURN_DELAYING.iter().any(|cause| self.features.contains(cause))
    }

    /// Whether a job with this delivery count runs alone, with the limits of 2 and 5 that a plan can have.
    pub fn is_isolated(&self, delivery: u16) -> bool {
        delivery > 1 && u32::from(delivery) + 1 >= self.delivery_limit
    }

    /// Whether a supervised actor's end cancels calls in which Troupe cannot see a panic or a stop.
    pub fn hides_calls(&self) -> bool {
        matches!(self.response, Response::Atomic)
    }

    pub fn draw(seed: u64, chance: &Chance) -> Self {
        let mut plan = Self::draw_by_chance(chance, &Chance::new(seed, 2));
        if seed >= CHOICES_OF_SUPERVISION {
            plan.add_by_name(seed);
        }
        plan
    }

    /// Adds the choices that come from a hash of the seed and their name.
    fn add_by_name(&mut self, seed: u64) {
        let is_chosen = |feature: &Feature, once_in| chooses(seed, &format!("{feature:?}"), once_in);

        if is_chosen(&Backpressure, 4) {
            self.features.insert(Backpressure);
        }
        if !is_chosen(&SupervisedActor, 4) {
            return;
        }

        self.features.retain(|feature| !matches!(feature, Closures | Actors | Replies));
        self.features.insert(SupervisedActor);
        self.features.extend([FatalRequests, FailingFactory].into_iter().filter(|it| is_chosen(it, 2)));

        let responses: &[_] = if self.features.contains(&HungCalls) {
            // a timeout cannot cancel the others
            &[Response::Future, Response::ActFuture]
        } else {
            &[Response::Future, Response::ActFuture, Response::Spawned, Response::Atomic]
        };
        self.response = picks(seed, "Response", responses);
    }

    /// `loads` draws the kinds of load, so that adding one changes no seed's other choices.
    fn draw_by_chance(chance: &Chance, loads: &Chance) -> Self {
        let mut features = BTreeSet::from_iter(HARMLESS.into_iter().filter(|_| chance.once_in(2)));
        features.extend(chance.one_of(&[Closures, Actors, Replies]));
        features.extend(chance.one_of(&[Some(Skips), Some(DeadLetters), None]).flatten());
        if features.contains(&Replies) {
            // a timeout cannot cancel such calls
            features.remove(&HungCalls);
        }
        if !chance.once_in(3) {
            features.extend(LOCK_ENDING.into_iter().filter(|_| chance.once_in(3)));
        }
        features.extend(
            [UnevenJobs, Compaction, LargeAborts, CrashLoop, QuickRun]
                .into_iter()
                .filter(|_| loads.once_in(3)),
        );

        // By chance alone, hardly any plan would let the checks demand that a member returns its jobs in time.
        if features.contains(&QuickRun) && loads.once_in(3) {
            features.retain(|feature| !LOCK_ENDING.contains(feature) && !RETURN_DELAYING.contains(feature));
            features.remove(&Compaction);
        }

        chance.draw(|rng| Self {
            features,
            members: rng.usize(1..=3),
            partitions: rng.usize(1..=3),
            lock: Duration::from_secs(if rng.bool() { 6 } else { 15 }),
            delivery_limit: if rng.bool() { 2 } else { 5 },
            lock_limit: if rng.bool() { 100 } else { 2_000 },
            response: Response::Future,
        })
    }
}
