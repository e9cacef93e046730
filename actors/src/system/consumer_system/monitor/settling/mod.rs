//! Reports partitions that have work and settle none, whatever the reason.
//!
//! Each other check knows one cause, and its timer ends with its claim, its actor or its transaction. This check compares
//! positions, and keeps its time by partition. It also remembers the last cause that it has seen, which a restart may have
//! cleared from the status.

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
use crate::actors::stream_queue::Mode;
use crate::base::clock;
use crate::base::sync::lock;
use crate::clients::brokers::MEMORY;
use crate::data::registry::{HaltReason, OwnedPartition};
use crate::system::consumer_system::{Parts, Status};
use watch::{Sample, Watch};

/// The interval between checks.
const CHECK: Duration = Duration::from_secs(1);
/// The time that a call may take if `troupe.handler.stuck.ms` is 0, apart from the time in which it runs.
const USUAL_CALL: Duration = Duration::from_secs(30);
/// How long a partition is remembered after it was revoked or lost, in case the rebalance returns it.
const ABSENCE: Duration = Duration::from_secs(60);

/// The partitions that had work at the last check.
#[derive(Default)]
pub(super) struct Settling {
    partitions: OrderedMap<TopicPartition, Followed>,
    /// When any partition of each stream last moved.
    moved: OrderedMap<String, Instant>,
    /// The aborted transactions at the last check.
    aborts: u64,
}

struct Followed {
    watch: Watch,
    claim: Seen,
    /// When the partition was last owned.
    checked: Instant,
    /// When the partition last made progress, or was first seen with work.
    since: SystemTime,
    /// The last failure since then.
    cause: Option<String>,
    /// The application has received records since then.
    has_delivered: bool,
    /// Set while the partition is overdue.
    report: Option<Report>,
}

/// Why a partition is overdue.
struct Report {
    why: String,
    /// The application does not ask for records. It may pull only when a request arrives, so the member stays ready.
    is_unpulled: bool,
}

/// What shows that a claim has changed between two checks.
struct Seen {
    claim: Weak<OwnedPartition>,
    generation: Generation,
    actor_restarts: usize,
    resets: u64,
    jumps: u64,
}

impl Seen {
    fn of(claim: &Arc<OwnedPartition>) -> Self {
        let (actor_restarts, resets) = (claim.actor.restarts(), claim.positions.resets());
        let (generation, jumps) = (claim.generation, claim.positions.jumps());
        Self { claim: Arc::downgrade(claim), generation, actor_restarts, resets, jumps }
    }

    fn has_jumped(&self, claim: &Arc<OwnedPartition>) -> bool {
        self.claim.as_ptr() != Arc::as_ptr(claim) || self.jumps != claim.positions.jumps()
    }
}

/// What the partitions of one stream that have work are doing.
#[derive(Default)]
struct Stream {
    partitions: u32,
    /// A partition whose handler is running.
    calling: Option<TopicPartition>,
    /// A partition whose records are retried, and their error. A gathered batch holds up the whole stream meanwhile.
    retrying: Option<(TopicPartition, String)>,
}

/// The failures that concern all partitions with output.
struct Writes {
    /// The cause of an abort since the last check.
    abort: Option<String>,
    error: Option<String>,
}

fn settled(claim: &OwnedPartition) -> i64 {
    match claim.is_transactional() {
        true => claim.rewind_position().unwrap_or(-1).min(claim.positions.acked()),
        false => claim.positions.settled(),
    }
}

fn positions(claim: &OwnedPartition) -> Sample {
    let (settled, acked, end) = (settled(claim), claim.positions.acked(), claim.log.high_watermark());
    Sample { settled, acked, end, ..Sample::default() }
}

fn is_paused(claim: &OwnedPartition) -> bool {
    claim.gate.is_halted_as(HaltReason::Paused)
        || claim.gate.is_halted_as(HaltReason::TopicPaused)
        || claim.is_starting()
}

/// The failure that the claim reports now.
fn failure(claim: &OwnedPartition) -> Option<String> {
    let is_failure = |reason: &HaltReason| matches!(reason, HaltReason::Failed | HaltReason::Unreadable);
    let halt = || claim.halts().into_iter().rfind(|(reason, _)| is_failure(reason)).map(|(_, halt)| halt.why);
    let output = || claim.positions.with(|it| it.report()).map(|(it, _)| it).filter(|it| it.attempts > 0);
    let retried = claim.retried().or_else(output).or_else(|| claim.problems.first_wait());
    retried.map(|it| it.why).or_else(halt).or_else(|| Some(claim.problems.fetch_failure()?.1))
}

