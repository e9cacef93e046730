//! # ZkSession: the group's ZooKeeper reads, writes and watches, and the heartbeat that extends the lease
//!
//! Each client serves one session ([`port`]), so an operation planned in one session never runs in the next.
//! When a session ends, the client is replaced. Subscribers receive `Expired`, then `Connected` with a higher
//! [`SessionEpoch`].
//!
//! - *Mailbox*: requests [`ReadChildren`], [`ReadData`], `ReadStat`, `CheckVersions`, [`CreateEphemeral`],
//!   [`CreatePersistent`], [`SetData`], [`Delete`], [`Register`], [`Unwatch`], `RetainWatches`,
//!   [`Subscribe`], [`WaitConnected`], [`Describe`], [`Shutdown`]. Internal: `ConnectAgain`, `Opened`,
//!   `SessionNews`, `Closed`.
//! - *State*: subscribers, callers waiting for a session, and the reported state. The client, the requested
//!   watches and the session counter are in a [`ClientHolder`], which outlives the actor.
//! - *Supervision*: a restarted actor takes over the client, so the session, its ephemeral nodes and the
//!   lease survive. Subscribers subscribe again, and receive `Connected` and then a change event for every
//!   watch.
//! - *Talks to*: the ensemble, through a [`ZkConnector`]; subscribers ([`SessionEvent`]); the `Lease`,
//!   which the heartbeat extends from the client's runtime, so that no mailbox delays it.
//!
//! ## Connection handling
//! * A failure of the first connect lasts until `ConnectAgain` (`Failed`), to expose a wrong address or
//!   chroot. Later connects are retried indefinitely.
//! * `Connected` is sent only after a heartbeat reply, because a follower that is isolated from its leader
//!   still accepts connections and serves reads. Our reads queue behind the unanswered heartbeat, since
//!   ZooKeeper orders a session's requests (3.4 blocks the reads of all sessions).
//! * If a heartbeat is unanswered for a third of the timeout, the session moves to another server, with at
//!   least a sixth of the timeout left on the lease. With a single address, it reconnects after two thirds.
//! * Every connection logs in before it carries any other request, including those that restore watches.
//! * Any reconnect can shorten the session timeout, even one whose reply is lost; see
//!   `zookeeper::negotiation`.
//! * After a lost reply, another request through the leader determines the outcome; see `operations`.
//! * Concurrent writes share a multi (`write_queue`), and concurrent reads of one stat share a request
//!   (`shared_stats`).
//! * At most 32 operations and 8 heartbeats are submitted to the client library, including those that timed
//!   out but have not completed. A full request channel would block the library's ping.
mod heartbeat;
mod holder;
mod messages;
mod operations;
mod reading;
mod requests;
mod shared_stats;
mod watches;
mod write_queue;

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use actix::prelude::*;
use futures_util::future::BoxFuture;
use tokio::sync::oneshot;
use tokio::time::timeout;

pub use self::holder::ClientHolder;
use self::holder::LiveSession;
pub use self::messages::*;
use self::port::{ConnectError, ConnectSpec, NodeChange, ZkClient, ZkConnector, ZkEvent};
use self::watches::{WatchKey, WatchKind};
use crate::base::mailbox::{Address, Outlet, metered};
use crate::base::supervise::ExitGuard;
use crate::base::tasks;
pub use crate::clients::zookeeper::{
    CLIENT_THREAD, SessionConfig, ZOOKEEPER_LOG_FILTER, ZkCall, ZkError, ZooKeeperAsync, port,
};
use crate::data::lease::BootInstant;
pub use crate::data::lease::SessionEpoch;

/// The `watch` argument of a read that also sets a watch on its node.
pub(crate) const WATCH: bool = true;
/// The `watch` argument of a read that sets no watch.
pub(crate) const NO_WATCH: bool = false;

/// The delay before a failed connect is retried.
const RECONNECT_PAUSE: Duration = Duration::from_secs(1);
/// The time limit for each step of closing a session.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

// ---- internal messages

/// The result of opening a session.
#[derive(Message)]
#[rtype(result = "()")]
struct Opened {
    session: SessionEpoch,
    /// When the attempt began.
    began: BootInstant,
    result: Result<Arc<dyn ZkClient>, ConnectError>,
}

