//! # ShareFetcher: the share session of one subscription with one broker
//!
//! - *Mailbox*: requests [`Assign`], [`Close`]; events [`Finished`], [`RoomFreed`].
//! - *State*: the connection with its session, the assigned partitions, and the locks and known gaps (`holdings.rs`).
//! - *Supervision*: the `ShareSession` starts another after a panic. The locks end with the connection.
//! - *Talks to*: its broker, and the backlog, from which it reserves room before each fetch. It also tells the backlog what
//!   its probes have found, and which results the broker has confirmed.
//!
//! # Rules
//! * One request is in flight. A renewal goes first, and acknowledgements go with a fetch if one is due.
//! * A fetch adds each partition that it names to the session, so it carries acknowledgements only for wanted partitions.
//! * A broker begins a fetch at the partition whose place is the epoch modulo their number. If the step between two fetches
//!   shared a factor with that number, a backlog could starve some partitions, so a further request then adds an epoch.
//! * A *probe* fetches one record from partitions whose next one may be near its delivery limit. A *crossing* also asks for
//!   offsets that compaction has emptied. One limit covers all partitions of a fetch, so each names only its own ([`Plan`]).
//! * A broker releases a session's locks when its connection closes. The connection is therefore never pooled or replaced,
//!   and logs in again in place.

mod holdings;
mod unpack;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use bytes::BytesMut;
use kafka_troupe_proto::kafka::share_fetch::{
    Acknowledgements, PartitionId, Refusal, ShareAcknowledgeRequest, ShareFetchRequest, ShareResponse,
    ShareSession,
};
use kafka_troupe_proto::schemas::status::v1::Broker;
use kafka_troupe_proto::share::{Crossing, Portion, Risk, Throttle};
use kafka_troupe_proto::{ErrorCode, TopicPartition};
use tokio::sync::oneshot;

use super::backlog::RoomFreed;
use super::member::Subject;
use super::{Member, Phase, now};
use crate::base::actor_meter::ActorMeter;
use crate::base::failure_log::log_failure;
use crate::base::mailbox::{Address, metered};
use crate::base::retry::backoff;
use crate::base::supervise::Slot;
use crate::clients::broker_connection::BrokerConnection;
use crate::clients::brokers::{Acl, BrokerAddress};
use crate::data::record::locked::{Finished, Memory};
use holdings::Holdings;

/// How often an idle fetcher checks its connection, its renewals and its backoffs.
const TICK: Duration = Duration::from_millis(100);
/// How long acknowledgements wait for others or for a fetch. Each request costs the broker a replicated write.
const LINGER: Duration = Duration::from_millis(20);
/// How long a fetch that crosses a gap may wait for its partition.
const CROSSING_WAIT: Duration = Duration::from_millis(5);
/// From this many records, a fetch locks whole batches. Handlers at that pace finish the excess quickly, and the broker need
/// not track each offset.
const MANY: usize = 2_000;
/// What a fetch allows each partition beyond twice the last response.
const SPARE_BYTES: usize = 32 << 10;
/// The time without records after which a session frees its buffer.
const IDLE: Duration = Duration::from_secs(1);
const LONGEST_BACKOFF: Duration = Duration::from_secs(2);

/// Replaces the fetcher's partitions. Locks in other partitions are kept until their records are finished.
#[derive(Default, Message)]
#[rtype(result = "()")]
pub(super) struct Assign {
    /// `None` if the broker leads none of the member's partitions.
    pub(super) broker: Option<BrokerAddress>,
    pub(super) partitions: BTreeMap<PartitionId, TopicPartition>,
}

/// Sends the last acknowledgements, releases the unfinished records and closes the session.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct Close;

struct Link {
    connection: BrokerConnection,
    buffer: BytesMut,
    session: ShareSession,
    /// The epoch of the last fetch, other than one that has crossed a gap.
    fetch_epoch: i32,
    /// The partitions of the session.
    partitions: BTreeMap<PartitionId, TopicPartition>,
}