impl Parts {
    /// How long a partition may have work without settling any: the longest that a calm record can take.
    fn settling_limit(&self, claim: &OwnedPartition) -> Duration {
        let config = &self.config;
        let call = if config.handler_stuck.is_zero() { USUAL_CALL } else { config.handler_stuck };
        let gathering = match self.handling_of(claim).map(|it| it.mode) {
            Some(Mode::Gathered(gather)) => gather.longest_wait(),
            _ => Duration::ZERO,
        };
        let transaction = if config.exactly_once { config.transaction_interval } else { Duration::ZERO };
        (call + GRACE + config.output_linger + transaction).saturating_add(gathering)
    }

    fn stream_name(&self, claim: &OwnedPartition) -> &str {
        self.streams.of(&claim.topic_partition.topic, claim.thread.index()).map_or("", |it| &it.name)
    }
}

impl Followed {
    fn new(claim: &Arc<OwnedPartition>) -> Self {
        let (watch, claim) = (Watch::new(positions(claim)), Seen::of(claim));
        Self {
            watch,
            claim,
            checked: Instant::now(),
            since: clock::now(),
            cause: None,
            has_delivered: false,
            report: None,
        }
    }

    fn sample(&mut self, claim: &Arc<OwnedPartition>, stalls: &Stalls) -> Sample {
        // in this order, a position that has jumped is seen with its jump
        let (positions, now) = (positions(claim), Seen::of(claim));
        let is_same = now.claim.ptr_eq(&self.claim.claim);
        // after a truncation or in a recreated topic, the former positions mean nothing
        if now.resets != self.claim.resets && (0..self.watch.last().settled).contains(&positions.end) {
            *self = Self::new(claim);
        }
        let has_jumped = self.claim.has_jumped(claim);
        let before = std::mem::replace(&mut self.claim, now);
        let has_returned = self.claim.generation != before.generation;
        let finished = claim.positions.finished();
        Sample {
            is_writing: positions.settled < finished,
            is_deferring: finished < positions.acked,
            is_resting: is_paused(claim) || claim.due_in().is_some() || !claim.gate.is_leased(),
            is_fetching: stalls.excuses(&claim.topic_partition),
            has_restarted: if is_same {
                self.claim.actor_restarts != before.actor_restarts
            } else {
                !has_returned
            },
            has_returned,
            has_jumped,
            ..positions
        }
    }

    /// The offset at which the partition stands. `None` if it is gone, is paused, or has moved since the last check.
    fn unpassed_offset(&self, parts: &Parts, partition: &TopicPartition) -> Option<i64> {
        let claim = parts.registry.get(partition).filter(|claim| !is_paused(claim))?;
        let offset = settled(&claim);
        let has_moved = !self.claim.has_jumped(&claim) && self.watch.is_passed_by(offset);

        (!has_moved).then_some(offset)
    }

    /// Whether nothing but the application's loop keeps the partition from progress. A failure that has passed counts only if
    /// records were delivered in vain, as before an abort.
    fn is_unpulled(&self, parts: &Parts, claim: &OwnedPartition, stream: &Stream) -> bool {
        let is_idle = stream.calling.is_none() && !self.watch.last().is_writing;
        let has_failed = failure(claim).is_some() || (self.cause.is_some() && self.has_delivered);

        parts.handling_of(claim).is_none() && is_idle && !has_failed
    }

    fn explain(&self, parts: &Parts, claim: &OwnedPartition, stream: &Stream) -> Report {
        let (name, restarts) = (parts.stream_name(claim), self.watch.restarts());
        let is_unpulled = self.is_unpulled(parts, claim, stream);

        let why = match (&self.cause, &stream.calling, &stream.retrying) {
            _ if is_unpulled => format!("the application does not pull stream {name}"),
            (Some(cause), ..) => format!("the last cause: {cause}"),
            _ if self.watch.last().is_writing => "its output or its transaction is not complete".to_owned(),
            _ if restarts > 1 => format!("its claim or its actor has restarted {}", times(restarts)),
            (_, Some(other), _) if *other != claim.topic_partition => {
                format!("stream {name} is busy with {other}")
            }
            (_, None, Some((other, why))) => format!("stream {name} retries records of {other}: {why}"),
            _ => "no cause is known".to_owned(),
        };
        Report { why: format!("it has work and settles no record; {why}"), is_unpulled }
    }
}

