//! Reports partitions that have work and settle none, whatever the reason.
//!
//! Each other check knows one cause, and its timer ends with its claim, its actor or its transaction. This
//! check compares positions, and keeps its time by partition. It also remembers the last cause that it has
//! seen, which a restart may have cleared from the status.

mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::{CollectTree, OrderedMap, SharedSort};
use kafka_troupe_proto::group::Generation;
use kafka_troupe_proto::health::snapshot::faults_in_figures;
use kafka_troupe_proto::health::{Fault, FaultKind, GRACE, times};
use tokio::time::Instant;

use super::stalls::Stalls;
use super::stuck::is_with_handler;
use super::{Ctx, Monitor};
use crate::actors::stream_queue::{Handling, Mode, Supervision};
use crate::base::clock;
use crate::base::sync::lock;
use crate::clients::brokers::RETRY_QUIET_PERIOD;
use crate::data::registry::{HaltReason, NO_OFFSET, OwnedPartition};
use crate::system::consumer_system::{Parts, Status};
use watch::{Sample, Watch};

/// The interval between checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Replaces `troupe.handler.stuck.ms` in a partition's time limit if that is 0. Calls may then take any time,
/// so a running call does not count towards the limit, unless the partition waits for output.
const DEFAULT_CALL_LIMIT: Duration = Duration::from_secs(30);
/// How long a partition is remembered after it was revoked or lost, in case the rebalance returns it.
const FORGET_AFTER: Duration = Duration::from_secs(60);

/// The partitions that had work at the last check.
#[derive(Default)]
pub(super) struct Settling {
    partitions: OrderedMap<TopicPartition, TrackedPartition>,
    /// When any partition of each stream last moved.
    stream_moved_at: OrderedMap<String, Instant>,
    /// The aborted transactions at the last check.
    aborts: u64,
}

struct TrackedPartition {
    watch: Watch,
    claim: ClaimState,
    /// The last check at which the member owned the partition.
    last_owned: Instant,
    /// When the partition last made progress, or was first seen with work.
    since: SystemTime,
    /// The last failure since then.
    cause: Option<String>,
    /// The application has received records since then.
    has_delivered: bool,
    /// When the partition's timers last committed since then. With record time, a record waits for all that
    /// precede it.
    timers_committed_at: Option<Instant>,
    /// Set while the partition is overdue.
    report: Option<Report>,
}

/// Why a partition is overdue.
struct Report {
    why: String,
    /// The application does not ask for records. It may pull only when a request arrives, so the member stays
    /// ready.
    is_unpulled: bool,
}

/// What shows that a claim has changed between two checks.
struct ClaimState {
    claim: Weak<OwnedPartition>,
    generation: Generation,
    actor_restarts: usize,
    /// The number of resets after which the same offset may hold another record.
    resets: u64,
    /// How often the positions were set, by a reset, a replay or the end of an actor.
    jumps: u64,
    /// The number of the last committed seal of durable state, or 0.
    seal: u64,
}

impl ClaimState {
    fn of(claim: &Arc<OwnedPartition>) -> Self {
        let actor_restarts = claim.actor.restarts();
        let resets = claim.positions.resets();
        let jumps = claim.positions.jumps();
        let seal = claim.committed_seal();

        Self {
            claim: Arc::downgrade(claim),
            generation: claim.generation,
            actor_restarts,
            resets,
            jumps,
            seal,
        }
    }

    /// Whether `claim` is another claim, or its position has been set since this state was taken.
    fn has_jumped(&self, claim: &Arc<OwnedPartition>) -> bool {
        self.claim.as_ptr() != Arc::as_ptr(claim) || self.jumps != claim.positions.jumps()
    }
}

/// What the partitions of one stream that have work are doing.
#[derive(Default)]
struct StreamActivity {
    partitions: u32,
    /// A partition whose handler is running.
    calling: Option<TopicPartition>,
    /// A partition whose records are retried. A gathered batch holds up the whole stream meanwhile.
    retrying: Option<RetryingPartition>,
}

struct RetryingPartition {
    partition: TopicPartition,
    why: String,
}

impl StreamActivity {
    fn add(&mut self, claim: &OwnedPartition) {
        let partition = &claim.topic_partition;
        self.partitions += 1;

        if is_with_handler(claim) {
            self.calling = Some(partition.clone());
        }
        if self.retrying.is_none()
            && let Some(retried) = claim.retried()
        {
            self.retrying = Some(RetryingPartition { partition: partition.clone(), why: retried.why });
        }
    }
}

