//! Draws the application of a seed: its way to consume, its kind of group and its choices.
//!
//! Low seeds lack some choices, so that each of them keeps the run for which a test or a report names it.

use std::collections::BTreeSet;
use std::fmt::Debug;

use kafka_troupe::testkit::internals::{Chance, chooses, hash_of, picks};
use troupe_ways::{Group, Method, Way};

use super::COMBINATION_SEEDS;
use super::choices::Choice::{self, *};
use super::choices::{self, ATTACHED_ACTOR};
use crate::shared_actor::Response;

/// Earlier seeds lack the choices that are drawn apart.
const CHOICES_APART: u64 = COMBINATION_SEEDS + 5_000;
/// Earlier seeds lack the choices of operators.
const CHOICES_OF_OPERATORS: u64 = COMBINATION_SEEDS + 20_000;
/// Earlier seeds lack the choices of readers.
const CHOICES_OF_READERS: u64 = COMBINATION_SEEDS + 30_000;
/// Earlier seeds lack the choices of subscriptions.
const CHOICES_OF_SUBSCRIPTIONS: u64 = COMBINATION_SEEDS + 40_000;
/// Earlier seeds lack the choices that are drawn by name.
pub const CHOICES_BY_NAME: u64 = COMBINATION_SEEDS + 50_000;
/// Earlier seeds lack the rebalance closures, which change the timing of a whole run.
const CHOICES_OF_CLOSURES: u64 = COMBINATION_SEEDS + 100_000;

/// The combinations from this number on can have every choice, way to consume and kind of group.
pub const ALL_CHOICES: u64 = 2_000_000_000;
/// The first few of those lack an actor that several streams share.
const CHOICES_OF_SHARED_ACTORS: u64 = COMBINATION_SEEDS + ALL_CHOICES + 30_000;
/// Earlier seeds lack sources and delays.
const CHOICES_OF_WAITS: u64 = COMBINATION_SEEDS + ALL_CHOICES + 40_000;
/// Earlier seeds lack supervised actors and backpressure.
const CHOICES_OF_SUPERVISION: u64 = COMBINATION_SEEDS + ALL_CHOICES + 80_000;
/// Earlier seeds keep durable state in memory.
const CHOICES_OF_DISKS: u64 = COMBINATION_SEEDS + ALL_CHOICES + 83_000;

pub struct Plan {
    pub choices: BTreeSet<Choice>,
    /// If this is `None`, each process derives its way from the choices.
    pub way: Option<Way>,
    pub group: Group,
    pub streams: u32,
    pub response: Response,
}

impl Plan {
    pub fn draw(seed: u64, chance: &Chance) -> Self {
        let mut plan = Self::draw_without_waits(seed, chance);
        if seed >= CHOICES_OF_WAITS {
            choices::add_waits(&mut plan.choices, seed);
        }
        if seed >= CHOICES_OF_SUPERVISION {
            choices::add_backpressure(&mut plan.choices, seed);
        }
        if seed >= CHOICES_OF_DISKS {
            choices::add_disk(&mut plan.choices, seed);
        }
        plan
    }

    fn draw_without_waits(seed: u64, chance: &Chance) -> Self {
        if seed >= CHOICES_OF_SUPERVISION && chooses(seed, "SupervisedFirst", 6) {
            Self::draw_supervised_actor(seed)
        } else if seed >= CHOICES_OF_SHARED_ACTORS && chooses(seed, "SharedActor", 6) {
            Self::draw_shared_actor(seed)
        } else if seed >= COMBINATION_SEEDS + ALL_CHOICES && chooses(seed, "WayFirst", 2) {
            Self::draw_way_first(seed)
        } else {
            // this half favours partition actors, which have the most features
            Self::draw_choices_first(seed, chance)
        }
    }

    fn draw_shared_actor(seed: u64) -> Self {
        let existing = Way::ALL.into_iter().filter(|way| way.uses_existing_actor());
        let way = if chooses(seed, ATTACHED_ACTOR, 4) { Way::Attached } else { pick_by_name(seed, existing) };

        let has_window = way == Way::Mailbox && chooses(seed, "Window", 3);
        let delivery = if has_window { &[Window] } else { choices_for(way) };
        // the backlog keeps every stream busy
        Self::complete(seed, way, &[delivery, &[SharedActor, Backlog]].concat()).with_shared_actor(seed)
    }

    fn draw_supervised_actor(seed: u64) -> Self {
        let way = pick_by_name(seed, Way::ALL.into_iter().filter(|way| way.uses_supervised_actor()));

        let has_keys = way == Way::Supervised && chooses(seed, "ByKey", 3);
        let delivery = if has_keys { &[ByKey] } else { choices_for(way) };
        // a record that always ends the actor would excuse most repeats
        let sharing: &[_] = if chooses(seed, "NoFatalRecord", 4) { &[] } else { &[SharedActor, Backlog] };

        Self::complete(seed, way, &[delivery, sharing, &[SupervisedActor]].concat()).with_shared_actor(seed)
    }

