//! # ShareSession: keeps one subscription in its share group
//!
//! - *Mailbox*: requests [`Describe`], [`Leave`].
//! - *State*: the earlier observations of the lag (`lag.rs`), which begin anew after a restart. The
//!   [`Member`] has the epoch, the assignment and the fetchers.
//! - *Supervision*: restarted by the `ConsumerSystem` after a panic, which ends no lock. Starts and restarts
//!   the fetchers (`placement.rs`).
//! - *Talks to*: the group coordinator (heartbeats and lag), any broker (leaders, and the settings in
//!   `checks.rs`), the leaders (log ends, while no lag is reported), the fetchers, and the backlog, whose
//!   wait for a hung call it ends.
//!
//! Membership fences nothing, so a member that cannot reach its coordinator keeps reading its last
//! assignment.

mod checks;
mod lag;
mod placement;

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::kafka::consumer_group_heartbeat::ConsumerGroupHeartbeatResponse;
use kafka_troupe_proto::kafka::find_coordinator::CoordinatorKey;
use kafka_troupe_proto::kafka::frame::Request;
use kafka_troupe_proto::kafka::share_fetch::Refusal;
use kafka_troupe_proto::kafka::share_group_heartbeat::ShareGroupHeartbeatRequest;
use kafka_troupe_proto::{Disposition, ErrorCode};
use tokio::time::{sleep, timeout};

use super::member::Subject;
use super::{Member, Phase, Refused};
use crate::base::mailbox::metered;
use crate::base::retry::backoff;
use crate::base::supervise::ExitGuard;
use crate::clients::brokers::{Acl, Connection};

/// The first pause after a failure, and while the member waits for its first partitions.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
/// How often the group's lag and settings are read.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);

/// Requests an empty reply, which shows that the actor responds.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct Describe;

/// Ends the heartbeats and leaves the group. The reply is `false` if the coordinator may still list the
/// member.
#[derive(Message)]
#[rtype(result = "bool")]
pub(crate) struct Leave;

/// Why an attempt to join or to stay has failed.
enum MembershipFailure {
    /// The cause may pass by itself.
    Passing(String),
    /// The cause fails a start. A member that has joined keeps trying.
    Lasting(Refused),
}

impl MembershipFailure {
    fn lasting(why: impl Into<String>) -> Self {
        Self::Lasting(Refused::Group(why.into()))
    }
}

/// See the [module documentation](self).
pub(crate) struct ShareSession {
    member: Arc<Member>,
    guard: ExitGuard,
    /// The heartbeats and the lookups, which [`Leave`] cancels.
    work: SpawnHandle,
}

impl ShareSession {
    pub(crate) fn new(member: Arc<Member>, guard: ExitGuard) -> Self {
        Self { member, guard, work: SpawnHandle::default() }
    }
}

metered!(ShareSession);

impl Actor for ShareSession {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        let member = Arc::clone(&self.member);
        self.work = ctx.spawn(fut::wrap_future(async move {
            let reading = async {
                let has_joined =
                    member.joined.subscribe().wait_for(|join| matches!(join, Some(Ok(())))).await.is_ok();
                if has_joined {
                    tokio::join!(Box::pin(placement::keep_placed(&member)), Box::pin(refresh(&member)));
                }
            };
            tokio::join!(Box::pin(send_heartbeats(&member)), reading);
        }));

        let ended = self.member.reached(Phase::Ended);
        ctx.spawn(ended.into_actor(self).map(|(), this, ctx| {
            this.guard.dismiss();
            ctx.stop();
        }));
    }
}

impl Handler<Describe> for ShareSession {
    type Result = ();

    fn handle(&mut self, _: Describe, _: &mut Self::Context) {}
}

impl Handler<Leave> for ShareSession {
    type Result = ResponseFuture<bool>;

    fn handle(&mut self, _: Leave, ctx: &mut Self::Context) -> Self::Result {
        ctx.cancel_future(self.work);

        let member = Arc::clone(&self.member);
        let may_be_listed =
            member.state().coordinator.is_some() && !matches!(*member.joined.borrow(), Some(Err(_)));

        Box::pin(async move {
            if !may_be_listed {
                return true;
            }

            // There are two attempts, because the coordinator may have moved since the last heartbeat.
            let leave = async || heartbeat(&member, ShareGroupHeartbeatRequest::LEAVE).await.is_ok();
            leave().await || leave().await
        })
    }
}

/// Joins the group, and sends heartbeats. Returns only if the first join is refused.
async fn send_heartbeats(member: &Member) {
    // The attempts in a row that have failed or brought no partitions.
    let mut fruitless = 0_u32;

    loop {
        let is_starting = member.joined.borrow().is_none();
        let attempt = async {
            if is_starting {
                checks::before_joining(member).await?;
            }
            let epoch = member.state().epoch;
            heartbeat(member, epoch).await
        };

        let (interval, problem) = match attempt.await {
            Ok(response) => (apply_heartbeat(member, response), None),
            Err(MembershipFailure::Lasting(refused)) if is_starting => {
                member.joined.send_replace(Some(Err(refused)));
                return;
            }
            Err(
                MembershipFailure::Passing(why)
                | MembershipFailure::Lasting(Refused::Group(why) | Refused::Security(why)),
            ) => (member.parts.config.offsets_channel_backoff, Some(why)),
        };

        let is_assigned = !member.state().assignment.is_empty();
        fruitless = if problem.is_none() && is_assigned { 0 } else { fruitless.saturating_add(1) };
        member.set_problem(Subject::Membership, problem);

        let pause = if fruitless == 0 { interval } else { backoff(FIRST_PAUSE, fruitless / 2, interval) };
        sleep(pause).await;
    }
}

