//! The application's handle to a running member.

use std::fmt;
use std::sync::atomic::AtomicU32;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::health::Health;
use kafka_troupe_proto::schemas::group::v1::GroupView;
use kafka_troupe_proto::zk::ConsumerId;
use tokio::time::timeout;

use super::group::Group;
use super::members::AddedMembers;
use super::offsets::Offsets;
use super::reporting::{GetStatus, describe_actors};
use crate::actors::offset_committer::{CommitError, CommitOutcome};
use crate::actors::stream_queue::{
    CommitAfter, DecodedStream, KafkaStream, OpenRecords, StreamHandle, Streams, Tally,
};
use crate::base::actor_meter::{ActorMeter, ActorMetrics};
use crate::base::mailbox::Address;
use crate::base::sync::lock;
use crate::base::tasks::with_runtime;
use crate::data::record::ReadOptions;
use crate::data::record::decoder::Decoder;
use crate::data::registry::{Puller, TopicRegistry};
use crate::services::joins::FedTopics;
use crate::system::consumer_system::error::{StartError, has_shut_down};
use crate::system::consumer_system::kind::MemberKind;
use crate::system::consumer_system::life::Life;
use crate::system::consumer_system::parts::ports::{Ports, progress_name};
use crate::system::consumer_system::{ConsumerSystem, Status};
use crate::system::group_view::GroupViewError;
use crate::system::subscription::subscribed::Subscribed;

/// A system that returns no status in this time is hung: it waits only 1 s for a child and 2 s for an added
/// member.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(5);

/// A handle to a running member. Dropping the handle does not stop the member: it runs until
/// [`shutdown`](Self::shutdown), or until the runtime that started it ends.
#[derive(Clone)]
pub struct ConsumerHandle {
    pub(crate) system: Address<ConsumerSystem>,
    /// The meter of the `ConsumerSystem`, which holds those of its children.
    pub(crate) meter: ActorMeter,
    pub(crate) consumer_id: ConsumerId,
    pub(crate) streams: Arc<Streams>,
    /// The subscriptions without a handler, whose records the application pulls.
    pub(crate) pulled: Arc<[Subscribed]>,
    pub(crate) fed_topics: Arc<FedTopics>,
    /// Unset if the member starts at the end only because it has no group.
    pub(crate) has_start: bool,
    /// An added member inherits the wait for dead letters that follows from this.
    pub(crate) stores_offsets: bool,
    pub(crate) life: Arc<Life>,
    pub(crate) config: Arc<ConsumerConfig>,
    pub(crate) ports: Ports,
    pub(crate) offsets: Offsets,
    pub(crate) commit_after: Option<Arc<CommitAfter>>,
    /// The owned partitions, readable even when no actor responds.
    pub(crate) registry: Arc<TopicRegistry>,
    /// How often [`subscribe`](Self::subscribe) was called.
    pub(crate) subscribe_calls: Arc<AtomicU32>,
    /// Weak, because a handle must not keep the actors' state alive: those of a share group end with it.
    pub(crate) kind: Weak<MemberKind>,
    pub(crate) added: AddedMembers,
}

/// A [`ConsumerHandle`] that handlers and listeners can capture before their member starts. Created by
/// [`Builder::pending_handle`](crate::consumer_system::Builder::pending_handle); clones refer to the same
/// member.
#[derive(Clone, Debug)]
pub struct PendingHandle(pub(crate) Arc<OnceLock<ConsumerHandle>>);

impl PendingHandle {
    /// Returns the member's handle. This always succeeds in the member's handlers, their factories and its
    /// listener.
    ///
    /// A seek, a skip or a shutdown waits for the running handlers, so a handler spawns those instead of
    /// awaiting them.
    ///
    /// # Errors
    /// [`StartError::NotStarted`] until `start` or `spawn` has created the member.
    pub fn get(&self) -> Result<&ConsumerHandle, StartError> {
        self.0.get().ok_or(StartError::NotStarted)
    }
}

impl fmt::Debug for ConsumerHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConsumerHandle").field("consumer_id", &self.consumer_id).finish_non_exhaustive()
    }
}

impl ConsumerHandle {
    /// The actor's address, to send [`Commit`](crate::system::consumer_system::Commit) or
    /// [`Shutdown`](crate::system::consumer_system::Shutdown) from other actors.
    pub fn address(&self) -> &Addr<ConsumerSystem> {
        self.system.uncounted()
    }

    /// The member's group, or its id if it has no group.
    #[doc(hidden)]
    pub fn progress_name(&self) -> &str {
        progress_name(&self.config, &self.consumer_id)
    }

