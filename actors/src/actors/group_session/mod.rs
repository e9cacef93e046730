//! # GroupSession: the membership of a broker group, and the heartbeats that extend its lease
//!
//! The actor drives a [`MembershipMachine`], which makes every decision for the classic protocol and for
//! KIP-848. It is idle until it receives [`Join`].
//!
//! - *Mailbox*: [`Join`], [`Revoked`], [`Holding`], [`CommitAnswered`], [`Leave`], [`DescribeMembership`],
//!   [`Stop`].
//! - *State*: the machine, its timer, and up to two requests in flight, because the broker holds JoinGroup
//!   back.
//! - *Supervision*: a panic closes the lease, so all partitions are lost. The restarted actor joins under the
//!   previous member id, so a classic group does not wait for the session timeout.
//! - *Talks to*: the group coordinator, also for metadata; the rebalance coordinator ([`MembershipEvent`]);
//!   the [`Lease`]; the offset committer, through [`Membership`].

mod coordinator_client;
mod messages;
mod requests;
mod setup;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use futures_util::future::{AbortHandle, abortable};
use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::group::membership::{Effect, Input, MembershipMachine, Request, Track};
use tokio::sync::oneshot;

use self::coordinator_client::CoordinatorClient;
pub(crate) use self::messages::*;
pub(crate) use setup::new_member_id;

use crate::base::mailbox::metered;
use crate::base::supervise::{ExitGuard, Inbox};
use crate::clients::brokers::{BrokerAddress, ClusterClient};
use crate::data::lease::{BootInstant, Lease, SessionEpoch};
use crate::data::membership::{MemberIdentity, Membership};

/// The arguments of [`GroupSession::new`].
pub(crate) struct GroupSessionParts {
    pub config: Arc<ConsumerConfig>,
    pub client: ClusterClient,
    pub lease: Arc<Lease>,
    pub membership: Arc<Membership>,
    /// Whether the lease needs accepted commits as well as heartbeats.
    pub needs_commits: bool,
    /// The topics with `Subscription::fed_by`. Each member should get its part of their state.
    pub fed_topics: crate::clients::brokers::Topics,
    pub events: Inbox<MembershipEvent>,
    pub guard: ExitGuard,
}

/// The actor that keeps this process a member of its group. See the [module documentation](self).
pub(crate) struct GroupSession {
    parts: GroupSessionParts,
    machine: MembershipMachine,
    client: Rc<CoordinatorClient>,
    /// The current session, from the machine's `Joined` until the member loses it or leaves.
    session: Option<SessionEpoch>,
    /// The address of the broker that the machine takes for its group coordinator. The client may have moved
    /// on to another.
    session_coordinator: Option<BrokerAddress>,
    /// Cancels the latest request of each [`Track`]. Heartbeats have their own, because JoinGroup blocks its
    /// connection.
    requests: [Option<AbortHandle>; 2],
    timer: Option<TickTimer>,
    /// The callers of [`Leave`], which wait until these senders are dropped.
    leave_waiters: Vec<oneshot::Sender<()>>,
}

/// The timer of the machine's next tick.
struct TickTimer {
    /// When it fires, on the machine's clock.
    at: u64,
    handle: SpawnHandle,
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// The machine's time: milliseconds on the lease's clock.
fn now() -> u64 {
    millis(BootInstant::now().since(BootInstant::default()))
}

impl GroupSession {
    /// Creates the actor on the thread that will run it.
    pub fn new(parts: GroupSessionParts) -> Self {
        Self {
            machine: setup::machine(&parts),
            client: Rc::new(CoordinatorClient::new(Arc::clone(&parts.config), parts.client.clone())),
            session_coordinator: None,
            parts,
            session: None,
            requests: [None, None],
            timer: None,
            leave_waiters: Vec::new(),
        }
    }

    fn step(&mut self, input: Input, ctx: &mut Context<Self>) {
        let effects = self.machine.step(now(), input);
        self.update_session_coordinator();

        for effect in effects {
            self.perform(effect, ctx);
        }

        self.schedule_tick(ctx);
    }

    /// Finds the broker that the machine names by `host:port`: either the previous one, or that of the last
    /// request.
    fn update_session_coordinator(&mut self) {
        let candidates = [self.session_coordinator.take(), self.client.coordinator()];
        let is_named =
            |broker: &BrokerAddress| self.machine.coordinator() == Some(&broker.address().to_string());
        self.session_coordinator = candidates.into_iter().flatten().find(is_named);
    }

