//! The session actor against a real ZooKeeper that stops, restarts, expires and refuses.

use kafka_troupe_actors::zk_session::port::ZkEvent;
use kafka_troupe_actors::zk_session::{ReadChildren, SessionState};

use super::*;

#[actix::test]
async fn a_change_during_a_zookeeper_restart_is_reported() {
    let server = own_zookeeper();
    let connect = server.zookeeper_connect();
    // the session must outlast the restart: a heartbeat that is in flight at the freeze stays unanswered until then
    let (mut watcher, epoch) = Session::with_timeout(&connect, PATIENCE).await;
    let registered = watcher.ask(register(IDS)).await.unwrap();
    for path in ["/still", "/grows"] {
        watcher.ask(create(epoch, path, b"")).await.unwrap();
        watcher.ask(children(path)).await.unwrap();
        watcher.ask(data(path)).await.unwrap();
    }
    let frozen = freeze(&*watcher.stash.last());
    server.zookeeper().restart().unwrap();
    let (writer, its) = Session::connected(&connect).await;
    writer.ask(create(its, "/grows/child", b"")).await.unwrap();
    drop(frozen);
    assert_eq!(watcher.event().await, SessionEvent::Suspended);
    assert_eq!(watcher.event().await, SessionEvent::Connected { session: epoch }, "the same session");
    assert_eq!(watcher.event().await, children_changed("/grows"), "and nothing else");
    // both watches are set again
    writer.ask(create(its, "/still/child", b"")).await.unwrap();
    assert_eq!(watcher.event().await, children_changed("/still"));
    writer.ask(create(its, "/grows/other", b"")).await.unwrap();
    assert_eq!(watcher.event().await, children_changed("/grows"));
    assert_eq!(watcher.ask(register(IDS)).await, Ok(registered), "our node outlived it");
    assert_eq!(watcher.status().await.reconnects, 1);
}

#[actix::test]
async fn the_session_expires_when_the_server_is_silent_for_its_timeout() {
    let server = own_zookeeper();
    let (mut session, epoch) = Session::connected(&server.zookeeper_connect()).await;
    server.zookeeper().pause().unwrap();
    session.until(&SessionEvent::Expired { session: epoch }).await;
    assert!(!session.lease.is_live());
    let planned = CreateEphemeral { session: epoch, path: "/x".to_owned(), data: vec![] };
    assert!(matches!(session.ask(planned).await, Err(ZkError::SessionMoved { .. })));
    server.zookeeper().resume().unwrap();
    let next = SessionEpoch(epoch.0 + 1);
    session.until(&SessionEvent::Connected { session: next }).await;
    until_async("the lease lives", async || session.lease.is_live()).await;
    let registered = session.ask(register(IDS)).await.unwrap();
    assert_eq!(registered.session, next);
}

#[actix::test]
async fn a_new_session_starts_after_the_server_loses_its_data() {
    let server = own_zookeeper();
    let (mut session, epoch) = Session::connected(&server.zookeeper_connect()).await;
    session.ask(register(IDS)).await.unwrap();
    let members = || children("/consumers/g/ids");
    session.ask(members()).await.unwrap();
    server.zookeeper().kill().unwrap();
    std::fs::remove_dir_all(server.zookeeper().data()).unwrap();
    server.zookeeper().restart().unwrap();
    session.until(&SessionEvent::Expired { session: epoch }).await;
    let next = SessionEpoch(epoch.0 + 1);
    session.until(&SessionEvent::Connected { session: next }).await;
    assert!(session.ask(members()).await.is_err(), "nothing is there");
    let registered = session.ask(register(IDS)).await.unwrap();
    assert_eq!((registered.session, session.ask(members()).await), (next, Ok(vec!["a".to_owned()])));
    until_async("the lease lives", async || session.lease.is_live()).await;
}

