//! # ShareFetcher: the share session of one subscription with one broker
//!
//! - *Mailbox*: requests [`Assign`], [`Close`]; events [`Finished`], [`RoomFreed`].
//! - *State*: the connection with its session, the assigned partitions (`partitions.rs`), and the locks and
//!   known gaps (`holdings.rs`).
//! - *Supervision*: the `ShareSession` starts another after a panic. The locks end with the connection.
//! - *Talks to*: its broker, and the backlog, from which it reserves room before each fetch. It also tells
//!   the backlog what its probes have found, and which results the broker has confirmed. At each tick it lets
//!   the backlog end its timed waits and return records, which works even while a handler blocks its thread.
//!
//! # Rules
//! * One request is in flight. A renewal goes first, and acknowledgements go with a fetch if one is due.
//! * A fetch adds each partition that it names to the session, so it carries acknowledgements only for wanted
//!   partitions.
//! * A broker begins a fetch at the partition whose index is the epoch modulo their number. If the step
//!   between two fetches shared a factor with that number, a backlog could starve some partitions, so a
//!   further request then adds an epoch.
//! * A broker releases a session's locks when its connection closes. The connection is therefore never
//!   pooled. It logs in again in place, or passes its session to a new one (`handover.rs`).

mod failure_streak;
#[cfg(feature = "sasl")]
mod handover;
mod holdings;
mod partitions;
mod unpack;

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use bytes::BytesMut;
use kafka_troupe_proto::ErrorCode;
use kafka_troupe_proto::kafka::share_fetch::{
    Acknowledgements, PartitionId, Refusal, ShareAcknowledgeRequest, ShareFetchRequest, ShareResponse,
    ShareSession,
};
use kafka_troupe_proto::schemas::status::v1::Broker;
use kafka_troupe_proto::share::{Portion, Risk, Throttle};
use tokio::sync::oneshot;

use super::backlog::RoomFreed;
use super::member::Subject;
use super::{Member, Phase, now};
use crate::base::actor_meter::ActorMeter;
use crate::base::failure_log::log_failure;
use crate::base::mailbox::{Address, metered};
use crate::base::supervise::Slot;
use crate::clients::broker_connection::BrokerConnection;
use crate::clients::brokers::{Acl, BrokerAddress};
use crate::data::record::locked::{Finished, Memory};
use crate::data::throttling::Throttling;
use failure_streak::FailureStreak;
use holdings::HeldLocks;
use partitions::{FetchPlan, NamedPartitions, Partitions, Purpose};

/// How often an idle fetcher checks its connection, its renewals, its backoffs and the waits in the backlog.
const TICK: Duration = Duration::from_millis(100);
/// How long acknowledgements wait for others or for a fetch. Each request costs the broker a replicated
/// write.
const LINGER: Duration = Duration::from_millis(20);
/// How long a fetch that crosses a gap may wait for its partition.
const GAP_FETCH_WAIT: Duration = Duration::from_millis(5);
/// What a fetch allows each partition beyond twice the last response.
const SPARE_BYTES: usize = 32 << 10;
/// The time without records after which a session frees its buffer.
const FREE_BUFFER_AFTER: Duration = Duration::from_secs(1);

/// Replaces the fetcher's partitions. Locks in other partitions are kept until their records are finished.
#[derive(Default, Message)]
#[rtype(result = "()")]
pub(super) struct Assign {
    /// `None` if the broker leads none of the member's partitions.
    pub(super) broker: Option<BrokerAddress>,
    pub(super) partitions: NamedPartitions,
}

/// Sends the last acknowledgements, releases the unfinished records and closes the session.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct Close;

/// A connection, and the share session that lives and ends with it.
struct SessionConnection {
    connection: BrokerConnection,
    buffer: BytesMut,
    session: ShareSession,
    /// The epoch of the last fetch that was not a gap fetch.
    fetch_epoch: i32,
    /// The partitions of the session.
    partitions: NamedPartitions,
}

impl SessionConnection {
    /// A request that only acknowledges or renews. It takes the session's next epoch.
    fn acknowledge_request(&mut self, partitions: Acknowledgements) -> ShareAcknowledgeRequest {
        ShareAcknowledgeRequest { session: self.session.advance(), partitions }
    }

