//! # BrokerFetcher: a fetch loop for one broker
//!
//! Fetches partitions from their leader, or from a follower in the client's rack, and sends the records to
//! the streams in chunks while a response arrives. A broker has up to `num.consumer.fetchers` fetchers, each
//! with its own connection and partitions. A connection has one request in flight. The next is sent as soon
//! as the response has been read; records are decoded later, on the handler's thread. That leaves a gap of
//! one round trip between responses, so a fetcher may open a second connection to a distant broker
//! (`rotation/handover.rs`).
//!
//! - *Mailbox*: requests [`AddPartitions`], [`NameNoReplica`], [`RemovePartitions`], [`Stop`]; event
//!   [`CreditGranted`].
//! - *State*: for each of two connections (`FetchConnection`), the partitions (`rotation`), the fetch session
//!   (`session`), the idle socket, reserved bytes (`budget.rs`), a response that waits for room
//!   (`receiving.rs`), a longer wait for tiered storage (`slow_reads.rs`), and counters.
//! - *Supervision*: a failed partition returns to the manager, as do all partitions when a request fails. The
//!   manager backs off, finds the leader and assigns them again. A panic reaches the manager as
//!   `ChildExited`.
//! - *Talks to*: the broker; the streams ([`FetchedChunk`](crate::stream_queue::FetchedChunk)); the
//!   [`FetcherManager`](crate::fetcher_manager::FetcherManager) ([`PartitionsFailed`], [`ReplicaPreferred`]).
//!
//! # Rules
//! * A partition whose queue is full is omitted from requests, so it blocks no other. When all queues are
//!   full, the fetcher waits without a timer until a stream grants credit.
//! * For a distant broker, fetches grow past the streams' free bytes (`rotation/growth.rs`). The excess is
//!   queued only while its stream has room. The response waits briefly for a full stream; then that stream's
//!   records are discarded and fetched again at the configured size. If a stream runs empty between two
//!   responses, or the largest fetch is too small, a second connection takes half of the partitions with lag
//!   until they have caught up.
//! * Brokers close idle connections (`connections.max.idle.ms`), which only the next request reveals. If the
//!   first request after an idle period finds the connection closed and gets no byte of a response, the
//!   fetcher reconnects at once. It does so only once, or a broker that closes on every request would cause a
//!   busy loop.
//! * From Fetch 13 (Kafka 3.1), a connection sends the topic ids of its claims if all of them have one. A
//!   broker refuses the id of a deleted topic, and so does one that has not heard of a new topic yet. Like
//!   after any other error, the partition then returns to the manager.
//! * Before Fetch 3 (Kafka 0.10.1), a response has no total limit. A request then lists only as many
//!   partitions as fit, in rotation.
//! * Those brokers also truncate a batch that exceeds the partition's fetch size. The size is then raised, up
//!   to `troupe.decompressed.batch.max.bytes`. Beyond that, the partition is retried every [`OVERSIZE_REST`]
//!   until retention deletes the batch, or an operator or the application skips it. The fetcher never does so
//!   by itself.

mod budget;
mod fetch;
mod fetch_span;
mod messages;
mod partition_result;
mod receiving;
mod rotation;
mod session;
mod settings;
mod slow_reads;
mod stats;
#[cfg(test)]
pub(crate) mod test_claims;

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::kafka::error_code::Disposition;
use tokio::time::Instant;
use tracing::Instrument;

use crate::base::actor_meter::ActorMeter;
use crate::base::mailbox::{Address, Outlet, metered};
use crate::base::occupancy::Stay;
use crate::base::supervise::ExitGuard;
use crate::clients::broker_connection::BrokerConnection;
use crate::clients::brokers::{BrokerAddress, OUTAGE_QUIET_PERIOD};
use crate::data::registry::{Credit, CreditGranted};
pub(crate) use budget::Budget;
use budget::Reservation;
use fetch::{dial, fetch, has_total_limit};
use kafka_troupe_proto::kafka::fetch::FetchRequest;
pub use messages::*;
use receiving::RoomWait;
use rotation::{Plan, PlannedFetch, Rotation, Support};
use session::FetchSession;
pub use settings::FetchSettings;
use slow_reads::SlowReads;
pub(crate) use stats::FetcherStats;