/// An event from a session's client or heartbeat. Ignored unless that session is current.
#[derive(Message)]
#[rtype(result = "()")]
struct SessionNews {
    session: SessionEpoch,
    news: News,
}

/// What the client, the heartbeat and the rereads of watches tell the actor from the client's runtime.
enum News {
    Client(ZkEvent),
    /// The first heartbeat on a new connection was answered.
    Verified,
    RegistrationMissing,
    /// A problem to log, from the client's thread, which has no tracing subscriber.
    Warning(String),
    /// The client is unusable, so the session is given up.
    Lost {
        why: String,
    },
    /// Rereading a watched node revealed a change.
    Changed(WatchKey),
}

impl News {
    fn ends_the_session(&self) -> bool {
        matches!(self, Self::Lost { .. } | Self::Client(ZkEvent::Expired | ZkEvent::Broken { .. }))
    }
}

/// The session is closed: the actor may stop.
#[derive(Message)]
#[rtype(result = "()")]
struct Closed;

// ---- state

/// The actor that owns the ZooKeeper session. See the [module documentation](self).
pub struct ZkSession {
    config: SessionConfig,
    connector: Arc<dyn ZkConnector>,
    /// The state that survives a restart of this actor.
    holder: Arc<ClientHolder>,
    /// Reports a panic to the parent, if there is one.
    guard: Option<ExitGuard>,
    subscribers: Vec<Outlet<SessionEvent>>,
    /// Pending [`WaitConnected`] requests.
    connect_waiters: Vec<oneshot::Sender<Result<SessionEpoch, ConnectError>>>,
    /// The reported state. Once it is `Closed`, an `Opened` is discarded.
    state: SessionState,
    /// The error of a failed first connect.
    failure: Option<ConnectError>,
}

impl ZkSession {
    /// Starts the actor on `arbiter` and opens a session, or takes over the one that `holder` keeps.
    pub fn start(
        arbiter: &ArbiterHandle,
        config: SessionConfig,
        connector: Arc<dyn ZkConnector>,
        holder: Arc<ClientHolder>,
        guard: Option<ExitGuard>,
    ) -> Addr<Self> {
        Self::start_in_arbiter(arbiter, move |_| Self::new(config, connector, holder, guard))
    }

    /// Creates the actor without starting it.
    pub(crate) fn new(
        config: SessionConfig,
        connector: Arc<dyn ZkConnector>,
        holder: Arc<ClientHolder>,
        guard: Option<ExitGuard>,
    ) -> Self {
        Self {
            config,
            connector,
            holder,
            guard,
            subscribers: Vec::new(),
            connect_waiters: Vec::new(),
            state: SessionState::Connecting,
            failure: None,
        }
    }

    fn open(&mut self, ctx: &mut Context<Self>) {
        let session = self.holder.next_session();
        let began = BootInstant::now();
        let spec =
            ConnectSpec { lease: Some(self.holder.lease.clone()), ..ConnectSpec::new(session, &self.config) };
        let opening = self.connector.connect(spec, self.holder.sink(session));

        let actor = Address::of(ctx);
        tasks::spawn_local(async move {
            let result = opening.await;
            // If the actor has stopped, the message is dropped, which ends the client.
            actor.do_send(Opened { session, began, result });
        });
    }

    /// Abandons `session` and opens a new one.
    fn replace_session(&mut self, session: SessionEpoch, why: &str, ctx: &mut Context<Self>) {
        let Some(live) = self.holder.retire(session) else { return };
        tracing::warn!(session = session.0, why, "zookeeper session ended; opening a new one");
        self.holder.lost_sessions.add(1);
        close_in_background(live);

        self.state = SessionState::Connecting;
        self.publish(&SessionEvent::Expired { session });
        self.open(ctx);
    }

    /// Announces a connection on which the first heartbeat was answered, and restores its watches.
    fn connection_verified(&mut self, session: SessionEpoch, live: Arc<LiveSession>) {
        let is_reconnect = self.holder.ever_connected.swap(true, Ordering::Relaxed);
        if is_reconnect {
            self.holder.reconnects.fetch_add(1, Ordering::Relaxed);
        }

        self.state = SessionState::Connected;
        let timeout = live.client.session_timeout();
        tracing::info!(session = session.0, servers = %self.config.servers, ?timeout, "zookeeper connected");

        for waiter in self.connect_waiters.drain(..) {
            let _ = waiter.send(Ok(session));
        }
        self.publish(&SessionEvent::Connected { session });
        self.restore_watches(live);
    }

