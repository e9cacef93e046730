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

use super::jobs::{CommitJob, Failure, Retry};
use super::requests::{self, Outcomes};
use super::task::{MIN_CONNECT_TIMEOUT, Task, identity_changed, no_answer_in};
use crate::actors::group_session::CommitAnswered;
use crate::actors::offset_committer::member::Role;
use crate::base::sync::lock;
use crate::clients::brokers::OffsetAccess;
use crate::data::lease::BootInstant;

impl Task {
    pub(super) async fn commit_due(&mut self) {
        let due = self.commits.take_due();
        // Once the connection is lost, the remaining requests share that attempt instead of each taking a timeout.
        let mut lost: Option<Failure> = None;
        for jobs in requests::split(&self.settings.group, due) {
            let role = self.role();
            let jobs = fit_to_commit(jobs, &role);
            if jobs.is_empty() {
                continue;
            }
            let opened = match lost.clone() {
                Some(failure) => Err(failure),
                None => self.coordinator.open(None, self.time_to_connect(&jobs, &role)).await,
            };
            // the identity may have changed, or the lease ended, while connecting
            let role = self.role();
            let jobs = fit_to_commit(jobs, &role);
            let is_sent = opened.is_ok();
            let answered = match opened {
                Ok(()) if jobs.is_empty() => continue,
                Ok(()) => self.send_commit(&jobs, &role).await,
                Err(failure) => Err(failure),
            };
            if self.stamps && answered.as_ref().is_ok_and(Outcomes::has_too_much_metadata) {
                tracing::warn!(
                    "the broker's offset.metadata.max.bytes leaves no room for the stamp of an offset; commits go \
                     without it, so the next owner cannot detect an added partition or a recreated topic"
                );
                self.stamps = false;
                jobs.into_iter().for_each(|job| self.commits.push(job));
                continue;
            }
            lost = answered.as_ref().err().cloned();
            let is_silent = is_sent && answered.is_err();
            let retries = self.retries(self.flush_until());
            let mut outcome = self.outcome(answered, OffsetAccess::CommitToKafka);
            let mut outcome = |job: &CommitJob| match (outcome(&job.partition), &job.detail.transaction) {
                (Err(Failure { why, retry }), Some(transaction))
                    if is_silent || (is_sent && retry == Retry::Later) =>
                {
                    transaction.is_in_doubt.store(true, Relaxed);
                    // the transaction must be aborted, or the unanswered request could arrive during the next one
                    Err(Failure { why, retry: if is_silent { Retry::Never } else { retry } })
                }
                (outcome, _) => outcome,
            };
            self.commits.settle(jobs, retries, |job| match outcome(job) {
                // ZooKeeper has a bridge's offset. Readers take the larger one, so only lowering it needs both stores.
                Err(Failure { retry: Retry::GroupIsActive, .. }) if !job.detail.repositions() => Ok(false),
                Err(Failure { why, retry: Retry::UnknownTopic }) if !job.detail.repositions() => {
                    Err(Failure { why, retry: Retry::Never })
                }
                outcome => outcome.map(|()| true),
            });
        }
    }

    fn role(&self) -> Role {
        Role::of(self.member.as_ref())
    }

    /// Sends one request, and reports the response to the group session if the request carried an identity.
    async fn send_commit(&mut self, jobs: &[CommitJob], role: &Role) -> Result<Outcomes<()>, Failure> {
        jobs.iter().for_each(|job| job.detail.sending());
        let request = requests::commit(Arc::clone(&self.settings.group), jobs, role, self.stamps);
        let (Some(identity), Some(member)) = (role.identity(), self.member.clone()) else {
            let response = self.ask_while_allowed(&request, jobs, self.settings.timeout()).await?;
            return Ok(requests::committed(response, role));
        };
        // a later response could not renew the lease
        let limit = self.settings.timeout().min(identity.session_timeout * 2 / 3);
        let (sent, began) = (BootInstant::now(), Instant::now());
        let response = match &jobs[0].detail.transaction {
            Some(it) => {
                self.ask_while_allowed(&TxnOffsetCommit(&it.producer, &request), jobs, limit).await?.0
            }
            None => self.ask_while_allowed(&request, jobs, limit).await?,
        };
        let outcomes = requests::committed(response, role);
        if let (Some(error), Some(coordinator)) = (outcomes.verdict(), self.coordinator.connection()) {
            if error == ErrorCode::None {
                *lock(&self.accepted) = Some((identity.session, began));
            }
            let (identity, coordinator) = (identity.clone(), coordinator.address().into());
            member.session.do_send(CommitAnswered { identity, coordinator, sent, error });
        }
        Ok(outcomes)
    }

    /// The connect timeout for a commit, capped by the lease and the drain deadline.
    fn time_to_connect(&self, jobs: &[CommitJob], role: &Role) -> Duration {
        let limit = time_left(jobs, role).min(self.settings.timeout());
        match self.flush_until() {
            Some(until) => {
                limit.min(until.saturating_duration_since(Instant::now()).max(MIN_CONNECT_TIMEOUT))
            }
            None => limit,
        }
    }

    /// Waits for the response while the claims allow commits, including extensions of the lease. Stopping earlier would
    /// let a release proceed while the broker may still execute the request.
    async fn ask_while_allowed<R: Request>(
        &mut self,
        request: &R,
        jobs: &[CommitJob],
        limit: Duration,
    ) -> Result<R::Response, Failure> {
        let (end, mut identities) = (Instant::now() + limit, self.identities.clone());
        let left = || time_left(jobs, &Role::of(self.member.as_ref()));
        let why = {
            let mut call = pin!(self.coordinator.call(request));
            loop {
                select! {
                    biased;
                    answer = &mut call => return answer,
                    () = sleep_until(end.min(Instant::now() + left())) => {}
                    () = identity_changed(&mut identities) => {}
                }
                if Instant::now() >= end {
                    break no_answer_in(limit);
                }
                if left().is_zero() {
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
fn fit_to_commit(jobs: Vec<CommitJob>, role: &Role) -> Vec<CommitJob> {
    let fit = |mut job: CommitJob| match job.detail.prepare(role) {
        Ok(()) => Some(job),
        Err(error) => {
            job.answer(Err(error));
            None
        }
    };
    jobs.into_iter().filter_map(fit).collect()
}

fn time_left(jobs: &[CommitJob], role: &Role) -> Duration {
    jobs.iter().map(|job| role.time_left(&job.detail.claim)).min().unwrap_or_default()
}
