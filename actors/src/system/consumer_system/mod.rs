//! # ConsumerSystem: starts, supervises and monitors one member, with or without a group
//!
//! - *Mailbox*: requests `GetStatus`, [`Group`], [`Commit`], [`Seek`], `Skip`, [`Pause`], [`Resume`],
//!   [`PauseTopic`], [`ResumeTopic`], [`Shutdown`], `Act`, `Inspect`, `WatchJoin`, `ListLogs`,
//!   `ReadTopicSetting`, `GetOutput`, `LogEnd`, `OffsetAt`, `FindTarget`, `MarkPositions`, `ReachOfGroup`;
//!   events `ChildExited`, `TargetReplaced`, `CommitDue`, `MemberRefused`, `Rewind`, `StartChosen`,
//!   `ListenerEnded`, `StreamSeek`, `Added` (a second member, for subscriptions added at runtime).
//! - *State*: what the children share (`Parts` and `MemberKind`), a meter and a restart budget per child, the
//!   member's own handle, the `Monitor`, operators' running actions, and a guard that stops the threads when
//!   this actor is dropped (`life.rs`).
//! - *Supervision*: restarts any child that panics. The `ZkSession` takes over the live client, the rebalance
//!   coordinator adopts its session's owner nodes, the committer reads positions from the registry, the
//!   fetcher manager receives all partitions again, and a stream resumes at the acknowledged position. The
//!   writer resends its batches. The group reader starts from scratch. So does the `GroupSession`, which
//!   loses all partitions.
//! - *Talks to*: its children, the added members, and brokers (end offsets of partitions that are not being
//!   fetched or that must catch up, the metadata and settings of retry and dead-letter topics, and a record
//!   that is read again for rejected output, an operator's preview or a dead letter).
//!
//! Each module imports only the modules before it in this table, and the name of this actor:
//!
//! | Module | Job |
//! |---|---|
//! | `error`, `status` | Say why a start has failed, and what a running member reports. |
//! | `life` | Outlives the actors: the threads, and the deadlines and the outcome of the shutdown. |
//! | `parts` | Holds what every member has. |
//! | `claiming` | Holds the actors that claim, fetch and commit partitions. |
//! | `sharing` | Holds the actors that a member of a share group has instead. |
//! | `kind` | Says which of the two a member has, and what it has of a partition. |
//! | `recovery` | Replaces a claim, which each seek, skip, rejected output, abort and restart of a stream needs. |
//! | `monitor` | Finds stuck handlers, stalled fetches, partitions without progress and missing topics. |
//! | `children` | Starts and restarts the actors. |
//! | `control` | Serves the application and operators: the status, commits, pauses, seeks, skips and the shutdown. |
//! | `catching_up` | Waits for the end of the logs, for jobs, tables and timers. |
//! | `start` | Builds the member, and waits for its first join. |
//!
//! The control thread runs this actor, the session, topic metadata, rebalance coordinator, committer, fetcher
//! manager and group reader. The fetch thread runs the fetchers and the writer. Each has its own actix
//! `System`, so the member can still leave its group after the application's runtime ends. Each handler has
//! its own arbiter, so a blocking handler delays no other stream. These arbiters stop last; if one stops
//! early, the member leaves its group.

pub(crate) mod catching_up;
mod children;
mod claiming;
mod control;
mod error;
pub(crate) mod kind;
mod life;
mod monitor;
pub(crate) mod parts;
mod recovery;
#[cfg(feature = "share")]
pub(crate) mod sharing;
mod start;
mod status;

use std::sync::Arc;

use actix::prelude::*;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::config::ConsumerConfig;

pub use crate::actors::coordinator::RebalanceEvents;
pub use crate::actors::offset_committer::SeekError;
pub use crate::actors::stream_queue::HandlerStatus;
pub use crate::base::actor_meter::{ActorMetrics, ActorPanic, OwnMessages, SharedActorMetrics};
pub use crate::data::share_status::{SharePartitionStatus, ShareStatus};
pub use crate::system::subscription::Subscribed;
pub use catching_up::{CatchUpError, Job};
#[doc(hidden)]
pub use control::actions;
pub use control::asking::{Ask, AskError};
pub use control::buffering::BufferOffsets;
pub use control::discarding::DiscardError;
pub use control::group::Group;
pub use control::handle::{ConsumerHandle, PendingHandle};
pub use control::offsets::{Commit, Offsets};
pub use control::pausing::{Pause, PauseError, PauseTopic, Resume, ResumeTopic};
pub use control::replacing::ReplaceError;
pub use control::seeking::Seek;
pub use control::skipping::SkipError;
pub use error::StartError;
pub use life::{Shutdown, ShutdownError, ShutdownOutcome};
pub use recovery::SkipOutcome;
pub use start::builder::Builder;
pub use status::sessions::GroupMembership;
pub use status::{DiskStatus, DueTimer, StateStatus, Status, TableStatus, TimerWait};

use crate::base::mailbox::{Address, metered};
use crate::base::supervise::RestartBudget;
use control::actions::Actions;
use control::key_sampling::KeySampling;
use kind::MemberKind;
use life::StopGuard;
use monitor::Monitor;
use parts::Parts;

/// The actor that supervises one member of a consumer group. Start with [`ConsumerSystem::builder`].
pub struct ConsumerSystem {
    pub(crate) parts: Arc<Parts>,
    pub(crate) kind: Arc<MemberKind>,
    /// The restart backoff of each child that has ended, by name.
    budgets: OrderedMap<String, RestartBudget>,
    /// How often each child has been started, by name. That is also the number of its current instance, so
    /// the `ChildExited` of an earlier instance restarts nothing.
    instance_counts: OrderedMap<String, u64>,
    /// This member's own handle, which knows the added members.
    member: ConsumerHandle,
    monitor: Monitor,
    actions: Actions,
    key_sampling: KeySampling,
    stop_guard: StopGuard,
}

impl ConsumerSystem {
    /// Returns a builder for one member of a group. Add subscriptions, then call [`spawn`](Builder::spawn).
    pub fn builder(config: ConsumerConfig) -> Builder {
        Builder::new(config)
    }

    fn new(parts: Arc<Parts>, kind: Arc<MemberKind>, member: ConsumerHandle, stop_guard: StopGuard) -> Self {
        Self {
            monitor: Monitor::default(),
            key_sampling: KeySampling::default(),
            parts,
            kind,
            budgets: OrderedMap::new(),
            instance_counts: OrderedMap::new(),
            member,
            actions: Actions::default(),
            stop_guard,
        }
    }
}

metered!(ConsumerSystem);

impl Actor for ConsumerSystem {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        // before anything can be delivered
        self.parts.system.put(Address::of(ctx));

        self.start_all(ctx);
        Monitor::start(&self.parts, &self.kind, ctx);
    }
}
