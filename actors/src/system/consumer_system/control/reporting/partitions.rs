//! Describes the owned partitions and their faults, without a message to any actor.

use kafka_troupe_proto::health::{Fault, FaultKind, GRACE, snapshot};
use kafka_troupe_proto::schemas::status::v1 as status;

use crate::base::clock::millis;
use crate::data::registry::{
    Halt, HaltCause, HaltReason, NO_OFFSET, Outbox, OutputReport, OwnedPartition, Retried, TopicRegistry,
};
use crate::system::consumer_system::Parts;
use crate::system::consumer_system::monitor::Monitor;
use crate::system::consumer_system::status::Status;
use crate::system::consumer_system::status::states::add_state;

/// Adds an owned partition to the status, with its faults.
pub(super) fn add_partition(status: &mut Status, parts: &Parts, monitor: &Monitor, claim: &OwnedPartition) {
    let taken_ms = status.taken_ms;
    let mut partition = describe(&parts.registry, claim);

    // read before a stall is added, which uses the same field
    let has_failed_fetch = !partition.unfetched.is_empty();
    monitor.add_stall(&mut partition);

    let kind = if claim.problems.is_batch_oversized(partition.fetched) {
        FaultKind::BatchTooLarge
    } else if has_failed_fetch {
        FaultKind::FetchFailed
    } else {
        FaultKind::FetchStalled
    };
    status.faults.extend(snapshot::unfetched(kind, &partition, taken_ms));
    status.snapshot.partitions.push(partition);

    add_halts(status, claim);
    add_state(status, claim);
    status.faults.extend(first_wait(parts, monitor, claim, taken_ms));
}

fn describe(registry: &TopicRegistry, claim: &OwnedPartition) -> status::OwnedPartition {
    let (records, bytes) = registry.counted_of(claim);
    let fetch_failure = claim.problems.fetch_failure();
    let if_known = |offset: i64| (offset != NO_OFFSET).then_some(offset);

    // a record is not finished while the partition waits for its letter
    let handled = claim.positions.handled();
    let awaited_letter = claim.positions.with(|outbox| outbox.first_awaited_unstored_letter());
    let acked = awaited_letter.map_or(handled, |input| input.min(handled));

    status::OwnedPartition {
        topic: claim.topic_partition.topic.to_string(),
        partition: claim.topic_partition.partition,
        thread: claim.thread.to_string(),
        owned_since_ms: claim.owned_since_ms,
        fetched: claim.positions.fetched(),
        delivered: claim.positions.delivered(),
        acked,
        committed: if_known(claim.commits.committed()),
        high_watermark: if_known(claim.log.high_watermark()),
        lag: claim.lag(),
        records,
        bytes,
        unfetched_since_ms: fetch_failure.as_ref().map_or(0, |failure| millis(failure.since)),
        unfetched: fetch_failure.map_or_else(String::new, |failure| failure.why),
        committed_ms: claim.commits.committed_ms(),
        halted: claim.halts().iter().map(|(reason, _)| reason.as_str().to_owned()).collect(),
    }
}

/// Adds the partition's pauses and stops to the snapshot, and a fault for each stop.
fn add_halts(status: &mut Status, claim: &OwnedPartition) {
    for (reason, halt) in claim.halts() {
        let kind = kind_of_halt(reason, &halt);
        let halted = status::HaltedPartition {
            topic: claim.topic_partition.topic.to_string(),
            partition: claim.topic_partition.partition,
            reason: reason.as_str().to_owned(),
            offset: halt.offset.unwrap_or_else(|| claim.positions.acked()),
            since_ms: millis(halt.since),
            why: halt.why,
            attempts: halt.attempts,
        };

        if let Some(kind) = kind {
            let mut fault = snapshot::halted(kind, &halted, status.snapshot.taken_ms);
            if kind == FaultKind::Listener {
                fault = fault.naming(format!("of {}", claim.topic_partition));
            }
            status.faults.push(fault);
        }
        status.snapshot.halted.push(halted);
    }
}

/// `None` for a pause.
fn kind_of_halt(reason: HaltReason, halt: &Halt) -> Option<FaultKind> {
    match reason {
        HaltReason::Unreadable => Some(FaultKind::UnreadableBatch),
        HaltReason::Failed if halt.cause == HaltCause::ActorEnded => Some(FaultKind::ActorEnded),
        HaltReason::Failed if halt.cause == HaltCause::StateUnusable => Some(FaultKind::StateUnusable),
        HaltReason::Failed if halt.cause == HaltCause::StartRefused => Some(FaultKind::Listener),
        HaltReason::Failed if halt.attempts == 0 => Some(FaultKind::StreamStopped),
        HaltReason::Failed => Some(FaultKind::RecordFailed),
        HaltReason::Paused | HaltReason::TopicPaused | HaltReason::Starting => None,
    }
}

