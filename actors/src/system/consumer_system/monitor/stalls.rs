//! Reports partitions that have lag, an empty queue and no progress, whatever the cause.
//!
//! The check reads only the registry, so it also finds faults that the fetch path does not recognise. These
//! are not stalls:
//! * A slow handler: its partition has records queued or in transit, or waits for a retry or for its stream's
//!   memory.
//! * A slow link or a quota: the records of other partitions are arriving, and this partition's turn has
//!   not come.
//! * A supervised actor that keeps ending: each of its restarts empties the queue.
//! * A halted partition, or an expired lease: nothing is meant to be delivered.
//! * An open transaction under `read_committed`: the end offset is the last stable offset.
//! * A compacted tail, once [`tails`](super::tails) has proven it.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::health::GRACE;
use kafka_troupe_proto::schemas::status::v1 as status;
use tokio::time::Instant;

use super::Ctx;
use super::tails::find_gaps;
use crate::base::clock;
use crate::data::registry::OwnedPartition;
use crate::services::log_ends::Tails;
use crate::system::consumer_system::claiming::Claiming;
use crate::system::consumer_system::{ConsumerSystem, Parts};

/// The interval between checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often a wait is checked for a compacted tail. The first check ends before the wait counts as a stall.
const GAP_CHECK_INTERVAL: Duration = GRACE.saturating_sub(Duration::from_secs(3));

/// The partitions that were waiting for records at the last check.
#[derive(Default)]
pub(super) struct Stalls {
    waiting: OrderedMap<TopicPartition, FetchWait>,
}

/// A partition that has been waiting for records at one position.
struct FetchWait {
    claim: Arc<OwnedPartition>,
    position: i64,
    /// How often the partition had moved up in the queue of its fetch connection when the wait began.
    moves: usize,
    /// The end offset when the wait began.
    end: i64,
    began: Instant,
    /// The same moment by the wall clock, for the status.
    since: SystemTime,
    /// Whether the cleaner is known to have removed all batches from `position` to `end`.
    is_gap: bool,
    /// When that was last checked. An outage, a quota or a missing ACL may have failed the check.
    gap_checked_at: Option<Instant>,
    /// When a check last found that all fetches fail.
    outage_at: Option<Instant>,
    /// The report, while the wait counts as a stall.
    stall: Option<String>,
}

/// How long a wait may last before it is a stall. This includes a fetch's maximum wait, for which a broker
/// may hold the request while it has less than `fetch.min.bytes`.
fn stall_limit(parts: &Parts) -> Duration {
    GRACE + parts.config.fetch_wait_max
}

/// The position of a partition that has records to fetch and nothing left to handle.
fn waits_at(claim: &OwnedPartition) -> Option<i64> {
    let position = claim.positions.fetched();
    if !(0..claim.log.readable_end()).contains(&position) || claim.is_restoring() {
        return None;
    }

    let has_room = !claim.positions.has_unhandled() && claim.queue.is_idle() && claim.credit.free_bytes() > 0;
    (has_room && claim.gate.may_open() && claim.gate.is_leased()).then_some(position)
}

impl FetchWait {
    fn of(claim: Arc<OwnedPartition>) -> Option<Self> {
        let position = waits_at(&claim)?;
        let end = claim.log.readable_end();
        let began = Instant::now();
        let since = clock::now();
        let moves = claim.queue.moves();

        Some(Self {
            claim,
            position,
            moves,
            end,
            began,
            since,
            is_gap: false,
            gap_checked_at: None,
            outage_at: None,
            stall: None,
        })
    }

    /// Whether this is still the same wait: nothing has arrived, and the partition has come no closer to its
    /// turn.
    fn continues(&self) -> bool {
        waits_at(&self.claim) == Some(self.position)
            && self.claim.queue.moves() == self.moves
            && !self.is_outdated()
    }

    /// Whether the log must be judged anew, because it has shrunk, or could grow and be cleaned during an
    /// outage.
    fn is_outdated(&self) -> bool {
        let log = &self.claim.log;
        log.readable_end() < self.end || self.outage_at.is_some_and(|at| log.last_fetch() >= Some(at))
    }

    /// Whether a fetch of the partition has completed within the last `limit`.
    fn is_fetched(&self, limit: Duration) -> bool {
        self.claim.log.last_fetch().is_some_and(|at| at.elapsed() < limit)
    }

    /// Whether the cleaner explains the wait: fetches complete, the end has not moved, and the rest of the
    /// log is a gap.
    fn is_compacted_tail(&self, limit: Duration) -> bool {
        self.is_fetched(limit) && self.claim.log.readable_end() == self.end && self.is_gap
    }

    /// Whether to check for a gap now. Each check needs a new empty response. While all fetches are
    /// throttled, the checks could otherwise take the whole quota, and the records would never come.
    fn is_gap_check_due(&self, now: Instant) -> bool {
        let since = self.gap_checked_at.unwrap_or(self.began);
        let is_answered = self.claim.log.last_fetch() > Some(since);

        !self.is_gap && is_answered && now >= since + GAP_CHECK_INTERVAL
    }

