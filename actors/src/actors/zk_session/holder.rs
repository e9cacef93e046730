//! Keeps the current session's client outside the actor, so that a restarted actor can take it over. A new
//! session would conflict with the old session's ephemeral nodes.
use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use tokio::sync::Notify;

use super::shared_stats::SharedStats;
use super::watches::Watches;
use super::write_queue::WriteQueue;
use super::{News, SessionNews, ZkSession, heartbeat};
use crate::base::actor_meter::{ActorMeter, Counter};
use crate::base::mailbox::WeakAddress;
use crate::base::sync::lock;
use crate::clients::zookeeper::port::{EventSink, NodeChange, ZkClient, ZkEvent};
use crate::data::lease::{BootInstant, Lease, SessionEpoch};

/// The `ephemeral_owner` of a persistent node.
pub(super) const NO_OWNER: i64 = 0;
/// How many earlier sessions are remembered. A session's nodes last for at most one timeout after its end, in
/// which far fewer sessions can be opened.
const MAX_PAST_SESSIONS: usize = 128;

/// Holds the current session's client, the requested watches and the lease. Create one per consumer and pass
/// it to each instance of its [`ZkSession`]. Dropping the last handle ends the client.
pub struct ClientHolder {
    pub(super) lease: Arc<Lease>,
    pub(super) watches: Watches,
    /// The connections after the first on which a heartbeat was answered, in the same session or a new one.
    pub(super) reconnects: AtomicU64,
    /// The sessions that have expired, or were given up because they may have.
    pub(crate) lost_sessions: Counter,
    /// Whether a session was ever established. Until then, a failed connect is not retried.
    pub(super) ever_connected: AtomicBool,
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    last_session: SessionEpoch,
    live: Option<Arc<LiveSession>>,
    /// The running actor. The reference is weak because the actor owns this holder.
    actor: Option<WeakAddress<ZkSession>>,
    /// Ids of our latest earlier sessions, oldest first: their nodes are not ours any more.
    past_ids: VecDeque<i64>,
}

impl ClientHolder {
    /// Creates an empty holder that extends and closes `lease`.
    pub fn new(lease: Arc<Lease>) -> Arc<Self> {
        Arc::new(Self {
            lease,
            watches: Watches::default(),
            reconnects: AtomicU64::new(0),
            lost_sessions: Counter::default(),
            ever_connected: AtomicBool::new(false),
            inner: Mutex::default(),
        })
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        lock(&self.inner)
    }

    /// Makes `actor` the one that receives the session's events.
    pub(super) fn attach(&self, actor: WeakAddress<ZkSession>) {
        self.inner().actor = Some(actor);
    }

    /// The current session. It may have ended without having been replaced yet.
    pub(super) fn live(&self) -> Option<Arc<LiveSession>> {
        self.inner().live.clone()
    }

    /// Whether the session has ended and no actor has replaced it yet.
    pub fn is_over(&self) -> bool {
        self.live().is_some_and(|live| live.has_ended.load(Ordering::Acquire))
    }

    pub(super) fn next_session(&self) -> SessionEpoch {
        let mut inner = self.inner();
        inner.last_session.0 += 1;
        inner.last_session
    }

    /// Returns the event sink for the client of `session`. The sink does not keep the holder alive.
    pub(super) fn sink(self: &Arc<Self>, session: SessionEpoch) -> EventSink {
        let holder = Arc::downgrade(self);
        Arc::new(move |event| {
            if let Some(holder) = holder.upgrade() {
                holder.client_event(session, event);
            }
        })
    }

    /// Makes `client`, which began to connect at `opened`, the current one and starts its heartbeat.
    pub(super) fn install(
        self: &Arc<Self>,
        session: SessionEpoch,
        opened: BootInstant,
        client: Arc<dyn ZkClient>,
    ) {
        let past_ids = self.inner().past_ids.iter().copied().collect();
        let live = Arc::new(LiveSession::new(session, client, past_ids));
        self.inner().live = Some(live.clone());

        let beat = heartbeat::beat(live.clone(), opened, Arc::downgrade(self));
        live.client.spawn(Box::pin(beat));
    }

    /// Closes the lease of `session` permanently and removes its client.
    pub(super) fn retire(&self, session: SessionEpoch) -> Option<Arc<LiveSession>> {
        self.lease.close(session);

        let mut inner = self.inner();
        let live = inner.live.take_if(|live| live.session == session)?;
        inner.past_ids.extend(live.id());
        if inner.past_ids.len() > MAX_PAST_SESSIONS {
            inner.past_ids.pop_front();
        }

        Some(live)
    }

    /// Notifies the actor. If the session has ended, closes the lease first, because no actor may be running.
    pub(super) fn notify(&self, session: SessionEpoch, news: News) {
        if news.ends_the_session() {
            self.lease.close(session);
            if let Some(live) = self.live().filter(|live| live.session == session) {
                live.has_ended.store(true, Ordering::Release);
            }
        }

        // The lock is released before the message is sent, so that a busy arbiter cannot prolong it.
        let actor = self.inner().actor.as_ref().and_then(WeakAddress::upgrade);
        if let Some(actor) = actor {
            actor.do_send(SessionNews { session, news });
        }
    }

    /// Applies the part of an event that must not wait for a mailbox, then forwards the event to the actor.
    fn client_event(&self, session: SessionEpoch, event: ZkEvent) {
        if let Some(live) = self.live().filter(|live| live.session == session) {
            let has_deleted_registration = live.apply_event(&event);
            if has_deleted_registration {
                self.notify(session, News::RegistrationMissing);
            }
        }

        self.notify(session, News::Client(event));
    }
}

impl Drop for ClientHolder {
    fn drop(&mut self) {
        if let Some(live) = self.inner().live.take() {
            self.lease.close(live.session);
            live.client.end();
        }
    }
}

