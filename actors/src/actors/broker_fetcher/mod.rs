//! # BrokerFetcher: a fetch loop for one broker
//!
//! Fetches partitions from their leader, or from a follower in the client's rack, and sends the records to the streams
//! in chunks while a response arrives. A broker has up to `num.consumer.fetchers` fetchers, each with its own
//! connection and partitions. A connection has one request in flight. The next is sent as soon as the response has been read;
//! records are decoded later, on the handler's thread.
//!
//! - *Mailbox*: requests [`AddPartitions`], [`NameNoReplica`], [`RemovePartitions`], [`Stop`]; event [`CreditGranted`].
//! - *State*: for each of two connections (`Pipe`),
//!   the partitions (`rotation`), the fetch session (`session`), the idle connection, reserved bytes
//!   (`budget.rs`), a response that waits for room (`receiving.rs`), a longer wait for tiered storage (`slow_reads.rs`), and counters.
//! - *Supervision*: a failed partition returns to the manager, as do all partitions when a request fails. The manager
//!   backs off, finds the leader and assigns them again. A panic reaches the manager as `ChildExited`.
//! - *Talks to*: the broker; the streams ([`FetchedChunk`](crate::stream_queue::FetchedChunk)); the
//!   [`FetcherManager`](crate::fetcher_manager::FetcherManager) ([`PartitionsFailed`], [`ReplicaPreferred`]).
//!
//! # Rules
//! * A partition whose queue is full is omitted from requests, so it blocks no other. When all queues are full, the
//!   fetcher waits without a timer until a stream grants credit.
//! * For a distant broker, fetches grow past the streams' free bytes (`rotation/growth.rs`). The excess is queued only
//!   while its stream has room. The response waits briefly for a full stream; then that stream's records are discarded
//!   and fetched again at the configured size. If the link idles between fetches, or the largest fetch is too small, a
//!   second connection takes half of the backlog until that has been read.
//! * Brokers close idle connections (`connections.max.idle.ms`), which only the next request reveals. If the first
//!   request after an idle period finds the connection closed and gets no byte of a response, the fetcher reconnects at
//!   once. It does so only once, or a broker that closes on every request would cause a busy loop.
//! * Before Fetch 3 (Kafka 0.10.1), a response has no total limit. A request then lists only as many partitions as fit,
//!   in rotation.
//! * Those brokers also truncate a batch that exceeds the partition's fetch size. The size is then raised, up to
//!   `troupe.fetch.message.max.bytes.limit`. Beyond that, the partition is retried every [`OVERSIZE_REST`] until
//!   retention deletes the batch, or an operator or the application skips it. The fetcher never does so by itself.

mod budget;
mod fetch;
mod fetch_span;
mod messages;
mod receiving;
mod rotation;
mod session;
mod settings;
mod slow_reads;
mod stats;
#[cfg(test)]
pub(crate) mod test_claims;
mod verdict;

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
use crate::clients::brokers::{BURST, BrokerAddress};
use crate::data::registry::{Credit, CreditGranted};
pub use budget::Budget;
use budget::Reservation;
use fetch::{dial, fetch, limits_whole};
use kafka_troupe_proto::kafka::fetch::FetchRequest;
pub use messages::*;
use receiving::Hold;
use rotation::{Plan, Rotation, Support, Wanted};
use session::FetchSession;
pub use settings::FetchSettings;
use slow_reads::SlowReads;
pub use stats::FetcherStats;

/// The backoff for a partition whose next batch exceeds the fetch size limit. Each retry transfers a full fetch.
pub const OVERSIZE_REST: Duration = Duration::from_secs(5);

/// The actor that runs one fetch loop for one broker. See the [module documentation](self).
pub struct BrokerFetcher {
    broker: BrokerAddress,
    /// This fetcher's index among those of the broker, for logs.
    index: u32,
    settings: Arc<FetchSettings>,
    manager: ManagerOutlets,
    /// Notifies the manager of an unexpected exit.
    guard: ExitGuard,
    /// Shared with the manager, which keeps the counters across restarts.
    stats: Arc<FetcherStats>,
    /// [`MAIN`] and [`SECOND`].
    pipes: [Pipe; 2],
    /// Whether the second pipe may be used. After one failure it is not: the broker may limit connections.
    may_share: bool,
    /// Requests omit `client.rack` until this time.
    rackless_until: Option<Instant>,
}

/// The pipe that gets every new partition.
const MAIN: usize = 0;
/// The pipe that reads a part of a distant broker's backlog. It is usually empty and disconnected.
const SECOND: usize = 1;

