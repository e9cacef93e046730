//! # The offsets channel: the requests to the group coordinator, for offsets in Kafka
//!
//! Batches per-partition reads and commits, so that starting a thousand partitions takes few requests. One
//! request is in flight at a time.
//!
//! - The cluster client finds the group coordinator, and keeps it until a request fails or it reports that it
//!   is no longer the coordinator. A member of a broker group reads only from its session's broker.
//! - Failures are retried, except permanent ones: a missing ACL, an eviction or, in a ZooKeeper group, active
//!   consumers of Kafka's own group protocol with the same `group.id`. An error is never treated as "no
//!   offset".
//! - A commit for an unknown topic is not retried, because a recreated topic would accept it.
//! - Each attempt carries the member id and generation of that moment. A commit that a rebalance overtook is
//!   retried as soon as they change, for up to the session timeout, without using up attempts.
//! - A broker may execute an abandoned commit late, so that an old 40 overwrites a newer 90. Our next commit
//!   corrects that. After a release it would rewind the next owner instead, unless its generation fences it.
//!   So commits are sent and awaited only while their claims [allow it](super::member), and a release waits
//!   for them. A timeout resets the connection, so that the kernel does not deliver the request when the
//!   network recovers.
//! - While partitions are being revoked ([`OffsetsChannel::add_drain_deadline`]), all commit retries end at
//!   the drain deadline. A commit in flight is awaited, but a read is cancelled.
//!
//! ## Delays when the group coordinator is unavailable
//! An *attempt* connects and awaits the response, each for up to `offsets.channel.socket.timeout.ms` (10 s),
//! and for a commit no longer than the lease. *All attempts* are 1 + `offsets.commit.max.retries` (6 in
//! total), separated by `offsets.channel.backoff.ms` (1 s). The final error names the group, partition,
//! coordinator, reason and remedy.
//!
//! | operation | longest wait |
//! |---|---|
//! | starting a partition | all attempts of a read; the start is then retried, and eventually reported as `failing` |
//! | any commit | earlier commits, then all attempts; no attempt if a drain deadline passed while it was queued |
//! | `auto.offset.reset` | all attempts of a read, without the commit lock; then as a commit |
//! | seek | as a commit |
//! | final commit | the drain time, the commit in flight, then one attempt with at least 1 s to connect |
//! | shutdown | the drain time, two responses and 5 s; then the session is closed regardless |
//! | status | none: it sends no request |
//!
//! The task ends when the last handle is dropped or its actor stops.

mod committing;
mod group_coordinator;
mod jobs;
mod requests;
mod task;

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::TryFutureExt as _;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::config::{ConsumerConfig, OffsetsStorage};
use kafka_troupe_proto::group::start::InKafka;
use tokio::sync::mpsc::{self, UnboundedSender};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::error::CommitError;
use super::member::GroupMember;
use super::sink::WriteOutcome;
use crate::base::sync::lock;
use crate::clients::broker_connection::ConnectOptions;
use crate::clients::brokers::Cluster;
use crate::data::lease::SessionEpoch;
pub(super) use jobs::{Commit, InTransaction, proof_offset};
use jobs::{CommitJob, OffsetJob, ReadJob};
use task::Task;

/// How offsets are stored in Kafka.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ChannelSettings {
    /// `group.id`.
    pub(crate) group: Arc<str>,
    /// `client.id`, and `offsets.channel.socket.timeout.ms` (10 s) for connecting and for each response.
    pub connect: ConnectOptions,
    /// `offsets.commit.max.retries` (5).
    pub(crate) max_retries: u32,
    /// `offsets.channel.backoff.ms` (1 s): the delay before a retry.
    pub(crate) backoff: Duration,
    /// `dual.commit.enabled` (true): whether offsets are also stored in ZooKeeper.
    pub(crate) dual: bool,
}

impl ChannelSettings {
    /// Reads the settings from `config`. Returns `None` with `offsets.storage=zookeeper`, and without a
    /// group.
    pub fn of(config: &ConsumerConfig) -> Option<Self> {
        (config.has_group() && config.offsets_storage == OffsetsStorage::Kafka).then(|| Self {
            group: config.group_id.as_str().into(),
            connect: ConnectOptions::from(config).with_timeout(config.offsets_channel_socket_timeout),
            max_retries: config.offsets_commit_max_retries,
            backoff: config.offsets_channel_backoff,
            dual: config.dual_commit_enabled,
        })
    }