    /// Why the wait is a stall, if it is one.
    fn diagnose(&self, limit: Duration) -> Option<String> {
        if self.began.elapsed() < limit || self.is_compacted_tail(limit) {
            return None;
        }

        if let Some(failure) = self.claim.problems.fetch_failure() {
            return Some(failure.why);
        }

        let why = if self.is_fetched(limit) {
            "stalled with lag and an empty queue: the broker returns no records below the end of the log; \
             check the broker's log and its storage"
        } else {
            "stalled with lag and an empty queue: no fetch completes; check the partition's leader, its \
             quotas and the network"
        };
        Some(why.to_owned())
    }

    /// Sets the report, and logs the beginning and the end of a stall.
    fn report(&mut self, stall: Option<String>) {
        let partition = &self.claim.topic_partition;
        let offset = self.position;

        match (&self.stall, &stall) {
            (None, Some(why)) => {
                tracing::warn!(%partition, offset, lag = self.claim.lag(), why, "partition is stalled");
            }
            (Some(_), None) => {
                tracing::info!(
                    %partition,
                    offset,
                    after = ?self.began.elapsed(),
                    "partition is no longer stalled"
                );
            }
            _ => {}
        }

        self.stall = stall;
    }
}

impl Stalls {
    /// Whether the partition waits for records, and that is no stall so far.
    pub(super) fn is_waiting_without_stall(&self, partition: &TopicPartition) -> bool {
        self.waiting.get(partition).is_some_and(|waiting| waiting.stall.is_none())
    }

    /// Marks a stalled partition as unfetched, which health, metrics and the dashboard report.
    pub(super) fn add_to(&self, shown: &mut status::OwnedPartition) {
        let key = TopicPartition::new(shown.topic.as_str(), shown.partition);
        let waiting = self.waiting.get(&key).filter(|waiting| waiting.continues());
        let Some(FetchWait { stall: Some(why), since, .. }) = waiting else { return };

        let since_ms = clock::millis(*since);
        if shown.unfetched.is_empty() || shown.unfetched_since_ms > since_ms {
            shown.unfetched.clone_from(why);
            shown.unfetched_since_ms = since_ms;
        }
    }

    pub(super) fn watch(claiming: Arc<Claiming>, ctx: &mut Ctx) {
        ctx.run_interval(CHECK_INTERVAL, move |system, ctx| system.monitor.stalls.check(&claiming, ctx));
    }

    /// The offsets at the ends of logs from which the cleaner has removed all batches.
    pub(super) fn compacted_tails(&self, parts: &Parts) -> Tails {
        let limit = stall_limit(parts);
        let is_tail = |waiting: &FetchWait| {
            let is_answered = waiting.claim.log.last_fetch().is_some_and(|at| at >= waiting.began + limit);
            is_answered && waiting.continues() && waiting.is_compacted_tail(limit)
        };

        let tails = self.waiting.iter().filter(|(_, waiting)| is_tail(waiting));
        tails.map(|(key, waiting)| (key.clone(), waiting.position..waiting.end)).collect_tree()
    }

    fn check(&mut self, claiming: &Arc<Claiming>, ctx: &mut Ctx) {
        let limit = stall_limit(claiming);
        self.waiting.retain(|_, waiting| {
            let continues = waiting.continues() && claiming.recent_restart(&waiting.claim).is_none();
            let stall = waiting.diagnose(limit);
            waiting.report(if continues { stall } else { None });
            continues
        });

        let mut suspects = OrderedMap::<_, Tails>::new();
        let now = Instant::now();
        let is_waiting =
            |claim: &OwnedPartition| waits_at(claim).is_some() && claiming.recent_restart(claim).is_none();
        for claim in claiming.registry.matching(is_waiting) {
            let Some(new_wait) = FetchWait::of(claim) else { continue };
            let key = new_wait.claim.topic_partition.clone();
            let waiting = self.waiting.entry(key.clone()).or_insert(new_wait);

            let is_outage = !waiting.is_fetched(limit) && waiting.claim.problems.fetch_failure().is_some();
            if is_outage {
                waiting.outage_at = Some(now);
            } else if waiting.is_gap_check_due(now) {
                waiting.gap_checked_at = Some(now);
                suspects
                    .entry(Arc::clone(&key.topic))
                    .or_default()
                    .insert(key, waiting.position..waiting.end);
            }
        }

        for (topic, tails) in suspects {
            let gaps = fut::wrap_future(find_gaps(Arc::clone(claiming), topic, tails));
            ctx.spawn(gaps.map(move |gaps, system: &mut ConsumerSystem, _| {
                system.monitor.stalls.note_gaps(&gaps, now);
            }));
        }
    }

    /// Applies the result of a check that began at `asked_at`. It says nothing about a later wait.
    fn note_gaps(&mut self, gaps: &Tails, asked_at: Instant) {
        for key in gaps.keys() {
            if let Some(waiting) = self.waiting.get_mut(key) {
                waiting.is_gap |= waiting.began < asked_at;
            }
        }
    }
}
