//! Moves a running group between ZooKeeper and the brokers, so that any two members that deliver share a lock
//! (INV-12).
//!
//! The *marker* is a znode that exists while brokers assign the group's partitions; see [`MARKER`]. INV-12
//! and the numbered rules are in the [parent module](super).
//!
//! A bridge always holds owner nodes. [`Bridge`] wraps its [`Machine`] and decides only where the plan comes
//! from:
//!
//! ```text
//!           no marker, no outsider              marker             granted, revoked, committed
//!  Unknown ───────────────────────▶ Zookeeper ─────────▶ Joining ─────────────────────────────▶ Granted
//!   ▲   │                               ▲                 ▲   │                                    │
//!   │   └────────── marker ─────────────│─────────────────┘   │                                    │
//!   │                                   └─────────────────────┴────── no marker, no outsider ──────┘
//!   └── the ZooKeeper session ends, or the driver restarts
//! ```
//!
//! An *outsider* is a member of the broker group that holds no owner nodes. It may join once every registered
//! member has acknowledged the marker, because from then on all of them also need the broker's lease.

mod formats;

use std::collections::BTreeSet;

pub use formats::*;

use super::{Effect, Generation, Grant, GroupSnapshot, Input, Machine, Phase};
use crate::TopicPartition;
use crate::collections::CollectTree;

/// What a read of the group found about the marker.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Mode {
    /// The marker exists.
    Marked(Marker),
    /// There is no marker. Unless the bridge [follows ZooKeeper](Bridge::follows_zookeeper) already, the
    /// driver has also found no outsider afterwards.
    Unmarked,
    /// There is no marker, but the broker group has an outsider or could not be described.
    Blocked(String),
}

/// An input of a [`Bridge`]. Broker sessions are identified by their local number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// Any input of the machine except a grant or a successful read of the group.
    Machine(Input),
    /// The successful result of [`Effect::ReadGroup`].
    GroupRead(Generation, GroupSnapshot, Mode),
    /// The group coordinator sent an assignment in this session.
    Granted(u64, Grant),
    /// The result of [`Action::Commit`] in this session.
    Committed(u64),
    /// The broker session has ended, for this reason.
    Lost(String),
}

/// An output of a [`Bridge`]. The driver starts actions in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// An effect of the machine.
    Machine(Effect),
    /// Report these partitions as owned in later joins.
    Holding(BTreeSet<TopicPartition>),
    /// Join the broker group, unless the member is in it.
    Join,
    /// Nothing outside a grant is held any longer.
    Revoked {
        /// The broker session.
        session: u64,
        /// The number of the grant.
        grant: u64,
    },
    /// Commit all claims as a member in this session, until that succeeds. This opens the broker's lease
    /// before it is needed, so that delivery does not pause.
    Commit(u64),
    /// Deliver only while the lease of this broker session is live too. `None` ends that requirement.
    RequireLease(Option<u64>),
    /// Write the [`acknowledgement`], until that succeeds or another one replaces it.
    Acknowledge(Option<Marker>),
    /// Leave the broker group, if the member is in it.
    Leave,
}

/// How far the member has got in a move. The module's documentation has the transitions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
enum Stage {
    /// The mode has not been read in this session, and nothing is delivered.
    #[default]
    Unknown,
    /// The plan is computed from znodes. The member stays out of the broker group, where it would make
    /// brokers refuse the commits of Scala members.
    Zookeeper,
    /// Running partitions continue under their owner nodes alone, and no others are claimed.
    Joining { marker: Marker, offer: Option<Offer> },
    /// The plan is the grant, and delivery needs both leases. `session` is `None` from a loss until the next
    /// grant.
    Granted { marker: Marker, session: Option<u64> },
}

/// A grant of which only the revocations have been applied.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Offer {
    session: u64,
    grant: Grant,
    /// Whether the machine holds nothing outside the grant any longer.
    is_revoked: bool,
}

/// One member's side of a move. See the [module documentation](self).
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Bridge {
    stage: Stage,
    /// The last [`Action::Holding`] that the broker session knows.
    holding: Option<BTreeSet<TopicPartition>>,
}

