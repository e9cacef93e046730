//! What a seed chooses. Each choice comes from a hash of the seed and the choice's name.

use std::collections::BTreeSet;

use kafka_troupe::testkit::internals::{chooses, picks};
use troupe_ways::{Group, Way};

use super::STORE_SEEDS;

/// The first seed that can have [`LATER_FEATURES`], and whose every recipe can emit. They would change the stories of the
/// fixed seeds before it.
const FIRST_FULL_SEED: u64 = STORE_SEEDS + 10_000;

/// A way to keep results and offsets that the manual describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recipe {
    /// The handler writes a row whose key is the record's `id()`.
    UniqueKey,
    /// The handler stores its offset with the result, and ignores repeats.
    OffsetWithResult,
    /// The same, and a rebalance listener seeks to the stored offset.
    SeekingListener,
    /// The handler fills a buffer. A timer and the listener write it to the store, and then commit its offsets.
    Buffer,
    /// A partition's actor stores its state with its offset, and restores both with `start_at`.
    Snapshots,
    /// A partition's actor defers its records, emits a total for each key, and acknowledges the last receipt.
    Windows,
}

/// The kinds of group that a seed picks from. A further one would change the picks of existing seeds.
const GROUPS: [Group; 4] = [Group::ZooKeeper, Group::Eager, Group::Cooperative, Group::Consumer];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Commits {
    Automatic,
    /// The application calls `commit_record` or `commit_offsets` after each write to its store.
    AfterEachWrite,
    /// Only the store has offsets until the faults have ended.
    Never,
}

/// A setting, a habit of the application or a fault, which a run has or lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Feature {
    /// A loop pulls the records and acknowledges them itself. It has no failure policy, so no input is bad.
    PullsWithAcks,
    /// That loop subscribes with `pull` instead, and holds its records until they are stored.
    HoldsRecords,
    Transactions,
    /// `auto.offset.reset=latest`, which the application overrules with the offset from its store.
    ResetToLatest,
    /// A bad record stops its partition, until the operator skips or dead-letters it.
    StopsAtBadRecords,
    RetryTopic,
    Timeouts,
    /// The policy treats a timeout as transient, instead of retrying every failure forever.
    TransientTimeouts,
    /// The handler also emits a record for each input.
    Emits,
    /// The application calls `stores_offsets`, so later records wait for a letter even with transactions.
    WaitsForLetters,
    /// The call with a record also stores a snapshot, and acknowledges the records that this covers.
    Checkpoints,
    /// A timer closes windows, which stay open across flushes.
    WindowTimer,
    /// A total is the output of its window's last record, instead of the claim's.
    TotalsOfLastRecord,
    /// Such a total is emitted with `emit_total` instead of `emit`.
    DeclaredTotals,
    /// The output topic rejects the total of one key.
    RejectedTotals,
    /// The policy has `rejected_output`, which must not apply to the inputs of a total.
    PolicyForRejectedOutput,
    /// The policy discards a rejected total. Otherwise the operator does.
    DiscardsRejectedTotals,
    /// `on_assigned` and `on_revoked` take the place of the listener's actor.
    Closures,
    /// After a failed write, the pulling loop seeks back instead of keeping its records.
    RetriesBySeeking,
    /// Each member has two streams.
    Streams,
    /// The actor of each stream has a buffer, and commits through `Offsets::for_buffer`. It sometimes panics.
    OwnBuffers,
    /// While faults occur, each process runs `run_to_end`, and another follows it.
    Jobs,

    SlowStore,
    /// The store is down for a few seconds at a time.
    ShortOutages,
    /// The store is down once, for longer than the listener's timeout.
    LongOutage,
    PanickingListener,
    /// A call fails after it has acknowledged a receipt.
    FailuresAfterReceipts,
    /// The brokers store every write late.
    SlowWrites,
    /// The topics of letters and retries lack replicas for a while.
    LetterOutages,
    Kills,
    /// A second member joins, or the older of two leaves.
    HandOvers,
    Aborts,
    /// The output topic lacks replicas whenever that of the letters does.
    OutputOutages,
    /// The brokers begin to refuse writes when a member begins its shutdown.
    RefusalsAtShutdown,
    /// Two members see the input topic recreated, before it has any records.
    Recreation,
    /// A second broker misses that recreation, and the first is sometimes down.
    StaleBroker,
}

