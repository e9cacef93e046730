//! Derives a member's [`Health`] from its [`StatusSnapshot`].
//!
//! The operations guide (`docs/operations.md`, also the module `kafka_troupe::observing`) lists the states, the faults
//! that make a member fail, and their effect on liveness and readiness probes.

use std::time::Duration;

use crate::schemas::status::v1::{
    Commits, HaltedPartition, HandlerEnding, HealthState, HealthStatus, OwnedPartition, RetriedRecord,
    Session, SessionState, StatusSnapshot, StuckHandler, UnwrittenLetter,
};

/// How long a normally transient problem, such as a leader election, may last before the member counts as failing.
pub const GRACE: Duration = Duration::from_secs(15);

/// Why a stream is stopped whose handler is an actor of the application, which has ended.
#[doc(hidden)]
pub const ACTOR_ENDED: &str = "the actor that handles the records has ended, and its mailbox is closed; no record is at \
                               fault, so restart the process, or replace the actor with ConsumerHandle::replace_actor or \
                               replace_recipient";

const ZK_SESSION: &str = "zk-session";
const GROUP_SESSION: &str = "group-session";
/// Followed by the topic of a subscription.
const SHARE_SESSION: &str = "share-session/";
const METADATA: &str = "topic-metadata";

/// Actors without which a member can do nothing.
const NEEDED: [&str; 8] = [
    ZK_SESSION,
    GROUP_SESSION,
    METADATA,
    "rebalance-coordinator",
    "fetcher-manager",
    "offset-committer",
    "writer",
    "dead-letter-writer",
];

/// The health of a member, for probes and alerts.
///
/// A producer is `Suspended` until a broker has responded, then `Healthy` or `Failing`, and `Ended` once it is closed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Health {
    /// The member owns all its assigned partitions and has no fault.
    Healthy,
    /// Partitions are being reassigned. Those that stay are still delivered.
    Rebalancing,
    /// The member has not joined its group yet, or its session may have expired. Delivery stops when the lease ends.
    /// The member of a table is also suspended until the table has loaded.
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

    /// Derives the health from a snapshot: the worst state of the member and its [added](StatusSnapshot::added)
    /// members.
    pub fn of(snapshot: &StatusSnapshot) -> Self {
        if is_leaving(snapshot) {
            return Self::Leaving;
        }
        let mut why = faults(snapshot);
        // an added member can leave while the others keep running
        let added = || snapshot.added.iter().filter(|added| !is_leaving(added));
        for added in added() {
            why.extend(faults(added).into_iter().map(|why| format!("{}: {why}", added.consumer_id)));
        }
        let mut members = std::iter::once(snapshot).chain(added());
        if !why.is_empty() {
            Self::Failing { why }
        } else if members.clone().any(is_suspended) {
            Self::Suspended
        } else if members.any(|member| member.phase != "stable") {
            Self::Rebalancing
        } else {
            Self::Healthy
        }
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

/// `Leaving` and `Ended` become `Unspecified`: the first shows in the snapshot's phase, and the second has no snapshot.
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
    /// Whether the member has a ZooKeeper session. If not, `session` describes its session with the group coordinator.
    pub fn uses_zookeeper(&self) -> bool {
        let is_with_brokers =
            self.actors.iter().any(|it| it.name == GROUP_SESSION || it.name.starts_with(SHARE_SESSION));
        self.has_actor(ZK_SESSION) || (self.has_group() && !is_with_brokers)
    }

    /// Whether the member belongs to a group. With `troupe.coordination=none` it does not, and has no `session`.
    pub fn has_group(&self) -> bool {
        let has_session =
            self.session.is_some() || self.has_actor(ZK_SESSION) || self.has_actor(GROUP_SESSION);
        has_session || !self.group.is_empty() || !self.has_actor(METADATA)
    }

    fn has_actor(&self, name: &str) -> bool {
        self.actors.iter().any(|actor| actor.name == name)
    }

    /// Whether an expired lease is a problem. Without ZooKeeper, renewing the lease takes commits, which a member
    /// without partitions cannot make.
    pub fn needs_lease(&self) -> bool {
        self.uses_zookeeper() || (self.has_group() && !self.partitions.is_empty())
    }
}

