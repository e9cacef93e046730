//! The settings, inputs and effects of the machine.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::TopicPartition;
use crate::group::{Grant, GroupSnapshot, Strategy};
use crate::zk::ConsumerThreadId;

/// The configuration of a [`Machine`](super::Machine).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Settings {
    /// This member's consumer id, which names its node under `ids`.
    pub consumer_id: String,
    /// `partition.assignment.strategy`.
    pub strategy: Strategy,
    /// `rebalance.backoff.ms`.
    pub backoff: u64,
    /// `rebalance.max.retries`: the number of backoffs after which an unfinished rebalance is reported as
    /// failing.
    pub max_retries: u64,
    /// How long handlers may take to finish when a partition is revoked, in milliseconds (rule 6).
    pub drain: u64,
}

/// A ZooKeeper session id, as in a znode's `ephemeralOwner`. Without ZooKeeper, the number of an unbroken
/// membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionNumber(pub i64);

impl fmt::Display for SessionNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "0x{:x}", self.0)
    }
}

/// A member's local rebalance counter, which identifies stale results.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Generation(pub u64);

impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// The owner recorded in an owner node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Owner {
    /// The node's `ephemeralOwner`.
    pub session: SessionNumber,
    /// The node's data: a consumer thread id.
    pub thread: String,
}

impl Owner {
    /// Whether the node names `thread` and belongs to `session`.
    pub(crate) fn is(&self, session: SessionNumber, thread: &ConsumerThreadId) -> bool {
        self.session == session && self.thread == thread.as_str()
    }
}

/// The cause of a rebalance. One rebalance can have several.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Reason {
    /// The member registered, at startup or after losing its session or registration.
    Joined,
    /// The children of `ids` changed, or the group coordinator sent an assignment.
    ConsumersChanged,
    /// The partitions of a subscribed topic changed.
    PartitionsChanged,
    /// The list of topics changed.
    TopicsChanged,
    /// The list of brokers changed.
    BrokersChanged,
    /// The ZooKeeper connection was restored, and watch events may have been missed.
    Reconnected,
    /// Another client changed or deleted one of this member's owner nodes.
    PartitionsLost,
    /// A claim, release, read or position read failed.
    Failed,
    /// Another member did not release a partition in time.
    StillWaiting,
    /// The rebalance coordinator was restarted after a panic.
    Restarted,
}

impl Reason {
    /// The name for logs and traces.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Joined => "joined",
            Self::ConsumersChanged => "consumers_changed",
            Self::PartitionsChanged => "partitions_changed",
            Self::TopicsChanged => "topics_changed",
            Self::BrokersChanged => "brokers_changed",
            Self::Reconnected => "reconnected",
            Self::PartitionsLost => "partitions_lost",
            Self::Failed => "failed",
            Self::StillWaiting => "still_waiting",
            Self::Restarted => "restarted",
        }
    }
}

/// The result of creating or updating an owner node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ClaimAnswer {
    /// The node exists and belongs to the requesting session.
    Created,
    /// A node with this owner already exists.
    Held(Owner),
    /// The response was lost or was an error. If a conflicting node disappears before it can be read, the
    /// driver retries the create instead of returning this.
    Unknown(String),
}

/// An event for the machine. Each result carries the generation or session of its request. The driver must
/// pass results for one node in the order in which ZooKeeper returned them.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Input {
    /// The member can register: a new ZooKeeper session is up, or a member without ZooKeeper has started.
    SessionStarted,
    /// The current session has reconnected.
    Reconnected,
    /// The session has ended, and with it the member's owner nodes or its grant.
    SessionExpired,
    /// The result of [`Effect::Register`].
    Registered {
        /// The generation of the request.
        generation: Generation,
        /// The session that holds the registration, or the error.
        outcome: Result<SessionNumber, String>,
    },
    /// The member's `ids` node was deleted although its session is alive.
    RegistrationMissing,
    /// An input of the assignment has changed.
    Trigger(Reason),
    /// The result of [`Effect::ReadGroup`].
    GroupRead {
        /// The generation of the request.
        generation: Generation,
        /// The snapshot, or why it could not be read.
        outcome: Result<GroupSnapshot, String>,
    },
    /// The result of [`Effect::Stop`]: handlers have finished or been cut off, and the final commit has
    /// ended.
    Stopped {
        /// The generation of the request.
        generation: Generation,
        /// The partitions that were stopped.
        partitions: BTreeSet<TopicPartition>,
    },
    /// The result of [`Effect::Release`].
    Released {
        /// The session that held the node.
        session: SessionNumber,
        /// The partition.
        partition: TopicPartition,
        /// After an error, the node may or may not still exist.
        outcome: Result<(), String>,
    },
    /// The result of [`Effect::Claim`] and [`Effect::Rethread`].
    Claimed {
        /// The session of the request.
        session: SessionNumber,
        /// The partition.
        partition: TopicPartition,
        /// The result of the write.
        answer: ClaimAnswer,
    },
    /// The result of [`Effect::ReadOwner`], or a new read after the node's watch fired.
    OwnerRead {
        /// The session of the request.
        session: SessionNumber,
        /// The partition.
        partition: TopicPartition,
        /// The current owner, or `None` if the node does not exist.
        outcome: Result<Option<Owner>, String>,
    },
    /// The result of [`Effect::Start`] when the position could not be read.
    StartFailed {
        /// The generation of the request.
        generation: Generation,
        /// The partition.
        partition: TopicPartition,
        /// The error message.
        why: String,
    },
    /// The timer of [`Effect::SetTimer`] has expired.
    TimerRang {
        /// The generation that set the timer.
        generation: Generation,
    },
    /// Release all partitions and leave the group.
    Shutdown,
    /// The group coordinator sent an assignment. The latest grant is the plan until it is withdrawn.
    Granted(Grant),
    /// The plan is computed from znodes again.
    GrantWithdrawn,
    /// A bridge has lost its broker session. Its partitions are lost, and their owner nodes are released.
    GrantLost {
        /// The cause of the loss.
        why: String,
    },
    /// Like [`Granted`](Self::Granted), for a member without owner nodes. The first grant of a session
    /// registers it.
    GrantedIn {
        /// The membership in which the grant was made.
        session: SessionNumber,
        /// The assignment.
        grant: Grant,
    },
}

