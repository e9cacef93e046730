//! A real ZooKeeper that applies its limits: session timeouts, quotas, throttling and connections per address.

use std::sync::atomic::Ordering::SeqCst;

use kafka_troupe_proto::zk::connect_request::ConnectResponse;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, copy};
use tokio::net::{TcpListener, TcpStream};

use super::*;

const LONG: Duration = Duration::from_secs(120);
const SHORT_MS: i32 = 4000;
const SHORT: Duration = Duration::from_millis(SHORT_MS as u64);
const THROTTLED: i32 = -127;

fn server() -> Cluster {
    let builder = zookeepers(ZooKeeperVersion::V3_8_4);
    builder.session_timeouts(Duration::from_secs(1), LONG).start().expect("a ZooKeeper server")
}

async fn registered(connect: &str, session_timeout: Duration) -> (Session, SessionEpoch) {
    let (session, epoch) = Session::with_timeout(connect, session_timeout).await;
    session.ask(register(IDS)).await.unwrap();
    (session, epoch)
}

/// A proxy that acts like a load balancer: resumed sessions get a shorter timeout from the server than new ones.
#[derive(Default)]
struct Balancer {
    /// Drop the reply that resumes a session, and every connection after it.
    loses_reply: AtomicBool,
    is_cut: AtomicBool,
    /// How many of the next replies are turned into "throttled".
    throttles: AtomicUsize,
}

impl Balancer {
    async fn start(server: &Cluster) -> (Arc<Self>, String) {
        USES_TLS.set(false);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let started = (Arc::new(Self::default()), listener.local_addr().unwrap().to_string());
        let (this, target) = (started.0.clone(), server.zookeeper_connect());
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                if !this.is_cut.load(SeqCst) {
                    tokio::spawn(this.clone().forward(client, target.clone()));
                }
            }
        });
        started
    }

    async fn forward(self: Arc<Self>, mut client: TcpStream, target: String) -> std::io::Result<()> {
        let mut server = TcpStream::connect(target).await?;
        let mut request = frame(&mut client).await?;
        let resumes = request[20..28] != [0; 8];
        if resumes {
            request[16..20].copy_from_slice(&SHORT_MS.to_be_bytes());
        }
        server.write_all(&request).await?;
        let mut reply = frame(&mut server).await?;
        if resumes && self.loses_reply.load(SeqCst) {
            assert_eq!(ConnectResponse::decode(&reply[4..]).unwrap().timeout_ms, SHORT_MS);
            self.is_cut.store(true, SeqCst);
            return Ok(());
        }
        let ((mut from_client, mut to_client), (mut from_server, mut to_server)) =
            (client.split(), server.split());
        let replies = async {
            loop {
                to_client.write_all(&reply).await?;
                reply = frame(&mut from_server).await?;
                if self.throttles.load(SeqCst) > 0 {
                    self.throttles.fetch_sub(1, SeqCst);
                    reply[16..20].copy_from_slice(&THROTTLED.to_be_bytes());
                }
            }
        };
        tokio::select! {
            copied = copy(&mut from_client, &mut to_server) => copied.map(drop),
            failed = replies => failed,
        }
    }
}

/// One frame, including its length.
async fn frame(from: &mut (impl AsyncRead + Unpin)) -> std::io::Result<Vec<u8>> {
    let length = from.read_u32().await?;
    let mut frame = length.to_be_bytes().to_vec();
    frame.resize(4 + length as usize, 0);
    from.read_exact(&mut frame[4..]).await?;
    Ok(frame)
}

async fn assert_lease_ends_before_session(session: &Session, server: &Cluster) {
    until_async("the session expires", async || {
        server.zookeeper().command("dump").is_ok_and(|it| !it.contains(IDS))
    })
    .await;
    assert_eq!(session.lease.remaining(), Duration::ZERO, "other members can claim its partitions");
}

