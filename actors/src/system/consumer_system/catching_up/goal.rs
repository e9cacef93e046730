//! The offsets that a member must reach to have caught up, and what it still waits for.
//!
//! * A log's goal is its high watermark at the first listing, also under `read_committed`. Suppose that a
//!   transaction is open at offset 10, and another producer has had offset 12 acknowledged. The last stable
//!   offset is 10, so a member that stopped there would lack a record that its writer knows to be stored.
//! * The position is compared, not the last record's offset, because a log can end in a transaction marker or
//!   a gap.
//! * A position counts only once a fetch has confirmed it. A stored offset may be beyond the log, and await
//!   its reset.
//! * After an unclean election, a position counts only up to the point at which the log was truncated.
//! * The listing is repeated, because a truncated or recreated log never reaches its former end.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::config::IsolationLevel;
use kafka_troupe_proto::escaping::without_controls;
use kafka_troupe_proto::health::GRACE;
use tokio::time::Instant;

use super::CatchUpError;
use super::elections::NewLeader;
use super::obstacles::Obstacle;
use super::scope::{ListLogs, Listing, Scope};
use super::timers::wait_for_timers;
use crate::clients::brokers::Topics;
use crate::data::registry::{Halt, HaltReason, OwnedPartition};
use crate::system::consumer_system::ConsumerHandle;

/// The interval between comparisons of the positions, which need no request.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The interval between listings.
const LISTING_INTERVAL: Duration = Duration::from_secs(1);
/// How long a job waits for a second broker. By then a healthy broker no longer lists dead ones.
const SECOND_ANSWER_WAIT: Duration = Duration::from_secs(60);

const NO_SECOND_ANSWER: &str = "only one broker responds, and it may be cut off from the others";

