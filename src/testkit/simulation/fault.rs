//! The kinds of fault.

/// A kind of fault that a [`Simulation`](super::Simulation) injects. Each story has a few of those that apply
/// to its members.
///
/// Faults that are not aimed at an effect begin within the first 12 s, while the inputs arrive. If the
/// application needs longer to finish, as with a window, some also fall into that wait.
///
/// | Fault | It exposes a handler that |
/// |---|---|
/// | `Kill` | Adds to a total, or marks a record as done before it writes |
/// | `FailedEffect` | Ignores the error, or has already changed its own state |
/// | `LostEffectResponse` | Takes an error to mean that nothing was written |
/// | `LateEffect` | Retries after a timeout |
/// | `EffectOutage` | Lets an outage use up its retries, or gives up after a few attempts |
/// | `HungEffects` | Has a `timeout` without `transient_timeouts()` |
/// | `DroppedEffect` | Spawns its write, or passes it to another actor, and returns `Ok` |
/// | `DroppedProduce` | Returns `Ok` after `enqueue` |
/// | `Zombie` | Overwrites a newer value, even after `is_fenced` was false |
/// | `Join`, `Leave`, `Isolation` | Keeps results only in memory |
/// | `AbortedTransaction`, `LostCommitResponse`, `BrokerOutage`, `CoordinatorMove` | Relies on exactly once outside Kafka |
/// | `Truncation`, `Retention` | Expects every offset |
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Fault {
    /// A further member joins the group.
    Join,
    /// A member shuts down cleanly, and another process replaces it.
    Leave,
    /// A process is killed, also just before or after an effect, and another replaces it.
    Kill,
    /// A member reaches neither the brokers nor ZooKeeper for up to 90 s. Its effects still work.
    Isolation,
    /// The coordinator aborts the open transactions of `troupe.exactly.once`.
    AbortedTransaction,
    /// A commit is stored, but its response is lost.
    LostCommitResponse,
    /// A broker is down for up to 10 s, and its partitions move to the others.
    BrokerOutage,
    /// The group coordinator moves, and needs up to 5 s to load its groups.
    CoordinatorMove,
    /// An effect fails without being applied.
    FailedEffect,
    /// An effect is applied, but its caller gets an error.
    LostEffectResponse,
    /// An effect takes up to 40 s. It is applied even if its caller has timed out or was killed by then.
    LateEffect,
    /// A member is isolated while an effect is on its way. That effect is applied after the member's
    /// successor has applied its own.
    Zombie,
    /// An unclean leader election deletes the newest records of an input partition. This fault needs
    /// [`Simulation::with`](super::Simulation::with), because no application can prevent that loss.
    Truncation,
    /// Retention deletes the oldest records of an input partition, handled or not. This fault needs
    /// [`Simulation::with`](super::Simulation::with).
    Retention,
    /// The effects with one name, or all effects, fail in every process for up to 150 s, as when a database
    /// is down.
    ///
    /// Disabling [`FailedEffect`](Self::FailedEffect) also disables this fault.
    EffectOutage,
    /// The effects with one name, or all effects, hang in every process for up to 240 s, as when a connection
    /// pool is empty. An effect is applied afterwards only if its caller still waits.
    ///
    /// Disabling [`LateEffect`](Self::LateEffect) also disables this fault.
    HungEffects,
    /// An effect is delayed until the group commits a record of its process. The process is then killed, and
    /// the effect is never applied. The effect waits for at most the commit interval plus 10 s, and never for
    /// more than 70 s. If no such commit comes by then, as when the handler awaits the effect, it is applied
    /// late.
    ///
    /// Disabling [`Kill`](Self::Kill) or [`LateEffect`](Self::LateEffect) also disables this fault.
    DroppedEffect,
    /// Like [`DroppedEffect`](Self::DroppedEffect), for the records that a process gives to a
    /// [`Producer`](crate::producer::Producer).
    ///
    /// If all processes share one producer, no kill ends it. Only this fault then loses its records, and only
    /// those that are not enqueued in a task of `tokio::spawn`. No built-in fault makes `Producer::send`
    /// fail. To test its errors, call `MemoryBrokers::refuse_produce` with `TopicAuthorizationFailed` for
    /// some seconds in a `Run::fault`.
    ///
    /// Disabling [`Kill`](Self::Kill) also disables this fault.
    DroppedProduce,
}

