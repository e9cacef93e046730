//! The session actor against an ensemble of three real ZooKeeper servers, one of which is cut off or dies.

use kafka_troupe_actors::zk_session::port::EventSink;
use troupe_cluster::{Ensemble, ZooKeeper};

use super::*;

/// Equals the time for which a follower serves without its leader. The lease ends two seconds earlier.
const SESSION_TIMEOUT: Duration = Duration::from_secs(6);

on_versions!(the_lease_ends_behind_a_cut_off_follower: V3_8_4; V3_4_10);
on_versions!(a_heartbeat_after_a_pause_does_not_grant_a_full_lease: V3_8_4; V3_4_10);

async fn three(version: ZooKeeperVersion) -> Cluster {
    let cluster = zookeepers(version).zookeepers(3).start().expect("three servers");
    // a JVM's first TLS and SASL handshakes are several times slower than later ones
    for server in cluster.ensemble().servers().iter().filter(|_| is_secured()) {
        reader(&server.connect()).await.end();
    }
    cluster
}

async fn the_lease_ends_behind_a_cut_off_follower(version: ZooKeeperVersion) {
    let cluster = three(version).await;
    let ensemble = cluster.ensemble();
    let follower = (ensemble.leader().unwrap() + 1) % 3;
    let server = &ensemble.servers()[follower];
    let (mut session, epoch) = Session::with_timeout(&server.connect(), SESSION_TIMEOUT).await;
    let registered = session.ask(register(IDS)).await.unwrap();
    let witness = reader(&server.connect()).await;
    ensemble.cut_off(follower);
    lease_ends_within(&session, SESSION_TIMEOUT * 2 / 3).await;
    assert_eq!(server.mode().as_deref(), Some("follower"), "it knows of nothing");
    // on 3.4, all clients' reads queue behind the heartbeat, which is a write
    if version == ZooKeeperVersion::V3_8_4 {
        assert_eq!(witness.data(IDS, false).await.unwrap().1.ephemeral_owner, registered.id);
    }
    // the delayed heartbeats are answered, and the session continues
    ensemble.join_again(follower);
    until_async("the lease lives", async || session.lease.is_live()).await;
    assert_eq!(session.status().await.session, Some(epoch));
    assert_eq!(session.ask(register(IDS)).await, Ok(registered));
    // the client for TLS and SASL replaces a silent connection before the lease ends
    assert!(is_secured() || session.events.try_recv().is_err(), "no event");
}

/// A leader learns of a follower's live sessions only from ping replies, not from their writes.
async fn a_heartbeat_after_a_pause_does_not_grant_a_full_lease(version: ZooKeeperVersion) {
    let cluster = three(version).await;
    let ensemble = cluster.ensemble();
    let leader = ensemble.leader().unwrap();
    let follower = (leader + 1) % 3;
    let (session, _) = Session::with_timeout(&ensemble.servers()[follower].connect(), SESSION_TIMEOUT).await;
    let (observer, _) =
        Session::with_timeout(&ensemble.servers()[leader].connect(), Duration::from_secs(20)).await;
    session.ask(register(IDS)).await.unwrap();
    let frozen = freeze(&*session.stash.last());
    until_async("the lease ends", async || !session.lease.is_live()).await;
    drop(frozen);
    until_async("the lease lives", async || session.lease.is_live()).await;
    ensemble.cut_off(follower);
    let registration = || ReadData { path: IDS.to_owned(), watch: false };
    until_async("the session ends", async || observer.ask(registration()).await.is_err()).await;
    assert!(!session.lease.is_live(), "{:?} are left when others may claim", session.lease.remaining());
}

/// A client that only reads, in a session of its own.
async fn reader(connect: &str) -> Arc<dyn ZkClient> {
    let mut config = config(connect);
    config.session_timeout = Duration::from_secs(20);
    let events: EventSink = Arc::new(|_| ());
    ZooKeeperAsync.connect(ConnectSpec::new(SessionEpoch(1), &config), events).await.expect("a session")
}

/// Whether the server has the connection of a session.
fn has(server: &ZooKeeper, session: i64) -> bool {
    let its = format!("sid=0x{session:x},");
    server.command("cons").is_ok_and(|connections| connections.contains(&its))
}

