//! The channel's task: queues commands and sends the due jobs, one request at a time.

use std::future::pending;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::frame::Request;
use tokio::select;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::group_coordinator::GroupCoordinator;
use super::jobs::{Commit, CommitJob, Failure, Queue, RetryPolicy};
use super::{ChannelSettings, Command, requests};

/// The minimum time to connect, even past a drain deadline.
const MIN_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Task {
    inbox: UnboundedReceiver<Command>,
    settings: ChannelSettings,
    coordinator: GroupCoordinator,
    reads: Queue<(), Option<i64>>,
    commits: Queue<Commit, ()>,
    /// The retry deadlines of the revocations in progress.
    flush_deadlines: Vec<Instant>,
}

impl Task {
    pub(super) fn new(
        settings: ChannelSettings,
        inbox: UnboundedReceiver<Command>,
        address: Arc<Mutex<Option<String>>>,
    ) -> Self {
        Self {
            inbox,
            coordinator: GroupCoordinator::new(settings.clone(), address),
            settings,
            reads: Queue::default(),
            commits: Queue::default(),
            flush_deadlines: Vec::new(),
        }
    }

    /// Runs until all handles are dropped.
    pub(super) async fn run(mut self) {
        while self.receive().await.is_some() {
            self.commit_due().await;
            self.read_due().await;
        }
    }

    /// Waits for a command or a due job, then applies all pending commands. Returns `None` if no handle is left.
    async fn receive(&mut self) -> Option<()> {
        let due = self.commits.next_due().into_iter().chain(self.reads.next_due()).min();
        let command = match due.map(|due| due.max(self.backoff_until())) {
            None => Some(self.inbox.recv().await?),
            Some(due) => match timeout_at(due, self.inbox.recv()).await {
                Ok(command) => Some(command?),
                Err(_) => None,
            },
        };
        command.into_iter().for_each(|command| self.take(command));
        while let Ok(command) = self.inbox.try_recv() {
            self.take(command);
        }
        Some(())
    }

    fn take(&mut self, command: Command) {
        match command {
            Command::Brokers(brokers) => self.coordinator.set_brokers(brokers),
            Command::Read(read) => self.reads.push(read),
            Command::Commit(commit) => self.commits.push(commit),
            Command::Flushing(until) => {
                self.flush_deadlines.push(until);
                self.commits.abandon_after(until);
            }
            Command::Flushed(until) => {
                if let Some(at) = self.flush_deadlines.iter().position(|it| *it == until) {
                    self.flush_deadlines.swap_remove(at);
                }
            }
        }
    }

    /// The end of the backoff, capped by the earliest drain deadline.
    fn backoff_until(&self) -> Instant {
        let backoff = self.coordinator.backoff_until();
        self.flush_until().map_or(backoff, |until| backoff.min(until))
    }

    /// The earliest drain deadline, if partitions are being revoked.
    fn flush_until(&self) -> Option<Instant> {
        self.flush_deadlines.iter().min().copied()
    }

    fn is_backing_off(&self) -> bool {
        self.backoff_until() > Instant::now()
    }

    async fn commit_due(&mut self) {
        if self.is_backing_off() {
            return;
        }
        let due = fit_to_commit(self.commits.take_due());
        if due.is_empty() {
            return;
        }
        let opened = self.coordinator.open(self.time_to_connect(&due)).await;
        // the lease may have ended meanwhile
        let due = fit_to_commit(due);
        let group = Arc::clone(&self.settings.group);
        let answered = match (opened, due.is_empty()) {
            (Ok(()), true) => return,
            (Ok(()), false) => {
                due.iter().for_each(|job| job.detail.sending());
                self.ask_within_lease(&requests::commit(group, &due), &due).await
            }
            (Err(failure), _) => Err(failure),
        };
        let mut outcome = self.outcome(answered.map(requests::committed), "commit to");
        let retries = self.retries(self.flush_until());
        self.commits.settle(due, retries, &mut outcome);
    }

    async fn read_due(&mut self) {
        if self.is_backing_off() {
            return;
        }
        let due = self.reads.take_due();
        if due.is_empty() {
            return;
        }
        let answered =
            self.ask_unless_flushing(&requests::fetch(Arc::clone(&self.settings.group), &due)).await;
        let mut outcome = self.outcome(answered.map(requests::fetched), "read from");
        self.reads.settle(due, self.retries(None), &mut outcome);
    }

    /// The connect timeout for a commit, capped by the lease and the drain deadline.
    fn time_to_connect(&self, due: &[CommitJob]) -> Duration {
        let limit = shortest_lease(due).min(self.settings.timeout());
        match self.flush_until() {
            Some(until) => {
                limit.min(until.saturating_duration_since(Instant::now()).max(MIN_CONNECT_TIMEOUT))
            }
            None => limit,
        }
    }