    /// Whether a fetch of this many partitions could starve some of them, if it took the next epoch.
    ///
    /// Suppose that there are 4 partitions, and that one acknowledgement lies between any two fetches. The
    /// fetches then have the epochs 2, 4, 6 and so on, and the broker always begins at partition 2 or 0.
    /// While those two have enough records, the partitions 1 and 3 deliver none.
    fn is_unfair_epoch(&self, partitions: usize) -> bool {
        let step = self.session.epoch.abs_diff(self.fetch_epoch) as usize;
        let is_common_factor = |factor| step.is_multiple_of(factor) && partitions.is_multiple_of(factor);

        (2..=step.min(partitions)).any(is_common_factor)
    }
}

enum Request {
    Fetch(ShareFetchRequest, Purpose),
    Acknowledge(ShareAcknowledgeRequest),
    Renew(ShareAcknowledgeRequest),
}

/// A timer that calls [`ShareFetcher::advance`].
#[derive(Clone, Copy)]
struct Alarm {
    at: Duration,
    handle: SpawnHandle,
}

/// See the [module documentation](self).
pub(crate) struct ShareFetcher {
    member: Arc<Member>,
    /// The broker's id.
    id: i32,
    /// `None` if the broker leads none of the member's partitions.
    address: Option<BrokerAddress>,
    partitions: Partitions,
    /// `None` without a connection, and while a request has it.
    open: Option<Box<SessionConnection>>,
    /// A request or an attempt to connect is in flight.
    is_busy: bool,
    locks: HeldLocks,
    throttle: Throttle,
    /// `None` unless the last request or attempt to connect has failed.
    connection_failures: Option<FailureStreak>,
    /// The most bytes that one partition had in the last response with records.
    largest_partition_bytes: usize,
    /// When a fetch last brought records.
    acquired_at: Duration,
    /// Until then, unfinished records delay the next fetch, so that it can carry their acknowledgements.
    gathers_until: Duration,
    /// When the first unsent acknowledgement was seen.
    finished_at: Option<Duration>,
    alarm: Option<Alarm>,
    /// Set by [`Close`], whose reply is sent when this is dropped with the actor.
    closing: Option<oneshot::Sender<()>>,
}

impl ShareFetcher {
    pub(super) fn spawn(member: &Arc<Member>, id: i32, meter: ActorMeter) -> Address<Self> {
        let arbiter = &member.parts.fetching;
        let member = Arc::clone(member);

        Address::start(arbiter, meter, move |ctx| {
            // Each instance numbers its locks from 0, so each has its own slot. Otherwise a late result for
            // lock 3 of a previous instance would acknowledge offsets under lock 3 of this one.
            let slot = Slot::default();
            slot.put(Address::of(ctx));

            Self {
                locks: HeldLocks::new(Arc::clone(&member), slot.inbox()),
                partitions: Partitions::new(Arc::clone(&member), id),
                member,
                id,
                address: None,
                open: None,
                is_busy: false,
                throttle: Throttle::default(),
                connection_failures: None,
                largest_partition_bytes: 0,
                acquired_at: Duration::ZERO,
                gathers_until: Duration::ZERO,
                finished_at: None,
                alarm: None,
                closing: None,
            }
        })
    }

    /// Sends the next request, if one is due and none is in flight.
    fn advance(&mut self, ctx: &mut Context<Self>) {
        if self.is_busy {
            return;
        }
        let Some(mut open) = self.open.take() else { return self.connect(ctx) };

        let now = now();
        self.locks.step(|locks, changes| locks.expire(now, changes));
        if now > self.acquired_at + FREE_BUFFER_AFTER {
            open.buffer = BytesMut::new();
        }
        if self.closing.is_some() {
            self.locks.machine.release_all();
        }

        match self.next_request(&mut open, now, ctx) {
            Some(request) => self.send(open, request, now, ctx),
            None => self.open = Some(open),
        }
    }