#[actix::test]
async fn the_lease_follows_a_server_that_restarts_with_a_lower_maximum_timeout() {
    let server = server();
    let (mut session, epoch) = registered(&server.zookeeper_connect(), LONG).await;
    server.zookeeper().restart_with(&[("maxSessionTimeout", &SHORT_MS.to_string())]).unwrap();
    session.until(&SessionEvent::Connected { session: epoch }).await;
    until_async("delivery resumes", async || session.lease.remaining() > SHORT / 2).await;
    let _frozen = freeze(&*session.stash.last());
    assert_lease_ends_before_session(&session, &server).await;
}

#[actix::test]
async fn the_lease_follows_the_timeout_in_a_connect_reply() {
    let server = server();
    let (_balancer, address) = Balancer::start(&server).await;
    let (mut session, epoch) = registered(&address, LONG).await;
    session.reconnect(epoch).await;
    assert!(session.lease.remaining() <= SHORT * 2 / 3, "{:?}", session.lease.remaining());
    assert_eq!(session.stash.last().session_timeout(), SHORT);
}

#[actix::test]
async fn the_lease_ends_in_time_when_the_reply_with_a_shorter_timeout_is_lost() {
    let server = server();
    let (balancer, address) = Balancer::start(&server).await;
    let (session, _) = registered(&address, LONG).await;
    balancer.loses_reply.store(true, SeqCst);
    session.stash.last().leave_server(true);
    assert_lease_ends_before_session(&session, &server).await;
}

#[actix::test]
async fn a_throttled_heartbeat_neither_extends_the_lease_nor_ends_the_session() {
    let server = server();
    let (balancer, address) = Balancer::start(&server).await;
    let timeout = Duration::from_secs(9);
    let (mut session, epoch) = registered(&address, timeout).await;
    balancer.throttles.store(usize::MAX, SeqCst);
    until_async("the lease runs down", async || session.lease.remaining() < timeout * 2 / 5).await;
    balancer.throttles.store(0, SeqCst);
    until_async("the lease is extended", async || session.lease.remaining() > timeout / 2).await;
    assert_eq!(session.events.try_recv().ok(), None);
    assert!(session.lease.is_live_in(epoch));
}

#[actix::test]
async fn a_hard_quota_fails_one_operation_and_the_connection_limit_is_named() {
    let server = server();
    server.zookeeper().restart_with(&[("enforceQuota", "true"), ("maxClientCnxns", "1")]).unwrap();
    let connect = server.zookeeper_connect();
    let (mut session, epoch) = registered(&connect, LONG).await;
    session.ask(create(epoch, "/full", b"")).await.unwrap();
    for (node, data) in [("limits", "count=-1,bytes=-1=;countHardLimit=1"), ("stats", "count=1,bytes=0")] {
        let path = format!("/zookeeper/quota/full/zookeeper_{node}");
        session.ask(CreatePersistent { session: epoch, path, data: data.into() }).await.unwrap();
    }
    let refused = session.ask(create(epoch, "/full/parent/child", b"")).await.unwrap_err().to_string();
    assert_eq!(session.ask(create(epoch, "/elsewhere", b"")).await, Ok(()), "after {refused}");
    assert!(refused.contains("quota") && refused.contains("throttl"), "{refused}");

    // one connection is enough to reconnect, despite the throw-away session
    session.reconnect(epoch).await;
    let mut config = config(&connect);
    config.connection_timeout = Duration::from_secs(2);
    let refused = Session::start(config).await.ask(WaitConnected).await.unwrap_err().to_string();
    assert!(refused.contains("maxClientCnxns"), "{refused}");
}

also_secured! {
    the_lease_follows_the_timeout_in_a_connect_reply
    the_lease_ends_in_time_when_the_reply_with_a_shorter_timeout_is_lost;
    the_lease_follows_a_server_that_restarts_with_a_lower_maximum_timeout
    a_throttled_heartbeat_neither_extends_the_lease_nor_ends_the_session
    a_hard_quota_fails_one_operation_and_the_connection_limit_is_named
}