/// The failures that concern all partitions with output.
struct WriteFailures {
    /// The cause of an abort since the last check.
    abort: Option<String>,
    /// The writer's last error.
    error: Option<String>,
}

/// The position that counts as progress. With transactions it stops at the rewind position, because an abort
/// repeats all later records.
fn settled(claim: &OwnedPartition) -> i64 {
    if claim.is_transactional() {
        claim.rewind_position().unwrap_or(NO_OFFSET).min(claim.positions.acked())
    } else {
        claim.positions.settled()
    }
}

/// A sample that has only the claim's positions.
fn positions(claim: &OwnedPartition) -> Sample {
    Sample {
        settled: settled(claim),
        acked: claim.positions.acked(),
        end: claim.log.readable_end(),
        ..Sample::default()
    }
}

fn is_paused(claim: &OwnedPartition) -> bool {
    claim.gate.is_halted_as(HaltReason::Paused)
        || claim.gate.is_halted_as(HaltReason::TopicPaused)
        || claim.is_starting()
        || claim.is_restoring()
}

/// The failure that the claim reports now. If it has several, the first of these checks decides.
fn failure(claim: &OwnedPartition) -> Option<String> {
    if let Some(retried) = claim.retried() {
        return Some(retried.why);
    }

    if let Some(report) = claim.positions.with(|outbox| outbox.report())
        && report.wait.attempts > 0
    {
        return Some(report.wait.why);
    }

    if let Some(of_decoder) = claim.problems.first_wait() {
        return Some(of_decoder.why);
    }

    let is_failure = |reason: &HaltReason| matches!(reason, HaltReason::Failed | HaltReason::Unreadable);
    if let Some((_, halt)) = claim.halts().into_iter().rfind(|(reason, _)| is_failure(reason)) {
        return Some(halt.why);
    }

    claim.problems.fetch_failure().map(|failure| failure.why)
}

impl Parts {
    /// How long a partition may have work without settling any: the longest that a record can take if nothing
    /// fails.
    fn settling_limit(&self, claim: &OwnedPartition) -> Duration {
        let config = &self.config;
        let call = if config.handler_stuck.is_zero() { DEFAULT_CALL_LIMIT } else { config.handler_stuck };
        let gathering = match self.handling_of(claim).map(|handling| handling.mode) {
            Some(Mode::Gathered(gather)) => gather.longest_wait(),
            _ => Duration::ZERO,
        };
        let transaction = if config.exactly_once { config.transaction_interval } else { Duration::ZERO };

        (call + GRACE + config.output_linger + transaction).saturating_add(gathering)
    }

    /// Whether the claim's actor does not run, which health reports by itself.
    fn awaits_supervised_actor(&self, claim: &OwnedPartition) -> bool {
        self.supervision_of(claim).is_some_and(|actor| actor.fault(self.config.handler_stuck).is_some())
    }

    /// Why the claim's supervised actor has ended, if it has just done so.
    pub(super) fn recent_restart(&self, claim: &OwnedPartition) -> Option<String> {
        self.supervision_of(claim)?.recent_end()
    }

    fn supervision_of(&self, claim: &OwnedPartition) -> Option<&Supervision> {
        self.handling_of(claim)?.supervision.as_deref()
    }

    fn stream_name(&self, claim: &OwnedPartition) -> &str {
        self.stream_of(claim).map_or("", |stream| &stream.name)
    }
}

impl TrackedPartition {
    fn new(claim: &Arc<OwnedPartition>) -> Self {
        Self {
            watch: Watch::new(positions(claim)),
            claim: ClaimState::of(claim),
            last_owned: Instant::now(),
            since: clock::now(),
            cause: None,
            has_delivered: false,
            timers_committed_at: None,
            report: None,
        }
    }