/// The backoff for a partition whose next batch exceeds the fetch size limit. Each retry transfers a full
/// fetch.
pub(crate) const OVERSIZE_REST: Duration = Duration::from_secs(5);

/// The actor that runs one fetch loop for one broker. See the [module documentation](self).
pub(crate) struct BrokerFetcher {
    broker: BrokerAddress,
    /// This fetcher's index among those of the broker, for logs.
    index: u32,
    settings: Arc<FetchSettings>,
    manager: ManagerOutlets,
    /// Notifies the manager of an unexpected exit.
    guard: ExitGuard,
    /// Shared with the manager, which keeps the counters across restarts.
    stats: Arc<FetcherStats>,
    /// At the slots [`MAIN`] and [`SECOND`].
    connections: [FetchConnection; 2],
    /// Whether the second connection may be used. After one failure it is not: the broker may limit
    /// connections.
    may_use_second: bool,
    /// Requests omit `client.rack` until this time.
    rackless_until: Option<Instant>,
}

/// The slot of the connection that gets every new partition.
const MAIN: usize = 0;
/// The slot of the connection that reads a part of a distant broker's backlog. It is usually empty and
/// disconnected.
const SECOND: usize = 1;

/// One connection with its partitions and its request in flight.
#[derive(Default)]
struct FetchConnection {
    rotation: Rotation,
    session: FetchSession,
    slow_reads: SlowReads,
    /// `None` while disconnected, or while a request in flight has it.
    socket: Option<BrokerConnection>,
    /// The shortest time to the first byte of a response on this connection.
    round_trip: Duration,
    /// Whether the connection is being opened, awaits a response, or pauses after one.
    busy: bool,
    /// The bytes reserved for the request in flight.
    reservation: Option<Reservation>,
    /// How many bytes of the response in flight are queued even if their stream is full. Later ones wait for
    /// room.
    accepted_bytes: usize,
    room_wait: RoomWait,
    /// Whether the connection has been idle since the last response, so that the broker may have closed it.
    was_idle: bool,
}

/// The recipients to which a fetcher returns partitions.
pub(crate) struct ManagerOutlets {
    /// Receives partitions that failed.
    pub(crate) failed: Outlet<PartitionsFailed>,
    /// Receives partitions that the leader redirected to another replica.
    pub(crate) moved: Outlet<ReplicaPreferred>,
}

impl BrokerFetcher {
    /// Creates a fetcher, which connects when it gets its first partitions. `index` identifies it among the
    /// broker's fetchers, which must share `budget`.
    pub(crate) fn new(
        broker: BrokerAddress,
        index: u32,
        settings: Arc<FetchSettings>,
        manager: ManagerOutlets,
        guard: ExitGuard,
        stats: Arc<FetcherStats>,
        budget: Arc<Budget>,
    ) -> Self {
        let connections = [MAIN, SECOND].map(|_| FetchConnection {
            rotation: Rotation::new(Arc::clone(&budget)),
            ..FetchConnection::default()
        });
        let may_use_second = settings.adaptive_max_bytes > 0;

        Self {
            broker,
            index,
            settings,
            manager,
            guard,
            stats,
            connections,
            may_use_second,
            rackless_until: None,
        }
    }

    /// Publishes the number of partitions in the metrics.
    fn count_partitions(&self) {
        self.stats.set_partitions(self.connections.iter().map(|connection| connection.rotation.len()).sum());
    }

    /// Sends the next request of each connection, unless one is in flight or no stream has room.
    fn fetch_next(&mut self, ctx: &mut Context<Self>) {
        self.count_partitions();
        self.fetch_on(MAIN, ctx);

        let second = &mut self.connections[SECOND];
        if second.rotation.len() == 0 {
            second.socket = None;
        } else {
            self.fetch_on(SECOND, ctx);
        }
    }

