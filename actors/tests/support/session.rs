//! A session actor or a bare ZooKeeper client, with its events.
#![allow(dead_code, reason = "each test binary uses a part")]

use std::cell::Cell;
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_actors::lease::{Lease, SessionEpoch};
use kafka_troupe_actors::zk_session::port::{
    ConnectFuture, ConnectSpec, EventSink, NodeChange, ZkClient, ZkConnector, ZkEvent,
};
use kafka_troupe_actors::zk_session::{
    ClientHolder, CreatePersistent, Describe, ReadChildren, ReadData, Register, SessionConfig, SessionEvent,
    SessionState, SessionStatus, Subscribe, WaitConnected, ZkSession, ZooKeeperAsync,
};
use kafka_troupe_proto::config::SecurityConfig;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::timeout;
use troupe_cluster::secure::{Keys, PASSWORD};
use troupe_cluster::{Cluster, ClusterBuilder, PATIENCE, ZooKeeperVersion};

pub const IDS: &str = "/consumers/g/ids/a";
pub const OWNER: &str = "/consumers/g/owners/t/0";
/// The session timeout of the tests: a heartbeat each half second.
pub const SESSION_TIMEOUT: Duration = Duration::from_secs(3);

thread_local! {
    static USES_SASL: Cell<bool> = const { Cell::new(false) };
    /// Turned off by a test whose proxy reads frames, or whose server has no TLS.
    pub static USES_TLS: Cell<bool> = const { Cell::new(false) };
}

/// Runs a test with TLS and SASL in [`config`] and [`zookeepers`], and so on the second client.
pub fn secured(test: fn()) {
    let switch = |on| (USES_SASL.set(on), USES_TLS.set(on));
    switch(true);
    let outcome = std::panic::catch_unwind(test);
    // with `--test-threads=1`, the next test runs on this thread
    switch(false);
    outcome.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
}

/// Whether the test runs in [`secured`].
pub fn is_secured() -> bool {
    USES_SASL.get()
}

/// The session timeout in [`config`]. On a loaded machine, a new JVM needs seconds for its first secure logins.
pub fn session_timeout() -> Duration {
    if is_secured() { SESSION_TIMEOUT * 3 } else { SESSION_TIMEOUT }
}

/// Servers that accept [`config`].
pub fn zookeepers(version: ZooKeeperVersion) -> ClusterBuilder {
    if version == ZooKeeperVersion::V3_4_10 {
        USES_TLS.set(false);
    }
    if is_secured() { secured_zookeepers(version) } else { Cluster::builder().zookeeper(version).brokers(0) }
}

pub fn own_zookeeper() -> Cluster {
    zookeepers(ZooKeeperVersion::V3_8_4).start().expect("a ZooKeeper server")
}

/// Servers that offer SASL and, from 3.5, TLS with client certificates on their plain port.
pub fn secured_zookeepers(version: ZooKeeperVersion) -> ClusterBuilder {
    static JAAS: LazyLock<String> = LazyLock::new(|| {
        let module = "org.apache.zookeeper.server.auth.DigestLoginModule";
        Keys::shared()
            .write("zookeeper.jaas", format!("Server {{ {module} required user_alice=\"{PASSWORD}\"; }};"))
    });
    let builder = Cluster::builder()
        .zookeeper(version)
        .brokers(0)
        .zookeeper_property("-Djava.security.auth.login.config", &*JAAS)
        .zookeeper_property("authProvider.1", "org.apache.zookeeper.server.auth.SASLAuthenticationProvider");
    if version == ZooKeeperVersion::V3_4_10 {
        return builder;
    }
    builder
        .zookeeper_property("serverCnxnFactory", "org.apache.zookeeper.server.NettyServerCnxnFactory")
        .zookeeper_property("client.portUnification", "true")
        .zookeeper_property(
            "authProvider.x509",
            "org.apache.zookeeper.server.auth.X509AuthenticationProvider",
        )
        .zookeeper_property("ssl.keyStore.location", Keys::shared().path("server.p12"))
        .zookeeper_property("ssl.keyStore.password", PASSWORD)
        .zookeeper_property("ssl.trustStore.location", Keys::shared().path("ca.pem"))
}