fn is_leaving(member: &StatusSnapshot) -> bool {
    member.phase == "leaving"
}

fn is_suspended(member: &StatusSnapshot) -> bool {
    let is_well = |session: &Session| {
        session.state() == SessionState::Connected
            && (session.lease_remaining_ms > 0 || !member.needs_lease())
    };
    matches!(&*member.phase, "starting" | "loading")
        || (member.has_group() && !member.session.as_ref().is_some_and(is_well))
}

/// The faults of one member, in the order of the table in the operations guide.
fn faults(member: &StatusSnapshot) -> Vec<String> {
    let mut why = Vec::new();
    why.extend(Some(&member.failing).filter(|failing| !failing.is_empty()).cloned());
    why.extend(member.partitions.iter().filter_map(|partition| unfetched(partition, member.taken_ms)));
    why.extend(member.halted.iter().filter_map(halted));
    why.extend(ending_handlers(member));
    why.extend(member.stuck.iter().map(|it| stuck(it, member.taken_ms)));
    why.extend(member.retried.iter().filter(|it| it.is_stuck).map(|it| retried(it, member.taken_ms)));
    let letters = member.dead_letters.iter().flat_map(|letters| &letters.unwritten);
    why.extend(letters.filter_map(|letter| unwritten(letter, member.taken_ms)));
    why.extend(member.commits.iter().flat_map(|commits| uncommitted(commits, member.taken_ms)));
    why.extend(unanswered_listener(member));
    why.extend(stale_metadata(member));
    why.extend(silent_actors(member));
    why
}

/// The seconds elapsed since `since_ms`, if they have reached [`GRACE`].
fn overdue(since_ms: i64, now_ms: i64) -> Option<i64> {
    let lasted = now_ms.saturating_sub(since_ms);
    (since_ms > 0 && u128::try_from(lasted).is_ok_and(|ms| ms >= GRACE.as_millis())).then_some(lasted / 1000)
}

fn unfetched(partition: &OwnedPartition, now_ms: i64) -> Option<String> {
    let OwnedPartition { topic, partition: number, unfetched, unfetched_since_ms, fetched, .. } = partition;
    // halted partitions are not fetched
    let is_asked_for = partition.halted.is_empty() && !unfetched.is_empty();
    let lasted = overdue(*unfetched_since_ms, now_ms).filter(|_| is_asked_for)?;
    Some(format!("{topic}-{number} has not been fetched from offset {fetched} for {lasted} s: {unfetched}"))
}

/// A number of attempts in words: "once", or "2 times".
#[doc(hidden)]
pub fn times(count: impl Into<u64>) -> String {
    match count.into() {
        1 => "once".to_owned(),
        count => format!("{count} times"),
    }
}