    /// Rereads all watched nodes on the client's runtime, which sets their watches again and reports what has
    /// changed.
    fn restore_watches(&self, live: Arc<LiveSession>) {
        let client = live.client.clone();
        client.spawn(Box::pin(watches::reread(live, self.holder.clone())));
    }

    /// Reports a failed connect. It is retried only if a session has been established before.
    fn connect_failed(&mut self, why: ConnectError, ctx: &mut Context<Self>) {
        let will_retry = self.holder.ever_connected.load(Ordering::Relaxed);

        // A waiting caller receives the first failure, and reports it with more context.
        if will_retry || self.connect_waiters.is_empty() {
            tracing::error!(error = %why, again = will_retry, "failed to open a zookeeper session");
        }
        self.publish(&SessionEvent::Failed { why: why.clone().into() });

        if will_retry {
            ctx.run_later(RECONNECT_PAUSE, Self::open);
            return;
        }

        self.state = SessionState::Failed;
        for waiter in self.connect_waiters.drain(..) {
            let _ = waiter.send(Err(why.clone()));
        }
        self.failure = Some(why);
    }

    fn publish(&mut self, event: &SessionEvent) {
        self.subscribers.retain(Outlet::connected);
        for subscriber in &self.subscribers {
            subscriber.do_send(event.clone());
        }
    }

    fn publish_change(&mut self, key: WatchKey) {
        let event = match key.kind {
            WatchKind::Children => SessionEvent::ChildrenChanged { path: key.path },
            WatchKind::Data => SessionEvent::DataChanged { path: key.path },
        };
        self.publish(&event);
    }

    fn client_event(&mut self, session: SessionEpoch, event: ZkEvent, ctx: &mut Context<Self>) {
        match event {
            // The connection is announced once a heartbeat is answered.
            ZkEvent::Connected => {}
            ZkEvent::Suspended => {
                tracing::warn!(session = session.0, "zookeeper connection lost");
                self.state = SessionState::Suspended;
                self.publish(&SessionEvent::Suspended);
            }
            ZkEvent::Expired => self.replace_session(session, "expired by the ensemble", ctx),
            // A session that never worked counts as a failed connect, which is not repeated at once.
            ZkEvent::Broken { why } if self.state == SessionState::Connecting => {
                if let Some(live) = self.holder.retire(session) {
                    close_in_background(live);
                }

                let error = ZkError::Connect { connect: self.config.servers.to_string(), why };
                self.connect_failed(error.into(), ctx);
            }
            ZkEvent::Broken { why } => self.replace_session(session, &why, ctx),
            ZkEvent::Fired { path, change } => {
                for key in self.holder.watches.triggered_by(&path, change) {
                    match (change, key.kind) {
                        (NodeChange::Deleted, WatchKind::Data) => {
                            self.publish(&SessionEvent::Deleted { path: key.path });
                        }
                        _ => self.publish_change(key),
                    }
                }
            }
        }
    }

    /// Runs `work` on the current client's runtime, for up to three operation timeouts plus `extra_time`.
    fn run<T, W>(
        &self,
        call: ZkCall,
        extra_time: Duration,
        work: impl FnOnce(Arc<LiveSession>) -> W,
    ) -> ResponseFuture<Result<T, ZkError>>
    where
        T: Send + 'static,
        W: Future<Output = Result<T, ZkError>> + Send + 'static,
    {
        let Some(live) = self.holder.live() else {
            let error = self.failure.clone().map_or(ZkError::ConnectionLoss(call), ZkError::from);
            return Box::pin(async move { Err(error) });
        };

        let limit = self.config.operation_timeout * 3 + extra_time;
        let operation = Box::pin(work(live.clone()));
        run_on(&live, call, limit, operation)
    }