    fn send(
        &mut self,
        mut open: Box<SessionConnection>,
        request: Request,
        now: Duration,
        ctx: &mut Context<Self>,
    ) {
        let max_wait_ms = match &request {
            Request::Fetch(fetch, _) => fetch.max_wait_ms.unsigned_abs(),
            Request::Acknowledge(_) | Request::Renew(_) => 0,
        };

        // While this fetcher cannot fetch, it must not keep the others waiting behind it in the queue for
        // room.
        if !matches!(request, Request::Fetch(..)) {
            self.member.backlog.withdraw(self.id);
        }
        self.is_busy = true;

        let exchange = async move {
            let _request = ActorMeter::current().begin_long_poll(Duration::from_millis(max_wait_ms.into()));

            #[cfg(feature = "sasl")]
            let mut request = request;
            #[cfg(feature = "sasl")]
            if let Err(error) = open.hand_over_if_due(&mut request).await {
                return (open, request, Err(error));
            }

            let response = match &request {
                Request::Fetch(fetch, _) => open.connection.share_fetch(fetch, &mut open.buffer).await,
                Request::Acknowledge(acknowledge) | Request::Renew(acknowledge) => {
                    open.connection.call(acknowledge).await.map(|response| response.0)
                }
            };
            (open, request, response)
        };

        ctx.spawn(exchange.into_actor(self).map(move |(open, request, response), this, ctx| {
            // `answered` puts `open` back. The other arms drop it, which closes the connection.
            match response {
                _ if open.session.epoch == ShareSession::CLOSE => {
                    this.update_status(|status| status.connected = false);
                }
                Err(error) => this.disconnected(error.to_string()),
                Ok(ShareResponse { result: Err(refusal), .. }) => {
                    let no_topic = "";
                    this.disconnected(this.explain(&refusal, no_topic));
                }
                Ok(response) => this.answered(open, &request, response, now),
            }

            this.is_busy = false;
            this.member.backlog.withdraw(this.id);
            this.advance(ctx);
        }));
    }

    fn connect(&mut self, ctx: &mut Context<Self>) {
        if self.closing.is_some() {
            return ctx.stop();
        }
        let Some(broker) = self.address.clone() else { return };
        if self.connection_failures.as_ref().is_some_and(|streak| streak.is_backing_off(now())) {
            return;
        }

        self.is_busy = true;
        let options = self.member.parts.client.options.clone();
        let opening = async move { BrokerConnection::connect(&broker.host, broker.port, options).await };

        ctx.spawn(opening.into_actor(self).map(|opened, this, ctx| {
            match opened {
                Ok(connection) => this.connected(connection),
                Err(error) => this.connection_failed(Subject::Connection(this.id), error.to_string()),
            }

            this.is_busy = false;
            this.advance(ctx);
        }));
    }

    fn connected(&mut self, connection: BrokerConnection) {
        let session = ShareSession {
            group: self.member.parts.config.group_id.as_str().into(),
            member: Arc::clone(&self.member.id),
            epoch: ShareSession::OPEN,
        };
        self.open = Some(Box::new(SessionConnection {
            connection,
            buffer: BytesMut::new(),
            session,
            fetch_epoch: 0,
            partitions: NamedPartitions::new(),
        }));

        // The problem ends here and not with the first response, because handlers without room cause no
        // fetch.
        self.member.set_problem(Subject::Connection(self.id), None);
    }

    /// Chooses the request that is due: a renewal, the end of the session, a fetch or an acknowledgement, in
    /// that order.
    fn next_request(
        &mut self,
        open: &mut SessionConnection,
        now: Duration,
        ctx: &mut Context<Self>,
    ) -> Option<Request> {
        if let Some(renewals) = self.locks.machine.renew(now) {
            return Some(Request::Renew(open.acknowledge_request(renewals)));
        }

        if self.locks.machine.is_empty() && (self.closing.is_some() || self.address.is_none()) {
            open.session.epoch = ShareSession::CLOSE;
            let close = ShareAcknowledgeRequest {
                session: open.session.clone(),
                partitions: Acknowledgements::new(),
            };
            return Some(Request::Acknowledge(close));
        }

        let is_working = self.locks.machine.has_unfinished();
        if is_working && now < self.gathers_until {
            self.wake_at(self.gathers_until, now, ctx);
            return None;
        }

        // A throttling broker reads no request for a while. A lock's deadline counts from when its fetch is
        // sent, so a fetch that is sent during that time would get shorter locks.
        let is_throttled = now < self.throttle.next_fetch() || !open.connection.deaf_for().is_zero();
        let plan =
            if is_throttled { FetchPlan::default() } else { self.partitions.plan(&self.locks.gaps, now) };
        self.member.backlog.set_probing(self.id, plan.purpose == Purpose::Probe);

        // The fetch cannot carry the acknowledgements of partitions that it does not name, so those go first.
        let has_other_acks = self.locks.machine.has_acknowledgements(now, |id| !plan.partitions.contains(id));
        if plan.partitions.is_empty() {
            self.member.backlog.withdraw(self.id);
        } else if plan.purpose == Purpose::Usual && open.is_unfair_epoch(plan.partitions.len()) {
            // This request adds an epoch, even if it has nothing to acknowledge.
            return Some(self.acknowledge_all(open, now));
        } else if !has_other_acks && let Some(portion) = self.member.backlog.reserve(self.id) {
            let fetch = self.fetch(open, &plan, portion, now);
            return Some(Request::Fetch(fetch, plan.purpose));
        }

        let all_partitions = |_: &PartitionId| true;
        if !self.locks.machine.has_acknowledgements(now, all_partitions) {
            return None;
        }

        let finished_at = *self.finished_at.get_or_insert(now);
        let due = finished_at + LINGER;
        if is_working && !has_other_acks && now < due {
            self.wake_at(due, now, ctx);
            return None;
        }

        self.finished_at = None;
        Some(self.acknowledge_all(open, now))
    }