/// The properties for TLS with this key store.
pub fn tls(keystore: &str) -> String {
    let (ca, keystore) = (Keys::shared().path("ca.pem"), Keys::shared().path(keystore));
    format!(
        "zookeeper.ssl.client.enable=true\nzookeeper.ssl.truststore.location={ca}\n\
         zookeeper.ssl.keystore.location={keystore}\nzookeeper.ssl.keystore.password={PASSWORD}\n"
    )
}

/// The property for a SASL login.
pub fn sasl(password: &str) -> String {
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule";
    format!("zookeeper.sasl.jaas.config={module} required username=alice password=\"{password}\";\n")
}

/// The settings of a test's session, with TLS and SASL inside [`secured`].
pub fn config(connect: &str) -> SessionConfig {
    let mut config = SessionConfig::new(connect.parse().expect("a connect string"));
    config.session_timeout = session_timeout();
    config.connection_timeout = PATIENCE;
    if is_secured() {
        let tls = if USES_TLS.get() { tls("client.p12") } else { String::new() };
        config.security = SecurityConfig::from_properties(&(tls + &sasl(PASSWORD))).unwrap().zookeeper;
    }
    config
}

/// Opens sessions as usual, and keeps the clients within reach of the test.
#[derive(Clone, Default)]
pub struct Stash(Arc<Mutex<Vec<Arc<dyn ZkClient>>>>);

impl ZkConnector for Stash {
    fn connect(&self, spec: ConnectSpec, events: EventSink) -> ConnectFuture {
        let (clients, connecting) = (self.0.clone(), ZooKeeperAsync.connect(spec, events));
        Box::pin(async move {
            let client = connecting.await?;
            clients.lock().unwrap().push(client.clone());
            Ok(client)
        })
    }
}

impl Stash {
    pub fn last(&self) -> Arc<dyn ZkClient> {
        self.0.lock().unwrap().last().expect("a client").clone()
    }
}

/// Blocks the client's thread, as if the process were stopped, until the returned sender is dropped.
pub fn freeze(client: &dyn ZkClient) -> Sender<()> {
    let (go_on, frozen) = channel();
    let (stands, standing) = channel();
    client.spawn(Box::pin(async move {
        let _ = stands.send(());
        let _ = frozen.recv();
    }));
    standing.recv_timeout(PATIENCE).expect("the client's thread runs");
    go_on
}

struct Recorder(UnboundedSender<SessionEvent>);

impl Actor for Recorder {
    type Context = Context<Self>;
}

impl Handler<SessionEvent> for Recorder {
    type Result = ();

    fn handle(&mut self, event: SessionEvent, _: &mut Self::Context) {
        let _ = self.0.send(event);
    }
}

/// A session with its events, and the connector it uses.
pub struct Session<C = Stash> {
    pub actor: Addr<ZkSession>,
    pub lease: Arc<Lease>,
    pub holder: Arc<ClientHolder>,
    pub stash: C,
    pub arbiter: Option<Arbiter>,
    pub events: UnboundedReceiver<SessionEvent>,
}

impl Session {
    /// Starts a session that may fail to connect.
    pub async fn start(config: SessionConfig) -> Self {
        let lease = Arc::new(Lease::new());
        Self::over(Some(Arbiter::new()), config, ClientHolder::new(lease.clone()), lease, Stash::default())
            .await
    }

    /// Starts a session and waits until it is connected.
    pub async fn connected(connect: &str) -> (Self, SessionEpoch) {
        Self::with_timeout(connect, session_timeout()).await
    }

    pub async fn with_timeout(connect: &str, session_timeout: Duration) -> (Self, SessionEpoch) {
        let mut config = config(connect);
        config.session_timeout = session_timeout;
        let mut session = Self::start(config).await;
        let epoch = session.ask(WaitConnected).await.expect("a session");
        assert_eq!(session.event().await, SessionEvent::Connected { session: epoch });
        (session, epoch)
    }
}