/// A session that knows all servers and is connected to the leader, or not.
async fn connected_to(ensemble: &Ensemble, leader: bool, timeout: Duration) -> (Session, Registered) {
    let server = &ensemble.servers()[ensemble.leader().unwrap()];
    loop {
        let (session, _) = Session::with_timeout(&ensemble.connect(), timeout).await;
        let registered = session.ask(register(IDS)).await.unwrap();
        if has(server, registered.id) == leader {
            return (session, registered);
        }
        session.actor.send(Shutdown).await.unwrap();
    }
}

/// Applies `fault` to the session's server, and expects the session to move without a gap in its lease. A
/// secure login may leave a gap: on a loaded machine it outlasts the second to which a reconnect cuts the lease.
async fn fails_over(on_leader: bool, timeout: Duration, fault: fn(&Ensemble, usize)) {
    let cluster = three(ZooKeeperVersion::V3_8_4).await;
    let ensemble = cluster.ensemble();
    let (session, registered) = connected_to(ensemble, on_leader, timeout).await;
    let server = (0..3).find(|index| has(&ensemble.servers()[*index], registered.id)).unwrap();
    fault(ensemble, server);
    let peers = || (0..3).filter(|index| *index != server).map(|index| &ensemble.servers()[index]);
    until_async("a peer has the session", async || {
        assert!(session.lease.is_live() || is_secured());
        peers().any(|peer| has(peer, registered.id)) && session.is_connected().await
    })
    .await;
    if is_secured() {
        until_async("the lease lives", async || session.lease.is_live()).await;
    }
    assert!(session.lease.is_live());
    assert_eq!(session.status().await.session, Some(registered.session));
    assert_eq!(session.ask(register(IDS)).await, Ok(registered), "our node outlived it");
}

#[actix::test]
async fn a_session_fails_over_from_a_cut_off_follower() {
    fails_over(false, SESSION_TIMEOUT, Ensemble::cut_off).await;
}

#[actix::test]
async fn a_session_fails_over_from_a_frozen_follower() {
    fails_over(false, SESSION_TIMEOUT, |it, server| it.servers()[server].pause().unwrap()).await;
}

#[actix::test]
async fn a_session_fails_over_from_a_frozen_leader() {
    // the followers need six seconds to notice
    fails_over(true, Duration::from_secs(20), |it, server| it.servers()[server].pause().unwrap()).await;
}

#[actix::test]
async fn sessions_and_watches_survive_the_death_of_the_leader() {
    let cluster = three(ZooKeeperVersion::V3_8_4).await;
    let ensemble = cluster.ensemble();
    let timeout = Duration::from_secs(20);
    let (mut watcher, epoch) = Session::with_timeout(&ensemble.connect(), timeout).await;
    let (writer, its) = Session::with_timeout(&ensemble.connect(), timeout).await;
    let registered = watcher.ask(register(IDS)).await.unwrap();
    let root = CreatePersistent { session: its, path: "/watched".to_owned(), data: Vec::new() };
    let child = CreatePersistent { path: "/watched/child".to_owned(), ..root.clone() };
    writer.ask(root).await.unwrap();
    watcher.ask(children("/watched")).await.unwrap();
    ensemble.servers()[ensemble.leader().unwrap()].kill().unwrap();
    // the node exists if the reply to an earlier attempt was lost
    let made = |answer| matches!(answer, Ok(()) | Err(ZkError::NodeExists(_)));
    until_async("a write passes", async || made(writer.ask(child.clone()).await)).await;
    watcher.until(&children_changed("/watched")).await;
    assert_eq!(watcher.status().await.session, Some(epoch));
    assert_eq!(watcher.ask(register(IDS)).await, Ok(registered), "our node outlived it");
}

also_secured! {
    ;
    the_lease_ends_behind_a_cut_off_follower::V3_8_4
    a_heartbeat_after_a_pause_does_not_grant_a_full_lease::V3_8_4
    a_session_fails_over_from_a_cut_off_follower
    a_session_fails_over_from_a_frozen_follower
    a_session_fails_over_from_a_frozen_leader
    sessions_and_watches_survive_the_death_of_the_leader
}
