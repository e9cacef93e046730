//! The session actor's request handlers. Each runs its operation on the client's runtime.
//!
//! The state of a watched node is recorded here, where the reply is returned, and not on the client's
//! runtime. If an actor restart loses the reply, the next reread must still find a difference and report the
//! change.
use std::sync::atomic::Ordering;
use std::time::Duration;

use actix::prelude::*;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::holder::LiveSession;
use super::messages::{
    CheckVersions, Claim, CreateEphemeral, CreatePersistent, Delete, Describe, ReadChildren, ReadData,
    ReadStat, Register, Registered, RetainWatches, SessionEvent, SessionState, SessionStatus, SetData,
    Shutdown, Subscribe, SubscribeOutlet, Unwatch, WaitConnected,
};
use super::watches::{NodeState, WatchKey, WatchKind};
use super::{CLOSE_TIMEOUT, Closed, ZkSession, operations};
use crate::base::mailbox::Address;
use crate::clients::zookeeper::port::{ConnectError, Stat};
use crate::clients::zookeeper::{ZkCall, ZkError};
use crate::data::lease::SessionEpoch;

impl Handler<ReadChildren> for ZkSession {
    type Result = ResponseFuture<Result<Vec<String>, ZkError>>;

    fn handle(&mut self, ReadChildren { path, watch }: ReadChildren, _: &mut Self::Context) -> Self::Result {
        let key = WatchKey::new(&path, WatchKind::Children);
        if watch {
            self.holder.watches.add(key.clone());
        }

        let holder = self.holder.clone();
        let read = self.run(ZkCall::new("get children of", &path), Duration::ZERO, move |live| async move {
            operations::read_children(&live, &path, watch).await
        });

        Box::pin(async move {
            let read = read.await;
            if watch && let Ok(state) = NodeState::children(&read) {
                holder.watches.record(&key, state);
            }
            read
        })
    }
}

impl Handler<ReadData> for ZkSession {
    type Result = ResponseFuture<Result<(Vec<u8>, Stat), ZkError>>;

    fn handle(&mut self, ReadData { path, watch }: ReadData, _: &mut Self::Context) -> Self::Result {
        let key = WatchKey::new(&path, WatchKind::Data);
        if watch {
            self.holder.watches.add(key.clone());
        }

        let holder = self.holder.clone();
        let read = self.run(ZkCall::new("get data of", &path), Duration::ZERO, move |live| async move {
            operations::read_data(&live, &path, watch).await
        });

        Box::pin(async move {
            let read = read.await;
            if watch && let Ok(state) = NodeState::data(&read) {
                holder.watches.record(&key, state);
            }
            read
        })
    }
}

impl Handler<ReadStat> for ZkSession {
    type Result = ResponseFuture<Result<Option<Stat>, ZkError>>;

    fn handle(&mut self, ReadStat { path }: ReadStat, _: &mut Self::Context) -> Self::Result {
        self.run(
            ZkCall::new("stat", &path),
            Duration::ZERO,
            |live| async move { live.stats.read(&path).await },
        )
    }
}

impl Handler<CheckVersions> for ZkSession {
    type Result = ResponseFuture<Result<bool, ZkError>>;

    fn handle(&mut self, CheckVersions { nodes }: CheckVersions, _: &mut Self::Context) -> Self::Result {
        let first_path = nodes.first().map_or("/", |first| &first.path);
        self.run(ZkCall::new("check", first_path), Duration::ZERO, |live| async move {
            operations::check_versions(&live, nodes).await
        })
    }
}

impl Handler<CreateEphemeral> for ZkSession {
    type Result = ResponseFuture<Result<Claim, ZkError>>;