#[actix::test]
async fn a_process_frozen_beyond_its_timeout_gets_a_new_session() {
    let connect = chroot().await;
    let (mut session, epoch) = Session::connected(&connect).await;
    let old = session.ask(register(IDS)).await.unwrap();
    let watched = children("/consumers/g/ids");
    session.ask(watched).await.unwrap();
    let frozen = freeze(&*session.stash.last());
    let (observer, _) = Session::connected(&connect).await;
    until_async("the ensemble ends the session", async || !observer.exists(IDS).await).await;
    assert!(!session.lease.is_live(), "closed before the ensemble gave our nodes away");
    drop(frozen);
    session.until(&SessionEvent::Expired { session: epoch }).await;
    let next = SessionEpoch(epoch.0 + 1);
    assert_eq!(session.event().await, SessionEvent::Connected { session: next });
    assert_eq!(session.event().await, children_changed("/consumers/g/ids"), "our own node is gone");
    let new = session.ask(register(IDS)).await.unwrap();
    assert_eq!(new.session, next);
    assert_ne!(new.id, old.id);
}

#[actix::test]
async fn an_expired_client_reports_it_and_never_switches_sessions() {
    let connect = chroot().await;
    let mut config = config(&connect);
    config.operation_timeout = PATIENCE;
    let (events, mut reported) = tokio::sync::mpsc::unbounded_channel();
    let spec = ConnectSpec::new(SessionEpoch(1), &config);
    let client = ZooKeeperAsync.connect(spec, Arc::new(move |event| drop(events.send(event)))).await.unwrap();
    client.create("/gone", vec![], NodeMode::Ephemeral).await.unwrap();
    let frozen = freeze(&*client);
    let (observer, _) = Session::connected(&connect).await;
    until_async("the ensemble ends the session", async || !observer.exists("/gone").await).await;
    // sent before the client learns of the expiry
    let late = client.create("/late", vec![], NodeMode::Persistent);
    drop(frozen);
    assert!(late.await.is_err());
    while reported.recv().await.expect("expiry is reported") != ZkEvent::Expired {}
    assert!(matches!(client.exists("/", false).await, Err(ZkError::SessionExpired(_))));
    let read = observer.ask(ReadData { path: "/late".to_owned(), watch: false }).await;
    assert!(matches!(read, Err(ZkError::NoNode(_))), "{read:?}");
}

#[actix::test]
async fn a_session_that_ended_while_no_actor_ran_is_replaced() {
    let server = own_zookeeper();
    let connect = server.zookeeper_connect();
    let (mut session, epoch) = Session::connected(&connect).await;
    session.stop_actor();
    let Session { lease, holder, stash, .. } = session;
    server.zookeeper().pause().unwrap();
    // the watchdog ends the session while no actor listens
    until_async("the session ends", async || holder.is_over()).await;
    assert!(!lease.is_live());
    server.zookeeper().resume().unwrap();
    let mut again = Session::over(Some(Arbiter::new()), config(&connect), holder, lease, stash).await;
    again.until(&SessionEvent::Connected { session: SessionEpoch(epoch.0 + 1) }).await;
    until_async("the lease lives", async || again.lease.is_live()).await;
}

#[actix::test]
async fn shutdown_removes_our_nodes_at_once() {
    let (connect, timeout) = (chroot().await, 2 * PATIENCE);
    let (session, _) = Session::with_timeout(&connect, timeout).await;
    session.ask(register(IDS)).await.unwrap();
    let (observer, _) = Session::connected(&connect).await;
    session.actor.send(Shutdown).await.unwrap();
    // an expiry would take longer than this wait
    until_async("the node is gone", async || !observer.exists(IDS).await).await;
    assert!(!session.lease.is_live());
    until_async("the actor stops", async || !session.actor.connected()).await;
}