/// What the next fetch is for, and the partitions that it names.
struct Plan {
    purpose: Purpose,
    partitions: BTreeSet<PartitionId>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Usual,
    /// Takes a single record from partitions whose next one may be near its delivery limit.
    Probe,
    Crossing(Crossing),
}

enum Request {
    Fetch(ShareFetchRequest, Purpose),
    Acknowledge(ShareAcknowledgeRequest),
    Renew(ShareAcknowledgeRequest),
}

/// See the [module documentation](self).
pub(crate) struct ShareFetcher {
    member: Arc<Member>,
    id: i32,
    assigned: Assign,
    /// `None` without a connection, and while a request has it.
    link: Option<Box<Link>>,
    is_busy: bool,
    locks: Holdings,
    throttle: Throttle,
    /// The failures in a row of each partition, or of the connection for `None`, and when their backoff ends.
    failures: BTreeMap<Option<PartitionId>, (u32, Duration)>,
    /// The most bytes that one partition had in the last response with records.
    largest: usize,
    acquired_at: Duration,
    /// Until when the next fetch waits for the acknowledgements of the last.
    gathers_until: Duration,
    /// When the first unsent acknowledgement was seen.
    finished_at: Option<Duration>,
    alarm: Option<(Duration, SpawnHandle)>,
    /// Dropped with the actor.
    closing: Option<oneshot::Sender<()>>,
}