    fn handle(&mut self, request: CreateEphemeral, _: &mut Self::Context) -> Self::Result {
        let CreateEphemeral { session, path, data } = request;
        let call = ZkCall::new("create", &path);
        let key = WatchKey::new(&path, WatchKind::Data);
        let holder = self.holder.clone();
        let task_holder = holder.clone();

        let claim = self.run_in(session, call, move |live| {
            // The claim counts as in flight from here, and not only once its task runs.
            let guard = live.begin_claim();
            async move {
                let _guard = guard;
                operations::create_ephemeral(&live, &path, &data, Some(&task_holder.watches)).await
            }
        });

        Box::pin(async move {
            let claim = claim.await;
            if let Ok(Claim::Exists { stat, .. }) = &claim {
                holder.watches.record(&key, NodeState::of(stat));
            }
            claim
        })
    }
}

impl Handler<CreatePersistent> for ZkSession {
    type Result = ResponseFuture<Result<(), ZkError>>;

    fn handle(
        &mut self,
        CreatePersistent { session, path, data }: CreatePersistent,
        _: &mut Self::Context,
    ) -> Self::Result {
        self.run_in(session, ZkCall::new("create", &path), |live| async move {
            operations::create_persistent(&live, &path, &data).await
        })
    }
}

impl Handler<SetData> for ZkSession {
    type Result = ResponseFuture<Result<Stat, ZkError>>;

    fn handle(&mut self, request: SetData, _: &mut Self::Context) -> Self::Result {
        let SetData { session, path, data, version } = request;
        self.run_in(session, ZkCall::new("set data of", &path), |live| async move {
            live.writes.set_data(&path, data, version).await
        })
    }
}

impl Handler<Delete> for ZkSession {
    type Result = ResponseFuture<Result<(), ZkError>>;

    fn handle(&mut self, Delete { session, path, version }: Delete, _: &mut Self::Context) -> Self::Result {
        self.run_in(session, ZkCall::new("delete", &path), |live| {
            let guard = live.begin_claim();
            async move {
                let _guard = guard;
                operations::delete(&live, &path, version).await
            }
        })
    }
}

impl Handler<Register> for ZkSession {
    type Result = ResponseFuture<Result<Registered, ZkError>>;

    fn handle(&mut self, Register { path, data }: Register, _: &mut Self::Context) -> Self::Result {
        let extra_time = operations::register_wait(self.config.session_timeout);
        self.run(ZkCall::new("register", &path), extra_time, |live| async move {
            operations::register(&live, &path, &data).await
        })
    }
}

impl Handler<Unwatch> for ZkSession {
    type Result = ();

    fn handle(&mut self, Unwatch { path }: Unwatch, _: &mut Self::Context) {
        self.holder.watches.unwatch(&path);
    }
}

impl Handler<RetainWatches> for ZkSession {
    type Result = ();

    fn handle(&mut self, RetainWatches { parent, kept }: RetainWatches, _: &mut Self::Context) {
        // A create with an unknown outcome may still leave a node of ours, which only its watch would reveal
        // (rule 3).
        let live = self.holder.live();
        let may_appear = |path: &str| live.as_ref().is_some_and(|live| live.is_in_doubt(path));

        self.holder.watches.retain_below(&parent, |path| kept.contains(path) || may_appear(path));
    }
}

impl Handler<Subscribe> for ZkSession {
    type Result = ();

    fn handle(&mut self, Subscribe(subscriber): Subscribe, ctx: &mut Self::Context) {
        self.handle(SubscribeOutlet(subscriber.into()), ctx);
    }
}

impl Handler<SubscribeOutlet> for ZkSession {
    type Result = ();

    fn handle(&mut self, SubscribeOutlet(subscriber): SubscribeOutlet, _: &mut Self::Context) {
        // The new subscriber has missed earlier events, so every watch is reported as changed.
        self.holder.watches.forget_states();

        match (&self.failure, self.holder.live()) {
            (Some(why), _) => subscriber.do_send(SessionEvent::Failed { why: why.clone().into() }),
            (None, Some(live)) if self.state == SessionState::Connected => {
                subscriber.do_send(SessionEvent::Connected { session: live.session });
                // Watches may have fired while no actor ran, or while nobody had subscribed.
                self.restore_watches(live);
            }
            (None, _) => {}
        }

        self.subscribers.retain(|known| *known != subscriber);
        self.subscribers.push(subscriber);
    }
}