#[actix::test]
async fn a_missing_chroot_is_reported_and_not_created() {
    let connect = chroot().await;
    let root = &connect[connect.find('/').unwrap()..];
    let mut session = Session::start(config(&format!("{connect}/nowhere/kafka"))).await;
    let why = ZkError::from(session.ask(WaitConnected).await.unwrap_err());
    assert!(why.to_string().contains(&format!("the chroot {root}/nowhere/kafka does not exist")), "{why}");
    assert!(why.to_string().starts_with(&format!("zookeeper.connect={connect}/nowhere/kafka: ")), "{why}");
    assert_eq!(session.event().await, SessionEvent::Failed { why: why.clone() });
    assert_eq!(session.ask(create(SessionEpoch::default(), "/x", b"")).await, Err(why));
    let (observer, epoch) = Session::connected(&connect).await;
    let root = ReadChildren { path: "/".to_owned(), watch: false };
    assert_eq!(observer.ask(root).await, Ok(vec![]));
    observer.ask(create(epoch, "/nowhere/kafka", b"")).await.unwrap();
    let (inside, _) = Session::connected(&format!("{connect}/nowhere/kafka/")).await;
    inside.ask(register(IDS)).await.unwrap();
    let path = "/nowhere/kafka/consumers/g/ids".to_owned();
    assert_eq!(observer.ask(ReadChildren { path, watch: false }).await, Ok(vec!["a".to_owned()]));
}

#[actix::test]
async fn an_unreachable_ensemble_is_reported() {
    let closed = format!("127.0.0.1:{}", troupe_cluster::free_port().unwrap());
    // the empty label makes the name fail without a DNS query
    let unknown = "no-such-host..invalid:2181";
    // accepts connections but never replies
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let silent = silent.local_addr().map(|address| (silent, address.to_string())).unwrap();
    for (connect, start, cause) in [
        (closed.as_str(), "no session within 2s", "refused"),
        (&silent.1, "no session within 2s", ""),
        (unknown, "no server name can be resolved", "no-such-host..invalid"),
    ] {
        let mut config = config(connect);
        config.connection_timeout = Duration::from_secs(2);
        let mut session = Session::start(config).await;
        let why = session.ask(WaitConnected).await.unwrap_err().to_string();
        assert!(
            why.starts_with(&format!("zookeeper.connect={connect}: {start}")) && why.contains(cause),
            "{why}"
        );
        assert!(matches!(session.event().await, SessionEvent::Failed { .. }));
        assert_eq!(session.status().await.state, SessionState::Failed);
    }
}

#[actix::test]
async fn a_session_timeout_below_the_minimum_is_rejected() {
    let mut config = config(&chroot().await);
    config.session_timeout = Duration::from_millis(1400);
    let session = Session::start(config).await;
    let why = session.ask(WaitConnected).await.unwrap_err().to_string();
    assert_eq!(why, "zookeeper.session.timeout.ms: 1.4s is too short; use at least 1.5s");
}

#[actix::test]
async fn a_shorter_timeout_granted_by_the_server_applies() {
    let bounds = (Duration::from_secs(2), Duration::from_secs(5));
    let server = zookeepers(ZooKeeperVersion::V3_8_4).session_timeouts(bounds.0, bounds.1).start().unwrap();
    let mut config = config(&server.zookeeper_connect());
    config.session_timeout = PATIENCE;
    let session = Session::start(config).await;
    session.ask(WaitConnected).await.unwrap();
    assert_eq!(session.status().await.session_timeout, Some(bounds.1));
}

#[actix::test]
async fn a_dropped_session_ends() {
    let connect = chroot().await;
    let (session, _) = Session::connected(&connect).await;
    let Session { actor, lease, holder, stash, .. } = session;
    drop((actor, holder));
    until_async("the lease closes", async || !lease.is_live()).await;
    let answer = timeout(PATIENCE, stash.last().exists("/", false)).await.unwrap();
    assert!(matches!(answer, Err(ZkError::SessionExpired(_))), "{answer:?}");
}

also_secured! {
    a_process_frozen_beyond_its_timeout_gets_a_new_session
    an_expired_client_reports_it_and_never_switches_sessions
    shutdown_removes_our_nodes_at_once;
    the_session_expires_when_the_server_is_silent_for_its_timeout
    a_change_during_a_zookeeper_restart_is_reported
    a_new_session_starts_after_the_server_loses_its_data
    a_missing_chroot_is_reported_and_not_created
    an_unreachable_ensemble_is_reported
    a_shorter_timeout_granted_by_the_server_applies
    a_dropped_session_ends
}
