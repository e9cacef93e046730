//! # BrokerFetcher: a fetch loop for one broker
//!
//! Fetches partitions from their leader, or from a follower in the client's rack, and sends the records to the streams
//! as one chunk per partition and response. A broker has up to `num.consumer.fetchers` fetchers, each with its own
//! connection and partitions. One request is in flight. The next is sent as soon as the response has been split;
//! records are decoded later, on the handler's thread.
//!
//! - *Mailbox*: requests [`AddPartitions`], [`NameNoReplica`], [`RemovePartitions`], [`Stop`]; event [`CreditGranted`].
//! - *State*: the partitions (`rotation`), the fetch session (`session`), the idle connection, reserved bytes
//!   (`budget.rs`), a longer wait for tiered storage (`slow_reads.rs`), and counters.
//! - *Supervision*: a failed partition returns to the manager, as do all partitions when a request fails. The manager
//!   backs off, finds the leader and assigns them again. A panic reaches the manager as `ChildExited`.
//! - *Talks to*: the broker; the streams ([`FetchedChunk`](crate::stream_queue::FetchedChunk)); the
//!   [`FetcherManager`](crate::fetcher_manager::FetcherManager) ([`PartitionsFailed`], [`ReplicaPreferred`]).
//!
//! # Rules
//! * A partition whose queue is full is omitted from requests, so it blocks no other. When all queues are full, the
//!   fetcher waits without a timer until a stream grants credit.
//! * Brokers close idle connections (`connections.max.idle.ms`), which only the next request reveals. If the first
//!   request after an idle period finds the connection closed and gets no byte of a response, the fetcher reconnects at
//!   once. It does so only once, or a broker that closes on every request would cause a busy loop.
//! * Before Fetch 3 (Kafka 0.10.1), a response has no total limit. A request then lists only as many partitions as fit,
//!   in rotation.
//! * Those brokers also truncate a batch that exceeds the partition's fetch size. The size is then raised, up to
//!   `troupe.fetch.message.max.bytes.limit`. Beyond that, the partition is retried every [`OVERSIZE_REST`] until
//!   retention deletes the batch; the fetcher never skips it.

mod budget;
mod fetch;
mod fetch_span;
mod messages;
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

