//! The session actor's request handlers. Each runs its operation on the client's runtime.
//!
//! A watched read is recorded as seen here, where the reply is returned, and not on the client's runtime. If an actor
//! restart loses the reply, the change must still be reported.
use std::sync::atomic::Ordering;
use std::time::Duration;

use actix::prelude::*;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::holder::Live;
use super::messages::{
    Claim, CreateEphemeral, CreatePersistent, Delete, Describe, ReadChildren, ReadData, ReadStat, Register,
    Registered, SessionEvent, SessionState, SessionStatus, SetData, Shutdown, Subscribe, Unwatch,
    WaitConnected,
};
use super::watches::{Seen, WatchKey, WatchKind};
use super::{CLOSE_TIMEOUT, Closed, ZkSession, operations, watches};
use crate::actors::zk_session::SubscribeOutlet;
use crate::base::actor_meter::ActorMeter;
use crate::base::mailbox::Address;
use crate::clients::zookeeper::port::Stat;
use crate::clients::zookeeper::{ZkCall, ZkError};
use crate::data::lease::SessionEpoch;

impl Handler<ReadChildren> for ZkSession {
    type Result = ResponseFuture<Result<Vec<String>, ZkError>>;

    fn handle(&mut self, ReadChildren { path, watch }: ReadChildren, _: &mut Self::Context) -> Self::Result {
        let key = WatchKey::new(&path, WatchKind::Children);
        if watch {
            self.holder.watches.want(key.clone());
        }
        let holder = self.holder.clone();
        let read = self.run(ZkCall::new("get children of", &path), Duration::ZERO, move |live| async move {
            operations::read_children(&live, &path, watch).await
        });
        Box::pin(async move {
            let read = read.await;
            Seen::children(&read).ok().filter(|_| watch).map(|seen| holder.watches.saw(&key, seen));
            read
        })
    }
}

impl Handler<ReadData> for ZkSession {
    type Result = ResponseFuture<Result<(Vec<u8>, Stat), ZkError>>;

    fn handle(&mut self, ReadData { path, watch }: ReadData, _: &mut Self::Context) -> Self::Result {
        let key = WatchKey::new(&path, WatchKind::Data);
        if watch {
            self.holder.watches.want(key.clone());
        }
        let holder = self.holder.clone();
        let read = self.run(ZkCall::new("get data of", &path), Duration::ZERO, move |live| async move {
            operations::read_data(&live, &path, watch).await
        });
        Box::pin(async move {
            let read = read.await;
            Seen::data(&read).ok().filter(|_| watch).map(|seen| holder.watches.saw(&key, seen));
            read
        })
    }
}

impl Handler<ReadStat> for ZkSession {
    type Result = ResponseFuture<Result<Option<Stat>, ZkError>>;

    fn handle(&mut self, ReadStat { path }: ReadStat, _: &mut Self::Context) -> Self::Result {
        self.run(ZkCall::new("stat", &path), Duration::ZERO, |live| async move {
            live.client.exists(&path, false).await
        })
    }
}

impl Handler<CreateEphemeral> for ZkSession {
    type Result = ResponseFuture<Result<Claim, ZkError>>;

