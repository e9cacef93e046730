//! Waits until a member has handled the records that exist now.
//!
//! | Module | Job |
//! |---|---|
//! | `late_assignment` | waits until a member of a broker group has its partitions |
//! | `scope` | chooses the logs, whose ends `services::log_ends` then lists |
//! | `elections` | asks a new leader which of the fetched records it has |
//! | `sources` | lets due timers wait for the sources of a fed topic, through `services::joins` |
//! | `goal` | compares the member's positions with those ends |
//! | `job` | also waits for commits, retries and other members, and then ends the member |
//! | `discovery` | makes a job wait until its member has found the topics of its filter |
//! | `timers` | makes a job wait for the timers of durable state |
//! | `obstacles` | finds the faults that end a job |

mod discovery;
mod elections;
mod goal;
mod job;
mod late_assignment;
mod obstacles;
mod scope;
#[cfg(feature = "state")]
mod sources;
mod timers;

use std::time::Duration;

use futures_util::future::try_join_all;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::config::Coordination;
use tokio::time::{Instant, sleep};

use super::ConsumerHandle;
use crate::base::tasks::with_runtime;
use crate::services::log_ends::Requests;
pub(crate) use goal::{Goal, POLL_INTERVAL, Wait};
pub use job::Job;
use late_assignment::until_assigned;
pub(crate) use scope::Scope;

/// The interval between the log lines of a long wait.
const REMINDER_INTERVAL: Duration = Duration::from_secs(30);

/// Why a member has not caught up, or a job has not reached its end.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CatchUpError {
    /// A failure has stopped a partition before its end.
    #[error("{partition} is stopped at offset {offset}: {why}")]
    #[non_exhaustive]
    Stopped {
        /// The stopped partition.
        partition: TopicPartition,
        /// The offset of the record that failed or cannot be read.
        offset: i64,
        /// The failure.
        why: String,
    },
    /// A subscribed topic or a chosen partition has been missing for 15 s, or the time of
    /// [`Job::wait_for_operator`].
    #[error(
        "{0} does not exist, or an ACL hides it; correct the name, create it, or grant Describe and Read on \
         it"
    )]
    Missing(String),
    /// The partition is not assigned to this member.
    #[error("{0} is not assigned to this member; wait for it on its owner")]
    NotOwned(TopicPartition),
    /// The member failed to start, the group coordinator refused it, or a signal or a shutdown ended it
    /// first. The text gives the cause.
    #[error("the member ended before it had caught up: {0}")]
    Ended(String),
    /// A job has handled its records, but the last flush or commit did not finish. The next run repeats those
    /// records.
    #[error("the job's last records are not committed: {0}")]
    NotCommitted(String),
    /// A job cannot run, because the application commits its offsets itself. The member keeps running.
    #[error(
        "run_to_end needs automatic commits; set auto.commit.enable=true, or run \
         member.job().commit_with(..), which calls your own commit"
    )]
    ManualCommits,
    /// A job cannot run, because it has no group and no start was chosen. The member keeps running.
    #[error(
        "a job without a group would start at the end and handle nothing; set auto.offset.reset=earliest, or \
         call Builder::start_offsets"
    )]
    NoStart,
    /// The member belongs to a share group, and has no position that could reach the end of a log.
    #[error(
        "a member of a share group has no position to catch up with; watch the lag in Status::share instead"
    )]
    ShareGroup,
    /// A job cannot finish a partition until an operator acts, for example by creating a topic, granting an
    /// ACL or skipping a timer that keeps failing. The job ends with this error after 15 s, or the time of
    /// [`Job::wait_for_operator`], if:
    ///
    /// - Output or a dead letter is refused, because its topic is missing, an ACL denies it, or the record is
    ///   rejected.
    /// - A partition cannot be read, because an ACL denies it or its changelog, a message is too large, or a
    ///   reset is forbidden.
    /// - An ACL denies reading or committing offsets, or other clients use the group's name.
    /// - A timer that the job must commit keeps failing.
    /// - The failure policy still holds a record that has been failing for five minutes.
    #[error("{partition} cannot be finished: {why}")]
    #[non_exhaustive]
    Blocked {
        /// The first blocked partition.
        partition: TopicPartition,
        /// The cause, with its remedy.
        why: String,
    },
    /// A job has not finished [within](Job::within) its time. The text says what it was waiting for.
    #[error("the job has reached its deadline: {0}")]
    Deadline(String),
    /// A job has handled its records, but `on_revoked` or a listener could not store its state at the
    /// shutdown, because it failed, panicked or was late. If that has prevented a commit, the error is
    /// [`NotCommitted`](Self::NotCommitted) instead.
    #[error("the job has handled its records, but {0}")]
    ReleaseFailed(String),
}

