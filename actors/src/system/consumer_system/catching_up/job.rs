//! Runs a member until its group has committed all that existed at the start.
//!
//! A member's own partitions are not enough: after a crash, the others can belong to a dead member until its session
//! expires.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::try_join_all;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::health::GRACE;
use tokio::time::{Instant, sleep};

use super::goal::Log;
use super::{CatchUpError, Goal, POLL, Reminder, Scope, Wait, outcome};
use crate::base::sync::lock;
use crate::base::tasks::with_runtime;
use crate::system::consumer_system::{ConsumerHandle, ShutdownOutcome};

/// The interval between the commits of a member that has finished its share, and between its reads of the group.
const RECHECK: Duration = Duration::from_secs(1);

impl ConsumerHandle {
    /// Runs the member as a job: waits until every record that the subscribed topics hold now is handled and committed,
    /// and then [shuts down](Self::shutdown). Records that arrive meanwhile may be handled too. Call this at the end of
    /// `main`, in place of [`run_until_terminated`](Self::run_until_terminated), whose signals end the job early.
    ///
    /// In a group, the job also waits until the other members have committed their partitions, and takes over those of a
    /// member that leaves or dies. With retry topics, it waits out the delays of its records.
    ///
    /// # Errors
    /// [`CatchUpError::Stopped`] or [`CatchUpError::Missing`], once the member's other partitions are finished;
    /// [`CatchUpError::Ended`] after a signal or a failed start; [`CatchUpError::NotCommitted`]. The member has then shut
    /// down. After [`CatchUpError::ManualCommits`] it keeps running.
    pub async fn run_to_end(&self) -> Result<ShutdownOutcome, CatchUpError> {
        self.require_positions()?;
        let members = self.with_added().await;
        if !members
            .iter()
            .all(|it| it.config.auto_commit_enable || it.config.exactly_once || it.commit_after.is_some())
        {
            return Err(CatchUpError::ManualCommits);
        }
        let job = async {
            let finished = try_join_all(members.iter().map(|member| Job::new(member).run())).await;
            let outcome = self.leave(None, "the job has ended").await;
            match finished?.contains(&Share::Open) && !outcome.is_complete() {
                true => Err(CatchUpError::NotCommitted(outcome.cut_off.join("; "))),
                false => Ok(outcome),
            }
        };
        // A signal ends the member, and thereby the job. The runtime of the testkit has no signals.
        let signals = async {
            if self.ports.threads.are_own()
                && let Err(error) = self.run_until_terminated().await
                && self.start_error().is_none()
            {
                tracing::warn!(%error, "a signal will end the job without a commit");
            }
        };
        with_runtime(async { tokio::join!(job, signals).0 }).await
    }
}

/// The state of a member's own partitions, once their records are handled.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Share {
    Committed,
    /// A commit cannot reach the goal, because records are deferred or the log ends in a gap.
    Open,
}

struct Job<'a> {
    member: &'a ConsumerHandle,
    reminder: Reminder,
    /// Since when an open transaction has held up the job, and the text for the member's health.
    transaction: Arc<Mutex<Option<(Instant, String)>>>,
}

impl<'a> Job<'a> {
    fn new(member: &'a ConsumerHandle) -> Self {
        let job = Self { member, reminder: Reminder::new(), transaction: Arc::default() };
        let transaction = Arc::clone(&job.transaction);
        member.add_to_status(move |status| {
            if let Some((_, why)) = lock(&transaction).as_ref().filter(|(since, _)| since.elapsed() >= GRACE)
            {
                status.add_fault(format!("the job cannot end: {why}"));
            }
        });
        job
    }

    /// Finishes the subscribed topics, and then each stage of retries, whose ends include what the stage before has added.
    async fn run(mut self) -> Result<Share, CatchUpError> {
        let mut share = Share::Committed;
        for stage in 0.. {
            let mut goal = Goal::new(self.member, Scope::Stage(stage));
            if self.finish(&mut goal).await? == Share::Open {
                share = Share::Open;
            }
            if !goal.has_later_stage() {
                break;
            }
        }
        Ok(share)
    }