impl ShareFetcher {
    pub(super) fn spawn(member: &Arc<Member>, id: i32, meter: ActorMeter) -> Address<Self> {
        let (arbiter, member) = (&member.parts.fetching, Arc::clone(member));
        Address::start(arbiter, meter, move |ctx| {
            // lock ids are those of one instance, so each has its own slot
            let slot = Slot::default();
            slot.put(Address::of(ctx));
            Self {
                locks: Holdings::new(Arc::clone(&member), slot.inbox()),
                member,
                id,
                assigned: Assign::default(),
                link: None,
                is_busy: false,
                throttle: Throttle::default(),
                failures: BTreeMap::new(),
                largest: 0,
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
        let Some(mut link) = self.link.take() else { return self.connect(ctx) };
        let now = now();
        self.locks.step(|locks, changes| locks.expire(now, changes));
        if now > self.acquired_at + IDLE {
            link.buffer = BytesMut::new();
        }
        if self.closing.is_some() {
            self.locks.machine.release_all();
        }
        let Some(request) = self.next_request(&mut link, now, ctx) else {
            self.link = Some(link);
            return;
        };
        if !matches!(request, Request::Fetch(..)) {
            self.member.backlog.withdraw(self.id);
        }
        self.is_busy = true;
        let hold_ms =
            if let Request::Fetch(fetch, _) = &request { fetch.max_wait_ms.unsigned_abs() } else { 0 };
        let exchange = async move {
            let _request = ActorMeter::current().begin_long_poll(Duration::from_millis(hold_ms.into()));
            let response = match &request {
                Request::Fetch(it, _) => link.connection.share_fetch(it, &mut link.buffer).await,
                Request::Acknowledge(it) | Request::Renew(it) => {
                    link.connection.call(it).await.map(|it| it.0)
                }
            };
            (link, request, response)
        };
        ctx.spawn(exchange.into_actor(self).map(move |(link, request, response), this, ctx| {
            match response {
                _ if link.session.epoch == ShareSession::CLOSE => this.update(|it| it.connected = false),
                Err(error) => this.disconnected(error.to_string()),
                Ok(ShareResponse { result: Err(refusal), .. }) => {
                    this.disconnected(this.explain(&refusal, ""));
                }
                Ok(response) => this.answered(link, &request, response, now),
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
        let Some(broker) = self.assigned.broker.clone().filter(|_| self.may_try(None, now())) else { return };
        self.is_busy = true;
        let options = self.member.parts.client.options.clone();
        let opening = async move { BrokerConnection::connect(&broker.host, broker.port, options).await };
        ctx.spawn(opening.into_actor(self).map(|opened, this, ctx| {
            let (group, member) =
                (this.member.parts.config.group_id.as_str().into(), Arc::clone(&this.member.id));
            let session = ShareSession { group, member, epoch: ShareSession::OPEN };
            match opened {
                Ok(connection) => {
                    let (buffer, fetch_epoch, partitions) = Default::default();
                    this.link = Some(Box::new(Link { connection, buffer, session, fetch_epoch, partitions }));
                    // handlers without room send no fetch that could end the problem
                    this.member.note(Subject::Connection(this.id), None);
                }
                Err(error) => this.connection_failed(Subject::Connection(this.id), error.to_string()),
            }
            this.is_busy = false;
            this.advance(ctx);
        }));
    }

    fn next_request(&mut self, link: &mut Link, now: Duration, ctx: &mut Context<Self>) -> Option<Request> {
        let step = link.session.epoch.abs_diff(link.fetch_epoch) as usize;
        let mut request =
            |partitions| ShareAcknowledgeRequest { session: link.session.advance(), partitions };
        if let Some(renewals) = self.locks.machine.renew(now) {
            return Some(Request::Renew(request(renewals)));
        }
        if self.locks.machine.is_empty() && (self.closing.is_some() || self.assigned.broker.is_none()) {
            link.session.epoch = ShareSession::CLOSE;
            let (session, partitions) = (link.session.clone(), Acknowledgements::new());
            return Some(Request::Acknowledge(ShareAcknowledgeRequest { session, partitions }));
        }
        let is_working = self.locks.machine.has_unfinished();
        if is_working && now < self.gathers_until {
            self.wake_at(self.gathers_until, now, ctx);
            return None;
        }
        // the wait for a muted connection would count against the new locks
        let is_throttled = now < self.throttle.next_fetch() || !link.connection.deaf_for().is_zero();
        let wanted = if is_throttled { BTreeSet::new() } else { self.wanted(now) };
        let plan = self.plan(wanted, now);
        self.member.backlog.set_probing(self.id, plan.purpose == Purpose::Probe);

        let count = plan.partitions.len();
        let has_strays = self.locks.machine.has_acknowledgements(now, |id| !plan.partitions.contains(id));
        let is_unfair = plan.purpose == Purpose::Usual
            && (2..=step.min(count))
                .any(|factor| step.is_multiple_of(factor) && count.is_multiple_of(factor));
        if plan.partitions.is_empty() {
            self.member.backlog.withdraw(self.id);
        } else if is_unfair {
            return Some(Request::Acknowledge(request(self.locks.machine.acknowledge(now, |_| true))));
        } else if !has_strays && let Some(portion) = self.member.backlog.reserve(self.id) {
            return Some(Request::Fetch(self.fetch(link, &plan, portion, now), plan.purpose));
        }
        self.locks.machine.has_acknowledgements(now, |_| true).then_some(())?;
        let due = *self.finished_at.get_or_insert(now) + LINGER;
        if is_working && !has_strays && now < due {
            self.wake_at(due, now, ctx);
            return None;
        }
        self.finished_at = None;
        Some(Request::Acknowledge(request(self.locks.machine.acknowledge(now, |_| true))))
    }

    /// The partitions that may be fetched now.
    fn wanted(&self, now: Duration) -> BTreeSet<PartitionId> {
        let assigned = self.assigned.partitions.iter().filter(|(id, _)| self.may_try(Some(**id), now));
        assigned.filter(|(_, key)| self.member.backlog.wants(key)).map(|(id, _)| *id).collect()
    }

    fn plan(&self, wanted: BTreeSet<PartitionId>, now: Duration) -> Plan {
        let needs_probe = |id: &&PartitionId| self.member.backlog.needs_probe(&self.assigned.partitions[*id]);
        let unprobed: BTreeSet<_> = wanted.iter().filter(needs_probe).copied().collect();
        if !unprobed.is_empty() {
            return Plan { purpose: Purpose::Probe, partitions: unprobed };
        }

        match self.locks.gaps.next(&wanted, now) {
            Some(crossing) => {
                Plan { purpose: Purpose::Crossing(crossing), partitions: [crossing.partition].into() }
            }
            None => Plan { purpose: Purpose::Usual, partitions: wanted },
        }
    }

    fn fetch(&mut self, link: &mut Link, plan: &Plan, portion: Portion, now: Duration) -> ShareFetchRequest {
        let wanted = &plan.partitions;
        let crossing = if let Purpose::Crossing(crossing) = plan.purpose { Some(crossing) } else { None };
        let offsets = portion.records.saturating_add(crossing.map_or(0, |crossing| crossing.offsets));
        self.locks.gaps.fetching(crossing);

        // Acknowledgements queue behind the fetch, which may itself be waiting for them at the partition's limit of locks.
        let short = (now.saturating_sub(self.acquired_at) / 2).max(LINGER / 2);
        let wait = if self.locks.machine.has_unfinished() { portion.wait.min(short) } else { portion.wait };
        // after a wait, other members may have crossed the gap
        let wait = if crossing.is_some() { wait.min(CROSSING_WAIT) } else { wait };

        let mut partitions = self.locks.machine.acknowledge(now, |it| wanted.contains(it));
        wanted.iter().for_each(|id| _ = partitions.entry(*id).or_default());
        let forgotten = link.partitions.keys().filter(|id| !wanted.contains(id)).copied().collect();
        link.partitions = wanted.iter().map(|id| (*id, self.assigned.partitions[id].clone())).collect();
        self.finished_at = None;
        if crossing.is_none() {
            link.fetch_epoch = link.session.epoch;
        }

        let config = &self.member.parts.config;
        // a broker reads the header of each batch within this size, however few records it then locks
        let useful =
            (2 * self.largest + SPARE_BYTES).saturating_mul(wanted.len()).try_into().unwrap_or(u32::MAX);
        let max_bytes = useful.max(config.fetch_min_bytes).min(config.fetch_response_max_bytes);
        ShareFetchRequest {
            session: link.session.advance(),
            max_wait_ms: wait.as_millis() as i32,
            min_bytes: config.fetch_min_bytes as i32,
            max_bytes: max_bytes.min(self.throttle.max_bytes(now)) as i32,
            max_records: offsets.try_into().unwrap_or(i32::MAX),
            is_exact: portion.records < MANY,
            partitions,
            forgotten,
        }
    }

    fn wake_at(&mut self, at: Duration, now: Duration, ctx: &mut Context<Self>) {
        if self.alarm.is_none_or(|(set, _)| at < set) {
            let alarm = ctx.run_later(at - now, |this, ctx| {
                this.alarm = None;
                this.advance(ctx);
            });
            self.alarm.replace((at, alarm)).inspect(|(_, later)| _ = ctx.cancel_future(*later));
        }
    }

    fn answered(&mut self, link: Box<Link>, request: &Request, response: ShareResponse, sent: Duration) {
        let (now, duration) = (now(), Duration::from_millis(response.lock_ms.try_into().unwrap_or_default()));
        let (mut results, missing) =
            (Vec::new(), Refusal { error: ErrorCode::OperationNotAttempted, message: None });
        let result_of = |id: &PartitionId| {
            let found = response.partitions.iter().find(|it| it.id == *id);
            let result = found.map_or_else(|| Err(missing.clone()), |it| it.acknowledged.clone());
            results.push(result.clone());
            result
        };
        self.locks.step(|locks, changes| locks.answered(now, duration, result_of, changes));
        if self.locks.machine.is_empty() {
            self.member.note(Subject::Acknowledgements(self.id), None);
        } else if !results.is_empty() && !matches!(request, Request::Renew(_)) {
            let is_unsent = self.locks.machine.has_acknowledgements(Duration::MAX, |_| true);
            let refusal = results.iter().find_map(|it| it.as_ref().err()).filter(|_| is_unsent);
            self.member.note(Subject::Acknowledgements(self.id), refusal.map(ToString::to_string));
        }
        if self.failures.remove(&None).is_some() {
            self.member.note(Subject::Broker(self.id), None);
        }
        if let Request::Fetch(fetch, purpose) = request {
            if !duration.is_zero() {
                self.member.standing().lock_duration = Some(duration);
            }
            if *purpose == Purpose::Probe {
                self.probed(&link, &response);
            }
            self.fetched(&link, fetch, response, now.saturating_sub(sent));
        }
        self.link = Some(link);
    }

    /// Notes the partitions that need no further probe: the one that has delivered a record of low risk, or all that have
    /// nothing to deliver.
    fn probed(&self, link: &Link, response: &ShareResponse) {
        let delivered = response.partitions.iter().find_map(|partition| {
            let (_, delivery) = partition.acquired.first()?;
            Some((partition.id, delivery.unsigned_abs()))
        });

        if let Some((id, delivery)) = delivered {
            let risk = self.member.standing().settings.risk(delivery);
            self.member.backlog.probed(link.partitions.get(&id).filter(|_| risk == Risk::Low));
        } else if response.throttle_ms == 0 {
            let has_failed =
                |id| response.partitions.iter().any(|found| found.id == id && found.fetched.is_err());
            let empty = link.partitions.iter().filter(|(id, _)| !has_failed(**id));
            self.member.backlog.probed(empty.map(|(_, key)| key));
        }
    }

    /// Tells the application once that it can ask for a higher rate.
    fn suggest_higher_limit(&self) {
        let config = &self.member.parts.config;
        if config.share_max_records.is_some() || !self.member.backlog.is_limited() {
            return;
        }

        if !std::mem::replace(&mut self.member.standing().has_suggested_limit, true) {
            tracing::info!(
                group = config.group_id,
                "the handlers are quick, but the member takes few records at a time, so that slow jobs spread over the \
                 group; if all jobs are quick, set troupe.share.max.records=100000 for a higher rate"
            );
        }
    }

    fn fetched(&mut self, link: &Link, request: &ShareFetchRequest, response: ShareResponse, took: Duration) {
        let (now, bytes) = (now(), response.partitions.iter().map(|it| it.records.len()).sum());
        let largest = response.partitions.iter().map(|it| it.records.len()).max();
        self.largest = largest.filter(|it| *it > 0).unwrap_or(self.largest);
        let is_withheld = response.throttle_ms > 0 && bytes == 0;
        self.throttle.fetched(bytes, is_withheld, now);
        if is_withheld {
            let message = "a quota has throttled a share fetch, which uses up a delivery of the records that the broker has \
                           withheld; the member slows down; raise this client's consumer_byte_rate or request_percentage";
            log_failure!(self.member.log, warn, message, "", broker = self.id, response.throttle_ms);
        }
        // an exact fetch can bring a whole batch for one record, and each call in flight could keep a response of its own
        let memory =
            if request.is_exact || self.member.window > 1 { Memory::Copied } else { Memory::InPlace };
        let mut runs = Vec::new();
        for partition in response.partitions {
            let Some(key) = link.partitions.get(&partition.id) else { continue };
            if let Err(refusal) = &partition.fetched {
                self.locks.step(|locks, changes| locks.fetch_failed(partition.id, refusal, changes));
                self.failed(
                    Some(partition.id),
                    Subject::Fetch(self.id, key.clone()),
                    self.explain(refusal, &key.topic),
                );
            }
            runs.extend(self.locks.acquire(key, partition, memory));
        }
        for (id, key) in &link.partitions {
            // a response omits the partitions that have nothing to report
            if self.may_try(Some(*id), now) && self.failures.remove(&Some(*id)).is_some() {
                self.member.note(Subject::Fetch(self.id, key.clone()), None);
            }
        }
        if runs.iter().any(|run| run.lock.risk > Risk::Low) {
            self.throttle.postpone_recovery(now);
        }
        if !runs.is_empty() {
            self.suggest_higher_limit();
            (self.acquired_at, self.gathers_until) =
                (now, now + if request.is_exact { LINGER / 10 } else { LINGER });
        }
        let allowed = Duration::from_millis(request.max_wait_ms.unsigned_abs().into());
        self.member.backlog.add(runs, took.saturating_sub(allowed));
        self.update(|it| {
            it.connected = true;
            it.requests += 1;
            it.bytes += bytes as u64;
            it.waited_ms += took.as_millis() as u64;
        });
    }

    fn disconnected(&mut self, why: String) {
        self.locks.step(|locks, changes| locks.end(&why, changes));
        self.member.backlog.set_probing(self.id, false);
        self.member.backlog.withdraw(self.id);
        self.member.note(Subject::Acknowledgements(self.id), None);
        self.connection_failed(Subject::Broker(self.id), why);
    }

    fn connection_failed(&mut self, subject: Subject, why: String) {
        self.update(|it| (it.connected, it.errors, it.last_error) = (false, it.errors + 1, why.clone()));
        self.failed(None, subject, why);
    }

    fn failed(&mut self, partition: Option<PartitionId>, subject: Subject, why: String) {
        let (count, until) = self.failures.entry(partition).or_default();
        *count = count.saturating_add(1);
        *until = now() + backoff(self.member.parts.config.refresh_leader_backoff, *count, LONGEST_BACKOFF);
        // one failure can be the last request for long, if the handlers have no room
        if *count > 1 {
            self.member.note(subject, Some(why));
        }
        self.member.misplaced.notify_one();
    }

    fn may_try(&self, partition: Option<PartitionId>, now: Duration) -> bool {
        self.failures.get(&partition).is_none_or(|(_, until)| *until <= now)
    }

    fn explain(&self, refusal: &Refusal, topic: &str) -> String {
        match refusal.error {
            ErrorCode::TopicAuthorizationFailed | ErrorCode::GroupAuthorizationFailed => {
                Acl::Read.explain_offset(refusal.error, &self.member.parts.config.group_id, topic)
            }
            _ => refusal.to_string(),
        }
    }

    fn update(&self, update: impl FnOnce(&mut Broker)) {
        update(&mut self.member.standing().fetchers.entry(self.id).or_default().status);
    }
}

metered!(ShareFetcher);

impl Actor for ShareFetcher {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        ctx.spawn(self.member.reached(Phase::Ended).into_actor(self).map(|(), _, ctx| ctx.stop()));
        ctx.run_interval(TICK, |this, ctx| {
            if this.link.take_if(|link| !link.connection.is_open()).is_some() {
                this.disconnected("the broker has closed the connection".to_owned());
            }
            this.advance(ctx);
        });
    }
}

impl Drop for ShareFetcher {
    fn drop(&mut self) {
        self.member.backlog.withdraw(self.id);
        self.member.forget_problems(|it| it.broker() == Some(self.id));
        self.member.misplaced.notify_one();
    }
}

impl Handler<Assign> for ShareFetcher {
    type Result = ();

    fn handle(&mut self, assigned: Assign, ctx: &mut Self::Context) {
        // no fetch would end the failures of the other partitions
        let is_fetched = |id| assigned.partitions.get(&id).is_some_and(|key| self.member.backlog.wants(key));
        self.failures.retain(|id, _| id.is_none_or(is_fetched));
        let is_failing = |key| {
            assigned.partitions.iter().any(|(id, it)| *it == key && self.failures.contains_key(&Some(*id)))
        };
        self.member.forget_problems(|subject| match subject {
            _ if subject.broker() != Some(self.id) => false,
            Subject::Fetch(_, key) => !is_failing(key.clone()),
            _ => assigned.broker.is_none() && self.locks.machine.is_empty(),
        });
        self.update(|it| {
            (it.id, it.partitions) = (self.id, assigned.partitions.len() as u32);
            assigned.broker.iter().for_each(|broker| it.address = broker.address().to_string());
        });
        self.assigned = assigned;
        self.advance(ctx);
    }
}

impl Handler<Finished> for ShareFetcher {
    type Result = ();

    fn handle(&mut self, Finished(id, offsets, ack): Finished, ctx: &mut Self::Context) {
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
        Box::pin(async { _ = closed.await })
    }
}
