//! The session actor on a network that loses replies and connections.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::sync::mpsc::{Receiver, channel};

use kafka_troupe_actors::zk_session::Claim;
use troupe_cluster::Proxy;

use super::*;

/// Returns a proxy, and a connect string that reaches the same chroot through it.
fn proxy_to(connect: &str) -> (Proxy, String) {
    USES_TLS.set(false);
    let (server, chroot) = connect.split_once('/').unwrap();
    let proxy = Proxy::start(server).unwrap();
    let proxied = format!("{}/{chroot}", proxy.address());
    (proxy, proxied)
}

fn claim(registered: &Registered) -> CreateEphemeral {
    CreateEphemeral { session: registered.session, path: OWNER.to_owned(), data: b"a-0".to_vec() }
}

/// Sends `message`, whose reply is lost, waits until the observer sees its effect, and cuts the connection.
async fn lose_reply<M>(
    proxy: &Proxy,
    session: &Session,
    message: M,
    effect: impl AsyncFnMut() -> bool,
) -> M::Result
where
    M: Message + Send + 'static,
    M::Result: Send,
    ZkSession: Handler<M>,
{
    proxy.delay(PATIENCE);
    let answer = session.actor.send(message);
    let cut = async {
        until_async("the server has done it", effect).await;
        proxy.reset();
        proxy.heal();
    };
    let (answer, ()) = tokio::join!(answer, cut);
    answer.expect("the actor runs")
}

#[actix::test]
async fn register_claim_and_delete_survive_a_lost_reply() {
    let connect = chroot().await;
    let (proxy, proxied) = proxy_to(&connect);
    let (session, epoch) = Session::connected(&proxied).await;
    let (observer, its) = Session::connected(&connect).await;
    // create the parents first, so that the lost reply is the node's own
    for path in ["/consumers/g/ids", "/consumers/g/owners/t"] {
        let make = CreatePersistent { session: its, path: path.to_owned(), data: vec![] };
        observer.ask(make).await.unwrap();
    }
    // while the session's id is unknown
    let registered = lose_reply(&proxy, &session, register(IDS), async || observer.exists(IDS).await).await;
    let registered = registered.unwrap();
    assert_eq!(registered.session, epoch);
    let created =
        lose_reply(&proxy, &session, claim(&registered), async || observer.exists(OWNER).await).await;
    assert_eq!(created, Ok(Claim::Created { owner: registered.id }));
    let delete = Delete { session: epoch, path: OWNER.to_owned(), version: None };
    let deleted = lose_reply(&proxy, &session, delete, async || !observer.exists(OWNER).await).await;
    assert_eq!(deleted, Ok(()));
    let status = session.status().await;
    assert_eq!((status.session, status.id), (Some(epoch), Some(registered.id)), "one session all along");
}

#[actix::test]
async fn the_session_survives_reset_and_silent_connections_to_its_only_address() {
    let connect = chroot().await;
    let (proxy, proxied) = proxy_to(&connect);
    let (mut session, epoch) = Session::connected(&proxied).await;
    let registered = session.ask(register(IDS)).await.unwrap();
    for _ in 0..3 {
        proxy.reset();
        assert_eq!(session.event().await, SessionEvent::Suspended);
        assert_eq!(session.event().await, SessionEvent::Connected { session: epoch });
        until_async("the lease lives", async || session.lease.is_live()).await;
    }

    // a load balancer may route a new connection to another server
    proxy.freeze();
    assert_eq!(session.event().await, SessionEvent::Suspended);
    proxy.heal();
    assert_eq!(session.event().await, SessionEvent::Connected { session: epoch });
    assert_eq!(session.ask(register(IDS)).await, Ok(registered));
}