/// Each feature, and the one seed in how many that has it where it fits. A feature follows those that it depends on.
const FEATURES: &[(Feature, u64)] = &[
    (Feature::PullsWithAcks, 3),
    (Feature::Transactions, 2),
    (Feature::ResetToLatest, 2),
    (Feature::StopsAtBadRecords, 4),
    (Feature::Timeouts, 3),
    (Feature::TransientTimeouts, 2),
    (Feature::RetryTopic, 3),
    (Feature::Emits, 2),
    (Feature::WaitsForLetters, 3),
    (Feature::Checkpoints, 2),
    (Feature::WindowTimer, 2),
    (Feature::TotalsOfLastRecord, 3),
    (Feature::DeclaredTotals, 3),
    (Feature::RejectedTotals, 2),
    (Feature::PolicyForRejectedOutput, 2),
    (Feature::DiscardsRejectedTotals, 2),
    (Feature::Closures, 2),
    (Feature::RetriesBySeeking, 2),
    (Feature::SlowStore, 2),
    (Feature::ShortOutages, 3),
    (Feature::LongOutage, 3),
    (Feature::PanickingListener, 3),
    (Feature::FailuresAfterReceipts, 2),
    (Feature::SlowWrites, 3),
    (Feature::LetterOutages, 2),
    (Feature::Kills, 2),
    (Feature::HandOvers, 2),
    (Feature::Aborts, 2),
];

/// Like [`FEATURES`], for the seeds from [`FIRST_FULL_SEED`] on.
const LATER_FEATURES: &[(Feature, u64)] = &[
    (Feature::Streams, 2),
    (Feature::OwnBuffers, 1),
    (Feature::Jobs, 3),
    (Feature::OutputOutages, 1),
    (Feature::RefusalsAtShutdown, 2),
    (Feature::Recreation, 3),
    (Feature::StaleBroker, 2),
    (Feature::HoldsRecords, 2),
];

#[derive(Debug)]
pub struct Plan {
    pub seed: u64,
    pub recipe: Recipe,
    /// `Closure` in the recipes that have a partition's actor or a buffer.
    pub way: Way,
    pub group: Group,
    pub commits: Commits,
    features: BTreeSet<Feature>,
}

impl Plan {
    pub fn of(seed: u64) -> Self {
        use Recipe::*;

        let recipes = [
            UniqueKey,
            OffsetWithResult,
            OffsetWithResult,
            SeekingListener,
            SeekingListener,
            Buffer,
            Snapshots,
            Windows,
            Windows,
        ];
        let recipe = picks(seed, "Recipe", &recipes);
        let group = picks(seed, "Group", &GROUPS);
        let way = match picks(seed, "Delivery", recipe.ways()) {
            Way::Closure if recipe.ways().len() > 1 && chooses(seed, "ByPartition", 2) => Way::ByPartition,
            way => way,
        };
        let mut commits = picks(seed, "Commits", recipe.commits());
        if way == Way::ByKey && seed < FIRST_FULL_SEED {
            commits = Commits::Automatic;
        }

        let mut plan = Self { seed, recipe, way, group, commits, features: BTreeSet::new() };
        let later_features = if plan.is_full() { LATER_FEATURES } else { &[] };
        for &(feature, once_in) in FEATURES.iter().chain(later_features) {
            if plan.fits(feature) && chooses(seed, &format!("{feature:?}"), once_in) {
                plan.features.insert(feature);
            }
        }
        if plan.must_ask_to_wait_for_letters() {
            plan.features.insert(Feature::WaitsForLetters);
        }

        plan
    }

    pub fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    fn is_full(&self) -> bool {
        self.seed >= FIRST_FULL_SEED
    }

    /// Whether the application has any output.
    pub fn emits(&self) -> bool {
        self.recipe == Recipe::Windows || self.has(Feature::Emits)
    }

    /// Whether the member commits without being asked, as it always does with transactions.
    pub fn commits_automatically(&self) -> bool {
        self.commits == Commits::Automatic || self.has(Feature::Transactions)
    }

    /// Whether the policy has no limit on retries, so that timeouts during an outage cannot give up a good record.
    pub fn retries_forever(&self) -> bool {
        self.has(Feature::Timeouts) && !self.has(Feature::TransientTimeouts)
    }

    /// Whether the policy for rejected output is `Then::Skip`, and not `Then::DeadLetter`.
    pub fn skips_rejected_output(&self) -> bool {
        self.has(Feature::PolicyForRejectedOutput) && chooses(self.seed, "SkipsRejectedOutput", 3)
    }

