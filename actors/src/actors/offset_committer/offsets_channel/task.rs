//! The channel's task: queues commands and sends the due jobs, one request at a time.
//!
//! A *drain deadline* is the time at which a revocation stops retrying commits, because other members are
//! waiting for its partitions. Revocations can overlap, and the earliest deadline applies.

use std::future::pending;
use std::ops::ControlFlow;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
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
use super::jobs::{Commit, FailedAttempt, MetadataRoom, Queue, Retry, RetryPolicy};
use super::{AcceptedCommit, ChannelSettings, Command, OffsetsChannel, requests};
use crate::actors::offset_committer::member::GroupMember;
use crate::actors::offset_committer::sink::WriteOutcome;
use crate::clients::brokers::{BrokerAddress, Cluster, OffsetAccess};
use crate::data::membership::MemberIdentity;

/// The minimum time to connect, even past a drain deadline.
pub(super) const MIN_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The first version of OffsetFetch of Kafka 2.1, which keeps the offsets of a group that has members
/// (KIP-211).
const KEEPS_OFFSETS_VERSION: i16 = 5;

/// The changes of the member identity; `None` in a ZooKeeper group.
type Identities = Option<watch::Receiver<Option<MemberIdentity>>>;

/// The state of the task behind an [`OffsetsChannel`].
pub(super) struct Task {
    inbox: UnboundedReceiver<Command>,
    cluster: Arc<Cluster>,
    brokers: watch::Receiver<Vec<BrokerAddress>>,
    pub(super) settings: ChannelSettings,
    /// `None` in a ZooKeeper group.
    pub(super) member: Option<GroupMember>,
    pub(super) identities: Identities,
    pub(super) last_accepted: Arc<Mutex<Option<AcceptedCommit>>>,
    /// Whether a read has shown that the offsets need no refresh. The handles share this.
    keeps_offsets: Arc<AtomicBool>,
    pub(super) metadata_room: MetadataRoom,
    pub(super) coordinator: GroupCoordinator,
    reads: Queue<(), InKafka>,
    pub(super) commits: Queue<Commit, WriteOutcome>,
    /// The drain deadlines of the revocations in progress.
    drain_deadlines: Vec<Instant>,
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
            last_accepted: Arc::clone(&handle.last_accepted),
            keeps_offsets: Arc::clone(&handle.keeps_offsets),
            metadata_room: match &member {
                Some(member) if member.bridge => MetadataRoom::NoStamp,
                _ => MetadataRoom::AllNotes,
            },
            identities: member.as_ref().map(|member| member.membership.watch()),
            member,
            settings,
            reads: Queue::default(),
            commits: Queue::default(),
            drain_deadlines: Vec::new(),
        }
    }

    /// Runs until all handles are dropped.
    pub(super) async fn run(mut self) {
        // Reads and commits share one backoff, and either kind can cause it at every attempt. So reads go
        // first after a commit has caused one, or failing commits would starve them.
        let mut reads_first = false;

        while self.receive().await.is_continue() {
            if self.is_backing_off() {
                continue;
            }

            // Revocations do not wait for reads.
            if reads_first && self.drain_deadline().is_none() {
                self.read_due().await;
            }
            reads_first = false;

            if !self.is_backing_off() {
                self.commit_due().await;
                reads_first = self.is_backing_off();
            }
            self.read_due().await;
        }
    }

    /// Waits for a new member identity, new brokers, a command or a due job, then applies all pending
    /// commands. Breaks if no handle is left.
    async fn receive(&mut self) -> ControlFlow<()> {
        let next_due = self.commits.next_due().into_iter().chain(self.reads.next_due()).min();
        let next_attempt = next_due.map(|due| due.max(self.backoff_until()));

        select! {
            biased;
            () = identity_changed(&mut self.identities) => self.commits.resume(),
            _ = self.brokers.changed() => self.coordinator.brokers_changed(),
            command = self.inbox.recv() => match command {
                Some(command) => self.apply(command),
                None => return ControlFlow::Break(()),
            },
            () = reached(next_attempt) => {}
        }

        while let Ok(command) = self.inbox.try_recv() {
            self.apply(command);
        }
        ControlFlow::Continue(())
    }

    fn apply(&mut self, command: Command) {
        match command {
            Command::Read(read) => self.reads.push(read),
            Command::Commit(commit) => self.commits.push(commit),
            Command::AddDrainDeadline(until) => {
                self.drain_deadlines.push(until);
                self.commits.abandon_after(until);
            }
            Command::RemoveDrainDeadline(until) => {
                if let Some(index) = self.drain_deadlines.iter().position(|deadline| *deadline == until) {
                    self.drain_deadlines.swap_remove(index);
                }
            }
        }
    }

    /// The end of the backoff, capped by the earliest drain deadline.
    fn backoff_until(&self) -> Instant {
        let backoff = self.coordinator.backoff_until;
        self.drain_deadline().map_or(backoff, |until| backoff.min(until))
    }

    /// The earliest drain deadline, if partitions are being revoked.
    pub(super) fn drain_deadline(&self) -> Option<Instant> {
        self.drain_deadlines.iter().min().copied()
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

        // The read asks for stable offsets. The previous owner may have sent 50 in a transaction that is
        // still open, and starting at the older 40 would repeat its output if it commits.
        let request = StableOffsetFetchRequest(requests::fetch(Arc::clone(&self.settings.group), &due));
        let answered = self.ask_until_drain_deadline(&request).await;

        if let Some(connection) = self.coordinator.connection()
            && let Ok(version) = connection.version_of::<StableOffsetFetchRequest>()
        {
            // A bridge may be outside the broker group, which then may have no members.
            let is_classic_group =
                self.member.as_ref().is_some_and(|member| !member.bridge && !member.offsets_age_from_commit);
            self.keeps_offsets.store(is_classic_group && version >= KEEPS_OFFSETS_VERSION, Relaxed);
        }

        let mut result_of = self.end_attempt(answered.map(requests::fetched), OffsetAccess::ReadFromKafka);
        let no_drain_deadline = None;
        let policy = self.retry_policy(no_drain_deadline);
        self.reads.settle(due, policy, |job| result_of(&job.partition));
    }

    /// Connects and sends a read. A drain deadline cancels it, because a read can be repeated and must not
    /// delay a release.
    async fn ask_until_drain_deadline<R: Request>(
        &mut self,
        request: &R,
    ) -> Result<R::Response, FailedAttempt> {
        let began = Instant::now();
        let limit = self.settings.timeout();

        // Commands that arrive meanwhile are applied afterwards. Only their drain deadlines count at once.
        let mut deferred = Vec::new();
        let mut deadlines = self.drain_deadlines.clone();

        // The error of this block says why the request was abandoned.
        let finished = {
            let coordinator = &mut self.coordinator;
            let inbox = &mut self.inbox;
            let member = self.member.as_ref().filter(|member| member.membership.identity().is_some());

            let mut asked = pin!(async {
                if let Err(failure) = open_for_read(coordinator, member, limit).await {
                    return Ok(Err(failure));
                }
                timeout(limit, coordinator.call(request)).await.map_err(|_| no_answer_in(limit))
            });

            loop {
                let cancel_at = deadlines.iter().min().map(|until| (began + MIN_CONNECT_TIMEOUT).max(*until));
                select! {
                    biased;
                    finished = &mut asked => break finished,
                    Some(command) = inbox.recv() => {
                        match &command {
                            Command::AddDrainDeadline(until) => deadlines.push(*until),
                            Command::RemoveDrainDeadline(until) => {
                                deadlines.retain(|deadline| deadline != until);
                            }
                            _ => {}
                        }
                        deferred.push(command);
                    }
                    () = reached(cancel_at) => {
                        break Err("cancelled because partitions are being revoked".to_owned());
                    }
                }
            }
        };

        for command in deferred {
            self.apply(command);
        }

        match finished {
            Ok(answered) => answered,
            Err(why) => Err(self.coordinator.timed_out(why)),
        }
    }

    /// Ends an attempt with its response, and returns a function that yields each partition's result.
    pub(super) fn end_attempt<T>(
        &mut self,
        mut answered: Result<requests::Outcomes<T>, FailedAttempt>,
        access: OffsetAccess,
    ) -> impl FnMut(&TopicPartition) -> Result<T, FailedAttempt> + use<T> {
        let what = if access == OffsetAccess::ReadFromKafka { "read from" } else { "commit to" };
        let broker = self.coordinator.release();
        let place = format!("{what} Kafka, group {}, {broker}", self.settings.group);

        if answered.as_ref().is_ok_and(requests::Outcomes::coordinator_is_lost) {
            self.coordinator.leave(Retry::Later);
        }
        if answered.as_ref().is_ok_and(requests::Outcomes::is_refused) {
            // Back off even after a permanent error, because the caller for each partition retries
            // immediately.
            self.coordinator.back_off();
        }

        let group = Arc::clone(&self.settings.group);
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

    pub(super) fn retry_policy(&self, drain_deadline: Option<Instant>) -> RetryPolicy {
        RetryPolicy { max_retries: self.settings.max_retries, backoff: self.settings.backoff, drain_deadline }
    }
}

/// Begins the attempt of a read. `member` is set while the committer belongs to a broker group.
///
/// An isolated former coordinator serves stale offsets, so a member asks only the broker that assigns its
/// partitions.
async fn open_for_read(
    coordinator: &mut GroupCoordinator,
    member: Option<&GroupMember>,
    limit: Duration,
) -> Result<(), FailedAttempt> {
    let mut required = None;
    if let Some(member) = member {
        required = member.coordinator().await;
        if required.is_none() {
            return Err(FailedAttempt::later("the member is looking for its group coordinator".to_owned()));
        }
    }

    coordinator.open(required, limit).await
}

pub(super) fn no_answer_in(limit: Duration) -> String {
    format!("no response in {limit:?} (offsets.channel.socket.timeout.ms)")
}

/// Waits until the member identity changes, which never happens in a ZooKeeper group.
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
