//! Describes the durable state of the owned partitions, and its faults.

use std::time::Duration;

use kafka_troupe_proto::health::{Fault, FaultKind, GRACE, times};

use super::Status;
use crate::base::clock::{self, millis};
use crate::data::registry::OwnedPartition;

/// How long a restore may stand still. It waits up to 20 s, with default settings, for a crashed member's transaction.
const LONGEST_STANDSTILL: Duration = Duration::from_secs(30);
/// For so long, the member stays ready while it reads a changelog's tail, as after an abort.
const QUICK_RESTORE: Duration = Duration::from_secs(1);

/// The durable state of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StateStatus {
    /// The topic that stores the state.
    pub changelog: String,
    /// The values and timers in memory, as of at most a second ago.
    pub entries: u64,
    /// An estimate of their memory, which counts towards `Changelog::max_bytes`.
    pub bytes: usize,
    /// Whether the state is being restored. The partition has no actor meanwhile.
    pub is_restoring: bool,
    /// The offsets of the changelog that the restore has yet to read, once that is known.
    pub remaining_offsets: Option<u64>,
    /// The number of the timer that keeps failing, for [`skip_timer`](crate::ConsumerHandle::skip_timer).
    pub failing_timer: Option<u32>,
}

/// Adds the claim's durable state to the status, if it has any.
pub(super) fn add_state(status: &mut Status, claim: &OwnedPartition) {
    let Some(changelog) = &claim.credit.changelog else { return };
    let report = claim.state_report().clone();

    let state = StateStatus {
        changelog: changelog.to_string(),
        entries: report.entries,
        bytes: report.bytes,
        is_restoring: report.restore.is_some(),
        remaining_offsets: report.restore.as_ref().and_then(|restore| restore.remaining),
        failing_timer: claim.failing_timer().map(|timer| timer.number),
    };
    status.states.insert(claim.topic_partition.clone(), state);

    let faults = [slow_restore(claim, changelog, status.taken_ms), failing_timer(claim, status.taken_ms)];
    status.faults.extend(faults.into_iter().flatten());
}

/// Whether a restore keeps the member from being ready.
pub(super) fn is_loading(status: &Status) -> bool {
    status.faults.iter().any(|fault| fault.kind == FaultKind::StateRestoring)
}

fn slow_restore(claim: &OwnedPartition, changelog: &str, taken_ms: i64) -> Option<Fault> {
    let restore = claim.state_report().restore.clone()?;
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

    let fault = Fault::new(FaultKind::StateRestoring, cause)
        .at(claim.topic_partition.clone(), claim.positions.acked())
        .lasting(millis(restore.since), taken_ms)
        .failing_if(restore.moved_at.elapsed() >= LONGEST_STANDSTILL);
    Some(fault)
}

fn failing_timer(claim: &OwnedPartition, taken_ms: i64) -> Option<Fault> {
    let timer = claim.failing_timer()?;
    let partition = &claim.topic_partition;

    let cause = format!(
        "a timer has failed {}: {}; to give it up, use Skip timer in the dashboard, or call skip_timer({:?}, {}, {})",
        times(timer.report.attempts),
        timer.report.why,
        partition.topic,
        partition.partition,
        timer.number,
    );

    let fault = Fault::new(FaultKind::TimerFailed, cause)
        .at(partition.clone(), timer.report.offset)
        .lasting(millis(timer.report.since), taken_ms)
        .failing_if(timer.report.began.elapsed() >= GRACE);
    Some(fault)
}
