//! Runs a member until its group has committed all that existed at the start.
//!
//! A member's own partitions are not enough: after a crash, the others can belong to a dead member until its session
//! expires.

use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::{BoxFuture, try_join_all};
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::health::{Fault, FaultKind, GRACE, Health};
use tokio::time::{Instant, sleep, timeout};

use super::goal::Log;
use super::obstacles::Patience;
use super::{CatchUpError, Goal, POLL, Reminder, Scope, Wait, outcome};
use crate::base::sync::lock;
use crate::base::tasks::with_runtime;
use crate::data::record::{HandlerError, HandlerResult};
use crate::system::consumer_system::{ConsumerHandle, ShutdownOutcome};

/// The interval between the commits of a member that has finished its share, and between its reads of the group.
const RECHECK: Duration = Duration::from_secs(1);

type Commit = Box<dyn FnMut() -> BoxFuture<'static, HandlerResult> + Send>;

impl ConsumerHandle {
    /// Runs the member as a job: waits until every record that the subscribed topics hold now is handled and committed,
    /// and then [shuts down](Self::shutdown). Records that arrive meanwhile may be handled too. Call this at the end of
    /// `main`, in place of [`run_until_terminated`](Self::run_until_terminated), whose signals end the job early.
    ///
    /// In a group, the job also waits until the other members have committed their partitions, and takes over those of a
    /// member that leaves or dies. It waits out the delays of retry topics, and any fault that can pass. For a deadline or
    /// for manual commits, use [`job`](Self::job).
    ///
    /// # Errors
    /// [`CatchUpError::Stopped`], [`CatchUpError::Missing`] or [`CatchUpError::Blocked`], once the member's other
    /// partitions are finished; [`CatchUpError::Ended`] after a signal or a failed start; [`CatchUpError::NotCommitted`].
    /// The member has then shut down. After [`CatchUpError::ManualCommits`] it keeps running.
    pub async fn run_to_end(&self) -> Result<ShutdownOutcome, CatchUpError> {
        self.job().run().await
    }

    /// Returns a job like that of [`run_to_end`](Self::run_to_end), which can have a deadline and its own commits.
    pub fn job(&self) -> Job {
        Job { member: self.clone(), limit: None, commit: None }
    }
}

/// Runs a member until its group has finished the records that exist now. Created by [`ConsumerHandle::job`].
///
/// ```no_run
/// # async fn run(member: kafka_troupe_actors::ConsumerHandle) -> anyhow::Result<()> {
/// member.job().within(std::time::Duration::from_secs(3600)).run().await?;
/// # Ok(())
/// # }
/// ```
#[must_use = "call `run`"]
pub struct Job {
    member: ConsumerHandle,
    limit: Option<Duration>,
    /// Locked, because added members share it.
    commit: Option<tokio::sync::Mutex<Commit>>,
}

impl Job {
    /// Ends the job with [`CatchUpError::Deadline`] if it is not finished after `limit`. The member then shuts down as
    /// usual, which takes further time, and the next run continues at its commits.
    pub fn within(mut self, limit: Duration) -> Self {
        self.limit = Some(limit);
        self
    }

