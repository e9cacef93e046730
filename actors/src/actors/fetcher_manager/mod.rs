//! # FetcherManager: assigns partitions to fetchers
//!
//! Finds leaders, resets missing or invalid positions, and supervises the
//! [`BrokerFetcher`](crate::actors::broker_fetcher::BrokerFetcher)s. Each broker has up to
//! `num.consumer.fetchers` of them, and one more for retry topics unless the member reads committed. Only
//! those with partitions run (`mapping.rs`).
//!
//! - *Mailbox*: requests [`StartFetching`], [`StopFetching`], [`SetBrokers`], [`Describe`], [`Locate`],
//!   [`Stop`]; events [`PartitionsFailed`], [`ReplicaPreferred`], [`TopicsRemade`], [`ChildExited`].
//!   Internal: `Drive`, and the results of leader lookups and position checks.
//! - *State*: each partition's state (`placements`), the brokers, and the running fetchers. After each
//!   change, `drive` starts the work that is due. `Drive` combines a burst of starts into one such call.
//! - *Supervision*: a child of the consumer system. The partitions of a fetcher that exits restart from their
//!   fetched offsets. The fetchers stop whenever the manager does.
//! - *Talks to*: brokers (Metadata, ListOffsets and OffsetForLeaderEpoch, through the cluster client); its
//!   fetchers; the [`OffsetCommitter`](crate::offset_committer)
//!   ([`CommitReset`](crate::offset_committer::CommitReset)); [`TopicMetadata`](crate::topic_metadata)
//!   ([`PollNow`], `DisputedId`).
//!
//! # Rules
//! * A failed partition waits `refresh.leader.backoff.ms`, then its leader is looked up; other partitions
//!   continue. The wait is at least 3 s if the error needs an operator. Only the policy `none` stops a
//!   partition until a seek.
//! * One lookup runs at a time, and each starts at the next broker. The result is reused for 10 s for
//!   starting partitions that have not failed.
//! * Leaders are also refreshed every `metadata.max.age.ms`, and when a broker deregisters (`refreshing.rs`).
//! * An offset that the leader's log contains is never reset, nor is a remembered one whose stored copy has
//!   vanished.
//! * A position is reset if it is missing or out of range, the topic was recreated, or the log was truncated
//!   (`reset_rule.rs`, `truncation.rs`). Otherwise only a seek lowers a position.
//! * A new position is stored before its first record is fetched (rule 8). A reset therefore waits until all
//!   fetched records are handled, including chunks in a stream's mailbox; otherwise a crash would skip them.
//! * With `client.rack`, a leader can redirect a partition to a replica for five minutes. If the replica
//!   fails or falls out of sync, requests omit the rack for 30 s, because the leader may keep naming that
//!   replica.
//! * Metadata of an earlier leader epoch is ignored, until every lookup has reported it for 5 s
//!   (`placed.rs`).

mod describe;
mod driving;
mod fetchers;
mod mapping;
mod placed;
mod placements;
mod positions;
mod refreshing;
mod reset_rule;
pub(crate) mod truncation;

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::kafka::error_code::Disposition;
use tokio::time::Instant;

use crate::actors::broker_fetcher::RemovePartitions;
pub use crate::actors::broker_fetcher::{Assigned, FetchSettings};
pub(crate) use crate::actors::broker_fetcher::{PartitionsFailed, ReplicaPreferred};
use crate::base::mailbox::metered;
use crate::base::supervise::{ChildExited, ExitGuard};
pub use crate::clients::brokers::{BrokerAddress, SetBrokers};
use crate::clients::brokers::{ClusterClient, Leaders};
use crate::data::registry::OwnedPartition;
use crate::services::topic_metadata::PollNow;
pub(crate) use describe::{BrokerStatus, Locate};
pub use describe::{Describe, FetchingStatus, WaitingPartition};
use fetchers::{ExitedFetcher, Fetchers};
use mapping::FetcherId;
use placements::{FailureReport, FetchedAt, Place, Placements};
pub(crate) use positions::ResetStore;

/// The delay of [`Drive`] for each 100 partitions, once the member has 500: with 2,000, starts are gathered
/// for 20 ms.
///
/// Placing them visits all partitions and may open a connection, which is too much work for each of thousands
/// of starts.
const DRIVE_DELAY_PER_HUNDRED: Duration = Duration::from_millis(1);

/// Starts fetching partitions, or restarts them after a rewind. Replaces any earlier claim of the same
/// partition.
#[derive(Message)]
#[rtype(result = "()")]
pub struct StartFetching(pub Vec<Assigned>);

/// Stops fetching partitions. A partition's closed gate rejects chunks that are still in transit.
#[derive(Message)]
#[rtype(result = "()")]
pub struct StopFetching(pub Vec<TopicPartition>);

/// Reports partitions whose topic was deleted and recreated. Each gets a new position once its fetched
/// records have been handled.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct TopicsRemade(pub(crate) Vec<TopicPartition>);

/// Stops the manager and all its fetchers.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Stop;