/// One wait of a member for the ends of its logs.
pub(crate) struct Goal {
    member: ConsumerHandle,
    scope: Scope,
    began: Instant,
    /// Each log's high watermark when it was first listed. It has an entry for every log with bounds in
    /// `listing`.
    first_ends: OrderedMap<TopicPartition, i64>,
    /// The last listing, or why it failed.
    listing: Result<Listing, String>,
    listing_due: Instant,
    /// Since when every successful listing has lacked a topic or a partition that the application has named.
    missing_since: Option<Instant>,
    allows_missing_topics: bool,
    /// How long a topic or a partition may be missing, and durable state unusable, if the application has
    /// said so.
    patience: Option<Duration>,
    /// For a job: the timers of durable state that could fire at this time, in Unix milliseconds, must be
    /// committed too.
    timers_until: Option<i64>,
    /// For a job: until when its goals wait for a second broker. `None` once they are set.
    second_answer_until: Option<Instant>,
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
    /// The partition's position has reached a transaction that is open at `offset`.
    Transaction { partition: TopicPartition, offset: i64 },
    /// Any other cause, such as a rebalance, a pause or a failed request.
    Other(String),
    /// The partition has records left to handle, or no fetch has confirmed its position yet.
    Behind { partition: TopicPartition, position: i64, goal: i64 },
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Failed(error) => f.write_str(&without_controls(&error.to_string())),
            Self::Transaction { partition, offset } => write!(
                f,
                "{partition} has an open transaction at offset {offset}, which hides the later records until \
                 its producer ends it or it times out"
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
            Self::Transaction { .. } => 1,
            Self::Other(_) => 2,
            Self::Behind { .. } => 3,
        }
    }

    /// The wait that explains most.
    pub(crate) fn most_relevant(waits: &[Self]) -> Option<&Self> {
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
            patience: None,
            timers_until: None,
            second_answer_until: None,
        }
    }

    /// Sets how long a topic or a partition may be missing, and durable state unusable.
    pub(super) fn with_patience(self, patience: Option<Duration>) -> Self {
        Self { patience, ..self }
    }

    /// Gives the goal [waits for timers](Self::timer_waits) that could fire at this time, in Unix
    /// milliseconds.
    pub(super) fn with_timers_until(self, time: i64) -> Self {
        Self { timers_until: Some(time), ..self }
    }

    /// Makes the first ends wait for a second broker. A job that has ended cannot make up for a low end.
    pub(super) fn with_second_answer(self) -> Self {
        Self { second_answer_until: Some(self.began + SECOND_ANSWER_WAIT), ..self }
    }

    /// Makes the goal wait for a missing topic, and then fail, whatever `troupe.allow.missing.topics` says.
    pub(crate) fn require_topics(&mut self) {
        self.allows_missing_topics = false;
    }

    /// Whether a topic is missing, and `troupe.allow.missing.topics` excuses that.
    pub(crate) fn tolerates_missing_topic(&self) -> bool {
        self.allows_missing_topics && self.missing_since.is_some()
    }

    /// Lists the logs if that is due, and returns what the member's own partitions wait for. Fails if the
    /// member has ended.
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

    /// Asks for the bounds of the logs. Fails if the member has ended; any other failure becomes a [`Wait`].
    pub(super) async fn list(&mut self) -> Result<(), CatchUpError> {
        let Ok(listing) = self.member.system.send(ListLogs(self.scope.clone())).await else {
            return Err(self.member.why_ended().await);
        };
        let listing = listing.and_then(|listing| self.await_second_answer(listing));

        // A member that has just started soon knows its partitions, so the first listings follow each other
        // quickly.
        self.listing_due = Instant::now() + self.began.elapsed().clamp(POLL_INTERVAL, LISTING_INTERVAL);

        if let Ok(listing) = &listing {
            for (key, bounds) in listing.logs.iter() {
                if let Ok(bounds) = bounds {
                    self.first_ends.entry(key.clone()).or_insert(bounds.end);
                }
            }

            if listing.missing.is_none() {
                self.missing_since = None;
            } else if self.missing_since.is_none() {
                self.missing_since = Some(Instant::now());
            }

            if listing.assigned.is_some() {
                self.listing_due = Instant::now() + LISTING_INTERVAL;
            }
        }

        self.listing = listing;
        Ok(())
    }

    /// Refuses a job's first listing while only one broker has named its leaders.
    fn await_second_answer(&mut self, listing: Listing) -> Result<Listing, String> {
        if let Some(until) = self.second_answer_until.take()
            && listing.lacks_second_answer
        {
            if Instant::now() < until {
                self.second_answer_until = Some(until);
                return Err(NO_SECOND_ANSWER.to_owned());
            }
            tracing::warn!(why = NO_SECOND_ANSWER, "the job may end before the newest records");
        }
        Ok(listing)
    }

    /// See [`Listing::has_later_stage`].
    pub(super) fn has_later_stage(&self) -> bool {
        self.listing.as_ref().is_ok_and(|listing| listing.has_later_stage)
    }

    /// Each log of the last listing, including those of other members, or why its bounds are unknown.
    pub(crate) fn logs(&self) -> impl Iterator<Item = (&TopicPartition, Result<Log, &String>)> {
        self.listing.iter().flat_map(move |listing| {
            listing.logs.iter().map(move |(key, bounds)| {
                let log = bounds.as_ref().map(|bounds| self.log(listing, key, bounds));
                (key, log)
            })
        })
    }

    fn log(&self, listing: &Listing, key: &TopicPartition, bounds: &Range<i64>) -> Log {
        // a truncated or recreated log may never reach its first end
        let goal = self.first_ends[key].min(bounds.end);

        // If the goal is 100, and the cleaner has removed all batches from 95 on, no position will pass 95.
        let needed = match listing.tails.get(key) {
            Some(tail) if tail.start < goal && goal <= tail.end => tail.start,
            _ => goal,
        };

        Log { start: bounds.start, goal, end: bounds.end, needed, claim: self.member.registry.get(key) }
    }

    /// What the member's own partitions wait for, by the last listing. The result is empty if the member has
    /// caught up.
    pub(crate) fn waits(&self) -> Vec<Wait> {
        let listing = match &self.listing {
            Ok(listing) => listing,
            Err(why) => return vec![Wait::Other(why.clone())],
        };
        let Some(assigned) = &listing.assigned else {
            return vec![Wait::Other("a rebalance is in progress".to_owned())];
        };

        if let Scope::Partition(key, _) = &self.scope
            && !assigned.contains(key)
        {
            return vec![Wait::Failed(CatchUpError::NotOwned(key.clone()))];
        }

        let missing = self.wait_for_missing(listing);
        let own = self.logs().filter_map(|(key, log)| self.wait_in_log(key, log, assigned.contains(key)));
        own.chain(missing).collect()
    }

    /// What the member's own partitions wait for until their due timers are committed.
    pub(super) fn timer_waits(&self) -> Vec<Wait> {
        self.logs().filter_map(|(_, log)| self.wait_for_timers(&log.ok()?)).collect()
    }

    /// The sources of each fed topic whose due timers have waited too long for them.
    pub(super) fn stalled_sources(&self) -> Topics {
        let is_stalled = |log: &Log| {
            let source = log.claim.as_ref().and_then(|claim| claim.state_report().awaited_source.clone());
            source.is_some_and(|source| source.stalled_since.is_some()) && self.wait_for_timers(log).is_some()
        };

        let stalled = self.logs().filter(|(_, log)| log.as_ref().is_ok_and(is_stalled));
        stalled.flat_map(|(key, _)| self.member.fed_topics.upstream_of(&key.topic)).collect()
    }

    fn wait_for_timers(&self, log: &Log) -> Option<Wait> {
        let claim = log.claim.as_ref()?;
        let wait = wait_for_timers(claim, log.needed, self.timers_until?)?;
        Some(self.with_time_for_operator(claim, wait))
    }

    /// Turns the stop of a claim whose durable state cannot be used into a wait, while the patience lasts.
    fn with_time_for_operator(&self, claim: &OwnedPartition, wait: Wait) -> Wait {
        let has_patience =
            claim.stopped_for_state().zip(self.patience).is_some_and(|(lasted, limit)| lasted < limit);
        if has_patience { Wait::Other(wait.to_string()) } else { wait }
    }

    /// The wait for a topic or a partition that does not exist, unless that is allowed.
    fn wait_for_missing(&self, listing: &Listing) -> Option<Wait> {
        if self.allows_missing_topics {
            return None;
        }
        let error = CatchUpError::Missing(listing.missing.clone()?);

        // a topic may have been created just now, or be about to be recreated
        let is_overdue =
            self.missing_since.is_some_and(|since| since.elapsed() >= self.patience.unwrap_or(GRACE));
        if is_overdue { Some(Wait::Failed(error)) } else { Some(Wait::Other(error.to_string())) }
    }

    /// Returns an obstacle for each of the member's partitions that has work left. Returns `None` if one of
    /// them has no obstacle, and so may still finish without an operator. Stopped partitions are left out.
    pub(super) fn obstacles(&self) -> Option<Vec<Obstacle>> {
        let listing = self.listing.as_ref().ok()?;
        let mut obstacles = Vec::new();

        for (key, log) in self.logs() {
            let is_uncommitted = log.as_ref().is_ok_and(Log::is_uncommitted);
            let offset_refusal = listing.offset_refusals.get(key);
            let is_assigned = match &listing.assigned {
                Some(assigned) => assigned.contains(key),
                // a rebalance does not end while an offset cannot be read
                None => offset_refusal.is_some(),
            };

            let timer_wait = log.as_ref().ok().and_then(|log| self.wait_for_timers(log));
            let record_wait = self.wait_in_log(key, log, is_assigned);
            let awaits_only_timers = record_wait.is_none() && timer_wait.is_some();

            let wait = record_wait.or(timer_wait);
            let is_stopped = matches!(wait, Some(Wait::Failed(_)));
            let is_finished = wait.is_none() && !is_uncommitted;
            if is_stopped || is_finished {
                continue;
            }

            let claim = self.member.registry.get(key);
            let of_timer =
                || Obstacle::of_timer(claim.as_deref()?, awaits_only_timers).filter(|_| wait.is_some());

            match Obstacle::find(key, claim.as_deref(), offset_refusal).or_else(of_timer) {
                Some(obstacle) => obstacles.push(obstacle),
                // only its commit is left, which the shutdown makes
                None if wait.is_none() => {}
                None => return None,
            }
        }

        Some(obstacles)
    }

    /// What the member waits for in one log. `None` if it has caught up there, or the partition is not its
    /// own.
    fn wait_in_log(
        &self,
        key: &TopicPartition,
        log: Result<Log, &String>,
        is_assigned: bool,
    ) -> Option<Wait> {
        match log {
            Ok(Log { claim: Some(claim), needed, .. }) => self.wait_of_claim(&claim, needed),
            _ if !is_assigned => None,
            Ok(_) => Some(Wait::Other(format!("{key} has not started"))),
            Err(why) => Some(Wait::Other(format!("the end of {key} is unknown: {why}"))),
        }
    }

    /// What a claim waits for, or `None` if it has handled the records before `goal` and their output is
    /// stored.
    fn wait_of_claim(&self, claim: &OwnedPartition, goal: i64) -> Option<Wait> {
        let partition = claim.topic_partition.clone();

        // Other threads change the claim meanwhile. In this order, neither a reset nor the release of output
        // can fall between the reads unseen.
        let is_confirmed = self.is_confirmed(claim);
        let handled = match self.handled_in_current_log(claim) {
            Ok(handled) => handled,
            Err(why) => {
                let wait = Wait::Other(format!("the position in {partition} could not be validated: {why}"));
                let halt = wait_for_halt(claim, claim.positions.handled());
                return Some(self.with_time_for_operator(claim, halt.unwrap_or(wait)));
            }
        };
        let position = match claim.positions.held_by_output() {
            Some(held) => held.min(handled),
            None => handled,
        };
        // Offset 100 is committed at the end of the log, but the listener may still seek to 0.
        if is_confirmed && position >= goal && !claim.is_starting() {
            return None;
        }

        if let Some(wait) = wait_for_halt(claim, position) {
            return Some(self.with_time_for_operator(claim, wait));
        }

        // Under `read_committed`, the claim's readable end is the last stable offset. If that lies before
        // the goal, an open transaction begins there.
        let is_at_stable_end = self.member.config.isolation_level == IsolationLevel::ReadCommitted
            && is_confirmed
            && position == claim.log.readable_end();

        let wait = match claim.problems.fetch_failure() {
            Some(failure) => Wait::Other(format!("{partition} cannot be fetched: {}", failure.why)),
            None if is_at_stable_end && self.began.elapsed() > LISTING_INTERVAL => {
                Wait::Transaction { partition, offset: position }
            }
            None => Wait::Behind { partition, position, goal },
        };
        Some(wait)
    }

    /// The offset up to which the claim has handled the log of the current leader, or why that is unknown.
    ///
    /// A paused claim has handled offsets up to 12, and a new leader has replaced those from 10. The result
    /// is 10, although both logs may end at 13.
    fn handled_in_current_log(&self, claim: &OwnedPartition) -> Result<i64, String> {
        let truncation_point = match self.new_leader(claim) {
            Some(new_leader) => new_leader.truncation_point(claim)?,
            None => None,
        };

        // read last, so that a reset in between does not leave the former position without its limit
        let handled = claim.positions.handled();
        Ok(truncation_point.map_or(handled, |point| point.min(handled)))
    }

    /// Whether a broker has accepted the claim's position.
    ///
    /// That takes a fetch since the wait began, and not a late response of a former leader. An earlier
    /// fetch is enough if the next one may be held back: the claim is halted, has records that are not
    /// handled yet, or waits for its delay.
    fn is_confirmed(&self, claim: &OwnedPartition) -> bool {
        if claim.commits.incarnation.is_outdated() || claim.gate.is_closed() {
            return false;
        }

        let Some(last_fetch) = claim.log.last_fetch() else { return false };
        if last_fetch > self.began && self.new_leader(claim).is_none() {
            return true;
        }

        claim.gate.is_halted() || claim.positions.has_unhandled() || claim.due_in().is_some()
    }

    /// The leader of the last listing, if that is later than the one of the claim's fetches.
    fn new_leader(&self, claim: &OwnedPartition) -> Option<&NewLeader> {
        let listing = self.listing.as_ref().ok()?;
        listing.new_leaders.get(&claim.topic_partition).filter(|leader| leader.is_new_to(claim))
    }
}

/// The wait of a claim at `position` that is paused, stopped or starting.
pub(super) fn wait_for_halt(claim: &OwnedPartition, position: i64) -> Option<Wait> {
    let partition = claim.topic_partition.clone();
    let (reason, Halt { offset, why, .. }) = claim.halts().pop()?;

    let wait = match reason {
        HaltReason::Paused | HaltReason::TopicPaused => Wait::Other(format!("{partition} is paused")),
        HaltReason::Starting => Wait::Other(format!("{partition} waits for its start offset")),
        _ => Wait::Failed(CatchUpError::Stopped { partition, offset: offset.unwrap_or(position), why }),
    };
    Some(wait)
}