    /// Adds the type of an actor's responses, and the number of streams that share it.
    fn with_shared_actor(self, seed: u64) -> Self {
        let responses: &[_] = if self.choices.contains(&Timeouts) {
            // a timeout cannot cancel the others
            &[Response::Future, Response::ActFuture]
        } else if self.choices.contains(&SecondCluster) {
            &[Response::Future, Response::ActFuture, Response::Spawned, Response::Atomic]
        } else {
            &[Response::Direct, Response::Future, Response::ActFuture, Response::Spawned, Response::Atomic]
        };

        // with two streams, one has two partitions, and with four, one is idle
        Self {
            streams: picks(seed, "Streams", &[2, 3, 4]),
            response: picks(seed, "Response", responses),
            ..self
        }
    }

    fn draw_way_first(seed: u64) -> Self {
        let ways = Way::ALL.into_iter().filter(|way| !way.uses_supervised_actor());
        let way = if chooses(seed, "DurableState", 5) { Way::State } else { pick_by_name(seed, ways) };

        Self::complete(seed, way, choices_for(way))
    }

    /// Adds a kind of group and further choices to a way and the choices that it implies.
    fn complete(seed: u64, way: Way, implied: &[Choice]) -> Self {
        let groups = Group::ALL.into_iter().filter(|group| is_combined(*group) && way.works_in(*group));
        let group = pick_by_name(seed, groups);

        let mut choices = BTreeSet::from_iter(implied.iter().copied());
        if group == Group::None {
            choices.insert(NoGroup);
        }
        choices::complete_by_name(&mut choices, seed, |choice| may_add(choice, way, group));

        Self { choices, way: Some(way), group, streams: 1, response: Response::Future }
    }

    fn draw_choices_first(seed: u64, chance: &Chance) -> Self {
        let apart = (seed >= CHOICES_APART).then(|| Chance::new(seed, 2));
        let of_operators = (seed >= CHOICES_OF_OPERATORS).then(|| Chance::new(seed, 4));
        let mut choices = choices::draw(chance, apart.as_ref(), of_operators.as_ref());

        if seed >= CHOICES_OF_READERS {
            choices::add_readers(&mut choices, &Chance::new(seed, 5));
        }
        if seed >= CHOICES_OF_SUBSCRIPTIONS {
            choices::add_subscriptions(&mut choices, &Chance::new(seed, 6));
        }
        if seed >= CHOICES_BY_NAME {
            choices::add_by_name(&mut choices, seed);
        }
        if seed < CHOICES_OF_CLOSURES {
            choices.remove(&RebalanceClosures);
        }

        let group = match seed % 3 {
            _ if choices.contains(&NoGroup) => Group::None,
            0 => Group::Eager,
            1 => Group::Cooperative,
            _ => Group::Consumer,
        };
        Self { choices, way: None, group, streams: 1, response: Response::Future }
    }
}

/// Picks the option whose name has the highest hash. A new option then changes only the seeds that pick it.
fn pick_by_name<T: Debug>(seed: u64, options: impl IntoIterator<Item = T>) -> T {
    let picked = options.into_iter().max_by_key(|option| hash_of(seed, &format!("pick {option:?}")));
    picked.expect("there is an option")
}

/// Whether combinations run in this kind of group. A share group has no offsets, and so has its own family.
fn is_combined(group: Group) -> bool {
    group != Group::Share
}

/// The choices that a way to consume implies.
fn choices_for(way: Way) -> &'static [Choice] {
    match way {
        Way::Closure | Way::OnRuntime => &[Closure],
        Way::ByPartition => &[Closure, ByPartition],
        Way::WithTimeout => &[Closure, Timeouts],
        Way::Replies => &[Closure, Replies],
        Way::Actor | Way::AtomicActor | Way::Supervised | Way::Attached | Way::Mailbox => &[StreamActor],
        Way::ByKey | Way::OnRuntimeByKey | Way::MailboxByKey => &[ByKey],
        Way::Window | Way::WindowActor | Way::SupervisedWindow => &[Window],
        Way::Batches | Way::BatchActor | Way::BatchMailbox => &[Batches],
        Way::GatheredClosure | Way::GatheredActor | Way::SupervisedGathered => &[GatheredBatches],
        Way::GatheredReordering => &[GatheredBatches, SeveralBatches, Reordering],
        Way::PartitionActor => &[PartitionActor],
        Way::State => &[DurableState, Transactions],
        Way::Pull | Way::PullBatches => &[Pull],
        Way::PullWithAcks => &[Pull, PullsWithAcks],
    }
}

/// Whether a way and a group allow a further choice. `Choice` has the rules between two choices.
fn may_add(choice: Choice, way: Way, group: Group) -> bool {
    match choice {
        // these stand for a way or a group
        Replies | PullsWithAcks | SharedActor | SupervisedActor | NoGroup => false,
        // these are added last
        FedBy | Delay | Backpressure | OnDisk => false,
        Transactions => group.is_broker_group(),
        CoPartitioned => group != Group::Bridge,
        // a timeout cannot cancel an `AtomicResponse`
        Timeouts if matches!(way, Way::AtomicActor | Way::GatheredActor) => false,
        Timeouts => !way.runs_in_own_tasks(),
        ByPartition => way.method() != Method::AttachTo,
        _ => true,
    }
}