    /// Waits for the response while the lease is live, including its extensions. Stopping earlier would let a release
    /// proceed while the broker may still execute the request.
    async fn ask_within_lease<R: Request>(
        &mut self,
        request: &R,
        due: &[CommitJob],
    ) -> Result<R::Response, Failure> {
        let end = Instant::now() + self.settings.timeout();
        let why = {
            let mut call = pin!(self.coordinator.call(request));
            loop {
                let until = end.min(Instant::now() + shortest_lease(due));
                if let Ok(answer) = timeout_at(until, &mut call).await {
                    return answer;
                }
                if Instant::now() >= end {
                    break no_answer_in(self.settings.timeout());
                }
                if shortest_lease(due).is_zero() {
                    break "no answer before the lease ended (zookeeper.session.timeout.ms)".to_owned();
                }
            }
        };
        Err(self.coordinator.timed_out(why))
    }

    /// Connects and sends a read. A drain deadline cancels it, because a read can be repeated and must not delay a
    /// release.
    async fn ask_unless_flushing<R: Request>(&mut self, request: &R) -> Result<R::Response, Failure> {
        let (began, limit, mut deferred) = (Instant::now(), self.settings.timeout(), Vec::new());
        let mut deadlines = self.flush_deadlines.clone();
        let cut = {
            let (coordinator, inbox) = (&mut self.coordinator, &mut self.inbox);
            let mut asked = pin!(async {
                match coordinator.open(limit).await {
                    Ok(()) => timeout(limit, coordinator.call(request)).await.ok(),
                    Err(failure) => Some(Err(failure)),
                }
            });
            loop {
                let until = deadlines.iter().min().map(|until| (began + MIN_CONNECT_TIMEOUT).max(*until));
                let flush = async {
                    match until {
                        Some(until) => sleep_until(until).await,
                        None => pending().await,
                    }
                };
                select! {
                    answer = &mut asked => break answer.ok_or_else(|| no_answer_in(limit)),
                    Some(it) = inbox.recv() => {
                        match &it {
                            Command::Flushing(until) => deadlines.push(*until),
                            Command::Flushed(until) => deadlines.retain(|it| it != until),
                            _ => {}
                        }
                        deferred.push(it);
                    }
                    () = flush => break Err("cancelled because partitions are being revoked".to_owned()),
                }
            }
        };
        deferred.into_iter().for_each(|command| self.take(command));
        cut.unwrap_or_else(|why| Err(self.coordinator.timed_out(why)))
    }

    /// Applies a response to the connection state, and returns a function that yields each partition's result.
    fn outcome<T>(
        &mut self,
        answered: Result<requests::Outcomes<T>, Failure>,
        what: &'static str,
    ) -> impl FnMut(&TopicPartition) -> Result<T, Failure> + use<T> {
        let place = format!("{what} Kafka, group {}, {}", self.settings.group, self.coordinator.describe());
        if answered.as_ref().is_ok_and(requests::Outcomes::coordinator_is_lost) {
            self.coordinator.leave();
        }
        if answered.as_ref().is_ok_and(requests::Outcomes::is_refused) {
            // back off even after a permanent error, because the caller for each partition retries immediately
            self.coordinator.back_off();
        }
        let (mut answered, group) = (answered, Arc::clone(&self.settings.group));
        move |partition| {
            let outcome = match &mut answered {
                Ok(outcomes) => outcomes.take(&group, partition),
                Err(failure) => Err(failure.clone()),
            };
            outcome.map_err(|failure| failure.at(&place))
        }
    }

    fn retries(&self, until: Option<Instant>) -> RetryPolicy {
        RetryPolicy { max_retries: self.settings.max_retries, backoff: self.settings.backoff, until }
    }
}

fn no_answer_in(limit: Duration) -> String {
    format!("no answer in {limit:?} (offsets.channel.socket.timeout.ms)")
}

/// Returns the jobs that may still be committed, and fails the others.
fn fit_to_commit(jobs: Vec<CommitJob>) -> Vec<CommitJob> {
    let fit = |job: CommitJob| match job.detail.refused() {
        Some(error) => {
            job.answer(Err(error));
            None
        }
        None => Some(job),
    };
    jobs.into_iter().filter_map(fit).collect()
}

fn shortest_lease(jobs: &[CommitJob]) -> Duration {
    jobs.iter().map(|job| job.detail.claim.gate.lease_left()).min().unwrap_or_default()
}