    /// Whether the manual allows a feature together with the earlier choices, and it has an effect there.
    fn fits(&self, feature: Feature) -> bool {
        use Feature::*;

        let recipe = self.recipe;
        let has_actor = matches!(recipe, Recipe::Snapshots | Recipe::Windows);
        match feature {
            PullsWithAcks => recipe == Recipe::UniqueKey && self.commits == Commits::Automatic,
            HoldsRecords => self.has(PullsWithAcks),
            StopsAtBadRecords | Timeouts | RetryTopic if self.has(PullsWithAcks) => false,
            Transactions => self.group != Group::ZooKeeper && recipe != Recipe::Buffer,
            ResetToLatest => matches!(recipe, Recipe::SeekingListener | Recipe::Snapshots),
            TransientTimeouts => self.has(Timeouts),
            // these need or imply `stores_offsets`, which refuses retry topics
            RetryTopic if recipe == Recipe::SeekingListener || self.must_ask_to_wait_for_letters() => false,
            // a record that is retried forever never reaches its retry topic
            RetryTopic => !has_actor && !self.has(StopsAtBadRecords) && !self.retries_forever(),
            Emits => self.can_emit(),
            // `stores_offsets` refuses these
            WaitsForLetters => {
                self.way != Way::ByKey && !self.has(RetryTopic) && (has_actor || !self.has(Emits))
            }
            // only a flush waits for output, and only transactions keep a start from passing it
            Checkpoints => recipe == Recipe::Snapshots && (!self.has(Emits) || self.has(Transactions)),
            WindowTimer | TotalsOfLastRecord | RejectedTotals => recipe == Recipe::Windows,
            DeclaredTotals => self.has(TotalsOfLastRecord),
            PolicyForRejectedOutput | DiscardsRejectedTotals => self.has(RejectedTotals),
            Closures => matches!(recipe, Recipe::SeekingListener | Recipe::Buffer),
            RetriesBySeeking => self.has(PullsWithAcks) && !self.has(Emits),
            PanickingListener => recipe == Recipe::SeekingListener,
            FailuresAfterReceipts => recipe == Recipe::Windows || self.has(Checkpoints),
            Aborts => self.has(Transactions),
            // no timeout can cancel the call of such an actor
            OwnBuffers => recipe == Recipe::Buffer && self.has(Streams) && !self.has(Timeouts),
            // a job would end before the operator acts
            Jobs => self.commits_automatically() && !self.has(StopsAtBadRecords) && !self.has(RejectedTotals),
            OutputOutages => self.emits(),
            RefusalsAtShutdown => self.has(HandOvers),
            // after a recreation, the member trusts a stored offset only once a flush has stored it
            Recreation => !self.has(Checkpoints) && !self.has(ResetToLatest) && !self.has(Jobs),
            StaleBroker => self.has(Recreation),
            Streams | StopsAtBadRecords | Timeouts | SlowStore | ShortOutages | LongOutage | SlowWrites
            | LetterOutages | Kills | HandOvers => true,
        }
    }

    /// Whether the recipe can have [`Feature::Emits`].
    fn can_emit(&self) -> bool {
        let is_pulled = self.has(Feature::PullsWithAcks);
        if !self.is_full() && (self.recipe != Recipe::UniqueKey || is_pulled) {
            return false;
        }

        // a call that times out after `commit_record` could not emit again
        let can_repeat_calls = self.commits == Commits::Automatic || !self.has(Feature::Timeouts);
        let stores_offsets_safely = can_repeat_calls && !self.has(Feature::RetryTopic);

        match self.recipe {
            Recipe::UniqueKey => can_repeat_calls,
            Recipe::OffsetWithResult => stores_offsets_safely,
            // `emits_for_repeats` refuses manual commits
            Recipe::SeekingListener => stores_offsets_safely && self.commits_automatically(),
            Recipe::Buffer | Recipe::Snapshots => true,
            Recipe::Windows => false,
        }
    }

    /// Whether the stored offset could pass an uncommitted letter by default. With transactions, a partition waits for
    /// its letters by default only after a start offset, and forces no flush for them.
    fn must_ask_to_wait_for_letters(&self) -> bool {
        self.has(Feature::Transactions) && matches!(self.recipe, Recipe::OffsetWithResult | Recipe::Snapshots)
    }

    /// The names under which a report counts this run's choices.
    pub fn names(&self) -> [&'static str; 2] {
        let recipe = match self.recipe {
            Recipe::UniqueKey => "unique keys",
            Recipe::OffsetWithResult => "offsets with results",
            Recipe::SeekingListener => "seeking listeners",
            Recipe::Buffer => "buffers",
            Recipe::Snapshots => "actors with snapshots",
            Recipe::Windows => "actors with windows",
        };
        let mode = if self.has(Feature::Transactions) {
            "runs with transactions"
        } else {
            "runs without transactions"
        };

        [recipe, mode]
    }
}

impl Recipe {
    fn ways(self) -> &'static [Way] {
        use Way::*;

        match self {
            Self::UniqueKey => &[Closure, ByKey, Batches, GatheredClosure],
            // one offset stands for all earlier records, so none may overtake another
            Self::OffsetWithResult | Self::SeekingListener => &[Closure, Batches, GatheredClosure],
            Self::Buffer | Self::Snapshots | Self::Windows => &[Closure],
        }
    }

    fn commits(self) -> &'static [Commits] {
        use Commits::*;

        match self {
            Self::UniqueKey | Self::OffsetWithResult => &[Automatic, AfterEachWrite],
            Self::SeekingListener => &[Automatic, AfterEachWrite, Never],
            Self::Buffer => &[AfterEachWrite],
            Self::Snapshots | Self::Windows => &[Automatic],
        }
    }
}