    /// Samples the claim, and remembers its state for the next check.
    fn sample(&mut self, claim: &Arc<OwnedPartition>, stalls: &Stalls) -> Sample {
        // in this order, a position that has jumped is seen with its jump
        let positions = positions(claim);
        let state = ClaimState::of(claim);
        let is_same_claim = state.claim.ptr_eq(&self.claim.claim);

        // after a truncation or in a recreated topic, the former positions mean nothing
        let has_log_shrunk = (0..self.watch.last().settled).contains(&positions.end);
        if state.resets != self.claim.resets && has_log_shrunk {
            *self = Self::new(claim);
        }

        let has_jumped = self.claim.has_jumped(claim);
        let before = std::mem::replace(&mut self.claim, state);

        // a new claim of the same generation comes from a recovery, and one of another generation from a
        // rebalance
        let has_returned = self.claim.generation != before.generation;
        let has_restarted =
            if is_same_claim { self.claim.actor_restarts != before.actor_restarts } else { !has_returned };

        if self.claim.seal > before.seal && is_same_claim {
            self.timers_committed_at = Some(Instant::now());
        }
        let is_firing_timers =
            self.timers_committed_at.is_some_and(|time| time.elapsed() < DEFAULT_CALL_LIMIT);

        let finished = claim.positions.finished();
        let is_writing = positions.settled < finished;

        // Under steady traffic, a delayed topic always has a record that is not due. If record 90 waits for
        // its time, that does not explain why record 80 is unfinished.
        let has_earlier_work = is_writing || claim.retried().is_some() || is_with_handler(claim);
        let has_nothing_due = claim.due_in().is_some() && !has_earlier_work;

        Sample {
            is_writing,
            // the application has not asked for the deferrals of durable state, so they excuse nothing
            is_deferring: finished < positions.acked && !claim.has_state(),
            is_resting: is_paused(claim) || has_nothing_due || !claim.gate.is_leased() || is_firing_timers,
            is_fetching: stalls.is_waiting_without_stall(&claim.topic_partition),
            has_restarted,
            has_returned,
            has_jumped,
            ..positions
        }
    }

    /// Remembers the most specific failure that is known at a check without progress. The writer's last error
    /// may be old, so it counts only if the partition waits for output and has no other cause.
    fn note_cause(&mut self, of_claim: Option<String>, writes: &WriteFailures, is_writing: bool) {
        if of_claim.is_some() {
            self.cause = of_claim;
        } else if writes.abort.is_some() {
            self.cause.clone_from(&writes.abort);
        } else if is_writing && self.cause.is_none() {
            self.cause.clone_from(&writes.error);
        }
    }

    /// The offset at which the partition stands. `None` if it is gone, is paused, or has moved since the last
    /// check.
    fn unpassed_offset(&self, parts: &Parts, partition: &TopicPartition) -> Option<i64> {
        let claim = parts.registry.get(partition).filter(|claim| !is_paused(claim))?;
        let offset = settled(&claim);
        let has_moved = !self.claim.has_jumped(&claim) && self.watch.is_passed_by(offset);

        (!has_moved).then_some(offset)
    }

    /// Whether nothing but the application's loop keeps the partition from progress. A failure that has
    /// passed counts only if records were delivered in vain, as before an abort.
    fn is_unpulled(&self, parts: &Parts, claim: &OwnedPartition, stream: &StreamActivity) -> bool {
        let is_idle = stream.calling.is_none() && !self.watch.last().is_writing;
        let has_failed = failure(claim).is_some() || (self.cause.is_some() && self.has_delivered);

        parts.handling_of(claim).is_none() && is_idle && !has_failed
    }

    fn explain(&self, parts: &Parts, claim: &OwnedPartition, stream: &StreamActivity) -> Report {
        let name = parts.stream_name(claim);
        let restarts = self.watch.restarts();
        let is_unpulled = self.is_unpulled(parts, claim, stream);

        let why = if is_unpulled {
            format!("the application does not pull stream {name}")
        } else if let Some(cause) = &self.cause {
            format!("the last cause: {cause}")
        } else if claim.is_ahead_of_disk() {
            "it waits for a checkpoint of its durable state; check the disk of Changelog::on_disk".to_owned()
        } else if self.watch.last().is_writing {
            "its output or its transaction is not complete".to_owned()
        } else if let Some(why) = parts.recent_restart(claim) {
            format!("its actor was restarted, because {why}")
        } else if restarts > 1 {
            format!("its claim or its actor has restarted {}", times(restarts))
        } else {
            match (&stream.calling, &stream.retrying) {
                (Some(other), _) if *other != claim.topic_partition => {
                    format!("stream {name} is busy with {other}")
                }
                (None, Some(RetryingPartition { partition: other, why })) => {
                    format!("stream {name} retries records of {other}: {why}")
                }
                (None, None)
                    if let Some(why) = parts.handling_of(claim).and_then(Handling::why_actor_is_busy) =>
                {
                    why.to_owned()
                }
                _ => "no cause is known".to_owned(),
            }
        };

        Report { why: format!("it has work and settles no record; {why}"), is_unpulled }
    }
}

