//! The channel's task: queues commands and sends the due jobs, one request at a time.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::start::InKafka;
use kafka_troupe_proto::kafka::frame::Request;
use kafka_troupe_proto::kafka::offset_fetch::StableOffsetFetchRequest;
use tokio::select;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};

use super::group_coordinator::GroupCoordinator;
use super::jobs::{Commit, Failure, Queue, Retry, RetryPolicy};
use super::{Accepted, ChannelSettings, Command, OffsetsChannel, requests};
use crate::actors::offset_committer::GroupMember;
use crate::clients::brokers::{BrokerAddress, Cluster, OffsetAccess};
use crate::data::membership::MemberIdentity;

/// The minimum time to connect, even past a drain deadline.
pub(super) const MIN_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The first version of OffsetFetch of Kafka 2.1, which keeps the offsets of a group that has members (KIP-211).
const KEEPS_OFFSETS: i16 = 5;

/// The changes of the member's identity; `None` in a ZooKeeper group.
type Identities = Option<watch::Receiver<Option<MemberIdentity>>>;

pub(super) struct Task {
    inbox: UnboundedReceiver<Command>,
    cluster: Arc<Cluster>,
    brokers: watch::Receiver<Vec<BrokerAddress>>,
    pub(super) settings: ChannelSettings,
    pub(super) member: Option<GroupMember>,
    pub(super) identities: Identities,
    pub(super) accepted: Accepted,
    keeps_offsets: Arc<AtomicBool>,
    /// Whether commits carry a stamp: not those of a bridge, and none after the broker has refused one as too large.
    pub(super) stamps: bool,
    pub(super) coordinator: GroupCoordinator,
    reads: Queue<(), InKafka>,
    pub(super) commits: Queue<Commit, bool>,
    /// The retry deadlines of the revocations in progress.
    flush_deadlines: Vec<Instant>,
}

impl Task {
    pub(super) fn new(
        settings: ChannelSettings,
        cluster: &Arc<Cluster>,
        inbox: UnboundedReceiver<Command>,
        member: Option<GroupMember>,
        handle: &OffsetsChannel,
    ) -> Self {
        Self {
            inbox,
            cluster: Arc::clone(cluster),
            brokers: cluster.watch(),
            coordinator: GroupCoordinator::new(&settings, cluster, Arc::clone(&handle.coordinator)),
            accepted: Arc::clone(&handle.accepted),
            keeps_offsets: Arc::clone(&handle.keeps_offsets),
            stamps: member.as_ref().is_none_or(|member| !member.bridge),
            identities: member.as_ref().map(|member| member.membership.watch()),
            member,
            settings,
            reads: Queue::default(),
            commits: Queue::default(),
            flush_deadlines: Vec::new(),
        }
    }

    /// Runs until all handles are dropped.
    pub(super) async fn run(mut self) {
        let mut reads_first = false;
        while self.receive().await.is_some() {
            if self.is_backing_off() {
                continue;
            }
            // Either kind can cause a backoff at every attempt, so they take turns. Revocations do not wait for reads.
            if std::mem::take(&mut reads_first) && self.flush_until().is_none() {
                self.read_due().await;
            }
            if !self.is_backing_off() {
                self.commit_due().await;
                reads_first = self.is_backing_off();
            }
            self.read_due().await;
        }
    }

    /// Waits for a new identity, new brokers, a command or a due job, then applies all pending commands. Returns `None`
    /// if no handle is left.
    async fn receive(&mut self) -> Option<()> {
        let due = self.commits.next_due().into_iter().chain(self.reads.next_due()).min();
        let due = due.map(|due| due.max(self.backoff_until()));
        select! {
            biased;
            () = identity_changed(&mut self.identities) => self.commits.resume(),
            _ = self.brokers.changed() => self.coordinator.brokers_changed(),
            command = self.inbox.recv() => self.take(command?),
            () = reached(due) => {}
        }
        while let Ok(command) = self.inbox.try_recv() {
            self.take(command);
        }
        Some(())
    }