use crate::base::supervise::ExitGuard;
use crate::clients::broker_connection::{BrokerConnection, ConnectionError};
use crate::clients::brokers::BrokerAddress;
use crate::data::registry::{Credit, CreditGranted};
pub use budget::Budget;
use budget::Reservation;
use fetch::{Fetched, dial, fetch, limits_whole};
use kafka_troupe_proto::kafka::fetch::FetchRequest;
pub use messages::*;
use rotation::{Plan, Rotation, Wanted};
use session::{Continued, FetchSession};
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
    manager: Manager,
    /// Notifies the manager of an unexpected exit.
    guard: ExitGuard,
    /// Shared with the manager, which keeps the counters across restarts.
    stats: Arc<FetcherStats>,
    rotation: Rotation,
    session: FetchSession,
    slow_reads: SlowReads,
    /// The idle connection; `None` while disconnected or while a request is in flight.
    connection: Option<BrokerConnection>,
    /// Requests omit `client.rack` until this time.
    rackless_until: Option<Instant>,
    /// Whether the fetcher is connecting, awaiting a response, or pausing after one.
    busy: bool,
    /// The bytes reserved for the request in flight.
    asked: Option<Reservation>,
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
        Self {
            broker,
            index,
            settings,
            manager,
            guard,
            stats,
            rotation: Rotation::new(budget),
            session: FetchSession::default(),
            slow_reads: SlowReads::default(),
            connection: None,
            rackless_until: None,
            busy: false,
            asked: None,
            was_idle: false,
        }
    }

    /// Sends the next request, unless one is in flight or no stream has room.
    fn fetch_next(&mut self, ctx: &mut Context<Self>) {
        self.stats.set_partitions(self.rotation.len());
        if self.busy {
            return;
        }
        let limits_whole = self.connection.as_ref().is_none_or(limits_whole);
        match self.rotation.plan(&self.settings, limits_whole) {
            Plan::Idle => self.was_idle = true,
            Plan::Full(credits) => {
                self.was_idle = true;
                self.wait_for_room(&credits, ctx);
            }
            Plan::Ask(wanted) => {
                self.busy = true;
                match self.connection.take() {
                    Some(connection) => {
                        let request = self.request(wanted);
                        let span = fetch_span::fetching(&self.broker, self.index, &request);
                        let call = fetch(connection, request).instrument(span);
                        ctx.spawn(call.into_actor(self).map(Self::answered));
                    }
                    // plan again after connecting, because the plan depends on the Fetch version
                    None => self.dial(ctx),
                }
            }
        }
    }

    fn dial(&mut self, ctx: &mut Context<Self>) {
        let span = fetch_span::dialling(&self.broker, self.index);
        let dialling = dial(self.broker.clone(), self.settings.connect.clone()).instrument(span);
        ctx.spawn(dialling.into_actor(self).map(|dialled, act, ctx| {
            act.busy = false;
            match dialled {
                Ok(connection) => {
                    act.was_idle = false;
                    act.session.renew();
                    act.connection = Some(connection);
                    act.fetch_next(ctx);
                }
                Err(error) => act.fail_all(&error.to_string()),
            }
        }));
    }

    fn request(&mut self, wanted: Wanted) -> FetchRequest {
        let (asked, max_bytes) = (self.session.ask(&wanted.partitions), wanted.asked.max_bytes());
        self.asked = Some(wanted.asked);
        let (wait, min_bytes) = match self.slow_reads.wait {
            // records that are ready must not wait that long for `fetch.min.bytes`
            Some(longer) if self.rotation.awaits_records() => (longer.max(wanted.wait), 1),
            _ => (wanted.wait, self.settings.min_bytes),
        };
        FetchRequest {
            max_wait_ms: i32::try_from(wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes,
            max_bytes,
            read_committed: self.settings.read_committed(),
            session_id: asked.session_id,
            session_epoch: asked.session_epoch,
            topics: asked.topics,
            forgotten: asked.forgotten,
            rack: self.rack(),
        }
    }

    fn rack(&self) -> Arc<str> {
        let sends_rack = self.rackless_until.is_none_or(|until| until <= Instant::now());
        if sends_rack { Arc::clone(&self.settings.rack) } else { Arc::from("") }
    }

    fn wait_for_room(&self, credits: &[Arc<Credit>], ctx: &mut Context<Self>) {
        let has_room_by_now = |credit: &Arc<Credit>| {
            !credit.notify_unless(ctx.address().recipient(), || self.rotation.has_room_in(credit))
        };
        if credits.iter().any(has_room_by_now) {
            ctx.notify(CreditGranted);
        }
    }

    /// Handles the response to the request in flight, or its failure.
    fn answered(outcome: Result<Fetched, ConnectionError>, act: &mut Self, ctx: &mut Context<Self>) {
        let was_idle = std::mem::take(&mut act.was_idle);
        match outcome {
            Ok(fetched) => {
                let pause = act.deliver(fetched);
                act.asked = None;
                act.resume_after(pause, ctx);
            }
            Err(error) => {
                act.asked = None;
                act.busy = false;
                if was_idle && error.unanswered {
                    tracing::debug!(broker = act.broker.id, fetcher = act.index, why = %error, "idle connection closed; reconnecting");
                    act.fetch_next(ctx);
                } else {
                    act.fail_all(&error.to_string());
                }
            }
        }
    }

    /// Sends the chunks of a response to their streams, and returns the pause before the next request.
    fn deliver(&mut self, fetched: Fetched) -> Duration {
        let pause = match self.session.answered(&fetched.answer.head) {
            Ok(Continued::Yes) => fetched.pause(self.settings.wait_max),
            Ok(Continued::Lost) => {
                let error = fetched.answer.head.error;
                tracing::debug!(broker = self.broker.id, fetcher = self.index, %error, "fetch session lost; starting a new one");
                fetched.connection.deaf_for()
            }
            Err(error) => {
                self.fail_all(&error.to_string());
                return Duration::ZERO;
            }
        };
        let outcome = self.rotation.apply(fetched.answer.partitions, &self.settings);
        // a lost session or a quota omits partitions whatever their state
        if fetched.answer.head.error.is_ok() && fetched.answer.head.throttle_ms == 0 {
            self.rotation.confirm_omitted();
        }
        self.stats.answered(outcome.bytes, fetched.took);
        self.adjust_wait(fetched.asked_wait, fetched.took);
        self.connection = Some(fetched.connection);
        for (stream, chunk) in outcome.chunks {
            stream.do_send(chunk);
        }
        self.give_back(outcome.failed, None);
        self.give_back(outcome.oversize, Some(OVERSIZE_REST));
        if !outcome.moved.is_empty() {
            self.manager
                .moved
                .do_send(ReplicaPreferred { broker: self.broker.id, partitions: outcome.moved });
        }
        pause
    }

    fn adjust_wait(&mut self, waited: Duration, took: Duration) {
        // the broker's timer may be slightly early
        let missed = took >= waited - waited / 8 && self.rotation.awaits_records();
        if let Some(wait) = self.slow_reads.answered(missed, waited, self.settings.connect.socket_timeout / 3)
        {
            tracing::debug!(broker = self.broker.id, ?wait, "no records in time; the fetch wait grows");
        }
        self.slow_reads.wait.take_if(|_| !self.rotation.is_behind());
    }

    fn resume_after(&mut self, pause: Duration, ctx: &mut Context<Self>) {
        if pause.is_zero() {
            self.busy = false;
            self.fetch_next(ctx);
        } else {
            self.was_idle = true;
            ctx.run_later(pause, |act, ctx| act.resume_after(Duration::ZERO, ctx));
        }
    }

    fn fail_all(&mut self, why: &str) {
        let partitions = self.rotation.len();
        if self.stats.failed(why) {
            tracing::warn!(broker = self.broker.id, fetcher = self.index, partitions, why, "fetch failed");
        }
        let failed = self.rotation.fail_all(Disposition::FindLeader, why);
        self.give_back(failed, None);
    }

    fn give_back(&self, partitions: Vec<FailedPartition>, rest: Option<Duration>) {
        if !partitions.is_empty() {
            self.manager.failed.do_send(PartitionsFailed { broker: self.broker.id, partitions, rest });
        }
    }
}

impl Actor for BrokerFetcher {
    type Context = Context<Self>;

    fn stopped(&mut self, _: &mut Context<Self>) {
        self.stats.disconnected();
    }
}

impl Handler<AddPartitions> for BrokerFetcher {
    type Result = ();

    fn handle(&mut self, added: AddPartitions, ctx: &mut Context<Self>) {
        for assigned in added.partitions {
            self.session.renew_if_knows(&assigned.partition.topic_partition);
            self.rotation.add(assigned, added.follows);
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
            self.rotation.remove(partition);
        }
        self.stats.set_partitions(self.rotation.len());
    }
}

impl Handler<CreditGranted> for BrokerFetcher {
    type Result = ();

    fn handle(&mut self, _: CreditGranted, ctx: &mut Context<Self>) {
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