impl Settling {
    pub(super) fn watch(ctx: &mut Ctx) {
        ctx.run_interval(CHECK_INTERVAL, |system, _| {
            if system.parts.is_stopping() {
                return;
            }

            let Monitor { settling, stalls, .. } = &mut system.monitor;
            settling.check(&system.parts, stalls);
            settling.forget_finished(&stalls.compacted_tails(&system.parts));
        });
    }

    /// Forgets a partition whose position the application or an operator has changed.
    pub(super) fn forget(&mut self, partition: &TopicPartition) {
        self.partitions.remove(partition);
    }

    /// Forgets the partitions whose only lag is a compacted tail, in which no record could end a report.
    fn forget_finished(&mut self, tails: &OrderedMap<TopicPartition, Range<i64>>) {
        self.partitions.retain(|key, tracked| {
            tails.get(key).is_none_or(|tail| tracked.watch.last().settled < tail.start)
        });
    }

    fn check(&mut self, parts: &Parts, stalls: &Stalls) {
        let is_tracked = |claim: &OwnedPartition| self.partitions.contains_key(&claim.topic_partition);
        let claims = parts.registry.matching(|claim| is_tracked(claim) || positions(claim).has_work());

        let mut streams = OrderedMap::<&str, StreamActivity>::new();
        for claim in &claims {
            streams.entry(parts.stream_name(claim)).or_default().add(claim);
        }

        let writes = self.write_failures(parts);
        for claim in &claims {
            if let Some(stream) = streams.get(&parts.stream_name(claim)) {
                self.check_one(parts, stalls, claim, stream, &writes);
            }
        }

        self.partitions.retain(|_, tracked| {
            tracked.watch.last().has_work() && tracked.last_owned.elapsed() < FORGET_AFTER
        });
    }

    /// Reads the writer's failures. An abort is returned once, by the first call after it.
    fn write_failures(&mut self, parts: &Parts) -> WriteFailures {
        let status = &lock(&parts.writing.setup.state).status;

        let mut abort = None;
        if let Some(transactions) = &status.transactions
            && transactions.aborted != self.aborts
        {
            self.aborts = transactions.aborted;
            abort = transactions.last_abort.as_ref().map(|why| format!("a transaction was aborted: {why}"));
        }

        WriteFailures { abort, error: status.last_error.clone() }
    }

    fn check_one(
        &mut self,
        parts: &Parts,
        stalls: &Stalls,
        claim: &Arc<OwnedPartition>,
        stream: &StreamActivity,
        writes: &WriteFailures,
    ) {
        let partition = &claim.topic_partition;
        let name = parts.stream_name(claim);
        let limit = parts.settling_limit(claim);

        let Some(tracked) = self.partitions.get_mut(partition) else {
            self.partitions.insert(partition.clone(), TrackedPartition::new(claim));
            return;
        };

        let mut sample = tracked.sample(claim, stalls);
        // the application has allowed calls to take any time
        let is_in_unlimited_call = parts.config.handler_stuck.is_zero() && stream.calling.is_some();
        sample.is_resting |= is_in_unlimited_call && !sample.is_writing;
        sample.is_resting |= parts.awaits_supervised_actor(claim);

        let failure = failure(claim);
        let has_failure = failure.is_some();
        sample.stream_still_for = self.stream_moved_at.get(name).map_or(limit, Instant::elapsed);

        // While its stream moves, a partition without a failure may wait for one turn of each partition of
        // that stream.
        let is_queued = !has_failure && sample.stream_still_for < limit;
        let turns = if is_queued { stream.partitions } else { 1 };
        let has_handled = sample.acked > tracked.watch.last().acked;

        tracked.last_owned = Instant::now();
        let has_settled = tracked.watch.note(sample, CHECK_INTERVAL, turns, limit);
        if has_settled || (has_handled && sample.is_deferring) {
            self.stream_moved_at.insert(name.to_owned(), Instant::now());
        }

        if has_settled {
            tracked.since = clock::now();
            tracked.cause = None;
            tracked.has_delivered = false;
            tracked.timers_committed_at = None;
        } else {
            tracked.has_delivered |= has_handled || sample.is_writing;
            tracked.note_cause(failure, writes, sample.is_writing);
        }

        if !tracked.watch.is_overdue(limit) {
            tracked.report = None;
            return;
        }

        let report = tracked.explain(parts, claim, stream);
        let why = &report.why;
        // a failure is logged where it occurs
        let needs_warning = tracked.report.is_none() && !has_failure;
        // `is_new_cause` drops a warning whose cause was seen lately
        if needs_warning && parts.brokers.is_new_cause("settling", why, RETRY_QUIET_PERIOD) {
            tracing::warn!(
                %partition,
                offset = sample.settled,
                lag = claim.lag(),
                why,
                "partition makes no progress"
            );
        }
        tracked.report = Some(report);
    }