    fn acknowledge_all(&mut self, open: &mut SessionConnection, now: Duration) -> Request {
        let all_partitions = |_: &PartitionId| true;
        let partitions = self.locks.machine.acknowledge(now, all_partitions);
        Request::Acknowledge(open.acknowledge_request(partitions))
    }

    /// Makes the planned fetch, with the acknowledgements of its partitions.
    fn fetch(
        &mut self,
        open: &mut SessionConnection,
        plan: &FetchPlan,
        portion: Portion,
        now: Duration,
    ) -> ShareFetchRequest {
        let wanted = &plan.partitions;
        let gap = plan.purpose.gap();
        let offsets = portion.records.saturating_add(gap.map_or(0, |gap| gap.offsets));
        self.locks.gaps.fetching(gap);

        let mut wait = portion.wait;
        if self.locks.machine.has_unfinished() {
            // Acknowledgements queue behind the fetch, which may itself be waiting for them at the
            // partition's limit of locks.
            let short_wait = (now.saturating_sub(self.acquired_at) / 2).max(LINGER / 2);
            wait = wait.min(short_wait);
        }
        if gap.is_some() {
            // After a wait, other members may have crossed the gap.
            wait = wait.min(GAP_FETCH_WAIT);
        }

        let mut partitions = self.locks.machine.acknowledge(now, |id| wanted.contains(id));
        for id in wanted {
            partitions.entry(*id).or_default();
        }
        self.finished_at = None;

        let forgotten = open.partitions.keys().filter(|id| !wanted.contains(id)).copied().collect();
        open.partitions = self.partitions.named(plan);
        if gap.is_none() {
            open.fetch_epoch = open.session.epoch;
        }

        ShareFetchRequest {
            session: open.session.advance(),
            max_wait_ms: wait.as_millis() as i32,
            min_bytes: self.member.parts.config.fetch_min_bytes as i32,
            max_bytes: self.max_bytes(wanted.len(), now) as i32,
            max_records: offsets.try_into().unwrap_or(i32::MAX),
            is_exact: portion.is_exact(),
            partitions,
            forgotten,
        }
    }

    /// The size of a fetch of this many partitions.
    ///
    /// It stays near that of the last response, because a broker reads the header of each batch within this
    /// size, however few records it then locks.
    fn max_bytes(&self, partitions: usize, now: Duration) -> u32 {
        let config = &self.member.parts.config;
        let per_partition = 2 * self.largest_partition_bytes + SPARE_BYTES;
        let useful = u32::try_from(per_partition.saturating_mul(partitions)).unwrap_or(u32::MAX);

        let configured = useful.max(config.fetch_min_bytes).min(config.fetch_response_max_bytes);
        configured.min(self.throttle.max_bytes(now))
    }

    /// Advances again at this time, unless an alarm is already set for no later.
    fn wake_at(&mut self, at: Duration, now: Duration, ctx: &mut Context<Self>) {
        if self.alarm.is_some_and(|alarm| alarm.at <= at) {
            return;
        }

        let handle = ctx.run_later(at - now, |this, ctx| {
            this.alarm = None;
            this.advance(ctx);
        });
        if let Some(later) = self.alarm.replace(Alarm { at, handle }) {
            ctx.cancel_future(later.handle);
        }
    }

