//! Sends the due commits, under the role that the committer has when each request is sent.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::frame::Request;
use kafka_troupe_proto::kafka::transactions::TxnOffsetCommit;
use tokio::select;
use tokio::time::{Instant, sleep_until};

use super::AcceptedCommit;
use super::jobs::{Commit, CommitJob, FailedAttempt, MetadataRoom, Retry};
use super::requests::{self, Outcomes};
use super::task::{MIN_CONNECT_TIMEOUT, Task, identity_changed, no_answer_in};
use crate::actors::group_session::CommitAnswered;
use crate::actors::offset_committer::member::Role;
use crate::actors::offset_committer::sink::WriteOutcome;
use crate::base::sync::lock;
use crate::clients::brokers::OffsetAccess;
use crate::data::lease::BootInstant;

impl Task {
    pub(super) async fn commit_due(&mut self) {
        let due = self.commits.take_due();
        // Once the connection is lost, the remaining requests share that attempt instead of each taking a
        // timeout.
        let mut connection_failure: Option<FailedAttempt> = None;

        for jobs in requests::split(&self.settings.group, due) {
            let role = self.role();
            let jobs = prepare_all(jobs, &role);
            if jobs.is_empty() {
                continue;
            }

            let opened = match connection_failure.clone() {
                Some(failure) => Err(failure),
                None => {
                    let limit = self.time_to_connect(&jobs, &role);
                    let no_required_broker = None;
                    self.coordinator.open(no_required_broker, limit).await
                }
            };

            // The member identity may have changed, or the lease ended, while connecting.
            let role = self.role();
            let jobs = prepare_all(jobs, &role);

            let is_sent = opened.is_ok();
            let answered = match opened {
                Ok(()) if jobs.is_empty() => continue,
                Ok(()) => self.send_commit(&jobs, &role).await,
                Err(failure) => Err(failure),
            };

            let has_stamps = self.metadata_room != MetadataRoom::NoStamp;
            if has_stamps && answered.as_ref().is_ok_and(Outcomes::has_too_much_metadata) {
                self.shorten_metadata(&jobs);
                for job in jobs {
                    self.commits.push(job);
                }
                continue;
            }

            connection_failure = answered.as_ref().err().cloned();
            self.settle_commits(jobs, answered, is_sent);
        }
    }

    /// Leaves out of later commits what is least needed, because the broker has refused these as too large.
    fn shorten_metadata(&mut self, jobs: &[CommitJob]) {
        let has_long_stamp = |job: &CommitJob| {
            job.detail.notes(self.metadata_room) != job.detail.notes(MetadataRoom::ShortStamp)
        };

        if jobs.iter().any(has_long_stamp) {
            tracing::warn!(
                "the broker's offset.metadata.max.bytes is too low, so a restart can repeat dead letters and \
                 delays; raise it to 1024"
            );
            self.metadata_room = MetadataRoom::ShortStamp;
        } else {
            tracing::warn!(
                "the broker's offset.metadata.max.bytes leaves no room for the stamp of an offset; commits \
                 go without it, so the next owner cannot detect an added partition or a recreated topic"
            );
            self.metadata_room = MetadataRoom::NoStamp;
        }
    }

    /// Ends the attempt of one request, and answers or requeues its jobs.
    fn settle_commits(
        &mut self,
        jobs: Vec<CommitJob>,
        answered: Result<Outcomes<()>, FailedAttempt>,
        is_sent: bool,
    ) {
        let is_unanswered = is_sent && answered.is_err();
        let policy = self.retry_policy(self.drain_deadline());
        let mut result_of = self.end_attempt(answered, OffsetAccess::CommitToKafka);

        self.commits.settle(jobs, policy, |job| {
            let Err(mut failure) = result_of(&job.partition) else { return Ok(WriteOutcome::Written) };

            let is_transient = matches!(failure.retry, Retry::Later | Retry::Loading);
            let may_be_stored = is_unanswered || (is_sent && is_transient);
            if may_be_stored && let Some(transaction) = &job.detail.transaction {
                transaction.is_in_doubt.store(true, Relaxed);

                // The transaction must be aborted, or the unanswered request could arrive during the next
                // one.
                if is_unanswered {
                    failure.retry = Retry::Never;
                }
            }

            result_of_failure(&job.detail, failure)
        });
    }

    fn role(&self) -> Role {
        Role::of(self.member.as_ref())
    }