impl Bridge {
    /// Whether the plan is computed from znodes.
    pub fn follows_zookeeper(&self) -> bool {
        self.stage == Stage::Zookeeper
    }

    /// Whether claims are made under a grant. See [`start`].
    pub fn is_granted(&self) -> bool {
        matches!(self.stage, Stage::Granted { .. })
    }

    /// Whether the member is in the broker group or is joining it.
    pub fn is_in_group(&self) -> bool {
        matches!(self.stage, Stage::Joining { .. } | Stage::Granted { .. })
    }

    /// The broker session of the latest grant, until it is lost.
    pub(crate) fn session(&self) -> Option<u64> {
        match &self.stage {
            Stage::Unknown | Stage::Zookeeper => None,
            Stage::Joining { offer, .. } => offer.as_ref().map(|offer| offer.session),
            Stage::Granted { session, .. } => *session,
        }
    }

    /// Applies an event to the bridge and its `machine`. `now` is as in [`Machine::step`].
    pub fn step(&mut self, machine: &mut Machine, now: u64, event: Event) -> Vec<Action> {
        let is_leaving = machine.phase() == Phase::Leaving;
        let mut step = Step { bridge: self, machine, now, out: Vec::new() };

        match event {
            Event::Machine(input) => step.step_machine(input),
            Event::Lost(why) => step.lost(why),
            _ if is_leaving => {}
            Event::GroupRead(generation, snapshot, mode) => step.group_read(generation, snapshot, mode),
            Event::Granted(session, grant) => step.granted(session, grant),
            Event::Committed(session) => step.accept_offer(session),
        }

        step.report_holding();
        step.out
    }
}

/// The state of one call of [`Bridge::step`].
struct Step<'a> {
    bridge: &'a mut Bridge,
    machine: &'a mut Machine,
    now: u64,
    out: Vec<Action>,
}

