//! Runs a member until its group has committed all that existed at the start.
//!
//! A member's own partitions are not enough: after a crash, the others can belong to a dead member until its
//! session expires.

use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::{BoxFuture, try_join_all};
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::health::{Fault, FaultKind, GRACE, Health};
use tokio::time::{Instant, sleep, timeout};

use super::discovery::until_discovered;
use super::goal::Log;
use super::obstacles::ObstacleTimer;
use super::timers::{FindDoubtfulOwner, StalledSources};
use super::{CatchUpError, Goal, POLL_INTERVAL, Reminder, Scope, Wait, next_wait};
use crate::base::clock;
use crate::base::sync::lock;
use crate::base::tasks::with_runtime;
use crate::data::record::{HandlerError, HandlerResult};
use crate::system::consumer_system::control::offsets::CommitAutomatically;
use crate::system::consumer_system::{ConsumerHandle, ShutdownOutcome};

/// The interval between the commits of a member that has finished its partitions, and between its reads of
/// the group.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

type ManualCommit = Box<dyn FnMut() -> BoxFuture<'static, HandlerResult> + Send>;

impl ConsumerHandle {
    /// Runs the member as a job: waits until every record that the subscribed topics hold now is handled and
    /// committed, and then [shuts down](Self::shutdown). Records that arrive meanwhile may be handled too.
    /// Call this at the end of `main`, in place of [`run_until_terminated`](Self::run_until_terminated),
    /// whose signals end the job early.
    ///
    /// In a group, the job also waits until the other members have committed their partitions, and takes over
    /// those of a member that leaves or dies. It waits out delays, also those of retry topics, and any fault
    /// that can pass. For a deadline or for manual commits, use [`job`](Self::job).
    ///
    /// With durable state, each member also commits those timers and expiries of its partitions that could
    /// fire at its start. With `fed_by`, the job ends only after the actors have handled what was forwarded.
    ///
    /// # Errors
    /// [`CatchUpError::Stopped`], [`CatchUpError::Missing`] or [`CatchUpError::Blocked`], once the member's
    /// other partitions are finished; [`CatchUpError::Ended`] after a signal or a failed start;
    /// [`CatchUpError::NotCommitted`]; [`CatchUpError::ReleaseFailed`].
    /// The member has then shut down. After [`CatchUpError::ManualCommits`] it keeps running.
    pub async fn run_to_end(&self) -> Result<ShutdownOutcome, CatchUpError> {
        self.job().run().await
    }

    /// Returns a job like that of [`run_to_end`](Self::run_to_end), which can have a deadline and its own
    /// commits.
    pub fn job(&self) -> Job {
        Job { member: self.clone(), limit: None, patience: None, commit: None }
    }
}

/// Runs a member until its group has finished the records that exist now. Created by [`ConsumerHandle::job`].
///
/// ```no_run
/// # async fn run(member: kafka_troupe::ConsumerHandle) -> anyhow::Result<()> {
/// member.job().within(std::time::Duration::from_secs(3600)).run().await?;
/// # Ok(())
/// # }
/// ```
///
/// - A pulled stream ends with the job. With `pull_with_acks`, the job first waits until the loop has
///   acknowledged its last records. With `pull`, the records that the program still holds are left to the
///   next run.
/// - Deferred records are flushed at the shutdown. Windows that stay open are left to the next run.
/// - With durable state, each member commits the timers and expiries of its partitions that could fire at its
///   start, and waits until a dead member has lost its partitions. If the group has static members, that
///   takes one session timeout, so give the job the same timeout as them.
/// - With `fed_by`, the job finishes the sources first, and then what they have forwarded. If a source is
///   missing, or the job's own partition of it is stopped or blocked, the job handles what was forwarded and
///   fails. It also fails if the join's state stays full.
///
/// A fault that needs an operator ends the job with a [`CatchUpError`]. The job waits while servers are
/// unreachable, replicas are missing, a partition stalls or cannot be claimed, or an actor restarts. It also
/// waits while a handler cannot start, and while a call, a decoder, a listener or `on_assigned` is late or is
/// retried. It handles the records of co-partitioned topics that are separated, as a service does.
///
/// A member cannot commit up to the end of its partitions if it defers records, or if a log ends in a gap.
/// Two such members would wait for each other for ever. Such a member therefore waits for the others for only
/// two session timeouts, and then ends with a warning. The others finish the work.
#[must_use = "call `run`"]
pub struct Job {
    member: ConsumerHandle,
    limit: Option<Duration>,
    /// Set by [`Job::wait_for_operator`].
    patience: Option<Duration>,
    /// The closure of [`Job::commit_with`]. It is locked, because the members that were added to `member`
    /// call it too.
    commit: Option<tokio::sync::Mutex<ManualCommit>>,
}