impl Handler<WaitConnected> for ZkSession {
    type Result = ResponseFuture<Result<SessionEpoch, ConnectError>>;

    fn handle(&mut self, _: WaitConnected, _: &mut Self::Context) -> Self::Result {
        let (sender, receiver) = oneshot::channel();
        match (&self.failure, self.holder.live()) {
            (Some(why), _) => {
                let _ = sender.send(Err(why.clone()));
            }
            (None, Some(live)) if self.state == SessionState::Connected => {
                let _ = sender.send(Ok(live.session));
            }
            (None, _) => self.connect_waiters.push(sender),
        }

        let stopped = ZkError::ConnectionLoss(ZkCall::new("connect", "/"));
        Box::pin(async move { receiver.await.unwrap_or(Err(stopped.into())) })
    }
}

impl Handler<Shutdown> for ZkSession {
    type Result = ResponseFuture<bool>;

    fn handle(&mut self, _: Shutdown, ctx: &mut Self::Context) -> Self::Result {
        let was_connected = self.state == SessionState::Connected;
        self.state = SessionState::Closed;

        let live = match self.holder.live() {
            Some(live) => self.holder.retire(live.session),
            None => None,
        };
        let actor = Address::of(ctx);
        let ever_connected = self.holder.ever_connected.load(Ordering::Relaxed);

        Box::pin(async move {
            let is_closed = match live {
                Some(live) if ever_connected => close(&live, was_connected).await,
                // The first session gets nodes only after its first heartbeat was answered.
                Some(live) => {
                    let _ = timeout(CLOSE_TIMEOUT, live.client.close()).await;
                    live.client.end();
                    true
                }
                // Without a current client, an abandoned session may still be alive on the server.
                None => !ever_connected,
            };

            actor.do_send(Closed);
            is_closed
        })
    }
}

/// Closes the session and ends its client. Returns whether the server is known to have received the close.
async fn close(live: &LiveSession, was_connected: bool) -> bool {
    // A disconnected library reports a successful close without reaching the server, so other evidence is
    // needed too.
    let reached_server = match unregister(live).await {
        Unregistration::Deleted => true,
        Unregistration::Failed => false,
        Unregistration::NotRegistered => was_connected,
    };

    let closed = timeout(CLOSE_TIMEOUT, live.client.close()).await;
    let is_closed = reached_server && matches!(closed, Ok(Ok(())));
    if !is_closed {
        tracing::warn!("zookeeper session not closed: its nodes stay until it expires");
    }

    live.client.end();
    is_closed
}

/// The result of [`unregister`].
enum Unregistration {
    NotRegistered,
    /// The server has confirmed that the node is gone.
    Deleted,
    Failed,
}

/// Deletes the registration before the session is closed. If the close is lost, other members would otherwise
/// assign us partitions until the session expires.
async fn unregister(live: &LiveSession) -> Unregistration {
    let Some(path) = live.registration_path() else { return Unregistration::NotRegistered };

    let any_version = None;
    match timeout(CLOSE_TIMEOUT, live.client.delete(&path, any_version)).await {
        Ok(Ok(()) | Err(ZkError::NoNode(_))) => Unregistration::Deleted,
        _ => {
            tracing::warn!(path, "registration not deleted: it stays until the session ends");
            Unregistration::Failed
        }
    }
}

impl Handler<Describe> for ZkSession {
    type Result = MessageResult<Describe>;

    fn handle(&mut self, _: Describe, _: &mut Self::Context) -> Self::Result {
        let live = self.holder.live();
        MessageResult(SessionStatus {
            state: self.state,
            session: live.as_ref().map(|live| live.session),
            id: live.as_ref().and_then(|live| live.id()),
            session_timeout: live.as_ref().map(|live| live.client.session_timeout()),
            lease_remaining: self.holder.lease.remaining(),
            reconnects: self.holder.reconnects.load(Ordering::Relaxed),
            claims: live.as_ref().map_or(0, |live| live.claims()),
            in_flight: live.map_or(0, |live| live.client.in_flight()),
        })
    }
}
