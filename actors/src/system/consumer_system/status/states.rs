//! Describes the durable state of the owned partitions, and its faults.

use std::time::Duration;

use kafka_troupe_proto::health::{Fault, FaultKind, GRACE};

use super::Status;
use crate::base::clock::{self, millis};
use crate::data::registry::{LONGEST_STANDSTILL, OwnedPartition, StateReport, describe_lost_changelog};

/// For so long, the member stays ready while it reads a changelog's tail, as after an abort.
const QUICK_RESTORE: Duration = Duration::from_secs(1);

/// The durable state of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StateStatus {
    /// The topic that stores the state.
    pub changelog: String,
    /// The values and timers, as of at most a second ago. A first restore to a disk can count some twice.
    pub entries: u64,
    /// An estimate of the memory that the state takes, which counts towards `Changelog::max_bytes`.
    pub bytes: usize,
    /// `Changelog::max_bytes`, which limits the sum of `bytes` over the member's partitions of this topic.
    pub max_bytes: usize,
    /// With `Changelog::on_disk`: the partition's copy.
    pub disk: Option<DiskStatus>,
    /// Whether the state is being restored. The partition has no actor meanwhile.
    pub is_restoring: bool,
    /// The offsets of the changelog that the restore has yet to read, once that is known.
    pub remaining_offsets: Option<u64>,
    /// The number of the timer that keeps failing or repeating, for
    /// [`skip_timer`](crate::ConsumerHandle::skip_timer).
    pub failing_timer: Option<u32>,
    /// The oldest timer or expiry that could have fired by now, and has not.
    pub due_timer: Option<DueTimer>,
    /// With `Changelog::record_time`: the handled records that got the wall clock, because their timestamps
    /// were missing or in the future.
    pub untimed_records: u64,
    /// Whether the changelog was deleted or recreated since the restore, so that the state exists only in
    /// memory, or is gone.
    pub is_changelog_lost: bool,
}

/// The copy on disk of one partition's durable state. Its counts begin when the copy is opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DiskStatus {
    /// The size of its files.
    pub bytes: u64,
    /// The reads and writes of a key for which the cache of entries has sufficed.
    pub hits: u64,
    /// Those that have had to ask the copy, even if the key is not there either.
    pub misses: u64,
    /// Whether delivery waits, because the cache is full of writes that the copy lacks.
    pub is_behind: bool,
}

/// A timer or an expiry of durable state that waits although its time has come.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DueTimer {
    /// The name of the timer, or of the map whose value expires.
    pub name: String,
    /// Whether a value expires.
    pub is_expiry: bool,
    /// The time since it could have fired. With `Changelog::record_time`, that begins twice the grace after
    /// its own time.
    pub overdue: Duration,
    /// What keeps it from firing.
    pub waits_for: TimerWait,
    /// With [`TimerWait::Source`]: which partition is awaited and how far it has come, in words for people.
    pub source: Option<String>,
}

/// What a [`DueTimer`] waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TimerWait {
    /// The end of its partition's pause or stop.
    Resume,
    /// Its retry, because its call has failed.
    Retry,
    /// The brokers, which have yet to store earlier output of the partition.
    Output,
    /// The records that a source of `Subscription::fed_by` held at its time, and that are not forwarded yet.
    Source,
    /// The input that existed at its time.
    Input,
    /// The actor, which is busy with other calls or has not started.
    Actor,
}

impl TimerWait {
    /// The name in metrics and on the dashboard, such as `input`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Resume => "resume",
            Self::Retry => "retry",
            Self::Output => "output",
            Self::Source => "source",
            Self::Input => "input",
            Self::Actor => "actor",
        }
    }
}

/// Adds the claim's durable state to the status, if it has any.
pub(crate) fn add_state(status: &mut Status, claim: &OwnedPartition) {
    let Some(changelog) = &claim.settings.changelog else { return };
    let report = claim.state_report().clone();

    let state = StateStatus {
        changelog: changelog.to_string(),
        entries: report.entries,
        bytes: report.bytes,
        max_bytes: report.max_bytes,
        disk: report.disk.map(|disk| DiskStatus {
            bytes: disk.bytes,
            hits: disk.hits,
            misses: disk.misses,
            is_behind: disk.is_behind,
        }),
        is_restoring: report.restore.is_some(),
        remaining_offsets: report.restore.as_ref().and_then(|restore| restore.remaining),
        failing_timer: claim.failing_timer().map(|timer| timer.number),
        due_timer: due_timer(claim, &report, status.taken_ms),
        untimed_records: report.untimed_records,
        is_changelog_lost: report.changelog_lost.is_some(),
    };
    status.states.insert(claim.topic_partition.clone(), state);

    // The stop of a restore explains the loss itself.
    let lost_changelog = report.changelog_lost.filter(|_| report.restore.is_none()).map(|since| {
        Fault::new(FaultKind::ChangelogLost, describe_lost_changelog(changelog))
            .at(claim.topic_partition.clone(), claim.positions.acked())
            .lasting(millis(since), status.taken_ms)
            .failing_if(false)
    });
    let faults = [
        slow_restore(claim, changelog, status.taken_ms),
        failing_timer(claim, status.taken_ms),
        lost_changelog,
        stalled_source(status, claim, &report),
    ];
    status.faults.extend(faults.into_iter().flatten());
}

