//! One member's rebalance state machine: [`Machine::step`] takes an [`Input`] and returns [`Effect`]s.
//!
//! ```text
//!          Registered            GroupRead            all stopped and released      all claimed
//!  Idle ──────────────▶ Reading ───────────▶ Revoking ───────────────────▶ Claiming ───────────▶ Stable
//!   ▲                    ▲ ▲ ▲                  │ (a trigger: read again)     │ (a trigger: read again) │
//!   │ SessionExpired     │ │ └──────────────────┴─────────────────────────────┴─────────────────────────┘
//!   └── (any phase)      │ └─ TimerRang, or a trigger ── BackingOff ◀── something failed
//! ```
//!
//! [`Phase`] says what the member is waiting for, and [`Holding`] tracks each partition. The caller is the
//! *driver*: the rebalance coordinator or the model checker. To stay deterministic, the machine takes the
//! time as an argument and uses only ordered collections. The [parent module](super) defines the rules and
//! invariants.
//!
//! In a broker group, the grant is both the plan and the lock. That machine has no owner nodes
//! ([`Machine::for_grants`]), so it starts a granted partition without a claim and forgets a stopped one at
//! once.

mod claiming;
mod granted;
mod messages;
mod reading;
mod revoking;

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

pub use granted::Grant;
pub use messages::{
    ClaimAnswer, Effect, Generation, Input, Owner, Progress, Reason, SessionNumber, Settings,
};

use super::GroupSnapshot;
use super::assignor::Plan;
use crate::TopicPartition;
use crate::collections::CollectTree;
use crate::zk::ConsumerThreadId;

/// The stage of a member's rebalance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Phase {
    /// Waiting for a session, or for the registration in it.
    Idle,
    /// Waiting for the group snapshot and for pending claims.
    Reading,
    /// Waiting for revoked partitions to stop and be released.
    Revoking,
    /// Waiting for claims to succeed, which may require other members to release first.
    Claiming,
    /// All planned partitions are owned.
    Stable,
    /// Waiting to retry after a failure.
    BackingOff,
    /// Releasing all partitions in order to leave the group.
    Leaving,
}

/// The state of an owner node that this session holds or may hold.
///
/// It carries over between generations, because a create counts even if its response arrives in a later one
/// (rule 3).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Holding {
    /// Whether the node is ours is unknown.
    Unsettled { thread: ConsumerThreadId, asked: Asked },
    /// The node is ours; delivery runs, or will as soon as the position is read. `since` is the generation of
    /// the [`Effect::Start`], by which the failure of an earlier start is ignored.
    Running { thread: ConsumerThreadId, since: Generation },
    /// The node is ours and delivery is being stopped. `asked` is the generation of the [`Effect::Stop`], by
    /// which the result of an earlier stop is ignored.
    Stopping { thread: ConsumerThreadId, asked: Generation },
    /// The node is ours and nothing is delivered from it.
    Stopped { thread: ConsumerThreadId },
    /// A delete is in flight, or its outcome is being read.
    Releasing,
}

/// The request that will resolve a [`Holding::Unsettled`] node.
///
/// A read that was sent before the write must not resolve it: it could find no node, although the write then
/// creates one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Asked {
    /// A create or a move between threads is in flight.
    Write,
    /// A read, sent after the write, is in flight.
    Read,
    /// The last request failed. The next rebalance reads the node.
    Nothing,
}

/// How many consecutive snapshots may be discarded because of a newer trigger. Without a limit, members that
/// join and leave faster than the group can be read would block all releases and claims.
const OVERTAKEN_MAX: u32 = 4;