/// Calls `drive` once for a burst of [`StartFetching`] messages.
#[derive(Message)]
#[rtype(result = "()")]
struct Drive;

/// The actor that finds leaders and assigns partitions to fetchers. See the [module documentation](self).
pub struct FetcherManager {
    settings: Arc<FetchSettings>,
    /// Stores a reset position before it is fetched from.
    store: ResetStore,
    /// Notifies the supervisor of an unexpected exit.
    guard: ExitGuard,
    placements: Placements,
    /// Addresses by broker id, from the registration or from metadata, whichever changed last.
    brokers: OrderedMap<i32, BrokerAddress>,
    /// The brokers of the last [`SetBrokers`].
    registered: OrderedMap<i32, BrokerAddress>,
    fetchers: Fetchers,
    /// A Metadata request is in flight.
    looking_up: bool,
    /// Whether a [`Drive`] is queued.
    is_drive_queued: bool,
    /// The client for lookups and position checks.
    client: ClusterClient,
    /// The client for refreshes, which rotates among the brokers independently of `client`.
    refresher: ClusterClient,
    /// The timer of the next refresh, or the refresh in flight.
    refreshing: Option<SpawnHandle>,
    /// The timer of the next lookup.
    timer: Option<SpawnHandle>,
}

impl FetcherManager {
    /// Creates a manager with no partitions or brokers. Its fetchers run on `arbiter`.
    pub fn new(settings: FetchSettings, store: ResetStore, arbiter: ArbiterHandle, guard: ExitGuard) -> Self {
        // Clones of the settings may serve managers of other clusters.
        Self::with(FetchSettings { cluster: Arc::default(), ..settings }, store, arbiter, guard)
    }

    /// Creates a manager that shares the cluster client in `settings` with its member's other actors.
    pub(crate) fn with(
        settings: FetchSettings,
        store: ResetStore,
        arbiter: ArbiterHandle,
        guard: ExitGuard,
    ) -> Self {
        let settings = Arc::new(settings);
        let client = || ClusterClient::new(&settings.cluster, settings.connect.clone());

        Self {
            client: client(),
            refresher: client().routine(),
            fetchers: Fetchers::new(Arc::clone(&settings), arbiter),
            settings,
            store,
            guard,
            placements: Placements::default(),
            brokers: OrderedMap::new(),
            registered: OrderedMap::new(),
            looking_up: false,
            is_drive_queued: false,
            refreshing: None,
            timer: None,
        }
    }

    #[cfg(feature = "chaos")]
    pub(crate) fn send_to_fetchers<M: Message<Result = ()> + Copy + Send + 'static>(&self, message: M)
    where
        crate::actors::broker_fetcher::BrokerFetcher: Handler<M>,
    {
        for fetcher in self.fetchers.all() {
            self.fetchers.send(fetcher, message);
        }
    }

    /// Removes partitions from their fetchers. `place` updates a partition's state and returns its former
    /// broker.
    fn take_from_fetchers(
        &mut self,
        partitions: Vec<TopicPartition>,
        place: impl Fn(&mut Placements, &TopicPartition) -> Option<i32>,
    ) {
        // The cause may be a recreation, after which the cached leader epochs would mislead the next claims.
        for key in &partitions {
            self.client.cluster.forget_leaders(&key.topic);
        }

        let mut taken = Vec::new();
        for partition in partitions {
            if let Some(broker) = place(&mut self.placements, &partition) {
                taken.push(FetchedAt { broker, partition });
            }
        }
        self.remove_from_fetchers(taken);
    }

    /// Sends [`RemovePartitions`] to the fetchers that have these partitions.
    fn remove_from_fetchers(&self, partitions: impl IntoIterator<Item = FetchedAt>) {
        let mapping = self.fetchers.mapping();
        let mut by_fetcher = OrderedMap::<_, Vec<_>>::new();
        for FetchedAt { broker, partition } in partitions {
            let fetcher = mapping.fetcher_of(broker, &partition);
            by_fetcher.entry(fetcher).or_default().push(partition);
        }

        for (fetcher, partitions) in by_fetcher {
            self.fetchers.send(fetcher, RemovePartitions(partitions));
        }
    }

    /// The retry time for a failure that happens now.
    fn retry_at(&self) -> Instant {
        Instant::now() + self.settings.leader_backoff
    }
}

metered!(FetcherManager);

impl Actor for FetcherManager {
    type Context = Context<Self>;
}

impl Handler<StartFetching> for FetcherManager {
    type Result = ();

    fn handle(&mut self, StartFetching(assigned): StartFetching, ctx: &mut Context<Self>) {
        for assigned in assigned {
            let partition = assigned.partition.topic_partition.clone();
            if let Some(broker) = self.placements.start(assigned, Instant::now()) {
                self.remove_from_fetchers([FetchedAt { broker, partition }]);
            }
        }

        if self.is_drive_queued {
            return;
        }
        self.is_drive_queued = true;

        let hundreds = u32::try_from(self.placements.len() / 100).unwrap_or(u32::MAX);
        if hundreds < 5 {
            ctx.notify(Drive);
        } else {
            ctx.notify_later(Drive, DRIVE_DELAY_PER_HUNDRED * hundreds);
        }
    }
}