impl Settling {
    pub(super) fn watch(ctx: &mut Ctx) {
        ctx.run_interval(CHECK, |system, _| {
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
        self.partitions
            .retain(|key, it| tails.get(key).is_none_or(|tail| it.watch.last().settled < tail.start));
    }

    fn check(&mut self, parts: &Parts, stalls: &Stalls) {
        let is_followed = |it: &OwnedPartition| self.partitions.contains_key(&it.topic_partition);
        let claims = parts.registry.matching(|it| is_followed(it) || positions(it).has_work());
        let mut streams = OrderedMap::<&str, Stream>::new();
        for claim in &claims {
            let stream = streams.entry(parts.stream_name(claim)).or_default();
            stream.partitions += 1;
            if is_with_handler(claim) {
                stream.calling = Some(claim.topic_partition.clone());
            }
            if stream.retrying.is_none() {
                stream.retrying = claim.retried().map(|it| (claim.topic_partition.clone(), it.why));
            }
        }
        let writes = self.writes(parts);
        for claim in &claims {
            if let Some(stream) = streams.get(&parts.stream_name(claim)) {
                self.check_one(parts, stalls, claim, stream, &writes);
            }
        }
        self.partitions.retain(|_, it| it.watch.last().has_work() && it.checked.elapsed() < ABSENCE);
    }

    fn writes(&mut self, parts: &Parts) -> Writes {
        let status = &lock(&parts.writing.setup.ledger).status;
        let transactions = status.transactions.as_ref();
        let has_aborted =
            transactions.is_some_and(|it| std::mem::replace(&mut self.aborts, it.aborted) != it.aborted);
        let abort = transactions.and_then(|it| it.last_abort.as_ref()).filter(|_| has_aborted);
        Writes {
            abort: abort.map(|why| format!("a transaction was aborted: {why}")),
            error: status.last_error.clone(),
        }
    }

    fn check_one(
        &mut self,
        parts: &Parts,
        stalls: &Stalls,
        claim: &Arc<OwnedPartition>,
        stream: &Stream,
        writes: &Writes,
    ) {
        let (partition, name, limit) =
            (&claim.topic_partition, parts.stream_name(claim), parts.settling_limit(claim));
        let Some(followed) = self.partitions.get_mut(partition) else {
            self.partitions.insert(partition.clone(), Followed::new(claim));
            return;
        };
        let mut sample = followed.sample(claim, stalls);
        // the application has allowed calls to take any time
        sample.is_resting |=
            parts.config.handler_stuck.is_zero() && stream.calling.is_some() && !sample.is_writing;
        let failure = failure(claim);
        let is_silent = failure.is_none();
        sample.stream_still_for = self.moved.get(name).map_or(limit, Instant::elapsed);
        let is_queued = is_silent && sample.stream_still_for < limit;
        let (turns, has_handled) =
            (if is_queued { stream.partitions } else { 1 }, sample.acked > followed.watch.last().acked);
        followed.checked = Instant::now();
        let has_settled = followed.watch.note(sample, CHECK, turns, limit);
        if has_settled || (has_handled && sample.is_deferring) {
            self.moved.insert(name.to_owned(), Instant::now());
        }
        if has_settled {
            (followed.since, followed.cause) = (clock::now(), None);
            followed.has_delivered = false;
        } else {
            followed.has_delivered |= has_handled || sample.is_writing;
            let of_writer = writes.error.clone().filter(|_| sample.is_writing && followed.cause.is_none());
            followed.cause = failure.or_else(|| writes.abort.clone()).or(of_writer).or(followed.cause.take());
        }
        let report = followed.watch.is_overdue(limit).then(|| followed.explain(parts, claim, stream));
        // a failure has its own line
        if let (None, Some(Report { why, .. }), true) = (&followed.report, &report, is_silent)
            && parts.brokers.is_news("settling", why, MEMORY)
        {
            tracing::warn!(%partition, offset = sample.settled, lag = claim.lag(), why, "partition makes no progress");
        }
        followed.report = report;
    }

    /// The last failure of a partition that has made no progress since.
    pub(super) fn last_cause(&self, parts: &Parts, partition: &TopicPartition) -> Option<&str> {
        let followed = self.partitions.get(partition)?;
        followed.unpassed_offset(parts, partition)?;
        followed.cause.as_deref()
    }

    /// The partitions without progress now.
    pub(super) fn describe(&self, parts: &Parts, taken_ms: i64) -> Unsettled {
        let mut unsettled = Unsettled::default();

        for (partition, followed) in self.partitions.iter() {
            let Some(Report { why, is_unpulled }) = &followed.report else { continue };
            let Some(offset) = followed.unpassed_offset(parts, partition) else { continue };

            if *is_unpulled {
                let waited = clock::now().duration_since(followed.since).unwrap_or_default();
                unsettled.unpulled.insert(partition.clone(), waited);
            }

            let fault = Fault::new(FaultKind::NoProgress, why)
                .at(partition.clone(), offset)
                .lasting(clock::millis(followed.since), taken_ms)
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
    /// Completes a status that has the faults of all other checks. A partition that one of those explains gets no second.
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
