//! The deadlines of a loaded run, checked against the brokers' logs while it runs.
//!
//! - A partition with records to deliver gets a turn within [`TURN`], also while another waits for a retry or a dead
//!   letter.
//! - The end offset that a member reports is at most [`LAG_AGE`] old.
//! - Health names a partition whose records are withheld within [`STALL`]. A run without withheld records has no stall.

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::schemas::status::v1::{OwnedPartition, StatusSnapshot};
use tokio::time::{Instant, sleep};

use super::world::World;

const CHECK: Duration = Duration::from_secs(1);
const TURN: Duration = Duration::from_secs(10);
/// A fetcher waits up to a third of `socket.timeout.ms` for withheld records, and a partition that is not in that
/// request waits too, and then for the next one.
const LONGEST_FETCH: Duration = Duration::from_secs(10);
const LAG_AGE: Duration = Duration::from_secs(10);
const STALL: Duration = Duration::from_secs(25);

/// What a partition is expected to do.
#[derive(Clone, Copy, PartialEq)]
enum Expected {
    /// The partition is caught up, halted, failing or without a lease.
    Nothing,
    Delivery,
    StallReport,
}

/// One claim, over the checks so far.
struct Followed {
    /// What is expected, the records handled, and the acknowledged offset, which skipped records advance too.
    state: (Expected, u64, i64),
    since: Instant,
    /// The number of partitions whose records were withheld at the last check.
    withheld: usize,
    /// When a broker last released the records of any partition.
    released_at: Option<Instant>,
    /// Health has named the partition at the last check.
    was_named: bool,
    /// The true end offsets of the last [`LAG_AGE`].
    ends: VecDeque<(Instant, i64)>,
}

/// Checks every running member until the run ends.
pub async fn watch(world: Rc<World>) {
    let mut followed = BTreeMap::new();
    loop {
        sleep(CHECK).await;
        let mut before = std::mem::take(&mut followed);
        for handle in world.running().iter().filter_map(|member| world.handle(member)) {
            let Ok(status) = handle.status().await else { continue };
            // a process pause restarts all deadlines
            for owned in status.partitions.iter().filter(|_| !world.freezes.is_within(CHECK)) {
                let partition = TopicPartition::new(&*owned.topic, owned.partition);
                let key = (owned.thread.clone(), owned.owned_since_ms, partition.clone());
                let mut claim = before.remove(&key).unwrap_or_else(Followed::new);
                let end = world.brokers.range(&partition).map_or(0, |(_, end)| end);
                let seen = Seen { world: &world, status: &status, owned, partition, end };
                for wrong in [claim.check_lag(&seen), claim.check_progress(&seen)].into_iter().flatten() {
                    world.history.violated(wrong);
                }
                followed.insert(key, claim);
            }
        }
    }
}

/// One partition at one check.
struct Seen<'a> {
    world: &'a World,
    status: &'a StatusSnapshot,
    owned: &'a OwnedPartition,
    partition: TopicPartition,
    /// The true end offset.
    end: i64,
}