/// One connection with its partitions and its request in flight.
#[derive(Default)]
struct Pipe {
    rotation: Rotation,
    session: FetchSession,
    slow_reads: SlowReads,
    /// The idle connection; `None` while disconnected or while a request is in flight.
    connection: Option<BrokerConnection>,
    /// The shortest time to the first byte of a response on this connection.
    round_trip: Duration,
    /// Whether the pipe is connecting, awaiting a response, or pausing after one.
    busy: bool,
    /// The bytes reserved for the request in flight.
    asked: Option<Reservation>,
    /// The bytes of its response that are queued even if their stream is full.
    accepted_bytes: usize,
    hold: Hold,
    /// Whether the connection has been idle since the last response, so that the broker may have closed it.
    was_idle: bool,
}

/// The recipients to which a fetcher returns partitions.
#[derive(Clone)]
pub struct Manager {
    /// Receives partitions that failed.
    pub failed: Recipient<PartitionsFailed>,
    /// Receives partitions that the leader redirected to another replica.
    pub moved: Recipient<ReplicaPreferred>,
}

/// Like [`Manager`], for a manager whose messages are counted.
pub(crate) struct ManagerOutlets {
    pub(crate) failed: Outlet<PartitionsFailed>,
    pub(crate) moved: Outlet<ReplicaPreferred>,
}

impl BrokerFetcher {
    /// Creates a fetcher, which connects when it gets its first partitions. `index` identifies it among the broker's
    /// fetchers, which must share `budget`.
    pub fn new(
        broker: BrokerAddress,
        index: u32,
        settings: Arc<FetchSettings>,
        manager: Manager,
        guard: ExitGuard,
        stats: Arc<FetcherStats>,
        budget: Arc<Budget>,
    ) -> Self {
        let manager = ManagerOutlets { failed: manager.failed.into(), moved: manager.moved.into() };
        Self::with(broker, index, settings, manager, guard, stats, budget)
    }

    pub(crate) fn with(
        broker: BrokerAddress,
        index: u32,
        settings: Arc<FetchSettings>,
        manager: ManagerOutlets,
        guard: ExitGuard,
        stats: Arc<FetcherStats>,
        budget: Arc<Budget>,
    ) -> Self {
        let pipes =
            [MAIN, SECOND].map(|_| Pipe { rotation: Rotation::new(Arc::clone(&budget)), ..Pipe::default() });
        let may_share = settings.adaptive_connection;
        Self { broker, index, settings, manager, guard, stats, pipes, may_share, rackless_until: None }
    }

    fn count_partitions(&self) {
        self.stats.set_partitions(self.pipes.iter().map(|pipe| pipe.rotation.len()).sum());
    }

    /// Sends the next request of each pipe, unless one is in flight or no stream has room.
    fn fetch_next(&mut self, ctx: &mut Context<Self>) {
        self.count_partitions();
        self.fetch_in(MAIN, ctx);
        match &mut self.pipes[SECOND] {
            second if second.rotation.len() == 0 => second.connection = None,
            _ => self.fetch_in(SECOND, ctx),
        }
    }

    fn fetch_in(&mut self, at: usize, ctx: &mut Context<Self>) {
        let pipe = &mut self.pipes[at];
        if pipe.busy {
            return;
        }
        let support = match &pipe.connection {
            Some(_) if pipe.session.is_open() => Support::Session,
            Some(connection) if !limits_whole(connection) => Support::PartitionLimits,
            _ => Support::TotalLimit,
        };
        match pipe.rotation.plan(&self.settings, support) {
            Plan::Idle => pipe.was_idle = true,
            Plan::Full(credits) => {
                pipe.was_idle = true;
                self.wait_for_room(at, &credits, ctx);
            }
            Plan::Ask(wanted) => {
                pipe.busy = true;
                match pipe.connection.take() {
                    Some(connection) => {
                        let request = self.request(at, wanted);
                        let span = fetch_span::fetching(&self.broker, self.index, &request);
                        let asked = self.count_request(at, &request);
                        let call = fetch(connection, request, self.settings.chunk_bytes(), span);
                        ctx.spawn(call.into_actor(self).map(move |response, fetcher, ctx| {
                            drop(asked);
                            fetcher.answered(at, response, ctx);
                        }));
                    }
                    // plan again after connecting, because the plan depends on the Fetch version
                    None => self.dial(at, ctx),
                }
            }
        }
    }