    fn handle(&mut self, msg: CreateEphemeral, _: &mut Self::Context) -> Self::Result {
        let call = ZkCall::new("create", &msg.path);
        let (holder, key) = (self.holder.clone(), WatchKey::new(&msg.path, WatchKind::Data));
        let watched = holder.clone();
        let claim = self.run_in(msg.session, call, move |live| {
            let claiming = live.claiming();
            async move {
                let _claiming = claiming;
                operations::create_ephemeral(&live, &msg.path, &msg.data, Some(&watched.watches)).await
            }
        });
        Box::pin(async move {
            let claim = claim.await;
            if let Ok(Claim::Exists { stat, .. }) = &claim {
                holder.watches.saw(&key, Seen::of(stat));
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

    fn handle(&mut self, msg: SetData, _: &mut Self::Context) -> Self::Result {
        let SetData { session, path, data, version } = msg;
        self.run_in(session, ZkCall::new("set data of", &path), |live| async move {
            live.client.set_data(&path, data, Some(version)).await
        })
    }
}

impl Handler<Delete> for ZkSession {
    type Result = ResponseFuture<Result<(), ZkError>>;

    fn handle(&mut self, Delete { session, path, version }: Delete, _: &mut Self::Context) -> Self::Result {
        self.run_in(session, ZkCall::new("delete", &path), |live| {
            let claiming = live.claiming();
            async move {
                let _claiming = claiming;
                operations::delete(&live, &path, version).await
            }
        })
    }
}

impl Handler<Register> for ZkSession {
    type Result = ResponseFuture<Result<Registered, ZkError>>;

    fn handle(&mut self, Register { path, data }: Register, _: &mut Self::Context) -> Self::Result {
        let patience = operations::register_wait(self.config.session_timeout);
        self.run(ZkCall::new("register", &path), patience, |live| async move {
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

impl Handler<Subscribe> for ZkSession {
    type Result = ();

    fn handle(&mut self, Subscribe(subscriber): Subscribe, ctx: &mut Self::Context) {
        self.handle(SubscribeOutlet(subscriber.into()), ctx);
    }
}

impl Handler<SubscribeOutlet> for ZkSession {
    type Result = ();

    fn handle(&mut self, SubscribeOutlet(subscriber): SubscribeOutlet, _: &mut Self::Context) {
        // the new subscriber missed earlier events, so report every watch as changed
        self.holder.watches.forget_seen();
        match (&self.failure, self.holder.live()) {
            (Some(why), _) => subscriber.do_send(SessionEvent::Failed { why: why.clone() }),
            (None, Some(live)) if self.state == SessionState::Connected => {
                subscriber.do_send(SessionEvent::Connected { session: live.session });
                // watches may have fired while no actor ran, or nobody had subscribed
                live.client.clone().spawn(Box::pin(watches::reread(live, self.holder.clone())));
            }
            (None, _) => {}
        }
        self.subscribers.retain(|known| *known != subscriber);
        self.subscribers.push(subscriber);
    }
}

impl Handler<WaitConnected> for ZkSession {
    type Result = ResponseFuture<Result<SessionEpoch, ZkError>>;

    fn handle(&mut self, _: WaitConnected, _: &mut Self::Context) -> Self::Result {
        let (sender, receiver) = oneshot::channel();
        match (&self.failure, self.holder.live()) {
            (Some(why), _) => drop(sender.send(Err(why.clone()))),
            (None, Some(live)) if self.state == SessionState::Connected => {
                drop(sender.send(Ok(live.session)));
            }
            (None, _) => self.waiting.push(sender),
        }
        let stopped = ZkError::ConnectionLoss(ZkCall::new("connect", "/"));
        Box::pin(async move { receiver.await.unwrap_or(Err(stopped)) })
    }
}

impl Handler<Shutdown> for ZkSession {
    type Result = ResponseFuture<bool>;

    fn handle(&mut self, _: Shutdown, ctx: &mut Self::Context) -> Self::Result {
        let was_connected =
            std::mem::replace(&mut self.state, SessionState::Closed) == SessionState::Connected;
        let live = self.holder.live().and_then(|live| self.holder.retire(live.session));
        let actor = Address::of(ctx);
        // without a current client, an abandoned session may still be alive on the server
        let ever_connected = self.holder.ever_connected.load(Ordering::Relaxed);
        Box::pin(async move {
            let mut is_closed = !ever_connected;
            if let Some(live) = live {
                // a disconnected library reports a successful close without reaching the server
                let reached_server = unregister(&live).await.unwrap_or(was_connected);
                let closed = timeout(CLOSE_TIMEOUT, live.client.close()).await;
                is_closed = reached_server && matches!(closed, Ok(Ok(())));
                if !is_closed {
                    tracing::warn!("zookeeper session not closed: its nodes stay until it expires");
                }
                live.client.end();
            }
            actor.do_send(Closed);
            is_closed
        })
    }
}

/// Deletes the registration before the session is closed. If the close is lost, other members would otherwise assign us
/// partitions until the session expires. Returns whether the node is gone, or `None` if not registered.
async fn unregister(live: &Live) -> Option<bool> {
    let path = live.registered()?;
    let deleted = timeout(CLOSE_TIMEOUT, live.client.delete(&path, None)).await;
    let is_gone = matches!(deleted, Ok(Ok(()) | Err(ZkError::NoNode(_))));
    if !is_gone {
        tracing::warn!(path, "registration not deleted: it stays until the session ends");
    }
    Some(is_gone)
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
            messages: ActorMeter::current().messages(),
            reconnects: self.holder.reconnects.load(Ordering::Relaxed),
            claims: live.as_ref().map_or(0, |live| live.claims()),
            in_flight: live.map_or(0, |live| live.client.in_flight()),
        })
    }
}