    fn fetch_on(&mut self, slot: usize, ctx: &mut Context<Self>) {
        let connection = &mut self.connections[slot];
        if connection.busy {
            return;
        }

        if connection.rotation.len() > 0 && connection.rotation.take_has_changed() {
            connection.session.set_topic_ids(connection.rotation.topic_ids());
        }

        let support = match &connection.socket {
            Some(_) if connection.session.is_open() => Support::Session,
            Some(socket) if !has_total_limit(socket) => Support::PartitionLimits,
            _ => Support::TotalLimit,
        };

        match connection.rotation.plan(&self.settings, support) {
            Plan::Idle => connection.was_idle = true,
            Plan::Full(credits) => {
                connection.was_idle = true;
                self.wait_for_room(slot, &credits, ctx);
            }
            Plan::Ask(planned) => {
                connection.busy = true;
                match connection.socket.take() {
                    Some(socket) => self.send(slot, socket, planned, ctx),
                    // Plan again after connecting, because the plan depends on the Fetch version.
                    None => self.dial(slot, ctx),
                }
            }
        }
    }

    fn send(
        &mut self,
        slot: usize,
        socket: BrokerConnection,
        planned: PlannedFetch,
        ctx: &mut Context<Self>,
    ) {
        let request = self.request(slot, planned);
        let span = fetch_span::fetching(&self.broker, self.index, &request);
        let metered_wait = self.meter_request(slot, &request);

        let topic_ids = self.connections[slot].session.topic_ids();
        let call = fetch(socket, request, topic_ids, self.settings.chunk_bytes(), span);
        ctx.spawn(call.into_actor(self).map(move |response, fetcher, ctx| {
            drop(metered_wait);
            fetcher.answered(slot, response, ctx);
        }));
    }

    /// Meters the wait for the response, until the result is dropped.
    ///
    /// The broker may hold a request for which it has too few records.
    fn meter_request(&self, slot: usize, request: &FetchRequest) -> Stay {
        let may_be_held = request.min_bytes > 1 || !self.connections[slot].rotation.awaits_records();
        let hold_ms = if may_be_held { request.max_wait_ms.unsigned_abs() } else { 0 };

        ActorMeter::current().begin_long_poll(Duration::from_millis(hold_ms.into()))
    }

    fn dial(&mut self, slot: usize, ctx: &mut Context<Self>) {
        let span = fetch_span::dialling(&self.broker, self.index);
        let dialling = dial(self.broker.clone(), self.settings.connect.clone()).instrument(span);
        let metered_wait = ActorMeter::current().begin_request();

        ctx.spawn(dialling.into_actor(self).map(move |dialled, act, ctx| {
            drop(metered_wait);
            let connection = &mut act.connections[slot];
            connection.busy = false;

            match dialled {
                Ok(socket) => {
                    connection.socket = Some(socket);
                    connection.was_idle = false;
                    connection.round_trip = Duration::MAX;
                    connection.session.renew();
                    act.fetch_next(ctx);
                }
                Err(error) => act.abandon(slot, &error.to_string(), ctx),
            }
        }));
    }