/// Grants two sessions (the first is the probe's). After `cut`, it closes and counts every new connection, like a
/// server without a quorum.
fn revolving_door(cut: Receiver<()>) -> (String, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let refused = Arc::new(AtomicUsize::new(0));
    let count = refused.clone();
    std::thread::spawn(move || {
        let mut granted = Vec::new();
        for mut client in listener.incoming().flatten().take(2) {
            client.read_exact(&mut [0; 49]).unwrap();
            let mut reply = [0; 41];
            reply[3] = 37; // length
            reply[8..12].copy_from_slice(&10_000_i32.to_be_bytes());
            reply[19] = 1; // session
            reply[23] = 16; // length of the password
            client.write_all(&reply).unwrap();
            granted.push(client);
        }
        cut.recv().unwrap();
        drop(granted);
        for _ in listener.incoming() {
            count.fetch_add(1, Ordering::SeqCst);
        }
    });
    (address, refused)
}

#[actix::test]
async fn reconnects_to_a_server_that_closes_at_once_are_rate_limited() {
    let (cut, to_be_cut) = channel();
    let (address, refused) = revolving_door(to_be_cut);
    let spec = ConnectSpec::new(SessionEpoch(1), &config(&address));
    let client = ZooKeeperAsync.connect(spec, Arc::new(|_| {})).await.unwrap();
    cut.send(()).unwrap();
    until_async("it tries again", async || refused.load(Ordering::SeqCst) > 0).await;
    sleep(Duration::from_secs(1)).await;
    let tries = refused.load(Ordering::SeqCst);
    assert!(tries <= 50, "{tries} tries in a second");
    client.end();
}

#[actix::test]
async fn many_operations_at_once_delay_no_heartbeat() {
    let connect = chroot().await;
    let (mut session, _) = Session::connected(&connect).await;
    session.ask(register(IDS)).await.unwrap();
    let reads = (0..5_000).map(|_| session.ask(data(IDS)));
    let answers = join_all(reads);
    let watch_lease = async {
        let mut most = 0;
        while most < 32 {
            most = most.max(session.status().await.in_flight);
            assert!(session.lease.is_live());
        }
        most
    };
    let (answers, most) = tokio::join!(answers, watch_lease);
    assert_eq!(answers.into_iter().find_map(Result::err), None);
    assert_eq!(most, 32, "the bound is kept and used");
    assert!(session.lease.is_live());
    assert!(session.events.try_recv().is_err());
}

#[actix::test]
async fn one_server_that_works_is_enough() {
    let connect = chroot().await;
    let closed = troupe_cluster::free_port().unwrap();
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let silent = (silent.local_addr().unwrap(), silent);
    let connect = format!("127.0.0.1:{closed}, {}, no-such-host..invalid, {connect}", silent.0);
    let (session, _) = Session::connected(&connect).await;
    session.ask(register(IDS)).await.unwrap();
}

#[actix::test]
async fn a_connection_closed_during_the_handshake_is_retried() {
    let connect = chroot().await;
    let (proxy, proxied) = proxy_to(&connect);
    proxy.lose_reply(1);
    let (session, _) = Session::connected(&proxied).await;
    session.ask(register(IDS)).await.unwrap();
}

/// A busy Netty server can send the SASL challenge before the connect reply. The client sees that as a lost connection.
#[cfg(feature = "zookeeper-secure")]
#[test]
fn a_run_of_failed_logins_with_the_right_password_does_not_fail_the_start() {
    secured(|| {
        System::new().block_on(async {
            let (proxy, proxied) = proxy_to(&chroot().await);
            let lose_challenges = async {
                for _ in 0..8 {
                    proxy.lose_matching_reply(|reply| reply.windows(6).any(|it| it == b"nonce="));
                    until_async("a login", async || !proxy.will_lose_reply()).await;
                }
            };
            let ((), (session, _)) = tokio::join!(biased; lose_challenges, Session::connected(&proxied));
            session.ask(register(IDS)).await.unwrap();
        });
    });
}

also_secured! {
    register_claim_and_delete_survive_a_lost_reply;
    the_session_survives_reset_and_silent_connections_to_its_only_address
    many_operations_at_once_delay_no_heartbeat
    one_server_that_works_is_enough
    a_connection_closed_during_the_handshake_is_retried
}