impl Step<'_> {
    /// Passes an input to the machine, and handles the effects that concern the broker group.
    fn step_machine(&mut self, input: Input) {
        let session_before = self.machine.session();
        let mut revoked = None;
        for effect in self.machine.step(self.now, input) {
            match effect {
                Effect::Revoked { grant } => revoked = Some(grant),
                effect => self.out.push(Action::Machine(effect)),
            }
        }

        let has_lost_session = session_before.is_some() && session_before != self.machine.session();
        if has_lost_session && self.machine.phase() != Phase::Leaving {
            // The owner nodes went with the session, so the member must not keep a grant that others could
            // use.
            self.leave(Stage::Unknown);
        } else if let Some(grant) = revoked {
            self.revoked(grant);
        }
    }

    fn running(&self) -> impl Iterator<Item = &TopicPartition> {
        self.machine.running().map(|(tp, _)| tp)
    }

    /// Tells the broker session which partitions are running, if that has changed.
    fn report_holding(&mut self) {
        let is_known = || self.bridge.holding.as_ref().is_some_and(|known| self.running().eq(known));
        if self.bridge.is_in_group() && !is_known() {
            let running: BTreeSet<_> = self.running().cloned().collect_tree();
            self.bridge.holding = Some(running.clone());
            self.out.push(Action::Holding(running));
        }
    }

    /// Leaves the broker group, and continues in `stage`.
    fn leave(&mut self, stage: Stage) {
        *self.bridge = Bridge { stage, holding: None };
        self.out.push(Action::Leave);
    }

    /// Changes the stage by what the read found about the marker, and then passes the snapshot to the
    /// machine.
    fn group_read(&mut self, generation: Generation, snapshot: GroupSnapshot, mode: Mode) {
        if generation != self.machine.generation() {
            return;
        }

        let mut outcome = Ok(snapshot);
        match (mode, &mut self.bridge.stage) {
            (Mode::Marked(marker), Stage::Unknown | Stage::Zookeeper) => {
                self.bridge.stage = Stage::Joining { marker, offer: None };

                // Only running partitions are kept. A node that was adopted after a restart of the driver is
                // not running, and an outsider may have its partition by now.
                let partitions = self.running().cloned().collect_tree();
                self.step_machine(Input::Granted(Grant { number: 0, partitions }));

                self.report_holding();
                self.out.push(Action::Join);
            }
            (Mode::Marked(current), Stage::Joining { marker, .. }) => *marker = current,
            (Mode::Marked(current), Stage::Granted { marker, .. }) if *marker != current => {
                *marker = current;
                self.out.push(Action::Acknowledge(Some(current)));
            }
            (Mode::Unmarked, Stage::Unknown | Stage::Joining { .. } | Stage::Granted { .. }) => {
                // Nothing waits for the write, because the old acknowledgement names a marker that cannot
                // return.
                self.out.extend([Action::Acknowledge(None), Action::RequireLease(None)]);
                self.leave(Stage::Zookeeper);
                self.step_machine(Input::GrantWithdrawn);
            }
            (Mode::Blocked(why), Stage::Unknown) => {
                // A restarted driver inherits a membership and owner nodes, which would block the others.
                self.leave(Stage::Unknown);
                self.step_machine(Input::Granted(Grant::default()));
                outcome = Err(why);
            }
            (Mode::Marked(_) | Mode::Unmarked | Mode::Blocked(_), _) => {}
        }

        self.step_machine(Input::GroupRead { generation, outcome });
    }

    fn granted(&mut self, session: u64, mut grant: Grant) {
        if self.bridge.session().is_some_and(|known| known != session) {
            self.lost("the member has joined the broker group again".to_owned());
        }

        match &mut self.bridge.stage {
            Stage::Unknown | Stage::Zookeeper => return,
            Stage::Joining { offer, .. } => {
                *offer = Some(Offer { session, grant: grant.clone(), is_revoked: false });

                // Until the offer is accepted, the grant only revokes: nothing new is claimed.
                grant.partitions =
                    self.running().filter(|tp| grant.partitions.contains(tp)).cloned().collect_tree();
            }
            Stage::Granted { session: known, .. } => {
                let was_lost = known.is_none();
                *known = Some(session);
                if was_lost {
                    self.out.push(Action::RequireLease(Some(session)));
                }
            }
        }

        self.step_machine(Input::Granted(grant));
    }

    /// Reports a completed revocation. A joining member then commits to open the broker's lease, unless
    /// nothing runs.
    fn revoked(&mut self, grant: u64) {
        let Some(session) = self.bridge.session() else { return };

        self.report_holding();
        self.out.push(Action::Revoked { session, grant });

        if let Stage::Joining { offer: Some(offer), .. } = &mut self.bridge.stage {
            offer.is_revoked = true;
            if self.running().next().is_some() {
                self.out.push(Action::Commit(session));
            } else {
                self.accept_offer(session);
            }
        }
    }

    /// Requires the broker's lease, and only then acknowledges the marker and claims the rest of the grant
    /// (rule 18).
    ///
    /// The last acknowledgement lets outsiders join, and only that lease keeps this member off their
    /// partitions.
    fn accept_offer(&mut self, session: u64) {
        let Stage::Joining { marker, offer } = &mut self.bridge.stage else { return };
        let Some(offer) = offer.take_if(|offer| offer.session == session && offer.is_revoked) else { return };
        let marker = *marker;

        self.bridge.stage = Stage::Granted { marker, session: Some(session) };
        self.out.extend([Action::RequireLease(Some(session)), Action::Acknowledge(Some(marker))]);

        if self.machine.grant() != Some(&offer.grant) {
            self.step_machine(Input::Granted(offer.grant));
        }
    }

    /// Handles the end of the broker session. The ZooKeeper session continues.
    fn lost(&mut self, why: String) {
        self.bridge.holding = None;

        match &mut self.bridge.stage {
            Stage::Unknown | Stage::Zookeeper => {}
            // No outsider may join before the acknowledgement, so the owner nodes suffice.
            Stage::Joining { offer, .. } => *offer = None,
            Stage::Granted { session, .. } => {
                if session.is_some() {
                    *session = None;
                    self.step_machine(Input::GrantLost { why });
                }
            }
        }
    }
}