/// An action for the driver, which starts effects in order without waiting for their results.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Effect {
    /// Create our `ids` node. A member without ZooKeeper joins the broker group instead, and reports only a
    /// failure.
    Register {
        /// The generation to return with the result.
        generation: Generation,
    },
    /// Read members, topics and brokers, each read and watched in one operation.
    ReadGroup {
        /// The generation to return with the result.
        generation: Generation,
    },
    /// Stop fetching, wait for handlers until the deadline, commit, and then send [`Input::Stopped`].
    Stop {
        /// The generation to return with the result.
        generation: Generation,
        /// The revoked partitions.
        partitions: BTreeSet<TopicPartition>,
        /// When handlers are cut off, in the driver's milliseconds.
        deadline: u64,
    },
    /// Read the owner node and, if it belongs to this session, delete it by version. A node that is missing
    /// or belongs to another session counts as released. Without owner nodes the partition is free already,
    /// and no result is due.
    Release {
        /// The only session in which the request may run.
        session: SessionNumber,
        /// The partition.
        partition: TopicPartition,
    },
    /// Create the owner node.
    Claim {
        /// The only session in which the request may run.
        session: SessionNumber,
        /// The partition.
        partition: TopicPartition,
        /// The node's data.
        thread: ConsumerThreadId,
    },
    /// Read the owner node and, if it belongs to this session, update it by version to name another thread.
    Rethread {
        /// The only session in which the request may run.
        session: SessionNumber,
        /// The partition.
        partition: TopicPartition,
        /// The node's new data.
        thread: ConsumerThreadId,
    },
    /// Read and watch the owner node, even if it is missing. Read it again when the watch fires and after a
    /// reconnect. A new connection must first send a heartbeat through the leader, or a lagging follower
    /// could hide a successful write.
    ReadOwner {
        /// The only session in which the request may run.
        session: SessionNumber,
        /// The partition.
        partition: TopicPartition,
    },
    /// Read the position (now, after the claim), then start delivery.
    Start {
        /// The generation to return with the result.
        generation: Generation,
        /// The claiming session.
        session: SessionNumber,
        /// The partition.
        partition: TopicPartition,
        /// The thread that consumes the partition.
        thread: ConsumerThreadId,
        /// Whether the partition was added while the member was running (see `troupe.new.partitions.reset`).
        appeared: bool,
    },
    /// Stop delivering lost partitions at once, without committing or deleting anything (INV-7). A pending
    /// [`Effect::Stop`] for them needs no result.
    Drop {
        /// The lost partitions.
        partitions: BTreeSet<TopicPartition>,
        /// The cause of the loss.
        why: String,
    },
    /// Send [`Input::TimerRang`] at the given time. This replaces any earlier timer.
    SetTimer {
        /// The generation to return with the result.
        generation: Generation,
        /// The expiry time, in the driver's milliseconds.
        at: u64,
    },
    /// Publish progress to logs, metrics and listeners.
    Report(Progress),
    /// Close the session. This is the machine's last effect.
    Leave,
    /// Nothing outside the latest grant is held any longer, so the member may rejoin or acknowledge it.
    Revoked {
        /// The number of the grant.
        grant: u64,
    },
}

/// A rebalance event for logs, traces, metrics and listeners.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Progress {
    /// A rebalance begins.
    Started {
        /// The generation of the rebalance.
        generation: Generation,
        /// The triggers of the rebalance.
        reasons: BTreeSet<Reason>,
    },
    /// The new plan is known.
    Planned {
        /// The generation of the rebalance.
        generation: Generation,
        /// The number of partitions that stay with their thread.
        kept: usize,
        /// The number of partitions to release.
        released: usize,
        /// The number of partitions to claim.
        claimed: usize,
        /// The number of partitions that move between this member's threads.
        moved: usize,
    },
    /// All planned partitions are owned.
    Settled {
        /// The generation of the rebalance.
        generation: Generation,
        /// How many partitions we own now.
        owned: usize,
    },
    /// Other members still own some planned partitions.
    Waiting {
        /// The generation of the rebalance.
        generation: Generation,
        /// The owning thread of each such partition.
        holders: BTreeMap<TopicPartition, String>,
    },
    /// The rebalance has lasted `rebalance.max.retries` x `rebalance.backoff.ms`. The member keeps trying.
    Failing {
        /// The generation of the rebalance.
        generation: Generation,
        /// What blocks the rebalance.
        why: String,
    },
    /// Partitions were lost without a final commit.
    Lost {
        /// The lost partitions.
        partitions: BTreeSet<TopicPartition>,
        /// The cause of the loss.
        why: String,
    },
    /// A step failed. The member reads its outcome, or retries it after the backoff.
    Retrying {
        /// The generation of the rebalance.
        generation: Generation,
        /// What failed.
        why: String,
    },
}
