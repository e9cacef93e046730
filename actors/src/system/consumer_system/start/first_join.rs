//! A member's first join. The actor waits for it, so that a failure ends the member even if the application
//! never asks.

use std::sync::Arc;

use actix::prelude::*;

use crate::actors::coordinator::{GroupError, WaitRegistered};
use crate::actors::offset_committer::Acceptance;
use crate::actors::zk_session::{ConnectAgain, WaitConnected};
use crate::base::mailbox::Address;
use crate::clients::zookeeper::port::ConnectError;
use crate::system::consumer_system::claiming::Claiming;
use crate::system::consumer_system::control::members::Added;
use crate::system::consumer_system::error::{JoinError, has_shut_down};
use crate::system::consumer_system::kind::MemberKind;
use crate::system::consumer_system::life::Life;
use crate::system::consumer_system::monitor::Monitor;
use crate::system::consumer_system::{ConsumerHandle, ConsumerSystem, Shutdown, StartError};

/// Begins to wait for the first join. The reply also shows that the children exist, which a handle relies on.
#[derive(Message)]
#[rtype(result = "()")]
struct WatchJoin;

impl Handler<WatchJoin> for ConsumerSystem {
    type Result = ();

    fn handle(&mut self, _: WatchJoin, ctx: &mut Self::Context) {
        let joining = first_join(Arc::clone(&self.kind), Arc::clone(self.stop_guard.life()));
        ctx.spawn(joining.into_actor(self).map(|joined, this, ctx| this.end_first_join(joined, ctx)));
    }
}

impl ConsumerSystem {
    /// Publishes the result of the first join, and shuts the member down if that has failed.
    fn end_first_join(&self, joined: Result<(), JoinError>, ctx: &mut Context<Self>) {
        let joined = joined.map_err(|error| error.for_member(&self.parts.config));

        let life = self.stop_guard.life();
        match &joined {
            Ok(()) => {
                Monitor::start_after_join(&self.parts, ctx);
                self.stop_if_refused(ctx);
            }
            // a shutdown interrupts the join, which is no failure
            Err(_) if self.parts.is_stopping() => return,
            Err(error) => {
                let error = StartError::from(error.clone());
                // a caller that waits for the join receives the error instead
                if life.joined.receiver_count() == 0 {
                    tracing::error!(%error, "the member could not start");
                }

                life.add_to_outcome(error.to_string());
                ctx.notify(Shutdown { within: None, why: "the start failed" });
            }
        }

        life.joined.send_replace(Some(joined));
    }
}

async fn first_join(kind: Arc<MemberKind>, life: Arc<Life>) -> Result<(), JoinError> {
    match &*kind {
        MemberKind::Claiming(claiming) => join_through_outages(claiming, &life).await,
        #[cfg(feature = "share")]
        MemberKind::Sharing(sharing) => sharing.joined(&life).await,
    }
}

/// Repeats a join that no server has answered, unless a caller waits for its result.
async fn join_through_outages(claiming: &Claiming, life: &Life) -> Result<(), JoinError> {
    loop {
        let joined = wait_until_registered(claiming).await;
        let has_waiting_caller = life.awaited.receiver_count() > 0;
        if has_waiting_caller {
            return joined;
        }

        let why = match joined {
            Err(JoinError::ZooKeeper(ConnectError::Outage(error))) => {
                claiming.session.do_send(ConnectAgain);
                error.to_string()
            }
            // the rebalance coordinator retries by itself
            Err(JoinError::BrokerOutage(why)) => why,
            joined => return joined,
        };

        tracing::error!(
            why,
            "the member has reached no server yet, and keeps trying; check the address and the network"
        );
    }
}

/// Waits for the session, the registration in the group, and the checks that need a broker.
async fn wait_until_registered(claiming: &Claiming) -> Result<(), JoinError> {
    let actor_stopped = |_| {
        JoinError::Group("an internal actor stopped during startup; see the log for the cause".to_owned())
    };

    if claiming.config.zookeeper().is_some() {
        let connected = claiming.session.send(WaitConnected).await.map_err(actor_stopped)?;
        connected.map_err(JoinError::ZooKeeper)?;
    }

    // the more specific error takes precedence over that of the registration
    let registered = claiming.coordinator.send(WaitRegistered).await.map_err(actor_stopped)?;
    if let Some(Err(why)) = claiming.security_check.get() {
        return Err(JoinError::Security(why.clone()));
    }
    registered.map_err(|error| match error {
        GroupError::BrokerOutage(why) => JoinError::BrokerOutage(why),
        GroupError::Other(why) => JoinError::Group(why),
    })?;

    // The transaction coordinator fails the join only by refusing the member. If it is unavailable, the wait
    // times out and the member starts anyway.
    let decision = claiming.writing.transaction_acceptance(Acceptance::is_decided);
    let accepted = tokio::time::timeout(claiming.config.socket_timeout, decision).await;
    accepted.unwrap_or(Ok(())).map_err(JoinError::Output)
}

/// Shuts a member down if its start is cancelled. Otherwise a member without a handle would keep claiming
/// partitions.
pub(super) struct StartGuard {
    handle: ConsumerHandle,
    is_handed_over: bool,
}

impl StartGuard {
    /// Attaches the member to the running system `parent`, if there is one, and begins to wait for its join.
    pub(crate) async fn begin(
        handle: ConsumerHandle,
        parent: Option<Address<ConsumerSystem>>,
    ) -> Result<Self, StartError> {
        let guard = Self { handle, is_handed_over: false };

        if let Err(error) = guard.attach_and_watch(parent).await {
            guard.handle.shutdown().await;
            return Err(error);
        }

        Ok(guard)
    }

    async fn attach_and_watch(&self, parent: Option<Address<ConsumerSystem>>) -> Result<(), StartError> {
        let system_stopped = |_| has_shut_down(&self.handle.config);

        if let Some(parent) = parent {
            let reply = parent.send(Added(self.handle.clone())).await;
            reply.map_err(system_stopped)??;
        }

        self.handle.system.send(WatchJoin).await.map_err(system_stopped)
    }

    /// Waits for the first join, and then hands the member over.
    pub(crate) async fn joined(self) -> Result<ConsumerHandle, StartError> {
        self.handle.joined().await?;
        Ok(self.hand_over())
    }

    /// Gives the handle to the application, which is responsible for the shutdown from then on.
    pub(super) fn hand_over(mut self) -> ConsumerHandle {
        self.is_handed_over = true;
        self.handle.clone()
    }
}

impl Drop for StartGuard {
    fn drop(&mut self) {
        if !self.is_handed_over {
            let within = Some(self.handle.config.shutdown_timeout);
            self.handle.system.do_send(Shutdown { within, why: "the start was cancelled" });
        }
    }
}
