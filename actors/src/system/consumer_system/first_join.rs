//! A member's first join. The actor waits for it, so that a failure ends the member even if the application never asks.

use std::sync::Arc;

use actix::prelude::*;

use super::added::Added;
use super::life::Life;
use super::{ConsumerHandle, ConsumerSystem, Parts, Shutdown, StartError};
use crate::actors::coordinator::WaitRegistered;
use crate::actors::zk_session::{ConnectAgain, WaitConnected};
use crate::base::mailbox::Address;
use crate::clients::zookeeper::ZkError;
use crate::services::topic_metadata;

/// The [`StartError`]s of a join, which every handle can return.
#[derive(Clone)]
pub(super) enum JoinError {
    ZooKeeper(ZkError),
    Group(String),
    Subscription(String),
    Security(String),
    Output(String),
}

impl From<JoinError> for StartError {
    fn from(error: JoinError) -> Self {
        match error {
            JoinError::ZooKeeper(error) => Self::ZooKeeper(error),
            JoinError::Group(why) => Self::Group(why),
            JoinError::Subscription(why) => Self::Subscription(why),
            JoinError::Security(why) => Self::Security(why),
            JoinError::Output(why) => Self::Output(why),
        }
    }
}

fn has_shut_down() -> StartError {
    StartError::Group("the consumer system has shut down".to_owned())
}

/// Begins to wait for the first join. The reply also shows that the children exist, which a handle relies on.
#[derive(Message)]
#[rtype(result = "()")]
struct WatchJoin;

impl Handler<WatchJoin> for ConsumerSystem {
    type Result = ();

    fn handle(&mut self, _: WatchJoin, ctx: &mut Self::Context) {
        let joining = outlasting_outages(Arc::clone(&self.parts), Arc::clone(self.alive.life()));
        ctx.spawn(joining.into_actor(self).map(|joined, this, ctx| {
            let life = this.alive.life();
            if let Err(error) = &joined {
                // a shutdown interrupts the join, which is no failure
                if this.parts.is_stopping() {
                    return;
                }
                let error = StartError::from(error.clone());
                if life.joined.receiver_count() == 0 {
                    tracing::error!(%error, "the member could not start");
                }
                life.add_to_outcome(error.to_string());
                ctx.notify(Shutdown { within: None, why: "the start failed" });
            }
            if joined.is_ok() {
                this.watch_letter_topics(ctx);
                this.stop_if_refused(ctx);
            }
            life.joined.send_replace(Some(joined));
        }));
    }
}

/// Repeats a join that no server has answered, unless a caller waits for its result.
async fn outlasting_outages(parts: Arc<Parts>, life: Arc<Life>) -> Result<(), JoinError> {
    #[cfg(feature = "share")]
    if let Some(sharing) = &parts.sharing {
        return sharing.joined(&life).await;
    }
    loop {
        let why = match registered(&parts).await {
            joined if life.awaited.receiver_count() > 0 => return joined,
            Err(JoinError::ZooKeeper(error)) if error.is_outage() => {
                parts.session.do_send(ConnectAgain);
                error.to_string()
            }
            // the rebalance coordinator retries by itself
            Err(JoinError::Group(why)) if topic_metadata::is_outage(&why) => why,
            joined => return joined,
        };
        tracing::error!(
            why,
            "the member has reached no server yet, and keeps trying; check the address and the network"
        );
    }
}

async fn registered(parts: &Parts) -> Result<(), JoinError> {
    let ended = |_| {
        JoinError::Group("an internal actor stopped during startup; see the log for the cause".to_owned())
    };
    if parts.config.zookeeper().is_some() {
        parts.session.send(WaitConnected).await.map_err(ended)?.map_err(JoinError::ZooKeeper)?;
    }
    let registered = parts.coordinator.send(WaitRegistered).await.map_err(ended)?;
    if let Some(why) = parts.requirements.refusal() {
        return Err(JoinError::Subscription(why));
    }
    match parts.security_check.get() {
        Some(Err(why)) => return Err(JoinError::Security(why.clone())),
        _ => registered.map(drop).map_err(JoinError::Group)?,
    }
    // a transaction coordinator that is merely unavailable may come later
    let verdict = tokio::time::timeout(parts.config.socket_timeout, parts.verdict(|_| true)).await;
    verdict.unwrap_or(Ok(())).map_err(JoinError::Output)
}

/// Shuts a member down if its start is cancelled. Otherwise a member without a handle would keep claiming partitions.
pub(super) struct StartGuard {
    handle: ConsumerHandle,
    is_handed_over: bool,
}

impl StartGuard {
    /// Attaches the member to the running system `to`, if there is one, and begins to wait for its join.
    pub(super) async fn begin(
        handle: ConsumerHandle,
        to: Option<Address<ConsumerSystem>>,
    ) -> Result<Self, StartError> {
        let guard = Self { handle, is_handed_over: false };
        let begun = async {
            if let Some(system) = to {
                system.send(Added(guard.handle.clone())).await.map_err(|_| has_shut_down())??;
            }
            guard.handle.system.send(WatchJoin).await.map_err(|_| has_shut_down())
        };
        if let Err(error) = begun.await {
            guard.handle.shutdown().await;
            return Err(error);
        }
        Ok(guard)
    }

    pub(super) async fn joined(self) -> Result<ConsumerHandle, StartError> {
        self.handle.joined().await?;
        Ok(self.hand_over())
    }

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

impl ConsumerHandle {
    /// Waits for the first join of a [spawned](super::Builder::spawn) member, as [`start`](super::Builder::start)
    /// does. Later calls return the same result at once. Dropping the future does not affect the member.
    ///
    /// While this method waits, an outage of the servers fails the join, as it fails `start`.
    ///
    /// # Errors
    /// Returns the error that `start` would have returned, or [`StartError::Group`] if the member was shut down before
    /// it joined. Either way, the member has ended.
    pub async fn joined(&self) -> Result<(), StartError> {
        let _awaited = self.life.awaited.subscribe();
        self.joined_eventually().await
    }

    /// Waits for the first join through any outage of the servers.
    pub(super) async fn joined_eventually(&self) -> Result<(), StartError> {
        let mut joined = self.life.joined.subscribe();
        tokio::select! {
            biased;
            _ = joined.wait_for(|it| matches!(it, Some(Ok(())))) => return Ok(()),
            _ = self.life.over() => {}
        }
        Err(self.start_error().unwrap_or_else(has_shut_down))
    }

    /// Why the first join failed, if it has.
    pub(super) fn start_error(&self) -> Option<StartError> {
        self.life.joined.borrow().clone()?.err().map(StartError::from)
    }
}