impl<C: ZkConnector + Clone> Session<C> {
    /// Starts an actor on `arbiter`, or else in this thread. `holder` may already have a session.
    pub async fn over(
        arbiter: Option<Arbiter>,
        config: SessionConfig,
        holder: Arc<ClientHolder>,
        lease: Arc<Lease>,
        stash: C,
    ) -> Self {
        let handle = arbiter.as_ref().map_or_else(Arbiter::current, Arbiter::handle);
        let actor = ZkSession::start(&handle, config, Arc::new(stash.clone()), holder.clone(), None);
        let (sender, events) = unbounded_channel();
        let recorder = Recorder::start_in_arbiter(&handle, |_| Recorder(sender));
        actor.send(Subscribe(recorder.recipient())).await.expect("the actor runs");
        Self { actor, lease, holder, stash, arbiter, events }
    }

    pub async fn ask<M, T, E>(&self, message: M) -> Result<T, E>
    where
        M: Message<Result = Result<T, E>> + Send + 'static,
        T: Send + 'static,
        E: Send + 'static,
        ZkSession: Handler<M>,
    {
        timeout(PATIENCE, self.actor.send(message)).await.expect("an answer in time").expect("the actor runs")
    }

    pub async fn event(&mut self) -> SessionEvent {
        timeout(PATIENCE, self.events.recv()).await.expect("an event in time").expect("the recorder runs")
    }

    /// Waits for `wanted`; other events before it are fine.
    pub async fn until(&mut self, wanted: &SessionEvent) {
        while self.event().await != *wanted {}
    }

    pub async fn exists(&self, path: &str) -> bool {
        self.ask(ReadData { path: path.to_owned(), watch: false }).await.is_ok()
    }

    /// Stops the actor's thread without closing the ZooKeeper session.
    pub fn stop_actor(&mut self) {
        let arbiter = self.arbiter.take().expect("a thread of its own");
        arbiter.stop();
        arbiter.join().unwrap();
    }

    pub async fn status(&self) -> SessionStatus {
        self.actor.send(Describe).await.expect("the actor runs")
    }

    pub async fn is_connected(&self) -> bool {
        self.status().await.state == SessionState::Connected
    }
}

/// A bare client and its events.
pub struct Client {
    pub client: Arc<dyn ZkClient>,
    pub events: UnboundedReceiver<ZkEvent>,
}

impl Client {
    pub async fn open(connector: &dyn ZkConnector, connect: &str) -> Self {
        let (reported, events) = unbounded_channel();
        let spec = ConnectSpec::new(SessionEpoch(1), &config(connect));
        let client =
            connector.connect(spec, Arc::new(move |event| drop(reported.send(event)))).await.unwrap();
        let mut opened = Self { client, events };
        assert_eq!(opened.event().await, ZkEvent::Connected);
        opened
    }

    pub async fn event(&mut self) -> ZkEvent {
        timeout(PATIENCE, self.events.recv()).await.expect("an event in time").expect("the client lives")
    }

    pub async fn fired(&mut self, path: &str, change: NodeChange) {
        assert_eq!(self.event().await, ZkEvent::Fired { path: path.to_owned(), change });
    }
}

pub fn register(path: &str) -> Register {
    Register { path: path.to_owned(), data: b"{}".to_vec() }
}

pub fn children_changed(path: &str) -> SessionEvent {
    SessionEvent::ChildrenChanged { path: path.to_owned() }
}

pub fn children(path: &str) -> ReadChildren {
    ReadChildren { path: path.to_owned(), watch: true }
}

pub fn data(path: &str) -> ReadData {
    ReadData { path: path.to_owned(), watch: true }
}

pub fn create(session: SessionEpoch, path: &str, data: &[u8]) -> CreatePersistent {
    CreatePersistent { session, path: path.to_owned(), data: data.to_vec() }
}