/// The fault of a source that holds up the claim's timers, unless `status` has it from another partition of
/// the topic.
fn stalled_source(status: &Status, claim: &OwnedPartition, report: &StateReport) -> Option<Fault> {
    let source = report.awaited_source.as_ref()?;
    let since = source.stalled_since?;

    let topic = &*claim.topic_partition.topic;
    if status.faults.iter().any(|fault| fault.is_about(FaultKind::SourceStalled, topic)) {
        return None;
    }

    // The source's owner fails if it is at fault. Otherwise one bad record would make the whole group
    // unready.
    let cause = format!("the timers of {topic} wait for {}", source.description);
    let fault = Fault::new(FaultKind::SourceStalled, cause).naming(topic);
    Some(fault.lasting(millis(since), status.taken_ms).failing_if(false))
}

fn due_timer(claim: &OwnedPartition, report: &StateReport, taken_ms: i64) -> Option<DueTimer> {
    let timer = report.next_timer.as_ref().filter(|_| report.restore.is_none())?;
    let overdue = u64::try_from(taken_ms.saturating_sub(timer.fires_at)).ok()?;

    let waits_for = if claim.gate.is_halted() {
        TimerWait::Resume
    } else if report.failing_timer.as_ref().is_some_and(|failing| failing.repeats_at.is_none()) {
        TimerWait::Retry
    } else if claim.positions.is_full() {
        TimerWait::Output
    } else if report.awaited_source.is_some() {
        TimerWait::Source
    } else if report.is_awaiting_input {
        TimerWait::Input
    } else {
        TimerWait::Actor
    };
    let source = report.awaited_source.as_ref().filter(|_| waits_for == TimerWait::Source);

    Some(DueTimer {
        name: timer.name.clone(),
        is_expiry: timer.is_expiry,
        overdue: Duration::from_millis(overdue),
        waits_for,
        source: source.map(|source| source.description.clone()),
    })
}

/// Whether a restore keeps the member from being ready.
pub(crate) fn is_loading(status: &Status) -> bool {
    status.faults.iter().any(|fault| fault.kind == FaultKind::StateRestoring)
}

fn slow_restore(claim: &OwnedPartition, changelog: &str, taken_ms: i64) -> Option<Fault> {
    let restore = claim.state_report().restore.clone()?;
    let fault = |kind, cause| {
        let fault = Fault::new(kind, cause).at(claim.topic_partition.clone(), claim.positions.acked());
        fault.lasting(millis(restore.since), taken_ms)
    };

    // The member must be ready, or a rolling deployment would never stop the members of the former group.
    if let Some(group) = &restore.former_group {
        let cause = format!(
            "the former group {group:?} still owns the partition, and writes to {changelog}; the partition \
             continues when the members of that group have stopped"
        );
        return Some(fault(FaultKind::FormerGroup, cause).failing_if(false));
    }

    let lasted = clock::now().duration_since(restore.since).unwrap_or_default();
    if claim.is_stopped_for_state() || (restore.has_copy && lasted < QUICK_RESTORE) {
        return None;
    }

    let mut cause = format!("it restores its state from {changelog}");
    if let Some(remaining) = restore.remaining {
        cause += &format!(", with {remaining} offsets left");
    }
    if let Some(obstacle) = &restore.obstacle {
        cause += &format!("; {obstacle}");
    }

    Some(fault(FaultKind::StateRestoring, cause).failing_if(restore.moved_at.elapsed() >= LONGEST_STANDSTILL))
}

fn failing_timer(claim: &OwnedPartition, taken_ms: i64) -> Option<Fault> {
    let timer = claim.failing_timer()?;
    let partition = &claim.topic_partition;

    let fault = Fault::new(FaultKind::TimerFailed, timer.describe(partition))
        .at(partition.clone(), timer.report.offset)
        .lasting(millis(timer.report.since), taken_ms)
        .failing_if(timer.report.began.elapsed() >= GRACE);
    Some(fault)
}