    /// The last failure of a partition that has made no progress since.
    pub(super) fn last_cause(&self, parts: &Parts, partition: &TopicPartition) -> Option<&str> {
        let tracked = self.partitions.get(partition)?;
        let is_at_same_offset = tracked.unpassed_offset(parts, partition).is_some();

        if is_at_same_offset { tracked.cause.as_deref() } else { None }
    }

    /// The partitions without progress now.
    pub(super) fn describe(&self, parts: &Parts, taken_ms: i64) -> Unsettled {
        let mut unsettled = Unsettled::default();

        for (partition, tracked) in self.partitions.iter() {
            let Some(Report { why, is_unpulled }) = &tracked.report else { continue };
            let Some(offset) = tracked.unpassed_offset(parts, partition) else { continue };

            if *is_unpulled {
                let waited = clock::now().duration_since(tracked.since).unwrap_or_default();
                unsettled.unpulled.insert(partition.clone(), waited);
            }

            let fault = Fault::new(FaultKind::NoProgress, why)
                .at(partition.clone(), offset)
                .lasting(clock::millis(tracked.since), taken_ms)
                .failing_if(!is_unpulled);
            let stream = parts.registry.get(partition).map(|claim| parts.stream_name(&claim).to_owned());
            unsettled.overdue.push(Overdue { fault, stream });
        }

        unsettled
    }
}

/// What [`Settling`] adds to a status.
#[derive(Default)]
pub(super) struct Unsettled {
    overdue: Vec<Overdue>,
    /// The overdue partitions that the application does not pull, with the time since their last progress.
    unpulled: BTreeMap<TopicPartition, Duration>,
}

/// A partition without progress.
struct Overdue {
    fault: Fault,
    stream: Option<String>,
}

impl Unsettled {
    /// Completes a status that has the faults of all other checks. A partition that one of those explains
    /// gets no second.
    pub(super) fn add_to(self, status: &mut Status) {
        status.unpulled = self.unpulled;
        if self.overdue.is_empty() {
            return;
        }

        let of_figures = faults_in_figures(&status.snapshot);
        let failing = status.faults.iter().chain(&of_figures).filter(|fault| fault.is_failing());
        let explained: BTreeSet<_> =
            failing.clone().filter_map(|fault| fault.partition.clone()).collect_tree();
        let without_handler =
            Vec::from_iter(failing.filter_map(Fault::stream_without_handler).map(str::to_owned));

        let waits = status.faults.iter().enumerate().filter(|(_, fault)| fault.is_wait());
        let wait_indexes: OrderedMap<_, _> =
            waits.map(|(index, fault)| (fault.partition.clone(), index)).collect_tree();

        for Overdue { fault: overdue, stream } in self.overdue {
            let has_own_fault =
                overdue.partition.as_ref().is_some_and(|partition| explained.contains(partition));
            if has_own_fault || stream.is_some_and(|stream| without_handler.contains(&stream)) {
                continue;
            }

            match wait_indexes.get(&overdue.partition) {
                // a restart has begun the timer of this failure again
                Some(&index) if overdue.is_failing() => {
                    let wait = status.faults[index].clone();
                    status.faults[index] = wait.lasting(overdue.since_ms(), status.taken_ms).failing_if(true);
                }
                Some(_) => {}
                None => status.faults.push(overdue),
            }
        }

        status.faults.shared_sort_by(|one, other| one.partition.cmp(&other.partition));
    }
}
