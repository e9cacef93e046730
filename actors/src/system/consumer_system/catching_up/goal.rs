//! The offsets that a member must reach to have caught up, and what it still waits for.
//!
//! * A log's goal is its high watermark at the first listing, also under `read_committed`: an acknowledged record can lie
//!   behind an open transaction.
//! * The position is compared, not the last record's offset, because a log can end in a marker or a gap.
//! * A position counts only once a fetch has confirmed it. A stored offset may be beyond the log, and await its reset.
//! * The listing is repeated, because a truncated or recreated log never reaches its former end.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::config::IsolationLevel;
use kafka_troupe_proto::health::GRACE;
use tokio::time::Instant;

use super::CatchUpError;
use super::listing::{ListLogs, Listing, Scope};
use super::obstacles::Obstacle;
use crate::data::registry::{Halt, HaltReason, OwnedPartition};
use crate::system::consumer_system::ConsumerHandle;

/// The interval between comparisons of the positions, which need no request.
pub(crate) const POLL: Duration = Duration::from_millis(50);
/// The interval between listings.
const RELIST: Duration = Duration::from_secs(1);

pub(crate) struct Goal {
    member: ConsumerHandle,
    scope: Scope,
    began: Instant,
    first_ends: OrderedMap<TopicPartition, i64>,
    listing: Result<Listing, String>,
    listing_due: Instant,
    missing_since: Option<Instant>,
    allows_missing_topics: bool,
}

/// A log whose leader has responded to the last listing.
pub(crate) struct Log {
    pub(crate) start: i64,
    /// The offset before which all records must be handled.
    pub(crate) goal: i64,
    /// The high watermark at the last listing.
    pub(super) end: i64,
    /// The position that fulfils the goal, which is lower if the log ends in a gap.
    pub(super) needed: i64,
    /// The member's claim, if it has one.
    pub(crate) claim: Option<Arc<OwnedPartition>>,
}

impl Log {
    /// Whether the member has finished records before the goal that it has not committed.
    pub(super) fn is_uncommitted(&self) -> bool {
        let Some(claim) = &self.claim else { return false };
        claim.commits.committed() < claim.positions.finished().min(self.goal)
    }
}

/// What keeps a member from having caught up. Earlier variants explain more.
pub(crate) enum Wait {
    /// Waiting does not help.
    Failed(CatchUpError),
    Transaction(TopicPartition, i64),
    Other(String),
    Behind {
        partition: TopicPartition,
        position: i64,
        goal: i64,
    },
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Failed(error) => error.fmt(f),
            Self::Transaction(partition, offset) => write!(
                f,
                "{partition} has an open transaction at offset {offset}, which hides the later records until its \
                 producer ends it or it times out"
            ),
            Self::Other(why) => f.write_str(why),
            Self::Behind { partition, position, goal } => {
                write!(f, "{partition} is at offset {position} of {goal}")
            }
        }
    }
}

impl Wait {
    fn rank(&self) -> u8 {
        match self {
            Self::Failed(_) => 0,
            Self::Transaction(..) => 1,
            Self::Other(_) => 2,
            Self::Behind { .. } => 3,
        }
    }

    /// The wait that explains most.
    pub(crate) fn chief(waits: &[Self]) -> Option<&Self> {
        waits.iter().min_by_key(|wait| wait.rank())
    }
}

impl Goal {
    pub(crate) fn new(member: &ConsumerHandle, scope: Scope) -> Self {
        let began = Instant::now();
        Self {
            member: member.clone(),
            scope,
            began,
            first_ends: OrderedMap::new(),
            listing: Ok(Listing::default()),
            listing_due: began,
            missing_since: None,
            allows_missing_topics: member.config.allow_missing_topics,
        }
    }

    /// Makes a missing topic count, whatever `troupe.allow.missing.topics` says.
    pub(crate) fn require_topics(&mut self) {
        self.allows_missing_topics = false;
    }

    /// Whether a topic is missing, and `troupe.allow.missing.topics` excuses that.
    pub(crate) fn tolerates_missing_topic(&self) -> bool {
        self.allows_missing_topics && self.missing_since.is_some()
    }

    /// Lists the logs if that is due, and returns what the member's own partitions wait for. Fails if the member has ended.
    pub(crate) async fn check(&mut self) -> Result<Vec<Wait>, CatchUpError> {
        self.list_if_due().await?;
        Ok(self.waits())
    }

    pub(crate) async fn list_if_due(&mut self) -> Result<(), CatchUpError> {
        if Instant::now() >= self.listing_due {
            self.list().await?;
        }
        Ok(())
    }

    pub(super) async fn list(&mut self) -> Result<(), CatchUpError> {
        let Ok(listing) = self.member.system.send(ListLogs(self.scope.clone())).await else {
            return Err(self.member.why_ended().await);
        };
        // a member that has just started soon knows more
        self.listing_due = Instant::now() + self.began.elapsed().clamp(POLL, RELIST);
        if let Ok(listing) = &listing {
            for (key, bounds) in listing.logs.iter() {
                if let Ok(bounds) = bounds {
                    self.first_ends.entry(key.clone()).or_insert(bounds.end);
                }
            }
            self.missing_since =
                listing.missing.as_ref().map(|_| self.missing_since.unwrap_or_else(Instant::now));
            if listing.assigned.is_some() {
                self.listing_due = Instant::now() + RELIST;
            }
        }
        self.listing = listing;
        Ok(())
    }

    pub(super) fn has_later_stage(&self) -> bool {
        self.listing.as_ref().is_ok_and(|it| it.has_later_stage)
    }

