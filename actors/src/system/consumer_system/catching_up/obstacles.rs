//! The faults that a job does not wait out, because they last until an operator acts.
//!
//! A service keeps retrying them, and its health calls the operator. Nobody watches the health of a job, so
//! it must end.

use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use tokio::time::Instant;

use super::CatchUpError;
use crate::data::registry::OwnedPartition;

/// How long a job waits for a held record. The policy then gives up one in five minutes, and each further
/// one takes twice as long, so a run of bad records would keep the job for days.
const LONGEST_HOLD: Duration = Duration::from_secs(300);

/// Why a partition cannot be finished.
pub(super) struct Obstacle {
    standing: Standing,
    why: String,
}

/// How far a partition with an obstacle has come. A change restarts the [`ObstacleTimer`].
///
/// A failure policy that gives up one rejected record after another always has an obstacle, but keeps
/// changing this. Such a partition makes progress, so the job must not end.
#[derive(Clone, PartialEq, Eq)]
struct Standing {
    partition: TopicPartition,
    /// The offset of the record whose output is refused.
    input: Option<i64>,
    committed: Option<i64>,
    /// The number of the timer that is the obstacle.
    timer: Option<u32>,
    /// The time that a repeating timer has reached.
    timer_time: Option<i64>,
}

impl Obstacle {
    /// `offset_refusal` says why the partition's offset cannot be read or committed.
    pub(super) fn find(
        partition: &TopicPartition,
        claim: Option<&OwnedPartition>,
        offset_refusal: Option<&String>,
    ) -> Option<Self> {
        let output = claim.and_then(|claim| claim.positions.with(|outbox| outbox.lasting_report()));
        let standing = Standing {
            partition: partition.clone(),
            input: output.as_ref().map(|report| report.offset),
            committed: claim.map(|claim| claim.commits.committed()),
            timer: None,
            timer_time: None,
        };

        let why = if let Some(report) = output {
            format!("at offset {}, {}", report.offset, report.why)
        } else if let Some(refusal) = offset_refusal {
            refusal.clone()
        } else {
            let claim = claim?;
            claim
                .problems
                .lasting_fetch_failure()
                .or_else(|| what_state_lacks(claim))
                .or_else(|| long_hold(claim))?
        };
        Some(Self { standing, why })
    }

    /// The timer that keeps failing or repeating, if that keeps the claim from its goal.
    pub(super) fn of_timer(claim: &OwnedPartition, awaits_only_timers: bool) -> Option<Self> {
        let timer = claim.failing_timer().filter(|timer| awaits_only_timers || timer.holds_up_records)?;
        let partition = claim.topic_partition.clone();
        let why = timer.describe(&partition);

        // Further records may be committed meanwhile, which brings the timer no nearer to its end.
        let standing = Standing {
            partition,
            input: None,
            committed: None,
            timer: Some(timer.number),
            timer_time: timer.repeats_at,
        };
        Some(Self { standing, why })
    }
}

/// Describes the record that the failure policy has held for too long, if there is one.
fn long_hold(claim: &OwnedPartition) -> Option<String> {
    let held =
        claim.retried().filter(|retried| retried.is_held && retried.began.elapsed() >= LONGEST_HOLD)?;

    Some(format!(
        "at offset {}, {}; the record is held, because no call succeeds; after an outage, run the job again; \
         if the records are bad, mark their error with .permanent(), or call give_up_at_once() on the policy",
        held.offset, held.why
    ))
}

/// The ACL or the room that the claim's durable state lacks.
///
/// Only a join counts as full. A job with other durable state waits for room, which expiries in other
/// partitions can make.
fn what_state_lacks(claim: &OwnedPartition) -> Option<String> {
    if !claim.has_state() {
        return None;
    }
    let report = claim.state_report().clone();

    match report.restore {
        Some(restore) => restore.obstacle.filter(|_| restore.is_denied),
        None => claim.retried().filter(|_| report.is_full_join).map(|retried| retried.why),
    }
}

/// Gives obstacles time to pass, for example for a topic that is just being created.
pub(super) struct ObstacleTimer {
    patience: Duration,
    standings: Vec<Standing>,
    /// When `standings` last changed.
    since: Option<Instant>,
}

impl ObstacleTimer {
    pub(super) fn new(patience: Duration) -> Self {
        Self { patience, standings: Vec::new(), since: None }
    }

    /// Fails once the same `obstacles` have been all that is left for too long. `None` means that other work
    /// is left.
    pub(super) fn check(&mut self, obstacles: Option<Vec<Obstacle>>) -> Result<(), CatchUpError> {
        let obstacles = obstacles.unwrap_or_default();

        let standings = Vec::from_iter(obstacles.iter().map(|obstacle| obstacle.standing.clone()));
        if standings != self.standings {
            self.standings = standings;
            self.since = Some(Instant::now());
        }

        let is_overdue = self.since.is_some_and(|since| since.elapsed() >= self.patience);
        match obstacles.into_iter().next() {
            Some(Obstacle { standing, why }) if is_overdue => {
                Err(CatchUpError::Blocked { partition: standing.partition, why })
            }
            _ => Ok(()),
        }
    }
}