    /// Builds the request for a plan, and notes it in the connection and its session.
    fn request(&mut self, slot: usize, planned: PlannedFetch) -> FetchRequest {
        let rack = self.rack();
        let connection = &mut self.connections[slot];
        let in_session = connection.session.ask(&planned.partitions, &planned.left_out);

        let has_grown = planned.max_bytes > planned.reservation.bytes;
        // Records need room in their stream if they exceed the reservation of a grown fetch, or use the
        // second connection.
        connection.accepted_bytes = match slot {
            SECOND => 0,
            _ if has_grown => planned.reservation.bytes,
            _ => usize::MAX,
        };
        connection.reservation = Some(planned.reservation);

        let mut wait = planned.wait;
        let mut min_bytes = self.settings.min_bytes;
        if let Some(longer) = connection.slow_reads.wait
            && connection.rotation.awaits_records()
        {
            wait = longer.max(wait);
            // Records that are ready must not wait that long for `fetch.min.bytes`.
            min_bytes = 1;
        }

        FetchRequest {
            max_wait_ms: i32::try_from(wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes,
            max_bytes: i32::try_from(planned.max_bytes).unwrap_or(i32::MAX),
            read_committed: self.settings.read_committed(),
            session_id: in_session.session_id,
            session_epoch: in_session.session_epoch,
            topics: in_session.topics,
            forgotten: in_session.forgotten,
            rack,
        }
    }

    /// The `client.rack` of the next request. It is empty during a [`NameNoReplica`].
    fn rack(&self) -> Arc<str> {
        let sends_rack = self.rackless_until.is_none_or(|until| until <= Instant::now());
        if sends_rack { Arc::clone(&self.settings.rack) } else { Arc::from("") }
    }

    /// Asks the full streams for a [`CreditGranted`].
    fn wait_for_room(&self, slot: usize, credits: &[Arc<Credit>], ctx: &mut Context<Self>) {
        for credit in credits {
            let has_room = || self.connections[slot].rotation.has_room_in(credit, &self.settings);
            let will_notify = credit.notify_unless(Address::of(ctx).outlet(), has_room);

            // The stream's thread has made room since the plan, and will send no message for that.
            if !will_notify {
                ctx.notify(CreditGranted);
                return;
            }
        }
    }

    /// Returns the partitions of a connection that has failed to the manager.
    fn abandon(&mut self, slot: usize, why: &str, ctx: &mut Context<Self>) {
        let failed = self.connections[slot].rotation.fail_all(Disposition::FindLeader, why);

        // Both calls record the failure, so neither may be skipped. The first tells whether the member has
        // had no such failure of this broker within `OUTAGE_QUIET_PERIOD`.
        let is_new_for_broker = self.settings.cluster.is_new_cause(self.broker.id, why, OUTAGE_QUIET_PERIOD);
        let is_new_for_fetcher = self.stats.failed(why);
        if is_new_for_broker && is_new_for_fetcher {
            tracing::warn!(
                broker = self.broker.id,
                fetcher = self.index,
                partitions = failed.len(),
                why,
                "fetch failed"
            );
        }

        if slot != MAIN {
            self.may_use_second = false;
        }
        self.give_back(failed);
        self.resume_after(slot, Duration::ZERO, ctx);
    }

    /// Returns failed partitions to the manager, which retries them after its usual backoff.
    fn give_back(&self, partitions: Vec<FailedPartition>) {
        self.give_back_for(partitions, None);
    }

    /// Returns failed partitions to the manager. `rest` replaces its usual backoff before they are retried.
    fn give_back_for(&self, partitions: Vec<FailedPartition>, rest: Option<Duration>) {
        if !partitions.is_empty() {
            self.manager.failed.do_send(PartitionsFailed { broker: self.broker.id, partitions, rest });
        }
    }
}

metered!(BrokerFetcher);

impl Actor for BrokerFetcher {
    type Context = Context<Self>;

    fn stopped(&mut self, _: &mut Context<Self>) {
        self.stats.disconnected();
    }
}

impl Handler<AddPartitions> for BrokerFetcher {
    type Result = ();

    fn handle(&mut self, added: AddPartitions, ctx: &mut Context<Self>) {
        let [main, second] = &mut self.connections;
        for assigned in added.partitions {
            second.rotation.remove(&assigned.partition.topic_partition);
            main.session.renew_if_knows(&assigned.partition.topic_partition);
            main.rotation.add(assigned, added.follows);
        }

        self.fetch_next(ctx);
    }
}

impl Handler<NameNoReplica> for BrokerFetcher {
    type Result = ();

    fn handle(&mut self, NameNoReplica { until }: NameNoReplica, _: &mut Context<Self>) {
        self.rackless_until = self.rackless_until.max(Some(until));
    }
}

impl Handler<RemovePartitions> for BrokerFetcher {
    type Result = ();

    fn handle(&mut self, RemovePartitions(partitions): RemovePartitions, _: &mut Context<Self>) {
        for partition in &partitions {
            for connection in &mut self.connections {
                connection.rotation.remove(partition);
            }
        }

        self.count_partitions();
    }
}

impl Handler<CreditGranted> for BrokerFetcher {
    type Result = ();

    fn handle(&mut self, _: CreditGranted, ctx: &mut Context<Self>) {
        self.resume_held(MAIN, ctx);
        self.resume_held(SECOND, ctx);
        self.fetch_next(ctx);
    }
}

impl Handler<Stop> for BrokerFetcher {
    type Result = ();

    fn handle(&mut self, _: Stop, ctx: &mut Context<Self>) {
        // This is not done in `stopped`, which actix calls after a panic as well.
        self.guard.dismiss();
        ctx.stop();
    }
}