impl Seen<'_> {
    /// Whether `owned` waits for a retry or a dead letter.
    fn is_failing(&self, owned: &OwnedPartition) -> bool {
        let letters = self.status.dead_letters.iter().flat_map(|letters| &letters.unwritten);
        let retried = self.status.retried.iter().map(|it| (&it.topic, it.partition));
        retried
            .chain(letters.map(|it| (&it.topic, it.partition)))
            .any(|it| it == (&owned.topic, owned.partition))
    }

    fn is_withheld(&self) -> bool {
        self.world.load.targets().withheld.contains(&self.partition)
    }

    fn expected(&self) -> Expected {
        let Self { owned, status, .. } = self;
        let is_leased = status.session.as_ref().is_some_and(|session| session.lease_remaining_ms > 0);
        // after a lost session, a partition without a stored offset waits 30 s by design, and reports that
        let is_halted = !owned.halted.is_empty() || owned.unfetched.contains("waiting for the last owner");
        if owned.acked >= self.end || is_halted || !is_leased || self.is_failing(owned) {
            Expected::Nothing
        } else if self.is_withheld() && owned.acked == owned.fetched {
            Expected::StallReport
        } else {
            Expected::Delivery
        }
    }

    fn run_has_withheld(&self) -> bool {
        self.world.history.counted("withheld partitions") > 0
    }

    fn turn(&self) -> Duration {
        if self.run_has_withheld() { TURN + 2 * LONGEST_FETCH } else { TURN }
    }

    fn missed_turn(&self) -> String {
        let Self { partition, owned: OwnedPartition { thread, topic, acked, .. }, .. } = self;
        let mut same_stream =
            self.status.partitions.iter().filter(|it| it.thread == *thread && it.topic == *topic);
        let waits = format!("{thread} has delivered nothing of {partition} at {acked} for {:?}", self.turn());
        match same_stream.find(|other| self.is_failing(other)) {
            Some(other) => {
                format!("delayed by a failure: {waits}, while partition {} fails", other.partition)
            }
            None => format!("starved: {waits}"),
        }
    }

    fn is_named_by_health(&self) -> bool {
        let mut why = self.status.health.iter().flat_map(|health| &health.why);
        why.any(|why| why.starts_with(&format!("{} ", self.partition)))
    }

    fn unreported_stall(&self) -> Option<String> {
        let Self { partition, status, .. } = self;
        self.world.history.count("checks of stalls");
        (!self.is_named_by_health())
            .then(|| format!("silent stall: the health of {} omits {partition}", status.consumer_id))
    }
}

impl Followed {
    fn new() -> Self {
        Self {
            state: (Expected::Nothing, 0, 0),
            since: Instant::now(),
            withheld: 0,
            released_at: None,
            was_named: false,
            ends: VecDeque::new(),
        }
    }

    fn check_lag(&mut self, Seen { owned, partition, end, .. }: &Seen<'_>) -> Option<String> {
        self.ends.push_back((Instant::now(), *end));
        let (_, earlier) = *self.ends.front().filter(|(at, _)| at.elapsed() >= LAG_AGE)?;
        self.ends.pop_front();
        let OwnedPartition { thread, high_watermark, .. } = owned;
        (*high_watermark < Some(earlier)).then(|| {
            format!("stale lag: {thread} reports the end of {partition} as {high_watermark:?}; it was {earlier} {LAG_AGE:?} ago")
        })
    }

    /// Returns whether a report of the partition has just ended or is overdue, after a broker has released other
    /// records.
    ///
    /// When those arrive, the partition comes closer to its turn on their connection. That counts as progress, so
    /// the wait for a report begins again.
    fn follow_report(&mut self, seen: &Seen<'_>) -> bool {
        let withheld = seen.world.load.targets().withheld.len();
        if withheld < self.withheld {
            self.released_at = Some(Instant::now());
        }
        self.withheld = withheld;

        let is_named = seen.is_named_by_health();
        let lacks_report = !is_named && (self.was_named || self.since.elapsed() > STALL);
        self.was_named = is_named;

        lacks_report && self.released_at.is_some_and(|at| at.elapsed() <= 2 * LONGEST_FETCH)
    }

    fn check_progress(&mut self, seen: &Seen<'_>) -> Option<String> {
        let expected = seen.expected();
        // a pause restarts the wait for a stall report, even one that falls between two checks
        let pauses = if expected == Expected::StallReport { seen.world.history.counted("pauses") } else { 0 };
        let state = (expected, seen.owned.records + pauses, seen.owned.acked);
        let may_have_moved_up = self.follow_report(seen) && expected == Expected::StallReport;
        if state != self.state || may_have_moved_up {
            (self.state, self.since) = (state, Instant::now());
        }
        match state.0 {
            Expected::Delivery if self.since.elapsed() > seen.turn() => Some(seen.missed_turn()),
            Expected::StallReport if self.since.elapsed() > STALL => seen.unreported_stall(),
            _ => (seen.owned.unfetched.contains("stalled") && !seen.run_has_withheld())
                .then(|| format!("false alarm: {} is reported as stalled", seen.partition)),
        }
    }
}