impl Handler<Drive> for FetcherManager {
    type Result = ();

    fn handle(&mut self, _: Drive, ctx: &mut Context<Self>) {
        self.is_drive_queued = false;
        self.drive(ctx);
    }
}

impl Handler<StopFetching> for FetcherManager {
    type Result = ();

    fn handle(&mut self, StopFetching(partitions): StopFetching, ctx: &mut Context<Self>) {
        self.take_from_fetchers(partitions, Placements::stop);
        self.drive(ctx);
    }
}

impl Handler<SetBrokers> for FetcherManager {
    type Result = ();

    fn handle(&mut self, SetBrokers(brokers): SetBrokers, ctx: &mut Context<Self>) {
        self.set_registered(brokers, ctx);
        self.drive(ctx);
    }
}

impl Handler<TopicsRemade> for FetcherManager {
    type Result = ();

    fn handle(&mut self, TopicsRemade(partitions): TopicsRemade, ctx: &mut Context<Self>) {
        let now = Instant::now();
        self.take_from_fetchers(partitions, |placements, partition| {
            placements.topic_recreated(partition, now)
        });
        self.drive(ctx);
    }
}

impl Handler<PartitionsFailed> for FetcherManager {
    type Result = ();

    fn handle(&mut self, failed: PartitionsFailed, ctx: &mut Context<Self>) {
        let broker = failed.broker;
        let at = Place::Fetching { broker };
        let retry_at = failed.rest.map_or(self.retry_at(), |rest| Instant::now() + rest);

        let mut given_back = Vec::new();
        let mut should_poll_metadata = false;
        for (claim, disposition, why) in failed.partitions {
            let report = self.partition_failed(&at, &claim, disposition, &why, retry_at);

            let may_be_recreated = matches!(disposition, Disposition::FindLeader | Disposition::ResetOffset);
            should_poll_metadata |= may_be_recreated && report == FailureReport::New;
            if report != FailureReport::Stale {
                given_back.push(FetchedAt { broker, partition: claim.topic_partition.clone() });
            }
        }

        if should_poll_metadata {
            self.settings.metadata.do_send(PollNow);
        }

        // The sender may have been replaced by a fetcher that still has these partitions.
        self.remove_from_fetchers(given_back);
        self.drive(ctx);
    }
}

impl Handler<ReplicaPreferred> for FetcherManager {
    type Result = ();

    fn handle(&mut self, preferred: ReplicaPreferred, ctx: &mut Context<Self>) {
        let now = Instant::now();
        let leader = preferred.broker;
        let mut redirected = preferred.partitions;
        redirected.retain(|(claim, _)| self.placements.is_fetched_by(leader, claim));

        // The sender may have been replaced by a fetcher that still has these partitions.
        let keys = redirected.iter().map(|(claim, _)| claim.topic_partition.clone());
        self.remove_from_fetchers(keys.map(|partition| FetchedAt { broker: leader, partition }));

        for (claim, replica) in redirected {
            let Some(moved) = self.placements.moved(leader, &claim, replica, now) else { continue };
            if moved.is_new {
                tracing::info!(
                    partition = %claim.topic_partition,
                    replica,
                    why = "client.rack",
                    "fetching from a replica"
                );
            }
            self.assign(replica, vec![moved.assigned], driving::Replica::Follower, ctx);
        }

        self.drive(ctx);
    }
}

impl Handler<ChildExited> for FetcherManager {
    type Result = ();

    fn handle(&mut self, exited: ChildExited, ctx: &mut Context<Self>) {
        if let Some(ExitedFetcher { fetcher, restart_delay }) = self.fetchers.exited(&exited) {
            self.fetcher_gone(fetcher, "its fetcher exited", Instant::now() + restart_delay);
        }
        self.drive(ctx);
    }
}

impl Handler<Describe> for FetcherManager {
    type Result = FetchingStatus;

    fn handle(&mut self, _: Describe, _: &mut Context<Self>) -> FetchingStatus {
        FetchingStatus { brokers: self.fetchers.describe(), waiting: describe::waiting(&self.placements) }
    }
}

impl Handler<Locate> for FetcherManager {
    type Result = Vec<(TopicPartition, BrokerAddress)>;

    fn handle(&mut self, Locate(partitions): Locate, _: &mut Context<Self>) -> Self::Result {
        let locate = |key| {
            let broker = self.brokers.get(&self.placements.fetching_at(&key)?)?;
            Some((key, broker.clone()))
        };
        partitions.into_iter().filter_map(locate).collect()
    }
}

impl Handler<Stop> for FetcherManager {
    type Result = ();

    fn handle(&mut self, _: Stop, ctx: &mut Context<Self>) {
        // This is not done in `stopped`, which actix calls after a panic as well.
        self.guard.dismiss();
        ctx.stop();
    }
}