    fn timeout(&self) -> Duration {
        self.connect.socket_timeout
    }
}

/// A message to the channel's task.
enum Command {
    Read(ReadJob),
    Commit(CommitJob),
    /// Adds a deadline for commit retries, because partitions are being revoked.
    AddDrainDeadline(Instant),
    /// Removes a deadline, because its final commit has ended.
    RemoveDrainDeadline(Instant),
}

/// A commit with a member identity that the group coordinator has accepted.
#[derive(Clone, Copy)]
struct AcceptedCommit {
    session: SessionEpoch,
    sent: Instant,
}

/// A handle to the channel's task.
#[derive(Clone)]
pub(super) struct OffsetsChannel {
    commands: UnboundedSender<Command>,
    coordinator: Arc<Mutex<Option<String>>>,
    last_accepted: Arc<Mutex<Option<AcceptedCommit>>>,
    keeps_offsets: Arc<AtomicBool>,
}

impl OffsetsChannel {
    /// Returns a handle and the task, which the caller must spawn.
    pub(super) fn new(
        settings: ChannelSettings,
        cluster: &Arc<Cluster>,
        member: Option<GroupMember>,
    ) -> (Self, impl Future<Output = ()> + use<>) {
        let (commands, inbox) = mpsc::unbounded_channel();
        let handle = Self {
            commands,
            coordinator: Arc::default(),
            last_accepted: Arc::default(),
            keeps_offsets: Arc::default(),
        };

        let task = Task::new(settings, cluster, inbox, member, &handle);
        (handle, task.run())
    }

    /// When the last accepted commit of `session` was sent.
    pub(super) fn last_accepted(&self, session: SessionEpoch) -> Option<Instant> {
        let accepted = (*lock(&self.last_accepted))?;
        (accepted.session == session).then_some(accepted.sent)
    }

    /// Whether a read has shown that the group's offsets age only while it has no members (KIP-211).
    pub(super) fn keeps_offsets(&self) -> bool {
        self.keeps_offsets.load(Relaxed)
    }

    /// The `host:port` of the group coordinator, while connected.
    pub(super) fn coordinator(&self) -> Option<String> {
        lock(&self.coordinator).clone()
    }

    /// Reads the stored offset. A negative one, as the old consumer may store it, counts as missing.
    pub(super) async fn read(&self, partition: &TopicPartition) -> Result<InKafka, CommitError> {
        let (reply, replied) = oneshot::channel();
        self.send(Command::Read(OffsetJob::new(partition.clone(), (), reply)));
        replied.await.unwrap_or(Err(CommitError::NotRunning))
    }

    /// Queues the commit of an offset at once. The write counts as skipped if the group refuses a bridge's
    /// commit for which ZooKeeper suffices.
    pub(super) fn commit(
        &self,
        commit: Commit,
    ) -> impl Future<Output = Result<WriteOutcome, CommitError>> + use<> {
        let partition = commit.claim.topic_partition.clone();
        let (reply, replied) = oneshot::channel();
        self.send(Command::Commit(OffsetJob::new(partition, commit, reply)));
        replied.unwrap_or_else(|_| Err(CommitError::NotRunning))
    }

    /// Limits commit retries to `until` while the guard is held, because other members are waiting for
    /// partitions.
    pub(super) fn add_drain_deadline(&self, until: Instant) -> DrainDeadlineGuard {
        self.send(Command::AddDrainDeadline(until));
        DrainDeadlineGuard { channel: self.clone(), until }
    }

    fn send(&self, command: Command) {
        // If the task has ended, the job is dropped and its caller gets `NotRunning`.
        let _ = self.commands.send(command);
    }
}

/// Removes a drain deadline from the channel when it is dropped.
pub(super) struct DrainDeadlineGuard {
    channel: OffsetsChannel,
    until: Instant,
}

impl Drop for DrainDeadlineGuard {
    fn drop(&mut self) {
        self.channel.send(Command::RemoveDrainDeadline(self.until));
    }
}
