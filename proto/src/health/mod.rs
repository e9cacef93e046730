//! A member's [`Health`], and the [`Fault`]s that make it fail.
//!
//! The operations guide (`kafka_troupe::guide::operations`) lists the states, the faults
//! that make a member fail, and their effect on liveness and readiness probes.

mod fault;
mod kind;
#[doc(hidden)]
pub mod snapshot;

use std::time::Duration;

use serde::ser::{Serialize, SerializeStruct as _, Serializer};

use crate::schemas::status::v1::{HealthState, HealthStatus, SessionState, StatusSnapshot};
pub use fault::Fault;
use fault::Section;
pub use kind::FaultKind;

/// How long a normally transient problem, such as a leader election, may last before the member counts as
/// failing.
#[doc(hidden)]
pub const GRACE: Duration = Duration::from_secs(15);

/// The cause of a stuck call whose claim has ended, as after a skip that could not cancel it.
#[doc(hidden)]
pub const ABANDONED_CALL: &str = "nothing waits for its record any more, but the call still holds its stream";

/// Why a partition is halted that the dashboard has paused.
#[doc(hidden)]
pub const PAUSED_BY_OPERATOR: &str = "paused by an operator";

/// Why a stream is stopped whose handler is an actor of the application, which has ended.
#[doc(hidden)]
pub const ACTOR_ENDED: &str = "the actor that handles the records has ended, and its mailbox is closed; no \
                               record is at fault, so restart the process, or replace the actor with \
                               ConsumerHandle::replace_actor or replace_recipient";

const ZK_SESSION: &str = "zk-session";
const GROUP_SESSION: &str = "group-session";
/// Followed by the topic of a subscription.
const SHARE_SESSION: &str = "share-session/";
const METADATA: &str = "topic-metadata";

/// The health of a member, for probes and alerts.
///
/// A producer is `Suspended` until a broker has responded, then `Healthy` or `Failing`, and `Ended` once it
/// is closed.
///
/// It serializes as `{"state": "failing", "why": ["..."]}`, with the [name](Self::as_str) of its state. In
/// any other state, `why` is empty. A fault can quote a record, so serve it only to operators.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Health {
    /// The member owns all its assigned partitions and has no fault.
    Healthy,
    /// Partitions are being reassigned. Those that stay are still delivered.
    Rebalancing,
    /// The member has not joined its group yet, or its session may have expired. Delivery stops when the
    /// lease ends. A member is also suspended until its table has loaded, and while it restores durable
    /// state.
    Suspended,
    /// The member has a permanent fault, or a transient one that has lasted too long.
    Failing {
        /// The faults, each naming its partition and offset, node or actor. Never empty.
        why: Vec<String>,
    },
    /// The member is shutting down: handlers finish, offsets are committed and partitions are released.
    Leaving,
    /// The member has shut down, or its actors have stopped permanently.
    Ended,
}

impl Health {
    /// The result for a liveness probe: `false` only if the member has ended and needs a restart.
    pub fn is_live(&self) -> bool {
        *self != Self::Ended
    }

    /// The result for a readiness probe: `true` if the member is healthy or rebalancing.
    pub fn is_ready(&self) -> bool {
        matches!(self, Self::Healthy | Self::Rebalancing)
    }

    /// The name of the state: `healthy`, `rebalancing`, `suspended`, `failing`, `leaving` or `ended`.
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Rebalancing => "rebalancing",
            Self::Suspended => "suspended",
            Self::Failing { .. } => "failing",
            Self::Leaving => "leaving",
            Self::Ended => "ended",
        }
    }

    /// Reads the health that a member has written into its snapshot, such as one from `/status`: the worst
    /// state of the member and its [added](StatusSnapshot::added) members. A snapshot without a known state
    /// counts as suspended.
    pub fn of(snapshot: &StatusSnapshot) -> Self {
        if is_leaving(snapshot) {
            return Self::Leaving;
        }

        let health = snapshot.health.clone().unwrap_or_default();
        match health.state() {
            HealthState::Healthy => Self::Healthy,
            HealthState::Rebalancing => Self::Rebalancing,
            HealthState::Failing => Self::Failing { why: health.why },
            HealthState::Suspended | HealthState::Unspecified => Self::Suspended,
        }
    }

    /// Derives the health from the faults that `faults_of` returns for the member and for each added one.
    #[doc(hidden)]
    pub fn of_faults(snapshot: &StatusSnapshot, faults_of: &dyn Fn(&StatusSnapshot) -> Vec<Fault>) -> Self {
        if is_leaving(snapshot) {
            return Self::Leaving;
        }

        let mut why = sentences(&faults_of(snapshot));

        // an added member can leave while the others keep running
        let added = || snapshot.added.iter().filter(|added| !is_leaving(added));
        for added in added() {
            let of_added = sentences(&faults_of(added)).into_iter();
            why.extend(of_added.map(|why| format!("{}: {why}", added.consumer_id)));
        }

        let mut members = std::iter::once(snapshot).chain(added());
        if !why.is_empty() {
            Self::Failing { why }
        } else if members.clone().any(|member| why_suspended(member).is_some()) {
            Self::Suspended
        } else if members.any(|member| member.phase != "stable") {
            Self::Rebalancing
        } else {
            Self::Healthy
        }
    }

    /// The form of this health in the `snapshot` that it is derived from, which also says why a member is
    /// suspended.
    #[doc(hidden)]
    pub fn explained_by(self, snapshot: &StatusSnapshot) -> HealthStatus {
        if self != Self::Suspended {
            return self.into();
        }

        let mut why = Vec::from_iter(why_suspended(snapshot).map(str::to_owned));
        for added in snapshot.added.iter().filter(|added| !is_leaving(added)) {
            why.extend(why_suspended(added).map(|why| format!("{}: {why}", added.consumer_id)));
        }

        HealthStatus { why, ..self.into() }
    }
}