    /// Returns the member's id, as in [`Status::consumer_id`].
    #[doc(hidden)]
    pub fn consumer_id(&self) -> &str {
        self.consumer_id.as_str()
    }

    /// Returns the member's configuration.
    pub fn config(&self) -> &ConsumerConfig {
        &self.config
    }

    /// Returns the streams of a topic whose subscription ends with [`pull`](crate::Subscription::pull). Call
    /// this once per topic: each stream supports one consumer, and a second copy would compete with the first
    /// for its records.
    pub fn streams(&self, topic: &str) -> Vec<KafkaStream> {
        self.pulled_streams(Some(topic))
    }

    /// Returns the pulled streams of the [`matching`](crate::Subscription::matching) subscription. Like
    /// [`streams`](Self::streams), call this only once.
    pub fn matching_streams(&self) -> Vec<KafkaStream> {
        self.pulled_streams(None)
    }

    /// Like [`streams`](Self::streams), with the records decoded by the subscription's decoder, whose output
    /// is `T`.
    ///
    /// # Errors
    /// [`StartError::Subscription`] if the topic is not pulled, or if its decoder has another output.
    pub fn decoded_streams<T: 'static>(&self, topic: &str) -> Result<Vec<DecodedStream<T>>, StartError> {
        self.decoded(Some(topic))
    }

    /// Like [`decoded_streams`](Self::decoded_streams), for the subscription with a filter.
    ///
    /// # Errors
    /// [`StartError::Subscription`] if no filter is pulled, or if its decoder has another output.
    pub fn decoded_matching_streams<T: 'static>(&self) -> Result<Vec<DecodedStream<T>>, StartError> {
        self.decoded(None)
    }

    /// The decoded streams of the subscription to `topic`, or of the one with a filter for `None`.
    fn decoded<T: 'static>(&self, topic: Option<&str>) -> Result<Vec<DecodedStream<T>>, StartError> {
        let invalid =
            |why| StartError::Subscription(format!("{}: {why}", topic.unwrap_or("the topic filter")));

        let subscribed = self.pulled.iter().find(|subscribed| subscribed.topics.name() == topic);
        let Some((decoder, output)) = subscribed.and_then(|subscribed| subscribed.decoder.as_ref()) else {
            return Err(invalid("not pulled; end its subscription with .decoder(..).pull()".to_owned()));
        };
        let Some(decoder) = decoder.downcast_ref::<Arc<dyn Decoder<Output = T>>>() else {
            let requested = std::any::type_name::<T>();
            return Err(invalid(format!("its decoder returns {output}, not {requested}; ask for that type")));
        };

        let decoded = |stream| DecodedStream { stream, decoder: Arc::clone(decoder) };
        Ok(self.pulled_streams(topic).into_iter().map(decoded).collect())
    }

    /// The streams of the subscription to `topic`, or of the one with a filter for `None`.
    fn pulled_streams(&self, topic: Option<&str>) -> Vec<KafkaStream> {
        let subscriptions = self.pulled.iter().filter(|subscribed| subscribed.topics.name() == topic);
        let needs_acks = subscriptions.clone().any(|subscribed| subscribed.needs_acks);
        let options = ReadOptions::from(&*self.config);

        subscriptions
            .flat_map(|subscribed| 0..subscribed.streams)
            .filter_map(|index| self.streams.get(topic, index))
            .map(|stream| self.open_stream(stream, options, needs_acks))
            .collect()
    }

    /// Whether a timer, a transaction or `commit_after` commits offsets without the application's request.
    pub(crate) fn commits_automatically(&self) -> bool {
        self.config.auto_commit_enable || self.config.exactly_once || self.commit_after.is_some()
    }

    /// The application's end of a pulled stream.
    fn open_stream(&self, stream: &StreamHandle, options: ReadOptions, needs_acks: bool) -> KafkaStream {
        let ack_counter = Tally::new(self.commit_after.clone());
        let pulled =
            KafkaStream::new(stream.queue.clone(), options, ack_counter, self.config.consumer_timeout)
                .seeking_through(self.offsets.system().inbox());
        if self.config.auto_offset_store && !needs_acks {
            // Without a group, no commit outlasts the process.
            let may_lose_records = self.config.has_group() && self.commits_automatically();
            return if may_lose_records { pulled.with_holding() } else { pulled };
        }

        let commit_after = self.commit_after.clone();
        let count_acknowledged = Box::new(move |records| {
            if let Some(commit_after) = &commit_after {
                commit_after.add(records as u32);
            }
        });
        let max_open_records = self.config.pull_max_open_records as usize;
        let puller = Puller::new(max_open_records, count_acknowledged);

        pulled.with_open_records(OpenRecords::new(Arc::clone(&stream.credit), puller))
    }

    /// Waits for the first join of a [spawned](crate::system::consumer_system::Builder::spawn) member, as
    /// [`start`](crate::system::consumer_system::Builder::start) does. Later calls return the same result at
    /// once. Dropping the future does not affect the member.
    ///
    /// While this method waits, an outage of the servers fails the join, as it fails `start`. Otherwise the
    /// member logs an error and keeps trying. The error of a join that nobody waits for is logged too.
    ///
    /// A member that stops before it learns its member id can delay the group's next rebalance by a session
    /// timeout. It learns the id after one round trip, or on brokers before 2.2 when the join completes.
    ///
    /// # Errors
    /// Returns the error that `start` would have returned, or [`StartError::Group`] or
    /// [`StartError::WithoutGroup`] if the member was shut down before it joined. Either way, the member has
    /// ended.
    pub async fn joined(&self) -> Result<(), StartError> {
        // while this receiver exists, `join_through_outages` returns an outage instead of retrying
        let _waiting_caller = self.life.awaited.subscribe();
        self.joined_eventually().await
    }

    /// Waits for the first join through any outage of the servers.
    pub(crate) async fn joined_eventually(&self) -> Result<(), StartError> {
        let mut joined = self.life.joined.subscribe();
        let shutdown_finished = self.life.over();
        tokio::select! {
            biased;
            _ = joined.wait_for(|joined| matches!(joined, Some(Ok(())))) => return Ok(()),
            _ = shutdown_finished => {}
        }

        Err(self.start_error().unwrap_or_else(|| has_shut_down(&self.config)))
    }

    /// Why the first join failed, if it has.
    pub(crate) fn start_error(&self) -> Option<StartError> {
        let joined = self.life.joined.borrow().clone()?;
        joined.err().map(StartError::from)
    }

    /// Returns the member's status: its session, partitions, lag, streams, actors and rebalances.
    ///
    /// # Errors
    /// [`MailboxError`] when the system has shut down.
    pub async fn status(&self) -> Result<Status, MailboxError> {
        self.address().send(GetStatus).await
    }

    pub(crate) fn add_to_status(&self, addition: impl Fn(&mut Status) + Send + Sync + 'static) {
        lock(&self.life.additions).push(Box::new(addition));
    }

    /// Returns the figures of this member's actors and handlers, as in [`Status::actor_metrics`]. It asks no
    /// actor, so it works even while the member is too busy to report its status.
    pub fn actor_metrics(&self) -> Vec<ActorMetrics> {
        describe_actors(&self.meter, &self.streams)
    }

    /// Returns the whole group, including other processes and clients: the members, and each
    /// partition's owner and progress. The view is read on demand, at most once a second.
    ///
    /// # Errors
    /// Returns [`GroupViewError`] if the group cannot be read or the system has shut down. Other data that
    /// cannot be read, such as an end offset, is omitted and listed in [`GroupView::errors`].
    pub async fn group(&self) -> Result<GroupView, GroupViewError> {
        let ended = |_| GroupViewError::new(&self.config.group_id, "the consumer system has shut down");
        self.address().send(Group).await.map_err(ended)?
    }

    /// Returns the health of this member and its [added](Self::subscribe) members, for liveness and readiness
    /// probes. The result is [`Health::Ended`] if the system has shut down or does not respond within 5 s.
    pub async fn health(&self) -> Health {
        let status = with_runtime(async { timeout(HEALTH_TIMEOUT, self.status()).await }).await;

        match status {
            Ok(Ok(status)) => status.health(),
            _ => Health::Ended,
        }
    }

    /// Returns a handle for committing offsets from other tasks or actors. For handlers, see
    /// [`Builder::offsets`](crate::consumer_system::Builder::offsets).
    pub fn offsets(&self) -> Offsets {
        self.offsets.clone()
    }

    /// Commits the acknowledged position of every partition that is owned, or revoked but not yet released.
    /// If handlers buffer records, use [`Offsets::flush_and_commit`]: a commit after your own flush also
    /// passes the records that were buffered during it.
    ///
    /// # Errors
    /// See [`Offsets::commit`].
    pub async fn commit(&self) -> Result<CommitOutcome, CommitError> {
        self.offsets.commit().await
    }

    /// Commits the given offsets, each the next offset to consume in its partition. Delivery is not affected.
    ///
    /// # Errors
    /// See [`Offsets::commit_offsets`].
    pub async fn commit_offsets(
        &self,
        offsets: impl IntoIterator<Item = (TopicPartition, i64)>,
    ) -> Result<CommitOutcome, CommitError> {
        self.offsets.commit_offsets(offsets).await
    }
}