/// One member's side of the group protocol.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Machine {
    settings: Settings,
    /// Whether partitions are locked by owner nodes, and not by the grant alone.
    has_owner_nodes: bool,
    /// The topics whose granted partitions get their stream by their number.
    co_partitioned: BTreeSet<Arc<str>>,
    /// The session that holds our registration; `None` before registering and after leaving.
    session: Option<SessionNumber>,
    phase: Phase,
    generation: Generation,
    /// The triggers since the last read began.
    reasons: BTreeSet<Reason>,
    /// Owner nodes that are ours or may be, in this session.
    held: BTreeMap<TopicPartition, Holding>,
    /// How many snapshots were discarded because of a newer trigger, since the member last began to claim.
    overtaken: u32,
    /// The latest snapshot, which waits here until no node is [`Holding::Unsettled`].
    snapshot: Option<GroupSnapshot>,
    /// This member's share of the assignment.
    plan: Plan,
    /// The latest grant; `None` while the plan is computed from znodes.
    grant: Option<Grant>,
    /// Whether [`Effect::Revoked`] is still due for the grant.
    owes_revoked: bool,
    /// Partitions that grants have stopped since the last plan was reported.
    revoked_early: BTreeSet<TopicPartition>,
    /// Planned partitions that another session still owns, with the owning thread.
    waiting: BTreeMap<TopicPartition, String>,
    /// Held nodes whose watch could not be set.
    unwatched: BTreeSet<TopicPartition>,
    /// The ascending partitions of our topics at the last plan, by which `appeared` is found; `None` before
    /// the first plan.
    known: Option<BTreeMap<Arc<str>, Vec<i32>>>,
    /// Partitions that were added after the first plan.
    appeared: BTreeSet<TopicPartition>,
    /// When the member stopped being stable; `None` while it is stable.
    unsettled_since: Option<u64>,
    /// Whether `Failing` has been reported since the member was last stable.
    failing: bool,
}

impl Machine {
    /// Creates the machine of a member that has no session yet.
    pub fn new(settings: Settings) -> Self {
        Self {
            settings,
            has_owner_nodes: true,
            co_partitioned: BTreeSet::new(),
            session: None,
            phase: Phase::Idle,
            generation: Generation(0),
            reasons: BTreeSet::new(),
            held: BTreeMap::new(),
            overtaken: 0,
            snapshot: None,
            plan: Plan::new(),
            grant: None,
            owes_revoked: false,
            revoked_early: BTreeSet::new(),
            waiting: BTreeMap::new(),
            unwatched: BTreeSet::new(),
            known: None,
            appeared: BTreeSet::new(),
            unsettled_since: None,
            failing: false,
        }
    }

    /// Creates the machine of a restarted rebalance coordinator, which adopts those `nodes` that belong to
    /// `session`. The driver must read and watch the nodes after all requests of the previous coordinator.
    /// Delivery resumes after the next trigger ([`Reason::Restarted`]).
    pub fn adopt(
        settings: Settings,
        session: SessionNumber,
        generation: Generation,
        nodes: impl IntoIterator<Item = (TopicPartition, Owner)>,
    ) -> Self {
        let mut machine =
            Self { session: Some(session), phase: Phase::BackingOff, generation, ..Self::new(settings) };

        for (tp, owner) in nodes {
            if let Some(thread) = machine.our_thread(&owner) {
                machine.held.insert(tp, Holding::Stopped { thread });
            }
        }

        machine
    }

    /// The stage of the current rebalance.
    pub fn phase(&self) -> Phase {
        self.phase
    }

    /// The number of the current rebalance.
    pub fn generation(&self) -> Generation {
        self.generation
    }

    /// The session that holds our registration.
    pub fn session(&self) -> Option<SessionNumber> {
        self.session
    }

    /// Partitions whose owner node is ours and from which records may be delivered.
    pub fn running(&self) -> impl Iterator<Item = (&TopicPartition, &ConsumerThreadId)> {
        self.held.iter().filter_map(|(tp, holding)| match holding {
            Holding::Running { thread, .. } => Some((tp, thread)),
            _ => None,
        })
    }

    /// Whether the partition is planned but its previous owner has not released it yet.
    pub fn waits_for(&self, partition: &TopicPartition) -> bool {
        self.waiting.contains_key(partition)
    }

    /// Whether the whole topic was created after this member's first plan.
    pub fn is_new_topic(&self, topic: &Arc<str>) -> bool {
        self.appeared.contains(&TopicPartition::new(Arc::clone(topic), 0))
    }

    /// Whether this partition's owner node is ours or may be.
    pub fn holds(&self, partition: &TopicPartition) -> bool {
        self.held.contains_key(partition)
    }

    /// Every partition whose owner node is ours or may be.
    pub fn held(&self) -> impl Iterator<Item = &TopicPartition> {
        self.held.keys()
    }