impl Serialize for Health {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let why = if let Self::Failing { why } = self { why.as_slice() } else { &[] };

        let mut fields = serializer.serialize_struct("Health", 2)?;
        fields.serialize_field("state", self.as_str())?;
        fields.serialize_field("why", why)?;
        fields.end()
    }
}

/// The health of a producer. `problem` says why it is failing.
#[doc(hidden)]
pub fn of_producer(has_connected: bool, is_closed: bool, problem: Option<&str>) -> Health {
    match problem {
        _ if is_closed => Health::Ended,
        Some(why) => Health::Failing { why: vec![why.to_owned()] },
        None if has_connected => Health::Healthy,
        None => Health::Suspended,
    }
}

/// `Leaving` and `Ended` become `Unspecified`: the first shows in the snapshot's phase, and the second has no
/// snapshot.
impl From<Health> for HealthStatus {
    fn from(health: Health) -> Self {
        let (state, why) = match health {
            Health::Healthy => (HealthState::Healthy, Vec::new()),
            Health::Rebalancing => (HealthState::Rebalancing, Vec::new()),
            Health::Suspended => (HealthState::Suspended, Vec::new()),
            Health::Failing { why } => (HealthState::Failing, why),
            Health::Leaving | Health::Ended => (HealthState::Unspecified, Vec::new()),
        };
        Self { state: state.into(), why }
    }
}

impl StatusSnapshot {
    /// Whether the member has a ZooKeeper session. If not, `session` describes its session with the group
    /// coordinator.
    pub fn uses_zookeeper(&self) -> bool {
        let is_with_brokers = self
            .actors
            .iter()
            .any(|actor| actor.name == GROUP_SESSION || actor.name.starts_with(SHARE_SESSION));
        self.has_actor(ZK_SESSION) || (self.has_group() && !is_with_brokers)
    }

    /// Whether the member belongs to a group. With `troupe.coordination=none` it does not, and has no
    /// `session`.
    pub fn has_group(&self) -> bool {
        let has_session =
            self.session.is_some() || self.has_actor(ZK_SESSION) || self.has_actor(GROUP_SESSION);
        has_session || !self.group.is_empty() || !self.has_actor(METADATA)
    }

    fn has_actor(&self, name: &str) -> bool {
        self.actors.iter().any(|actor| actor.name == name)
    }

    /// Whether an expired lease is a problem. Without ZooKeeper, renewing the lease takes commits, which a
    /// member without partitions cannot make.
    pub fn needs_lease(&self) -> bool {
        self.uses_zookeeper() || (self.has_group() && !self.partitions.is_empty())
    }
}

/// One sentence for each fault that makes the member fail. Those of the whole member share the first, as they
/// share the snapshot's field `failing`.
fn sentences(faults: &[Fault]) -> Vec<String> {
    let failing = faults.iter().filter(|fault| fault.is_failing());
    let (of_member, others): (Vec<_>, Vec<_>) = failing.partition(|fault| fault.section == Section::Member);

    let mut sentences = Vec::new();
    if !of_member.is_empty() {
        sentences.push(Vec::from_iter(of_member.iter().map(ToString::to_string)).join("; "));
    }
    sentences.extend(others.iter().map(ToString::to_string));
    sentences
}

fn is_leaving(member: &StatusSnapshot) -> bool {
    member.phase == "leaving"
}

/// What a member lacks that is not ready although it has no fault.
fn why_suspended(member: &StatusSnapshot) -> Option<&'static str> {
    if member.has_group()
        && let Some(why) = problem_of_session(member)
    {
        return Some(why);
    }

    match &*member.phase {
        "starting" => Some("the member is still starting"),
        "loading" => Some("the member is loading its table or restoring durable state"),
        _ => None,
    }
}

fn problem_of_session(member: &StatusSnapshot) -> Option<&'static str> {
    let session = member.session.unwrap_or_default();
    let has_lease = session.lease_remaining_ms > 0 || !member.needs_lease();

    let why = match session.state() {
        SessionState::Connected if has_lease => return None,
        SessionState::Connected => {
            "the lease has ended, so nothing is delivered until the session is confirmed again"
        }
        SessionState::Suspended if member.uses_zookeeper() => {
            "the connection to ZooKeeper is lost; check that ZooKeeper is reachable and has a quorum"
        }
        _ if member.uses_zookeeper() => {
            "the member has no session with ZooKeeper; check that ZooKeeper is reachable and has a quorum"
        }
        SessionState::Suspended => "the group coordinator does not confirm the member's session",
        _ => "the member has no session with the group coordinator, and is not in its group",
    };
    Some(why)
}

/// A number of attempts in words: "once", or "2 times".
#[doc(hidden)]
pub fn times(count: impl Into<u64>) -> String {
    match count.into() {
        1 => "once".to_owned(),
        count => format!("{count} times"),
    }
}

/// Tells an operator how to give up one record, beginning with the way that loses least.
fn skip_advice(topic: &str, partition: i32, offset: i64) -> String {
    format!(
        "to give up this record, use Dead-letter in the dashboard, which keeps a copy; to drop it, use Skip \
         there, or call skip({topic:?}, {partition}, {offset})"
    )
}

/// Tells an operator how to give up a rejected total.
#[doc(hidden)]
pub fn discard_advice(topic: &str, partition: i32, offset: i64) -> String {
    format!(
        "no single record is at fault; to give up this total, use Discard output in the dashboard, or call \
         discard_output({topic:?}, {partition}, {offset})"
    )
}

#[cfg(test)]
mod tests;
