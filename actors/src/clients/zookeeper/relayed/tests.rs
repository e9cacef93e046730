//! The library and the relay, against a scripted server.
use std::io;

use futures_util::future::join_all;
use kafka_troupe_proto::config::ZooKeeperSecurity;
use kafka_troupe_proto::zk::connect_request::ConnectRequest;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use troupe_cluster::{PATIENCE, until_async};

use super::frames::{AUTH, CREATE, GET_CHILDREN, GET_DATA, MAX_FRAME, Request};
use super::*;
use crate::clients::zookeeper::SessionConfig;
use crate::clients::zookeeper::client::Client;
use crate::clients::zookeeper::port::{ConnectSpec, ZkClient};
use crate::data::lease::{Lease, SessionEpoch};

const SESSION: SessionEpoch = SessionEpoch(1);
const TIMEOUT_MS: i32 = 600_000;

/// Returns the bytes of the reply to the request with this number.
type Script = fn(i32) -> Vec<u8>;
/// The operations that the server has received on each connection.
type Received = Arc<Mutex<Vec<Vec<i32>>>>;

fn frame(words: &[i32]) -> Vec<u8> {
    [4 * words.len() as i32].iter().chain(words).flat_map(|word| word.to_be_bytes()).collect()
}

fn reply(xid: i32, body: &[i32]) -> Vec<u8> {
    frame(&[&[xid, 0, 0, 0], body].concat())
}

async fn serve(mut socket: TcpStream, script: Script, received: Received) -> io::Result<()> {
    let index = lock(&received).len();
    lock(&received).push(Vec::new());
    frames::read(&mut socket, MAX_FRAME).await?;
    // session 7, with a password of 16 bytes
    socket.write_all(&frame(&[0, TIMEOUT_MS, 0, 7, 16, 1, 2, 3, 4])).await?;
    loop {
        let request = Request::of(&frames::read(&mut socket, MAX_FRAME).await?).unwrap();
        lock(&received)[index].push(request.operation);
        socket.write_all(&script(request.xid)).await?;
    }
}

async fn connect(security: ZooKeeperSecurity, script: Script) -> (Client<Relayed>, Arc<Lease>, Received) {
    let (listener, received) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), Received::default());
    let (address, log) = (listener.local_addr().unwrap(), received.clone());
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            tokio::spawn(serve(socket, script, log.clone()));
        }
    });
    let (granted, lease) = (Duration::from_millis(TIMEOUT_MS as u64), Arc::new(Lease::new()));
    let mut spec = ConnectSpec::new(SESSION, &SessionConfig::new(address.to_string().parse().unwrap()));
    (spec.session_timeout, spec.operation_timeout) = (granted, PATIENCE);
    (spec.security, spec.lease) = (security, Some(lease.clone()));
    let mut servers = Servers::new(spec.servers.hosts());
    servers.resolve(PATIENCE).await;
    let start = move |shared| Relayed::start(shared, servers, Probed { address, granted });
    (Client::open(&spec, Arc::new(|_| {}), start).await.unwrap(), lease, received)
}

#[tokio::test]
async fn an_invalid_reply_drops_the_connection_with_an_error() {
    let cases: [(i32, Script); 10] = [
        (GET_CHILDREN, |xid| reply(xid, &[1 << 30])),
        (GET_CHILDREN, |xid| reply(xid, &[-1])),
        (GET_CHILDREN, |xid| reply(xid, &[1, i32::MAX])),
        (GET_CHILDREN, |xid| reply(xid, &[1, 4, -1])), // not UTF-8
        (GET_DATA, |xid| reply(xid, &[i32::MAX])),
        (CREATE, |xid| reply(xid, &[i32::MAX])),
        (GET_CHILDREN, |_| reply(-1, &[1, 3, i32::MAX])), // a watch event
        (GET_CHILDREN, |xid| reply(xid + 1, &[0])),
        (GET_CHILDREN, |xid| frame(&[xid])),
        (GET_CHILDREN, |_| i32::MAX.to_be_bytes().to_vec()),
    ];
    let checks = cases.into_iter().enumerate().map(async |(case, (operation, script))| {
        let (client, ..) = connect(ZooKeeperSecurity::default(), script).await;
        let result = match operation {
            GET_CHILDREN => client.children("/a", false).await.map(drop),
            GET_DATA => client.data("/a", false).await.map(drop),
            _ => client.create("/a", Vec::new(), NodeMode::Persistent).await,
        };
        let error = result.unwrap_err().to_string();
        assert!(error.contains("/a: 127.0.0.1:") && error.contains("invalid reply"), "{case}: {error}");
    });
    join_all(checks).await;
}

async fn is_dropped(mut socket: TcpStream) -> bool {
    matches!(timeout(PATIENCE, socket.read_u8()).await, Ok(Err(_)))
}

#[tokio::test]
async fn a_foreign_connection_reaches_no_server_and_leaves_the_lease_alone() {
    let (client, lease, received) = connect(ZooKeeperSecurity::default(), |xid| reply(xid, &[0])).await;
    let before = (lease.shortened_at(SESSION), lock(&received).len());
    for session_id in [0, 7] {
        let mut foreign = TcpStream::connect(client.library.relay.address).await.unwrap();
        let request = ConnectRequest { session_id, ..ConnectRequest::new_session(2000) };
        foreign.write_all(&request.encode()).await.unwrap();
        let is_dropped = is_dropped(foreign).await;
        assert_eq!((lease.shortened_at(SESSION), lock(&received).len()), before);
        assert!(is_dropped);
    }
    assert_eq!(client.children("/", false).await, Ok(vec![]));
}

#[tokio::test]
async fn idle_connections_are_bounded_and_block_neither_reconnect_nor_close() {
    let (client, lease, _) = connect(ZooKeeperSecurity::default(), |xid| reply(xid, &[0])).await;
    let (before, mut idle) = (lease.shortened_at(SESSION), Vec::new());
    for _ in 0..=relay::MAX_UNIDENTIFIED {
        idle.push(TcpStream::connect(client.library.relay.address).await.unwrap());
    }
    assert!(is_dropped(idle.remove(0)).await);
    assert_eq!(lease.shortened_at(SESSION), before);
    client.leave_server(true);
    until_async("the library reconnects", async || lease.shortened_at(SESSION) > before).await;
    until_async("a read succeeds", async || client.children("/", false).await.is_ok()).await;
    assert_eq!(client.close().await, Ok(()));
}

#[tokio::test]
async fn no_request_precedes_the_login_on_any_connection() {
    let security = ZooKeeperSecurity::default().digest("alice", "secret");
    let (client, _, received) = connect(security, |xid| reply(xid, &[0])).await;
    client.leave_server(true);
    // these bypass the wait for the login, like requests that the library has already queued
    for _ in 0..3 {
        let _ = client.library.children("/", false).await;
    }
    until_async("a read succeeds", async || client.children("/", false).await.is_ok()).await;
    let received = lock(&received);
    assert!(received.iter().filter(|it| it.contains(&AUTH)).count() > 1, "{received:?}");
    assert!(received.iter().all(|it| it.first() != Some(&GET_CHILDREN)), "{received:?}");
}