    /// Applies a response that has not ended the session.
    fn answered(
        &mut self,
        open: Box<SessionConnection>,
        request: &Request,
        response: ShareResponse,
        sent: Duration,
    ) {
        let now = now();
        let lock_duration = Duration::from_millis(response.lock_ms.try_into().unwrap_or_default());
        self.apply_acknowledgements(request, &response, lock_duration, now);

        if self.connection_failures.take().is_some() {
            self.member.set_problem(Subject::Broker(self.id), None);
        }

        if response.throttle_ms > 0 {
            self.member.fetcher_meter(self.id).kept::<Throttling>().note(response.throttle_ms);
        }

        if let Request::Fetch(fetch, purpose) = request {
            if !lock_duration.is_zero() {
                self.member.state().lock_duration = Some(lock_duration);
            }
            if *purpose == Purpose::Probe {
                self.partitions.note_probe(&open.partitions, &response);
            }
            self.fetched(&open, fetch, response, now.saturating_sub(sent));
        }

        self.open = Some(open);
    }

    /// Applies the results of a request's acknowledgements or renewals, and reports whether the broker stores
    /// the former.
    fn apply_acknowledgements(
        &mut self,
        request: &Request,
        response: &ShareResponse,
        lock_duration: Duration,
        now: Duration,
    ) {
        let mut results = Vec::new();
        let result_of = |id: &PartitionId| {
            let result = match response.partitions.iter().find(|partition| partition.id == *id) {
                Some(partition) => partition.acknowledged.clone(),
                None => Err(Refusal { error: ErrorCode::OperationNotAttempted, message: None }),
            };
            results.push(result.clone());
            result
        };
        self.locks.step(|locks, changes| locks.answered(now, lock_duration, result_of, changes));

        if self.locks.machine.is_empty() {
            self.member.set_problem(Subject::Acknowledgements(self.id), None);
        } else if !results.is_empty() && !matches!(request, Request::Renew(_)) {
            // A refusal is a lasting problem only while acknowledgements remain to be sent, also after a
            // backoff.
            let after_all_backoffs = Duration::MAX;
            let all_partitions = |_: &PartitionId| true;
            let has_unsent = self.locks.machine.has_acknowledgements(after_all_backoffs, all_partitions);
            let refusal = results.iter().find_map(|result| result.as_ref().err());
            let problem = if has_unsent { refusal.map(ToString::to_string) } else { None };
            self.member.set_problem(Subject::Acknowledgements(self.id), problem);
        }
    }

    /// Tells the application once that it can ask for a higher rate.
    fn suggest_higher_limit(&self) {
        let config = &self.member.parts.config;
        if config.share_max_records.is_some() || !self.member.backlog.is_limited() {
            return;
        }

        let has_suggested = std::mem::replace(&mut self.member.state().has_suggested_limit, true);
        if !has_suggested {
            tracing::info!(
                group = config.group_id,
                "the handlers are quick, but the member takes few records at a time, so that slow calls \
                 spread over the group; it takes more only if it can return them, which needs a delivery \
                 limit that it can read and that is 5 or more; if all calls are quick, set \
                 troupe.share.max.records=100000 for a higher rate"
            );
        }
    }

    /// Takes the locks of a fetch's response, and passes their records to the backlog.
    fn fetched(
        &mut self,
        open: &SessionConnection,
        request: &ShareFetchRequest,
        response: ShareResponse,
        took: Duration,
    ) {
        let now = now();
        let sizes = response.partitions.iter().map(|partition| partition.records.len());
        let bytes: usize = sizes.clone().sum();
        let largest = sizes.max().unwrap_or(0);
        if largest > 0 {
            self.largest_partition_bytes = largest;
        }

        let is_withheld = response.throttle_ms > 0 && bytes == 0;
        self.throttle.fetched(bytes, is_withheld, now);
        if is_withheld {
            let message = "a quota has throttled a share fetch, which uses up a delivery of the records that \
                           the broker has withheld; the member slows down; raise this client's \
                           consumer_byte_rate or request_percentage";
            log_failure!(self.member.log, warn, message, "", broker = self.id, response.throttle_ms);

            // The withheld records are under locks that the member has lost without knowing them.
            self.member.backlog.set_back();
        }

        // An exact fetch locks just the records that it asks for, but can bring a whole batch for one of
        // them. And each call in flight could keep a response of its own. Copies keep less memory alive in
        // both cases.
        let memory =
            if request.is_exact || self.member.window > 1 { Memory::Copied } else { Memory::InPlace };
        let mut runs = Vec::new();
        for partition in response.partitions {
            let Some(key) = open.partitions.get(&partition.id) else { continue };
            if let Err(refusal) = &partition.fetched {
                self.locks.step(|locks, changes| locks.fetch_failed(partition.id, refusal, changes));

                let why = self.explain(refusal, &key.topic);
                self.partitions.note_failure(partition.id, key, why);
            }
            runs.extend(self.locks.acquire(key, partition, memory));
        }
        self.partitions.end_failures(&open.partitions, now);

        if runs.iter().any(|run| run.lock.risk > Risk::Low) {
            self.throttle.postpone_recovery(now);
        }
        if !runs.is_empty() {
            self.suggest_higher_limit();

            let gathering = if request.is_exact { LINGER / 10 } else { LINGER };
            self.acquired_at = now;
            self.gathers_until = now + gathering;
        }

        let allowed_wait = Duration::from_millis(request.max_wait_ms.unsigned_abs().into());
        self.member.backlog.add(runs, took.saturating_sub(allowed_wait));

        self.update_status(|status| {
            status.connected = true;
            status.requests += 1;
            status.bytes += bytes as u64;
            status.waited_ms += took.as_millis() as u64;
        });
    }