/// The client and state of one session.
pub(super) struct LiveSession {
    pub(super) session: SessionEpoch,
    pub(super) client: Arc<dyn ZkClient>,
    pub(super) writes: WriteQueue,
    pub(super) stats: SharedStats,
    /// The actor's meter, for the tasks that run on the client's runtime.
    pub(super) meter: ActorMeter,
    /// Set when the session ends, so that a restarted actor notices.
    pub(super) has_ended: AtomicBool,
    /// Requests an immediate heartbeat.
    pub(super) beat_now: Notify,
    /// Wakes a registration that waits for another session's node to be deleted.
    pub(super) retry_registration: Notify,
    /// The number of owner nodes that are being claimed or released.
    claims: AtomicUsize,
    facts: Mutex<SessionFacts>,
}

/// The state of a session's latest connection.
#[derive(Default, PartialEq, Eq)]
enum Connection {
    /// No heartbeat has been answered on this connection yet.
    #[default]
    Unverified,
    Verified,
    /// The client is reconnecting. A reply that it received before the loss may still reach the heartbeat.
    Lost,
}

/// What the client's events and replies have shown about a session.
#[derive(Default)]
struct SessionFacts {
    connection: Connection,
    /// The session's id, once it has been read from one of our ephemeral nodes.
    id: Option<i64>,
    /// The path of our node under `ids`, once registered.
    registered: Option<String>,
    /// The paths of creates with an unknown outcome.
    in_doubt: BTreeSet<String>,
    /// The ids of our earlier sessions, whose nodes may still exist but are not ours.
    past_ids: BTreeSet<i64>,
}

impl LiveSession {
    fn new(session: SessionEpoch, client: Arc<dyn ZkClient>, past_ids: BTreeSet<i64>) -> Self {
        Self {
            session,
            writes: WriteQueue::new(Arc::clone(&client)),
            stats: SharedStats::new(Arc::clone(&client)),
            client,
            has_ended: AtomicBool::new(false),
            beat_now: Notify::new(),
            retry_registration: Notify::new(),
            meter: ActorMeter::current(),
            claims: AtomicUsize::new(0),
            facts: Mutex::new(SessionFacts { past_ids, ..SessionFacts::default() }),
        }
    }

    fn facts(&self) -> MutexGuard<'_, SessionFacts> {
        lock(&self.facts)
    }

    /// Counts a claim or release as in flight until the guard is dropped.
    pub(super) fn begin_claim(self: &Arc<Self>) -> ClaimGuard {
        self.claims.fetch_add(1, Ordering::AcqRel);
        ClaimGuard(self.clone())
    }

    /// The number of claims and releases in flight.
    pub(super) fn claims(&self) -> usize {
        self.claims.load(Ordering::Acquire)
    }

    /// Applies an event. Returns whether it deleted our registration.
    fn apply_event(&self, event: &ZkEvent) -> bool {
        match event {
            ZkEvent::Connected => {
                self.facts().connection = Connection::Unverified;
                self.beat_now.notify_one();
                self.retry_registration.notify_one();
            }
            ZkEvent::Suspended | ZkEvent::Expired | ZkEvent::Broken { .. } => {
                self.facts().connection = Connection::Lost;
            }
            ZkEvent::Fired { change: NodeChange::Deleted, path } => {
                self.retry_registration.notify_one();
                return self.forget_registered(path);
            }
            ZkEvent::Fired { .. } => {}
        }
        false
    }

    /// Marks an unverified connection as verified, and returns whether there was one.
    pub(super) fn mark_verified(&self) -> bool {
        let connection = &mut self.facts().connection;
        let is_first_reply = *connection == Connection::Unverified;
        if is_first_reply {
            *connection = Connection::Verified;
        }
        is_first_reply
    }

    pub(super) fn is_verified(&self) -> bool {
        self.facts().connection == Connection::Verified
    }

    /// The ZooKeeper session id, once it has been read from one of our ephemeral nodes.
    pub(super) fn id(&self) -> Option<i64> {
        self.facts().id
    }

    pub(super) fn learn_id(&self, id: i64) {
        self.facts().id = Some(id);
    }

    pub(super) fn registration_path(&self) -> Option<String> {
        self.facts().registered.clone()
    }

    pub(super) fn set_registered(&self, path: &str) {
        self.facts().registered = Some(path.to_owned());
    }

    /// Forgets the registration if it is at `path`, and returns whether it was.
    pub(super) fn forget_registered(&self, path: &str) -> bool {
        self.facts().registered.take_if(|registered| registered == path).is_some()
    }

    /// Records that a create at `path` has an unknown outcome, so a node there may be ours.
    pub(super) fn mark_in_doubt(&self, path: &str) {
        self.facts().in_doubt.insert(path.to_owned());
    }

    /// Records that the outcome of a create at `path` is known.
    pub(super) fn clear_doubt(&self, path: &str) {
        self.facts().in_doubt.remove(path);
    }

    /// Whether a create at `path` has an unknown outcome.
    pub(super) fn is_in_doubt(&self, path: &str) -> bool {
        self.facts().in_doubt.contains(path)
    }

    /// Whether a node with our data and this `owner` may stem from an unanswered create of ours. Used only
    /// while the session's id is unknown.
    pub(super) fn may_be_ours(&self, path: &str, owner: i64) -> bool {
        let facts = self.facts();
        facts.in_doubt.contains(path) && owner != NO_OWNER && !facts.past_ids.contains(&owner)
    }
}

/// The guard of a claim or release in flight.
pub(super) struct ClaimGuard(Arc<LiveSession>);

impl Drop for ClaimGuard {
    fn drop(&mut self) {
        self.0.claims.fetch_sub(1, Ordering::AcqRel);
    }
}