impl ConsumerHandle {
    /// Waits until this member and its [added](Self::subscribe) members have handled every record that their
    /// partitions hold now, and have stored its output. A record that was skipped, dead-lettered or moved to
    /// a retry topic counts as handled. A topic with `fed_by` follows its sources, so what this member has
    /// forwarded to its own partitions is handled too. Only the topics that the member has discovered so far
    /// count.
    ///
    /// The wait outlasts the first join, rebalances, pauses and outages, so wrap it in a timeout if you need
    /// a limit. With `read_committed` it also outlasts the transactions that are open now. Other members'
    /// partitions do not count, and after a crash those include the dead process's own share. To finish
    /// a topic, use [`job`](Self::job) instead.
    ///
    /// # Errors
    /// [`CatchUpError::Stopped`], [`CatchUpError::Missing`], or [`CatchUpError::Blocked`] if a rebalance
    /// listener has panicked before it chose a start, once all other partitions have caught up;
    /// [`CatchUpError::Ended`].
    pub async fn caught_up(&self) -> Result<(), CatchUpError> {
        let members = self.with_added();
        let waits = members.iter().map(Self::reach_subscribed);

        try_join_all(waits).await?;
        Ok(())
    }

    /// Waits until one partition has [caught up](Self::caught_up): all records that it holds now are handled.
    ///
    /// # Errors
    /// [`CatchUpError::NotOwned`] if the partition is not assigned to this member, or is revoked during the
    /// wait; [`CatchUpError::Stopped`]; [`CatchUpError::Ended`].
    pub async fn partition_caught_up(&self, topic: &str, partition: i32) -> Result<(), CatchUpError> {
        let partition = TopicPartition::new(topic, partition);

        match self.reach_on_owner(&partition).await {
            Err(CatchUpError::NotOwned(_)) => {}
            outcome => return outcome,
        }

        let members = self.with_added();
        try_join_all(members.iter().map(until_assigned)).await?;
        self.reach_on_owner(&partition).await
    }

    /// Waits until the partition has caught up, if this member or an added one owns it.
    async fn reach_on_owner(&self, partition: &TopicPartition) -> Result<(), CatchUpError> {
        for member in self.with_added() {
            match member.reach(Scope::Partition(partition.clone(), Requests::Own)).await {
                Err(CatchUpError::NotOwned(_)) => {}
                outcome => return outcome,
            }
        }

        Err(CatchUpError::NotOwned(partition.clone()))
    }

    /// Waits until this member alone has caught up with its subscribed topics, each fed topic after its
    /// sources.
    async fn reach_subscribed(&self) -> Result<(), CatchUpError> {
        until_assigned(self).await?;
        let mut outcome = self.reach(Scope::Stage(0)).await;

        // A failure is reported once all other partitions have caught up.
        for topics in self.fed_topics.in_stages(self.fed_topics.topics()) {
            outcome = outcome.and(self.reach(Scope::Topics(topics)).await);
        }
        outcome
    }

    /// Waits until this member alone has caught up with the logs of `scope`.
    pub(super) async fn reach(&self, scope: Scope) -> Result<(), CatchUpError> {
        self.require_positions()?;

        let mut goal = Goal::new(self, scope);
        let mut reminder = Reminder::new();

        loop {
            let waits = goal.check().await?;
            let Some(wait) = next_wait(&waits)? else { return Ok(()) };

            reminder.note(wait);
            with_runtime(async { sleep(POLL_INTERVAL).await }).await;
        }
    }

    /// Fails for a member of a share group, which has no positions to compare.
    fn require_positions(&self) -> Result<(), CatchUpError> {
        if self.config.coordination == Coordination::Share {
            return Err(CatchUpError::ShareGroup);
        }
        Ok(())
    }

    /// The number of partitions that the member has last seen in a topic.
    pub(crate) fn partition_count(&self, topic: &str) -> usize {
        self.registry.partition_count(topic).map_or(0, |count| count.get() as usize)
    }

    /// Waits for the end of a member whose actor has stopped.
    pub(crate) async fn why_ended(&self) -> CatchUpError {
        let outcome = self.life.over().await;
        let cause = outcome.cut_off.into_iter().next();
        CatchUpError::Ended(cause.unwrap_or_else(|| "it was shut down".to_owned()))
    }
}

/// What to wait for, if anything. A failure ends the wait only once the other partitions have finished.
fn next_wait(waits: &[Wait]) -> Result<Option<&Wait>, CatchUpError> {
    let have_all_failed = waits.iter().all(|wait| matches!(wait, Wait::Failed(_)));

    match Wait::most_relevant(waits) {
        Some(Wait::Failed(error)) if have_all_failed => Err(error.clone()),
        wait => Ok(wait),
    }
}

/// Logs what a long wait is for.
pub(crate) struct Reminder {
    /// The time of the last log line, or the beginning of the wait.
    quiet_since: Instant,
}

impl Reminder {
    pub(crate) fn new() -> Self {
        Self { quiet_since: Instant::now() }
    }

    /// Logs `why`, unless the last line or the beginning of the wait is less than [`REMINDER_INTERVAL`] ago.
    pub(crate) fn note(&mut self, why: &Wait) {
        if self.quiet_since.elapsed() < REMINDER_INTERVAL {
            return;
        }
        self.quiet_since = Instant::now();

        match why {
            Wait::Behind { .. } => tracing::info!(%why, "the member has not caught up yet"),
            _ => tracing::warn!(%why, "the member has not caught up yet"),
        }
    }
}