    /// Sends one request, and reports the response to the group session if the request carried a member
    /// identity.
    async fn send_commit(&mut self, jobs: &[CommitJob], role: &Role) -> Result<Outcomes<()>, FailedAttempt> {
        for job in jobs {
            job.detail.note_sending();
        }
        let request = requests::commit(Arc::clone(&self.settings.group), jobs, role, self.metadata_room);

        let (Some(identity), Some(member)) = (role.identity(), self.member.clone()) else {
            let response = self.ask_while_allowed(&request, jobs, self.settings.timeout()).await?;
            return Ok(requests::committed(response, jobs, role));
        };

        // A response that took longer than this could not renew the lease.
        let limit = self.settings.timeout().min(identity.session_timeout * 2 / 3);
        let sent_on_lease_clock = BootInstant::now();
        let sent = Instant::now();

        // All jobs of a request belong to the same transaction, or to none.
        let response = match &jobs[0].detail.transaction {
            Some(transaction) => {
                let request = TxnOffsetCommit(&transaction.producer, &request);
                self.ask_while_allowed(&request, jobs, limit).await?.0
            }
            None => self.ask_while_allowed(&request, jobs, limit).await?,
        };
        let outcomes = requests::committed(response, jobs, role);

        if let (Some(error), Some(connection)) = (outcomes.membership_error(), self.coordinator.connection())
        {
            if error == ErrorCode::None {
                *lock(&self.last_accepted) = Some(AcceptedCommit { session: identity.session, sent });
            }
            member.session.do_send(CommitAnswered {
                identity: identity.clone(),
                coordinator: connection.address().into(),
                sent: sent_on_lease_clock,
                error,
            });
        }
        Ok(outcomes)
    }

    /// The connect timeout for a commit, capped by the lease and the drain deadline.
    fn time_to_connect(&self, jobs: &[CommitJob], role: &Role) -> Duration {
        let limit = time_left(jobs, role).min(self.settings.timeout());
        let Some(drain_deadline) = self.drain_deadline() else { return limit };

        let drain_left = drain_deadline.saturating_duration_since(Instant::now());
        limit.min(drain_left.max(MIN_CONNECT_TIMEOUT))
    }

    /// Waits for the response while the claims allow commits, including extensions of the lease. Stopping
    /// earlier would let a release proceed while the broker may still execute the request.
    async fn ask_while_allowed<R: Request>(
        &mut self,
        request: &R,
        jobs: &[CommitJob],
        limit: Duration,
    ) -> Result<R::Response, FailedAttempt> {
        let end = Instant::now() + limit;
        let mut identities = self.identities.clone();
        let allowed_for = || time_left(jobs, &Role::of(self.member.as_ref()));

        let why = {
            let mut call = pin!(self.coordinator.call(request));
            loop {
                select! {
                    biased;
                    answer = &mut call => return answer,
                    () = sleep_until(end.min(Instant::now() + allowed_for())) => {}
                    () = identity_changed(&mut identities) => {}
                }

                if Instant::now() >= end {
                    break no_answer_in(limit);
                }
                if allowed_for().is_zero() {
                    break match self.member {
                        None => {
                            "no response before the lease ended (zookeeper.session.timeout.ms)".to_owned()
                        }
                        Some(_) => "no response before the session or its lease ended".to_owned(),
                    };
                }
            }
        };

        Err(self.coordinator.timed_out(why))
    }
}

/// Returns the jobs that may still be committed, and fails the others.
fn prepare_all(jobs: Vec<CommitJob>, role: &Role) -> Vec<CommitJob> {
    let mut prepared = Vec::with_capacity(jobs.len());
    for mut job in jobs {
        match job.detail.prepare(role) {
            Ok(()) => prepared.push(job),
            Err(error) => job.answer(Err(error)),
        }
    }
    prepared
}

/// Turns a failed attempt into the result of its job. Two kinds of failure are retried only for a reset or a
/// seek.
fn result_of_failure(commit: &Commit, failure: FailedAttempt) -> Result<WriteOutcome, FailedAttempt> {
    if commit.repositions() {
        return Err(failure);
    }

    match failure.retry {
        // ZooKeeper has a bridge's offset. Readers take the larger one, so only lowering it needs both
        // stores.
        Retry::GroupIsActive => Ok(WriteOutcome::Skipped),
        // If the topic is recreated, a retry would store the old topic's offset for the new one.
        Retry::UnknownTopic => Err(FailedAttempt { retry: Retry::Never, ..failure }),
        _ => Err(failure),
    }
}

/// For how long all the claims of these jobs allow a commit.
fn time_left(jobs: &[CommitJob], role: &Role) -> Duration {
    jobs.iter().map(|job| role.time_left(&job.detail.claim)).min().unwrap_or_default()
}