    /// [Runs](Self::run) `work` only if `planned` is the current session. Owner nodes are tracked per
    /// session, so a write that was planned in one session must not create or delete a node in the next (rule
    /// 3).
    fn run_in<T, W>(
        &self,
        planned: SessionEpoch,
        call: ZkCall,
        work: impl FnOnce(Arc<LiveSession>) -> W,
    ) -> ResponseFuture<Result<T, ZkError>>
    where
        T: Send + 'static,
        W: Future<Output = Result<T, ZkError>> + Send + 'static,
    {
        let current = self.holder.live().map_or_else(SessionEpoch::default, |live| live.session);

        // After a failed first connect, `run` returns that error instead.
        if self.failure.is_none() && current != planned {
            return Box::pin(async move { Err(ZkError::SessionMoved { call, planned, current }) });
        }

        self.run(call, Duration::ZERO, work)
    }
}

/// Runs `work` on the client's runtime, for up to `limit`.
fn run_on<T: Send + 'static>(
    live: &LiveSession,
    call: ZkCall,
    limit: Duration,
    work: BoxFuture<'static, Result<T, ZkError>>,
) -> ResponseFuture<Result<T, ZkError>> {
    let (reply, answer) = oneshot::channel();
    let timed_out = ZkError::Timeout { call: call.clone(), after: limit };
    let request = live.meter.begin_request();

    live.client.spawn(Box::pin(async move {
        let _request = request;
        let result = timeout(limit, work).await.unwrap_or(Err(timed_out));
        let _ = reply.send(result);
    }));

    // The task is dropped only when the client, and thus the session, ends.
    Box::pin(async move { answer.await.unwrap_or(Err(ZkError::SessionExpired(call))) })
}

/// Tries briefly to close an abandoned session, which may still hold our nodes on the server.
fn close_in_background(live: Arc<LiveSession>) {
    let client = live.client.clone();
    live.client.spawn(Box::pin(async move {
        let _ = timeout(CLOSE_TIMEOUT, client.close()).await;
        client.end();
    }));
}

// ---- lifecycle

metered!(ZkSession);

impl Actor for ZkSession {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        self.holder.attach(Address::of(ctx).downgrade());

        if let Some(live) = self.holder.live() {
            // This actor was restarted, and takes over the session of its predecessor.
            self.state = if live.is_verified() { SessionState::Connected } else { SessionState::Suspended };
            if live.has_ended.load(Ordering::Acquire) {
                self.replace_session(live.session, "it ended while no actor ran", ctx);
            }
        } else if let Err(error) = self.config.check() {
            self.connect_failed(error.into(), ctx);
        } else {
            self.open(ctx);
        }
    }
}

// ---- internal handlers; request handlers are in `requests`

impl Handler<Closed> for ZkSession {
    type Result = ();

    fn handle(&mut self, _: Closed, ctx: &mut Self::Context) {
        if let Some(guard) = &mut self.guard {
            guard.dismiss();
        }
        ctx.stop();
    }
}

impl Handler<ConnectAgain> for ZkSession {
    type Result = ();

    fn handle(&mut self, _: ConnectAgain, ctx: &mut Self::Context) {
        if self.state == SessionState::Failed {
            self.state = SessionState::Connecting;
            self.failure = None;
            ctx.run_later(RECONNECT_PAUSE, Self::open);
        }
    }
}

impl Handler<Opened> for ZkSession {
    type Result = ();

    fn handle(&mut self, Opened { session, began, result }: Opened, ctx: &mut Self::Context) {
        match result {
            Ok(client) if self.state == SessionState::Closed => client.end(),
            Ok(client) => self.holder.install(session, began, client),
            Err(_) if self.state == SessionState::Closed => {}
            Err(why) => self.connect_failed(why, ctx),
        }
    }
}

impl Handler<SessionNews> for ZkSession {
    type Result = ();

    fn handle(&mut self, SessionNews { session, news }: SessionNews, ctx: &mut Self::Context) {
        let Some(live) = self.holder.live().filter(|live| live.session == session) else { return };

        match news {
            News::Client(event) => self.client_event(session, event, ctx),
            News::Verified => self.connection_verified(session, live),
            News::RegistrationMissing => self.publish(&SessionEvent::RegistrationMissing),
            News::Warning(what) => tracing::warn!(session = session.0, "{what}"),
            News::Lost { why } => self.replace_session(session, &why, ctx),
            News::Changed(key) => self.publish_change(key),
        }
    }
}