    fn disconnected(&mut self, why: String) {
        self.locks.step(|locks, changes| locks.end(&why, changes));
        let needs_probe = false;
        self.member.backlog.set_probing(self.id, needs_probe);
        self.member.backlog.withdraw(self.id);

        self.member.set_problem(Subject::Acknowledgements(self.id), None);
        self.connection_failed(Subject::Broker(self.id), why);
    }

    fn connection_failed(&mut self, subject: Subject, why: String) {
        self.update_status(|status| {
            status.connected = false;
            status.errors += 1;
            status.last_error = why.clone();
        });
        self.connection_failures.get_or_insert_default().add(&self.member, subject, why);
    }

    fn explain(&self, refusal: &Refusal, topic: &str) -> String {
        match refusal.error {
            ErrorCode::TopicAuthorizationFailed | ErrorCode::GroupAuthorizationFailed => {
                Acl::Read.explain_offset(refusal.error, &self.member.parts.config.group_id, topic)
            }
            _ => refusal.to_string(),
        }
    }

    fn update_status(&self, update: impl FnOnce(&mut Broker)) {
        update(&mut self.member.state().fetchers.entry(self.id).or_default().status);
    }
}

metered!(ShareFetcher);

impl Actor for ShareFetcher {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        let ended = self.member.reached(Phase::Ended);
        ctx.spawn(ended.into_actor(self).map(|(), _, ctx| ctx.stop()));

        ctx.run_interval(TICK, |this, ctx| {
            if this.open.as_mut().is_some_and(|open| !open.connection.is_open()) {
                this.open = None;
                this.disconnected("the broker has closed the connection".to_owned());
            }

            this.member.backlog.review();
            this.advance(ctx);
        });
    }
}

impl Drop for ShareFetcher {
    fn drop(&mut self) {
        self.member.backlog.withdraw(self.id);
        self.member.forget_problems(|subject| subject.broker() == Some(self.id));
        self.member.placement_due.notify_one();
    }
}

impl Handler<Assign> for ShareFetcher {
    type Result = ();

    fn handle(&mut self, Assign { broker, partitions }: Assign, ctx: &mut Self::Context) {
        // No further request to the broker would end its problems.
        if broker.is_none() && self.locks.machine.is_empty() {
            self.member.forget_problems(|subject| subject.broker() == Some(self.id));
        }

        self.update_status(|status| {
            status.id = self.id;
            status.partitions = partitions.len() as u32;
            if let Some(broker) = &broker {
                status.address = broker.address().to_string();
            }
        });

        self.address = broker;
        self.partitions.assign(partitions);
        self.advance(ctx);
    }
}

impl Handler<Finished> for ShareFetcher {
    type Result = ();

    fn handle(&mut self, Finished { lock: id, offsets, ack }: Finished, ctx: &mut Self::Context) {
        self.locks.machine.finish(id, offsets, ack);
        self.advance(ctx);
    }
}

impl Handler<RoomFreed> for ShareFetcher {
    type Result = ();

    fn handle(&mut self, _: RoomFreed, ctx: &mut Self::Context) {
        self.advance(ctx);
    }
}

impl Handler<Close> for ShareFetcher {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, _: Close, ctx: &mut Self::Context) -> Self::Result {
        let (closing, closed) = oneshot::channel();
        self.closing = Some(closing);
        self.advance(ctx);

        Box::pin(async {
            // Nothing is ever sent, so this ends with an error when the actor is dropped.
            let _ = closed.await;
        })
    }
}