/// Tells an operator how to give up one record.
#[doc(hidden)]
pub fn skip_advice(topic: &str, partition: i32, offset: i64) -> String {
    format!(
        "to give up this record, use Skip in the dashboard, or call skip({topic:?}, {partition}, {offset})"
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

fn halted(halted: &HaltedPartition) -> Option<String> {
    let HaltedPartition { topic, partition, offset, why, attempts, .. } = halted;
    match (&*halted.reason, attempts) {
        // the message already contains the offset and where to seek
        ("unreadable", _) => Some(why.clone()),
        ("failed", _) if why.starts_with(ACTOR_ENDED) => {
            Some(format!("{topic}-{partition} is stopped at offset {offset}: {why}"))
        }
        ("failed", 0) => Some(format!(
            "{topic}-{partition} is stopped at offset {offset}: {why}; to continue, resume the partition"
        )),
        ("failed", _) => Some(format!(
            "{topic}-{partition} is stopped at offset {offset}, which failed {}: {why}; {}",
            times(*attempts),
            skip_advice(topic, *partition, *offset)
        )),
        _ => None,
    }
}

fn ending_handlers(member: &StatusSnapshot) -> impl Iterator<Item = String> {
    member.streams.iter().filter_map(|stream| {
        let HandlerEnding { since_ms, times: failures, why } = stream.handler_ending.as_ref()?;
        let lasted = overdue(*since_ms, member.taken_ms)?;
        let name = &stream.name;
        Some(format!(
            "the handler of stream {name} has failed to start {} in {lasted} s: {why}",
            times(*failures)
        ))
    })
}

fn stuck(stuck: &StuckHandler, now_ms: i64) -> String {
    let StuckHandler { topic, partition, offset, since_ms, thread, .. } = stuck;
    let lasted = now_ms.saturating_sub(*since_ms) / 1000;
    format!(
        "the handler of {topic}-{partition} is stuck: {thread} has been handling offset {offset} for {lasted} s"
    )
}

fn retried(retried: &RetriedRecord, now_ms: i64) -> String {
    let RetriedRecord { topic, partition, offset, attempts, since_ms, why, .. } = retried;
    let lasted = now_ms.saturating_sub(*since_ms) / 1000;
    if *attempts == 0 {
        return format!("{topic}-{partition} has waited at offset {offset} for {lasted} s: {why}");
    }
    format!(
        "{topic}-{partition} is still retrying offset {offset}, which failed {} in {lasted} s: {why}",
        times(*attempts)
    )
}

fn unwritten(letter: &UnwrittenLetter, now_ms: i64) -> Option<String> {
    let UnwrittenLetter { topic, partition, offset, dead_letter_topic, since_ms, why, lasting } = letter;
    if !lasting {
        overdue(*since_ms, now_ms)?;
    }
    let (lasted, why) =
        (now_ms.saturating_sub(*since_ms) / 1000, if why.is_empty() { "no response yet" } else { why });
    Some(format!(
        "{topic}-{partition} is blocked at offset {offset}: its dead letter could not be written to {dead_letter_topic} for {lasted} s: {why}"
    ))
}

fn uncommitted(commits: &Commits, now_ms: i64) -> impl Iterator<Item = String> {
    commits.failing.iter().filter(|it| it.attempts > 1).filter_map(move |it| {
        let lasted = overdue(it.since_ms, now_ms)?;
        let (topic, partition, attempts) = (&it.topic, it.partition, it.attempts);
        Some(format!(
            "{topic}-{partition} could not be committed for {lasted} s ({attempts} attempts): {}",
            it.why
        ))
    })
}

fn unanswered_listener(member: &StatusSnapshot) -> Option<String> {
    let listener = member.listener.as_ref().filter(|listener| !listener.failing.is_empty())?;
    Some(format!("rebalance listener {}: {}", listener.name, listener.failing))
}

fn stale_metadata(member: &StatusSnapshot) -> Option<String> {
    let topics = member.topic_metadata.as_ref().filter(|topics| !topics.last_error.is_empty())?;
    let is_old = topics.age_ms.is_none_or(|age| u128::from(age) >= GRACE.as_millis());
    is_old.then(|| format!("no broker in bootstrap.servers returns topic metadata: {}", topics.last_error))
}

fn silent_actors(member: &StatusSnapshot) -> impl Iterator<Item = String> {
    let is_silent = |name: &str| NEEDED.contains(&name) || name.starts_with(SHARE_SESSION);
    let silent =
        member.actors.iter().filter(move |actor| is_silent(&actor.name) && actor.answered_in_ms.is_none());
    silent
        .map(|actor| format!("actor {} is not responding (restarted {})", actor.name, times(actor.restarts)))
}

#[cfg(test)]
mod tests;