    fn take(&mut self, command: Command) {
        match command {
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
        let backoff = self.coordinator.backoff_until;
        self.flush_until().map_or(backoff, |until| backoff.min(until))
    }

    /// The earliest drain deadline, if partitions are being revoked.
    pub(super) fn flush_until(&self) -> Option<Instant> {
        self.flush_deadlines.iter().min().copied()
    }

    fn is_backing_off(&self) -> bool {
        self.backoff_until() > Instant::now()
    }

    async fn read_due(&mut self) {
        if self.is_backing_off() {
            return;
        }
        let due = self.reads.take_due();
        if due.is_empty() {
            return;
        }
        let request = requests::fetch(Arc::clone(&self.settings.group), &due);
        // the previous owner may have committed in a transaction that is still open
        let answered = self.ask_unless_flushing(&StableOffsetFetchRequest(request)).await;
        if let Some(Ok(version)) =
            self.coordinator.connection().map(|it| it.version_of::<StableOffsetFetchRequest>())
        {
            let is_member = self.member.as_ref().is_some_and(|member| !member.bridge);
            self.keeps_offsets.store(is_member && version >= KEEPS_OFFSETS, Relaxed);
        }
        let mut outcome = self.outcome(answered.map(requests::fetched), OffsetAccess::ReadFromKafka);
        self.reads.settle(due, self.retries(None), |job| outcome(&job.partition));
    }

    /// Connects and sends a read. A drain deadline cancels it, because a read can be repeated and must not delay a
    /// release.
    async fn ask_unless_flushing<R: Request>(&mut self, request: &R) -> Result<R::Response, Failure> {
        let (began, limit, mut deferred) = (Instant::now(), self.settings.timeout(), Vec::new());
        let mut deadlines = self.flush_deadlines.clone();
        let cut = {
            let (coordinator, inbox) = (&mut self.coordinator, &mut self.inbox);
            let member = self.member.as_ref().filter(|member| member.membership.identity().is_some());
            let mut asked = pin!(async {
                // An isolated former coordinator serves stale offsets, so a member asks the one that assigns it.
                let assigner = match member {
                    Some(member) => member.coordinator().await,
                    None => None,
                };
                if member.is_some() && assigner.is_none() {
                    return Some(Err(Failure::later(
                        "the member is looking for its group coordinator".to_owned(),
                    )));
                }
                match coordinator.open(assigner, limit).await {
                    Ok(()) => timeout(limit, coordinator.call(request)).await.ok(),
                    Err(failure) => Some(Err(failure)),
                }
            });
            loop {
                let until = deadlines.iter().min().map(|until| (began + MIN_CONNECT_TIMEOUT).max(*until));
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
                    () = reached(until) => break Err("cancelled because partitions are being revoked".to_owned()),
                }
            }
        };
        deferred.into_iter().for_each(|command| self.take(command));
        cut.unwrap_or_else(|why| Err(self.coordinator.timed_out(why)))
    }

    /// Ends an attempt with its response, and returns a function that yields each partition's result.
    pub(super) fn outcome<T>(
        &mut self,
        answered: Result<requests::Outcomes<T>, Failure>,
        access: OffsetAccess,
    ) -> impl FnMut(&TopicPartition) -> Result<T, Failure> + use<T> {
        let what = if access == OffsetAccess::ReadFromKafka { "read from" } else { "commit to" };
        let place = format!("{what} Kafka, group {}, {}", self.settings.group, self.coordinator.release());
        if answered.as_ref().is_ok_and(requests::Outcomes::coordinator_is_lost) {
            self.coordinator.leave(Retry::Later);
        }
        if answered.as_ref().is_ok_and(requests::Outcomes::is_refused) {
            // back off even after a permanent error, because the caller for each partition retries immediately
            self.coordinator.back_off();
        }
        let (mut answered, group) = (answered, Arc::clone(&self.settings.group));
        let cluster = Arc::clone(&self.cluster);

        move |partition| {
            let outcome = match &mut answered {
                Ok(outcomes) => outcomes.take(&group, partition),
                Err(failure) => Err(failure.clone()),
            };
            let outcome = outcome.map_err(|failure| failure.at(&place));

            let refusal = outcome.as_ref().err().filter(|failure| failure.retry == Retry::Refused);
            cluster.offset_refusals.note(partition, access, refusal.map(|failure| failure.why.as_str()));
            outcome
        }
    }

    pub(super) fn retries(&self, until: Option<Instant>) -> RetryPolicy {
        RetryPolicy { max_retries: self.settings.max_retries, backoff: self.settings.backoff, until }
    }
}

pub(super) fn no_answer_in(limit: Duration) -> String {
    format!("no response in {limit:?} (offsets.channel.socket.timeout.ms)")
}

/// Waits until the identity changes, which never happens in a ZooKeeper group.
pub(super) async fn identity_changed(identities: &mut Identities) {
    let Some(identities) = identities else { return pending().await };
    if identities.changed().await.is_err() {
        pending::<()>().await;
    }
}

/// Waits until `time`, or forever if there is none.
async fn reached(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => pending().await,
    }
}
