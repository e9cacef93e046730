//! A member's first join. The actor waits for it, so that a failure ends the member even if the application never asks.

use std::fmt;
use std::sync::Arc;

use actix::prelude::*;
use kafka_troupe_proto::config::ConsumerConfig;

use crate::actors::coordinator::WaitRegistered;
use crate::actors::zk_session::{ConnectAgain, WaitConnected};
use crate::base::mailbox::Address;
use crate::clients::zookeeper::ZkError;
use crate::services::topic_metadata;
use crate::system::consumer_system::control::added::Added;
use crate::system::consumer_system::life::Life;
use crate::system::consumer_system::monitor::Monitor;
use crate::system::consumer_system::{ConsumerHandle, ConsumerSystem, Parts, Shutdown, StartError};

/// The [`StartError`]s of a join, which every handle can return.
#[derive(Clone)]
pub(crate) enum JoinError {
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

/// Begins the text of a [`StartError::Group`] of a member without a group. Released programs match that variant for such a
/// member too, so it cannot get one of its own.
const WITHOUT_GROUP: &str = "could not start the member: ";

/// The text of a [`StartError::Group`] for the member with this configuration.
fn failure_text(config: &ConsumerConfig, why: &str) -> String {
    if config.has_group() { why.to_owned() } else { format!("{WITHOUT_GROUP}{why}") }
}

/// Displays a [`StartError::Group`].
pub(super) fn describe_failure(text: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    if text.starts_with(WITHOUT_GROUP) {
        f.write_str(text)
    } else {
        write!(f, "could not join the group: {text}")
    }
}

pub(crate) fn has_shut_down(config: &ConsumerConfig) -> StartError {
    StartError::Group(failure_text(config, "the consumer system has shut down"))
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
            let joined = match joined {
                Err(JoinError::Group(why)) => Err(JoinError::Group(failure_text(&this.parts.config, &why))),
                joined => joined,
            };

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
                Monitor::start_after_join(&this.parts, ctx);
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
    pub(crate) async fn begin(
        handle: ConsumerHandle,
        to: Option<Address<ConsumerSystem>>,
    ) -> Result<Self, StartError> {
        let guard = Self { handle, is_handed_over: false };
        let begun = async {
            if let Some(system) = to {
                system
                    .send(Added(guard.handle.clone()))
                    .await
                    .map_err(|_| has_shut_down(&guard.handle.config))??;
            }
            guard.handle.system.send(WatchJoin).await.map_err(|_| has_shut_down(&guard.handle.config))
        };
        if let Err(error) = begun.await {
            guard.handle.shutdown().await;
            return Err(error);
        }
        Ok(guard)
    }

    pub(crate) async fn joined(self) -> Result<ConsumerHandle, StartError> {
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
    /// Waits for the first join of a [spawned](crate::system::consumer_system::Builder::spawn) member, as [`start`](crate::system::consumer_system::Builder::start)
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
    pub(crate) async fn joined_eventually(&self) -> Result<(), StartError> {
        let mut joined = self.life.joined.subscribe();
        tokio::select! {
            biased;
            _ = joined.wait_for(|it| matches!(it, Some(Ok(())))) => return Ok(()),
            _ = self.life.over() => {}
        }
        Err(self.start_error().unwrap_or_else(|| has_shut_down(&self.config)))
    }

    /// Why the first join failed, if it has.
    pub(crate) fn start_error(&self) -> Option<StartError> {
        self.life.joined.borrow().clone()?.err().map(StartError::from)
    }
}