    /// Applies an input and returns the effects to perform. `now` is the driver's monotonic time in
    /// milliseconds.
    pub fn step(&mut self, now: u64, input: Input) -> Vec<Effect> {
        let mut out = Vec::new();
        let is_owner_read = matches!(input, Input::OwnerRead { .. });

        match input {
            Input::SessionStarted => self.register(&mut out),
            Input::Reconnected => self.trigger(now, Reason::Reconnected, &mut out),
            Input::SessionExpired => self.expired(&mut out),
            Input::Registered { generation, outcome } if generation == self.generation => {
                self.registered(now, outcome, &mut out);
            }
            Input::RegistrationMissing if self.session.is_some() => self.register(&mut out),
            Input::Trigger(reason) => self.trigger(now, reason, &mut out),
            Input::GroupRead { generation, outcome } if generation == self.generation => {
                self.group_read(now, outcome, &mut out);
            }
            Input::Stopped { generation, partitions } => self.stopped(now, generation, &partitions, &mut out),
            Input::Released { session, partition, outcome } if Some(session) == self.session => {
                self.released(now, &partition, outcome, &mut out);
            }
            Input::Claimed { session, partition, answer } if Some(session) == self.session => {
                self.claimed(now, partition, answer, &mut out);
            }
            Input::OwnerRead { session, partition, outcome } if Some(session) == self.session => {
                self.owner_read(now, partition, outcome, &mut out);
            }
            Input::StartFailed { generation, partition, why } => {
                self.start_failed(now, generation, &partition, why, &mut out);
            }
            Input::TimerRang { generation } if generation == self.generation => {
                self.timer_rang(now, &mut out);
            }
            Input::Shutdown => self.leave(now, &mut out),
            Input::Granted(grant) => self.granted(now, grant, &mut out),
            Input::GrantedIn { session, grant } => self.granted_in(now, session, grant, &mut out),
            Input::GrantWithdrawn => self.grant_withdrawn(now, &mut out),
            Input::GrantLost { why } => self.grant_lost(now, why, &mut out),
            // Results of an earlier generation or session start nothing (INV-10).
            Input::Registered { .. }
            | Input::RegistrationMissing
            | Input::GroupRead { .. }
            | Input::Released { .. }
            | Input::Claimed { .. }
            | Input::OwnerRead { .. }
            | Input::TimerRang { .. } => {}
        }

        self.report_revoked(&mut out);

        // Each start of a partition is followed by a read of its owner node that has no effects. Checking
        // every node after each of those would take quadratic time.
        debug_assert!((is_owner_read && out.is_empty()) || self.is_sound(), "{self:?}");
        out
    }

    fn register(&mut self, out: &mut Vec<Effect>) {
        if self.phase != Phase::Leaving {
            self.next_generation();
            self.phase = Phase::Idle;
            out.push(Effect::Register { generation: self.generation });
        }
    }

    fn registered(&mut self, now: u64, outcome: Result<SessionNumber, String>, out: &mut Vec<Effect>) {
        match outcome {
            Ok(session) => {
                if self.session.is_some_and(|old| old != session) {
                    self.lose_session(out);
                }

                self.session = Some(session);
                self.reasons.insert(Reason::Joined);
                self.read(now, out);
            }
            Err(why) => self.back_off(now, why, out),
        }
    }

    fn expired(&mut self, out: &mut Vec<Effect>) {
        let had_session = self.lose_session(out);
        self.next_generation();

        match self.phase {
            Phase::Leaving if had_session => out.push(Effect::Leave),
            Phase::Leaving => {}
            _ => self.phase = Phase::Idle,
        }
    }

    /// Forgets the session's nodes. It deletes and commits nothing, because others may own the partitions by
    /// now (INV-7). Returns whether there was a session.
    fn lose_session(&mut self, out: &mut Vec<Effect>) -> bool {
        let partitions: BTreeSet<_> = mem::take(&mut self.held).into_keys().collect_tree();
        self.unwatched.clear();
        self.plan.clear();
        if let Some(grant) = &mut self.grant {
            grant.partitions.clear();
        }
        self.snapshot = None;

        if !partitions.is_empty() {
            report_lost(partitions, "session expired".to_owned(), out);
        }

        self.session.take().is_some()
    }

