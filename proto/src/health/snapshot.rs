//! Derives faults from the figures of a [`StatusSnapshot`], and [writes](complete) their sentences into it.

use super::fault::Section;
use super::{Fault, FaultKind, GRACE, GROUP_SESSION, METADATA, SHARE_SESSION, ZK_SESSION, times};
use crate::TopicPartition;
use crate::collections::SharedSort;
use crate::schemas::status::v1::{
    FailingCommit, HaltedPartition, OwnedPartition, RetriedRecord, StatusSnapshot, Stream, StuckHandler,
    UnwrittenLetter,
};

/// Actors without which a member can do nothing.
pub(super) const NEEDED: [&str; 8] = [
    ZK_SESSION,
    GROUP_SESSION,
    METADATA,
    "rebalance-coordinator",
    "fetcher-manager",
    "offset-committer",
    "writer",
    "dead-letter-writer",
];

/// Writes `faults` into the fields `failing`, `stuck` and `retried` of a member's snapshot. Returns them in
/// the order of health, together with those that the snapshot's figures show.
pub fn complete(snapshot: &mut StatusSnapshot, mut faults: Vec<Fault>) -> Vec<Fault> {
    let of_member = faults.iter().filter(|fault| fault.section == Section::Member);
    snapshot.failing = Vec::from_iter(of_member.map(|fault| fault.cause.as_str())).join("; ");

    for fault in &faults {
        let (Some(place), Some(offset)) = (&fault.partition, fault.offset) else { continue };
        let topic = || place.topic.to_string();
        let partition = place.partition;
        let since_ms = fault.since_ms();

        // a factory or a flush is in both lists: `stuck` is behind a metric, and `retried` has room for the
        // cause
        if matches!(fault.kind, FaultKind::HandlerStuck | FaultKind::FactoryStuck | FaultKind::FlushStuck) {
            let thread = fault.subject.clone();
            snapshot.stuck.push(StuckHandler { topic: topic(), partition, offset, since_ms, thread });
        }
        if fault.is_wait() {
            snapshot.retried.push(RetriedRecord {
                topic: topic(),
                partition,
                offset,
                attempts: fault.attempts,
                since_ms,
                why: fault.cause_with_advice(),
                is_stuck: fault.is_failing(),
            });
        }
    }

    faults.extend(faults_in_figures(snapshot));
    faults.shared_sort_by_key(|fault| fault.section);
    faults
}

/// The fault of a partition that is not being fetched, if it is not.
pub fn unfetched(kind: FaultKind, partition: &OwnedPartition, taken_ms: i64) -> Option<Fault> {
    if partition.unfetched.is_empty() {
        return None;
    }

    let fault = Fault::new(kind, &partition.unfetched)
        .at(TopicPartition::new(partition.topic.as_str(), partition.partition), partition.fetched)
        .lasting(partition.unfetched_since_ms, taken_ms);

    // a halted partition is not meant to be fetched
    let is_failing = fault.is_overdue() && partition.halted.is_empty();
    Some(fault.failing_if(is_failing))
}

/// The fault of a partition that a failure has stopped.
pub fn halted(kind: FaultKind, halt: &HaltedPartition, taken_ms: i64) -> Fault {
    Fault::new(kind, &halt.why)
        .at(TopicPartition::new(halt.topic.as_str(), halt.partition), halt.offset)
        .lasting(halt.since_ms, taken_ms)
        .after_attempts(halt.attempts)
}

/// The fault of a stream whose handler does not start, if it does not.
pub fn not_started(kind: FaultKind, stream: &Stream, taken_ms: i64) -> Option<Fault> {
    let ending = stream.handler_ending.as_ref()?;
    let mut fault = Fault::new(kind, &ending.why)
        .lasting(ending.since_ms, taken_ms)
        .after_attempts(ending.times)
        .naming(&stream.name);
    fault.section = Section::Streams;

    let is_overdue = fault.is_overdue();
    Some(fault.failing_if(is_overdue))
}

/// The fault of a partition that waits for a dead letter or a retry to be stored.
pub fn unwritten(kind: FaultKind, letter: &UnwrittenLetter, taken_ms: i64) -> Fault {
    let fault = Fault::new(kind, &letter.why)
        .at(TopicPartition::new(letter.topic.as_str(), letter.partition), letter.offset)
        .lasting(letter.since_ms, taken_ms)
        .naming(&letter.dead_letter_topic);

    let is_failing = letter.lasting || fault.is_overdue();
    fault.failing_if(is_failing)
}

/// The faults that each have a field of their own in the snapshot.
pub fn faults_in_figures(member: &StatusSnapshot) -> Vec<Fault> {
    let mut faults = Vec::new();

    let failing_commits = member.commits.iter().flat_map(|commits| &commits.failing);
    faults.extend(failing_commits.map(|commit| uncommitted(commit, member.taken_ms)));

    if let Some(listener) = &member.listener
        && !listener.failing.is_empty()
    {
        faults.push(Fault::new(FaultKind::Listener, &listener.failing).naming(&listener.name));
    }

    if let Some(metadata) = &member.topic_metadata
        && !metadata.last_error.is_empty()
    {
        let is_old = metadata.age_ms.is_none_or(|age| u128::from(age) >= GRACE.as_millis());
        faults.push(Fault::new(FaultKind::Metadata, &metadata.last_error).failing_if(is_old));
    }

    // a shutdown stops the actors one by one
    if !super::is_leaving(member) {
        faults.extend(unresponsive_actors(member));
    }
    faults
}

fn uncommitted(commit: &FailingCommit, taken_ms: i64) -> Fault {
    let mut fault = Fault::new(FaultKind::CommitFailed, &commit.why)
        .lasting(commit.since_ms, taken_ms)
        .after_attempts(commit.attempts);
    fault.partition = Some(TopicPartition::new(commit.topic.as_str(), commit.partition));

    // with a long interval between commits, a single failure would otherwise count
    let is_failing = commit.attempts > 1 && fault.is_overdue();
    fault.failing_if(is_failing)
}

fn unresponsive_actors(member: &StatusSnapshot) -> impl Iterator<Item = Fault> {
    let is_needed = |name: &str| NEEDED.contains(&name) || name.starts_with(SHARE_SESSION);
    let silent =
        member.actors.iter().filter(move |actor| is_needed(&actor.name) && actor.answered_in_ms.is_none());

    silent.map(|actor| {
        let restarts = format!("restarted {}", times(actor.restarts));
        Fault::new(FaultKind::UnresponsiveActor, restarts).naming(&actor.name)
    })
}
