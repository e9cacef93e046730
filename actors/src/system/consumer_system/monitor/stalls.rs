//! Reports partitions that have lag, an empty queue and no progress, whatever the cause.
//!
//! The check reads only the registry, so it also finds faults that the fetch path does not recognise. These
//! are not stalls:
//! * A slow handler: its partition has records queued or in transit, or waits for a retry or for its stream's
//!   memory.
//! * A slow link: the records of other partitions are arriving, and this partition's turn has not come.
//! * A supervised actor that keeps ending: each of its restarts empties the queue.
//! * A halted partition, or an expired lease: nothing is meant to be delivered.
//! * An open transaction under `read_committed`: the end offset is the last stable offset.
//! * A compacted tail. A batch keeps its last offset, so the position normally reaches the end. If the
//!   cleaner removed the last batches whole, fetches below the end return nothing until the next append. That
//!   looks exactly like a broker that cannot read its log, so it is accepted only if the topic's
//!   configuration says that it is compacted.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::health::GRACE;
use kafka_troupe_proto::schemas::status::v1 as status;
use kafka_troupe_proto::zk::{paths, topic};
use tokio::time::Instant;

use super::Ctx;
use crate::actors::zk_session::ReadData;
use crate::base::clock;
use crate::data::registry::OwnedPartition;
use crate::services::admin::KafkaAdmin;
use crate::system::consumer_system::claiming::Claiming;
use crate::system::consumer_system::{ConsumerSystem, Parts};

/// The interval between checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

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
    /// Whether the topic's configuration has shown that it is compacted.
    is_compacted: bool,
    /// When to read that configuration next. An outage or a missing ACL may have failed the last read.
    next_config_read: Instant,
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
            is_compacted: false,
            next_config_read: began + GRACE / 2,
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

    /// Whether the cleaner explains the wait: fetches complete, the end has not moved, and the topic is
    /// compacted.
    fn is_compacted_tail(&self, limit: Duration) -> bool {
        self.is_fetched(limit) && self.claim.log.readable_end() == self.end && self.is_compacted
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
    pub(super) fn compacted_tails(&self, parts: &Parts) -> OrderedMap<TopicPartition, Range<i64>> {
        let limit = stall_limit(parts);
        let is_tail = |waiting: &FetchWait| {
            let is_answered = waiting.claim.log.last_fetch().is_some_and(|at| at >= waiting.began + limit);
            is_answered && waiting.continues() && waiting.is_compacted_tail(limit)
        };

        let tails = self.waiting.iter().filter(|(_, waiting)| is_tail(waiting));
        tails.map(|(key, waiting)| (key.clone(), waiting.position..waiting.end)).collect_tree()
    }

    fn check(&mut self, claiming: &Claiming, ctx: &mut Ctx) {
        let limit = stall_limit(claiming);
        self.waiting.retain(|_, waiting| {
            let continues = waiting.continues() && claiming.recent_restart(&waiting.claim).is_none();
            let stall = waiting.diagnose(limit);
            waiting.report(if continues { stall } else { None });
            continues
        });

        let mut asked_topics = BTreeSet::new();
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
            } else if !waiting.is_compacted && waiting.next_config_read <= now {
                waiting.next_config_read = now + GRACE;

                let is_first_of_topic = asked_topics.insert(Arc::clone(&key.topic));
                if is_first_of_topic {
                    Self::read_cleanup_policy(claiming, key, ctx);
                }
            }
        }
    }

    /// Finds out whether the partition's topic is compacted. Asks ZooKeeper, and the brokers if that read
    /// fails.
    fn read_cleanup_policy(claiming: &Claiming, key: TopicPartition, ctx: &mut Ctx) {
        let read = claiming.session.send(ReadData { path: paths::topic_config(&key.topic), watch: false });
        let brokers = KafkaAdmin::with(claiming.client());
        let name = Arc::clone(&key.topic);
        let is_compacted = async move {
            match read.await {
                Ok(Ok((config, _))) => topic::is_compacted(&config),
                _ => brokers.is_compacted(&name).await == Ok(true),
            }
        };

        ctx.spawn(fut::wrap_future(is_compacted).map(move |is_compacted, system: &mut ConsumerSystem, _| {
            // one request serves all partitions of the topic
            let all = system.monitor.stalls.waiting.iter_mut();
            for (_, waiting) in all.filter(|(partition, _)| partition.topic == key.topic) {
                waiting.is_compacted |= is_compacted;
                waiting.next_config_read = Instant::now() + GRACE;
            }
        }));
    }
}