    /// Counts the time until the response begins. The broker may hold a request for which it has too few records.
    fn count_request(&self, at: usize, request: &FetchRequest) -> Stay {
        let may_be_held = request.min_bytes > 1 || !self.pipes[at].rotation.awaits_records();
        let hold_ms = if may_be_held { request.max_wait_ms.unsigned_abs() } else { 0 };

        ActorMeter::current().begin_long_poll(Duration::from_millis(hold_ms.into()))
    }

    fn dial(&mut self, at: usize, ctx: &mut Context<Self>) {
        let span = fetch_span::dialling(&self.broker, self.index);
        let dialling = dial(self.broker.clone(), self.settings.connect.clone()).instrument(span);
        let asked = ActorMeter::current().begin_request();
        ctx.spawn(dialling.into_actor(self).map(move |dialled, act, ctx| {
            drop(asked);
            let pipe = &mut act.pipes[at];
            pipe.busy = false;
            match dialled {
                Ok(connection) => {
                    (pipe.connection, pipe.was_idle, pipe.round_trip) =
                        (Some(connection), false, Duration::MAX);
                    pipe.session.renew();
                    act.fetch_next(ctx);
                }
                Err(error) => act.abandon(at, &error.to_string(), ctx),
            }
        }));
    }

    fn request(&mut self, at: usize, wanted: Wanted) -> FetchRequest {
        let (rack, pipe) = (self.rack(), &mut self.pipes[at]);
        let asked = pipe.session.ask(&wanted.partitions, &wanted.left_out);
        pipe.accepted_bytes = match at {
            SECOND => 0,
            _ if wanted.max_bytes > wanted.asked.bytes => wanted.asked.bytes,
            _ => usize::MAX,
        };
        pipe.asked = Some(wanted.asked);
        let (wait, min_bytes) = match pipe.slow_reads.wait {
            // records that are ready must not wait that long for `fetch.min.bytes`
            Some(longer) if pipe.rotation.awaits_records() => (longer.max(wanted.wait), 1),
            _ => (wanted.wait, self.settings.min_bytes),
        };
        FetchRequest {
            max_wait_ms: i32::try_from(wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes,
            max_bytes: i32::try_from(wanted.max_bytes).unwrap_or(i32::MAX),
            read_committed: self.settings.read_committed(),
            session_id: asked.session_id,
            session_epoch: asked.session_epoch,
            topics: asked.topics,
            forgotten: asked.forgotten,
            rack,
        }
    }

    fn rack(&self) -> Arc<str> {
        let sends_rack = self.rackless_until.is_none_or(|until| until <= Instant::now());
        if sends_rack { Arc::clone(&self.settings.rack) } else { Arc::from("") }
    }

    fn wait_for_room(&self, at: usize, credits: &[Arc<Credit>], ctx: &mut Context<Self>) {
        let has_room_by_now = |credit: &Arc<Credit>| {
            !credit.notify_unless(Address::of(ctx).outlet(), || {
                self.pipes[at].rotation.has_room_in(credit, &self.settings)
            })
        };
        if credits.iter().any(has_room_by_now) {
            ctx.notify(CreditGranted);
        }
    }

    /// Returns the partitions of a pipe whose connection has failed.
    fn abandon(&mut self, at: usize, why: &str, ctx: &mut Context<Self>) {
        let failed = self.pipes[at].rotation.fail_all(Disposition::FindLeader, why);
        if self.settings.cluster.is_news(self.broker.id, why, BURST) & self.stats.failed(why) {
            tracing::warn!(
                broker = self.broker.id,
                fetcher = self.index,
                partitions = failed.len(),
                why,
                "fetch failed"
            );
        }
        self.may_share &= at == MAIN;
        self.give_back(failed, None);
        self.resume_after(at, Duration::ZERO, ctx);
    }

    fn give_back(&self, partitions: Vec<FailedPartition>, rest: Option<Duration>) {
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
        let [main, second] = &mut self.pipes;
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
            self.pipes.iter_mut().for_each(|pipe| drop(pipe.rotation.remove(partition)));
        }
        self.count_partitions();
    }
}

impl Handler<CreditGranted> for BrokerFetcher {
    type Result = ();

    fn handle(&mut self, _: CreditGranted, ctx: &mut Context<Self>) {
        self.release(MAIN, ctx);
        self.release(SECOND, ctx);
        self.fetch_next(ctx);
    }
}

impl Handler<Stop> for BrokerFetcher {
    type Result = ();

    fn handle(&mut self, _: Stop, ctx: &mut Context<Self>) {
        // here and not in `stopped`, which actix calls after a panic as well
        self.guard.dismiss();
        ctx.stop();
    }
}