impl Job {
    /// Ends the job with [`CatchUpError::Deadline`] if it is not finished after `limit`. The member then
    /// shuts down as usual, which takes further time, and the next run continues at its commits.
    pub fn within(mut self, limit: Duration) -> Self {
        self.limit = Some(limit);
        self
    }

    /// Sets how long the job waits for an operator before it ends with [`CatchUpError::Missing`] or
    /// [`CatchUpError::Blocked`] (default 15 s). Raise this if its topics or their ACLs may be created after
    /// it has started. With `Duration::MAX`, only [`within`](Self::within) ends that wait.
    ///
    /// The job then also waits so long before it ends with [`CatchUpError::Stopped`] for durable state that
    /// cannot be used, such as a missing changelog.
    pub fn wait_for_operator(mut self, limit: Duration) -> Self {
        self.patience = Some(limit);
        self
    }

    /// Lets the job run with `enable.auto.commit=false`. The job calls `commit` whenever the member has
    /// handled the records of its partitions, so possibly many times. That call must store what the handlers
    /// have buffered, and commit it. Handlers continue meanwhile, so use
    /// [`Offsets::flush_and_commit`](crate::Offsets::flush_and_commit), which commits only what is stored.
    /// Its error ends the job with [`CatchUpError::NotCommitted`].
    pub fn commit_with<F, E>(mut self, mut commit: impl FnMut() -> F + Send + 'static) -> Self
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<HandlerError>,
    {
        let erased: ManualCommit = Box::new(move || {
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

        let members = member.with_added();
        if !members.iter().all(|member| member.has_start) {
            return Err(CatchUpError::NoStart);
        }
        if self.commit.is_none() && !members.iter().all(ConsumerHandle::commits_automatically) {
            return Err(CatchUpError::ManualCommits);
        }

        let job = async {
            let finished = self.finish_in_time(&members).await;
            let shutdown_deadline = None;
            let outcome = member.leave(shutdown_deadline, "the job has ended").await;

            let needed_final_commit = finished?.contains(&OwnOffsets::ShortOfGoal);
            if needed_final_commit && !outcome.is_complete() {
                return Err(CatchUpError::NotCommitted(outcome.cut_off.join("; ")));
            }
            if let Some(why) = outcome.release_failure {
                return Err(CatchUpError::ReleaseFailed(why));
            }
            Ok(outcome)
        };

        // A signal ends the member, and thereby the job. The runtime of the testkit has no signals.
        let signals = async {
            if member.ports.threads.are_own()
                && let Err(error) = member.shut_down_on_signal().await
                && member.start_error().is_none()
            {
                tracing::warn!(%error, "a signal will end the job without a commit");
            }
        };

        let (result, ()) = with_runtime(async { tokio::join!(job, signals) }).await;
        result
    }

    /// Runs the part of each of the `members`, within the job's limit. A missed deadline says what they were
    /// waiting for.
    async fn finish_in_time(&self, members: &[ConsumerHandle]) -> Result<Vec<OwnOffsets>, CatchUpError> {
        let mut parts = Vec::from_iter(members.iter().map(|member| MemberJob::new(self, member)));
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

    async fn finish(&self, parts: &mut [MemberJob<'_>]) -> Result<Vec<OwnOffsets>, CatchUpError> {
        let finished = try_join_all(parts.iter_mut().map(MemberJob::run)).await;

        // without automatic commits, the shutdown would not keep the work in the other partitions
        let has_finished_the_rest = finished.as_ref().is_err_and(needs_operator);
        if has_finished_the_rest && let Err(error) = self.commit_manually().await {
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

/// Whether the error is one that a job returns only after it has finished its other partitions.
fn needs_operator(error: &CatchUpError) -> bool {
    matches!(error, CatchUpError::Stopped { .. } | CatchUpError::Missing(_) | CatchUpError::Blocked { .. })
}

/// Whether the commits of a member's own partitions have reached their goals, once the records are handled.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OwnOffsets {
    Committed,
    /// A commit cannot reach the goal, because records are deferred or held, or the log ends in a gap.
    ShortOfGoal,
}

/// The part of a job that one member runs: the first, or one that was added to it.
struct MemberJob<'a> {
    job: &'a Job,
    member: &'a ConsumerHandle,
    began: Instant,
    reminder: Reminder,
    obstacle_timer: ObstacleTimer,
    stalled_sources: Option<StalledSources>,
    /// The cause to report if the job misses its deadline; `None` once the member has finished.
    waits_for: Option<String>,
    /// Shared with the member's status, which reports a long wait as a fault.
    transaction: Arc<Mutex<Option<TransactionWait>>>,
}

/// An open transaction that holds up the job.
struct TransactionWait {
    since: Instant,
    /// The text for the member's health.
    why: String,
}

impl<'a> MemberJob<'a> {
    fn new(job: &'a Job, member: &'a ConsumerHandle) -> Self {
        let part = Self {
            job,
            member,
            began: Instant::now(),
            reminder: Reminder::new(),
            obstacle_timer: ObstacleTimer::new(job.patience.unwrap_or(GRACE)),
            stalled_sources: None,
            waits_for: Some("the brokers have not responded yet".to_owned()),
            transaction: Arc::default(),
        };

        member.life.mark_as_job();

        let transaction = Arc::clone(&part.transaction);
        member.add_to_status(move |status| {
            if let Some(TransactionWait { since, why }) = &*lock(&transaction)
                && since.elapsed() >= GRACE
            {
                let sentence = format!("the job cannot end: {why}");
                status.faults.push(Fault::of_member(FaultKind::OpenTransaction, sentence));
            }
        });

        part
    }

    /// Finishes the subscribed topics, and then each stage of retry topics and fed topics.
    ///
    /// A stage's ends are listed only after the stage before has finished, so they include the records that
    /// it has added.
    async fn run(&mut self) -> Result<OwnOffsets, CatchUpError> {
        let mut offsets = OwnOffsets::Committed;
        let began = clock::millis(clock::now());
        until_discovered(self.member, |wait| self.report_wait(wait)).await?;

        for stage in 0.. {
            let goal = Goal::new(self.member, Scope::Stage(stage)).with_second_answer();
            let mut goal = goal.with_patience(self.job.patience).with_timers_until(began);
            let finished = self.finish(&mut goal).await;
            if finished.as_ref().is_err_and(needs_operator) {
                self.finish_fed_topics_after(stage).await;
            }

            let stage_offsets = finished?;
            if stage_offsets == OwnOffsets::ShortOfGoal {
                offsets = OwnOffsets::ShortOfGoal;
            }

            if !goal.has_later_stage() {
                break;
            }
        }

        self.waits_for = None;
        Ok(offsets)
    }

    /// Waits until this member has handled and committed its partitions of `goal`, and the other members
    /// theirs.
    async fn finish(&mut self, goal: &mut Goal) -> Result<OwnOffsets, CatchUpError> {
        let mut idle_since = Instant::now();

        loop {
            if !self.has_handled_records(goal).await? {
                idle_since = Instant::now();
                sleep(POLL_INTERVAL).await;
                continue;
            }

            self.commit().await?;
            let others = self.offsets_of_others(goal).await?;
            let doubtful_owner = self.doubtful_owner(goal).await;

            // a rebalance may have brought further partitions meanwhile
            if !goal.waits().is_empty() {
                continue;
            }

            let timer_waits = goal.timer_waits();
            let own = match next_wait(&timer_waits)? {
                Some(wait) => Err(Wait::Other(wait.to_string())),
                None => own_offsets(goal),
            };

            let wait = match (own, unfinished_by_others(goal, &others).or(doubtful_owner)) {
                (Err(wait), _) => wait,
                (Ok(offsets), None) => return Ok(offsets),
                // Two members whose commits both stay short of the goal would wait for each other for ever.
                // So this one leaves once no partition can belong to a dead member, and the one that stays
                // takes over its partitions.
                (Ok(OwnOffsets::ShortOfGoal), Some(why)) if self.has_outlasted_sessions(idle_since).await => {
                    tracing::warn!(%why, "the job leaves the remaining partitions to their running owners");
                    return Ok(OwnOffsets::ShortOfGoal);
                }
                (Ok(_), Some(wait)) => wait,
            };

            self.report_wait(&wait);
            self.obstacle_timer.check(goal.obstacles())?;
            self.check_sources(goal).await?;
            sleep(RECHECK_INTERVAL).await;
        }
    }

    /// Whether this member has handled the records of its own partitions of `goal`. Fails if only an operator
    /// can help it to.
    async fn has_handled_records(&mut self, goal: &mut Goal) -> Result<bool, CatchUpError> {
        let waits = goal.check().await?;
        let Some(wait) = next_wait(&waits)? else { return Ok(true) };

        self.report_wait(wait);
        self.obstacle_timer.check(goal.obstacles())?;
        Ok(false)
    }

    /// Handles what was forwarded to this member's partitions although `failed_stage` is unfinished. Their
    /// timers would wait for that stage, so they are left to the next run.
    async fn finish_fed_topics_after(&mut self, failed_stage: usize) {
        let fed_topics = &self.member.fed_topics;
        let mut later = fed_topics.topics();
        later.retain(|topic| fed_topics.stage_of(topic) > failed_stage);

        // The job's patience has been spent on the first fault.
        self.obstacle_timer = ObstacleTimer::new(GRACE);

        for topics in fed_topics.in_stages(later) {
            let mut goal = Goal::new(self.member, Scope::Topics(topics));

            // A further fault ends this wait, and the job returns the first.
            while self.has_handled_records(&mut goal).await == Ok(false) {
                sleep(POLL_INTERVAL).await;
            }
        }
    }

    /// Fails if the timers of `goal` wait for a source that does not continue without an operator.
    async fn check_sources(&mut self, goal: &Goal) -> Result<(), CatchUpError> {
        let sources = goal.stalled_sources();
        if sources.is_empty() {
            self.stalled_sources = None;
            return Ok(());
        }

        let begin = || StalledSources::new(self.member, sources, self.job.patience);
        self.stalled_sources.get_or_insert_with(begin).check().await
    }

    async fn commit(&mut self) -> Result<(), CatchUpError> {
        self.waits_for = Some("the commit has not finished".to_owned());
        if self.job.commit.is_some() {
            return self.job.commit_manually().await;
        }

        // the committer reports a failure, and the loop in `finish` repeats the commit
        let _ = self.member.system.send(CommitAutomatically).await;
        Ok(())
    }

    /// Makes `wait` known to the log, to the error of a missed deadline and, for a transaction, to the
    /// member's health.
    fn report_wait(&mut self, wait: &Wait) {
        self.reminder.note(wait);
        self.waits_for = Some(wait.to_string());

        let mut transaction = lock(&self.transaction);
        let since = match transaction.take() {
            Some(earlier) => earlier.since,
            None => Instant::now(),
        };
        if matches!(wait, Wait::Transaction { .. }) {
            *transaction = Some(TransactionWait { since, why: wait.to_string() });
        }
    }

    /// The committed offsets of the partitions that have an owner. The logs are listed afterwards, so that no
    /// valid offset is beyond their ends.
    async fn offsets_of_others(
        &self,
        goal: &mut Goal,
    ) -> Result<OrderedMap<TopicPartition, i64>, CatchUpError> {
        // The group need not be read if no log is unfinished even without any offsets.
        if unfinished_by_others(goal, &OrderedMap::new()).is_none() {
            return Ok(OrderedMap::new());
        }

        let view = self.member.group().await.unwrap_or_default();
        goal.list().await?;

        let owned = view.partitions.into_iter().filter(|partition| !partition.owner_member.is_empty());
        let offsets = owned.filter_map(|owned| {
            let committed = owned.committed_zookeeper.max(owned.committed_kafka)?;
            Some((TopicPartition::new(owned.topic, owned.partition), committed))
        });
        Ok(offsets.collect_tree())
    }

    /// The wait for a partition with durable state whose timers no living member may fire.
    async fn doubtful_owner(&self, goal: &Goal) -> Option<Wait> {
        let unclaimed = goal.logs().filter(|(_, log)| log.as_ref().is_ok_and(|log| log.claim.is_none()));
        let unclaimed = Vec::from_iter(unclaimed.map(|(key, _)| key.clone()));
        if unclaimed.is_empty() {
            return None;
        }

        let session_timeout = self.session_timeout().await;
        let have_sessions_expired =
            session_timeout.is_some_and(|timeout| self.began.elapsed() > timeout + RECHECK_INTERVAL);
        let request = FindDoubtfulOwner { unclaimed, have_sessions_expired };

        // If the member has ended, the next listing reports that.
        let reply = self.member.system.send(request).await;
        reply.unwrap_or_else(|error| Some(error.to_string())).map(Wait::Other)
    }

    /// Whether a member that was dead at `since` has lost its partitions by now.
    async fn has_outlasted_sessions(&self, since: Instant) -> bool {
        self.session_timeout().await.is_some_and(|timeout| since.elapsed() >= timeout * 2)
    }

    async fn session_timeout(&self) -> Option<Duration> {
        let session = self.member.status().await.ok()?.snapshot.session?;
        Some(Duration::from_millis(session.negotiated_timeout_ms.into())).filter(|timeout| !timeout.is_zero())
    }
}

/// Compares the member's commits with the goal. Fails with a wait while another commit would advance one of
/// them.
fn own_offsets(goal: &Goal) -> Result<OwnOffsets, Wait> {
    let mut offsets = OwnOffsets::Committed;

    for (key, log) in goal.logs() {
        let Ok(log) = log else { continue };
        if log.is_uncommitted() {
            return Err(Wait::Other(format!("{key} is handled, but not committed")));
        }

        if log.claim.is_some_and(|claim| claim.commits.committed() < log.goal) {
            offsets = OwnOffsets::ShortOfGoal;
        }
    }

    Ok(offsets)
}

/// The wait for the first log whose end is unknown, or that this member has not claimed and nobody has
/// `committed`.
fn unfinished_by_others(goal: &Goal, committed: &OrderedMap<TopicPartition, i64>) -> Option<Wait> {
    goal.logs().find_map(|(key, log)| match log {
        Err(why) => Some(Wait::Other(format!("the end of {key} is unknown: {why}"))),
        Ok(Log { claim: None, start, goal, end, .. }) if start < goal => {
            // an offset beyond the end of the log awaits its reset, so it proves nothing
            let is_finished = committed.get(key).is_some_and(|offset| (goal..=end).contains(offset));
            if is_finished {
                return None;
            }
            Some(Wait::Other(format!("the owner of {key} has not committed offset {goal}")))
        }
        Ok(_) => None,
    })
}