    /// Notes a change that calls for a rebalance. Any number of them lead to one more read of the group,
    /// which begins after the last (INV-9).
    fn trigger(&mut self, now: u64, reason: Reason, out: &mut Vec<Effect>) {
        self.reasons.insert(reason);
        match self.phase {
            // Never keep waiting on an old plan: members with different snapshots could wait for each other
            // (rule 2).
            Phase::Stable | Phase::Claiming => self.read(now, out),
            // The change may have removed the cause of the failure.
            Phase::BackingOff if self.session.is_some() && reason != Reason::Failed => self.read(now, out),
            // A second revocation must not queue behind the handlers of the first. The two waits would add
            // up, and a Scala successor stops trying after its last attempt (rule 6).
            Phase::Revoking if self.is_stopping() => {
                if self.is_overtaken() {
                    self.read_overtaken(now, out);
                }
            }
            Phase::Idle | Phase::Reading | Phase::Revoking | Phase::BackingOff | Phase::Leaving => {}
        }
    }

    /// Whether to discard the snapshot because of a newer trigger.
    fn is_overtaken(&self) -> bool {
        !self.reasons.is_empty() && self.overtaken < OVERTAKEN_MAX
    }

    /// Discards an overtaken snapshot and reads the group again. Counts towards [`OVERTAKEN_MAX`].
    fn read_overtaken(&mut self, now: u64, out: &mut Vec<Effect>) {
        self.overtaken += 1;
        self.read(now, out);
    }

    fn is_stopping(&self) -> bool {
        self.held.values().any(|holding| matches!(holding, Holding::Stopping { .. }))
    }

    /// Gives up the current generation after a failure, and sets the timer for the next attempt.
    fn back_off(&mut self, now: u64, why: String, out: &mut Vec<Effect>) {
        if self.phase == Phase::Leaving {
            return;
        }

        self.next_generation();
        self.phase = Phase::BackingOff;
        self.reasons.insert(Reason::Failed);

        out.push(Effect::Report(Progress::Retrying { generation: self.generation, why: why.clone() }));
        self.report_if_overdue(now, why, out);
        out.push(Effect::SetTimer { generation: self.generation, at: now + self.settings.backoff });
    }

    fn timer_rang(&mut self, now: u64, out: &mut Vec<Effect>) {
        match self.phase {
            Phase::BackingOff if self.session.is_none() => self.register(out),
            Phase::BackingOff => self.read(now, out),
            Phase::Claiming => {
                let holders: Vec<_> =
                    self.waiting.iter().map(|(tp, holder)| format!("{tp} by {holder}")).collect();
                self.report_if_overdue(now, format!("held: {}", holders.join(", ")), out);

                self.reasons.insert(Reason::StillWaiting);
                self.read(now, out);
            }
            Phase::Idle | Phase::Reading | Phase::Revoking | Phase::Stable | Phase::Leaving => {}
        }
    }

    /// Reports `Failing` once if the rebalance has taken too long.
    fn report_if_overdue(&mut self, now: u64, why: String, out: &mut Vec<Effect>) {
        let since = *self.unsettled_since.get_or_insert(now);
        let limit = self.settings.max_retries * self.settings.backoff;

        if !self.failing && now.saturating_sub(since) >= limit {
            self.failing = true;
            out.push(Effect::Report(Progress::Failing { generation: self.generation, why }));
        }
    }

    /// Starts a new generation, which invalidates the results and waits of the previous one.
    fn next_generation(&mut self) {
        self.generation.0 += 1;
        self.waiting.clear();
    }

    /// Checks INV-11: in the stable phase every held node is planned, and every planned one is held and
    /// running. Also checks that nothing is held without a session.
    fn is_sound(&self) -> bool {
        let runs_as_planned = |(tp, holding): (&TopicPartition, &Holding)| match holding {
            Holding::Running { thread, .. } => self.plan.get(tp) == Some(thread),
            Holding::Unsettled { .. }
            | Holding::Stopping { .. }
            | Holding::Stopped { .. }
            | Holding::Releasing => false,
        };

        let follows_plan = self.phase != Phase::Stable
            || (self.held.iter().all(runs_as_planned) && self.held.len() == self.plan.len());
        let holds_only_in_session = self.session.is_some() || self.held.is_empty();

        follows_plan && holds_only_in_session
    }
}

/// Emits the effects for lost partitions: delivery stops at once, and the loss is reported.
fn report_lost(partitions: BTreeSet<TopicPartition>, why: String, out: &mut Vec<Effect>) {
    out.push(Effect::Drop { partitions: partitions.clone(), why: why.clone() });
    out.push(Effect::Report(Progress::Lost { partitions, why }));
}

#[cfg(test)]
mod tests;

#[cfg(test)]
mod model;