    /// Sets the timer to the time at which the machine wants its next tick. A timer for that time is kept.
    fn schedule_tick(&mut self, ctx: &mut Context<Self>) {
        let wake_at = self.machine.wake_at();
        if self.timer.as_ref().map(|timer| timer.at) == wake_at {
            return;
        }

        if let Some(outdated) = self.timer.take() {
            ctx.cancel_future(outdated.handle);
        }

        if let Some(at) = wake_at {
            let delay = Duration::from_millis(at.saturating_sub(now()));
            let handle = ctx.run_later(delay, |this, ctx| {
                this.timer = None;
                this.step(Input::Tick, ctx);
            });
            self.timer = Some(TickTimer { at, handle });
        }
    }

    /// Sends a request, and passes its outcome to the machine unless the request is cancelled first.
    fn send(&mut self, track: Track, request: Request, timeout: Duration, ctx: &mut Context<Self>) {
        let client = Rc::clone(&self.client);
        let (call, handle) = abortable(async move { client.call(track, request, timeout).await });
        self.requests[track as usize] = Some(handle);

        ctx.spawn(call.into_actor(self).map(|outcome, this, ctx| {
            if let Ok(input) = outcome {
                tracing::trace!(?input, "a request to the group coordinator has ended");
                this.step(input, ctx);
            }
        }));
    }

    fn perform(&mut self, effect: Effect, ctx: &mut Context<Self>) {
        let group = self.parts.config.group_id.as_str();
        // The machine emits the effects that need a session only after `Joined`, so none of them sees the
        // default.
        let session = self.session.unwrap_or_default();

        match effect {
            Effect::Send { track, request, timeout } => {
                self.send(track, request, Duration::from_millis(timeout), ctx);
            }
            Effect::Cancel => {
                for request in self.requests.iter().flatten() {
                    request.abort();
                }
            }
            // The lookup itself is made by the next request.
            Effect::FindCoordinator => self.client.forget_coordinator(),
            Effect::Joined => {
                let session = self.parts.membership.next_session();
                self.session = Some(session);

                let coordinator = self.machine.coordinator();
                tracing::info!(group, session = session.0, coordinator, "joined the group");
                self.emit(MembershipEvent::Joined { session });
            }
            Effect::Identified { member_id, generation, session_timeout } => {
                self.parts.membership.publish(MemberIdentity {
                    session,
                    member_id,
                    instance_id: self.parts.config.group_instance_id.as_deref().map(Arc::from),
                    generation,
                    session_timeout: Duration::from_millis(session_timeout),
                });
            }
            Effect::Granted(grant) => {
                self.parts.membership.set_granted_topics(self.machine.granted_topics());
                self.emit(MembershipEvent::Granted { session, grant });
            }
            Effect::Renewed { until } => {
                let deadline = BootInstant::default() + Duration::from_millis(until);
                self.parts.lease.extend_to(session, deadline);
            }
            Effect::Lost(why) => {
                self.close_session();

                let group = &self.parts.config.group_id;
                tracing::warn!(group, session = session.0, why, "lost the membership of the group");
                self.parts.membership.count_loss();
                self.emit(MembershipEvent::Lost { session, why });
            }
            Effect::Failing(why) => {
                if let Some(why) = &why {
                    tracing::warn!(group, why, "requests to the group coordinator are failing; retrying");
                }
                self.emit(MembershipEvent::Failing(why));
            }
            Effect::Unassignable(topics) => tracing::warn!(
                group,
                ?topics,
                "this member leads the group but cannot assign these topics; grant Describe on them to its \
                 principal"
            ),
            Effect::FellBack => {
                self.parts.membership.fall_back();
                tracing::warn!(
                    group,
                    "the group refused cooperative-sticky; falling back to range and roundrobin, which pause \
                     all partitions during a rebalance; set partition.assignment.strategy=range,roundrobin \
                     to keep the group open to clients that lack cooperative-sticky"
                );
            }
            Effect::Refused(why) => self.emit(MembershipEvent::Refused(why)),
            Effect::Left => {
                self.client.forget_coordinator();
                self.leave_waiters.clear();
            }
        }
    }