/// What the first unfinished record waits for. If there are several causes, one that makes the member fail is
/// chosen.
fn first_wait(parts: &Parts, monitor: &Monitor, claim: &OwnedPartition, taken_ms: i64) -> Option<Fault> {
    let fault = |kind, wait: Retried| {
        Fault::new(kind, wait.why)
            .at(claim.topic_partition.clone(), wait.offset)
            .lasting(millis(wait.since), taken_ms)
            .after_attempts(wait.attempts)
    };

    let of_decoder = claim.problems.first_wait().map(|wait| {
        let is_overdue = wait.began.elapsed() >= GRACE;
        fault(FaultKind::DecoderWaiting, wait).failing_if(is_overdue)
    });

    let limit = parts.config.handler_stuck;
    let is_stuck = |wait: &Retried| !limit.is_zero() && wait.began.elapsed() >= limit;
    let of_handler = match claim.retried() {
        Some(wait) => {
            let kind = if claim.actor_failure().is_some() {
                FaultKind::PartitionActorFailed
            } else if wait.is_held {
                FaultKind::RecordHeld
            } else {
                FaultKind::RecordRetried
            };
            let is_overdue = is_stuck(&wait);
            Some(fault(kind, wait).failing_if(is_overdue))
        }
        None => claim
            .overdue_acknowledgement()
            .filter(is_stuck)
            .map(|wait| fault(FaultKind::Unacknowledged, wait)),
    };

    let of_output = claim.positions.with(|outbox| unstored_output(outbox)).map(|mut output| {
        // an abort may have cleared the failure that explains the delay
        if output.is_unanswered
            && let Some(cause) = monitor.last_cause(parts, &claim.topic_partition)
        {
            output.wait.why += &format!("; the last cause: {cause}");
        }
        fault(output.kind, output.wait).failing_if(output.is_failing)
    });

    [of_decoder, of_handler, of_output].into_iter().flatten().max_by_key(Fault::is_failing)
}

/// The first output of a partition that has failed or is late.
struct UnstoredOutput {
    kind: FaultKind,
    wait: Retried,
    is_failing: bool,
    /// The output is late, but no attempt to store it has failed.
    is_unanswered: bool,
}

fn unstored_output(outbox: &Outbox) -> Option<UnstoredOutput> {
    let OutputReport { wait, is_failing } = outbox.report()?;
    if outbox.reports_letter() {
        return None;
    }

    let kind = if outbox.rejected_total().is_some() {
        FaultKind::TotalRejected
    } else if outbox.blames_record() {
        FaultKind::OutputRejected
    } else {
        FaultKind::OutputUnstored
    };
    let is_unanswered = kind == FaultKind::OutputUnstored && !outbox.has_failure();

    Some(UnstoredOutput { kind, wait, is_failing, is_unanswered })
}

/// Adds the pending dead letters from the registry, so that they show even if the writer does not respond.
pub(super) fn add_unwritten_letters(status: &mut Status, registry: &TopicRegistry) {
    let mut unwritten = Vec::new();

    for claim in registry.all() {
        let blames_record = claim.positions.with(|outbox| outbox.blames_record());

        for (offset, letter) in claim.unwritten_letters() {
            let is_rejected = blames_record && letter.why.is_some();
            let kind = if is_rejected { FaultKind::LetterRejected } else { FaultKind::LetterUnstored };
            let mut letter = status::UnwrittenLetter {
                topic: claim.topic_partition.topic.to_string(),
                partition: claim.topic_partition.partition,
                offset,
                dead_letter_topic: letter.topic.to_string(),
                since_ms: millis(letter.since),
                why: letter.why.unwrap_or_default(),
                lasting: letter.is_lasting,
            };

            let fault = snapshot::unwritten(kind, &letter, status.taken_ms);
            letter.why = fault.cause_with_advice();
            status.faults.push(fault);
            unwritten.push(letter);
        }
    }

    if !unwritten.is_empty() {
        status.snapshot.dead_letters.get_or_insert_default().unwritten = unwritten;
    }
}