impl Fault {
    pub(super) const ALL: [Self; 18] = [
        Self::Join,
        Self::Leave,
        Self::Kill,
        Self::Isolation,
        Self::AbortedTransaction,
        Self::LostCommitResponse,
        Self::BrokerOutage,
        Self::CoordinatorMove,
        Self::FailedEffect,
        Self::LostEffectResponse,
        Self::LateEffect,
        Self::Zombie,
        Self::Truncation,
        Self::Retention,
        Self::EffectOutage,
        Self::HungEffects,
        Self::DroppedEffect,
        Self::DroppedProduce,
    ];

    pub(super) fn is_default(self) -> bool {
        !matches!(self, Self::Truncation | Self::Retention)
    }

    /// Whether the fault exists only at an effect, or at a record of a producer.
    pub(super) fn needs_effect(self) -> bool {
        let hits_one_effect =
            matches!(self, Self::FailedEffect | Self::LostEffectResponse | Self::LateEffect | Self::Zombie);
        hits_one_effect || self.is_probe()
    }

    /// Whether the fault is an outage or a drop. Those search for lost records, and a story has at most one
    /// *probe* beside its other faults.
    pub(super) fn is_probe(self) -> bool {
        self.is_outage() || matches!(self, Self::DroppedEffect | Self::DroppedProduce)
    }

    pub(super) fn is_outage(self) -> bool {
        matches!(self, Self::EffectOutage | Self::HungEffects)
    }

    /// The faults that include this one. A test that cannot survive a kill, for example, cannot survive a
    /// drop either.
    pub(super) fn relatives(self) -> &'static [Self] {
        match self {
            Self::Kill => &[Self::DroppedEffect, Self::DroppedProduce],
            Self::FailedEffect => &[Self::EffectOutage],
            Self::LateEffect => &[Self::HungEffects, Self::DroppedEffect],
            _ => &[],
        }
    }

    /// The fault's name in reports, and in the line that replays a story. A name never changes.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Join => "join",
            Self::Leave => "leave",
            Self::Kill => "kill",
            Self::Isolation => "isolation",
            Self::AbortedTransaction => "aborted-transaction",
            Self::LostCommitResponse => "lost-commit-response",
            Self::BrokerOutage => "broker-outage",
            Self::CoordinatorMove => "coordinator-move",
            Self::FailedEffect => "failed-effect",
            Self::LostEffectResponse => "lost-effect-response",
            Self::LateEffect => "late-effect",
            Self::Zombie => "zombie",
            Self::Truncation => "truncation",
            Self::Retention => "retention",
            Self::EffectOutage => "effect-outage",
            Self::HungEffects => "hung-effects",
            Self::DroppedEffect => "dropped-effect",
            Self::DroppedProduce => "dropped-produce",
        }
    }
}

/// A built-in fault, or one that the test has added with `Run::fault`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AnyFault {
    /// A fault of the testkit.
    BuiltIn(Fault),
    /// The test's fault with this name.
    Own(String),
}

impl AnyFault {
    pub(super) fn name(&self) -> &str {
        match self {
            Self::BuiltIn(fault) => fault.name(),
            Self::Own(name) => name,
        }
    }
}

#[doc(hidden)]
impl From<Fault> for AnyFault {
    fn from(fault: Fault) -> Self {
        Self::BuiltIn(fault)
    }
}

impl From<&str> for AnyFault {
    fn from(name: &str) -> Self {
        Self::Own(name.to_owned())
    }
}