    async fn finish(&mut self, goal: &mut Goal) -> Result<Share, CatchUpError> {
        let mut idle_since = Instant::now();
        loop {
            while let Some(wait) = outcome(&goal.check().await?)? {
                self.note(wait);
                idle_since = Instant::now();
                sleep(POLL).await;
            }
            // the committer reports a failure, and the next round repeats the commit
            let _ = self.member.commit().await;
            let others = self.offsets_of_others(goal).await?;
            if !goal.waits().is_empty() {
                continue;
            }
            let wait = match (own_share(goal), unfinished_by_others(goal, &others)) {
                (Err(wait), _) => wait,
                (Ok(share), None) => return Ok(share),
                // Two members with open shares would wait for each other. The one that stays takes over this share.
                (Ok(Share::Open), Some(why)) if self.has_outlasted_sessions(idle_since).await => {
                    tracing::warn!(%why, "the job leaves the remaining partitions to their running owners");
                    return Ok(Share::Open);
                }
                (Ok(_), Some(wait)) => wait,
            };
            self.note(&wait);
            sleep(RECHECK).await;
        }
    }

    fn note(&mut self, wait: &Wait) {
        self.reminder.note(wait);
        let mut transaction = lock(&self.transaction);
        let since = transaction.take().map_or_else(Instant::now, |(since, _)| since);
        *transaction = matches!(wait, Wait::Transaction(..)).then(|| (since, wait.to_string()));
    }

    /// The committed offsets of the partitions that have an owner. The logs are listed afterwards, so that no valid offset
    /// is beyond their ends.
    async fn offsets_of_others(
        &self,
        goal: &mut Goal,
    ) -> Result<OrderedMap<TopicPartition, i64>, CatchUpError> {
        if unfinished_by_others(goal, &OrderedMap::new()).is_none() {
            return Ok(OrderedMap::new());
        }
        let view = self.member.group().await.unwrap_or_default();
        goal.list().await?;
        let owned = view.partitions.into_iter().filter(|it| !it.owner_member.is_empty());
        let offsets = owned.filter_map(|it| {
            Some((
                TopicPartition::new(it.topic, it.partition),
                it.committed_zookeeper.max(it.committed_kafka)?,
            ))
        });
        Ok(offsets.collect_tree())
    }

    /// Whether a member that was dead at `since` has lost its partitions by now.
    async fn has_outlasted_sessions(&self, since: Instant) -> bool {
        let session = self.member.status().await.ok().and_then(|status| status.snapshot.session);
        let timeout = session.map(|it| Duration::from_millis(it.negotiated_timeout_ms.into()));
        timeout.is_some_and(|timeout| !timeout.is_zero() && since.elapsed() >= timeout * 2)
    }
}

fn own_share(goal: &Goal) -> Result<Share, Wait> {
    let mut share = Share::Committed;
    for (key, log) in goal.logs() {
        let Ok(Log { claim: Some(claim), goal, .. }) = log else { continue };
        let (finished, committed) = (claim.positions.finished(), claim.commits.committed());
        if committed < finished.min(goal) {
            return Err(Wait::Other(format!("{key} is handled, but not committed")));
        }
        if committed < goal {
            share = Share::Open;
        }
    }
    Ok(share)
}

fn unfinished_by_others(goal: &Goal, committed: &OrderedMap<TopicPartition, i64>) -> Option<Wait> {
    goal.logs().find_map(|(key, log)| match log {
        Err(why) => Some(Wait::Other(format!("the end of {key} is unknown: {why}"))),
        Ok(Log { claim: None, start, goal, end, .. }) if start < goal => {
            let is_finished = committed.get(key).is_some_and(|offset| (goal..=end).contains(offset));
            (!is_finished).then(|| Wait::Other(format!("the owner of {key} has not committed offset {goal}")))
        }
        Ok(_) => None,
    })
}