    /// Each log of the last listing, including those of other members, or why its bounds are unknown.
    pub(crate) fn logs(&self) -> impl Iterator<Item = (&TopicPartition, Result<Log, &String>)> {
        self.listing.iter().flat_map(move |listing| {
            listing.logs.iter().map(move |(key, bounds)| {
                let log = bounds.as_ref().map(|bounds| {
                    let goal = self.first_ends[key].min(bounds.end);
                    let tail = listing.tails.get(key).filter(|tail| tail.start < goal && goal <= tail.end);
                    let needed = tail.map_or(goal, |tail| tail.start);
                    Log {
                        start: bounds.start,
                        goal,
                        end: bounds.end,
                        needed,
                        claim: self.member.registry.get(key),
                    }
                });
                (key, log)
            })
        })
    }

    pub(crate) fn waits(&self) -> Vec<Wait> {
        let (assigned, missing) = match &self.listing {
            Ok(Listing { assigned: Some(assigned), missing, .. }) => (assigned, missing),
            Ok(_) => return vec![Wait::Other("a rebalance is in progress".to_owned())],
            Err(why) => return vec![Wait::Other(why.clone())],
        };
        if let Scope::Partition(key) = &self.scope
            && !assigned.contains(key)
        {
            return vec![Wait::Failed(CatchUpError::NotOwned(key.clone()))];
        }
        let missing =
            missing.clone().filter(|_| !self.allows_missing_topics).map(CatchUpError::Missing).map(|error| {
                // a topic may have been created just now, or be about to be recreated
                match self.missing_since.is_some_and(|since| since.elapsed() >= GRACE) {
                    true => Wait::Failed(error),
                    false => Wait::Other(error.to_string()),
                }
            });
        let own = self.logs().filter_map(|(key, log)| self.wait_in(key, log, assigned.contains(key)));
        own.chain(missing).collect()
    }

    /// Returns why each of the member's partitions with work left needs an operator, or `None` if any other has work left
    /// too. A partition that is stopped is in neither case.
    pub(super) fn obstacles(&self) -> Option<Vec<Obstacle>> {
        let listing = self.listing.as_ref().ok()?;
        let mut obstacles = Vec::new();

        for (key, log) in self.logs() {
            let is_uncommitted = log.as_ref().is_ok_and(Log::is_uncommitted);
            let offset_refusal = listing.offset_refusals.get(key);
            // a rebalance does not end while an offset cannot be read
            let is_assigned =
                listing.assigned.as_ref().map_or(offset_refusal.is_some(), |all| all.contains(key));

            let wait = self.wait_in(key, log, is_assigned);
            if matches!(wait, Some(Wait::Failed(_))) || (wait.is_none() && !is_uncommitted) {
                continue;
            }

            let claim = self.member.registry.get(key);
            match Obstacle::find(key, claim.as_deref(), offset_refusal) {
                Some(obstacle) => obstacles.push(obstacle),
                // the shutdown commits it
                None if wait.is_none() => {}
                None => return None,
            }
        }
        Some(obstacles)
    }

    fn wait_in(&self, key: &TopicPartition, log: Result<Log, &String>, is_assigned: bool) -> Option<Wait> {
        match log {
            Ok(Log { claim: Some(claim), needed, .. }) => self.wait_of(&claim, needed),
            _ if !is_assigned => None,
            Ok(_) => Some(Wait::Other(format!("{key} has not started"))),
            Err(why) => Some(Wait::Other(format!("the end of {key} is unknown: {why}"))),
        }
    }

    fn wait_of(&self, claim: &OwnedPartition, goal: i64) -> Option<Wait> {
        let partition = claim.topic_partition.clone();
        // in this order, so that neither a reset nor the release of output falls between the reads unseen
        let is_confirmed = self.is_confirmed(claim);
        let handled = claim.positions.handled();
        let position = claim.positions.held_by_output().map_or(handled, |held| held.min(handled));
        if is_confirmed && position >= goal {
            return None;
        }
        match claim.halts().pop() {
            Some((HaltReason::Paused | HaltReason::TopicPaused, _)) => {
                return Some(Wait::Other(format!("{partition} is paused")));
            }
            Some((HaltReason::Starting, _)) => {
                return Some(Wait::Other(format!("{partition} waits for on_assigned")));
            }
            Some((_, Halt { offset, why, .. })) => {
                return Some(Wait::Failed(CatchUpError::Stopped {
                    partition,
                    offset: offset.unwrap_or(position),
                    why,
                }));
            }
            None => {}
        }
        let is_at_stable_end = self.member.config.isolation_level == IsolationLevel::ReadCommitted
            && is_confirmed
            && position == claim.log.high_watermark();
        Some(match claim.problems.fetch_failure() {
            Some((_, why)) => Wait::Other(format!("{partition} cannot be fetched: {why}")),
            None if is_at_stable_end && self.began.elapsed() > RELIST => {
                Wait::Transaction(partition, position)
            }
            None => Wait::Behind { partition, position, goal },
        })
    }

    /// Whether a broker has accepted the position: since the wait began, or at all if the claim has no room for a fetch.
    fn is_confirmed(&self, claim: &OwnedPartition) -> bool {
        let is_resting =
            || claim.gate.is_halted() || claim.positions.has_unhandled() || claim.due_in().is_some();
        !claim.commits.incarnation.is_outdated()
            && !claim.gate.is_closed()
            && claim.log.last_fetch().is_some_and(|at| at > self.began || is_resting())
    }
}