/// Takes the epoch and the assignment of a response, and returns the time until the next heartbeat.
fn apply_heartbeat(member: &Member, response: ConsumerGroupHeartbeatResponse) -> Duration {
    let mut state = member.state();
    let group = &member.parts.config.group_id;

    if !response.error.is_ok() {
        tracing::info!(group, why = %response.error, "joining the share group again");
        state.epoch = ShareGroupHeartbeatRequest::JOIN;
        return FIRST_PAUSE;
    }

    let is_join = state.epoch == ShareGroupHeartbeatRequest::JOIN;
    state.epoch = response.epoch;
    if is_join {
        tracing::info!(group, member = &*member.id, "joined the share group");
        state.joins += 1;
        member.joined.send_replace(Some(Ok(())));
    }

    if let Some(topics) = response.assignment {
        let partitions =
            topics.iter().flat_map(|(topic, numbers)| numbers.iter().map(|number| (*topic, *number)));
        let previous = std::mem::replace(&mut state.assignment, partitions.collect());
        if previous != state.assignment {
            member.placement_due.notify_one();
        }
    }

    let interval = Duration::from_millis(response.heartbeat_interval_ms.unsigned_abs().into());
    interval.max(FIRST_PAUSE)
}

/// Sends one heartbeat. The response has an error only if the coordinator does not know the member at this
/// epoch.
async fn heartbeat(member: &Member, epoch: i32) -> Result<ConsumerGroupHeartbeatResponse, MembershipFailure> {
    let config = &member.parts.config;
    let request = &ShareGroupHeartbeatRequest {
        group: config.group_id.as_str().into(),
        member: Arc::clone(&member.id),
        epoch,
        rack: config.client_rack.as_deref().map(Into::into),
        // Each heartbeat names the topics, so that a lost response cannot lose an assignment.
        topics: Some(member.parts.topics.iter().cloned().collect()),
    };

    ask_coordinator(member, request, |response| {
        if is_applicable(response.error, epoch) {
            Ok(response)
        } else {
            Err(Refusal { error: response.error, message: response.message })
        }
    })
    .await
}

/// Sends a request to the group's coordinator, and returns what `read` makes of the response.
async fn ask_coordinator<R: Request + Sync, T>(
    member: &Member,
    request: &R,
    read: impl FnOnce(R::Response) -> Result<T, Refusal>,
) -> Result<T, MembershipFailure> {
    let client = &member.parts.client;
    let config = &member.parts.config;

    let key = CoordinatorKey::Group(config.group_id.as_str().into());
    let coordinator = client.coordinator(&key).await.map_err(|unanswered| match unanswered.refusal() {
        Some((_, error)) => refused(member, Refusal { error, message: None }),
        None => MembershipFailure::Passing(unanswered.into()),
    })?;
    member.state().coordinator = Some(coordinator.clone());

    let asked =
        client.ask(&coordinator, |mut connection: Connection| async move { connection.call(request).await });
    let failure = match timeout(config.offsets_channel_socket_timeout, Box::pin(asked)).await {
        Ok(Ok(response)) => match read(response) {
            Ok(answer) => return Ok(answer),
            Err(refusal) => refused(member, refusal),
        },
        Ok(Err(error)) => MembershipFailure::Passing(error.to_string()),
        Err(_) => MembershipFailure::Passing(format!(
            "the group coordinator at {} does not respond",
            coordinator.address()
        )),
    };

    client.cluster.forget_coordinator(&key, &coordinator);
    Err(failure)
}

/// Whether the response to a heartbeat with this epoch is a success, or asks the member to join again.
fn is_applicable(error: ErrorCode, epoch: i32) -> bool {
    // The group was deleted while the member was absent.
    let is_deleted = error == ErrorCode::GroupIdNotFound && epoch != ShareGroupHeartbeatRequest::JOIN;

    matches!(error.disposition(), Disposition::None | Disposition::Rebalance) || is_deleted
}

/// Explains a refusal, and decides whether it can pass by itself.
fn refused(member: &Member, refusal: Refusal) -> MembershipFailure {
    let group = &member.parts.config.group_id;

    let why = match refusal.error {
        ErrorCode::UnsupportedVersion => format!(
            "share groups are turned off in this cluster; run kafka-features.sh --bootstrap-server {} \
             upgrade --feature share.version=1",
            member.parts.config.bootstrap_servers
        ),
        ErrorCode::GroupIdNotFound => format!(
            "{group} is not a share group; choose another group.id, or \
                                               delete that group"
        ),
        ErrorCode::GroupMaxSizeReached => {
            "the share group is full, and each subscription counts as a member; raise group.share.max.size \
             on the brokers"
                .to_owned()
        }
        ErrorCode::GroupAuthorizationFailed | ErrorCode::TopicAuthorizationFailed => {
            let topics = Vec::from_iter(member.parts.topics.clone()).join(", ");
            Acl::Read.explain_offset(refusal.error, group, &topics)
        }
        error if error.disposition() == Disposition::Fatal => refusal.to_string(),
        _ => return MembershipFailure::Passing(refusal.to_string()),
    };
    MembershipFailure::lasting(why)
}

/// Keeps the lag and the group's settings current.
async fn refresh(member: &Member) {
    let mut lag = lag::LagWatch::new(member);
    sleep(REFRESH_INTERVAL / 10).await;

    loop {
        lag.update(member).await;

        // An error is ignored here, because the heartbeats report brokers that do not respond.
        if let Ok(conflict) = checks::read_settings(member).await {
            member.set_problem(Subject::Settings, conflict);
        }
        sleep(REFRESH_INTERVAL).await;
    }
}