    fn emit(&self, event: MembershipEvent) {
        (self.parts.events)(event);
    }

    /// Stops delivery and commits under the current session.
    fn close_session(&mut self) {
        if let Some(session) = self.session.take() {
            self.parts.lease.close(session);
            self.parts.membership.clear(session);
        }
    }

    /// Repeats the events that describe the current state.
    fn repeat_state(&self) {
        if let Some(session) = self.session
            && let Some(grant) = self.machine.grant()
        {
            self.emit(MembershipEvent::Joined { session });
            self.emit(MembershipEvent::Granted { session, grant: grant.clone() });
        }

        if let Some(why) = self.machine.refusal() {
            self.emit(MembershipEvent::Refused(why.to_owned()));
        } else if let Some(why) = self.machine.failing() {
            self.emit(MembershipEvent::Failing(Some(why.to_owned())));
        }
    }
}

impl Drop for GroupSession {
    fn drop(&mut self) {
        if self.session.is_some() {
            self.parts.membership.count_loss();
        }
        self.close_session();

        // A restarted actor joins under the same member id.
        self.parts.membership.keep_member_id(self.machine.member_id());
    }
}

metered!(GroupSession);

impl Actor for GroupSession {
    type Context = Context<Self>;
}

impl Handler<Join> for GroupSession {
    type Result = ();

    fn handle(&mut self, Join { topics }: Join, ctx: &mut Self::Context) {
        self.repeat_state();
        self.step(Input::Subscribe(topics), ctx);
    }
}

impl Handler<Revoked> for GroupSession {
    type Result = ();

    fn handle(&mut self, Revoked { session, grant }: Revoked, ctx: &mut Self::Context) {
        if self.session == Some(session) {
            self.step(Input::Revoked(grant), ctx);
        }
    }
}

impl Handler<Holding> for GroupSession {
    type Result = ();

    fn handle(&mut self, Holding(partitions): Holding, ctx: &mut Self::Context) {
        self.step(Input::Holding(partitions), ctx);
    }
}

impl Handler<CommitAnswered> for GroupSession {
    type Result = ();

    fn handle(&mut self, answer: CommitAnswered, ctx: &mut Self::Context) {
        let CommitAnswered { identity, coordinator, sent, error } = answer;
        if self.session == Some(identity.session) {
            let sent = millis(sent.since(BootInstant::default()));
            self.step(Input::Committed { coordinator, generation: identity.generation, sent, error }, ctx);
        }
    }
}

impl Handler<Leave> for GroupSession {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, _: Leave, ctx: &mut Self::Context) -> Self::Result {
        let (sender, left) = oneshot::channel();
        self.leave_waiters.push(sender);

        self.step(Input::Leave, ctx);
        self.close_session();

        // The sender is dropped when the member has left.
        Box::pin(async move { left.await.unwrap_or_default() })
    }
}

impl Handler<DescribeMembership> for GroupSession {
    type Result = MembershipStatus;

    fn handle(&mut self, _: DescribeMembership, _: &mut Self::Context) -> MembershipStatus {
        let machine = &self.machine;
        let membership = &self.parts.membership;

        let state = match self.session {
            Some(_) if machine.is_stable() => MembershipState::Stable,
            Some(_) => MembershipState::Rebalancing,
            None if machine.refusal().is_some() => MembershipState::Refused,
            None if machine.is_active() => MembershipState::Joining,
            None => MembershipState::Idle,
        };
        let coordinator = match self.session {
            Some(_) => self.session_coordinator.clone(),
            None => self.client.coordinator(),
        };

        MembershipStatus {
            state,
            identity: membership.identity(),
            granted: machine.grant().map(|grant| grant.partitions.clone()).unwrap_or_default(),
            topics: machine.topics().clone(),
            has_old_subscription: machine.has_old_subscription(),
            coordinator,
            assignor: machine.assignor().map(str::to_owned),
            is_leader: machine.is_leader(),
            sessions: membership.sessions(),
            losses: membership.losses(),
            failing: machine.refusal().or(machine.failing()).map(str::to_owned),
        }
    }
}

impl Handler<Stop> for GroupSession {
    type Result = ();

    fn handle(&mut self, _: Stop, ctx: &mut Self::Context) {
        self.close_session();
        self.parts.guard.dismiss();
        ctx.stop();
    }
}

#[cfg(test)]
mod tests;