    /// Lets the job run with `enable.auto.commit=false`. The job calls `commit` whenever the member has handled the records
    /// of its partitions, so possibly many times. That call must store what the handlers have buffered, and then
    /// [commit](ConsumerHandle::commit) the offsets in the group. Its error ends the job with
    /// [`CatchUpError::NotCommitted`].
    pub fn commit_with<F, E>(mut self, mut commit: impl FnMut() -> F + Send + 'static) -> Self
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<HandlerError>,
    {
        let erased: Commit = Box::new(move || {
            let committed = commit();
            Box::pin(async move { committed.await.map_err(Into::into) })
        });

        self.commit = Some(erased.into());
        self
    }

    /// Runs the job, and shuts the member down.
    ///
    /// # Errors
    /// Those of [`ConsumerHandle::run_to_end`], and [`CatchUpError::Deadline`].
    pub async fn run(self) -> Result<ShutdownOutcome, CatchUpError> {
        let member = &self.member;
        member.require_positions()?;

        let members = member.with_added().await;
        if self.commit.is_none() && !members.iter().all(commits_by_itself) {
            return Err(CatchUpError::ManualCommits);
        }

        let job = async {
            let finished = self.finish_in_time(&members).await;
            let outcome = member.leave(None, "the job has ended").await;

            match finished?.contains(&Share::Open) && !outcome.is_complete() {
                true => Err(CatchUpError::NotCommitted(outcome.cut_off.join("; "))),
                false => Ok(outcome),
            }
        };
        // A signal ends the member, and thereby the job. The runtime of the testkit has no signals.
        let signals = async {
            if member.ports.threads.are_own()
                && let Err(error) = member.run_until_terminated().await
                && member.start_error().is_none()
            {
                tracing::warn!(%error, "a signal will end the job without a commit");
            }
        };
        with_runtime(async { tokio::join!(job, signals).0 }).await
    }

    async fn finish_in_time(&self, members: &[ConsumerHandle]) -> Result<Vec<Share>, CatchUpError> {
        let mut parts = Vec::from_iter(members.iter().map(|member| Part::new(self, member)));
        let finished = self.finish(&mut parts);

        let Some(limit) = self.limit else { return finished.await };
        if let Ok(result) = timeout(limit, finished).await {
            return result;
        }

        let mut causes = Vec::from_iter(parts.iter().filter_map(|part| part.waits_for.clone()));
        if let Health::Failing { why } = self.member.health().await {
            causes.extend(why);
        }
        Err(CatchUpError::Deadline(causes.join("; ")))
    }

    async fn finish(&self, parts: &mut [Part<'_>]) -> Result<Vec<Share>, CatchUpError> {
        let finished = try_join_all(parts.iter_mut().map(Part::run)).await;

        // without automatic commits, the shutdown would not keep the work in the other partitions
        if let Err(CatchUpError::Stopped { .. } | CatchUpError::Missing(_) | CatchUpError::Blocked { .. }) =
            finished
            && let Err(error) = self.commit_manually().await
        {
            tracing::warn!(%error, "the next run repeats the records that this job has finished");
        }
        finished
    }

    /// Calls the application's commit, if it has one.
    async fn commit_manually(&self) -> Result<(), CatchUpError> {
        let Some(commit) = &self.commit else { return Ok(()) };
        let mut commit = commit.lock().await;

        commit().await.map_err(|error| CatchUpError::NotCommitted(format!("{error:#}")))
    }
}

impl fmt::Debug for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Job").field("limit", &self.limit).finish_non_exhaustive()
    }
}

fn commits_by_itself(member: &ConsumerHandle) -> bool {
    member.config.auto_commit_enable || member.config.exactly_once || member.commit_after.is_some()
}

/// The state of a member's own partitions, once their records are handled.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Share {
    Committed,
    /// A commit cannot reach the goal, because records are deferred or the log ends in a gap.
    Open,
}

/// The part of a job that one member runs: the first, or one that was added to it.
struct Part<'a> {
    job: &'a Job,
    member: &'a ConsumerHandle,
    reminder: Reminder,
    patience: Patience,
    /// `None` once the member has finished.
    waits_for: Option<String>,
    /// Since when an open transaction has held up the job, and the text for the member's health.
    transaction: Arc<Mutex<Option<(Instant, String)>>>,
}

impl<'a> Part<'a> {
    fn new(job: &'a Job, member: &'a ConsumerHandle) -> Self {
        let part = Self {
            job,
            member,
            reminder: Reminder::new(),
            patience: Patience::default(),
            waits_for: Some("the brokers have not responded yet".to_owned()),
            transaction: Arc::default(),
        };

        let transaction = Arc::clone(&part.transaction);
        member.add_to_status(move |status| {
            if let Some((_, why)) = lock(&transaction).as_ref().filter(|(since, _)| since.elapsed() >= GRACE)
            {
                let sentence = format!("the job cannot end: {why}");
                status.faults.push(Fault::of_member(FaultKind::OpenTransaction, sentence));
            }
        });
        part
    }

    /// Finishes the subscribed topics, and then each stage of retries, whose ends include what the stage before has added.
    async fn run(&mut self) -> Result<Share, CatchUpError> {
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

        self.waits_for = None;
        Ok(share)
    }

    async fn finish(&mut self, goal: &mut Goal) -> Result<Share, CatchUpError> {
        let mut idle_since = Instant::now();
        loop {
            while let Some(wait) = outcome(&goal.check().await?)? {
                self.note(wait);
                self.patience.check(goal.obstacles())?;
                idle_since = Instant::now();
                sleep(POLL).await;
            }

            self.commit().await?;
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
            self.patience.check(goal.obstacles())?;
            sleep(RECHECK).await;
        }
    }

    async fn commit(&mut self) -> Result<(), CatchUpError> {
        self.waits_for = Some("the commit has not finished".to_owned());
        if self.job.commit.is_some() {
            return self.job.commit_manually().await;
        }

        // the committer reports a failure, and the next round repeats the commit
        let _ = self.member.commit().await;
        Ok(())
    }

    fn note(&mut self, wait: &Wait) {
        self.reminder.note(wait);
        self.waits_for = Some(wait.to_string());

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
        let Ok(log) = log else { continue };
        if log.is_uncommitted() {
            return Err(Wait::Other(format!("{key} is handled, but not committed")));
        }

        if log.claim.is_some_and(|claim| claim.commits.committed() < log.goal) {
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
